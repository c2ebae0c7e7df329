// The network around this node, and cycles that move through it.
//
// Each line to a peer is filled as far as the channel is: our part from our end. A cycle is shown
// along its path where the agent tells it, else by the two channels whose balances it changed.

import { byId, draw, el } from "./words.js";

const SIZE = 340;
const MIDDLE = SIZE / 2;
const PEERS_MAX = 36;
const OTHERS_MAX = 36;
const still = matchMedia("(prefers-reduced-motion: reduce)");

let places = new Map();
let drawn = "";
let layer = null;

const at = (angle, radius) => [MIDDLE + radius * Math.sin(angle), MIDDLE - radius * Math.cos(angle)];

/** Our channels by peer: several with one peer are one line. */
function peersOf(channels) {
  const peers = new Map();
  for (const channel of channels) {
    const known = peers.get(channel.peer) ?? { node: channel.peer, all: 0, ours: 0, up: false };
    known.all += channel.capacity_msat;
    known.ours += channel.local_msat;
    known.up ||= channel.peer_up !== false;
    peers.set(channel.peer, known);
  }
  return [...peers.values()].sort((a, b) => b.all - a.all);
}

/** Members without a channel of ours, each near those it has channels with. */
function othersOf(network, own, angles) {
  const near = new Map();
  for (const { a, b } of network?.channels ?? []) {
    for (const [node, other] of [[a, b], [b, a]]) {
      if (node === own || angles.has(node)) continue;
      const sum = near.get(node) ?? [0, 0];
      const angle = angles.get(other);
      if (angle != null) {
        sum[0] += Math.sin(angle);
        sum[1] += Math.cos(angle);
      }
      near.set(node, sum);
    }
  }
  const placed = [...near].map(([node, [x, y]]) => [node, (Math.atan2(x, y) + 2 * Math.PI) % (2 * Math.PI)]);
  return placed.sort((a, b) => a[1] - b[1]).slice(0, OTHERS_MAX);
}

export function line([x1, y1], [x2, y2], attributes) {
  return draw("line", { x1, y1, x2, y2, ...attributes });
}

function dot([cx, cy], r, name, kind) {
  return draw("circle", { cx, cy, r, class: kind }, draw("title", {}, name));
}

/** Draws the network, if anything in it changed. */
export function map(status, channels, network, names) {
  const peers = peersOf(channels);
  // Only a version 1 network reports the channels between its members.
  byId("map").hidden = peers.length === 0 || status.members == null;
  const now = JSON.stringify([peers, network]);
  if (now === drawn || byId("map").hidden) return;
  drawn = now;
  const shown = peers.slice(0, PEERS_MAX);
  const angles = new Map(shown.map((peer, index) => [peer.node, (2 * Math.PI * index) / shown.length]));
  const others = othersOf(network, status.node, angles);
  const inner = others.length ? 100 : 125;
  places = new Map([[status.node, [MIDDLE, MIDDLE]]]);
  for (const [node, angle] of angles) places.set(node, at(angle, inner));
  others.forEach(([node], index) => places.set(node, at((2 * Math.PI * (index + 0.5)) / others.length, 160)));

  const parts = [];
  for (const { a, b } of network?.channels ?? []) {
    if (a !== status.node && b !== status.node && places.has(a) && places.has(b)) {
      parts.push(line(places.get(a), places.get(b), { class: "far" }));
    }
  }
  for (const { node, all, ours, up } of shown) {
    const [from, to] = [places.get(status.node), places.get(node)];
    const part = ours / all;
    const end = [from[0] + (to[0] - from[0]) * part, from[1] + (to[1] - from[1]) * part];
    const width = 2 + 6 * Math.sqrt(all / shown[0].all);
    parts.push(line(from, to, { class: up ? "in" : "in away", "stroke-width": width }));
    parts.push(line(from, end, { class: up ? "out" : "out away", "stroke-width": width }));
  }
  for (const [node, place] of places) {
    const own = node === status.node;
    parts.push(dot(place, own ? 11 : angles.has(node) ? 6 : 4, names(node), own ? "own" : "node"));
    if (angles.has(node) && shown.length <= 14) parts.push(label(place, names(node)));
  }
  // A cycle changes balances, and must go on moving in the new picture.
  layer ??= draw("g");
  const said = `This node and ${peers.length} peers; the channel list has the same data`;
  const picture = draw("svg", { viewBox: `-60 0 ${SIZE + 120} ${SIZE}`, role: "img", "aria-label": said }, ...parts, layer);
  const hidden = peers.length - shown.length;
  const rest = hidden ? [el("p", { class: "soft" }, `The ${shown.length} largest of ${peers.length} peers`)] : [];
  byId("map").querySelector(".drawing").replaceChildren(picture, ...rest);
}

/** A name beside its node, away from the middle. */
function label([x, y], name) {
  const text = name.length > 13 ? `${name.slice(0, 12)}…` : name;
  const aside = Math.round((x - MIDDLE) / 40);
  const anchor = aside === 0 ? "middle" : aside > 0 ? "start" : "end";
  const [dx, dy] = aside === 0 ? [0, y > MIDDLE ? 18 : -10] : [10 * Math.sign(aside), 4];
  return draw("text", { x: x + dx, y: y + dy, "text-anchor": anchor }, text);
}

/** Animates a cycle that settled; `moved` are channels with what they gained. */
export function cycle(event, moved, own) {
  let paths = event.path?.length > 1 ? [[...event.path, event.path[0]]] : [];
  if (!paths.length) {
    const near = ({ by }) => Math.abs(Math.abs(by) - event.amount_msat) <= event.amount_msat / 50 + event.fee_msat;
    const lost = moved.find(change => change.by < 0 && near(change));
    const gained = moved.find(change => change.by > 0 && near(change));
    if (lost && gained) paths = [[own, lost.peer], [gained.peer, own]];
  }
  for (const path of paths) {
    const points = path.map(node => places.get(node));
    if (layer && points.every(Boolean)) travel(layer, points);
  }
}

/** Lets a dot run along points. */
export function travel(layer, points) {
  const trail = draw("polyline", { points: points.map(point => point.join()).join(" "), class: "trail" });
  const runner = draw("circle", { r: 5, class: "runner", cx: points[0][0], cy: points[0][1] });
  layer.append(trail);
  if (!still.matches) layer.append(runner);
  const began = performance.now();
  const lasts = 900 * (points.length - 1);
  const step = now => {
    // A frame's time can lie before the call that asked for it.
    const done = Math.min(1, Math.max(0, now - began) / lasts) * (points.length - 1);
    const leg = Math.min(Math.floor(done), points.length - 2);
    const [from, to] = [points[leg], points[leg + 1]];
    runner.setAttribute("cx", from[0] + (to[0] - from[0]) * (done - leg));
    runner.setAttribute("cy", from[1] + (to[1] - from[1]) * (done - leg));
    if (now - began < lasts) requestAnimationFrame(step);
    else setTimeout(() => { trail.remove(); runner.remove(); }, 1200);
  };
  requestAnimationFrame(step);
}
