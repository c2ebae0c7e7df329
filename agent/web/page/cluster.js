// A whole network while it runs: every node and channel, cycles as they settle, the arms side by side.
//
// `status.cluster` is { stage, done, leader, epoch, side, nodes: [{ alias, at: [x, y] }],
// channels: [{ ends, offset, capacity_msat, first_msat }], cycles: [{ id, path, amount_msat }], the newest last,
// arms: [{ name, elapsed_ms, total_ms, payments, succeeded, imbalance, drained, cycles, moved_msat }] }.
// Nodes go by their numbers; `first_msat` is what the first end owns, `side` the size of the picture.
// A group adds `members`, `spare`, `slowdown`, `settings`, each arm's `succeeded_at_once`, `failed_htlcs` and final `earnings_msat`,
// and the fields of faults.js, imbalance.js and timeline.js.

import { drawChannels, isDrained } from "./balances.js";
import * as faults from "./faults.js";
import * as imbalance from "./imbalance.js";
import { travel } from "./map.js";
import * as timeline from "./timeline.js";
import { byId, draw, el, number, percent, put, sat } from "./words.js";

const NAMED_MAX = 24;
const [lines, dots, trails] = [draw("g"), draw("g"), draw("g")];
const played = new Set();
const part = name => byId("cluster").querySelector(name);

const percentOf = (count, whole) => (whole ? `${((100 * count) / whole).toFixed(1)}\u00a0%` : "–");
const imbalanceAt = (index, field) => ({ imbalance_over_time: samples }) => percentOf(samples.at(index)[field], samples.at(index).max_msat);

const PAYMENT_ROWS = [
  ["Payments", arm => number(arm.payments)],
  ["Delivered", arm => percentOf(arm.succeeded, arm.payments)],
];
const CYCLE_ROWS = [
  ["Drained channels", arm => number(arm.drained)],
  ["Cycles settled", arm => number(arm.cycles)],
  ["Moved by cycles, sat", arm => number(arm.moved_msat / 1000)],
];
const GROUP_ROWS = [
  ...PAYMENT_ROWS,
  ["At the first attempt", arm => percentOf(arm.succeeded_at_once, arm.payments)],
  ["Failed HTLCs", arm => number(arm.failed_htlcs ?? 0)],
  ["Imbalance before", imbalanceAt(0, "msat")],
  ["Imbalance now", imbalanceAt(-1, "msat")],
  ["No cycle can remove", imbalanceAt(-1, "irreducible_msat")],
  ...CYCLE_ROWS,
  ["Members' net earnings, sat", arm => (arm.earnings_msat == null ? "at the end" : number(arm.earnings_msat / 1000))],
];
const GOALS = {
  balance: " The goal is balance: the members trust each other, and lend free of charge.",
  earnings: " The goal is earnings: each member pays only what the liquidity is worth to it.",
};
const SENDERS = {
  fixed: "Each payment has one attempt on one fixed route. Senders that retry and split gain little from rebalancing.",
  retrying: "These senders retry and split, so rebalancing saves attempts, and rarely payments.",
  fresh: "Each payment comes from a new customer, whose router retries and splits. Rebalancing saves attempts, and rarely payments.",
};
const ARMS = { off: "without rebalancing", on: "with rebalancing", alone: "with each member rebalancing alone", together: "with the members together in a group" };

/** Without a list of members, every node has an agent. */
const isMember = ({ members }, node) => members?.includes(node) ?? true;

/** Links are made once, so that none loses the focus while figures change. */
function build(cluster) {
  const { nodes, side } = cluster;
  nodes.forEach(({ alias, at: [x, y] }, index) => {
    const text = (dy, kind, words) => draw("text", { x, y: y + dy, class: kind, "text-anchor": "middle" }, words);
    const name = nodes.length <= NAMED_MAX ? [...alias].slice(0, 13).join("") : "";
    const link = isMember(cluster, index) ? { href: `?node=${index}` } : {};
    const circle = draw("circle", { cx: x, cy: y }, draw("title", {}, alias));
    dots.append(draw("a", { ...link, tabindex: -1 }, circle, text(7, "star", ""), text(32, "condition", ""), text(-20, "", name)));
    part(".nodes").append(el("li", {}, el(link.href ? "a" : "span", link, alias), " ", el("span", { class: "soft" })));
  });
  const said = `${nodes.length} nodes and their channels; the node list has the same data`;
  part(".drawing").append(draw("svg", { viewBox: `0 24 ${side} ${side - 64}`, role: "img", "aria-label": said }, lines, trails, dots));
}

/** The fault in force against a node, if any. */
function condition(cluster, node) {
  if (!cluster.faults || !isMember(cluster, node)) return "";
  if (!cluster.faults.running.includes(node)) return "killed";
  return cluster.faults.minority.includes(node) ? "cut off" : "";
}

function members(cluster) {
  const { nodes, channels, leader, spare } = cluster;
  nodes.forEach((_, index) => {
    const own = channels.filter(({ ends }) => ends.includes(index));
    const sum = of => own.reduce((all, one) => all + of(one), 0);
    const ours = sum(one => (one.ends[0] === index ? one.first_msat : one.capacity_msat - one.first_msat));
    const drained = own.filter(isDrained).length;
    const fault = condition(cluster, index);
    const facts = [`${percent(ours, sum(one => one.capacity_msat))} % outbound`, drained && `${drained} of ${own.length} drained`, index === leader && "leads", index === spare && "spare", fault];
    put(part(".nodes").children[index].lastChild, facts.filter(Boolean).join(" · "));
    const [circle, star, caption] = dots.children[index].children;
    circle.setAttribute("class", ["node", isMember(cluster, index) && "own", index === leader && "leader", fault.replace(" ", "-")].filter(Boolean).join(" "));
    circle.setAttribute("r", index === leader ? 15 : 10);
    put(star, index === leader ? "★" : "");
    put(caption, fault);
  });
}

function settled({ nodes, cycles }) {
  const round = path => [...path, ...path.slice(0, 1)].map(node => nodes[node]);
  for (const { id, path } of cycles.filter(({ id }) => !played.has(id))) {
    played.add(id);
    if (path.length > 1) travel(trails, round(path).map(node => node.at));
  }
  const items = cycles.map(({ path, amount_msat }) => el("li", {}, el("b", {}, sat(amount_msat)), ` ${round(path).map(node => node.alias).join(" → ")}`));
  part(".cycles").replaceChildren(...(items.length ? items.reverse() : [el("li", { class: "soft" }, "None yet.")]));
}

function about({ arms, slowdown, members, settings }) {
  const ways = arms.map(arm => ARMS[arm.name]).join(", then ");
  const slowed = slowdown > 1 ? ` Everything runs ${slowdown} times slower than normal, so that this machine keeps up.` : "";
  const cycles = members ? " Payments drain channels, and the group's elected leader rebalances them with circular payments, called cycles." : "";
  return `${arms.length > 1 ? "The same payments run over the same channels" : "Customers pay each other over real Lightning nodes,"} ${ways}.${cycles}${GOALS[settings?.goal] ?? ""}${slowed}`;
}

function leadership(cluster) {
  const { nodes, leader, epoch } = cluster;
  if (leader == null) return "No leader yet.";
  const { alias } = nodes[leader];
  return condition(cluster, leader) === "killed" ? `${alias} led epoch ${epoch}, and was killed.` : `${alias} leads epoch ${epoch}.`;
}

/** Shows how the run stands. */
export function show(cluster) {
  const { stage, nodes, channels, arms } = cluster;
  if (!dots.childElementCount) build(cluster);
  put(part("h1"), stage[0].toUpperCase() + stage.slice(1));
  const isEndless = arms.some(arm => !arm.total_ms);
  part("progress").hidden = isEndless;
  if (!isEndless) part("progress").value = arms.reduce((sum, arm) => sum + arm.elapsed_ms / arm.total_ms, 0) / arms.length;
  put(part(".about"), about(cluster));
  put(part(".who"), leadership(cluster));
  lines.replaceChildren(...drawChannels(channels, nodes));
  part("thead").replaceChildren(el("tr", {}, el("th", { scope: "col" }, "Rebalancing"), ...arms.map(arm => el("th", { scope: "col" }, arm.name))));
  part("tbody").replaceChildren(...GROUP_ROWS.map(([name, of]) =>
    el("tr", {}, el("th", { scope: "row" }, name), ...arms.map(arm => el("td", {}, arm.elapsed_ms ? of(arm) : "–")))));
  put(part(".senders"), SENDERS[cluster.settings?.senders] ?? "");
  imbalance.show(arms);
  members(cluster);
  settled(cluster);
  // A group's cycles are in its timeline.
  byId("settled").hidden = Boolean(cluster.members);
  faults.show(cluster);
  timeline.show(cluster);
}
