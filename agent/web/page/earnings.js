// Fees earned and spent: the totals, the chart by day, and the budgets.

import { byId, draw, el, keep, percent, sat } from "./words.js";

const [WIDTH, HEIGHT] = [380, 170];
const PLOT = { left: 52, right: WIDTH - 20, top: 8, bottom: HEIGHT - 22 };
const dayName = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });

/** The step of a scale with about four lines: 1, 2 or 5 times a power of ten. */
function step(range) {
  const power = 10 ** Math.floor(Math.log10(range / 4));
  return power * [1, 2, 5, 10].find(factor => factor * power >= range / 4);
}

/** An agent of an earlier release reports only forwards and its own rebalances. */
export const income = sums => sums.income_msat ?? sums.earned_msat;
export const costs = sums => sums.costs_msat ?? sums.spent_msat;

function chart(reported) {
  const days = reported.map(sums => ({ day: sums.day, earned_msat: income(sums), spent_msat: Math.max(0, costs(sums)) }));
  const most = field => Math.max(...days.map(day => day[field]));
  const unit = step(Math.max(most("earned_msat") + most("spent_msat"), 4_000));
  const [up, down] = [Math.max(1, Math.ceil(most("earned_msat") / unit)), Math.ceil(most("spent_msat") / unit)];
  const y = msat => PLOT.top + ((up - msat / unit) * (PLOT.bottom - PLOT.top)) / (up + down);
  const slot = (PLOT.right - PLOT.left) / days.length;
  const parts = [];
  for (let line = -down; line <= up; line++) {
    const at = y(line * unit);
    parts.push(draw("line", { x1: PLOT.left, x2: PLOT.right, y1: at, y2: at, class: line ? "far" : "axis" }));
    parts.push(draw("text", { x: PLOT.left - 5, y: at + 4, "text-anchor": "end" }, sat(Math.abs(line * unit)).replace(" sat", "")));
  }
  days.forEach(({ day, earned_msat, spent_msat }, index) => {
    const x = PLOT.left + index * slot;
    const bar = (top, bottom, kind) => draw("rect", { x: x + 0.1 * slot, y: top, width: 0.8 * slot, height: bottom - top, class: kind });
    parts.push(draw("g", {}, draw("title", {}, `${day}: earned ${sat(earned_msat)}, spent ${sat(spent_msat)}`),
      bar(y(earned_msat), y(0), "earned"), bar(y(0), y(-spent_msat), "spent")));
    if ((days.length - 1 - index) % 7 === 0) {
      parts.push(draw("text", { x: x + slot / 2, y: HEIGHT - 5, "text-anchor": "middle" }, dayName.format(new Date(day))));
    }
  });
  const label = `Fees earned and spent per day from ${days[0].day} to ${days.at(-1).day}`;
  return [
    el("p", { class: "soft" }, el("span", { class: "key earned" }), "earned ", el("span", { class: "key held" }), "spent on rebalancing and on chain, in sat (UTC days)"),
    draw("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label }, ...parts),
  ];
}

function meters(status) {
  const periods = [["hour", status.fees_hour_msat, status.budget_hour_msat], ["24 hours", status.fees_day_msat, status.budget_day_msat]];
  return periods.filter(([, used, most]) => used != null && most != null).map(([period, used, most]) =>
    el("div", {}, el("span", {}, `Budget, last ${period}: ${sat(used).replace(" sat", "")} of ${sat(most)}`),
      el("meter", { min: 0, max: most || 1, high: most * 0.8, value: used, "aria-label": `${percent(used, most)} % of the budget spent in the last ${period}` })));
}

/** `money` is null where the agent keeps no books. */
export function show(money, status) {
  const period = `${money?.span_days ?? 30} days`;
  const figures = money ? [[`Earned, ${period}`, income(money)], ["Spent", costs(money)], ["Net", income(money) - costs(money)]] : [];
  if (status.cycles?.committed > (status.cycles?.without_quote ?? 0)) figures.push(["Saved by the group", status.cycles.saved_msat]);
  byId("now").querySelector(".figures").replaceChildren(...figures.map(([name, msat]) =>
    el("div", { class: msat < 0 ? "minus" : "" }, el("dt", {}, name), el("dd", {}, sat(msat)))));
  const [section, days, budgets] = [byId("money"), money?.days ?? [], meters(status)];
  const missing = money?.not_counted?.length ? [el("p", { class: "soft" }, `Not counted: ${money.not_counted.join(", ")}. Run debal profit for the reason.`)] : [];
  keep(section.querySelector(".days"), days.length ? [...chart(days), ...missing] : [], JSON.stringify([days, money?.not_counted]));
  section.querySelector(".budgets").replaceChildren(...budgets);
  section.hidden = days.length + budgets.length === 0;
}
