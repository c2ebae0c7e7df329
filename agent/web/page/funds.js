// Whether the books match the node, and the way from the opening to the closing funds.

import { dayName } from "./chart.js";
import { byId, decimal, draw, el, keep, put, withCode } from "./words.js";

/**
 * @typedef {object} Closing
 * @property {number} since_unix_ms
 * @property {number} checked_unix_ms
 * @property {number} opening_msat
 * @property {number} came_in_msat
 * @property {number} went_out_msat
 * @property {number} net_msat
 * @property {number} unpaid_rebates_msat
 * @property {number} unlisted_rebalances_msat
 * @property {number} rounding_msat
 * @property {number} unexplained_msat
 * @property {number} closing_msat
 * @property {string} verdict
 * @property {string[]} findings Sentences, the newest first.
 * @property {string[]} pending_closes
 * @property {boolean} lacks_permissions
 *
 * @typedef {{ name: string, msat: number, from: number, to: number, style: string }} Step
 */

/** A reading that is older is dated. */
const RECENT_MS = 3_600_000;
/** The share of the scale, in percent, that stands for all funds below the lowest step. */
const BASE_PERCENT = 12;
/** The smallest change stays visible. */
const MIN_PERCENT = 0.8;

/** @param {string} id @param {string} selector @returns {HTMLElement} */
const part = (id, selector) => /** @type {HTMLElement} */ (byId(id)?.querySelector(selector));

/** @param {Closing} closing @param {boolean} isShorter Whether it covers only a part of the period. @returns {Step[]} */
function steps(closing, isShorter) {
  const changes = [
    { name: "Came in", msat: closing.came_in_msat, style: "transfer" },
    { name: "Went out", msat: -closing.went_out_msat, style: "transfer" },
    { name: isShorter ? "Net since then" : "Net", msat: closing.net_msat, style: closing.net_msat < 0 ? "spent" : "earned" },
    ...[
      { name: "Unpaid rebates", msat: closing.unpaid_rebates_msat, style: "transfer" },
      { name: "Unlisted rebalances", msat: closing.unlisted_rebalances_msat, style: "transfer" },
      { name: "Rounding", msat: closing.rounding_msat, style: "transfer" },
    ].filter(change => change.msat !== 0),
    { name: "Unexplained", msat: closing.unexplained_msat, style: "unexplained" },
  ];

  let level = closing.opening_msat;
  /** @param {string} name @param {number} msat */
  const total = (name, msat) => ({ name, msat, from: -Infinity, to: msat, style: "total" });
  const moves = changes.map(change => ({ ...change, from: level, to: (level += change.msat) }));
  return [total(dayName(closing.since_unix_ms), closing.opening_msat), ...moves, total("Now", closing.closing_msat)];
}

/** One row for each step. The scale covers only the range in which the funds have moved. @param {Step[]} all */
function rows(all) {
  const levels = all.map(step => step.to);
  const lowest = Math.min(...levels);
  const range = Math.max(...levels) - lowest;
  /** @param {number} msat */
  const percent = msat => (range ? BASE_PERCENT + ((100 - BASE_PERCENT) * (msat - lowest)) / range : 100);

  return all.map(({ name, msat, from, to, style }) => {
    const isTotal = style === "total";
    const left = isTotal ? 0 : percent(Math.min(from, to));
    const width = Math.max(percent(Math.max(from, to)) - left, msat ? MIN_PERCENT : 0);
    const bar = draw("rect", { class: style, x: `${Math.min(left, 100 - width)}%`, width: `${width}%`, height: "100%", rx: 2 });
    const gap = draw("rect", { class: "gap", x: `${BASE_PERCENT / 2}%`, width: isTotal && lowest > 0 ? 4 : 0, height: "100%" });
    return el("tr", { class: isTotal ? "total" : null },
      el("th", { scope: "row" }, name),
      el("td", {}, draw("svg", { "aria-hidden": "true" }, bar, gap)),
      el("td", { class: style === "unexplained" && msat ? "minus" : null }, `${msat > 0 && !isTotal ? "+" : ""}${decimal(msat)}`));
  });
}

/** @param {Closing} closing */
function notes(closing) {
  const pending = closing.pending_closes.join(", ");
  return [
    ...closing.findings.map(sentence => `${sentence}.`),
    pending && `Still closing, and checked once resolved: ${pending}.`,
    closing.lacks_permissions && "The macaroon lacks the balance calls. After `debal permissions --bake`, the check also covers pending closes and the wallet's own balance.",
  ].filter(Boolean);
}

/** @param {{ closing?: Closing | null, since_unix_ms?: number } | null} money */
export function show(money) {
  const closing = money?.closing;
  const verdict = part("now", ".match");
  /** @type {HTMLElement} */ (byId("funds")).hidden = !closing;
  verdict.dataset.state = closing ? (closing.findings.length ? "differs" : "matches") : "";
  if (!closing) {
    put(verdict, "Not checked against the node's funds yet.");
    return;
  }

  const since = closing.since_unix_ms > (money?.since_unix_ms ?? 0) ? ` since ${dayName(closing.since_unix_ms)}` : "";
  const age = Date.now() - closing.checked_unix_ms > RECENT_MS ? `, as of ${new Date(closing.checked_unix_ms).toISOString().slice(0, 16).replace("T", " ")} UTC` : "";
  put(verdict, `${closing.verdict}${since}${age}.`);

  const all = steps(closing, Boolean(since));
  keep(part("funds", "tbody"), rows(all), JSON.stringify(all));
  const texts = notes(closing);
  keep(part("funds", ".notes"), texts.map(text => el("p", { class: "soft" }, ...withCode(text))), JSON.stringify(texts));
}
