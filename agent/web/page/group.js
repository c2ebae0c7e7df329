// The group: members, leader, what its cycles saved, and rebates.

import { ago, byId, counted, el, put, sat, short } from "./words.js";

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

function sums({ committed, moved_msat, cost_msat, saved_msat, without_quote }) {
  if (!committed) return "";
  const cost = cost_msat < 0 ? `earned ${sat(-cost_msat)}` : `cost ${sat(cost_msat)}`;
  const saved = saved_msat < 0 ? `${sat(-saved_msat)} more` : `${sat(saved_msat)} less`;
  const moved = `${counted(committed, "cycle")} moved ${sat(moved_msat)} and ${cost} after rebates`;
  if (without_quote === committed) return `${moved}. There was no quote without the group to compare with.`;
  const unknown = without_quote ? ` ${without_quote} had no quote to compare with.` : "";
  return `${moved}: ${saved} than the best quotes without the group.${unknown}`;
}

const RESULTS_TO_JUDGE = 30;

/** How well the GNN has predicted this node's attempts, as `debal status` says it. */
function record({ results, model_loss, bounds_loss, model_in_use }) {
  const inUse = model_in_use ? "The GNN scores routes." : "Plain bounds score routes in place of the GNN.";
  if (!results) return `${inUse} This node has not yet tried a hop with an uncertain result.`;
  const [model, bounds] = [model_loss, bounds_loss].map(loss => Math.round(100 * Math.exp(-loss)));
  const doubt = results < RESULTS_TO_JUDGE ? " That is too few to judge." : "";
  return `${inUse} Over ${counted(results, "uncertain hop")} of this node, the GNN typically gave the actual result ${model} %, and plain bounds ${bounds} %; a coin toss gives 50 %.${doubt}`;
}

/** A node that has left its group may still have rebates to pay or collect. */
export function show({ group, cycles }, rebates) {
  const accounts = (rebates?.accounts ?? []).filter(one => one.net_msat || one.disputed_msat);
  byId("group").hidden = !group && accounts.length === 0;
  const members = group?.members ?? [];
  const online = `${members.filter(member => member.online).length} of ${counted(members.length, "member")} online.`;
  const states = { member: () => `${online} ${leadership(group)}`, joining: () => "Joining: waiting for the inviter." };
  put(byId("group-head"), group ? `Group${group.name ? `: ${group.name}` : ""}` : "Rebates");
  put(part(".who"), states[group?.state]?.() ?? group?.problems?.join(" ") ?? "");
  byId("group-certificate").hidden = !group?.leader;
  put(part(".state"), group && cycles?.state ? cycles.state[0].toUpperCase() + cycles.state.slice(1) : "");
  part(".chips").replaceChildren(...members.map(member =>
    el("li", { class: member.online ? "" : "offline", title: `${member.role} ${member.key}` }, nameOf(member), member.online ? null : " (offline)")));
  put(part(".sums"), sums(cycles ?? {}));
  put(part(".estimator"), group && cycles?.estimator ? record(cycles.estimator) : "");
  part(".rebates").replaceChildren(...accounts.map(account));
}
