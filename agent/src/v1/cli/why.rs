//! `debal why` of a member's channel: what it needs, what stands in the way, when it runs dry.

use crate::cli::show::{number, percent, sat, text};
use crate::cli::why::{forecast_lines, verdict};
use debal_liquidity::status::Explanation;
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Write as _;

/// `debal why`.
#[must_use]
pub fn why(why: &Value) -> String {
    let channel = &why["channel"];
    let (capacity, local) = (number(channel, "capacity_msat"), number(channel, "local_msat"));
    let mut out = String::new();
    let alias = channel["alias"].as_str().map(|it| format!("  {}", debal_web::words::plain(it)));
    let _ = writeln!(out, "channel    {}{}", text(channel, "channel"), alias.unwrap_or_default());
    let _ = writeln!(
        out,
        "outbound   {} of {} sat ({})",
        sat(local),
        sat(capacity),
        percent(local, capacity)
    );
    let urgency = number(why, "urgency") * 100 / 255;
    let _ = writeln!(out, "direction  {}, urgency {urgency} %", text(why, "want"));
    let _ = writeln!(
        out,
        "offers     send up to {} sat, receive up to {} sat",
        sat(number(why, "send_msat")),
        sat(number(why, "receive_msat"))
    );
    let priced = why["priced"].as_bool().unwrap_or(false);
    let published = if priced { "as agreed in price rounds" } else { "rounded" };
    let _ = writeln!(out, "published  {published}");
    out += &forecast_lines(&Explanation::deserialize(why).unwrap_or_default(), true);
    decision_line(&mut out, &why["decision"]);
    fee_lines(&mut out, &why["fees"]);
    carries_line(&mut out, &why["carries"]);
    let _ = writeln!(out, "blocked by {}", text(why, "blocked_by"));
    out += &debal_text::wrapped(text(why, "explanation"), 2);
    if let Ok(managed) = Explanation::deserialize(&why["manager"]) {
        out += &verdict(&managed, true);
    }
    out
}

/// How likely payers take the channel to carry shares of its capacity, by what is published.
fn carries_line(out: &mut String, carries: &Value) {
    let Some(chances) = carries["chances_ppm"].as_array() else { return };
    let by = text(carries, "by");
    let _ = writeln!(out, "payers     estimated success probability, by the {by}:");
    for row in chances {
        let [share, out_way, in_way] =
            [0, 1, 2].map(|column| row[column].as_u64().unwrap_or(0) / 10_000);
        let _ = writeln!(
            out,
            "           {share:>3} % of the capacity: {out_way:>3} % out, {in_way:>3} % in"
        );
    }
}

/// What the policy asks for or lends, and which policy it is.
fn decision_line(out: &mut String, decision: &Value) {
    if decision.is_null() {
        return;
    }
    let share = |ppm: u64| format!("{} %", ppm / 10_000);
    let (target, band) = (number(decision, "target_ppm"), number(decision, "lend_ppm"));
    let by = text(decision, "by");
    let _ = match number(decision, "bid_ppm") {
        0 => writeln!(
            out,
            "decision   available to cycles between {} and {} outbound ({by})",
            share(target.saturating_sub(band)),
            share(target.saturating_add(band))
        ),
        bid => {
            writeln!(out, "decision   pays up to {bid} ppm for {} outbound ({by})", share(target))
        }
    };
}

/// What the fee rules make a channel's liquidity worth.
fn fee_lines(out: &mut String, fees: &Value) {
    if fees.is_null() {
        return;
    }
    let day = |key| sat(number(fees, key));
    let _ = writeln!(
        out,
        "demand     {} sat out and {} sat in per day",
        day("demand_out_msat_per_day"),
        day("demand_in_msat_per_day")
    );
    if let Some(fault) = fees["fault"].as_str() {
        let _ = writeln!(out, "rules      {fault}");
        return;
    }
    let _ = writeln!(
        out,
        "fee        {} ppm now, {} ppm at its target",
        fees["fee_before_ppm"], fees["fee_after_ppm"]
    );
    let _ = writeln!(
        out,
        "rebalance  worth {} ppm; fee limit {} ppm, price for others {} ppm",
        fees["worth_ppm"], fees["fee_max_ppm"], fees["price_ppm"]
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_payers_expect_of_a_channel_fits_eighty_columns() {
        let full = [10_000u32, 100_000, 250_000].map(|share| [share, 1_000_000, 990_000]);
        let by = "model arcs, version 12";
        let mut shown = String::new();
        carries_line(&mut shown, &json!({ "by": by, "chances_ppm": full }));
        assert!(shown.contains("  1 % of the capacity: 100 % out,  99 % in"), "{shown}");
        assert!(shown.contains(" 25 % of the capacity: 100 % out,  99 % in"), "{shown}");
        assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
        carries_line(&mut shown, &Value::Null);
        assert_eq!(shown.lines().count(), 4);
    }
}
