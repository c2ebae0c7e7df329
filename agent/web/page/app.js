// Puts the page together: the door, the news, and what they change.

import * as activity from "./activity.js";
import { ask, door, enter, follow, leave, member, tryAsk } from "./agent.js";
import * as approvals from "./approvals.js";
import * as channels from "./channels.js";
import * as cluster from "./cluster.js";
import * as earnings from "./earnings.js";
import * as forms from "./forms.js";
import * as group from "./group.js";
import * as map from "./map.js";
import * as panels from "./panels.js";
import { byId, counted, el, keep, number, put, short } from "./words.js";

const EVENTS_MAX = 500;
const ASIDE_MS = 15_000;
const ASLEEP_MS = 60_000;

let status = null;
let all = new Map();
let events = [];
let roster = null;
let network = null;
let money = null;
let rebates = null;
let waiting = 0;
let shownEpoch = null;
let stop = () => {};
const aliases = new Map();

/** What to call a node, or the peer of a channel. */
function names(id) {
  if (id === status?.node) return "this node";
  return aliases.get(id) || (/^\d+x/.test(id) ? id : short(id));
}

function learn(list) {
  for (const { channel, peer, alias } of list) {
    if (alias) aliases.set(peer, alias);
    aliases.set(channel, alias || short(peer));
  }
}

const MODES = {
  observe: ["Observe mode", "The agent changes no fee and pays nothing by itself"],
  suggest: ["Suggest mode", "The agent asks for approval before it spends or changes a fee"],
  act: ["Act mode", "The agent rebalances unattended, within your limits"],
};

/** A member that has set no mode pays for the group's cycles, and for nothing else. */
const NO_MODE = ["Mode not set: cycles run", "The group's cycles run within your budget; payments and fee changes are only shown"];

const PAUSED = "Rebalancing is paused, but fees still change by your rules";
const isPaused = () => status.rebalancing === false;

/** The first thing to read: whether anything needs the operator. */
function verdict() {
  const list = [...all.values()];
  const count = test => list.filter(test).length;
  const frozen = count(channel => channel.frozen);
  const offline = count(channel => !channel.frozen && channel.peer_up === false);
  const dry = channels.soonDry();
  const back = panels.legs(status, names);
  const stuck = status.hanging?.length ?? 0;
  const leaderless = panels.leaderless(status);
  const todo = [
    status.trouble && ["", `The Lightning node is unavailable: ${status.trouble}`],
    isPaused() && ["", PAUSED],
    status.stale && status.looked_unix_ms && ["channels", "The channels are shown as they were before the outage"],
    ...[...(status.missing_permissions ?? []), ...(status.warnings ?? [])].map(text => ["", text]),
    ...(status.swaps?.open ?? []).filter(swap => swap.alert).map(swap => ["", `Swap with ${names(swap.channel)}: ${swap.alert}`]),
    stuck && ["events", `${counted(stuck, "HTLC")} stuck for over 10 minutes`],
    waiting && ["approvals", `${counted(waiting, "proposal")} awaiting approval`],
    frozen && ["channels", `${counted(frozen, "channel")} frozen`],
    back?.near && ["legs", `Keep the agent running: it must be online at block ${back.block}, ${back.left}`],
    leaderless && ["leader", leaderless],
    ...group.problems(status).map(text => ["group", text]),
    dry && ["channels", `${counted(dry, "channel")} depleted or full within 6 h`],
    offline && ["channels", `${counted(offline, "channel")} offline`],
    status.draining && ["", "The agent is draining and starts nothing new"],
  ].filter(Boolean);
  const active = `${number(list.length - frozen - offline)} of ${counted(list.length, "channel")} active`;
  const text = todo.length ? `${counted(todo.length, "item")} ${todo.length === 1 ? "needs" : "need"} attention` : `No problems: ${active}`;
  const none = status.trouble ? "The Lightning node is unavailable" : "The agent is running and has no channels yet";
  put(byId("verdict"), `${isPaused() ? "Rebalancing is paused. " : ""}${list.length ? text : none}`);
  const items = todo.map(([place, text]) => el("li", {}, place ? el("a", { href: `#${place}` }, text) : text));
  keep(byId("todo"), items, JSON.stringify(todo));
}

/** Only an agent with a Lightning node takes manual rebalances and settings. */
const takesOrders = () => status.fee_max_ppm != null && !status.read_only;
const openRebalance = ends => forms.openRebalance([...all.values()], names, status, ends);

/** The buttons of an opened channel. */
function actions({ channel, peer }) {
  return [
    takesOrders() && ["Rebalance in…", () => openRebalance({ to: channel })],
    takesOrders() && ["Rebalance out…", () => openRebalance({ from: channel })],
    takesOrders() && ["Settings…", () => forms.openSettings(channel, names(peer))],
    !byId("activity").hidden && ["History", () => activity.only(channel)],
  ].filter(Boolean);
}

function head() {
  put(byId("node"), status.alias || short(status.node));
  document.title = `${status.alias || "DEBAL"}${waiting ? ` (${waiting})` : ""}`;
  const mode = status.mode === null && status.group ? NO_MODE : MODES[status.mode];
  byId("mode").hidden = !mode;
  if (mode) [byId("mode").textContent, byId("mode").title] = isPaused() ? [`${mode[0]}, paused`, PAUSED] : mode;
  byId("rebalance-open").hidden = !takesOrders() || all.size < 2;
  byId("pause").hidden = status.rebalancing == null || (status.mode === "observe" && !isPaused()) || status.read_only;
  byId("whole").hidden = !member;
  const told = status.messages ?? [];
  byId("messages").hidden = told.length === 0;
  put(byId("messages").firstChild, `Notifications: ${told.join(", ")}.`);
  put(byId("pause"), status.rebalancing ? "Pause rebalancing" : "Resume rebalancing");
}

function render() {
  head();
  if (status.cluster) return cluster.show(status.cluster);
  verdict();
  earnings.show(money, status);
  panels.requests(status);
  panels.htlcs(status, names);
  group.show(status, rebates);
  panels.leader(status, roster, names);
  map.map(status, [...all.values()], network, names);
  for (const link of document.querySelectorAll("nav a")) link.hidden = byId(link.hash.slice(1)).hidden;
}

/** What comes from questions of its own, in its own time. */
async function aside() {
  if (document.hidden || !status || status.cluster) return;
  const [books, fees, proposals, members, around, owed] = await Promise.all([
    tryAsk({ op: "money", days: 30 }), tryAsk({ op: "fee_changes" }), tryAsk({ op: "approvals" }),
    ...["roster", "network"].map(op => (status.members == null ? null : tryAsk({ op }))),
    status.cycles ? tryAsk({ op: "rebates" }) : null,
    activity.refresh(status, names),
  ]);
  if (!status) return;
  [money, roster, network, rebates] = [books, members, around, owed];
  for (const { node, alias } of around?.nodes ?? []) if (alias) aliases.set(node, alias);
  if (status.leader && status.leader_epoch !== shownEpoch) {
    shownEpoch = status.leader_epoch;
    for (const op of ["verify", "certificate"]) byId(op).hidden = (await tryAsk({ op })) === null;
  }
  channels.earn(money?.channels);
  panels.fees(fees, names, aside);
  waiting = approvals.show(proposals, aside);
  render();
  panels.happened(events);
}

let timer = 0;
const soon = () => { timer ||= setTimeout(() => { timer = 0; aside(); }, 1_000); };

function live(text, good) {
  if (status?.cluster?.done) {
    // Its server ends now; the last picture stays.
    stop();
    [text, good] = ["Finished", true];
  }
  put(byId("live"), text);
  byId("live").classList.toggle("lost", !good);
}

/** Cycles that ended just now; the next status says which balances they moved. */
let ended = [];

const hear = {
  status(told) {
    const began = performance.now();
    const again = status?.node === told.node;
    const before = all;
    status = told;
    all = new Map(told.channels.map(channel => [channel.channel, channel]));
    learn(told.channels);
    // What happened is told anew on every connection.
    events = [];
    byId(told.cluster ? "cluster" : "desk").hidden = false;
    document.querySelector(".skip").hidden = Boolean(told.cluster);
    byId("door").hidden = true;
    // Nobody could make a new link to a simulated network.
    byId("leave").hidden = Boolean(told.read_only);
    if (again) channels.change(told.channels, [...before.keys()].filter(id => !all.has(id)));
    else channels.fill(told.channels, names, actions);
    render();
    byId("rows").getBoundingClientRect();
    performance.measure("channels shown", { start: began });
    live("Live", true);
    aside();
  },
  changes({ fields, channels: changed, gone }) {
    const moved = changed.map(channel => ({ peer: channel.peer, by: channel.local_msat - (all.get(channel.channel)?.local_msat ?? 0) }));
    Object.assign(status, fields);
    learn(changed);
    for (const channel of changed) all.set(channel.channel, channel);
    for (const id of gone) all.delete(id);
    channels.change(changed, gone);
    render();
    for (const cycle of ended) map.cycle(cycle, moved, status.node);
    ended = [];
    if ("waiting" in fields) soon();
    live("Live", true);
  },
  events(told) {
    const done = told.filter(event => ["cycle_ended", "cycle_passed"].includes(event.kind) && event.outcome === "committed");
    if (events.length > 0) ended.push(...done);
    events = [...events, ...told].slice(-EVENTS_MAX);
    panels.happened(events);
    if (told.length) soon();
  },
  beat() {
    live("Live", true);
  },
  lost({ message }) {
    live(`The agent is not responding: ${message}`, false);
  },
  gone(closed) {
    live(`Connection lost at ${new Date().toLocaleTimeString()}; reconnecting`, false);
    if (closed) setTimeout(start, 3_000);
  },
};

function locked(hasPassword, why) {
  stop();
  status = null;
  byId("desk").hidden = byId("cluster").hidden = true;
  byId("leave").hidden = byId("pause").hidden = byId("mode").hidden = true;
  byId("door").hidden = false;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  byId("password").hidden = !hasPassword;
  put(byId("door-why"), why);
  put(byId("node"), "");
  live("Logged out", true);
}

let why = "";

/** Connects, or shows the door. */
async function start() {
  stop();
  try {
    const { open, password } = await door();
    if (!open) return locked(password, why);
  } catch {
    // The server is away: following it goes on trying.
  }
  stop = follow(hear);
}

/** A link brings its key behind the #, where no log sees it. */
async function arrive() {
  const key = new URLSearchParams(location.hash.slice(1)).get("key");
  if (key) {
    history.replaceState(null, "", location.pathname);
    await enter({ link: key }).catch(error => { why = error.message; });
  }
  start();
}

byId("password").addEventListener("submit", async event => {
  event.preventDefault();
  const word = byId("word");
  why = "";
  await enter({ password: word.value }).catch(error => { why = error.message; });
  word.value = "";
  start();
});
byId("leave").addEventListener("click", async () => {
  const answer = await leave().catch(() => null);
  why = answer?.error?.kind === "failed" ? answer.error.message : "";
  start();
});
byId("pause").addEventListener("click", event => {
  const enabled = !status.rebalancing;
  panels.decide(event.target, { op: "set_rebalancing", enabled }, enabled ? "Rebalancing resumed." : "Rebalancing paused. Fees still change, and forwarding is not affected.");
});
document.addEventListener("changed", aside);
byId("rebalance-open").addEventListener("click", () => openRebalance({}));
byId("test").addEventListener("click", event =>
  panels.decide(event.target, { op: "test_message" }, "Test notification sent."));
byId("all").addEventListener("change", () => panels.happened(events));
byId("verify").addEventListener("click", async () => {
  const place = byId("leader").querySelector(".proof");
  try {
    const told = await ask({ op: "verify" });
    place.replaceChildren(panels.proof(told, roster, names));
  } catch (error) {
    place.replaceChildren(el("p", { class: "alarm" }, `Invalid: ${error.message}`));
  }
});
async function saveCertificate() {
  const told = await ask({ op: "certificate" }).catch(error => panels.say(error.message));
  if (!told) return;
  const link = el("a", { href: URL.createObjectURL(new Blob([told.file])), download: `leader-${told.epoch ?? status.leader_epoch}.txt` });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
  panels.say("Saved. `debal verify FILE` checks it on any machine.");
}
for (const id of ["certificate", "group-certificate"]) byId(id).addEventListener("click", saveCertificate);
document.addEventListener("keydown", event => {
  const typing = event.target.matches("input, select, textarea");
  if (event.key === "/" && !typing && !byId("desk").hidden) {
    event.preventDefault();
    byId("find").focus();
  }
});
addEventListener("hashchange", () => location.hash.startsWith("#key=") && arrive());

// A window that nobody looks at costs the agent nothing, and no connection of the browser's few.
let asleep = 0;
document.addEventListener("visibilitychange", () => {
  clearTimeout(asleep);
  if (document.hidden) {
    asleep = setTimeout(() => { stop(); asleep = -1; }, ASLEEP_MS);
  } else if (asleep === -1) {
    asleep = 0;
    start();
  } else {
    aside();
  }
});
setInterval(aside, ASIDE_MS);
arrive();
