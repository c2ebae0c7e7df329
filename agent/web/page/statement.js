// The statement of the group's cycles in a period: liquidity, prices, fees and rebates.

import { dayName } from "./chart.js";
import { byId, counted, decimal, el, fillTable, keep, number, put, sat } from "./words.js";

/**
 * @typedef {{ amount_msat: number, price_msat: number, price_ppm: number }} Trade
 * @typedef {{ at_unix_ms: number, price_ppm: number }} OwnPrice
 * @typedef {Trade & { at_unix_ms: number, channel: string, alias: string | null, own_quote_ppm: number | null, own_last_price: OwnPrice | null }} Purchase
 * @typedef {object} Statement
 * @property {number} cycles
 * @property {number} cycles_without_details
 * @property {Trade} bought
 * @property {number} received_free_msat
 * @property {Trade} sold
 * @property {number} given_free_msat
 * @property {number} rebate_costs_msat
 * @property {number} net_msat
 * @property {number} routing_fees_paid_msat
 * @property {number} routing_fees_earned_msat
 * @property {number} rebates_to_us_msat
 * @property {number} rebates_by_us_msat
 * @property {Purchase[]} purchases The newest first; the agent leaves out the oldest of many.
 */

/** @param {string} selector @returns {HTMLElement} */
const part = selector => /** @type {HTMLElement} */ (byId("statement")?.querySelector(selector));

/** @param {number} msat */
const amount = msat => number(msat / 1000);

/** @param {Trade} trade */
const rate = trade => (trade.amount_msat ? number(trade.price_ppm) : "");

/** @param {Statement} statement */
function totals({ bought, received_free_msat, sold, given_free_msat, rebate_costs_msat, net_msat }) {
  return [
    ["Bought", amount(bought.amount_msat), rate(bought), decimal(-bought.price_msat)],
    ["Received free", amount(received_free_msat), "", ""],
    ["Sold", amount(sold.amount_msat), rate(sold), decimal(sold.price_msat)],
    ["Given free", amount(given_free_msat), "", ""],
    ["Rebate fees, write-offs", "", "", decimal(-rebate_costs_msat)],
    [el("b", {}, "Net"), "", "", el("b", {}, decimal(net_msat))],
  ];
}

/** @param {Statement} statement */
function fees(statement) {
  const routing = `Routing fees: ${sat(statement.routing_fees_paid_msat)} paid, ${sat(statement.routing_fees_earned_msat)} earned.`;
  const rebates = `Rebates of them: ${sat(statement.rebates_to_us_msat)} to you, ${sat(statement.rebates_by_us_msat)} from you.`;
  const missing = statement.cycles_without_details;
  return `${routing} ${rebates}${missing ? ` Only the net cost is on record for ${missing} of the cycles.` : ""}`;
}

/** @param {Purchase} purchase */
function purchaseItem({ at_unix_ms, channel, alias, amount_msat, price_msat, price_ppm, own_quote_ppm, own_last_price: last }) {
  const own = [
    own_quote_ppm !== null && `quote ${number(own_quote_ppm)} ppm`,
    last && `last paid ${number(last.price_ppm)} ppm on ${dayName(last.at_unix_ms)}`,
  ].filter(Boolean);
  const comparison = own.length && price_msat ? ` · Without the group: ${own.join(", ")}` : "";
  return el("li", {},
    el("div", {}, `${sat(amount_msat)} into `, el("a", { href: `#/channels/${channel}` }, alias || channel),
      el("span", { class: "soft" }, `${dayName(at_unix_ms)}${comparison}`)),
    el("b", {}, price_msat ? `${number(price_ppm)} ppm` : "free"));
}

/**
 * The overview's figure: a name, a value and a note.
 * @param {Statement | null | undefined} statement
 * @returns {string[] | null}
 */
export function figure(statement) {
  if (!statement?.cycles) return null;
  const received = sat(statement.bought.amount_msat + statement.received_free_msat);
  const result = statement.net_msat > 0 ? `earned ${sat(statement.net_msat)}` : `cost ${sat(-statement.net_msat)}`;
  return ["Moved by the group", received, `${counted(statement.cycles, "cycle")} ${result}`];
}

/** @param {Statement | null | undefined} statement @param {boolean} isMember */
export function show(statement, isMember) {
  const isEmpty = !statement?.cycles && !statement?.rebate_costs_msat;
  /** @type {HTMLElement} */ (byId("statement")).hidden = !statement || (isEmpty && !isMember);
  if (!statement) return;
  const { cycles, purchases } = statement;
  put(part(".count"), `${counted(cycles, "settled cycle")} in this period.`);
  part(".details").hidden = isEmpty;
  const hasPrices = statement.bought.amount_msat > 0 || statement.sold.amount_msat > 0;
  fillTable(part("table"), ["Liquidity", "Amount, sat", hasPrices ? "ppm" : "", "Net, sat"], totals(statement).filter(([, moved]) => moved !== "0"));
  put(part(".fees"), fees(statement));
  keep(part(".items"), purchases.map(purchaseItem), JSON.stringify(purchases));
  const omitted = cycles - purchases.length;
  put(part(".omitted"), omitted ? `And ${counted(omitted, "earlier cycle")}.` : "");
}
