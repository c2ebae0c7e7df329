// One channel: the agent's reasoning, the operator's actions, and its balance, fee rate and sales over time.

import { tryAsk } from "./agent.js";
import { standing } from "./channels.js";
import { chart, dayName } from "./chart.js";
import { costs, income } from "./earnings.js";
import { failedText, limitText } from "./failures.js";
import { age, byId, capitalized, el, keep, localPercent, number, percent, ppm, put, sat, span, spaced } from "./words.js";

const part = name => byId("channel").querySelector(name);
/** The answers for the channel that was loaded last. */
let loaded = {};

const times = list => list.map(time => (time == null ? "over a week" : span(time))).join(" / ");

const earnings = earned => ["Earned in the period", `${sat(income(earned))}; spent ${sat(costs(earned))}`];

/** Everything that is known of a channel, as pairs. */
function facts(channel, why, earned) {
  const { fees, own } = why;
  const forecast = channel.kept_by_ring ? null : why.forecast;
  const pairs = [
    ["Local balance", `${sat(channel.local_msat)} (${localPercent(channel)} %)`],
    ["Capacity", sat(channel.capacity_msat)],
    earned && earnings(earned),
    channel.target_msat != null && ["Target", `${sat(channel.target_msat)} (${percent(channel.target_msat, channel.capacity_msat)} %)`],
    why.learned_fee ? ["Fee rule", capitalized(why.learned_fee)] : channel.fee_rule && ["Fee rule", `[${channel.fee_rule}]`],
    channel.fee_ppm != null && ["Our fee", `${ppm(channel.fee_ppm)} + ${number(channel.base_fee_msat)} msat`],
    channel.peer_fee_ppm != null && ["Peer's fee", `${ppm(channel.peer_fee_ppm)} + ${number(channel.peer_base_fee_msat)} msat`],
    channel.splice && ["Splice", channel.splice.incoming_msat > 0 ? `Pending; it will add ${sat(channel.splice.incoming_msat)} of local balance` : "Pending; the capacity and the balance allow for it"],
    channel.limit && ["Our max_htlc", limitText(channel.limit)],
    ["Failed for lack of balance", failedText(channel.failed_forwards)],
    channel.locked_msat > 0 && ["In flight", sat(channel.locked_msat)],
    forecast?.depletion_s?.[0] != null && ["Depleted in (10 / 50 / 90 %)", times(forecast.depletion_s)],
    forecast?.saturation_s?.[0] != null && ["Full in (10 / 50 / 90 %)", times(forecast.saturation_s)],
    why.blocked_by && why.blocked_by !== "none" && !why.reason && ["Blocked by", spaced(why.blocked_by)],
    why.bid && ["Group", why.bid.text],
    why.next && !["approval", "paused"].includes(why.reason) && ["Next step", why.next],
    fees && fees.fee_before_ppm !== fees.fee_after_ppm && ["Our fee rate after a rebalance", ppm(fees.fee_after_ppm)],
    fees && (fees.worth_ppm || !why.reason) && ["A rebalance earns", `up to ${ppm(fees.worth_ppm)}`],
    fees && ["Demand per day", `${sat(fees.demand_out_msat_per_day)} out, ${sat(fees.demand_in_msat_per_day)} in`],
    (own?.sent_sat_per_day || own?.received_sat_per_day) && ["Own payments per day", `${number(own.sent_sat_per_day)} sat sent, ${number(own.received_sat_per_day)} sat received`],
    own?.reserved_send_sat && ["Kept for payments", `up to ${number(own.reserved_send_sat)} sat of local balance`],
    own?.reserved_receive_sat && ["Kept for receipts", `up to ${number(own.reserved_receive_sat)} sat of inbound capacity`],
  ];
  return [...pairs.filter(Boolean), ["Peer", channel.peer]];
}

function charts(steps, channel, width) {
  const hours = (steps[1]?.at_unix_ms - steps[0].at_unix_ms) / 3_600_000;
  const each = hours > 24 ? "per week" : hours < 24 ? `per ${hours} hours` : "per day";
  const one = (heading, options, value, text) => [el("h2", {}, heading), chart({
    ...options, width, height: 150, label: heading,
    points: steps.map(step => ({ at: step.at_unix_ms, value: value(step), below: options.below?.(step), title: `${dayName(step.at_unix_ms)}: ${text(step)}` })),
  })];
  return [
    ...one("Local balance, % of the capacity", { kind: "area", top: 100 }, step => (100 * step.local_msat) / channel.capacity_msat, step => sat(step.local_msat)),
    ...one("Fee rate, ppm", { kind: "line" }, step => step.fee_ppm, step => (step.fee_ppm == null ? "unknown" : ppm(step.fee_ppm))),
    ...one(`Forwarded out, sat ${each}`, { kind: "bars" }, step => step.sold_msat / 1000, step => `${sat(step.sold_msat)} for ${sat(step.earned_msat)}`),
    ...(steps.some(step => step.sent_msat || step.received_msat)
      ? one(`Own payments received (up) and sent (down), sat ${each}`, { kind: "bars", below: step => step.sent_msat / 1000 },
        step => step.received_msat / 1000, step => `received ${sat(step.received_msat)}, sent ${sat(step.sent_msat)}`)
      : []),
    el("p", { class: "soft" }, "Earlier balances are worked out backwards from the recorded transfers."),
  ];
}

export async function load(id, days) {
  const [why, timeline] = await Promise.all([tryAsk({ op: "why", channel: id }), tryAsk({ op: "channel_timeline", channel: id, days })]);
  loaded = { id, why, steps: timeline?.steps };
}

/** `actions` are pairs of a button's label and its handler. `channel` is absent if it is not open. */
export function show(id, channel, { name, actions, earned, forceClose }) {
  const { why, steps } = loaded.id === id && channel ? loaded : {};
  keep(part("h1"), [name || "No such channel", " ", el("small", {}, [id, channel ? standing(channel) : name && "closed"].filter(Boolean).join(" · "))], JSON.stringify([id, name, channel ? standing(channel) : "closed"]));
  const decided = age(why?.looked_unix_ms);
  put(part(".reason"), `${forceClose?.text ?? why?.request?.text ?? capitalized(why?.explanation ?? "")}${decided && ` (as of ${decided})`}`);
  keep(part(".buttons"), actions.map(([label, onclick]) => el("button", { type: "button", onclick }, label)), id + actions.map(([label]) => label));
  const pairs = channel ? facts(channel, why ?? {}, earned) : earned ? [earnings(earned)] : [];
  part(".details").hidden = pairs.length === 0;
  keep(part(".facts"), pairs.map(([what, value]) => el("div", {}, el("dt", {}, what), el("dd", {}, value))), JSON.stringify(pairs));
  part(".charts").hidden = !steps?.length;
  const width = part(".charts").clientWidth - 32;
  if (steps?.length) keep(part(".charts"), charts(steps, channel, width), JSON.stringify([steps, width]));
}
