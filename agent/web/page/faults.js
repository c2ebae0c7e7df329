// The buttons that inject faults into a test network, and the list of their effects.

import { injectFault } from "./agent.js";
import { el, keep, put } from "./words.js";

/**
 * @typedef {{ running: number[], minority: number[], is_hop_armed: boolean }} FaultState
 * @typedef {{ nodes: { alias: string }[], members?: number[], takes_faults?: boolean, faults?: FaultState,
 *   scheduled?: { fault: string, at_s: number }[], timeline?: import("./timeline.js").Timeline }} Cluster
 */

const EFFECTS_SHOWN = 5;
const section = /** @type {HTMLElement} */ (document.getElementById("faults"));
const chosen = /** @type {HTMLSelectElement} */ (section.querySelector("select"));

/** @param {HTMLButtonElement} button */
async function inject({ value }) {
  if (section.ariaBusy === "true") return;
  section.ariaBusy = "true";
  const refusal = await injectFault(value.endsWith(":") ? value + chosen.value : value).then(() => "", error => `Not done: ${error.message}.`);
  put(section.querySelector(".result"), refusal);
  section.ariaBusy = "false";
}

/** @param {Cluster} cluster */
function hint({ takes_faults, scheduled = [] }) {
  const planned = scheduled.map(({ fault, at_s }) => `${fault} at ${at_s} s`).join(", ");
  const state = takes_faults ? "Kills and partitions stop a member's part in the group; its Lightning node keeps running. Heal undoes both." : "Faults are possible while the members run together.";
  return planned ? `${state} This run injects on purpose: ${planned}.` : state;
}

/** @param {Cluster} cluster */
export function show(cluster) {
  const { nodes, members, takes_faults, faults, timeline } = cluster;
  section.hidden = !members;
  if (!members) return;
  keep(chosen, members.map(node => el("option", { value: `#${node}` }, nodes[node].alias)), members.join());
  put(section.querySelector(".hint"), hint(cluster));
  for (const button of section.querySelectorAll("button")) {
    const isInForce = (button.value === "partition" && faults?.minority.length) || (button.value === "fail-hop" && faults?.is_hop_armed);
    button.disabled = !takes_faults || Boolean(isInForce);
  }
  const effects = (timeline?.faults ?? []).slice(-EFFECTS_SHOWN).reverse();
  const items = effects.map(({ epoch, effect }) => el("li", {}, el("div", {}, el("b", {}, `Epoch ${epoch}: `), effect)));
  keep(section.querySelector(".items"), items, JSON.stringify(effects));
}

for (const button of section.querySelectorAll("button")) button.addEventListener("click", () => inject(button));
