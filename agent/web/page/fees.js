// Fees: the choice of a rule file with its preview, and the fees that are set by hand.

import { administer, isAdmin, onSubmit } from "./admin.js";
import { difference, say } from "./panels.js";
import { changeLine, readNumber } from "./typed.js";
import { current, onChange } from "./views.js";
import { byId, counted, el, keep, number, ppm, put } from "./words.js";

const LEARNED = "learned-fees.conf";
const NONE = "none";
/** The starts of learned fees, in the order of their choices. */
const STARTS = {
  my_rates: { title: "my rates", note: "The safer choice. The agent starts from your present rates, and adjusts them by balances and forwards. Begin in suggest mode." },
  market_rates: { title: "market rates", note: "Replaces your rates, and follows the balance more steeply. Consider it only if your rates were never tuned. In simulation it gained where rates were far too low, but it can halve the income of a well-priced node." },
  learned_rates: { title: "earlier learned rates", note: "After a reinstall, if DEBAL has set your present rates. The agent continues from them, and does not raise them twice for the same sales." },
};
const rules = byId("rules").querySelector("form");
const feeForm = byId("fee").querySelector("form");
let channels = new Map();
let names = String;
let exactNames = String;
/** The setting `fees.rules`, and the one that the form was built for. */
let setting = null;
let built = null;

/** A radio button with a title and a note. */
export const choice = (name, value, title, note, attributes) =>
  el("label", { class: "choice" }, el("input", { type: "radio", name, value, ...attributes }), el("span", {}, el("b", {}, title), el("span", { class: "soft" }, note)));

export const fixedNote = ({ fixed_by }) => (fixed_by ? el("p", { class: "soft fixed" }, `Fixed by ${fixed_by}.`) : null);

/** The rates after the first change, with a column for each start. */
function startsTable(previews) {
  const oldRates = new Map(previews.flatMap(({ changes }) => changes.map(change => [change.channel, change.old.fee_ppm])));
  const cell = (tag, text) => el(tag, { class: "number" }, text);
  const row = ([channel, oldPpm]) => el("tr", {}, el("td", {}, exactNames(channel)), cell("td", number(oldPpm)),
    ...previews.map(({ changes }) => cell("td", number(changes.find(change => change.channel === channel)?.new.fee_ppm ?? oldPpm))));
  const head = el("tr", {}, el("th", {}, "Rate (ppm)"), cell("th", "now"), ...previews.map(({ start }) => cell("th", STARTS[start].title)));
  return oldRates.size && el("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Changes" }, el("table", {}, el("thead", {}, head), el("tbody", {}, ...[...oldRates].map(row))));
}

function changeList(changes) {
  const items = changes.map(change => el("li", {}, el("b", {}, exactNames(change.channel)), difference(change.old, change.new),
    change.deferred && el("span", { class: "soft" }, `Later: ${change.deferred}`)));
  return items.length && el("ul", { class: "items scroll", tabindex: 0, "aria-label": "Changes" }, ...items);
}

/** Choosing one of the `starts` previews all of them. */
async function preview(place, source, starts) {
  place.dataset.source = source;
  place.replaceChildren(...(source === NONE ? [] : [el("p", { class: "soft" }, "Working out a preview…")]));
  if (source === NONE) return;
  const read = async ({ id, start }) => ({ id, start, ...(await administer({ op: "preview_fees", source: id }).catch(error => ({ errors: [error.message] }))) });
  const previews = await Promise.all((starts.some(({ id }) => id === source) ? starts : [{ id: source }]).map(read));
  if (place.dataset.source !== source) return;
  const { changes, channels: count, start } = previews.find(({ id }) => id === source);
  const errors = [...new Set(previews.flatMap(answer => answer.errors))];
  const later = changes?.filter(change => change.deferred) ?? [];
  place.replaceChildren(...[
    changes && el("p", {}, `Preview: ${number(changes.length - later.length)} of ${counted(count, "channel")} would change now${later.length ? `, and ${number(later.length)} later` : ""}. Nothing was sent.`),
    later.length && start && el("p", { class: "soft" }, `${exactNames(later[0].channel)} waits: ${later[0].deferred}.`),
    ...errors.slice(0, 3).map(error => el("p", { class: "alarm" }, error)),
    changes && (start ? startsTable(previews.filter(answer => answer.changes)) : changeList(changes)),
    changes && start && el("p", { class: "soft" }, "A rate that you have chosen moves by at most a factor of two at a time, so further steps may follow."),
  ].filter(Boolean));
}

/** Fills `place` with the radio buttons named `source`, and the preview of the chosen one. */
export async function fillChooser(place, inForce) {
  const { sources } = await administer({ op: "fee_sources" }).catch(() => ({ sources: [] }));
  const starts = Object.keys(STARTS).flatMap(key => sources.filter(({ start }) => start === key));
  const chosen = (sources.find(({ id }) => id === "current") ?? sources.find(({ name }) => name === inForce.value))?.id ?? NONE;
  const option = (id, title, note, error) => choice("source", id, title, error ?? note, { checked: id === chosen, disabled: Boolean(error) });
  const result = el("div", { class: "preview", role: "status" });
  const fieldset = el("fieldset", { disabled: Boolean(inForce.fixed_by), "aria-label": "Source of the fees" },
    option(NONE, "Leave my fees alone", "You or another tool set them."),
    ...starts.map(({ id, start, error }) => option(id, `Learned fees, from ${STARTS[start].title}`, STARTS[start].note, error)),
    ...sources.filter(({ start }) => !start).map(({ id, name, error }) => option(id, name, "Your rule file.", error)),
    fixedNote(inForce),
    el("p", { class: "soft" }, "A charge-lnd rule file is listed here once it lies beside debal.toml, and is named *.conf or *.config."));
  fieldset.addEventListener("change", ({ target }) => preview(result, target.value, starts));
  place.replaceChildren(fieldset, result);
}

/** The id of the chosen source; undefined if it is the one in force. */
export function chosenSource(place) {
  const input = place.querySelector("[name=source]:checked");
  return input && !input.defaultChecked ? input.value : undefined;
}

/** A source's id in words. */
export const sourceName = id => (STARTS[id] ? `${LEARNED}, from ${STARTS[id].title}` : id);

onSubmit(rules, async () => {
  const source = chosenSource(rules);
  if (!source) return say("Nothing has changed.");
  const what = source === NONE ? "Stop changing fees automatically." : `Set fees by ${sourceName(source)}, as the mode allows.`;
  if (await administer({ op: "save_settings", fees: source }, what)) say("Saved. The agent applies it within a few seconds.");
});

function fillFee() {
  const { channel, rate, base } = feeForm.elements;
  const chosen = channels.get(channel.value);
  [rate.value, base.value] = [chosen?.fee_ppm ?? "", chosen?.base_fee_msat ?? 0];
}

export function openFee(id, suggestedPpm) {
  const { channel, rate } = feeForm.elements;
  const ids = [...channels.keys()].sort((a, b) => names(a).localeCompare(names(b)));
  channel.replaceChildren(...ids.map(one => el("option", { value: one, selected: one === id }, `${names(one)} (${one})`)));
  fillFee();
  if (suggestedPpm) rate.value = suggestedPpm;
  put(feeForm.querySelector(".result"), "");
  byId("fee").showModal();
  if (id) rate.focus();
}

export async function release(channel) {
  const what = `Let automatic fees change the channel with ${exactNames(channel)} again.`;
  if (await administer({ op: "release_fee", channel }, what).catch(error => say(error.message))) say("Released.");
}

feeForm.elements.channel.addEventListener("change", fillFee);
feeForm.querySelector("[value=close]").addEventListener("click", () => byId("fee").close());
byId("fee-open").addEventListener("click", () => openFee());
onSubmit(feeForm, async ({ channel, rate, base }) => {
  const { fee_ppm: oldRate, base_fee_msat: oldBase } = channels.get(channel.value);
  const newRate = await readNumber(rate, oldRate);
  const newBase = await readNumber(base, oldBase);
  const action = { op: "set_fee", channel: channel.value, fee_ppm: newRate.value, base_fee_msat: newBase.value };
  const fee = `${ppm(action.fee_ppm)} + ${number(action.base_fee_msat)} msat`;
  const known = value => (value == null ? "unknown" : number(value));
  const lines = [
    `Charge ${fee} for forwards to ${exactNames(action.channel)}.`,
    changeLine("Fee rate", known(oldRate), ppm(newRate.value), newRate.is_large_cut),
    newBase.value !== oldBase && changeLine("Base fee", known(oldBase), `${number(newBase.value)} msat`, newBase.is_large_cut),
  ];
  if (!(await administer(action, lines.filter(Boolean).join("\n")))) return;
  byId("fee").close();
  say(`The fee for ${names(action.channel)} is now ${fee}.`);
});
onSubmit(byId("bounds"), async ({ min, max }) => {
  const lowest = await readNumber(min, min.defaultValue);
  const highest = await readNumber(max, max.defaultValue);
  const lines = [
    changeLine("Lowest learned rate", number(min.defaultValue), ppm(lowest.value), lowest.is_large_cut),
    changeLine("Highest learned rate", number(max.defaultValue), ppm(highest.value), highest.is_large_cut),
  ];
  if (await administer({ op: "bound_learned_fees", min_ppm: lowest.value, max_ppm: highest.value }, lines.join("\n"))) say("Saved.");
});
// The rule files are listed anew at each visit.
onChange(() => { built = null; });

function showHeld(held) {
  const rate = id => (channels.get(id)?.fee_ppm == null ? "" : ` ${ppm(channels.get(id).fee_ppm)}`);
  const items = held.map(id => el("li", {}, el("div", {}, el("a", { href: `#/channels/${id}` }, names(id)), rate(id)),
    isAdmin() ? el("button", { type: "button", "aria-label": `Release the fee for ${names(id)}`, onclick: () => release(id) }, "Release") : null));
  const none = el("li", { class: "soft" }, "None. A fee that you set by hand stays until you release it.");
  keep(byId("held").querySelector(".items"), items.length ? items : [none], JSON.stringify(held.map(id => [id, rate(id)])));
}

export function show(settings, open, nameOf, exactNameOf) {
  [channels, names, exactNames, setting] = [open, nameOf, exactNameOf, settings?.values["fees.rules"]];
  const held = (settings?.held_fees ?? []).filter(id => channels.has(id));
  byId("rules").hidden = !settings;
  byId("held").hidden = !settings || (!isAdmin() && held.length === 0);
  if (!settings) return;
  byId("fee-open").hidden = !isAdmin() || channels.size === 0;
  showHeld(held);
  const bounds = isAdmin() && settings.learned_bounds;
  byId("bounds").hidden = !bounds;
  if (bounds) {
    // A field that is being edited keeps its text.
    byId("bounds").querySelector("[name=min]").setAttribute("value", bounds.min_ppm);
    byId("bounds").querySelector("[name=max]").setAttribute("value", bounds.max_ppm);
  }
  rules.hidden = !isAdmin() || !settings.has_file;
  put(byId("rules").querySelector(".state"), !rules.hidden ? "" : setting.value ? `Fees follow ${setting.value}, as the mode allows.` : "Off: fees.rules names no rule file.");
  const state = JSON.stringify([setting, settings.learning_start]);
  if (rules.hidden || current().view !== "fees" || built === state) return;
  built = state;
  fillChooser(rules.querySelector(".chooser"), setting);
}
