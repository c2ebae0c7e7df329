// The field of `group.members`, the list of nodes that form a group by themselves.

import { administer } from "./admin.js";
import { fixedNote } from "./fees.js";
import { counted, el } from "./words.js";

/** @typedef {{ value: string | null, fixed_by: string | null }} Setting Its value is an array in JSON. */

export const MEMBERS = "group.members";

const WARNING = "Listed nodes are trusted: they are admitted as voters, and under the goal Balance they move your channels free of charge. List only keys that you have from their operators.";

/** @param {Setting} setting @returns {string[]} */
const savedEntries = ({ value }) => JSON.parse(value ?? "[]");

/** An agent of an earlier release has no such setting. @param {{ values: Record<string, Setting> } | null | undefined} settings */
export const hasList = settings => Boolean(settings?.values[MEMBERS] && savedEntries(settings.values[MEMBERS]).length);

/** @param {string} text */
const withoutSpacing = text => text.trim().replace(/\s+/g, " ");

/** @param {Setting} setting */
export function membersField(setting) {
  const entries = savedEntries(setting);
  const attributes = {
    name: MEMBERS, rows: Math.min(12, Math.max(3, entries.length + 1)), wrap: "off", disabled: Boolean(setting.fixed_by),
    spellcheck: "false", autocomplete: "off", autocapitalize: "off", "aria-describedby": "listed-warning listed-help",
  };

  return el("div", { id: "listed", class: "stack" },
    el("p", { id: "listed-warning", class: "warning" }, WARNING),
    el("label", {}, "Listed nodes, one key per line", el("textarea", attributes, entries.join("\n"))),
    el("p", { id: "listed-help", class: "soft" }, "Write KEY or KEY@HOST:PORT, including this node's own key. Nodes with equal lists form a group by themselves."),
    fixedNote(setting));
}

/** @param {HTMLTextAreaElement} field */
export const isListEdited = field => withoutSpacing(field.value) !== withoutSpacing(field.defaultValue);

/**
 * The field's new value for the configuration, its tidied text, and its lines in the confirmation. Only the agent reads the list.
 * @param {HTMLTextAreaElement} field
 * @param {Setting} setting
 */
export async function readMembers(field, setting) {
  /** @type {{ entries: string[], notes: string[] }} */
  const { entries: after, notes } = await administer({ op: "read_members", text: field.value });
  const before = savedEntries(setting);
  const added = after.filter(entry => !before.includes(entry));
  const removed = before.filter(entry => !after.includes(entry));

  /** @param {string[]} entries */
  const size = entries => (entries.length ? counted(entries.length, "key") : "none");
  const details = [
    ...(added.length ? ["Added, and trusted under the goal Balance:", ...added] : []),
    ...(removed.length ? ["Removed:", ...removed] : []),
    ...notes,
  ];
  return { key: MEMBERS, value: after.join(",") || null, text: after.join("\n"), line: `Listed nodes: ${size(before)} → ${size(after)}.`, details };
}
