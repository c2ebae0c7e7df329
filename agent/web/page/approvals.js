// Proposals: those that await approval, and those that observe mode only shows.

import { ask } from "./agent.js";
import { decide, say, sure } from "./panels.js";
import { byId, counted, el, keep, number, price, sat } from "./words.js";

/** The list as it is on the screen, and what to call when it has changed. */
let shown = [];
let refresh = () => {};

function cost({ about_ppm, amount_msat, cost_msat, gain_msat, price: text }) {
  if (cost_msat == null) return "";
  const about = about_ppm == null || !amount_msat ? "" : `about ${sat(Math.floor((amount_msat * about_ppm) / 1e6))} (${number(about_ppm)} ppm), `;
  const gain = gain_msat ? `; earns about ${sat(gain_msat)}` : "";
  return `Costs ${text ?? `${about}at most ${price(cost_msat)}`}${gain}`;
}

function item(proposal, buttons) {
  const { what, why } = proposal;
  const head = [el("b", {}, what), el("span", { class: "soft" }, cost(proposal))];
  const text = why ? el("details", {}, el("summary", {}, ...head), el("p", { class: "soft" }, why)) : el("div", {}, ...head);
  return el("li", {}, text, buttons);
}

function buttons({ id, what }) {
  const button = (op, label, done, style) => el("button", {
    type: "button", class: style, "aria-label": `${label}: ${what}`,
    onclick: event => decide(event.target, { op, id }, done).then(refresh),
  }, label);
  return el("p", { class: "buttons" }, button("approve", "Approve", "Approved.", "main"), button("decline", "Decline", "Declined."));
}

/** Shows both lists and returns the number that await approval. */
export function show(answer, onChange) {
  const would = answer?.would ?? [];
  [shown, refresh] = [answer?.approvals ?? [], onChange];
  byId("approvals").hidden = shown.length === 0;
  byId("approve-all").hidden = shown.length < 2;
  byId("would").hidden = would.length === 0;
  byId("would-why").textContent = answer?.cycles_run ? "Only the group's cycles run; these proposals are not executed." : "In observe mode none is executed.";
  keep(byId("approvals").querySelector(".items"), shown.map(one => item(one, buttons(one))), JSON.stringify(shown.map(({ id }) => id)));
  keep(byId("would").querySelector(".items"), would.map(one => item(one, null)), JSON.stringify(would));
  return shown.length;
}

byId("approve-all").addEventListener("click", async event => {
  // Only what the operator was shown: a proposal that arrives meanwhile is not in this list.
  const all = shown;
  const fees = all.filter(one => one.kind === "fee").length;
  const most = all.reduce((sum, one) => sum + (one.cost_msat ?? 0), 0);
  const parts = [all.length > fees && `${counted(all.length - fees, "rebalance")} for at most ${price(most)}`, fees && counted(fees, "fee change")];
  if (!(await sure(`Approve ${parts.filter(Boolean).join(", and ")}?`, "Approve all"))) return;
  event.target.disabled = true;
  const errors = [];
  for (const { id } of all) await ask({ op: "approve", id }).catch(error => errors.push(error.message));
  event.target.disabled = false;
  say(errors.length ? `Approved ${all.length - errors.length} of ${all.length}: ${errors[0]}` : `Approved ${all.length}.`);
  refresh();
});
