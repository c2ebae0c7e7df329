// A test network's group, epoch by epoch: requests, the election, the plans and their outcomes.
// The types are those of `run/timeline.rs` in sim-cluster; nodes go by their numbers.

import { loanScore, picture } from "./cycle.js";
import { drawElection } from "./election.js";
import { showEstimates } from "./estimates.js";
import { capitalized, counted, el, keep, number, sat, span } from "./words.js";

/**
 * @typedef {import("./election.js").Election} Election
 * @typedef {{ from: number, to: number, probability_ppm: number | null, before_msat: number | null, after_msat: number | null }} Hop
 * @typedef {{ round: number, amount_msat: number, probability_ppm: number, scorer: string, route: Hop[], outcome: string,
 *   reason: string | null, failed_hop: number | null, injected: boolean,
 *   loan_score?: { percent: number, forecast: string, best_hop: number } | null,
 *   factors?: { liquidity_ppm: number, online_ppm: number } | null }} Cycle
 * @typedef {{ node: number, peer: number | null, cause: string }} Request
 * @typedef {{ epoch: number, requests: Request[], election: Election | null, minority_election: Election | null,
 *   empty_reason: string | null, cycles: Cycle[] }} Epoch
 * @typedef {{ at_s: number, epoch: number, effect: string }} Fault
 * @typedef {{ epoch: number, cycle: Cycle, next_plan: { epoch: number, round: number, cycles: Cycle[] } | null }} Rollback
 * @typedef {{ epochs: Epoch[], faults: Fault[], rollback: Rollback | null }} Timeline
 * @typedef {{ kappa: number, theta: number, tau_s: number }} Thresholds
 * @typedef {import("./estimates.js").Network & { settings: Thresholds, timeline?: Timeline }} Cluster
 */

/** @type {Record<string, (peer: string) => string>} */
const CAUSES = {
  node_outbound: () => "can send little in total (kappa)",
  outbound: peer => `can send little to ${peer} (theta)`,
  inbound: peer => `can receive little from ${peer} (theta)`,
  depletion: peer => `will soon be depleted towards ${peer} (tau)`,
};
/** @type {Record<string, string>} */
const OUTCOMES = { committed: "✓ Committed", rolled_back: "✕ Rolled back", refused: "Refused", stuck: "Stuck", pending: "Pending" };

/** @type {Cluster} */
let cluster;
/** The epoch that the user has chosen. It stays after it has left the timeline. @type {Epoch | null} */
let pinned = null;

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(selector));
/** A name stays on one line. @param {number} node */
const alias = node => cluster.nodes[node].alias.replaceAll(" ", "\u00a0");
/** @param {number} ppm */
const chance = ppm => `${Math.round(ppm / 10_000)}\u00a0%`;
/** @param {string} text */
const soft = text => el("p", { class: "soft" }, text);
/** @param {string} title @param {(Node | null)[]} content */
const step = (title, ...content) => el("div", {}, el("h3", {}, title), ...content);

/** Whether a hop's balance is in no member's summary. @param {Cycle} cycle */
const hasHiddenHop = cycle => cycle.route.some(hop => hop.probability_ppm != null);

/** A cycle's probability is an estimate only if a balance on its route is hidden. @param {Cycle} cycle */
function score(cycle) {
  if (cycle.loan_score) return `all balances known, ${loanScore(cycle.loan_score, cycle.route.map(hop => alias(hop.from)))}`;
  if (!hasHiddenHop(cycle)) return "all balances known";
  const { factors, probability_ppm, scorer } = cycle;
  const value = `score\u00a0${chance(factors?.liquidity_ppm ?? probability_ppm)}`;
  const allowance = factors ? `, times ${chance(factors.online_ppm)} that all non-members are online` : "";
  return (scorer === "model" ? `GNN\u00a0${value}` : `${value} from observations or a prior`) + allowance;
}

/** @param {Cycle[]} cycles */
function aboutScores(cycles) {
  const scored = cycles.filter(hasHiddenHop);
  if (!scored.length) return "The members' summaries gave the leader every balance on these routes.";
  const estimator = scored.some(cycle => cycle.scorer === "model") ? "The leader's graph neural network (GNN)" : "The leader";
  return `A score is the chance that a cycle's channels have enough liquidity. ${estimator} estimates the channels between non-members. The figures on those hops are one member's own estimates.`;
}

/** @param {Cycle} cycle */
function cycleItem(cycle) {
  const { outcome, amount_msat, route, reason, injected, failed_hop } = cycle;
  const hops = route.map(({ to, probability_ppm }, index) =>
    `${index === failed_hop ? "✕" : "→"}${probability_ppm == null ? "" : ` (${chance(probability_ppm)})`} ${alias(to)}`);
  const cause = injected ? "failed on purpose" : reason;
  return el("li", {}, el("div", {},
    el("b", { class: outcome }, OUTCOMES[outcome]), ` ${sat(amount_msat)} · ${score(cycle)}`,
    el("span", { class: "soft" }, `Plan ${cycle.round + 1}: ${alias(route[0].from)} ${hops.join(" ")}${cause ? `; ${cause}` : ""}`)));
}

/** @param {Cycle[]} cycles */
const cycleList = cycles => el("ul", { class: "items" }, ...cycles.map(cycleItem));

/** @param {Cycle} cycle */
function balances({ route, failed_hop, injected }) {
  if (route.some(hop => hop.after_msat == null)) return [soft("The balances have not been read yet.")];
  if (route.some(hop => hop.after_msat !== hop.before_msat)) {
    return [soft("Its channels were not at rest between the two readings, so their balances cannot show this rollback.")];
  }
  /** @param {number | null} msat */
  const cell = msat => el("td", { class: "number" }, msat == null ? "–" : number(msat / 1000));
  const rows = route.map((hop, index) => el("tr", { class: index === failed_hop && "rolled_back" },
    el("td", {}, `${alias(hop.from)} ${index === failed_hop ? "✕" : "→"} ${alias(hop.to)}`), cell(hop.before_msat), cell(hop.after_msat)));
  const heads = ["Hop", "Before", "After"].map((head, index) => el("th", { scope: "col", class: index > 0 && "number" }, head));
  return [
    soft(`Each sender's balance in sat, read from the Lightning nodes. Other payments ${injected ? "waited" : "continued"} meanwhile.`),
    el("table", {}, el("thead", {}, el("tr", {}, ...heads)), el("tbody", {}, ...rows)),
    el("p", { class: "verified" }, "✓ Every balance is unchanged, and no fee was paid."),
  ];
}

/** @param {Rollback} rollback */
function rollbackSteps({ epoch, cycle, next_plan }) {
  const failed = cycle.route[cycle.failed_hop ?? 0];
  const route = cycle.route.map(hop => ({ ...hop, alias: alias(hop.from), member: cluster.members.includes(hop.from) }));
  const cause = cycle.injected ? ", which was made to fail on purpose" : ` (${cycle.reason})`;
  const replanned = next_plan?.epoch === epoch ? "The leader planned again in the same epoch." : `The next cycles were planned in epoch ${next_plan?.epoch}.`;
  return [
    step("1. A hop fails",
      soft(`In epoch ${epoch}, ${route[0].alias} sent this cycle as one payment to itself. It stopped at the hop from ${alias(failed.from)} to ${alias(failed.to)}${cause}.`),
      el("div", { class: "drawing" }, picture({ ...cycle, route }))),
    step("2. The earlier hops are undone", ...balances(cycle)),
    step("3. The new plan", ...(next_plan ? [soft(replanned), cycleList(next_plan.cycles)] : [soft("No cycle has been planned since.")])),
  ];
}

/** @param {Request[]} requests */
function requestList(requests) {
  const { kappa, theta, tau_s } = cluster.settings;
  const rule = soft(`A member requests liquidity if a channel has less than ${chance(theta * 1e6)} on one side (theta) or is forecast to be depleted within ${span(tau_s)} (tau), or if its node has less than ${chance(kappa * 1e6)} outbound (kappa).`);
  if (!requests.length) return el("div", {}, rule, soft("No member has crossed a threshold."));
  const items = [...new Set(requests.map(request => request.node))].map(node => {
    const causes = requests.filter(request => request.node === node).map(({ cause, peer }) => CAUSES[cause]?.(peer == null ? "" : alias(peer)) ?? cause);
    return el("li", {}, el("div", {}, el("b", {}, alias(node)), ` ${causes.join(", ")}`));
  });
  return el("div", {}, rule, el("ul", { class: "items" }, ...items));
}

/** The table of an election, with the last epoch that each passed-over member led.
 * @param {Election} election @param {number} epoch */
function explained(election, epoch) {
  const winning = election.claims.find(claim => claim.key === election.leader)?.rank;
  return drawElection(election, ({ key, rank }) => {
    if (!rank || !winning || rank >= winning) return "";
    const led = cluster.timeline?.epochs.findLast(record => record.epoch < epoch && record.election?.leader === key);
    return led ? `led epoch ${led.epoch}` : "";
  });
}

/** @param {Epoch} record */
function elections({ epoch, election, minority_election: minority }) {
  const main = election ? explained(election, epoch) : soft("No election was observed.");
  if (!minority || (minority.leader && minority.leader === election?.leader)) return [main];
  return [main, el("h4", {}, "On the side that is cut off"), explained(minority, epoch)];
}

/** @param {Epoch} record */
function plans({ cycles, empty_reason }) {
  if (!cycles.length) return [soft(empty_reason ? `The plan is empty. ${capitalized(empty_reason)}.` : "No plan has arrived.")];
  const rolledBack = cycles.filter(cycle => cycle.outcome === "rolled_back");
  return [
    soft(aboutScores(cycles)),
    cycleList(cycles),
    ...rolledBack.map(cycle => el("details", {}, el("summary", {}, `Balances around the rollback of ${sat(cycle.amount_msat)}`), ...balances(cycle))),
  ];
}

/** @param {Epoch} record @param {boolean} isShown @param {boolean} hasFault */
function epochButton(record, isShown, hasFault) {
  const leaders = [record.election, record.minority_election].map(election => election?.claims.find(claim => claim.key === election.leader)?.alias);
  const named = [...new Set(leaders.filter(Boolean))].join(" / ");
  /** @param {string} outcome */
  const count = outcome => record.cycles.filter(cycle => cycle.outcome === outcome).length;
  return el("button", { type: "button", value: record.epoch, "aria-pressed": String(isShown), onclick: () => pin(record) },
    el("b", {}, `Epoch ${record.epoch}`),
    el("span", {}, named ? `★ ${named}` : "no leader"),
    el("span", { class: count("committed") > 0 && "committed" }, counted(count("committed"), "cycle")),
    count("rolled_back") ? el("span", { class: "rolled_back" }, counted(count("rolled_back"), "rollback")) : null,
    hasFault ? el("span", { class: "fixed" }, "▲ fault") : null);
}

/** @param {Epoch | null} record */
function pin(record) {
  pinned = record;
  show(cluster);
}

/** @param {Epoch[]} epochs @param {Epoch} shown @param {Fault[]} faults */
function showStrip(epochs, shown, faults) {
  const strip = part("#timeline .epochs");
  const focused = strip.querySelector(":focus")?.getAttribute("value");
  const buttons = epochs.map(record => epochButton(record, record === shown, faults.some(fault => fault.epoch === record.epoch)));
  keep(strip, buttons, buttons.map(button => button.outerHTML).join());
  if (focused) part(`#timeline .epochs [value="${focused}"]`)?.focus({ preventScroll: true });
}

/** @param {Cluster} current */
export function show(current) {
  cluster = current;
  const { epochs = [], faults = [], rollback = null } = cluster.timeline ?? {};
  part("#rollback").hidden = !rollback;
  if (rollback) keep(part("#rollback .steps"), rollbackSteps(rollback), JSON.stringify(rollback));
  part("#timeline").hidden = !epochs.length;
  if (!epochs.length) return;
  pinned = epochs.find(record => record.epoch === pinned?.epoch) ?? pinned;
  // An epoch that has just begun has nothing to read yet.
  const shown = pinned ?? epochs.slice(-2).findLast(record => record.cycles.length || record.empty_reason) ?? epochs[epochs.length - 1];
  showStrip(epochs, shown, faults);
  showEstimates(cluster, shown);
  part("#follow").hidden = !pinned;
  const struck = faults.filter(fault => fault.epoch === shown.epoch);
  keep(part("#timeline .steps"), [
    step(`1. Requests in epoch ${shown.epoch}`, requestList(shown.requests), ...struck.map(fault => el("p", { class: "soft fixed" }, `▲ ${fault.effect}`))),
    step("2. Election", ...elections(shown)),
    step("3. Plans and outcomes", ...plans(shown)),
  ], JSON.stringify([shown, struck]));
}

part("#follow").addEventListener("click", () => pin(null));
