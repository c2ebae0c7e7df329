// The fields of the rings: lists of nodes that form a group by themselves.

import { administer } from "./admin.js";
import { Refusal } from "./agent.js";
import { fixedNote } from "./fees.js";
import { counted, el, put } from "./words.js";

/** @typedef {{ value: string | null, fixed_by: string | null }} Setting Its value is an array in JSON. */
/** @typedef {{ values: Record<string, Setting>, rings?: { name: string, entries: string[], fixed_by: string | null }[] }} Settings */

export const MEMBERS = "group.members";
const NAMED = "group.rings.";
const NEW_LIST = "new-list";
const NEW_NAME = "new-name";

const WARNING = "Listed nodes are trusted: they are admitted as voters, and under the goal Balance they move your channels free of charge. List only keys that you have from their operators.";

/** @param {Setting} setting @returns {string[]} */
const savedEntries = ({ value }) => JSON.parse(value ?? "[]");

/** All lists by their keys. @param {Settings | null | undefined} settings @returns {Record<string, Setting>} */
export function listsOf(settings) {
  if (!settings?.values[MEMBERS]) return {};

  const named = (settings.rings ?? []).filter(({ name }) => name !== "default");
  const pairs = named.map(({ name, entries, fixed_by }) => [NAMED + name, { value: JSON.stringify(entries), fixed_by }]);
  return { [MEMBERS]: settings.values[MEMBERS], ...Object.fromEntries(pairs) };
}

/** @param {Settings | null | undefined} settings */
export const hasList = settings => Object.values(listsOf(settings)).some(list => savedEntries(list).length > 0);

/** @param {string} key */
const ringOf = key => (key === MEMBERS ? "default" : key.slice(NAMED.length));

/** @param {string} text */
const withoutSpacing = text => text.trim().replace(/\s+/g, " ");

/** @param {string} name @param {string} label @param {Setting} setting */
function listField(name, label, setting) {
  const entries = savedEntries(setting);
  const attributes = {
    name, rows: Math.min(12, Math.max(3, entries.length + 1)), wrap: "off", disabled: Boolean(setting.fixed_by),
    spellcheck: "false", autocomplete: "off", autocapitalize: "off", "aria-describedby": "listed-warning listed-help",
  };

  return [el("label", {}, label, el("textarea", attributes, entries.join("\n"))), el("p", { class: "list-error alarm" }), fixedNote(setting)];
}

const newRingFields = () => [
  ...listField(NEW_LIST, "Add a ring: paste its list", { value: null, fixed_by: null }),
  el("label", {}, "Its name (optional)", el("input", { name: NEW_NAME, maxlength: 32, autocomplete: "off", autocapitalize: "off" })),
];

/** @param {Settings} settings */
export function membersFields(settings) {
  const saved = Object.entries(listsOf(settings)).filter(([, list]) => savedEntries(list).length > 0);
  const fields = saved.length > 0
    ? [...saved.flatMap(([key, list]) => listField(key, `Ring ${ringOf(key)}, one key per line`, list)), ...(settings.rings ? newRingFields() : [])]
    : listField(MEMBERS, "Listed nodes, one key per line", settings.values[MEMBERS]);

  return el("div", { id: "listed", class: "stack" },
    el("p", { id: "listed-warning", class: "warning" }, WARNING),
    ...fields,
    el("p", { id: "listed-help", class: "soft" }, "Write KEY or KEY@HOST:PORT, including this node's own key. Nodes with equal lists form a group by themselves. The Group view shows that key, and adds or removes a member on every host."));
}

/** @param {HTMLTextAreaElement} field */
export const isListEdited = field => withoutSpacing(field.value) !== withoutSpacing(field.defaultValue);

/**
 * Has the agent read and check a list. A refusal appears below its field, because Save can be a screen further down.
 * @param {HTMLTextAreaElement} field
 * @returns {Promise<{ key: string, entries: string[], notes: string[] }>}
 */
async function checkedList(field) {
  const ring = field.form?.[NEW_NAME]?.value.trim() || null;
  const request = field.name === NEW_LIST ? { op: "place_ring", text: field.value, ring } : { op: "read_members", text: field.value };
  const place = field.parentElement?.nextElementSibling;
  put(place, "");

  try {
    const { key = field.name, entries, notes } = await administer(request);
    await administer({ op: "check_settings", changes: { [key]: entries.join(",") || null } });
    return { key, entries, notes };
  } catch (error) {
    if (!(error instanceof Refusal) || error.kind === "unknown") throw error;
    put(place, `Not saved: ${error.message}`);
    throw new Refusal({ kind: error.kind, message: error.message, field: field.name });
  }
}

/**
 * The field's new value for the configuration, its tidied text, and its lines in the confirmation. Only the agent reads the list.
 * @param {HTMLTextAreaElement} field
 * @param {Settings} settings
 */
export async function readMembers(field, settings) {
  const isNew = field.name === NEW_LIST;
  const { key, entries: after, notes } = await checkedList(field);
  const before = savedEntries(listsOf(settings)[key] ?? { value: null });

  /** A changed address removes nobody. @param {string[]} entries @param {string[]} others */
  const without = (entries, others) => entries.filter(entry => others.every(other => other.split("@")[0] !== entry.split("@")[0]));
  const added = without(after, before);
  const removed = without(before, after);

  /** @param {string[]} entries */
  const size = entries => (entries.length ? counted(entries.length, "key") : "none");
  const details = [
    ...(added.length ? ["Added, and trusted under the goal Balance:", ...added] : []),
    ...(removed.length ? ["Removed:", ...removed] : []),
    ...notes,
  ];
  const label = key === MEMBERS && !isNew ? "Listed nodes" : `Ring ${ringOf(key)}`;
  return { key, value: after.join(",") || null, text: isNew ? "" : after.join("\n"), line: `${label}: ${size(before)} → ${size(after)}.`, details };
}
