// The two forms: a manual rebalance, and the settings of a channel.

import { clearResult, onSubmit } from "./actions.js";
import { order } from "./admin.js";
import { ask, Refusal } from "./agent.js";
import { say, sure } from "./panels.js";
import { changeLine, readNumber } from "./typed.js";
import { byId, decimal, el, localPercent, number, price, put } from "./words.js";

const [rebalance, settings] = ["rebalance", "settings"].map(id => byId(id).querySelector("form"));
for (const form of [rebalance, settings]) {
  form.querySelector("[value=close]").addEventListener("click", () => form.parentNode.close());
}

const result = (...lines) => rebalance.querySelector(".result").replaceChildren(...lines);

/** The typed amount and fee limit, and the most that they can cost. */
async function readOrder() {
  const { amount, ppm } = rebalance.elements;
  const [amount_sat, max_ppm] = (await Promise.all([readNumber(amount), readNumber(ppm)])).map(typed => typed.value);
  return { amount_sat, max_ppm, most: price((amount_sat * max_ppm) / 1000) };
}

/** Counts the edits, so that a slow answer does not label a newer order. */
let edits = 0;

async function labelPayButton() {
  const button = rebalance.querySelector("[value=pay]");
  const edit = ++edits;
  put(button, "Rebalance");
  const typed = await readOrder().catch(() => null);
  if (typed && edit === edits) put(button, `Rebalance for at most ${typed.most}`);
}

/** Opens the form; `from` or `to` is the channel that it was opened for. */
export function openRebalance(channels, names, status, { from, to }) {
  const fields = rebalance.elements;
  if (rebalance.ariaBusy !== "true") {
    const sorted = channels.toSorted((a, b) => localPercent(a) - localPercent(b));
    const option = one => el("option", { value: one.channel }, `${names(one.peer)}: ${localPercent(one)} % local (${one.channel})`);
    fields.to.replaceChildren(...sorted.map(option));
    fields.from.replaceChildren(el("option", { value: "" }, "Any with surplus"), ...sorted.toReversed().map(option));
    const target = sorted.find(one => (to ? one.channel === to : one.channel !== from && one.peer_up !== false));
    const source = sorted.find(one => one.channel === from);
    const gaps = [target && target.capacity_msat / 2 - target.local_msat, source && source.local_msat - source.capacity_msat / 2];
    const toHalf = Math.floor(Math.min(...gaps.filter(gap => gap != null)) / 1e6) * 1000;
    [fields.from.value, fields.to.value] = [from ?? "", target?.channel ?? ""];
    fields.amount.value = toHalf > 0 && toHalf < Infinity ? toHalf : "";
    // Paying more than the target charges would lose money.
    const suggest = () => {
      const charged = sorted.find(one => one.channel === fields.to.value)?.fee_ppm;
      fields.ppm.value = Math.min(status.fee_max_ppm, charged || Infinity);
    };
    suggest();
    // A limit that the operator has typed stays.
    fields.to.oninput = suggest;
    fields.ppm.oninput = () => { fields.to.oninput = null; };
    labelPayButton();
    clearResult(rebalance);
  }
  rebalance.parentNode.showModal();
}

function describe({ dry_run, moved_sat, fee_msat, ppm, payments, channels, limited_by, max_fee_msat }, amountSat) {
  const moved = `${number(moved_sat)} of ${number(amountSat)} sat for ${decimal(fee_msat)} sat (${number(ppm)} ppm)`;
  const lines = [
    ...payments.filter(one => one.outcome === "paid").slice(0, 5).map(one => `${number(one.sat)} sat via ${one.via.join(" → ")}`),
    ...channels.filter(one => one.reason).map(one => `Into ${one.name}: ${one.reason.text}`),
    limited_by && `The budget allows ${number(max_fee_msat / 1000)} sat (${limited_by}).`,
  ];
  const outcomes = dry_run ? [`Routes found for ${moved}. Nothing was sent.`, "No route found."] : [`Moved ${moved}.`, "Nothing was moved."];
  return [outcomes[moved_sat ? 0 : 1], ...lines.filter(Boolean)];
}

rebalance.addEventListener("input", () => {
  labelPayButton();
  if (rebalance.ariaBusy !== "true") result();
});
onSubmit("rebalance", rebalance, async ({ from, to }, button) => {
  const dry_run = button !== "pay";
  const { amount_sat, max_ppm, most } = await readOrder();
  result(el("p", {}, dry_run ? "Searching for routes…" : "Paying… This continues if you close the form."));
  const request = { op: "run_rebalance", from: from.value || null, to: to.value, amount_sat, max_ppm, dry_run };
  const report = await order(request, `Move ${number(amount_sat)} sat to ${to.selectedOptions[0].text}, for at most ${most}.`);
  const lines = report ? describe(report, amount_sat) : ["Nothing was sent."];
  result(...lines.map((line, index) => el("p", { class: index ? "soft" : "" }, line)));
  return dry_run || rebalance.parentNode.open ? null : lines[0];
});

const fields = [...settings.querySelectorAll("input, select")];
/** A value of the configuration in a field's unit. It has six decimals, so rounding removes only binary errors. */
const inUnit = (field, text) => (text != null && field.dataset.unit === "%" ? String(Number((text * 100).toFixed(6))) : text);
const SWITCH_DEFAULTS = { managed: "true", share: "true" };

/** The channel's own settings, as the form was filled with them. */
let shownSettings = {};

async function fillSettings(channel) {
  const answer = await ask({ op: "channel_settings", channel }).catch(error => say(error.message));
  if (!answer) return null;
  const { own, inherited } = answer;
  shownSettings = own;
  for (const field of fields) {
    const shown = text => inUnit(field, text);
    if (field.dataset.unit) {
      field.placeholder = shown(inherited[field.name]) ?? "not set";
    } else {
      const usual = (inherited[field.name] ?? SWITCH_DEFAULTS[field.name]) === "true" ? "yes" : "no";
      field.replaceChildren(...[["", `default (${usual})`], ["true", "yes"], ["false", "no"]].map(([value, text]) => el("option", { value }, text)));
    }
    field.value = field.dataset.saved = shown(own[field.name]) ?? "";
  }
  return answer;
}

export async function openSettings(channel, name, capacitySat) {
  const answer = await fillSettings(channel);
  if (!answer) return;
  const { file } = answer;
  Object.assign(settings.dataset, { channel, capacitySat });
  settings.querySelector("[value=save]").disabled = !file;
  put(byId("settings-head"), `${name} (${channel})`);
  put(settings.querySelector(".file"), file ? `These settings are kept in ${file}. An empty field inherits the peer's or the node's value.` : "The agent was started without a configuration file.");
  clearResult(settings);
  settings.parentNode.showModal();
}

settings.addEventListener("input", ({ target }) => {
  // The two are one setting.
  const other = { target: "target_sat", target_sat: "target" }[target.name];
  if (other) settings.elements[other].value = "";
});

/** A field's new value for the configuration, and its line in the confirmation. */
async function readField(field) {
  const typed = field.dataset.unit && field.value.trim() ? await readNumber(field, field.dataset.saved || field.placeholder) : null;
  if (field.name === "target_sat" && typed?.value > Number(settings.dataset.capacitySat)) throw new Refusal({ kind: "invalid", field: field.name, message: `it exceeds the capacity of ${number(settings.dataset.capacitySat)} sat` });
  const value = typed ? String(typed.value) : field.value.trim() || null;
  const words = text => ({ true: "yes", false: "no" })[text] ?? (text || "default");
  const line = changeLine(field.labels[0].firstChild.data.trim(), words(field.dataset.saved), words(inUnit(field, value)), typed?.is_large_cut);
  return { key: field.name, value, line, isLargeCut: typed?.is_large_cut };
}

settings.addEventListener("outdated", () => fillSettings(settings.dataset.channel));
onSubmit("channel_settings", settings, async () => {
  const edited = await Promise.all(fields.filter(field => field.value !== field.dataset.saved).map(readField));
  const what = edited.map(({ line }) => line).join("\n");
  const changes = Object.fromEntries(edited.map(({ key, value }) => [key, value]));
  const shown = Object.fromEntries(edited.map(({ key }) => [key, shownSettings[key] ?? null]));
  if (edited.some(({ isLargeCut }) => isLargeCut) && !(await sure(what, "Save"))) return null;
  if (edited.length && !(await order({ op: "set_channel_settings", channel: settings.dataset.channel, changes, shown }, what))) return null;
  settings.parentNode.close();
  return edited.length ? `Saved. ${what}` : null;
});
