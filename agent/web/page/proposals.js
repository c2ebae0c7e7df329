// Joins a ring, and proposes or answers changes of its members. The agent checks and words each of them.

import { action, onSubmit } from "./actions.js";
import { administer, isAdmin } from "./admin.js";
import { sure } from "./panels.js";
import { el, keep } from "./words.js";

/**
 * @typedef {"add" | "remove" | "decline"} Change
 * @typedef {{ text: string, value: string }} ManualEdit
 * @typedef {object} Proposal
 * @property {"add" | "remove"} action
 * @property {string} key
 * @property {string} name
 * @property {"missing" | "declined" | "accepted" | "applied"} answer
 * @property {string} text
 * @property {string | null} join_command
 * @typedef {object} Group
 * @property {string | null} [ring]
 * @property {string} state
 * @property {{ proposals: Proposal[], manual_edit: ManualEdit | null }} [changes]
 */

/** @param {string} selector */
const find = selector => /** @type {HTMLFormElement} */ (document.querySelector(selector));

/** The ring on the screen. @type {string | undefined} */
let shownRing;

/** @param {string} heading @param {string[]} terms */
const question = (heading, terms = []) => [heading, ...terms].join("\n\n");

/** Shows the terms of a decision, and sends it. @param {string | undefined} group @param {Change} change @param {string} node */
async function decide(group, change, node) {
  const request = { op: "change_ring", group, change, node };
  const { heading, terms } = await administer({ ...request, dry_run: true });
  if (change !== "decline" && !(await sure(question(heading, terms), "Continue"))) return null;

  const answer = await administer(request, heading);
  const edit = answer?.manual_edit;
  return answer && `${answer.text}.${edit ? `\n${edit.text}:\n${edit.value}` : ""}`;
}

export const changeRing = action("change_ring", decide);

onSubmit("propose_member", find("#ring-add"), async ({ node }) => {
  const report = await decide(shownRing, "add", node.value.trim());
  if (report) node.value = "";
  return report;
});

onSubmit("join_ring", find("#ring-join"), async ({ list }) => {
  const request = { op: "join_ring", text: list.value, ring: null };
  const { ring, terms } = await administer({ ...request, dry_run: true });
  if (!(await sure(question(`Join the ring ${ring}?`, terms), "Join"))) return null;
  if (!(await administer(request, `Join the ring ${ring}.`))) return null;

  list.value = "";
  return `Saved the ring ${ring}. Its agents now find each other.`;
});

/** @param {Proposal} proposal */
function proposalRow({ action: accepting, key, name, answer, text, join_command }) {
  /** @param {string} label @param {Change} change */
  const button = (label, change) =>
    el("button", { type: "button", "aria-label": `${label}: ${accepting} ${name}`, onclick: changeRing(shownRing, change, key) }, `${label}…`);
  const buttons = [
    ["missing", "declined"].includes(answer) ? button("Accept", accepting) : null,
    ["missing", "accepted"].includes(answer) ? button(answer === "missing" ? "Decline" : "Withdraw", "decline") : null,
  ];
  const invitation = join_command
    ? [el("span", { class: "soft" }, "Send this to its operator, who runs it, or pastes it into the dashboard:"), el("pre", { class: "command" }, join_command)]
    : [];

  return el("li", {}, el("div", {}, `${text}.`, ...invitation), el("p", { class: "buttons" }, ...(isAdmin() ? buttons : [])));
}

/** @param {Group | null} group */
export function showProposals(group) {
  shownRing = group?.ring ?? undefined;
  find("#ring-add").hidden = !isAdmin() || !shownRing || group?.state !== "member";

  const rows = (group?.changes?.proposals ?? []).map(proposalRow);
  const edit = group?.changes?.manual_edit;
  if (edit) rows.push(el("li", {}, el("div", {}, `${edit.text}:`, el("pre", { class: "command" }, edit.value))));
  keep(find("#group .proposals"), rows, JSON.stringify([shownRing, isAdmin(), group?.changes]));
}
