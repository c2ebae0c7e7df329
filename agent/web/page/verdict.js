// Presents a ring's verdict: whether it works, why, what to do, and the week's result. The agent decides and words it.

import { action } from "./actions.js";
import { order } from "./admin.js";
import { period } from "./failures.js";
import { sure } from "./panels.js";
import { canRejoin, rejoinButton } from "./rejoin.js";
import { canSet, openSetting } from "./settings.js";
import { age, ago, el, keep, number, put, sat, withCode } from "./words.js";

/**
 * @typedef {{ amount_sat: number, max_fee_sat: number }} Payment
 * @typedef {object} Week
 * @property {number} forwards
 * @property {number} earned_msat
 * @property {number} forwards_unix_ms
 * @property {import("./failures.js").Failed | null} [failed_forwards]
 * @property {number} moved_msat
 * @property {number} cost_msat
 * @property {{ unix_ms: number, amount_msat: number } | null} last_correction
 * @typedef {object} Verdict
 * @property {string} state
 * @property {string} cause
 * @property {string} title
 * @property {string} reason
 * @property {string | null} remedy
 * @property {string | null} command
 * @property {string | null} partner_message
 * @property {Payment | null} payment
 * @property {Week | null} week
 */

const MODE = "rebalancing.mode";

const modeButton = () => el("button", { type: "button", onclick: () => openSetting(MODE) }, "Choose a mode in Settings");

/** @param {string} selector */
const part = selector => /** @type {HTMLElement} */ (document.querySelector(`#ring-verdict ${selector}`));

/** @param {Week} week */
function figures({ last_correction: last, forwards, earned_msat, forwards_unix_ms, failed_forwards: failed, moved_msat, cost_msat }) {
  const asOf = age(forwards_unix_ms);
  return [
    ["Last correction", last ? ago(last.unix_ms) : "None", last ? sat(last.amount_msat) : "in 7 days"],
    ["Payments forwarded", number(forwards), asOf ? `in 7 days, as of ${asOf}` : "in 7 days"],
    ["Fees earned", sat(earned_msat), "by those payments"],
    ["Failed for lack of balance", failed ? number(failed.week) : "Unknown", failed ? period(failed) : "none are recorded"],
    ["Rebalanced", sat(moved_msat), "in 7 days"],
    [cost_msat < 0 ? "Rebalancing gain" : "Rebalancing cost", sat(Math.abs(cost_msat)), "after partners' rebates"],
  ];
}

const pay = action("balance_ring", async (/** @type {string | undefined} */ ring, /** @type {Payment} */ { amount_sat, max_fee_sat }) => {
  const what = `Send up to ${number(amount_sat)} sat around ring ${ring} and back to this node, for at most ${number(max_fee_sat)} sat in fees`;
  const question = `${what}? This manual payment counts towards the budget, but not towards the payback limit.`;
  if (!(await sure(question, "Pay"))) return null;
  const paid = await order({ op: "balance_ring", ring, amount_sat, max_fee_sat }, `${what}.`);
  return paid && (paid.moved_sat ? `Moved ${number(paid.moved_sat)} sat for ${sat(paid.fee_msat)}.` : "Nothing was sent: the ring is balanced by now.");
});

/** @param {string | undefined} ring @param {Payment | null} payment */
function showPayment(ring, payment) {
  part(".payment").hidden = !payment;
  if (!payment) return;

  put(part(".payment span"), `Or send ${number(payment.amount_sat)} sat around the ring yourself. You pay only the routing fees.`);
  put(part(".payment button"), `Balance for a fee of at most ${number(payment.max_fee_sat)} sat…`);
  part(".payment button").onclick = pay(ring, payment);
}

/**
 * Returns the title if the verdict is on the screen.
 * @param {{ group?: { ring?: string, verdict?: Verdict | null } | null, read_only?: boolean }} status
 * @param {string} view
 */
export function show({ group, read_only }, view) {
  const verdict = ["overview", "group"].includes(view) ? group?.verdict : null;
  part("").hidden = !verdict;
  if (!verdict) return null;

  const { state, cause, title, reason, remedy, command, partner_message, payment, week } = verdict;
  part("").dataset.state = state;
  put(part("h2"), title);
  keep(part(".cause"), withCode(`${reason}.`), reason);

  const advice = remedy ? [el("b", {}, "What to do: "), ...withCode(command ? `${remedy}: ` : `${remedy}.`)] : [];
  const inPage = canRejoin(group) ? rejoinButton(group) : cause === "observing" && canSet(MODE) && modeButton();
  const means = inPage || (command && el("code", {}, command));
  keep(part(".remedy"), means ? [...advice, means] : advice, `${remedy} ${command} ${Boolean(inPage)}`);
  part("details").hidden = !partner_message;
  put(part("pre"), partner_message ?? "");
  showPayment(group?.ring, read_only ? null : payment);

  const shown = week && state !== "forming" ? figures(week) : [];
  const items = shown.map(([name, value, note]) => el("div", {}, el("dt", {}, name), el("dd", {}, value, el("small", {}, note))));
  keep(part(".figures"), items, JSON.stringify(shown));
  return title;
}
