// Whether the node makes money: net, yield and payback, the chart by day, the budgets and the best channels.

import { chart, dayName } from "./chart.js";
import * as funds from "./funds.js";
import { figure as groupFigure } from "./statement.js";
import { byId, el, fillTable, keep, localPercent, number, percent, put, sat, yearly } from "./words.js";

const DAY_MS = 86_400_000;
/** A longer period is charted by week. */
const DAYS_MAX = 100;
const BEST = 5;

export const income = sums => sums.income_msat;
export const costs = sums => sums.costs_msat;

export const net = sums => income(sums) - costs(sums);

function showChart({ days: all = [], since_unix_ms: since = 0 }) {
  const days = all.filter(({ day }) => Date.parse(day) + DAY_MS > since);
  const size = days.length > DAYS_MAX ? 7 : 1;
  const points = [];
  for (let end = days.length; end > 0; end -= size) {
    const group = days.slice(Math.max(0, end - size), end);
    const [earned, spent] = [income, costs].map(amount => group.reduce((sum, day) => sum + amount(day), 0));
    const at = Date.parse(group[0].day);
    points.unshift({ at, value: earned / 1000, below: Math.max(0, spent) / 1000, title: `${dayName(at)}: earned ${sat(earned)}, spent ${sat(spent)}` });
  }
  const [place, heading] = [byId("money").querySelector(".days"), `Fees per ${size > 1 ? "week" : "day"}`];
  put(byId("money-head"), points.length ? heading : "Budget");
  const width = place.clientWidth;
  keep(place, points.length && width ? [
    el("p", { class: "soft" }, el("span", { class: "key earned" }), "earned ", el("span", { class: "key held" }), "spent on rebalancing and on chain, in sat (UTC days)"),
    chart({ points, width, height: 200, kind: "bars", label: `${heading}, earned and spent` }),
  ] : [], JSON.stringify([points, width]));
}

function meters(status) {
  const periods = [["hour", status.fees_hour_msat, status.budget_hour_msat], ["24 hours", status.fees_day_msat, status.budget_day_msat]];
  // An hourly budget that equals the daily one limits nothing.
  if (status.budget_hour_msat >= status.budget_day_msat) periods.shift();
  return periods.filter(([, used, most]) => used != null && most != null).map(([period, used, most]) =>
    el("div", {}, el("span", {}, `Budget, last ${period}: ${sat(used).replace(" sat", "")} of ${sat(most)}`),
      el("meter", { min: 0, max: most || 1, high: most * 0.8, value: used, "aria-label": `${percent(used, most)} % of the budget spent in the last ${period}` })));
}

function figures(money, returns, groupStatement) {
  const { payback, net_yield_ppm, capital_msat } = returns ?? {};
  return [
    ["Earned", sat(income(money))],
    ["Spent", sat(costs(money)), money.onchain_msat ? `${sat(money.onchain_msat)} of it on chain` : null],
    returns && (net_yield_ppm == null ? ["Yield", "–", "not known for this period"] : ["Yield", `${yearly(net_yield_ppm)} a year`, `on ${sat(capital_msat)}`]),
    payback && (payback.cost_msat
      ? ["Payback", `${number(percent(payback.sold_for_msat, payback.cost_msat))} %`, `of ${sat(payback.cost_msat)} for rebalances; ${percent(payback.sold_msat, payback.bought_msat)} % sold`]
      : ["Payback", "–", "no paid rebalance"]),
    groupFigure(groupStatement),
  ].filter(Boolean);
}

function showNet(money, returns, groupStatement) {
  const { span_days: days, since_unix_ms: since = 0, not_counted: missing = [] } = money;
  const isShorter = since > Date.now() - (days - 1) * DAY_MS;
  put(byId("net").firstChild, isShorter ? `Net since ${dayName(since)}` : `Net in ${days} days`);
  put(byId("net").lastChild, sat(net(money)));
  byId("net").classList.toggle("minus", net(money) < 0);
  const shown = figures(money, returns, groupStatement);
  keep(byId("now").querySelector(".figures"), shown.map(([name, value, note]) =>
    el("div", {}, el("dt", {}, name), el("dd", {}, value, note && el("small", {}, note)))), JSON.stringify(shown));
  put(byId("now").querySelector(".missing"), missing.length ? `Not counted, because the node's records could not be read yet: ${missing.join(", ")}.` : "");
}

function showBest(money, open, names) {
  const best = (money?.channels ?? []).filter(one => open.has(one.channel) && net(one) > 0).sort((a, b) => net(b) - net(a)).slice(0, BEST);
  byId("earners").hidden = best.length === 0;
  fillTable(byId("earners").querySelector("table"), ["Peer", "Net, sat", "Local"], best.map(one =>
    [el("a", { href: `#/channels/${one.channel}` }, names(one.channel)), number(net(one) / 1000), `${localPercent(open.get(one.channel))} %`]));
}

/** `money` is null where the agent keeps no books. `open` has the channels by id. */
export function show({ money, returns, groupStatement }, status, open, names) {
  const budgets = meters(status);
  byId("now").hidden = !money;
  byId("money").hidden = !money && budgets.length === 0;
  if (money) showNet(money, returns, groupStatement);
  funds.show(money);
  showChart(money ?? {});
  byId("money").querySelector(".budgets").replaceChildren(...budgets);
  showBest(money, open, names);
}
