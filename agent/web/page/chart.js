// A chart over time, drawn at the width that it is shown at, so that its text keeps its size.

import { draw } from "./words.js";

const LABEL_WIDTH = 56;
const dates = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

export const dayName = unixMs => dates.format(unixMs);

/** The step of a scale with about four lines: 1, 2 or 5 times a power of ten. */
function step(range) {
  const power = 10 ** Math.floor(Math.log10(range / 4));
  return power * [1, 2, 5, 10].find(factor => factor * power >= range / 4);
}

/**
 * `kind` is bars, line or area. A point has its time `at`, a `title`, a `value` that is null where
 * it is unknown, and for bars optionally an amount `below` the axis. `top` fixes the scale.
 */
export function chart({ points, kind, width, height, label, top }) {
  const plot = { left: 44, right: width - 20, top: 8, bottom: height - 22 };
  const most = field => Math.max(0, ...points.map(point => point[field] ?? 0));
  const unit = top ? top / 4 : step(Math.max(most("value") + most("below"), 4));
  const [up, down] = [top ? 4 : Math.max(1, Math.ceil(most("value") / unit)), Math.ceil(most("below") / unit)];
  const y = value => plot.top + ((up - value / unit) * (plot.bottom - plot.top)) / (up + down);
  const slot = (plot.right - plot.left) / points.length;
  const x = index => plot.left + index * slot;
  const parts = [];
  for (let line = -down; line <= up; line++) {
    const at = y(line * unit);
    parts.push(draw("line", { x1: plot.left, x2: plot.right, y1: at, y2: at, class: line ? "far" : "axis" }));
    parts.push(draw("text", { x: plot.left - 5, y: at + 4, "text-anchor": "end" }, compact.format(Math.abs(line * unit))));
  }
  if (kind !== "bars") {
    const corners = points.flatMap(({ value }, index) => (value == null ? [] : [[x(index), y(value)], [x(index + 1), y(value)]]));
    if (kind === "area" && corners.length) parts.push(draw("polygon", { class: "area", points: [[corners[0][0], y(0)], ...corners, [corners.at(-1)[0], y(0)]].join(" ") }));
    parts.push(draw("polyline", { class: "level", points: corners.join(" ") }));
  }
  // Dates are whole days or weeks apart.
  const perDay = Math.max(1, Math.round(86_400_000 / (points[1]?.at - points[0].at)) || 1);
  const multiple = perDay > 1 ? perDay : points.length > 14 ? 7 : 1;
  const every = Math.ceil(LABEL_WIDTH / slot / multiple) * multiple;
  points.forEach(({ at, value, below, title }, index) => {
    const bar = (from, to, style) => draw("rect", { x: x(index + 0.1), y: from, width: 0.8 * slot, height: to - from, class: style });
    const bars = kind === "bars" ? [bar(y(value), y(0), "earned"), bar(y(0), y(-(below ?? 0)), "spent")] : [];
    parts.push(draw("g", {}, draw("title", {}, title), bar(plot.top, plot.bottom, "slot"), ...bars));
    if ((points.length - 1 - index) % every === 0) parts.push(draw("text", { x: x(index + 0.5), y: height - 5, "text-anchor": "middle" }, dayName(at)));
  });
  const described = `${label}, from ${dayName(points[0].at)} to ${points.at(-1).title}`;
  return draw("svg", { class: "chart", viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": described }, ...parts);
}
