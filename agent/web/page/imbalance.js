// A test network's imbalance over time: a curve for each arm, above the part that no cycle can remove.
// A sample is `Imbalance` of `run/imbalance.rs` in sim-cluster.

import { draw, el } from "./words.js";

/**
 * @typedef {{ at_ms: number, msat: number, irreducible_msat: number, max_msat: number }} Sample
 * @typedef {{ name: string, imbalance_over_time?: Sample[] }} Arm
 */

const WIDTH = 440;
const HEIGHT = 160;
const PLOT = { left: 50, right: WIDTH - 4, top: 10, bottom: HEIGHT - 22 };

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(`#imbalance ${selector}`));
/** @param {number} ratio */
const y = ratio => PLOT.bottom - ratio * (PLOT.bottom - PLOT.top);
/** @param {string} kind @param {string} text */
const key = (kind, text) => el("span", {}, el("span", { class: `key ${kind}` }), text);

/** @param {number} endMs */
function axes(endMs) {
  const levels = [0, 0.5, 1].flatMap(ratio => [
    draw("line", { x1: PLOT.left, x2: PLOT.right, y1: y(ratio), y2: y(ratio), class: ratio ? "far" : "axis" }),
    draw("text", { x: PLOT.left - 5, y: y(ratio) + 4, "text-anchor": "end" }, `${100 * ratio} %`),
  ]);
  return [
    ...levels,
    draw("text", { x: PLOT.left, y: HEIGHT - 4 }, "0 s"),
    draw("text", { x: PLOT.right, y: HEIGHT - 4, "text-anchor": "end" }, `${Math.round(endMs / 1000)} s`),
  ];
}

/** @param {Arm[]} arms */
export function show(arms) {
  const curves = arms.flatMap(({ name, imbalance_over_time: samples }) => (samples ? [{ name, samples }] : []));
  const newest = curves.at(-1);
  part("").hidden = !newest;
  if (!newest) return;

  const endMs = Math.max(1, ...curves.flatMap(curve => curve.samples.map(sample => sample.at_ms)));
  /** @param {Sample} sample @param {number} msat */
  const point = (sample, msat) => [PLOT.left + (sample.at_ms / endMs) * (PLOT.right - PLOT.left), y(msat / sample.max_msat)];
  const floor = newest.samples.map(sample => point(sample, sample.irreducible_msat));
  const baseline = newest.samples.map(sample => point(sample, 0)).toReversed();
  const area = draw("polygon", { class: "irreducible", points: [...floor, ...baseline].join(" ") });
  const lines = curves.map(({ name, samples }) => draw("polyline", { class: name, points: samples.map(sample => point(sample, sample.msat)).join(" ") }));

  const label = "The imbalance of each arm over time; the table has its first and last values";
  part(".curves").replaceChildren(draw("svg", { class: "chart", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label }, area, ...axes(endMs), ...lines));
  part(".legend").replaceChildren(...curves.map(({ name }) => key(name, name)), key("irreducible", `no cycle can remove (${newest.name})`));
}
