// The drawing of a channel's balance, in the maps of a test network and of a group.

import { line } from "./map.js";
import { draw, sat } from "./words.js";

/**
 * @typedef {{ alias: string, at: number[] }} PlacedNode
 * @typedef {object} Channel
 * @property {number[]} ends The indexes of its two nodes.
 * @property {number} offset The distance from the straight line, which separates parallel channels.
 * @property {number} capacity_msat
 * @property {number} first_msat The balance of the first end.
 */

/** An end with less than this share is drained, as in a test network's report. */
const DRAINED = 0.1;

/** @param {Channel} channel */
export const isDrained = ({ first_msat, capacity_msat }) => Math.min(first_msat, capacity_msat - first_msat) < DRAINED * capacity_msat;

/**
 * A channel is a line with a mark across it: each end owns the part up to it.
 * @param {Channel} channel
 * @param {PlacedNode[]} nodes
 * @param {number} largestMsat The capacity that gets the widest line.
 */
function drawChannel(channel, nodes, largestMsat) {
  const { ends, offset, capacity_msat, first_msat } = channel;
  const [a, b] = ends.map(end => nodes[end]);
  const [dx, dy] = [b.at[0] - a.at[0], b.at[1] - a.at[1]];
  /** @param {number} share @returns {[number, number]} */
  const at = (share, across = 0) => {
    const aside = (across + offset * Math.sign(ends[1] - ends[0])) / (Math.hypot(dx, dy) || 1);
    return [a.at[0] + dx * share - dy * aside, a.at[1] + dy * share + dx * aside];
  };

  // The nodes cover both ends of the line.
  const split = 0.14 + (0.72 * first_msat) / capacity_msat;
  const width = 2 + 5 * Math.sqrt(capacity_msat / largestMsat);
  /** @param {number} end */
  const side = end => line(at(end), at(split), { "stroke-width": width, class: Math.abs(end - split) < 0.49 ? "smaller" : "larger" });

  const title = `${a.alias} ${sat(first_msat)}, ${b.alias} ${sat(capacity_msat - first_msat)}`;
  return draw("g", { class: isDrained(channel) ? "drained" : "usable" }, draw("title", {}, title),
    side(0), side(1), line(at(split, -7), at(split, 7), { class: "split" }));
}

/** @param {Channel[]} channels @param {PlacedNode[]} nodes */
export function drawChannels(channels, nodes) {
  const largestMsat = Math.max(...channels.map(channel => channel.capacity_msat));
  return channels.map(channel => drawChannel(channel, nodes, largestMsat));
}
