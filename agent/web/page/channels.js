// Channels as bars. Rows are built once and changed in place, so that thousands stay quick; what
// the agent would do is asked only for rows that are on the screen.

import { net as netOf } from "./earnings.js";
import { askAll } from "./agent.js";
import { byId, capitalized, counted, el, localPercent, number, percent, ppm, put, sat, short, span, yearly } from "./words.js";

const list = byId("rows");
const rows = new Map();
const whys = new Map();
const seen = new Set();
const WHY_MS = 20_000;
const AT_ONCE = 40;
/** Rows until the operator asks for all. */
const FIRST_ROWS = 100;
const SOON_S = 6 * 3600;
let money = new Map();
let names = id => short(id);
let largest = 1;
let limit = FIRST_ROWS;
let yields = new Map();
let heldFees = new Set();
let period = null;

const pattern = el("li", { class: "row" },
  el("a", { class: "name" }, el("b"), el("small")),
  el("div", { class: "line" },
    el("span"), el("div", { class: "bar", role: "img" }, el("i", { class: "out" }), el("i", { class: "held" }), el("i", { class: "target" })), el("span")),
  el("span", { class: "rates" }, el("span"), el("small", { class: "rule" }), el("small")),
  el("span", { class: "dry" }),
  el("span", { class: "net" }, el("span"), el("small")),
  el("span", { class: "plan" }));

const watcher = new IntersectionObserver(entries => {
  for (const entry of entries) {
    if (entry.isIntersecting) seen.add(entry.target.dataset.channel);
    else seen.delete(entry.target.dataset.channel);
  }
  soon();
}, { rootMargin: "200px" });

/** When a channel will be depleted or full, as `debal why` and `debal top` say it. */
function outlook({ depletion_ms, saturation_ms, kept_by_ring }) {
  const seconds = Math.min(depletion_ms ?? Infinity, saturation_ms ?? Infinity) / 1000;
  if (seconds === Infinity) return { seconds, text: "" };
  if (kept_by_ring) return { seconds: Infinity, text: "Ring rebalances" };
  const end = (depletion_ms ?? Infinity) <= (saturation_ms ?? Infinity) ? "Depleted" : "Full";
  return { seconds, text: seconds < 1 ? end : `${end} in ${span(seconds)}` };
}

/** What the agent plans, in a few words; the channel's view has the reason. */
function plan(why) {
  if (why?.want === "receive") return why.receive_msat ? `Rebalance up to ${sat(why.receive_msat)} in` : "Needs local balance";
  if (why?.want === "send") return why.send_msat ? `Rebalance up to ${sat(why.send_msat)} out` : "Has surplus local balance";
  if (why?.want !== "nothing") return "";
  if (why.reason && !["none", "paused"].includes(why.blocked_by)) return capitalized(why.explanation);
  if (why.reason === "no_demand") return "Too little demand to pay for a rebalance";
  return why.send_msat ? `Source for up to ${sat(why.send_msat)}` : "No rebalance needed";
}

export function standing(channel) {
  if (channel.closing) return "closing";
  return channel.peer_up === false ? "offline" : "";
}

const remote = ({ remote_msat, capacity_msat, local_msat, locked_msat = 0 }) => remote_msat ?? capacity_msat - local_msat - locked_msat;

function show(row, channel) {
  const [name, line, rates, dry, net, would] = row.children;
  const [left, bar, right] = line.children;
  const { capacity_msat: all, local_msat: ours, locked_msat: held = 0 } = channel;
  const state = standing(channel);
  row.classList.toggle("bad", state !== "");
  put(name.firstChild, names(channel.peer));
  put(name.lastChild, [channel.channel, state, channel.splice && "splice pending"].filter(Boolean).join(" · "));
  const share = localPercent(channel);
  bar.style.width = `${35 + 65 * Math.sqrt(all / largest)}%`;
  bar.firstChild.style.width = `${(100 * ours) / all}%`;
  bar.children[1].style.width = `${(100 * held) / all}%`;
  bar.lastChild.hidden = channel.target_msat == null;
  bar.lastChild.style.left = `${(100 * channel.target_msat) / all}%`;
  put(left, number(ours / 1000));
  put(right, number(remote(channel) / 1000));
  bar.setAttribute("aria-label", `${share} % local: ${sat(ours)} of ${sat(all)}`);
  put(rates.firstChild, channel.fee_ppm == null ? "" : ppm(channel.fee_ppm));
  put(rates.children[1], heldFees.has(channel.channel) ? "set by hand" : channel.fee_learned ? "learned" : channel.fee_rule ? `[${channel.fee_rule}]` : "");
  put(rates.lastChild, channel.peer_fee_ppm == null ? "" : `peer ${ppm(channel.peer_fee_ppm)}`);
  const { seconds, text } = outlook(channel);
  put(dry, text);
  dry.classList.toggle("soon", seconds < SOON_S && !channel.left_alone);
  const earned = money.get(channel.channel);
  put(net.firstChild, earned ? `Net ${sat(netOf(earned))}` : "");
  const yieldPpm = yields.get(channel.channel);
  put(net.lastChild, earned && yieldPpm != null ? `${yearly(yieldPpm)} a year` : "");
  put(would, channel.kept_by_ring ? "" : plan(whys.get(channel.channel)?.value));
}

function make(channel) {
  const row = pattern.cloneNode(true);
  row.dataset.channel = channel.channel;
  row.firstChild.href = `#/channels/${channel.channel}`;
  rows.set(channel.channel, { row, channel });
  show(row, channel);
  return row;
}

/** How many channels are expected to become depleted or full soon. */
const soonDry = () => [...rows.values()].filter(({ channel }) => !channel.left_alone).map(({ channel }) => outlook(channel).seconds).filter(seconds => seconds >= 1 && seconds < SOON_S).length;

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
    return earned ? -netOf(earned) : 0;
  },
};

export function arrange() {
  const order = orders[byId("sort").value];
  const keyed = [...rows.values()].map(entry => [order(entry), entry.row]);
  keyed.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  const all = document.createDocumentFragment();
  for (const [, row] of keyed) all.append(row);
  list.replaceChildren(all);
  sift();
}

/** The id as lnd prints it. */
function numericId(id) {
  if (!/^\d+x\d+x\d+$/.test(id)) return "";
  const [block, transaction, output] = id.split("x").map(BigInt);
  return (block << 40n) | (transaction << 16n) | output;
}

function sift() {
  const wanted = byId("find").value.trim().toLowerCase();
  let matches = 0;
  for (const row of list.children) {
    const { channel } = rows.get(row.dataset.channel);
    const found = `${names(channel.peer)} ${channel.channel} ${numericId(channel.channel)} ${channel.peer}`.toLowerCase().includes(wanted);
    row.hidden = !found || ++matches > limit;
  }
  byId("rows-all").hidden = matches <= FIRST_ROWS;
  put(byId("rows-all"), matches > limit ? `Show all ${number(matches)} channels` : `Show the first ${FIRST_ROWS}`);
}

/** Shows all channels of a new status. */
export function fill(channels, nameOf) {
  names = nameOf;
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
  const dry = soonDry();
  const offline = channels.filter(channel => standing(channel) === "offline").length;
  put(byId("totals"), [
    `Outbound ${sat(outbound)} (${percent(outbound, outbound + inbound)} %), inbound ${sat(inbound)}`,
    offline && `${counted(offline, "channel")} offline`,
    dry && `${counted(dry, "channel")} depleted or full within 6 h`,
  ].filter(Boolean).join(" · "));
  byId("targets").hidden = !channels.some(channel => channel.target_msat != null);
  byId("none").hidden = rows.size > 0;
  for (const place of byId("channels").querySelectorAll("label, #legend, #totals, #heads")) place.hidden = rows.size === 0;
}

/** Shows what changed. */
export function change(changed, gone) {
  const before = rows.size;
  for (const channel of changed) {
    const known = rows.get(channel.channel);
    if (known) {
      known.channel = channel;
      show(known.row, channel);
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
export function earn(books, returns, held) {
  money = new Map((books?.channels ?? []).map(entry => [entry.channel, entry]));
  yields = new Map((returns?.channels ?? []).map(entry => [entry.channel, entry.yield_ppm]));
  heldFees = new Set(held);
  const sort = byId("sort");
  if (money.size && !sort.querySelector("[value=net]")) {
    sort.prepend(el("option", { value: "net" }, "net earnings"));
    sort.value = "net";
  }
  for (const { row, channel } of rows.values()) show(row, channel);
  // Rows must not move under a finger, so new amounts alone do not sort them again.
  if (money.size && period !== books.span_days) {
    period = books.span_days;
    arrange();
  }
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
    });
  }
  timer = 0;
  if (wanted.length === AT_ONCE && !document.hidden) soon();
}
setInterval(soon, 5_000);

byId("sort").addEventListener("change", arrange);
byId("find").addEventListener("input", sift);
byId("rows-all").addEventListener("click", () => {
  limit = limit === FIRST_ROWS ? Infinity : FIRST_ROWS;
  sift();
});
