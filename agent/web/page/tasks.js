// The to-do list, ranked by the amount at stake. Every item has a button.

import { isAdmin } from "./admin.js";
import { ask } from "./agent.js";
import { standing } from "./channels.js";
import { income } from "./earnings.js";
import { openFee } from "./fees.js";
import { settle } from "./group.js";
import { changed, decide, say, sure } from "./panels.js";
import { isFirstVisit } from "./settings.js";
import { go } from "./views.js";
import { byId, capitalized, counted, el, keep, number, price, put, sat, withCode } from "./words.js";

const FIRST_ITEMS = 5;
/** The proposals of the list, as it is on the screen. */
let proposals = [];
let showsAll = false;

function cost({ about_ppm, amount_msat, cost_msat, gain_msat, price: text }) {
  if (cost_msat == null) return "";
  const about = about_ppm == null || !amount_msat ? "" : `about ${sat(Math.floor((amount_msat * about_ppm) / 1e6))} (${number(about_ppm)} ppm), `;
  const gain = gain_msat ? `; earns about ${sat(gain_msat)}` : "";
  return `Costs ${text ?? `${about}at most ${price(cost_msat)}`}${gain}`;
}

/** A rebalance puts its gain or its cost at stake, and a fee change a week of its channel's fees. */
function fromProposal(proposal, month) {
  const earned = proposal.kind === "fee" && month?.channels?.find(one => one.channel === proposal.channel);
  const stake = earned ? (income(earned) * 7) / 30 : Math.max(proposal.gain_msat ?? 0, proposal.cost_msat ?? 0);
  return { key: proposal.id, title: proposal.what, note: cost(proposal), why: proposal.why, stake };
}

function approval(proposal, month) {
  const button = (op, done) => event => decide(event.target, { op, id: proposal.id }, done);
  return { ...fromProposal(proposal, month), buttons: [["Approve", button("approve", "Approved.")], ["Decline", button("decline", "Declined.")]] };
}

/** The rebalances that a setting holds back, although they would pay. */
function heldBack(known, requests, names) {
  const whys = known.heldBack?.channels ?? [];
  const hasRules = Boolean(known.settings?.values["fees.rules"].value);
  const stakeOf = why => requests?.find(request => request.channel === why.channel.channel)?.stake_msat || ((why.needs_msat ?? 0) * (why.fees?.worth_ppm ?? 0)) / 1e6;
  const settings = label => [[label, () => go("#/settings")]];
  const together = (list, limit, label) => list.length && {
    title: `${capitalized(limit)} holds back ${list.length > 1 ? `${list.length} rebalances` : `a rebalance of ${names(list[0].channel.channel)}`}`,
    note: capitalized(list[0].explanation), stake: list.reduce((sum, why) => sum + stakeOf(why), 0), buttons: settings(label),
  };
  const feeOf = why => why.blocked_by === "not_worth" && why.next?.match(/^a fee of (\d+) ppm/)?.[1];
  // A rate far above the present one would hardly find customers, and a fee by hand would end an automatic one.
  const cheap = hasRules ? [] : whys.filter(why => feeOf(why) && feeOf(why) <= 2 * why.fees.fee_before_ppm);
  return [
    together(whys.filter(why => why.blocked_by.startsWith("budget")), "the budget", "Change budget"),
    together(whys.filter(why => /^caps\.fee_max_ppm = \d+$/.test(why.next)), "the fee limit", "Change limit"),
    ...cheap.map(why => ({
      title: `${names(why.channel.channel)} charges too little to pay for a rebalance`, note: capitalized(why.next), stake: stakeOf(why),
      buttons: [["Set fee…", () => openFee(why.channel.channel, feeOf(why))]],
    })),
  ];
}

function tasks(status, known, would, names) {
  const resume = event => decide(event.target, { op: "set_rebalancing", enabled: true }, "Rebalancing resumed.");
  const overdue = status.cycles?.overdue_msat;
  const isNew = isFirstVisit(known.settings);
  const list = [
    status.rebalancing === false && { title: "Resume rebalancing", note: "During the pause, fees still change by your rules", stake: Infinity, buttons: [["Resume", resume]] },
    isNew && { title: "Choose the mode, the budget and the fees", note: "Three steps", stake: Infinity, buttons: [["Set up", () => go("#/setup")]] },
    ...proposals.map(proposal => approval(proposal, known.month)),
    isAdmin() && !isNew && would.length && {
      title: `The mode holds back ${counted(would.length, "proposal")}`, stake: would.reduce((sum, one) => sum + one.stake, 0), buttons: [["Change mode", () => go("#/settings")]],
    },
    ...(isAdmin() ? heldBack(known, status.requests, names) : []),
    overdue && { title: "Rebates are overdue", stake: overdue, buttons: [["Settle…", settle]] },
  ];
  return status.read_only ? [] : list.filter(Boolean).sort(byStake);
}

const byStake = (a, b) => (a.stake === b.stake ? 0 : b.stake - a.stake);

function item({ title, note, why, stake, buttons = [] }) {
  const amount = stake >= 1000 && stake < Infinity ? el("span", { class: "stake" }, `${sat(stake)} at stake`) : null;
  const head = [el("b", {}, title), el("span", { class: "soft" }, note ?? "")];
  const text = why ? el("details", {}, el("summary", {}, ...head), el("p", { class: "soft" }, why)) : el("div", {}, ...head);
  const controls = buttons.map(([label, onclick], index) => el("button", { type: "button", class: index === 0 && "main", "aria-label": `${label}: ${title}`, onclick }, label));
  return el("li", {}, text, controls.length ? el("p", { class: "buttons" }, ...controls, amount) : null);
}

function fold() {
  const items = [...byId("todo").children];
  items.forEach((one, index) => { one.hidden = !showsAll && index >= FIRST_ITEMS; });
  byId("todo-all").hidden = items.length <= FIRST_ITEMS;
  put(byId("todo-all"), showsAll ? `Show the first ${FIRST_ITEMS}` : `Show all ${items.length}`);
}

function headline(status, count, channels) {
  if (count) return `${counted(count, "thing")} to do`;
  if (!channels.length) return status.trouble ? "Waiting for the Lightning node" : "No channels yet";
  return `Nothing to do: ${number(channels.filter(channel => !standing(channel)).length)} of ${counted(channels.length, "channel")} active`;
}

export function show(status, known, channels, names) {
  proposals = known.approvals?.approvals ?? [];
  const would = (known.approvals?.would ?? []).map(proposal => fromProposal(proposal, known.month)).sort(byStake);
  const list = tasks(status, known, would, names);
  put(byId("verdict"), `${status.rebalancing === false ? "Rebalancing is paused. " : ""}${headline(status, list.length, [...channels.values()])}`);
  keep(byId("todo"), list.map(item), JSON.stringify(list.map(({ key, title, note, stake }) => [key, title, note, sat(stake)])));
  fold();
  byId("approve-all").hidden = proposals.length < 2;
  byId("would").hidden = would.length === 0;
  const reason = known.approvals?.cycles_run ? "Only the group's cycles run; these proposals are not executed." : "In observe mode none is executed.";
  const advice = isAdmin() ? reason : `${reason} \`debal set rebalancing.mode suggest\` lets you approve them.`;
  keep(byId("would-why"), withCode(advice), advice);
  keep(byId("would").querySelector(".items"), would.map(item), JSON.stringify(would));
}

byId("todo-all").addEventListener("click", () => {
  showsAll = !showsAll;
  fold();
});
byId("approve-all").addEventListener("click", async event => {
  // Only what the operator was shown: a proposal that arrives meanwhile is not in this list.
  const all = proposals;
  showsAll = true;
  fold();
  const fees = all.filter(one => one.kind === "fee").length;
  const most = all.reduce((sum, one) => sum + (one.cost_msat ?? 0), 0);
  const parts = [all.length > fees && `${counted(all.length - fees, "rebalance")} for at most ${price(most)}`, fees && counted(fees, "fee change")];
  if (!(await sure(`Approve ${parts.filter(Boolean).join(", and ")}?`, "Approve all"))) return;
  event.target.disabled = true;
  const errors = [];
  for (const { id } of all) await ask({ op: "approve", id }).catch(error => errors.push(error.message));
  event.target.disabled = false;
  say(errors.length ? `Approved ${all.length - errors.length} of ${all.length}: ${errors[0]}` : `Approved ${all.length}.`);
  changed();
});
