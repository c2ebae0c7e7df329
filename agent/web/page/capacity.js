// How much the whole node can receive and send.

import { byId, counted, el, keep, put, sat, withCode } from "./words.js";

const UNUSABLE_SHOWN = 10;

/**
 * @typedef {object} Status
 * @property {number | null} [can_send_msat]
 * @property {number | null} [can_receive_msat]
 * @property {boolean} has_own_payments
 * @property {{ direction: string }[]} capacity_warnings
 * @property {{ channel: string, text: string }[]} unusable
 * @property {{ text: string }[]} [force_closes]
 * @property {string | null} unread_payments
 */

/** @param {Status} status */
export function show(status) {
  const card = /** @type {HTMLElement} */ (byId("capacity"));
  card.hidden = status.can_receive_msat == null;
  if (card.hidden) return;
  const low = status.capacity_warnings.map(warning => warning.direction);
  const totals = Object.entries({ receive: status.can_receive_msat, send: status.can_send_msat });
  const figures = totals.map(([direction, msat]) =>
    el("div", {}, el("dt", {}, `Can ${direction}`), el("dd", { class: low.includes(direction) && "alarm" }, sat(msat))));
  card.classList.toggle("paying", status.has_own_payments);
  keep(card.querySelector(".figures"), figures, JSON.stringify([totals, low]));

  const largest = status.unusable.slice(0, UNUSABLE_SHOWN);
  const channels = new Set(status.unusable.map(part => part.channel));
  card.querySelector("details")?.toggleAttribute("hidden", channels.size === 0);
  put(card.querySelector("summary"), `Unusable capacity in ${counted(channels.size, "channel")}`);
  const rows = largest.map(({ channel, text }) => el("li", {}, el("a", { href: `#/channels/${channel}` }, text)));
  keep(card.querySelector("ul"), rows, JSON.stringify(largest));
  const closes = (status.force_closes ?? []).map(close => `${close.text}.`);
  keep(card.querySelector(".force-closes"), closes.map(text => el("li", {}, text)), closes.join());
  const note = status.unread_payments ?? "";
  keep(card.querySelector("p"), note ? withCode(note) : [], note);
}
