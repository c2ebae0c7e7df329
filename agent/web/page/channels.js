// Channels as bars. Rows are built once and changed in place, so that thousands stay quick; what
// the agent would do is asked only for rows that are on the screen.

import { costs, income } from "./earnings.js";
import { askAll } from "./agent.js";
import { byId, el, number, percent, put, sat, short, span, spaced } from "./words.js";

const list = byId("rows");
const rows = new Map();
const whys = new Map();
const seen = new Set();
const WHY_MS = 20_000;
const AT_ONCE = 40;
/** Rows until the operator asks for all, so that the sections below stay in reach. */
const FIRST_ROWS = 20;
const SOON_S = 6 * 3600;
let money = new Map();
let names = id => short(id);
let largest = 1;
let limit = FIRST_ROWS;
/** The buttons of an opened row: label and handler. */
let actions = () => [];

const pattern = el("li", { class: "row" },
  el("button", { type: "button", class: "name", "aria-expanded": "false" }, el("b"), el("small")),
  el("div", { class: "line" },
    el("span"), el("div", { class: "bar", role: "img" }, el("i", { class: "out" }), el("i", { class: "held" }), el("i", { class: "target" })), el("span")),
  el("span", { class: "rates" }, el("span"), el("small"), el("small", { class: "rule" })),
  el("span", { class: "dry" }),
  el("span", { class: "net" }),
  el("span", { class: "plan" }));

const watcher = new IntersectionObserver(entries => {
  for (const entry of entries) {
    if (entry.isIntersecting) seen.add(entry.target.dataset.channel);
    else seen.delete(entry.target.dataset.channel);
  }
  soon();
}, { rootMargin: "200px" });

/** When a channel will be depleted or full, as `debal why` and `debal top` say it. */
function outlook({ depletion_ms, saturation_ms }) {
  const seconds = Math.min(depletion_ms ?? Infinity, saturation_ms ?? Infinity) / 1000;
  if (seconds === Infinity) return { seconds, text: "" };
  const end = (depletion_ms ?? Infinity) <= (saturation_ms ?? Infinity) ? "Depleted" : "Full";
  return { seconds, text: seconds < 1 ? end : `${end} in ${span(seconds)}` };
}

/** What the agent plans, in a few words; the opened row has the reason. */
function plan(why) {
  if (why?.want === "receive") return why.receive_msat ? `Rebalance up to ${sat(why.receive_msat)} in` : "Needs local balance";
  if (why?.want === "send") return why.send_msat ? `Rebalance up to ${sat(why.send_msat)} out` : "Has surplus local balance";
  if (why?.want !== "nothing") return "";
  if (why.reason && !["none", "paused"].includes(why.blocked_by)) return why.explanation[0].toUpperCase() + why.explanation.slice(1);
  if (why.reason === "no_demand") return "Too little demand to pay for a rebalance";
  return why.send_msat ? `Source for up to ${sat(why.send_msat)}` : "No rebalance needed";
}

function standing(channel) {
  if (channel.frozen) return "frozen";
  if (channel.peer_up !== false) return "";
  return channel.active ? "agent offline" : "offline";
}

const remote = ({ remote_msat, capacity_msat, local_msat, locked_msat = 0 }) => remote_msat ?? capacity_msat - local_msat - locked_msat;

function show(row, channel) {
  const [name, line, rates, dry, net, would] = row.children;
  const [left, bar, right] = line.children;
  const { capacity_msat: all, local_msat: ours, locked_msat: held = 0 } = channel;
  const state = standing(channel);
  row.classList.toggle("bad", state !== "");
  put(name.firstChild, names(channel.peer));
  put(name.lastChild, [channel.channel, state].filter(Boolean).join(" · "));
  const share = percent(ours, all);
  bar.style.width = `${35 + 65 * Math.sqrt(all / largest)}%`;
  bar.firstChild.style.width = `${(100 * ours) / all}%`;
  bar.children[1].style.width = `${(100 * held) / all}%`;
  bar.lastChild.hidden = channel.target_msat == null;
  bar.lastChild.style.left = `${(100 * channel.target_msat) / all}%`;
  put(left, number(ours / 1000));
  put(right, number(remote(channel) / 1000));
  bar.setAttribute("aria-label", `${share} % local: ${sat(ours)} of ${sat(all)}`);
  put(rates.firstChild, channel.fee_ppm == null ? "" : ppm(channel.fee_ppm));
  put(rates.lastChild, channel.fee_rule ? `[${channel.fee_rule}]` : "");
  put(rates.children[1], channel.peer_fee_ppm == null ? "" : `peer ${ppm(channel.peer_fee_ppm)}`);
  const { seconds, text } = outlook(channel);
  put(dry, text);
  dry.classList.toggle("soon", seconds < SOON_S && !channel.left_alone);
  const earned = money.get(channel.channel);
  put(net, earned ? `Earned ${number(income(earned) / 1000)}, spent ${number(costs(earned) / 1000)}` : "");
  put(would, plan(whys.get(channel.channel)?.value));
}

function make(channel) {
  const row = pattern.cloneNode(true);
  row.dataset.channel = channel.channel;
  rows.set(channel.channel, { row, channel });
  show(row, channel);
  return row;
}

/** How many channels are expected to become depleted or full soon. */
export const soonDry = () => [...rows.values()].filter(({ channel }) => !channel.left_alone).map(({ channel }) => outlook(channel).seconds).filter(seconds => seconds >= 1 && seconds < SOON_S).length;

const orders = {
  dry: ({ channel }) => {
    if (standing(channel)) return -1;
    const { seconds } = outlook(channel);
    const share = channel.local_msat / channel.capacity_msat;
    return seconds === Infinity ? 1e9 + Math.min(share, 1 - share) : seconds;
  },
  name: ({ channel }) => names(channel.peer).toLowerCase(),
  capacity: ({ channel }) => -channel.capacity_msat,
  out: ({ channel }) => channel.local_msat / channel.capacity_msat,
  fee: ({ channel }) => -(channel.fee_ppm ?? -1),
  net: ({ channel }) => {
    const earned = money.get(channel.channel);
    return earned ? costs(earned) - income(earned) : 0;
  },
};

function arrange() {
  const order = orders[byId("sort").value];
  const keyed = [...rows.values()].map(entry => [order(entry), entry.row]);
  keyed.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  const all = document.createDocumentFragment();
  for (const [, row] of keyed) all.append(row);
  list.replaceChildren(all);
  sift();
}

function sift() {
  const wanted = byId("find").value.trim().toLowerCase();
  let matches = 0;
  for (const row of list.children) {
    const { channel } = rows.get(row.dataset.channel);
    const found = `${names(channel.peer)} ${channel.channel} ${channel.peer}`.toLowerCase().includes(wanted);
    row.hidden = !found || ++matches > limit;
  }
  byId("rows-all").hidden = matches <= FIRST_ROWS;
  put(byId("rows-all"), matches > limit ? `Show all ${number(matches)} channels` : `Show the first ${FIRST_ROWS}`);
}

/** Shows all channels of a new status. */
export function fill(channels, nameOf, actionsOf) {
  [names, actions] = [nameOf, actionsOf];
  rows.clear();
  watcher.disconnect();
  seen.clear();
  largest = channels.reduce((most, channel) => Math.max(most, channel.capacity_msat), 1);
  for (const channel of channels) make(channel);
  arrange();
  for (const { row } of rows.values()) watcher.observe(row);
  count();
}

/** The totals. Without channels there is nothing to find, to sort or to explain. */
function count() {
  const channels = [...rows.values()].map(({ channel }) => channel);
  const sum = amount => channels.reduce((total, channel) => total + amount(channel), 0);
  const [outbound, inbound] = [sum(channel => channel.local_msat), sum(remote)];
  put(byId("totals"), `Outbound ${sat(outbound)} (${percent(outbound, outbound + inbound)} %), inbound ${sat(inbound)}`);
  byId("targets").hidden = !channels.some(channel => channel.target_msat != null);
  byId("none").hidden = rows.size > 0;
  for (const place of byId("channels").querySelectorAll("label, #legend, #totals")) place.hidden = rows.size === 0;
}

/** Shows what changed. */
export function change(changed, gone) {
  const before = rows.size;
  for (const channel of changed) {
    const known = rows.get(channel.channel);
    if (known) {
      known.channel = channel;
      show(known.row, channel);
      if (known.row.lastChild.className === "more") detail(known);
    } else {
      largest = Math.max(largest, channel.capacity_msat);
      watcher.observe(make(channel));
    }
  }
  for (const id of gone) {
    rows.get(id)?.row.remove();
    rows.delete(id);
  }
  if (rows.size !== before || gone.length) arrange();
  count();
}

/** Shows what each channel earned and cost. */
export function earn(told) {
  money = new Map((told ?? []).map(entry => [entry.channel, entry]));
  const sort = byId("sort");
  const last = sort.querySelector("[value=net]");
  if (money.size && !last) sort.append(el("option", { value: "net" }, "net earnings"));
  byId("earnings").hidden = money.size === 0;
  for (const { row, channel } of rows.values()) show(row, channel);
}

let timer = 0;
function soon() {
  timer ||= setTimeout(look, 150);
}

/** Asks what the agent would do with the channels on the screen. */
async function look() {
  const stale = id => Date.now() - (whys.get(id)?.at ?? 0) > WHY_MS;
  const wanted = [...seen].filter(id => stale(id) && rows.has(id)).slice(0, AT_ONCE);
  if (wanted.length && !document.hidden) {
    const answers = await askAll(wanted.map(channel => ({ op: "why", channel }))).catch(() => []);
    wanted.forEach((id, index) => {
      const value = answers[index] ?? whys.get(id)?.value ?? {};
      whys.set(id, { at: Date.now(), value });
      const known = rows.get(id);
      if (known) show(known.row, known.channel);
      if (known?.row.lastChild.className === "more") detail(known);
    });
  }
  timer = 0;
  if (wanted.length === AT_ONCE && !document.hidden) soon();
}
setInterval(soon, 5_000);

const times = list => list.map(time => (time == null ? "over a week" : span(time))).join(" / ");
const ppm = value => `${number(value)} ppm`;
const share = value => `${Math.round(value / 10_000)} %`;

/** Everything that is known of a channel, as pairs. */
function facts(channel, why) {
  const { forecast, decision, fees, carries } = why;
  const pairs = [
    ["Local balance", `${sat(channel.local_msat)} (${percent(channel.local_msat, channel.capacity_msat)} %)`],
    ["Capacity", sat(channel.capacity_msat)],
    channel.target_msat != null && !decision && ["Target", `${sat(channel.target_msat)} (${percent(channel.target_msat, channel.capacity_msat)} %)`],
    channel.fee_rule && ["Fee rule", `[${channel.fee_rule}]`],
    channel.fee_ppm != null && ["Our fee", `${ppm(channel.fee_ppm)} + ${number(channel.base_fee_msat)} msat`],
    channel.peer_fee_ppm != null && ["Peer's fee", `${ppm(channel.peer_fee_ppm)} + ${number(channel.peer_base_fee_msat)} msat`],
    channel.locked_msat > 0 && ["In flight", sat(channel.locked_msat)],
    forecast?.depletion_s?.[0] != null && ["Depleted in (10 / 50 / 90 %)", times(forecast.depletion_s)],
    forecast?.saturation_s?.[0] != null && ["Full in (10 / 50 / 90 %)", times(forecast.saturation_s)],
    why.blocked_by && why.blocked_by !== "none" && ["Blocked by", spaced(why.blocked_by)],
    why.bid && ["Group", why.bid.text],
    why.manager && ["Paid rebalance", why.manager.explanation],
    (why.manager ?? why).next && ["Next step", (why.manager ?? why).next],
    decision && ["Target", `${share(decision.target_ppm)} local, by the ${decision.by}`],
    decision?.bid_ppm > 0 && ["Fee limit", `at most ${ppm(decision.bid_ppm)}`],
    fees && !fees.fault && fees.fee_before_ppm !== fees.fee_after_ppm && ["Our fee rate after a rebalance", ppm(fees.fee_after_ppm)],
    fees && !fees.fault && (fees.worth_ppm || !why.reason) && ["A rebalance earns", ppm(fees.worth_ppm)],
    fees?.fault && ["Fee rules", fees.fault],
    fees && ["Demand per day", `${sat(fees.demand_out_msat_per_day)} out, ${sat(fees.demand_in_msat_per_day)} in`],
  ];
  for (const [part, out, into] of carries?.chances_ppm ?? []) {
    pairs.push([`Success probability of ${sat((channel.capacity_msat / 1e6) * part)}`, `${share(out)} out, ${share(into)} in`]);
  }
  return [...pairs.filter(Boolean), ["Peer", channel.peer], ["Channel", channel.channel]];
}

function detail({ row, channel }) {
  const why = whys.get(channel.channel)?.value ?? {};
  const pairs = facts(channel, why).map(([what, value]) => el("div", {}, el("dt", {}, what), el("dd", {}, value)));
  if (row.lastChild.className !== "more") {
    const buttons = actions(channel).map(([label, onclick]) => el("button", { type: "button", onclick }, label));
    row.append(el("div", { class: "more" }, el("p", { class: "buttons" }, ...buttons), el("p"), el("dl")));
  }
  // The buttons stay, so that they keep the focus while the figures change.
  const [, reason, figures] = row.lastChild.children;
  put(reason, why.request?.text ?? (why.explanation ? `Reason: ${why.explanation}` : ""));
  figures.replaceChildren(...pairs);
}

list.addEventListener("click", event => {
  const button = event.target.closest("button.name");
  if (!button) return;
  const known = rows.get(button.parentNode.dataset.channel);
  const open = button.getAttribute("aria-expanded") === "true";
  button.setAttribute("aria-expanded", String(!open));
  if (open) known.row.lastChild.remove();
  else detail(known);
});
byId("sort").addEventListener("change", arrange);
byId("find").addEventListener("input", sift);
byId("rows-all").addEventListener("click", () => {
  limit = limit === FIRST_ROWS ? Infinity : FIRST_ROWS;
  sift();
});
