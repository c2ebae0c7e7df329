// The group: members, leader, what its cycles saved, and rebates.

import { ago, byId, counted, el, put, sat, short } from "./words.js";

const part = name => byId("group").querySelector(name);
const nameOf = ({ alias, node, member }) => alias || short(node ?? member);

/** What needs the operator's attention, as sentences. */
export function problems({ group, cycles }) {
  const offline = (group?.members ?? []).filter(member => !member.online);
  return [
    group?.no_leader && offline.length && `The group has no leader: ${group.no_leader}`,
    cycles?.disputed_msat && `Rebates of ${sat(cycles.disputed_msat)} are disputed`,
  ].filter(Boolean);
}

function account(one) {
  const { net_msat, disputed_msat, oldest_unix_ms, overdue, settling } = one;
  const owed = net_msat < 0 ? `You owe ${nameOf(one)} ${sat(-net_msat)}` : `${nameOf(one)} owes you ${sat(net_msat)}`;
  const facts = [disputed_msat && `${sat(disputed_msat)} disputed`, overdue && "overdue", settling && "being paid", oldest_unix_ms && `oldest ${ago(oldest_unix_ms)}`];
  return el("li", {}, el("div", {}, owed, el("span", { class: disputed_msat || overdue ? "soft alarm" : "soft" }, facts.filter(Boolean).join(" · "))));
}

function sums({ committed, moved_msat, cost_msat, saved_msat }) {
  if (!committed) return "";
  const cost = cost_msat < 0 ? `earned ${sat(-cost_msat)}` : `cost ${sat(cost_msat)}`;
  const saved = saved_msat < 0 ? `${sat(-saved_msat)} more` : `${sat(saved_msat)} less`;
  return `${counted(committed, "cycle")} moved ${sat(moved_msat)} and ${cost} after rebates: ${saved} than the best quotes without the group.`;
}

/** A node that has left its group may still have rebates to pay or collect. */
export function show({ group, cycles }, rebates) {
  const accounts = (rebates?.accounts ?? []).filter(one => one.net_msat || one.disputed_msat);
  byId("group").hidden = !group && accounts.length === 0;
  const members = group?.members ?? [];
  const leader = members.find(member => member.node === group.leader);
  const online = `${members.filter(member => member.online).length} of ${counted(members.length, "member")} online.`;
  const leads = group?.leader ? `Leader of epoch ${group.epoch}: ${leader ? nameOf(leader) : short(group.leader)}.` : `No leader: ${group?.no_leader ?? "election in progress"}.`;
  put(byId("group-head"), group ? `Group ${group.name}` : "Rebates");
  put(part(".who"), group ? `${online} ${leads}` : "");
  put(part(".state"), group && cycles?.state ? cycles.state[0].toUpperCase() + cycles.state.slice(1) : "");
  part(".chips").replaceChildren(...members.map(member =>
    el("li", { class: member.online ? "" : "offline", title: member.node }, nameOf(member), member.online ? null : " (offline)")));
  put(part(".sums"), sums(cycles ?? {}));
  part(".rebates").replaceChildren(...accounts.map(account));
}
