// The group: members, leader, what its cycles saved, rebates, and the operator's actions.

import { ask } from "./agent.js";
import { say, sure } from "./panels.js";
import { ago, byId, counted, el, keep, put, sat, short } from "./words.js";

const part = name => byId("group").querySelector(name);
const nameOf = ({ alias, key, member }) => alias || short(key ?? member);

/** Who leads the epoch, or why nobody does. */
function leadership({ epoch, leader, leader_alias, no_leader }) {
  if (leader) return `Leader of epoch ${epoch}: ${leader_alias || short(leader)}.`;
  return no_leader ?? `Electing the leader of epoch ${epoch}.`;
}

/** What needs the operator's attention, as sentences. */
export function problems({ group, cycles }) {
  return [
    ...(group?.problems ?? []),
    group?.no_leader,
    cycles?.failure,
    cycles?.overdue_msat && `Rebates of ${sat(cycles.overdue_msat)} are overdue`,
    cycles?.disputed_msat && `Rebates of ${sat(cycles.disputed_msat)} are disputed`,
  ].filter(Boolean);
}

function account(one) {
  const { net_msat, disputed_msat, oldest_unix_ms, overdue, settling } = one;
  const owed = net_msat < 0 ? `You owe ${nameOf(one)} ${sat(-net_msat)}` : `${nameOf(one)} owes you ${sat(net_msat)}`;
  const facts = [disputed_msat && `${sat(disputed_msat)} disputed`, overdue && "overdue", settling && "being paid", oldest_unix_ms && `oldest ${ago(oldest_unix_ms)}`];
  return el("li", {}, el("div", {}, owed, el("span", { class: disputed_msat || overdue ? "soft alarm" : "soft" }, facts.filter(Boolean).join(" · "))));
}

function sums({ committed, moved_msat, cost_msat, saved_msat, without_quote, since_unix_ms }) {
  if (!committed) return "";
  const cost = cost_msat < 0 ? `earned ${sat(-cost_msat)}` : `cost ${sat(cost_msat)}`;
  const saved = saved_msat < 0 ? `${sat(-saved_msat)} more` : `${sat(saved_msat)} less`;
  const since = since_unix_ms ? ` since ${new Date(since_unix_ms).toISOString().slice(0, 10)}` : "";
  const moved = `${counted(committed, "cycle")}${since} moved ${sat(moved_msat)} and ${cost} after rebates`;
  if (without_quote === committed) return `${moved}. There was no quote without the group to compare with.`;
  const unknown = without_quote ? ` ${without_quote} had no quote to compare with.` : "";
  return `${moved}: ${saved} than the best quotes without the group.${unknown}`;
}

const RESULTS_TO_JUDGE = 30;

/** How well the GNN has predicted this node's attempts, as `debal status` says it. */
function record({ results, model_loss, bounds_loss, rule_loss, model_in_use, rule_in_use }) {
  const fallback = rule_in_use ? "The rule that the dearer side is empty" : "A fixed prior";
  const inUse = model_in_use ? "The GNN scores routes." : `${fallback} scores routes in place of the GNN.`;
  if (!results) return `${inUse} This node has not yet tried a hop with an uncertain result.`;
  const [model, fixed, rule] = [model_loss, bounds_loss, rule_loss].map(loss => Math.round(100 * Math.exp(-loss)));
  const byRule = rule_loss === undefined ? "" : `, the rule that the dearer side is empty ${rule} %`;
  const doubt = results < RESULTS_TO_JUDGE ? " That is too few to judge." : "";
  return `${inUse} Over ${counted(results, "uncertain hop")} of this node, the GNN typically gave the actual result ${model} %${byRule}, and a fixed prior ${fixed} %; a coin toss gives 50 %.${doubt}`;
}

/** Sends an order once the operator has confirmed it; the answer, or null. */
async function order(button, question, yes, request) {
  if (!(await sure(question, yes))) return null;
  button.disabled = true;
  const answer = await ask(request).catch(error => say(error.message));
  if (answer === null) say("This agent does not support that.");
  button.disabled = false;
  document.dispatchEvent(new Event("changed"));
  return answer ?? null;
}

async function invite({ target }) {
  const question = "Create an invitation? Anyone with it can join the group once, and then sees your offers and bucketed balances.";
  const answer = await order(target, question, "Create", { op: "group_invite" });
  if (!answer) return;
  const dialog = byId("invitation");
  const unreachable = answer.addresses?.length ? "" : " This node announces no address, so the two nodes must be peers already.";
  put(dialog.querySelector(".advice"), `Send this privately to one operator, who runs "debal group join INVITATION". It expires in ${Math.round(answer.expires_in_s / 3600)} h, and requires this agent to be running.${unreachable}`);
  dialog.querySelector("textarea").value = answer.invitation;
  dialog.showModal();
  dialog.querySelector("textarea").select();
}

async function settle({ target }) {
  const answer = await order(target, "Bill and pay all open rebates now?", "Settle", { op: "settle_rebates" });
  if (!answer) return;
  const open = answer.accounts.filter(one => one.unsettled).map(one => `Not settled with ${nameOf(one)}: ${one.unsettled.text}.`);
  say(open.join(" ") || "All rebates are settled.");
}

function guest(member) {
  const name = nameOf(member);
  const promote = async ({ target }) => {
    const answer = await order(target, `Vote to make ${name} (${member.key}) a voter?`, "Vote", { op: "group_promote", member: member.key });
    if (answer) say(answer.role === "voter" ? `${name} is now a voter.` : `Voted: ${answer.promotion_votes} of the ${answer.majority} votes needed.`);
  };
  return el("li", {}, el("div", {}, `${name} is a guest`), el("button", { type: "button", "aria-label": `Promote ${name}`, onclick: promote }, "Promote…"));
}

byId("invite").addEventListener("click", invite);
byId("settle").addEventListener("click", settle);
byId("invitation").addEventListener("close", () => { byId("invitation").querySelector("textarea").value = ""; });

/** A node that has left its group may still have rebates to pay or collect. */
export function show({ group, cycles, read_only }, rebates) {
  const accounts = (rebates?.accounts ?? []).filter(one => one.net_msat || one.disputed_msat);
  byId("group").hidden = !group && accounts.length === 0;
  const members = group?.members ?? [];
  const online = `${members.filter(member => member.online).length} of ${counted(members.length, "member")} online.`;
  const states = { member: () => `${online} ${leadership(group)}`, joining: () => "Joining: waiting for the inviter." };
  put(byId("group-head"), group ? `Group${group.name ? `: ${group.name}` : ""}` : "Rebates");
  put(part(".who"), states[group?.state]?.() ?? group?.problems?.join(" ") ?? "");
  byId("group-certificate").hidden = !group?.leader;
  // The page has a place for everything that the agent's advice names a command for.
  const state = cycles?.state?.replace(/; see `debal .*`$/, "");
  put(part(".state"), group && state ? state[0].toUpperCase() + state.slice(1) : "");
  part(".chips").replaceChildren(...members.map(member =>
    el("li", { class: member.online ? "" : "offline", title: `${member.role} ${member.key}` }, nameOf(member), member.online ? null : " (offline)")));
  put(part(".sums"), sums(cycles ?? {}));
  put(part(".estimator"), group && cycles?.estimator ? record(cycles.estimator) : "");
  const votes = !read_only && members.some(member => member.me && member.role === "voter");
  const guests = members.filter(member => votes && member.role === "guest");
  keep(part(".guests"), guests.map(guest), JSON.stringify(guests.map(({ key, alias }) => [key, alias])));
  byId("invite").hidden = !votes;
  byId("settle").hidden = Boolean(read_only) || accounts.length === 0;
  part(".rebates").replaceChildren(...accounts.map(account));
}
