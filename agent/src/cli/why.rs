//! Formats `debal why`, which explains the agent's decision on one channel. The figures of the
//! models appear only with `--verbose`.

use super::show::{indented, percent, sat};
use super::status::payback;
use debal_liquidity::status::{Explanation, PolicyAdvice, PolicyRequest};
use debal_web::words::{
    channel_outlook, failures, line, own_payments, percentiles, plain, ring, span,
};

const AT_USUAL_TRAFFIC: &str = "at its average traffic; a new drain shows after 10 min";

fn row(label: &str, text: &str) -> String {
    indented(10, label, text)
}

pub(super) fn text(why: &Explanation, verbose: bool) -> String {
    let channel = &why.channel;
    let fees = why.fees.clone().unwrap_or_default();
    let mut out = row("channel", &format!("{}  {}", channel.channel, plain(channel.peer_name())));

    let share = percent(channel.local_msat, channel.capacity_msat);
    let local = sat(channel.local_msat);
    out += &row("outbound", &format!("{local} of {} sat ({share})", sat(channel.capacity_msat)));
    out.extend(ring::age(why.balances_unix_ms).map(|age| row("", &format!("read {age}"))));
    out.extend(channel.splice.map(|splice| row("splice", &splice.to_string())));
    if let Some(ppm) = channel.fee_ppm {
        let learned = why.learned_fee.as_ref().map(|note| format!("; {}", line(note)));
        out += &row("fee", &format!("{ppm} ppm now{}", learned.unwrap_or_default()));
    }
    out.extend(channel.limit.as_ref().map(|limit| row("max_htlc", &failures::limit(limit))));
    out += &row("failed", &failures::counts(channel.failed_forwards));

    let outgoing = sat(fees.demand_out_msat_per_day);
    let incoming = sat(fees.demand_in_msat_per_day);
    out +=
        &row("demand", &format!("{outgoing} sat out and {incoming} sat in per day, by forwards"));
    if let Some(text) = own_payments(&why.own) {
        out += &row("payments", &text);
    }
    out += &forecast_lines(why, verbose);

    if let Some(request) = &why.request {
        out += &row("request", &line(&request.text));
    }
    if let Some(ppm) = why.value_ppm.filter(|_| verbose) {
        let side = if ppm < 0 { "inbound capacity" } else { "local balance" };
        out += &row("value", &format!("{side} is worth {} ppm here", ppm.unsigned_abs()));
    }
    if let Some(needs_msat) = why.needs_msat {
        let purpose = match fees.worth_ppm {
            0 => "to meet the target".to_owned(),
            ppm => format!("would earn up to {ppm} ppm, at a fee of {} ppm", fees.fee_after_ppm),
        };
        out += &row("rebalance", &format!("{} sat {purpose}", sat(needs_msat)));
    }
    if let Some(payback) = payback(&why.payback) {
        out += &row("payback", &payback);
    }

    // A node that lends gives its balance to trusted members free of charge. Its price is therefore
    // shown only if the group also has untrusted members.
    let has_buyers = why.in_group && (!why.lends || why.has_untrusted_members);
    if let Some(ppm) = why.ask_ppm.filter(|_| has_buyers) {
        let buyers = if why.lends { "members that you do not trust" } else { "members" };
        out += &row("group", &format!("{buyers} would pay {ppm} ppm for local balance"));
    }
    if let Some(bid) = &why.bid {
        out += &row("group", &bid.text);
    }

    out += &verdict(why, verbose);
    let age = ring::age(why.looked_unix_ms);
    out.extend(age.map(|age| row("as of", &format!("{age}, except for the outbound balance"))));
    out
}

/// The forecast as `debal top` and the dashboard show it.
pub(crate) fn forecast_lines(why: &Explanation, verbose: bool) -> String {
    let text = match (channel_outlook(&why.channel), &why.forecast) {
        _ if why.channel.kept_by_ring => "The ring rebalances it as it drains or fills".to_owned(),
        // No time is left: the channel is depleted or full already.
        (Some((0, text)), _) => text,
        (Some((_, text)), _) => format!("{text} {AT_USUAL_TRAFFIC}"),
        // The forecast ignores payments that exceed the remaining balance, so it may never predict
        // depletion. The average demand is therefore checked too.
        (None, Some(_)) => match lasts_under_a_week_s(why) {
            Some(seconds) => format!("Its average demand sells the balance in {}", span(seconds)),
            None if why.request.is_some() => {
                format!("The remaining balance lasts over a week {AT_USUAL_TRAFFIC}")
            }
            None => format!("Lasts over a week {AT_USUAL_TRAFFIC}"),
        },
        (None, None) => return String::new(),
    };
    let mut out = row("forecast", &text);
    if let Some(range) = why.forecast.as_ref().filter(|_| verbose).and_then(percentiles) {
        out += &row("", &range);
    }
    out
}

/// The seconds until forwards would use up the local balance, at the average net outflow. It is
/// `None` for a week or more.
fn lasts_under_a_week_s(why: &Explanation) -> Option<u64> {
    use debal_types::DAY_S;

    let fees = why.fees.as_ref()?;
    let daily_msat = fees.demand_out_msat_per_day.saturating_sub(fees.demand_in_msat_per_day);
    let seconds = why.channel.local_msat.saturating_mul(DAY_S).checked_div(daily_msat)?;
    (seconds < 7 * DAY_S).then_some(seconds)
}

/// Shows the rebalance that the fixed rule recommends, the one that the learned policy recommends,
/// and which of the two the agent follows.
fn policy_lines(advice: &PolicyAdvice) -> String {
    let policy_line = |policy: &str, request: Option<PolicyRequest>| {
        let request = request.map_or("nothing".to_owned(), |request| {
            format!("{} sat, worth {} ppm", sat(request.amount_msat), request.value_ppm)
        });
        let role = if advice.decided_by == policy { "in use" } else { "advice only" };
        row(policy, &format!("requests {request} ({role})"))
    };
    policy_line("rule", advice.rule) + &policy_line("learned", advice.learned)
}

/// The liquidity manager's reason for its decision on this channel, and the change that would help.
pub(crate) fn verdict(why: &Explanation, verbose: bool) -> String {
    let mut out = why.advice.as_ref().filter(|_| verbose).map(policy_lines).unwrap_or_default();
    out += &row("reason", &format!("{}: {}", why.reason, line(&why.explanation)));
    if let Some(next) = &why.next {
        out += &row("next", &line(next));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_balance_below_a_weeks_demand_does_not_last_a_week() {
        let forecast = |local_msat: u64| {
            let why = json!({
                "channel": { "channel": "800000x1x0", "local_msat": local_msat },
                "forecast": {},
                "fees": { "demand_out_msat_per_day": 300_000, "demand_in_msat_per_day": 100_000 },
            });
            forecast_lines(&serde_json::from_value(why).unwrap(), false)
        };

        assert!(forecast(600_000).contains("sells the balance in 3 days"));
        assert!(forecast(1_400_000).contains("Lasts over a week"));
    }

    #[test]
    fn the_fee_is_the_one_in_force_and_the_models_figures_need_verbose() {
        let why = json!({
            "channel": { "channel": "800000x1x0", "alias": "ada", "fee_ppm": 1_294 },
            "needs_msat": 700_000_000, "reason": "fee", "value_ppm": 70, "ask_ppm": 80,
            "explanation": "needs 672 ppm, you allow 300", "next": "caps.fee_max_ppm = 672",
            "own": { "sent_sat_per_day": 0, "received_sat_per_day": 9_000, "reserved_send_sat": 0,
                "reserved_receive_sat": 70_000 },
            "learned_fee": "a sentence of words ".repeat(9), "advice": { "decided_by": "rule" },
            "fees": { "worth_ppm": 900, "fee_before_ppm": 2_293, "fee_after_ppm": 1_000 },
        });
        let why: Explanation = serde_json::from_value(why).unwrap();
        for verbose in [false, true] {
            let shown = text(&why, verbose);
            assert!(shown.contains("fee        1294 ppm now; a sentence"), "{shown}");
            assert!(shown.contains("reason     fee: needs 672 ppm, you allow 300\n"), "{shown}");
            assert!(shown.contains("9,000 sat received") && shown.contains("70,000"), "{shown}");
            assert!(shown.ends_with("next       caps.fee_max_ppm = 672\n"), "{shown}");
            assert!(!shown.contains("members") && shown.lines().all(|line| line.len() <= 80));
            assert_eq!(["\nvalue ", "\nrule "].map(|label| shown.contains(label)), [verbose; 2]);
        }
    }
}
