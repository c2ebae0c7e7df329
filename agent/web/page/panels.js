// Confirmations, open HTLCs, fee changes and events. What the agent does not support is null here and stays hidden.

import { administer, isAdmin } from "./admin.js";
import { ask } from "./agent.js";
import { ago, byId, counted, el, keep, number, put, sat, spaced, withCode } from "./words.js";

const FEE_CHANGES_MAX = 30;
const EVENTS_SHOWN = 30;

/** A question before something is done. `terms` are pairs of a heading and its text. */
export function sure(question, yes, terms = []) {
  const dialog = byId("sure");
  dialog.querySelector(".terms").replaceChildren(...terms.flatMap(([name, text]) => [el("dt", {}, name), el("dd", {}, text)]));
  put(byId("sure-text"), question);
  put(dialog.querySelector("[value=yes]"), yes);
  dialog.returnValue = "no";
  dialog.showModal();
  // On a phone, the focused button would scroll the terms away.
  if (terms.length) byId("sure-text").focus();
  return new Promise(done => dialog.addEventListener("close", () => done(dialog.returnValue === "yes"), { once: true }));
}

/** Sends an order once the operator has confirmed it; the answer, or null. */
export async function confirmed(button, question, yes, send) {
  if (!(await sure(question, yes))) return null;
  button.disabled = true;
  const answer = await send().catch(error => say(error.message));
  button.disabled = false;
  changed();
  return answer ?? null;
}

/** Says what became of something. */
export function say(text) {
  const said = byId("said");
  put(said, text);
  clearTimeout(say.timer);
  say.timer = setTimeout(() => put(said, ""), 8_000);
}

/** Carries out a decision and says so, or why not. */
export async function decide(button, question, done) {
  button.disabled = true;
  try {
    const answer = await ask(question);
    say(answer === null ? "This agent does not support that." : done);
  } catch (error) {
    say(error.message);
  }
  button.disabled = false;
  changed();
}

/** Has the dashboard read everything again. */
export const changed = () => document.dispatchEvent(new Event("changed"));

/** The HTLCs in the node's channels, the first to expire first. */
export function htlcs({ pending_htlcs: pending, height }, names) {
  byId("htlcs").hidden = pending == null;
  const items = (pending ?? []).map(({ channel, side, amount_msat, expiry }) =>
    el("li", {}, el("div", {}, `${sat(amount_msat)} ${side === "incoming" ? "from" : "to"} ${names(channel)}`,
      el("span", { class: "soft" }, `channel ${channel} · expires at block ${expiry}${height ? `, in ${number(expiry - height)} blocks` : ""}`))));
  keep(byId("htlcs").querySelector(".items"), items.length ? items : [el("li", { class: "soft" }, "None.")], JSON.stringify([pending, height]));
}

/** The crossed thresholds, each with the agent's answer. */
export function requests(status) {
  const texts = (status.requests ?? []).map(request => request.text).filter(Boolean);
  byId("requests").hidden = texts.length === 0;
  put(byId("requests").firstChild, counted(texts.length, "rebalancing request"));
  keep(byId("requests").querySelector(".items"), texts.map(text => el("li", {}, el("div", {}, text))), JSON.stringify(texts));
}

const FEES = [["fee_ppm", "ppm"], ["base_fee_msat", "msat base"], ["inbound_fee_ppm", "ppm inbound"], ["inbound_base_fee_msat", "msat base inbound"],
  ["min_htlc_msat", "msat min_htlc"], ["max_htlc_msat", "msat max_htlc"], ["time_lock_delta", "blocks CLTV delta"]];

export function difference(old, now) {
  const parts = FEES.filter(([field]) => old?.[field] !== now?.[field]).map(([field, unit]) => `${number(old?.[field] ?? 0)} → ${number(now?.[field] ?? 0)} ${unit}`);
  if (old?.disabled !== now?.disabled) parts.push(now?.disabled ? "disabled" : "enabled");
  return parts.join(", ") || "no change";
}

/** A fee that was set with the password is reverted only with the password. */
async function revertHeld(change, peer) {
  const what = `Revert the fee for ${peer}: ${difference(change.new, change.old)}. It stays set by hand until you release it.`;
  const reverted = await administer({ op: "revert_held_fee", id: change.id }, what).catch(error => say(error.message));
  if (reverted) say(`The fee for ${peer} was reverted.`);
}

/** Changes of fees, each with a way back while it is the channel's newest. */
export function fees(told, names, held) {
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
    const undo = async event => {
      if (isHeld) return revertHeld(change, peer);
      if (!(await sure(`Revert the fee for ${peer}: ${difference(change.new, change.old)}?`, "Revert"))) return;
      await decide(event.target, { op: "roll_back_fee", id: change.id }, `The fee for ${peer} was reverted.`);
    };
    const state = change.state === "confirmed" ? "" : ` · ${spaced(change.state)}`;
    const isManual = change.rules_digest?.startsWith("manual-") && change.origin === "rules";
    const by = isManual ? "by hand" : { rules: "by your rules", learning: "as a trial", rollback: "reverted", foreign: "outside DEBAL" }[change.origin] ?? spaced(change.origin);
    return el("li", {}, el("div", {}, el("b", {}, peer), ` ${what}`,
      el("p", { class: "soft" }, `${ago(change.decided_s * 1000)}, ${by}${state}${change.reason && !isManual ? `: ${change.reason}` : ""}`)),
      latest && change.origin !== "rollback" && !undone.has(change.id) && (!isHeld || isAdmin())
        ? el("button", { type: "button", "aria-label": `Revert the fee for ${peer}`, onclick: undo }, "Revert") : null);
  });
  keep(byId("fees").querySelector(".items"), cards.length ? cards : [el("li", { class: "soft" }, "None yet.")], JSON.stringify([held, all.map(({ id, state, decided_s }) => [id, state, ago(decided_s * 1000)])]));
}

/** What happened, the newest first. */
export function happened(events) {
  const every = byId("all").checked;
  const shown = events.filter(event => every || event.weight !== "info").slice(-EVENTS_SHOWN).reverse();
  const items = shown.map(event => el("li", { class: event.weight }, ...withCode(event.text), " ", el("time", {}, ago(event.at_unix_ms))));
  byId("events").querySelector("ol").replaceChildren(...(items.length ? items : [el("li", { class: "soft" }, "No events since the agent started.")]));
}
