// One epoch's hidden balances in a test network: the leader's estimates beside the true ones.
// The types are those of `run/estimates.rs` in sim-cluster.

import { line } from "./map.js";
import { draw, el, keep, percent } from "./words.js";

/**
 * @typedef {{ position: number, true_sat: number, quantiles_sat: number[], is_by_gnn: boolean }} HiddenBalance
 * @typedef {{ ends: number[], offset: number, capacity_msat: number }} Channel
 * @typedef {{ side: number, nodes: { alias: string, at: number[] }[], channels: Channel[], members: number[] }} Network
 */

const NAMED_MAX = 24;
/** A node covers this part of a channel's line. */
const COVERED = 0.18;

/** @param {Network} network @param {Channel} channel @param {HiddenBalance} [balance] */
function drawChannel({ nodes }, { ends, offset, capacity_msat }, balance) {
  const [from, to] = ends.map(end => nodes[end].at);
  const [dx, dy] = [to[0] - from[0], to[1] - from[1]];
  const aside = (offset * Math.sign(ends[1] - ends[0])) / (Math.hypot(dx, dy) || 1);
  /** @param {number} part @returns {[number, number]} */
  const point = part => [from[0] + dx * part - dy * aside, from[1] + dy * part + dx * aside];
  if (!balance) return line(point(0), point(1), {});

  /** @param {number} sat @param {string} kind @param {number} radius */
  const marker = (sat, kind, radius) => {
    const [cx, cy] = point(COVERED + ((1 - 2 * COVERED) * sat * 1000) / capacity_msat);
    return draw("circle", { cx, cy, r: radius, class: kind });
  };
  return draw("g", {}, line(point(0), point(1), { class: "estimated" }), marker(balance.quantiles_sat[1], "estimate", 8), marker(balance.true_sat, "truth", 5));
}

/** @param {Network} network @param {HiddenBalance[]} balances */
function drawMap(network, balances) {
  const { side, nodes, channels, members } = network;
  const lines = channels.map((channel, index) => drawChannel(network, channel, balances.find(balance => balance.position === index)));
  const dots = nodes.map(({ alias, at: [x, y] }, index) => draw("g", {},
    draw("circle", { cx: x, cy: y, r: 8, class: members.includes(index) ? "node own" : "node" }, draw("title", {}, alias)),
    draw("text", { x, y: y - 16, "text-anchor": "middle" }, nodes.length <= NAMED_MAX ? [...alias].slice(0, 13).join("") : "")));
  const label = "Estimated and true balances; the table has the same data";
  return draw("svg", { viewBox: `0 24 ${side} ${side - 64}`, role: "img", "aria-label": label }, ...lines, ...dots);
}

/** @param {Network} network @param {HiddenBalance[]} balances */
function table({ nodes, channels }, balances) {
  const heads = ["Outbound, %", "True", "Estimate", "80 % interval"].map((head, index) => el("th", { scope: "col", class: index > 0 && "number" }, head));
  const rows = balances.map(({ position, true_sat, quantiles_sat }) => {
    const { ends, capacity_msat } = channels[position];
    const [truth, low, median, high] = [true_sat, ...quantiles_sat].map(sat => percent(sat * 1000, capacity_msat));
    const cells = [truth, median, `${low}–${high}`].map(cell => el("td", { class: "number" }, cell));
    return el("tr", {}, el("td", {}, ends.map(end => nodes[end].alias).join(" → ")), ...cells);
  });
  return el("table", {}, el("thead", {}, el("tr", {}, ...heads)), el("tbody", {}, ...rows));
}

/** @param {Network} network @param {{ epoch: number, hidden_balances?: HiddenBalance[] }} record */
export function showEstimates(network, { epoch, hidden_balances: balances = [] }) {
  const place = /** @type {HTMLElement} */ (document.querySelector("#estimates"));
  if (!balances.length) return keep(place, [], "");

  const source = balances.some(balance => balance.is_by_gnn) ? "its graph neural network (GNN)" : "a fallback";
  keep(place, [
    el("div", {},
      el("h3", {}, `Hidden balances in epoch ${epoch}`),
      el("p", { class: "soft" }, `Nobody publishes the balance of a channel between two non-members. For its first plan, the leader estimated them with ${source}, within the bounds from earlier cycles. Only the launcher knows the true ones.`),
      table(network, balances)),
    el("div", { class: "drawing" },
      drawMap(network, balances),
      el("p", { class: "soft" }, "Each end holds the part of the line up to the orange dot. The green ring is the leader's median estimate.")),
  ], JSON.stringify([epoch, balances]));
}
