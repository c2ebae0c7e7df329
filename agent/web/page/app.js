// Puts the page together: the door, the news, and what they change.

import { action, outcome } from "./actions.js";
import * as activity from "./activity.js";
import { allow, isAdmin } from "./admin.js";
import { ask, decide, door, enter, follow, leave, member } from "./agent.js";
import * as capacity from "./capacity.js";
import * as failures from "./failures.js";
import * as channelView from "./channel.js";
import * as channels from "./channels.js";
import * as cluster from "./cluster.js";
import * as earnings from "./earnings.js";
import * as fees from "./fees.js";
import * as forms from "./forms.js";
import * as group from "./group.js";
import * as network from "./network.js";
import * as panels from "./panels.js";
import * as rings from "./rings.js";
import * as settings from "./settings.js";
import * as tasks from "./tasks.js";
import * as verdict from "./verdict.js";
import * as views from "./views.js";
import { age, byId, el, put, short } from "./words.js";

const EVENTS_MAX = 500;
const ASIDE_MS = 15_000;
const RETURNS_MS = 60_000;
const PERIODS = [7, 30, 90, 365];
const ASLEEP_MS = 60_000;

let status = null;
let all = new Map();
let events = [];
/** The last answer to each question, by the names of `questions`. */
const known = {};
let days = PERIODS.find(period => period === Number(sessionStorage.days)) ?? 30;
let returnsAt = 0;
let offersSetup = true;
let stop = () => {};
const aliases = new Map();
const channelsByName = new Map();
/** The time at which the connection was lost, while it is. */
let lostAt = null;

/** What to call a node, or the peer of a channel. */
function names(id) {
  if (id === status?.node) return "this node";
  return aliases.get(id) || (/^\d+x/.test(id) ? id : short(id));
}

/** The same for a channel, with its id if the name does not identify it. `alias` is for one that is not known yet. */
function exactNames(id, alias) {
  if (alias && !aliases.has(id)) learn([{ channel: id, alias }]);
  return channelsByName.get(aliases.get(id))?.size > 1 ? `${names(id)} (${id})` : names(id);
}

function learn(list) {
  for (const { channel, peer, alias } of list) {
    const name = alias || short(peer);
    if (alias && peer) aliases.set(peer, alias);
    channelsByName.get(aliases.get(channel))?.delete(channel);
    channelsByName.set(name, (channelsByName.get(name) ?? new Set()).add(channel));
    aliases.set(channel, name);
  }
}

const MODES = {
  observe: ["Observe mode", "The agent changes no fee and pays nothing by itself"],
  suggest: ["Suggest mode", "The agent asks for approval before it spends or changes a fee"],
  act: ["Act mode", "The agent rebalances unattended, within your limits"],
};

const isPaused = () => status.rebalancing === false;

/** Only an agent with a Lightning node takes manual rebalances and settings. */
const takesOrders = () => status.fee_max_ppm != null && !status.read_only;
const openRebalance = ends => forms.openRebalance([...all.values()], names, status, ends);

const heldFees = () => known.settings?.held_fees ?? [];

/** The buttons of a channel's view. */
function actions({ channel, peer, capacity_msat }) {
  return [
    takesOrders() && ["Rebalance in…", () => openRebalance({ to: channel })],
    takesOrders() && ["Rebalance out…", () => openRebalance({ from: channel })],
    isAdmin() && ["Set fee…", () => fees.openFee(channel)],
    isAdmin() && heldFees().includes(channel) && ["Release fee", fees.release(channel)],
    takesOrders() && ["Settings…", () => forms.openSettings(channel, names(peer), capacity_msat / 1000)],
    known.money && ["History", () => activity.only(channel)],
  ].filter(Boolean);
}

function head() {
  put(byId("node"), status.alias || (status.node ? short(status.node) : ""));
  const mode = MODES[status.mode];
  byId("mode").hidden = !mode;
  if (mode) [byId("mode").textContent, byId("mode").title] = [`${mode[0]}${isPaused() ? ", paused" : ""}`, mode[1]];
  byId("rebalance-open").hidden = !takesOrders() || all.size < 2;
  // The to-do list has the button that resumes.
  byId("pause").hidden = status.rebalancing !== true || status.mode === "observe" || status.read_only;
  byId("whole").hidden = !member;
  for (const select of document.querySelectorAll(".period")) select.hidden = !known.money;
  views.offer(status.cluster ? null : { fees: known.feeChanges || known.settings, settings: known.settings || status.messages?.length });
}

function render() {
  if (!status) return;
  head();
  if (status.cluster) return cluster.show(status.cluster);
  put(byId("none"), status.looked_unix_ms ? "No channels yet. They appear here once they are open." : "The node has not been read yet.");
  const selected = rings.show(status, views.current().view);
  network.show(selected.cycles?.network, selected.group?.members, rings.selectedLabel());
  capacity.show(status);
  failures.show(status);
  earnings.show(known, status, all, exactNames);
  panels.requests(status);
  panels.htlcs(status, names);
  group.show(selected, known);
  fees.show(known.settings, all, names, exactNames);
  settings.show(known.settings, status, known.month);
  const shownTitle = verdict.show(selected, views.current().view);
  tasks.showAlerts(status, shownTitle);
  tasks.show(status, all);
  const { channel: id } = views.current();
  if (!id) return;
  const channel = all.get(id);
  tasks.showOfChannel(status, id);
  const earned = known.money?.channels?.find(one => one.channel === id);
  const history = known.money ? [["History", () => activity.only(id)]] : [];
  const forceClose = status.force_closes?.find(close => close.channel === id);
  const name = aliases.get(id) ?? (earned || forceClose ? "Channel" : null);
  channelView.show(id, channel, { name, actions: channel ? actions(channel) : name ? history : [], earned, forceClose });
}

/** The questions for the view on the screen, by the name of their answer. */
function questions({ view }) {
  const inGroup = view === "group" && status.cycles;
  // The yield needs the whole history.
  const wantsReturns = ["overview", "channels"].includes(view) && Date.now() - returnsAt > RETURNS_MS;
  if (wantsReturns) returnsAt = Date.now();
  return Object.entries({
    money: { op: "money", days },
    month: { op: "money", days: 30 },
    returns: wantsReturns && { op: "returns", days },
    feeChanges: { op: "fee_changes" },
    settings: { op: "settings" },
    groupStatement: ["overview", "group"].includes(view) && status.cycles && { op: "group_statement", days },
    rebates: inGroup && { op: "rebates" },
    plan: inGroup && status.group && { op: "group_plan", group: rings.selectedLabel() },
    lastCycles: inGroup && { op: "group_cycles", last: 5 },
  }).filter(([, question]) => question);
}

/** Counts the rounds of questions, so that a slow answer does not replace a newer one. */
let round = 0;
const answeredIn = {};

/** Shows each answer when it arrives: the books of a large node must not delay an approval. */
async function aside() {
  if (document.hidden || !status || status.cluster) return;
  const [place, own] = [views.current(), ++round];
  const asked = new Map();
  const answers = questions(place).map(async ([name, question]) => {
    const key = JSON.stringify(question);
    if (!asked.has(key)) asked.set(key, ask(question));
    // After an error the last answer stays.
    const answer = await asked.get(key).catch(() => undefined);
    if (answer === undefined || answeredIn[name] > own || (name === "returns" && question.days !== days)) return;
    // A new rebalance changes the payback at once.
    if (name === "month" && known.month && known.month.spent_msat !== answer?.spent_msat) panels.changed();
    [known[name], answeredIn[name]] = [answer, own];
    receive(name);
  });
  if (place.channel) answers.push(channelView.load(place.channel, days).then(render));
  if (place.view === "history") answers.push(activity.refresh(status, exactNames));
  await Promise.all(answers);
  panels.happened(events);
  group.showLastWarning(events);
}

function receive(name) {
  if (!status) return;
  if (name === "money") learn((known.money?.channels ?? []).filter(({ channel, alias }) => alias && !all.has(channel)));
  if (["money", "returns", "settings"].includes(name)) channels.earn(known.money, known.returns, heldFees());
  if (["money", "feeChanges", "settings"].includes(name)) fees.showChanges(known.feeChanges, exactNames, heldFees());
  if (name === "settings" && offersSetup) {
    offersSetup = false;
    if (settings.isFirstVisit(known.settings, status) && !location.hash) location.hash = "#/setup";
  }
  render();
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

function showConnected() {
  lostAt = null;
  const read = age(status?.balances_unix_ms);
  live(read ? `Connected; balances read ${read}` : status?.stale ? "Connected; the node is offline" : "Live", true);
}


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
    else channels.fill(told.channels, names);
    render();
    byId("rows").getBoundingClientRect();
    performance.measure("channels shown", { start: began });
    showConnected();
    aside();
  },
  changes({ fields, channels: changed, gone }) {
    Object.assign(status, fields);
    learn(changed);
    for (const channel of changed) all.set(channel.channel, channel);
    for (const id of gone) all.delete(id);
    channels.change(changed, gone);
    render();
    // A balance that has changed may have earned a fee, and a failure belongs in its list.
    if (changed.length || ["waiting", "mode", "looked_unix_ms", "failed_forwards", "height", "force_closes"].some(field => field in fields)) soon();
    showConnected();
  },
  events(told) {
    events = [...events, ...told].slice(-EVENTS_MAX);
    panels.happened(events);
    group.showLastWarning(events);
    if (told.length) soon();
  },
  beat() {
    showConnected();
  },
  lost({ message }) {
    live(`The agent is not responding: ${message}`, false);
  },
  gone(closed) {
    lostAt ??= new Date();
    live(`Connection lost at ${lostAt.toLocaleTimeString()}; reconnecting`, false);
    if (closed) setTimeout(start, 3_000);
  },
};

function locked(hasPassword, why) {
  stop();
  status = null;
  byId("desk").hidden = byId("cluster").hidden = true;
  byId("leave").hidden = byId("pause").hidden = byId("mode").hidden = true;
  byId("door").hidden = false;
  views.offer(null);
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
    const { open, password, admin } = await door();
    allow(Boolean(admin));
    if (!open) return locked(password, why || (status ? "Your session has ended." : byId("door-why").textContent));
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
const logOut = action("log_out", async () => {
  why = "";
  // The sessions can have ended although the agent reports an error.
  await leave().catch(error => { why = error.message; throw error; }).finally(start);
});
const pause = action("pause", async () =>
  outcome(await decide({ op: "set_rebalancing", enabled: false }), "Rebalancing and fee changes are paused. Forwarding is not affected."));
const testMessage = action("test_message", async () => outcome(await decide({ op: "test_message" }), "Test notification sent."));
byId("leave").addEventListener("click", logOut());
byId("pause").addEventListener("click", pause());
byId("test").addEventListener("click", testMessage());
document.addEventListener("locked", () => status && start());
document.addEventListener("changed", () => {
  returnsAt = 0;
  aside();
});
for (const select of document.querySelectorAll(".period")) {
  select.append(...PERIODS.map(value => el("option", { value }, `${value} days`)));
  select.value = days;
  select.addEventListener("change", () => {
    [days, known.returns] = [Number(select.value), null];
    sessionStorage.days = days;
    // Not on every render, which would undo a choice that is being made.
    for (const other of document.querySelectorAll(".period")) other.value = days;
    panels.changed();
  });
}
views.onChange(() => {
  channels.arrange();
  render();
  aside();
});
document.addEventListener("group-selected", () => {
  render();
  aside();
});
addEventListener("resize", render);
byId("rebalance-open").addEventListener("click", () => openRebalance({}));
byId("all").addEventListener("change", () => panels.happened(events));
async function saveCertificate() {
  const label = rings.selectedLabel();
  const told = await ask({ op: "certificate", group: label }).catch(error => panels.say(error.message));
  if (!told) return;
  const link = el("a", { href: URL.createObjectURL(new Blob([told.file])), download: `leader-${told.epoch}.txt` });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
  panels.say("Saved. `debal verify FILE` checks it on any machine.");
}
byId("group-certificate").addEventListener("click", saveCertificate);
document.addEventListener("keydown", event => {
  const typing = event.target.matches("input, select, textarea");
  if (event.key === "/" && !typing && !byId("desk").hidden) {
    event.preventDefault();
    views.go("#/channels");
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
