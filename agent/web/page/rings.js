// All groups of a node that has several. The overview and the group's view show the selected one in detail.

import { drawOutline } from "./network.js";
import { counted, el, keep, percent, put } from "./words.js";

/**
 * @typedef {object} Group
 * @property {string} label
 * @property {string} [name]
 * @property {string} state
 * @property {{ key: string, online: boolean }[]} [members]
 * @property {{ state: string } | null} [verdict]
 * @property {string[]} [problems]
 * @property {string | null} [no_leader]
 * @property {{ network?: import("./network.js").Network | null } | null} [cycles]
 */

const MILLION = 1_000_000;

/** @type {string | undefined} */
let selected;

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(`#rings ${selector}`));

/** The `group` of a request. A node with one group needs none. */
export const selectedLabel = () => selected;

/** A group's one name: the operator's for a ring, and otherwise the founder's. @param {{ label?: string, name?: string }} group */
export const shownName = ({ label, name }) => (label && label.split(".")[0] !== "invited" ? label : name || label || "");

/** @param {string} label */
export function select(label) {
  selected = label;
  document.dispatchEvent(new Event("group-selected"));
}

/** @param {Group} group */
function tileContent({ label, name, state, members = [], problems = [], no_leader, cycles, verdict }) {
  const network = cycles?.network?.channels.length ? cycles.network : null;
  const online = `${members.filter(member => member.online).length} of ${members.length} online`;
  const parts = [
    el("b", { title: label }, shownName({ label, name })),
    verdict && el("span", { class: verdict.state === "blocked" && "alarm" }, verdict.state),
    network && el("span", {}, `Imbalance ${percent(network.imbalance_ppm, MILLION)}\u00a0%`),
    (state === "member" || !verdict) && el("span", { class: "soft" }, state === "member" ? online : state),
    (problems.length > 0 || no_leader) && el("span", { class: "soft alarm" }, "needs attention"),
    network && drawOutline(network),
  ];
  return parts.filter(Boolean);
}

/**
 * Shows a tile for each group, and returns the status as if the selected one were the only one.
 * @template {{ groups?: Group[] }} Status
 * @param {Status} status
 * @param {string} view
 * @returns {Status}
 */
export function show(status, view) {
  const groups = status.groups ?? [];
  const current = groups.length > 1 ? (groups.find(group => group.label === selected) ?? groups[0]) : undefined;
  selected = current?.label;
  part("").hidden = !current || !["overview", "group"].includes(view);
  if (!current) return status;

  put(part("h2"), `This node is in ${counted(groups.length, "group")}`);
  part("").classList.toggle("compact", view === "group");

  // The buttons outlast their content, so that an update does not take the focus away.
  const labels = groups.map(group => group.label);
  keep(part(".tiles"), labels.map(label => el("button", { type: "button", onclick: () => select(label) })), labels.join());
  groups.forEach((group, index) => {
    const tile = part(".tiles").children[index];
    const content = tileContent(group);
    tile.setAttribute("aria-pressed", String(group === current));
    keep(tile, content, content.map(child => child.outerHTML).join());
  });
  return { ...status, group: current, cycles: current.cycles };
}
