// Confirmations, open HTLCs and events. What the agent does not support is null here and stays hidden.

import { ago, byId, counted, el, keep, number, put, sat, withCode } from "./words.js";

const EVENTS_SHOWN = 30;

let lastQuestion = Promise.resolve();

/** Asks a question once the earlier ones are answered, so that no answer applies to two. @returns {Promise<any>} */
export const inTurn = question => (lastQuestion = lastQuestion.then(question, question));

/** A question before something is done. `terms` are pairs of a heading and its text. */
export const sure = (question, yes, terms = []) => inTurn(() => confirm(question, yes, terms));

function confirm(question, yes, terms) {
  const dialog = byId("sure");
  dialog.querySelector(".terms").replaceChildren(...terms.flatMap(([name, text]) => [el("dt", {}, name), el("dd", {}, ...withCode(text))]));
  byId("sure-text").replaceChildren(...withCode(question));
  put(dialog.querySelector("[value=yes]"), yes);
  dialog.returnValue = "no";
  dialog.showModal();
  // On a phone, the focused button would scroll the terms away.
  if (terms.length || question.includes("\n\n")) byId("sure-text").focus();
  return new Promise(done => dialog.addEventListener("close", () => done(dialog.returnValue === "yes"), { once: true }));
}

/** Says what became of something. */
export function say(text) {
  const said = byId("said");
  put(said, text);
  clearTimeout(say.timer);
  say.timer = setTimeout(() => put(said, ""), Math.max(8_000, 100 * text.length));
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

/** What happened, the newest first. */
export function happened(events) {
  const every = byId("all").checked;
  const shown = events.filter(event => every || event.weight !== "info").slice(-EVENTS_SHOWN).reverse();
  const items = shown.map(event => el("li", { class: event.weight }, ...withCode(event.text), " ", el("time", {}, ago(event.at_unix_ms))));
  byId("events").querySelector("ol").replaceChildren(...(items.length ? items : [el("li", { class: "soft" }, "No events since the agent started.")]));
}
