// The imbalance over time, above the part that no cycle can remove: of a group, or of each arm of a test network.
// An arm's sample is `Imbalance` of `run/imbalance.rs` in sim-cluster.

import { draw, el } from "./words.js";

/**
 * @typedef {{ at_ms: number, msat: number, irreducible_msat: number, max_msat: number }} Sample
 * @typedef {{ name: string, imbalance_over_time?: Sample[] }} Arm
 * @typedef {{ ms: number, imbalance: number, irreducible: number }} Point The time since the chart's start, and two shares of 1.
 * @typedef {object} Chart
 * @property {{ kind: string, points: Point[] }[]} curves The last one's irreducible part is shaded.
 * @property {number} endMs
 * @property {string[]} times The labels of both ends of the time axis.
 * @property {string} label The text for screen readers.
 * @property {number} [top] The highest share on the scale.
 * @property {number} [width]
 */

const HEIGHT = 160;

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(`#imbalance ${selector}`));
/** @param {string} kind @param {string} text */
const key = (kind, text) => el("span", {}, el("span", { class: `key ${kind}` }), text);

/** @param {Chart} chart */
export function drawImbalance({ curves, endMs, times, label, top = 1, width = 440 }) {
  const plot = { left: 50, right: width - 4, top: 10, bottom: HEIGHT - 22 };
  /** @param {number} ms */
  const x = ms => plot.left + (ms / endMs) * (plot.right - plot.left);
  /** @param {number} share */
  const y = share => plot.bottom - (share / top) * (plot.bottom - plot.top);

  const levels = [0, top / 2, top].flatMap(share => [
    draw("line", { x1: plot.left, x2: plot.right, y1: y(share), y2: y(share), class: share ? "far" : "axis" }),
    draw("text", { x: plot.left - 5, y: y(share) + 4, "text-anchor": "end" }, `${Math.round(100 * share)} %`),
  ]);
  const start = draw("text", { x: plot.left, y: HEIGHT - 4 }, times[0]);
  const end = draw("text", { x: plot.right, y: HEIGHT - 4, "text-anchor": "end" }, times[1]);

  const shaded = curves.at(-1)?.points ?? [];
  const floor = shaded.map(point => [x(point.ms), y(point.irreducible)]);
  const baseline = shaded.map(point => [x(point.ms), y(0)]).toReversed();
  const area = draw("polygon", { class: "irreducible", points: [...floor, ...baseline].join(" ") });
  const lines = curves.map(({ kind, points }) => draw("polyline", { class: kind, points: points.map(point => [x(point.ms), y(point.imbalance)]).join(" ") }));

  return draw("svg", { class: "chart", viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": label }, area, ...levels, start, end, ...lines);
}

/** @param {Sample} sample @returns {Point} */
const pointOf = ({ at_ms, msat, irreducible_msat, max_msat }) => ({ ms: at_ms, imbalance: msat / max_msat, irreducible: irreducible_msat / max_msat });

/** @param {Arm[]} arms */
export function show(arms) {
  const curves = arms.flatMap(({ name, imbalance_over_time: samples }) => (samples ? [{ kind: name, points: samples.map(pointOf) }] : []));
  const newest = curves.at(-1);
  part("").hidden = !newest;
  if (!newest) return;

  const endMs = Math.max(1, ...curves.flatMap(curve => curve.points.map(point => point.ms)));
  const label = "The imbalance of each arm over time; the table has its first and last values";
  part(".curves").replaceChildren(drawImbalance({ curves, endMs, times: ["0 s", `${Math.round(endMs / 1000)} s`], label }));
  part(".legend").replaceChildren(...curves.map(({ kind }) => key(kind, kind)), key("irreducible", `no cycle can remove (${newest.kind})`));
}
