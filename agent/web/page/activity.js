// Forwards, rebalances and cycles, read from the agent's books.

import { ask } from "./agent.js";
import * as cycle from "./cycle.js";
import { byId, decimal, el, keep, number, put, sat, short, spaced } from "./words.js";

const FIRST_ROWS = 10;
/** The agent lists no more; `debal forwards` and `debal cycles` have the rest. */
const ROWS_MAX = 1_000;
const part = name => byId("activity").querySelector(name);
const clock = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

let kind = "forwards";
let channel = null;
let limit = FIRST_ROWS;
let names = short;
let inGroup = false;
/** Counts requests, so that a slow answer does not replace a newer one. */
let newest = 0;

const time = unixMs => el("td", {}, el("time", { datetime: new Date(unixMs).toISOString() }, clock.format(unixMs)));
const figure = text => el("td", { class: "number" }, text);

const FAILURES = { INSUFFICIENT_BALANCE: "insufficient local balance", HTLC_EXCEEDS_MAX: "above the channel's max_htlc", HTLC_ADD_FAILED: "the channel took no further HTLC" };
const isForward = () => kind.endsWith("forwards");

function move(row) {
  const end = side => (row[`channel_${side}`] === "chain" ? "on-chain" : names(row[`channel_${side}`], row[`alias_${side}`]));
  const [from, to] = isForward() ? ["in", "out"] : ["out", "in"];
  const ends = el("td", { title: `${row[`channel_${from}`]} → ${row[`channel_${to}`]}` }, `${end(from)} → ${end(to)}`,
    row.reason ? el("p", { class: "soft" }, FAILURES[row.reason] ?? row.reason) : null,
    row.by_other_tool ? el("p", { class: "soft" }, "not made by DEBAL") : null);
  const amount = row.amount_msat ? number(row.amount_msat / 1000) : "–";
  return el("tr", {}, time(row.at_unix_ms), ends, figure(amount), figure(decimal(isForward() ? row.net_msat : -row.net_msat)));
}

function groupCycle(one) {
  const { unix_ms, route, hops, amount_msat, probability_ppm, outcome, role, cost_msat, lone_cost_msat } = one;
  const node = hop => el(hop.member ? "b" : "span", {}, cycle.nameOf(hop));
  const path = route.length ? [...route.flatMap(hop => [node(hop), " → "]), node(route[0])] : [`${hops} hops`];
  const settled = outcome === "committed";
  const facts = [
    cycle.state(one),
    `probability ${Math.round(probability_ppm / 10_000)} %`,
    !role && "without this node",
    settled && lone_cost_msat != null && cost_msat != null && `${sat(lone_cost_msat - cost_msat)} below own quote`,
  ];
  const details = route.length ? el("button", { type: "button", onclick: () => cycle.open(one) }, "Details") : null;
  return el("tr", {}, time(unix_ms),
    el("td", {}, ...path, el("p", { class: outcome === "stuck" ? "soft alarm" : "soft" }, facts.filter(Boolean).join(" · "), " ", details)),
    figure(number(amount_msat / 1000)), figure(settled && cost_msat != null ? decimal(cost_msat) : "–"));
}

/** The rows of the chosen list, newest first; null if the agent has no books. */
async function rows() {
  if (kind !== "cycles" || !inGroup) return (await ask({ op: "activity", kind, channel, limit }))?.rows.map(move) ?? null;
  const { cycles = [] } = (await ask({ op: "group_cycles", last: channel ? ROWS_MAX : limit })) ?? {};
  return cycles.filter(({ from, to }) => !channel || [from, to].includes(channel)).reverse().slice(0, limit).map(groupCycle);
}

async function load() {
  const request = ++newest;
  let [found, note] = [[], ""];
  try {
    found = await rows();
  } catch (error) {
    note = `The history cannot be read: ${error.message}`;
  }
  if (request !== newest) return;
  byId("activity").hidden = found === null;
  if (found === null) return;
  const routes = kind === "cycles" && inGroup;
  const heads = isForward() ? ["Incoming → outgoing", kind === "forwards" ? "Earned" : "Missed"] : [routes ? "Route (members in bold)" : "Source → target", "Cost"];
  const head = (text, style) => el("th", { scope: "col", class: style }, text);
  part("thead").replaceChildren(el("tr", {}, head("Time"), head(heads[0]), head("Amount", "number"), head(heads[1], "number")));
  keep(part("tbody"), found, JSON.stringify(found.map(row => row.textContent)));
  part("table").hidden = found.length === 0;
  const scope = kind === "failed_forwards" ? " These are the last day's failures on your own channels; only lnd reports them." : "";
  put(part(".note"), note || (found.length ? "Amounts are in sat." : `No ${spaced(kind)} yet.`) + scope);
  part(".older").hidden = found.length < limit || limit >= ROWS_MAX;
  part(".only").hidden = !channel;
  put(part(".only span"), channel ? `Only the channel with ${names(channel)}.` : "");
}

export function refresh(status, nameOf) {
  [names, inGroup] = [nameOf, status.cycles != null];
  part("[value=cycles]").hidden = status.group === null && !inGroup;
  return load();
}

/** Narrows the lists to one channel, or widens them again. */
export function only(id) {
  [channel, limit] = [id, FIRST_ROWS];
  location.hash = "#/history";
  load();
}

part(".tabs").addEventListener("click", ({ target }) => {
  if (!target.value) return;
  for (const tab of part(".tabs").children) tab.setAttribute("aria-pressed", String(tab === target));
  [kind, limit] = [target.value, FIRST_ROWS];
  load();
});
part(".only button").addEventListener("click", () => only(null));
part(".older").addEventListener("click", () => {
  limit = Math.min(5 * limit, ROWS_MAX);
  load();
});
