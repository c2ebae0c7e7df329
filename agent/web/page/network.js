// The group's network under the goal `balance`: each channel's balance, and the imbalance over time.
// The data is `NetworkStatus` of `status/network.rs` in debal-liquidity.

import { drawChannels, isDrained } from "./balances.js";
import { drawImbalance } from "./imbalance.js";
import { counted, draw, el, keep, number, percent, put, short, span } from "./words.js";

/**
 * @typedef {{ key: string, alias: string, me: boolean, online: boolean, capacity_sat: number, local_sat: number, causes_imbalance: boolean, isOutside?: boolean }} Member
 * @typedef {{ unix_ms: number, imbalance_ppm: number, irreducible_ppm: number }} Sample
 * @typedef {object} Network
 * @property {Member[]} nodes
 * @property {{ from: string, to: string, capacity_sat: number, local_sat: number, age_s: number }[]} channels
 * @property {number} imbalance_ppm
 * @property {number} irreducible_ppm
 * @property {Sample[]} history
 * @property {number} next_plan_s
 * @typedef {import("./balances.js").Channel & { age_s: number }} Channel
 */

/** Beyond either, names or lines run into each other on a phone. */
const MAP_MAX = { members: 16, channels: 40 };
const MAP = { width: 560, height: 440, radius: 170 };
/** The rows of the folded list. */
const ROWS = { withMap: 4, alone: 8 };
const NAME_CHARS = 10;
const CAUSES_NAMED = 6;
const SCALE_TOPS = [0.1, 0.2, 0.5, 1];
const MILLION = 1_000_000;

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(`#group-network ${selector}`));
/** @param {Member} member */
const nameOf = ({ alias, key }) => alias || short(key);
/** A listed node without an agent forwards all the same. @param {Member} member */
const absence = member => (member.isOutside ? "has no agent in the group" : "is offline");
/** An alias must not reverse the direction of the text around it. @param {Member} member */
const isolatedName = member => el("bdi", { title: member.key }, nameOf(member));
/** @param {number} ppm */
const percentText = ppm => `${percent(ppm, MILLION)}\u00a0%`;

/** Replaces an element's children only if they differ, which keeps tooltips and selections. @param {HTMLElement} place @param {Element[]} children */
const update = (place, children) => keep(place, children, children.map(child => child.outerHTML).join());

/**
 * The members in the order of a walk along their channels, so that a ring is drawn as a ring.
 * It starts at this node and depends on no balance, so that the map stands still.
 * @param {Network} network
 */
function inWalkOrder({ nodes, channels }) {
  const peers = new Map(nodes.map(({ key }) => [key, new Set()]));
  for (const { from, to } of channels) {
    peers.get(from)?.add(to);
    peers.get(to)?.add(from);
  }

  /** A member with few peers has few other chances to stand beside one. @param {Member} member */
  const peerCount = member => peers.get(member.key)?.size ?? 0;
  const candidates = nodes.toSorted((a, b) => Number(b.me) - Number(a.me) || peerCount(a) - peerCount(b) || a.key.localeCompare(b.key));

  /** @type {Set<Member>} */
  const walked = new Set();
  /** @param {Member} member */
  const walk = member => {
    if (walked.has(member)) return;
    walked.add(member);
    candidates.filter(other => peers.get(member.key)?.has(other.key)).forEach(walk);
  };
  candidates.forEach(walk);
  return [...walked];
}

/**
 * The channels by the indexes of their members. Either end may publish a figure, so the earlier member is made the first end.
 * @param {Network} network @param {Member[]} members @returns {Channel[]}
 */
function channelsBetween(network, members) {
  const indexes = new Map(members.map(({ key }, index) => [key, index]));
  return network.channels.flatMap(({ from, to, capacity_sat, local_sat, age_s }) => {
    const [publisher, peer] = [indexes.get(from), indexes.get(to)];
    if (publisher === undefined || peer === undefined || !capacity_sat) return [];

    const [ends, firstSat] = publisher < peer ? [[publisher, peer], local_sat] : [[peer, publisher], capacity_sat - local_sat];
    return [{ ends, offset: 0, capacity_msat: 1000 * capacity_sat, first_msat: 1000 * firstSat, age_s }];
  });
}

/** A member's circle, with its name on the side away from the middle. @param {Member} member @param {number[]} at */
function drawMember(member, [x, y]) {
  const kinds = ["node", member.me && "own", member.causes_imbalance && "cause", !member.online && (member.isOutside ? "outside" : "cut-off")];
  const title = `${nameOf(member)} holds ${percent(member.local_sat, member.capacity_sat)} % of ${number(member.capacity_sat)} sat${member.online ? "" : `, and ${absence(member)}`}`;
  const circle = draw("circle", { cx: x, cy: y, r: 10, class: kinds.filter(Boolean).join(" ") }, draw("title", {}, title));

  const letters = [...nameOf(member)];
  const name = letters.length > NAME_CHARS ? `${letters.slice(0, NAME_CHARS - 1).join("")}…` : letters.join("");
  const [right, down] = [(x - MAP.width / 2) / MAP.radius, (y - MAP.height / 2) / MAP.radius];
  const side = Math.abs(right) < 0.1 ? 0 : Math.sign(right);
  const place = { x: x + 17 * right, y: y + 6 + (side ? 18 : 30) * down, "text-anchor": ["end", "middle", "start"][side + 1] };
  return draw("g", {}, circle, draw("text", place, name));
}

/** @param {Member[]} members */
function placeOnCircle(members) {
  return members.map((member, index) => {
    const angle = (2 * Math.PI * index) / members.length;
    return { alias: nameOf(member), at: [MAP.width / 2 + MAP.radius * Math.sin(angle), MAP.height / 2 - MAP.radius * Math.cos(angle)] };
  });
}

/** @param {Member[]} members @param {Channel[]} channels */
const fitsMap = (members, channels) => members.length <= MAP_MAX.members && channels.length > 0 && channels.length <= MAP_MAX.channels;

/** A small map without names, or null if the network is too large. @param {Network} network */
export function drawOutline(network) {
  const members = inWalkOrder(network);
  const channels = channelsBetween(network, members);
  if (!fitsMap(members, channels)) return null;

  const nodes = placeOnCircle(members);
  const circles = nodes.map(({ at: [cx, cy] }, index) => draw("circle", { cx, cy, r: 20, class: members[index].me ? "node own" : "node" }));
  const reach = MAP.radius + 26;
  const viewBox = [MAP.width / 2 - reach, MAP.height / 2 - reach, 2 * reach, 2 * reach].join(" ");
  return draw("svg", { viewBox, "aria-hidden": "true" }, ...drawChannels(channels, nodes), ...circles);
}

/** @param {Member[]} members @param {Channel[]} channels */
function drawMap(members, channels) {
  const nodes = placeOnCircle(members);
  const height = Math.max(...nodes.map(({ at }) => at[1])) + MAP.height / 2 - MAP.radius;
  const label = `${counted(members.length, "member")} and their channels; the list of channels has the same balances`;
  return draw("svg", { viewBox: `0 0 ${MAP.width} ${height}`, role: "img", "aria-label": label },
    ...drawChannels(channels, nodes), ...members.map((member, index) => drawMember(member, nodes[index].at)));
}

/** @param {Channel} channel @param {Member[]} members */
function row(channel, members) {
  const share = percent(channel.first_msat, channel.capacity_msat);
  const [first, second] = [share, 100 - share].map((held, end) => el("span", { class: "end" }, isolatedName(members[channel.ends[end]]), ` ${held}\u00a0%`));

  const filled = el("i");
  // The content security policy forbids a style attribute.
  filled.style.width = `${share}%`;

  const offline = channel.ends.map(end => members[end]).filter(member => !member.online);
  const facts = [`${number(channel.capacity_msat / 1000)} sat`, `${span(channel.age_s)} old`, isDrained(channel) && "drained"];
  return el("li", { class: isDrained(channel) ? "drained" : "usable" }, first, second,
    el("span", { class: "bar", "aria-hidden": "true" }, filled),
    el("span", { class: "soft" }, facts.filter(Boolean).join(" · "), ...offline.flatMap(member => [" · ", isolatedName(member), ` ${absence(member)}`])));
}

let showsAll = false;
let foldedRows = ROWS.withMap;

function fold() {
  const rows = [...part(".balances").children];
  rows.forEach((item, index) => item.toggleAttribute("hidden", !showsAll && index >= foldedRows));
  part("button").hidden = rows.length <= foldedRows;
  put(part("button"), showsAll ? `Show the first ${foldedRows}` : `Show all ${rows.length}`);
}

/** @param {Member[]} members @param {Channel[]} channels */
function showList(members, channels) {
  /** @param {Channel} channel */
  const distance = channel => Math.abs(percent(channel.first_msat, channel.capacity_msat) - 50);
  const sorted = channels.toSorted((a, b) => distance(b) - distance(a));

  put(part(".list h2"), channels.length ? "Channels, furthest from half first" : "No channel between members is known");
  update(part(".balances"), sorted.map(channel => row(channel, members)));
  fold();
}

/** @param {Network} network */
function showFigures({ channels, imbalance_ppm, irreducible_ppm, next_plan_s }) {
  const oldestS = Math.max(0, ...channels.map(channel => channel.age_s));
  const figures = [
    ["Imbalance", percentText(imbalance_ppm), `0 % if every channel is at half; by figures up to ${span(oldestS)} old`],
    ["Lowest reachable", percentText(irreducible_ppm), "cycles change no node's total"],
    ["Next plan", `in ${span(next_plan_s)}`, "or sooner on a request"],
  ];
  update(part(".figures"), figures.map(([name, value, note]) => el("div", {}, el("dt", {}, name), el("dd", {}, value, el("small", {}, note)))));
}

/** Names the members with the most sat above or below half first. @param {Network} network */
function showCauses({ nodes, irreducible_ppm }) {
  /** @param {Member} member */
  const distanceSat = member => Math.abs(member.local_sat - member.capacity_sat / 2);
  const causes = nodes.filter(member => member.causes_imbalance).toSorted((a, b) => distanceSat(b) - distanceSat(a));

  const totals = causes.slice(0, CAUSES_NAMED).flatMap((member, index) =>
    [index ? ", " : "", isolatedName(member), ` holds ${percent(member.local_sat, member.capacity_sat)}\u00a0%`, index ? "" : " of its capacity"]);
  const more = causes.length > CAUSES_NAMED ? `, and ${causes.length - CAUSES_NAMED} more are far from half` : "";
  const sentence = el("span", {}, `No cycle can take the imbalance below ${percentText(irreducible_ppm)}, because of the nodes' totals: `, ...totals, `${more}.`);
  update(part(".causes"), causes.length ? [sentence] : []);
}

/** @param {Network} network */
function showHistory({ history, imbalance_ppm, irreducible_ppm }) {
  // The agent's clock may be ahead of the browser's.
  const now = { unix_ms: Math.max(Date.now(), history.at(-1)?.unix_ms ?? 0), imbalance_ppm, irreducible_ppm };
  const samples = [history[0] ?? now, ...history.slice(1), now];
  const startMs = samples[0].unix_ms;
  const endMs = Math.max(1000, now.unix_ms - startMs);

  // The agent takes a sample only after a change, so each one holds until the next.
  const times = [...samples.slice(0, -1).map(sample => sample.unix_ms - startMs), endMs, endMs];
  const points = samples.flatMap((sample, index) =>
    times.slice(index, index + 2).map(ms => ({ ms, imbalance: sample.imbalance_ppm / MILLION, irreducible: sample.irreducible_ppm / MILLION })));

  const highest = Math.max(...points.map(point => point.imbalance));
  const top = SCALE_TOPS.find(share => share >= highest);
  const start = `${span(endMs / 1000)} ago`;
  const label = `The imbalance over time: ${percentText(samples[0].imbalance_ppm)} ${start}, and ${percentText(imbalance_ppm)} now`;

  // A view that is not on the screen has no width.
  const width = part(".curves").clientWidth || undefined;
  part(".curves").replaceChildren(drawImbalance({ curves: [{ kind: "together", points }], endMs, times: [start, "now"], label, top, width }));
}

/** @param {Network | null | undefined} network @param {{ key: string }[]} [roster] @param {string} [label] */
export function show(network, roster = [], label) {
  part("").hidden = !network;
  if (!network) return;

  const members = inWalkOrder(network).map(member => ({ ...member, isOutside: !member.me && roster.every(({ key }) => key !== member.key) }));
  const channels = channelsBetween(network, members);
  const hasMap = fitsMap(members, channels);
  put(part("h1"), `${label ? `${label}: network` : "Network"} of ${counted(members.length, members.some(member => member.isOutside) ? "node" : "member")}`);
  part(".legend .no-agent").hidden = !members.some(member => member.isOutside);
  showFigures(network);
  showCauses(network);

  part(".map").hidden = !hasMap;
  update(part(".drawing"), hasMap ? [drawMap(members, channels)] : []);

  foldedRows = hasMap ? ROWS.withMap : ROWS.alone;
  showList(members, channels);
  showHistory(network);
}

part("button").addEventListener("click", () => {
  showsAll = !showsAll;
  fold();
});
