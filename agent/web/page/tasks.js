// Presents the agent's to-do list. The agent chooses, words and ranks the items; a remedy selects the buttons.

import { action, outcome } from "./actions.js";
import { isAdmin, order } from "./admin.js";
import { decide } from "./agent.js";
import { standing } from "./channels.js";
import { openFee } from "./fees.js";
import { settle } from "./group.js";
import { say, sure } from "./panels.js";
import { changeRing } from "./proposals.js";
import { canRejoin, rejoinButton } from "./rejoin.js";
import { select } from "./rings.js";
import { canSet, openSetting } from "./settings.js";
import { go } from "./views.js";
import { byId, counted, el, keep, number, price, put, withCode } from "./words.js";

const FIRST_ITEMS = 5;
const APPROVALS = ["approve_rebalance", "approve_fee"];
/** The proposals of the list, as it is on the screen. */
let proposals = [];
let showsAll = false;

const isAlert = item => item.priority === "alert";

/** For this long after a list has changed, a click may have been meant for the item that was there. */
const SETTLE_MS = 1_000;
let movedAt = -Infinity;

/** Runs `send` only if the item has been at its place long enough to be the one that was meant. */
const deliberately = send => event => {
  if (event.isTrusted && performance.now() - movedAt < SETTLE_MS) return say("The list has just changed. Check the item, and press again.");
  send(event);
};

const approve = action("approve", async id => {
  const answer = await decide({ op: "approve", id });
  return outcome(answer, answer.waits ? "Approved." : "Approved. The result appears among the events.");
});
const approveDebt = action("approve_debt", async (id, title) =>
  outcome(await order({ op: "approve", id }, `${title}. This payment is outside the budget.`), "Approved."));
const decline = action("decline", async (id, done) => outcome(await decide({ op: "decline", id }), done));
const resume = action("resume", async () => outcome(await decide({ op: "set_rebalancing", enabled: true }), "Rebalancing resumed."));

/** The clipboard needs HTTPS, which a node on the local network often lacks. */
async function copyCommand({ target }) {
  const code = target.closest("li").querySelector(".command");
  getSelection().selectAllChildren(code);
  try {
    await navigator.clipboard.writeText(code.textContent);
    say("Copied.");
  } catch {
    say(document.execCommand("copy") ? "Copied." : "The command is selected; copy it.");
  }
}

/** Shows the group that an item's command would act on. */
function showGroup(command) {
  const label = command?.split(" --group ")[1];
  if (label) select(label);
  go("#/group");
}

/** The buttons that carry an item's remedy out in this page, as pairs of a label and its handler. */
function remedies({ id, title, kind, peer, remedy, command }) {
  switch (remedy.action) {
    case "approve_rebalance":
    case "approve_fee":
      return [["Approve", approve(id)], ["Decline", decline(id, "Declined.")]];
    case "approve_rebates":
      return [["Approve", approveDebt(id, title)], ["Decline", decline(id, "Declined.")]];
    case "approve_swap_retry":
      return [["Approve", approve(id)]];
    case "withdraw":
      return [["Withdraw", decline(id, "Withdrawn.")]];
    case "resume":
      return [["Resume", resume()]];
    case "change_setting":
      if (!canSet(remedy.key)) return [];
      return [kind === "setup" ? ["Set up", () => go("#/setup")] : ["Change…", () => openSetting(remedy.key)]];
    case "set_fee":
      return isAdmin() ? [["Set fee…", () => openFee(peer.channel, remedy.fee_ppm)]] : [];
    case "settle_rebates":
      return [["Settle…", settle()]];
    case "change_ring": {
      if (!isAdmin()) return [];
      const answer = change => changeRing(remedy.ring, change, remedy.key);
      return kind === "ring_proposal" ? [["Accept…", answer(remedy.change)], ["Decline…", answer("decline")]] : [["Remove…", answer(remedy.change)]];
    }
    case "promote_guest":
      return [["Choose a guest", () => showGroup(command)]];
    case "trust_member":
      return isAdmin() ? [["Show members", () => showGroup(command)]] : [];
    default:
      return [];
  }
}

const peerLink = peer => el("a", { class: "peer", href: `#/channels/${peer.channel}` }, `${peer.alias} ›`);

function row(item, index, list) {
  const { id, title, detail, reason, peer } = item;
  const direct = remedies(item);
  const command = direct.length === 0 && item.command;
  const buttons = [
    ...direct,
    command && ["Copy", copyCommand],
    item.dismissible && ["Dismiss", decline(id, "Hidden for 30 days.")],
  ].filter(Boolean);
  const controls = buttons.map(([label, onclick], place) =>
    el("button", { type: "button", class: place === 0 && direct.length > 0 && label !== "Withdraw" && "main", "aria-label": `${label}: ${title}`, onclick: deliberately(onclick) }, label));
  const head = [el("b", {}, title), el("span", { class: "soft" }, detail)];
  const continues = Boolean(peer) && list[index - 1]?.peer?.key === peer.key;
  return el("li", { "data-id": id, "data-remedy": item.remedy.action, class: `${item.priority}${continues ? " same-peer" : ""}` },
    reason ? el("details", {}, el("summary", {}, ...head), el("p", { class: "soft" }, ...withCode(reason))) : el("div", {}, ...head),
    command ? el("code", { class: "command" }, command) : null,
    el("p", { class: "buttons" }, ...controls, peer && peerLink(peer)));
}

/** A changed stake alone must not rebuild a list under a finger. */
function fill(place, items) {
  const mark = items.map(item => [item.id, item.title, item.detail, item.command, remedies(item).length]);
  const isReplaced = ({ dataset }, index) => items[index] && (items[index].id !== dataset.id || items[index].remedy.action !== dataset.remedy);
  if ([...place.children].some(isReplaced)) movedAt = performance.now();
  keep(place, items.map(row), JSON.stringify(mark));
}

function fold() {
  const items = [...byId("todo").children];
  items.forEach((one, index) => { one.hidden = !showsAll && index >= FIRST_ITEMS; });
  byId("todo-all").hidden = items.length <= FIRST_ITEMS;
  put(byId("todo-all"), showsAll ? `Show the first ${FIRST_ITEMS}` : `Show all ${items.length}`);
}

function headline(status, count, channels) {
  if (count) return `${counted(count, "thing")} to do`;
  if (!channels.length) return status.trouble || status.looked_unix_ms === null ? "Waiting for the Lightning node" : "No channels yet";
  if (status.todo?.some(isAlert) || status.groups?.some(group => group.verdict?.remedy)) return "Nothing else to do";
  return `Nothing to do: ${number(channels.filter(channel => !standing(channel)).length)} of ${counted(channels.length, "channel")} active`;
}

const tasksOf = status => (status.read_only ? [] : (status.todo ?? []).filter(item => !isAlert(item)));

/** The alerts stand above every view. The verdict with `shownTitle` has its own card. */
export function showAlerts(status, shownTitle) {
  const items = (status.todo ?? []).filter(item => isAlert(item) && item.title !== shownTitle);
  const alert = ({ id, title, detail, peer }) => {
    const withdrawn = status.groups?.find(group => canRejoin(group) && group.problems?.includes(detail));
    const content = withdrawn ? [`: ${withdrawn.verdict.reason}. `, rejoinButton(withdrawn)] : withCode(detail ? `: ${detail} ` : " ");
    return el("li", { "data-id": id }, el("b", {}, title), ...content, peer && peerLink(peer));
  };
  keep(byId("alerts"), items.map(alert), JSON.stringify(items));
}

/** The items about one channel, in its view. */
export function showOfChannel(status, id) {
  fill(byId("peer-todo"), tasksOf(status).filter(item => item.peer?.channel === id));
}

export function show(status, channels) {
  const list = tasksOf(status);
  const observed = status.observed ?? [];
  proposals = list.filter(item => APPROVALS.includes(item.remedy.action));
  document.title = `${status.alias || "DEBAL"}${proposals.length ? ` (${proposals.length})` : ""}`;
  put(byId("verdict"), `${status.rebalancing === false ? "Rebalancing is paused. " : ""}${headline(status, list.length, [...channels.values()])}`);
  fill(byId("todo"), list);
  fold();
  byId("approve-all").hidden = proposals.length < 2;
  byId("would").hidden = observed.length === 0;
  put(byId("would-why"), "In observe mode none is executed.");
  fill(byId("would").querySelector(".items"), observed);
}

byId("todo-all").addEventListener("click", () => {
  showsAll = !showsAll;
  fold();
});
const approveAll = action("approve_all", async () => {
  // Only what the operator was shown: a proposal that arrives meanwhile is not in this list.
  const all = proposals;
  showsAll = true;
  fold();
  const fees = all.filter(item => item.kind === "fee_change").length;
  const most = all.reduce((sum, item) => sum + (item.remedy.max_cost_msat ?? 0), 0);
  const parts = [all.length > fees && `${counted(all.length - fees, "rebalance")} for at most ${price(most)}`, fees && counted(fees, "fee change")];
  if (!(await sure(`Approve ${parts.filter(Boolean).join(", and ")}?`, "Approve all"))) return null;
  const [answers, errors] = [[], []];
  for (const { id } of all) await decide({ op: "approve", id }).then(answer => answers.push(answer), error => errors.push(error));
  const error = errors.find(({ kind }) => kind === "unknown") ?? errors[0];
  if (error && (error.kind === "unknown" || answers.length === 0)) throw error;
  return outcome(answers[0], error ? `Approved ${answers.length} of ${all.length}: ${error.message}.` : `Approved ${all.length}.`);
});
byId("approve-all").addEventListener("click", approveAll());
