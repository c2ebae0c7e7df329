// The forwards that failed for lack of balance, and the limit that keeps them away.

import { ago, counted, el, keep, number, put, sat } from "./words.js";

const CHANNELS_SHOWN = 10;

/**
 * @typedef {{ week: number, previous_week: number | null, since_unix_ms: number }} Failed
 * @typedef {{ max_htlc_msat: number, ceiling_msat: number, reason: string }} Limit
 * @typedef {{ channel: string, alias: string | null, peer: string, failed_forwards?: Failed | null, limit?: Limit | null }} Channel
 */

/** @param {Failed} failed */
const weekBefore = ({ previous_week }) => (previous_week == null ? "" : `, ${number(previous_week)} the week before`);

/** @param {Failed} failed */
export const period = failed => `in 7 days${weekBefore(failed)}; recorded since ${ago(failed.since_unix_ms)}`;

/** @param {Failed | null} [failed] */
export const failedText = failed => (failed ? `${counted(failed.week, "forward")} ${period(failed)}` : "unknown");

/** @param {Limit} limit */
export function limitText({ max_htlc_msat, ceiling_msat, reason }) {
  const origin = max_htlc_msat < ceiling_msat ? `, lowered from your ${sat(ceiling_msat)}` : "";
  return `${sat(max_htlc_msat)}${origin}; ${reason}`;
}

/** @param {Channel[]} channels */
function showLowered(channels) {
  const lowered = channels.flatMap(({ channel, alias, peer, limit }) =>
    (limit && limit.max_htlc_msat < limit.ceiling_msat ? [{ channel, name: alias || peer.slice(0, 8), msat: limit.max_htlc_msat }] : []));
  lowered.sort((left, right) => left.msat - right.msat);

  const details = /** @type {HTMLElement} */ (document.querySelector("#capacity .lowered"));
  details.hidden = lowered.length === 0;
  put(details.querySelector("summary"), `Lowered max_htlc on ${counted(lowered.length, "channel")}`);

  const shown = lowered.slice(0, CHANNELS_SHOWN);
  const rows = shown.map(({ channel, name, msat }) => el("li", {}, el("a", { href: `#/channels/${channel}` }, `${name} (${channel}): ${sat(msat)}`)));
  keep(details.querySelector("ul"), rows, JSON.stringify(shown));
}

/** @param {{ failed_forwards?: Failed | null, channels?: Channel[] }} status */
export function show({ failed_forwards: total, channels = [] }) {
  showLowered(channels);

  const details = /** @type {HTMLElement} */ (document.querySelector("#capacity .failed"));
  details.hidden = !total;
  put(details.querySelector("summary"), `Failed for lack of balance: ${failedText(total)}`);

  const failing = channels.flatMap(({ channel, alias, peer, failed_forwards: failed }) =>
    (failed?.week || failed?.previous_week ? [{ channel, name: alias || peer.slice(0, 8), failed }] : []));
  failing.sort((left, right) => right.failed.week - left.failed.week);

  const shown = failing.slice(0, CHANNELS_SHOWN);
  const rows = shown.map(({ channel, name, failed }) =>
    el("li", {}, el("a", { href: `#/channels/${channel}` }, `${name} (${channel}): ${number(failed.week)}${weekBefore(failed)}`)));
  keep(details.querySelector("ul"), rows, JSON.stringify(shown));
}
