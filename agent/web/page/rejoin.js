// The button with which an administrator returns to a ring that this node has left, or was removed from.

import { action, outcome } from "./actions.js";
import { administer, isAdmin } from "./admin.js";
import { el } from "./words.js";

/** @typedef {{ label?: string, ring?: string, verdict?: { command?: string | null } | null }} Group */

/**
 * Whether the page can do what the verdict of this group advises.
 * @param {Group | null | undefined} group
 * @returns {group is Group}
 */
export const canRejoin = group => isAdmin() && Boolean(group?.verdict?.command?.startsWith("debal group rejoin"));

const rejoin = action("rejoin", async (/** @type {Group} */ { label, ring }) => {
  const what = `Rejoin the ring ${ring}. Its listed nodes can then see this node's balances again.`;
  return outcome(await administer({ op: "rejoin_group", group: label }, what), "The ring's list applies again.");
});

/** @param {Group} group */
export const rejoinButton = ({ label, ring }) => el("button", { type: "button", onclick: rejoin({ label, ring }) }, "Rejoin…");
