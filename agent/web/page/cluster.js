// A whole network while it runs: every node and channel, cycles as they settle, the arms side by side.
//
// `status.cluster` is { stage, done, leader, epoch, side, nodes: [{ alias, at: [x, y] }],
// channels: [{ ends, offset, capacity_msat, first_msat }], cycles: [{ id, path, amount_msat }], the newest last,
// arms: [{ name, elapsed_ms, total_ms, payments, succeeded, imbalance, drained, cycles, moved_msat }] }.
// Nodes go by their numbers; `first_msat` is what the first end owns, `side` the size of the picture.

import { line, travel } from "./map.js";
import { byId, draw, el, number, percent, put, sat } from "./words.js";

const NAMED_MAX = 24;
/** An end with less than this share is drained, as in the report. */
const DRAINED = 0.1;
const [lines, dots, trails] = [draw("g"), draw("g"), draw("g")];
const played = new Set();
const part = name => byId("cluster").querySelector(name);

const ROWS = [
  ["Payments", arm => number(arm.payments)],
  ["Delivered", arm => (arm.payments ? `${((100 * arm.succeeded) / arm.payments).toFixed(1)} %` : "–")],
  ["Drained channels", arm => number(arm.drained)],
  ["Imbalance (0 is even)", arm => arm.imbalance.toFixed(3)],
  ["Cycles settled", arm => number(arm.cycles)],
  ["Moved by cycles", arm => sat(arm.moved_msat)],
];

/** Links are made once, so that none loses the focus while figures change. */
function build({ nodes, side }) {
  nodes.forEach(({ alias, at: [x, y] }, index) => {
    const name = nodes.length <= NAMED_MAX ? [draw("text", { x, y: y - 16, "text-anchor": "middle" }, [...alias].slice(0, 13).join(""))] : [];
    dots.append(draw("a", { href: `?node=${index}`, tabindex: -1 }, draw("circle", { cx: x, cy: y, r: 10 }, draw("title", {}, alias)), ...name));
    part(".nodes").append(el("li", {}, el("a", { href: `?node=${index}` }, alias), " ", el("span", { class: "soft" })));
  });
  const said = `${nodes.length} nodes and their channels; the node list has the same data`;
  part(".drawing").append(draw("svg", { viewBox: `0 24 ${side} ${side - 64}`, role: "img", "aria-label": said }, lines, trails, dots));
}

const isDrained = ({ first_msat, capacity_msat }) => Math.min(first_msat, capacity_msat - first_msat) < DRAINED * capacity_msat;

/** A channel is a line with a bead: each end owns the part up to it. */
function channel(one, nodes, largest) {
  const [a, b] = one.ends.map(end => nodes[end]);
  const [dx, dy] = [b.at[0] - a.at[0], b.at[1] - a.at[1]];
  const aside = (one.offset * Math.sign(one.ends[1] - one.ends[0])) / (Math.hypot(dx, dy) || 1);
  const at = share => [a.at[0] + dx * share - dy * aside, a.at[1] + dy * share + dx * aside];
  // The nodes cover both ends of the line.
  const [cx, cy] = at(0.14 + (0.72 * one.first_msat) / one.capacity_msat);
  const said = `${a.alias} ${sat(one.first_msat)}, ${b.alias} ${sat(one.capacity_msat - one.first_msat)}`;
  return draw("g", { class: isDrained(one) ? "drained" : "usable" }, draw("title", {}, said),
    line(at(0), at(1), { "stroke-width": 2 + 5 * Math.sqrt(one.capacity_msat / largest) }), draw("circle", { cx, cy, r: 5 }));
}

function members({ nodes, channels, leader }) {
  nodes.forEach((_, index) => {
    const own = channels.filter(({ ends }) => ends.includes(index));
    const sum = of => own.reduce((all, one) => all + of(one), 0);
    const ours = sum(one => (one.ends[0] === index ? one.first_msat : one.capacity_msat - one.first_msat));
    const drained = own.filter(isDrained).length;
    const facts = [`${percent(ours, sum(one => one.capacity_msat))} % outbound`, drained && `${drained} of ${own.length} drained`, index === leader && "leads"];
    put(part(".nodes").children[index].lastChild, facts.filter(Boolean).join(" · "));
    dots.children[index].firstChild.setAttribute("class", index === leader ? "own" : "node");
  });
}

function settled({ nodes, cycles }) {
  const round = path => [...path, ...path.slice(0, 1)].map(node => nodes[node]);
  for (const { id, path } of cycles.filter(({ id }) => !played.has(id))) {
    played.add(id);
    if (path.length > 1) travel(trails, round(path).map(node => node.at));
  }
  const items = cycles.map(({ path, amount_msat }) => el("li", {}, el("b", {}, sat(amount_msat)), ` ${round(path).map(node => node.alias).join(" → ")}`));
  part(".cycles").replaceChildren(...(items.length ? items.reverse() : [el("li", { class: "soft" }, "None yet: they begin when rebalancing is on.")]));
}

/** Shows how the run stands. */
export function show(cluster) {
  const { stage, nodes, channels, arms, leader, epoch } = cluster;
  if (!dots.childElementCount) build(cluster);
  put(part("h1"), stage[0].toUpperCase() + stage.slice(1));
  part("progress").value = arms.reduce((sum, arm) => sum + arm.elapsed_ms / arm.total_ms, 0) / arms.length;
  put(part(".who"), leader == null ? "No leader yet." : `${nodes[leader].alias} leads epoch ${epoch}.`);
  const largest = Math.max(...channels.map(one => one.capacity_msat));
  lines.replaceChildren(...channels.map(one => channel(one, nodes, largest)));
  part("thead").replaceChildren(el("tr", {}, el("th", { scope: "col" }, "Rebalancing"), ...arms.map(arm => el("th", { scope: "col" }, arm.name))));
  part("tbody").replaceChildren(...ROWS.map(([name, of]) =>
    el("tr", {}, el("th", { scope: "row" }, name), ...arms.map(arm => el("td", {}, arm.elapsed_ms ? of(arm) : "–")))));
  members(cluster);
  settled(cluster);
}
