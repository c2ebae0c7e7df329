// The group: joining and leaving, rebates, the plan and the last cycle.

import { action, onSubmit, outcome } from "./actions.js";
import { administer, effectsOf, isAdmin, order } from "./admin.js";
import { decide } from "./agent.js";
import * as cycle from "./cycle.js";
import { hasList } from "./listed.js";
import { showElection, showMembers } from "./members.js";
import { sure } from "./panels.js";
import { showProposals } from "./proposals.js";
import { canRejoin } from "./rejoin.js";
import { selectedLabel, shownName } from "./rings.js";
import * as statement from "./statement.js";
import { ago, byId, capitalized, counted, el, fillTable, keep, number, put, sat, short, withCode } from "./words.js";

const part = name => byId("group").querySelector(name);
let unsettledMsat = 0;
let isListed = false;
let ring = null;
let groupName = "";
const nameOf = ({ alias, key, member }) => alias || short(key ?? member);

/** Who leads the epoch, or why nobody does. */
function leadership({ epoch, leader, leader_alias, no_leader }) {
  if (leader) return `Leader of epoch ${epoch}: ${leader_alias || short(leader)}.`;
  return no_leader ?? `Electing the leader of epoch ${epoch}.`;
}

function account(one) {
  const { net_msat, disputed_msat, oldest_unix_ms, overdue, settling } = one;
  const owed = net_msat < 0 ? `You owe ${nameOf(one)} ${sat(-net_msat)}` : `${nameOf(one)} owes you ${sat(net_msat)}`;
  const facts = [disputed_msat && `${sat(disputed_msat)} disputed`, overdue && "overdue", settling && "being paid", oldest_unix_ms && `oldest ${ago(oldest_unix_ms)}`];
  return el("li", {}, el("div", {}, owed, el("span", { class: disputed_msat || overdue ? "soft alarm" : "soft" }, facts.filter(Boolean).join(" · "))));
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

const invite = action("invite", async () => {
  const group = selectedLabel();
  const guest = ring ? " It admits a guest, which is not trusted, and whose channels are not balanced. For a full member, use Add a member instead." : "";
  const question = `Create an invitation? Anyone with it can join the group once, and then sees your offers and bucketed balances.${guest}`;
  const answer = (await sure(question, "Create")) && (await order({ op: "group_invite", group }, "Create an invitation."));
  if (!answer) return;
  const dialog = byId("invitation");
  const unreachable = answer.addresses?.length ? "" : " This node announces no address, so the two nodes must be peers already.";
  put(dialog.querySelector(".advice"), `Send this privately to one operator, who pastes it into the dashboard or into "debal group join". It expires in ${Math.round(answer.expires_in_s / 3600)} h, and requires this agent to be running.${unreachable}`);
  dialog.querySelector("textarea").value = answer.invitation;
  dialog.showModal();
  dialog.querySelector("textarea").select();
});

export const settle = action("settle_rebates", async () => {
  if (!(await sure("Bill and pay all open rebates now?", "Settle"))) return null;
  const answer = await decide({ op: "settle_rebates" });
  const open = answer.accounts.filter(one => one.unsettled).map(one => `Not settled with ${nameOf(one)}: ${one.unsettled.text}.`);
  return open.join(" ") || "All rebates are settled.";
});

/** The consequences of a membership for this node, as the agent words them. */
const terms = ({ notice }) => notice.map(({ label, text }) => [label, text]);

onSubmit("join_group", byId("join"), async ({ invitation: field }) => {
  const invitation = field.value;
  const checked = await administer({ op: "check_group", invitation });
  if (!(await sure(`Join the group ${checked.name}?`, "Join", terms(checked)))) return;
  if (!(await administer({ op: "join_group", invitation }, `Join the group ${checked.name}.`))) return;
  field.value = "";
  return `Joined ${checked.name}.`;
});
onSubmit("create_group", byId("create"), async ({ group: { value: name } }) => {
  const checked = await administer({ op: "check_group", invitation: null });
  if (!(await sure(`Create the group ${name}?`, "Create", terms(checked)))) return;
  return outcome(await administer({ op: "create_group", name }, `Create the group ${name}.`), "Created. Now invite each member.");
});

/** Leaves a group or ends its ring, after showing the consequences. */
async function depart(request, group, what) {
  const effects = await effectsOf({ op: "preview_departure", group, ends_ring: request.op === "end_ring" });
  return administer(request, [what, ...effects].join("\n"));
}

/** The caveat of a departure that nobody has heard. */
const unheard = left => (left?.members_told === 0 ? " No member has confirmed that. The others may list this node as offline until they remove it." : "");

const leave = action("leave_group", async () => {
  const debts = unsettledMsat >= 1000 ? ` Open rebates of ${sat(unsettledMsat)} are settled first; any that cannot be stay in the books.` : "";
  const toReturn = isListed ? "press Rejoin; a voter usually returns as a guest. End ring leaves for good" : "you need a new invitation";
  const group = selectedLabel();
  const left = await depart({ op: "leave_group", group }, group, `Leave the group ${groupName}. To return, ${toReturn}.${debts}`);
  return outcome(left, `Left the group.${unheard(left)}`);
});
const endRing = action("end_ring", async () => {
  const what = `End the ring ${ring}: delete its list and leave its group.`;
  const ended = await depart({ op: "end_ring", ring }, ring, what);
  return ended && `Ended the ring ${ended.ring}.${unheard(ended.left)}`;
});
byId("group-leave").addEventListener("click", leave());
byId("ring-end").addEventListener("click", endRing());
byId("invite").addEventListener("click", invite());
byId("settle").addEventListener("click", settle());
byId("invitation").addEventListener("close", () => { byId("invitation").querySelector("textarea").value = ""; });

function showPlan(plan) {
  byId("plan").hidden = !plan;
  if (!plan) return;
  const hasMarket = !plan.lends || plan.members.some(member => member.offers?.bid_sat);
  for (const place of byId("plan").querySelectorAll(":scope > :is(.market, table)")) place.hidden = !hasMarket;
  const offer = (amount, rate, bound) => (amount ? `${number(amount)} ${bound} ${number(rate)} ppm` : "–");
  fillTable(byId("plan").querySelector("table"), ["Member", "Bids, sat", "Asks, sat"], plan.members.map(({ offers, ...member }) =>
    [nameOf(member), offer(offers?.bid_sat, offers?.highest_bid_ppm, "up to"), offer(offers?.ask_sat, offers?.lowest_ask_ppm, "from")]));
  const lines = plan.cycles.map(one => `${sat(one.amount_msat)}: ${one.route.map(cycle.nameOf).join(" → ")}. ${cycle.state(one)}.`);
  if (!lines.length) lines.push(plan.planned ? "The leader has planned no cycle." : "No plan has arrived yet.");
  keep(byId("plan").querySelector(".items"), lines.map(line => el("li", {}, line)), JSON.stringify(lines));

  const loans = (plan.loans ?? []).toSorted((a, b) => b.lent_sat - a.lent_sat);
  byId("plan").querySelector(".loans").hidden = loans.length === 0;
  fillTable(byId("plan").querySelector(".loans table"), ["Member", "Channel", "Lent, sat"], loans.map(loan => [nameOf(loan), loan.channel, number(loan.lent_sat)]));
}

/** A node that waits for its group, or cannot take part in it, has only these sentences. */
function showProblems(group) {
  // The verdict above them has the same news, with a button in place of the command.
  const problems = group?.state === "waiting" && !canRejoin(group) ? [...(group.problems ?? []), ...(group.cycles?.lines ?? [])] : [];
  const items = problems.map(problem => el("li", {}, el("div", {}, ...withCode(problem.replace(/\.?$/, ".")))));
  keep(part(".problems"), items, JSON.stringify(problems));
}

/** A node that the voters have removed has no group, so only its last group event can say why. */
export function showLastWarning(events) {
  const last = events.findLast(event => ["group", "group_problem"].includes(event.kind));
  const warning = byId("alone").querySelector(".last-warning");
  put(warning, last?.kind === "group_problem" ? `Last warning, ${ago(last.at_unix_ms)}: ${last.text}` : "");
}

function showLastCycle(cycles) {
  const section = byId("last-cycle");
  const last = cycles?.findLast(one => one.route.length);
  section.hidden = !last;
  if (!last) return;
  put(section.querySelector(".outcome"), `${cycle.state(last)}, ${ago(last.unix_ms)}.`);
  keep(section.querySelector(".drawing"), [cycle.picture(last)], JSON.stringify(last));
  section.querySelector("button").onclick = () => cycle.open(last);
}

/** A node that has left its group may still have rebates to pay or collect. */
export function show({ node, group, groups, cycles, read_only, todo }, { rebates, plan, lastCycles, groupStatement, settings }) {
  const isWaiting = group?.state === "waiting";
  const label = selectedLabel();
  ring = group?.ring;
  groupName = group ? ring ?? shownName(group) : "";
  isListed = label ? Boolean(ring) : hasList(settings);
  unsettledMsat = (cycles?.owed_to_us_msat ?? 0) + (cycles?.owed_by_us_msat ?? 0);
  // A node in rings can still accept one invitation, which may also take it back into a ring.
  const canJoinBeside = isAdmin() && groups?.length > 0 && groups.every(other => other.ring);
  byId("alone").hidden = group !== null && !canJoinBeside;
  put(byId("alone-head"), group ? "Join a ring or a group" : "This node is in no group");
  byId("alone").querySelector(".own-key").hidden = !node;
  put(byId("alone").querySelector(".own-key code"), node ?? "");
  byId("ring-join").hidden = !isAdmin();
  byId("alone").querySelector(".last-warning").hidden = Boolean(group);
  byId("alone").querySelector(".commands").hidden = isAdmin();
  byId("join").hidden = !isAdmin();
  byId("create").hidden = !isAdmin() || Boolean(group);
  byId("ring-end").hidden = !ring || !isAdmin();
  // A listed node that waits usually has no group to leave yet.
  byId("group-leave").hidden = !group || !isAdmin() || (isWaiting && isListed);
  statement.show(groupStatement, Boolean(group) && !isWaiting);
  showElection(group);
  put(byId("statement-head"), label ? "Statement of all groups" : "Statement");
  showPlan(group && !isWaiting && plan?.label === label && plan);
  showLastCycle(lastCycles?.cycles?.filter(one => !label || one.group === group.id));
  const accounts = (rebates?.accounts ?? []).filter(one => one.net_msat || one.disputed_msat);
  byId("group").hidden = !group && accounts.length === 0;
  const members = group?.members ?? [];
  const online = `${members.filter(member => member.online).length} of ${counted(members.length, "member")} online.`;
  const states = { member: () => `${online} ${leadership(group)}`, joining: () => "Joining: waiting for the inviter." };
  put(byId("group-head"), groupName ? `Group: ${groupName}` : "Group");
  put(byId("members-head"), isWaiting ? "Waiting for the group" : group ? "Members" : "Rebates");
  put(part(".who"), states[group?.state]?.() ?? "");
  showProblems(group);
  byId("group-certificate").hidden = !group?.leader;
  const summary = group && !isWaiting && cycles?.summary ? capitalized(cycles.summary) : "";
  keep(part(".state"), summary ? withCode(summary) : [], summary);
  put(byId("plan").querySelector(".estimator"), group && cycles?.estimator ? record(cycles.estimator) : "");
  const votes = !read_only && members.some(member => member.me && member.role === "voter");
  showMembers(group, votes);
  showProposals(group);
  const advice = votes && todo?.find(item => item.kind === "third_voter" && (!label || item.command.endsWith(` ${label}`)));
  put(part(".advice"), advice ? `${advice.title}. ${advice.detail}.` : "");
  byId("invite").hidden = !votes;
  byId("settle").hidden = Boolean(read_only) || accounts.length === 0;
  part(".rebates").replaceChildren(...accounts.map(account));
}
