// Fees: the choice of a rule file with its preview, the fees that are set by hand, and the past changes.

import { action, clearResult, onSubmit, outcome } from "./actions.js";
import { administer, isAdmin } from "./admin.js";
import { decide } from "./agent.js";
import { sure } from "./panels.js";
import { readChanged, showValue } from "./typed.js";
import { current, onChange } from "./views.js";
import { ago, byId, counted, el, keep, number, ppm, put, spaced } from "./words.js";

const LEARNED = "learned-fees.conf";
const NONE = "none";
const FEE_CHANGES_MAX = 30;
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
/** By the element of a preview: the promise of the digest of the rules that it shows. */
const digests = new WeakMap();

/** A radio button with a title and a note. */
export const choice = (name, value, title, note, attributes) =>
  el("label", { class: "choice" }, el("input", { type: "radio", name, value, ...attributes }), el("span", {}, el("b", {}, title), el("span", { class: "soft" }, note)));

export const fixedNote = ({ fixed_by }) => (fixed_by ? el("p", { class: "soft fixed" }, `Fixed by ${fixed_by}.`) : null);

/** The rates after the first change, with a column for each start. */
function startsTable(previews) {
  const oldRates = new Map(previews.flatMap(({ changes }) => changes.map(change => [change.channel, change.old?.fee_ppm])));
  const cell = (tag, text) => el(tag, { class: "number" }, text);
  const rate = value => (value === undefined ? "unknown" : number(value));
  const row = ([channel, oldPpm]) => el("tr", {}, el("td", {}, exactNames(channel)), cell("td", rate(oldPpm)),
    ...previews.map(({ changes }) => cell("td", rate(changes.find(change => change.channel === channel)?.new.fee_ppm ?? oldPpm))));
  const head = el("tr", {}, el("th", {}, "Rate (ppm)"), cell("th", "now"), ...previews.map(({ start }) => cell("th", STARTS[start].title)));
  return oldRates.size && el("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Changes" }, el("table", {}, el("thead", {}, head), el("tbody", {}, ...[...oldRates].map(row))));
}

function changeList(changes) {
  const items = changes.map(change => el("li", {}, el("div", {}, el("b", {}, exactNames(change.channel)), el("p", {}, difference(change.old, change.new)),
    change.deferred && el("span", { class: "soft" }, `Later: ${change.deferred}`))));
  return items.length && el("ul", { class: "items scroll", tabindex: 0, "aria-label": "Changes" }, ...items);
}

/** Choosing one of the `starts` previews all of them. Returns the digest of the chosen rules. */
async function preview(place, source, starts) {
  place.dataset.source = source;
  place.replaceChildren(...(source === NONE ? [] : [el("p", { class: "soft" }, "Working out a preview…")]));
  if (source === NONE) return;
  const read = async ({ id, start }) => ({ id, start, ...(await administer({ op: "preview_fees", source: id }).catch(error => ({ errors: [error.message] }))) });
  const previews = await Promise.all((starts.some(({ id }) => id === source) ? starts : [{ id: source }]).map(read));
  if (place.dataset.source !== source) return;
  const { changes, channels: count, start, digest } = previews.find(({ id }) => id === source);
  const errors = [...new Set(previews.flatMap(answer => answer.errors))];
  const later = changes?.filter(change => change.deferred) ?? [];
  place.replaceChildren(...[
    changes && el("p", {}, `Preview: ${number(changes.length - later.length)} of ${counted(count, "channel")} would change now${later.length ? `, and ${number(later.length)} later` : ""}. Nothing was sent.`),
    later.length && start && el("p", { class: "soft" }, `${exactNames(later[0].channel)} waits: ${later[0].deferred}.`),
    ...errors.slice(0, 3).map(error => el("p", { class: "alarm" }, error)),
    changes && (start ? startsTable(previews.filter(answer => answer.changes)) : changeList(changes)),
    changes && start && el("p", { class: "soft" }, "A rate that you have chosen moves by at most a factor of two at a time, so further steps may follow."),
  ].filter(Boolean));
  return digest;
}

/** Fills `place` with the radio buttons named `source`, and the preview of the chosen one. */
export async function fillChooser(place, inForce) {
  // A choice in the old list would be lost when the new one arrives.
  place.replaceChildren();
  const { sources } = await administer({ op: "fee_sources" }).catch(() => ({ sources: [] }));
  const starts = Object.keys(STARTS).flatMap(key => sources.filter(({ start }) => start === key));
  const chosen = (sources.find(({ id }) => id === "current") ?? sources.find(({ name }) => name === inForce.value))?.id ?? NONE;
  const option = (id, title, note, error) => choice("source", id, title, error ?? note, { checked: id === chosen, disabled: Boolean(error) });
  const result = el("div", { class: "preview", role: "status" });
  const fieldset = el("fieldset", { disabled: Boolean(inForce.fixed_by), "aria-label": "Source of the fees", "data-field": "fees.rules", tabindex: -1 },
    option(NONE, "Leave my fees alone", "You or another tool set them."),
    ...starts.map(({ id, start, error }) => option(id, `Learned fees, from ${STARTS[start].title}`, STARTS[start].note, error)),
    ...sources.filter(({ start }) => !start).map(({ id, name, error }) => option(id, name, "Your rule file.", error)),
    fixedNote(inForce),
    el("p", { class: "soft" }, "A charge-lnd rule file is listed here once it lies beside debal.toml, and is named *.conf or *.config."));
  fieldset.addEventListener("change", () => digests.set(result, preview(result, fieldset.querySelector(":checked").value, starts)));
  place.replaceChildren(fieldset, result);
}

/** The id of the chosen source; undefined if it is the one in force. */
function chosenSource(place) {
  const input = place.querySelector("[name=source]:checked");
  return input && !input.defaultChecked ? input.value : undefined;
}

/** A source's id in words. */
export const sourceName = id => (STARTS[id] ? `${LEARNED}, from ${STARTS[id].title}` : id);

/** The fields of `save_settings` for the source that is chosen in `place`. */
export async function chosenRules(place) {
  const fees = chosenSource(place);
  return fees ? { fees, previewed: await digests.get(place.querySelector(".preview")) } : {};
}

onSubmit("choose_rules", rules, async () => {
  const chosen = await chosenRules(rules);
  if (!chosen.fees) return "Nothing has changed.";
  const what = chosen.fees === NONE ? "Stop changing fees automatically." : `Set fees by ${sourceName(chosen.fees)}, as the mode allows.`;
  return outcome(await administer({ op: "save_settings", ...chosen }, what), "Saved.");
});

/** Shows the fee that the node has now, which another tool may have set since the last pass. */
async function fillFee(suggestedPpm) {
  const { channel, rate, base } = feeForm.elements;
  const id = channel.value;
  const show = fee => [[rate, fee?.fee_ppm], [base, fee?.base_fee_msat]].forEach(([input, value]) => showValue(input, value));
  for (const input of [rate, base]) input.value = input.defaultValue;
  show(channels.get(id));
  if (suggestedPpm) rate.value = suggestedPpm;
  const fee = await administer({ op: "read_fee", channel: id }).catch(() => null);
  if (fee && channel.value === id) show(fee);
}

export function openFee(id, suggestedPpm) {
  const { channel, rate } = feeForm.elements;
  const ids = [...channels.keys()].sort((a, b) => names(a).localeCompare(names(b)));
  channel.replaceChildren(...ids.map(one => el("option", { value: one, selected: one === id }, `${names(one)} (${one})`)));
  fillFee(suggestedPpm);
  clearResult(feeForm);
  byId("fee").showModal();
  if (id) rate.focus();
}

export const release = action("release_fee", async channel => {
  const what = `Let automatic fees change the channel with ${exactNames(channel)} again.`;
  return outcome(await administer({ op: "release_fee", channel }, what), "Released.");
});

feeForm.elements.channel.addEventListener("change", () => fillFee());
feeForm.addEventListener("outdated", () => fillFee());
feeForm.querySelector("[value=close]").addEventListener("click", () => byId("fee").close());
byId("fee-open").addEventListener("click", () => openFee());
onSubmit("set_fee", feeForm, async ({ channel: { value: channel }, rate, base }) => {
  const { values, shown, lines } = await readChanged([rate, base]);
  const fee = `${ppm(values.fee_ppm ?? rate.value)} + ${number(values.base_fee_msat ?? base.value)} msat`;
  const what = [`Charge ${fee} for forwards to ${exactNames(channel)}.`, ...lines].join("\n");
  if (!(await administer({ op: "set_fee", channel, ...values, shown }, what))) return null;
  byId("fee").close();
  return `The fee for ${exactNames(channel)} is now ${fee}.`;
});

byId("bounds").addEventListener("outdated", ({ target }) => target.reset());
onSubmit("bound_learned_fees", byId("bounds"), async ({ min, max }) => {
  const { values, shown, lines } = await readChanged([min, max]);
  if (!lines.length) return "Nothing has changed.";
  const answer = await administer({ op: "bound_learned_fees", ...values, shown }, lines.join("\n"));
  if (answer) byId("bounds").reset();
  return outcome(answer, "Saved.");
});
for (const form of [rules, byId("setup")]) {
  form.addEventListener("outdated", () => form.querySelector("[data-field='fees.rules']")?.dispatchEvent(new Event("change")));
}
// The rule files are listed anew at each visit.
onChange(() => { built = null; });

const FEES = [["fee_ppm", "ppm"], ["base_fee_msat", "msat base"], ["inbound_fee_ppm", "ppm inbound"], ["inbound_base_fee_msat", "msat base inbound"],
  ["min_htlc_msat", "msat min_htlc"], ["max_htlc_msat", "msat max_htlc"], ["time_lock_delta", "blocks CLTV delta"]];

function difference(old, now) {
  if (!old) return `unknown → ${ppm(now.fee_ppm)}, ${number(now.base_fee_msat)} msat base`;
  const parts = FEES.filter(([field]) => old?.[field] !== now?.[field]).map(([field, unit]) => `${number(old?.[field] ?? 0)} → ${number(now?.[field] ?? 0)} ${unit}`);
  if (old?.disabled !== now?.disabled) parts.push(now?.disabled ? "disabled" : "enabled");
  return parts.join(", ") || "no change";
}

const revert = action("revert_fee", async (change, peer) => {
  if (!(await sure(`Revert the fee for ${peer}: ${difference(change.new, change.old)}?`, "Revert"))) return null;
  return outcome(await decide({ op: "roll_back_fee", id: change.id }), `The fee for ${peer} was reverted.`);
});

/** A fee that was set with the password is reverted only with the password. */
const revertHeld = action("revert_held_fee", async (change, peer) => {
  const what = `Revert the fee for ${peer}: ${difference(change.new, change.old)}. It stays set by hand until you release it.`;
  return outcome(await administer({ op: "revert_held_fee", id: change.id }, what), `The fee for ${peer} was reverted.`);
});

/** Changes of fees, each with a way back while it is the channel's newest. */
export function showChanges(told, names, held) {
  const all = told?.changes ?? [];
  byId("fees").hidden = !told;
  const undone = new Set(all.map(change => change.undoes));
  const newest = new Set();
  const cards = all.slice(0, FEE_CHANGES_MAX).map(change => {
    const latest = !newest.has(change.channel) && change.state === "confirmed";
    if (change.state === "confirmed") newest.add(change.channel);
    const what = difference(change.old, change.new);
    const peer = names(change.channel);
    const isHeld = held.includes(change.channel);
    const undo = (isHeld ? revertHeld : revert)(change, peer);
    const state = change.state === "confirmed" ? "" : ` · ${spaced(change.state)}`;
    const isManual = change.rules_digest?.startsWith("manual-") && change.origin === "rules";
    const by = isManual ? "by hand" : { rules: "by your rules", learning: "as a trial", rollback: "reverted", foreign: "outside DEBAL" }[change.origin] ?? spaced(change.origin);
    return el("li", {}, el("div", {}, el("b", {}, peer), ` ${what}`,
      el("p", { class: "soft" }, `${ago(change.decided_s * 1000)}, ${by}${state}${change.reason && !isManual ? `: ${change.reason}` : ""}`)),
      latest && change.old && change.origin !== "rollback" && !undone.has(change.id) && (!isHeld || isAdmin())
        ? el("button", { type: "button", "aria-label": `Revert the fee for ${peer}`, onclick: undo }, "Revert") : null);
  });
  keep(byId("fees").querySelector(".items"), cards.length ? cards : [el("li", { class: "soft" }, "None yet.")], JSON.stringify([held, all.map(({ id, channel, state, decided_s }) => [id, names(channel), state, ago(decided_s * 1000)])]));
}

function showHeld(held) {
  const rate = id => (channels.get(id)?.fee_ppm == null ? "" : ` ${ppm(channels.get(id).fee_ppm)}`);
  const items = held.map(id => el("li", {}, el("div", {}, el("a", { href: `#/channels/${id}` }, exactNames(id)), rate(id)),
    isAdmin() ? el("button", { type: "button", "aria-label": `Release the fee for ${exactNames(id)}`, onclick: release(id) }, "Release") : null));
  const none = el("li", { class: "soft" }, "None. A fee that you set by hand stays until you release it.");
  keep(byId("held").querySelector(".items"), items.length ? items : [none], JSON.stringify(held.map(id => [exactNames(id), id, rate(id)])));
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
    showValue(byId("bounds").elements.min, bounds.min_ppm);
    showValue(byId("bounds").elements.max, bounds.max_ppm);
  }
  rules.hidden = !isAdmin() || !settings.has_file;
  put(byId("rules").querySelector(".state"), !rules.hidden ? "" : setting.value ? `Fees follow ${setting.value}, as the mode allows.` : "Off: fees.rules names no rule file.");
  const state = JSON.stringify([setting, settings.learning_start]);
  if (rules.hidden || current().view !== "fees" || built === state) return;
  built = state;
  fillChooser(rules.querySelector(".chooser"), setting);
}
