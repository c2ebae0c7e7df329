// Channels as bars. Rows are built once and changed in place, so that thousands stay quick; what
// the agent would do is asked only for rows that are on the screen.

import { askAll } from "./agent.js";
import { byId, el, number, percent, put, sat, short, span, spaced } from "./words.js";

const list = byId("rows");
const rows = new Map();
const whys = new Map();
const seen = new Set();
const WHY_MS = 20_000;
const AT_ONCE = 40;
/** With so many channels or fewer, all are asked about, so that the order by outlook is right. */
const ALL_MAX = 200;
const SOON_S = 6 * 3600;
let money = new Map();
let names = id => short(id);
let largest = 1;
/** Whether the order still waits for what the agent says. */
let unsorted = false;

const pattern = el("li", { class: "row" },
  el("button", { type: "button", class: "name", "aria-expanded": "false" }, el("b"), el("small")),
  el("div", { class: "line" },
    el("span"), el("div", { class: "bar", role: "img" }, el("i", { class: "out" }), el("i", { class: "held" })), el("span")),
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

/** When a channel runs dry or full: at 10, 50 and 90 %, whichever comes first. */
function outlook(channel) {
  const forecast = whys.get(channel.channel)?.value.forecast;
  const ends = [["Empty", forecast?.depletion_s], ["Full", forecast?.saturation_s]];
  const known = ends.filter(([, times]) => times?.some(time => time != null));
  known.sort(([, a], [, b]) => (a[1] ?? a[0] ?? Infinity) - (b[1] ?? b[0] ?? Infinity));
  if (known.length) {
    const [end, times] = known[0];
    const [early, middle, late] = times.map(time => (time == null ? "over a week" : span(time)));
    const text = times[1] == null ? `${end} in ${early} at the earliest` : `${end} in ${middle}`;
    return { seconds: times[1] ?? times[0], text, range: `10 %: ${early} · 90 %: ${late}` };
  }
  if (forecast) return { seconds: Infinity, text: "Lasts over a week", range: "" };
  if (channel.depletion_ms == null) return { seconds: Infinity, text: "", range: "" };
  const seconds = channel.depletion_ms / 1000;
  return { seconds, text: `Empty in about ${span(seconds)}`, range: "at the present flow" };
}

/** What the agent would do, in a few words. */
function plan(why) {
  if (!why) return "";
  // An agent beside a Lightning node says what stands in the way in a few words.
  if (why.reason && why.want === "receive" && !why.receive_msat) return `Refill: ${why.explanation}`;
  if (why.reason && why.want === "nothing") return why.send_msat ? `Leave it; it can lend up to ${sat(why.send_msat)}` : "Leave it as it is";
  // Without an amount something stands in the way; the open channel says what.
  if (why.want === "receive") return why.receive_msat ? `Refill with up to ${sat(why.receive_msat)}` : "Needs a refill, but cannot get one now";
  if (why.want === "send") return why.send_msat ? `Move up to ${sat(why.send_msat)} out` : "Has too much, but cannot move it now";
  const lent = Math.max(why.send_msat || 0, why.receive_msat || 0);
  return lent ? `Leave it; others may move up to ${sat(lent)}` : "Leave it as it is";
}

function standing(channel) {
  if (channel.frozen) return "frozen";
  return channel.peer_up === false ? "peer away" : "";
}

function show(row, channel) {
  const [name, line, dry, net, would] = row.children;
  const [left, bar, right] = line.children;
  const { capacity_msat: all, local_msat: ours, locked_msat: held = 0 } = channel;
  const state = standing(channel);
  row.classList.toggle("bad", state !== "");
  put(name.firstChild, names(channel.peer));
  put(name.lastChild, [channel.channel, state].filter(Boolean).join(" · "));
  const share = percent(ours, all);
  bar.style.width = `${35 + 65 * Math.sqrt(all / largest)}%`;
  bar.firstChild.style.width = `${(100 * ours) / all}%`;
  bar.lastChild.style.width = `${(100 * held) / all}%`;
  put(left, number(ours / 1000));
  put(right, number((channel.remote_msat ?? all - ours - held) / 1000));
  bar.setAttribute("aria-label", `${share} % outbound: ${sat(ours)} of ${sat(all)}`);
  const { seconds, text, range } = outlook(channel);
  put(dry, text);
  dry.title = range;
  dry.classList.toggle("soon", seconds < SOON_S);
  const earned = money.get(channel.channel);
  put(net, earned ? `Earned ${number(earned.earned_msat / 1000)}, cost ${sat(earned.spent_msat)}` : "");
  put(would, plan(whys.get(channel.channel)?.value));
}

function make(channel) {
  const row = pattern.cloneNode(true);
  row.dataset.channel = channel.channel;
  rows.set(channel.channel, { row, channel });
  show(row, channel);
  return row;
}

/** How many channels are expected to be empty or full soon. */
export const soonDry = () => [...rows.values()].filter(({ channel }) => outlook(channel).seconds < SOON_S).length;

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
  net: ({ channel }) => {
    const earned = money.get(channel.channel);
    return earned ? earned.spent_msat - earned.earned_msat : 0;
  },
};

function arrange() {
  const order = orders[byId("sort").value];
  const keyed = [...rows.values()].map(entry => [order(entry), entry.row]);
  keyed.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  const all = document.createDocumentFragment();
  for (const [, row] of keyed) all.append(row);
  list.replaceChildren(all);
}

function sift() {
  const wanted = byId("find").value.trim().toLowerCase();
  if (!wanted && !list.querySelector("[hidden]")) return;
  for (const { row, channel } of rows.values()) {
    const text = `${names(channel.peer)} ${channel.channel} ${channel.peer}`.toLowerCase();
    row.hidden = !text.includes(wanted);
  }
}

/** Shows all channels of a new status. */
export function fill(channels, nameOf) {
  names = nameOf;
  rows.clear();
  watcher.disconnect();
  seen.clear();
  largest = channels.reduce((most, channel) => Math.max(most, channel.capacity_msat), 1);
  unsorted = true;
  for (const channel of channels) make(channel);
  arrange();
  sift();
  for (const { row } of rows.values()) watcher.observe(row);
  count();
}

/** Without channels there is nothing to find, to sort or to explain. */
function count() {
  byId("none").hidden = rows.size > 0;
  for (const place of byId("channels").querySelectorAll("label, #legend")) place.hidden = rows.size === 0;
}

/** Shows what changed. */
export function change(changed, gone) {
  for (const channel of changed) {
    const known = rows.get(channel.channel);
    if (known) {
      known.channel = channel;
      show(known.row, channel);
      if (known.row.lastChild.className === "more") detail(known);
    } else {
      const row = make(channel);
      list.append(row);
      watcher.observe(row);
    }
  }
  for (const id of gone) {
    rows.get(id)?.row.remove();
    rows.delete(id);
  }
  count();
}

/** Shows what each channel earned and cost. */
export function earn(told) {
  money = new Map((told ?? []).map(entry => [entry.channel, entry]));
  const sort = byId("sort");
  const last = sort.querySelector("[value=net]");
  if (money.size && !last) sort.append(el("option", { value: "net" }, "earned less cost"));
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
  const unknown = rows.size <= ALL_MAX ? [...rows.keys()].filter(id => !whys.has(id)) : [];
  const wanted = [...new Set([...seen].filter(stale).concat(unknown))].filter(id => rows.has(id)).slice(0, AT_ONCE);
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
  if (wanted.length === AT_ONCE) return soon();
  // Once, and not under somebody's hands.
  if (unsorted && whys.size && !list.contains(document.activeElement)) arrange();
  unsorted = false;
  if (wanted.length) document.dispatchEvent(new Event("outlook"));
}
setInterval(soon, 5_000);

const times = list => list.map(time => (time == null ? "over a week" : span(time))).join(" / ");
const ppm = value => `${number(value)} ppm`;
const share = value => `${Math.round(value / 10_000)} %`;

/** Everything that is known of a channel, as pairs. */
function facts(channel, why) {
  const { forecast, decision, fees, carries } = why;
  const pairs = [
    ["Outbound", `${sat(channel.local_msat)} (${percent(channel.local_msat, channel.capacity_msat)} %)`],
    ["Capacity", sat(channel.capacity_msat)],
    channel.locked_msat > 0 && ["In flight", sat(channel.locked_msat)],
    forecast?.depletion_s?.[0] != null && ["Empty in (10 / 50 / 90 %)", times(forecast.depletion_s)],
    forecast?.saturation_s?.[0] != null && ["Full in (10 / 50 / 90 %)", times(forecast.saturation_s)],
    why.blocked_by && why.blocked_by !== "none" && ["What stands in the way", spaced(why.blocked_by)],
    why.manager && ["Paid refill", why.manager.explanation],
    (why.manager ?? why).next && ["What would help", (why.manager ?? why).next],
    decision && ["Should be at", `${share(decision.target_ppm)} outbound, by the ${decision.by}`],
    decision?.bid_ppm > 0 && ["Pays for a refill", `at most ${ppm(decision.bid_ppm)}`],
    fees && !fees.fault && ["Fee", `${ppm(fees.fee_before_ppm)} now, ${ppm(fees.fee_after_ppm)} once balanced`],
    fees && !fees.fault && (fees.worth_ppm || !why.reason) && ["A refill earns", ppm(fees.worth_ppm)],
    fees?.fault && ["Fee rules", fees.fault],
    fees && ["Demand per day", `${sat(fees.demand_out_msat_per_day)} out, ${sat(fees.demand_in_msat_per_day)} in`],
  ];
  for (const [part, out, into] of carries?.chances_ppm ?? []) {
    pairs.push([`Payers expect ${sat((channel.capacity_msat / 1e6) * part)} to pass`, `${share(out)} out, ${share(into)} in`]);
  }
  return [...pairs.filter(Boolean), ["Peer", channel.peer], ["Channel", channel.channel]];
}

function detail({ row, channel }) {
  const why = whys.get(channel.channel)?.value ?? {};
  const pairs = facts(channel, why).map(([what, value]) => el("div", {}, el("dt", {}, what), el("dd", {}, value)));
  const more = el("div", { class: "more" },
    why.explanation ? el("p", {}, `Why: ${why.explanation}`) : null, el("dl", {}, ...pairs));
  if (row.lastChild.className === "more") row.lastChild.replaceWith(more);
  else row.append(more);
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
