//! What an agent does for its Lightning node, for people: refills, reasons, the node at a glance.

use super::args::Target;
use super::show::{channel_table, fee, number, percent, sat, text};
use super::{Failure, Shown, client};
use crate::api::Op;
use debal_web::words::{group_summary, line, plain};
use serde_json::Value;
use std::fmt::Write as _;

/// `debal approvals`.
pub fn approvals(target: &Target) -> Result<Shown, Failure> {
    let answer = client::ask(target, &Op::Approvals)?;
    let listed = |field: &str| answer[field].as_array().map_or(&[][..], Vec::as_slice);
    let (waiting, would) = (listed("approvals"), listed("would"));
    let mut out = String::new();
    for refill in waiting.iter().chain(would) {
        out += &indented(6, text(refill, "id"), &line(text(refill, "what")));
        if refill["kind"] == "fee" {
            out += &indented(6, "", &line(text(refill, "why")));
            continue;
        }
        let purpose = match number(refill, "gain_msat") {
            0 if number(refill, "loss_msat") > 0 => "earns nothing".to_owned(),
            0 => "to meet your target".to_owned(),
            gain => format!("earns about {}", fee(gain)),
        };
        out += &indented(6, "", &format!("costs {}; {purpose}", line(text(refill, "price"))));
    }
    let next = match (waiting.is_empty(), would.is_empty()) {
        (false, _) => "Decide with `debal approve ID` or `debal decline ID`.\n",
        (_, false) if answer["cycles_run"] == true => {
            "Only the group's cycles run. Set rebalancing.mode to \"suggest\" to approve these\nactions too, or to \"act\" to run them unattended.\n"
        }
        (_, false) => {
            "Observe mode: nothing is executed. Set rebalancing.mode to \"suggest\" to approve\neach action, or to \"act\" to run unattended.\n"
        }
        _ => "No approvals are pending. `debal why CHANNEL` explains a channel's state.\n",
    };
    out.push_str(next);
    Ok(Shown::new(answer, out))
}

/// `debal approve` and `debal decline`.
pub fn decide(target: &Target, id: String, yes: bool) -> Result<Shown, Failure> {
    let op = if yes { Op::Approve { which: id } } else { Op::Decline { which: id } };
    let answer = client::ask(target, &op)?;
    let what = line(text(&answer, "what"));
    let text = if yes && answer["kind"] == "fee" {
        indented(9, "approved:", &format!("{what}. `debal events` shows when it is applied"))
    } else if yes {
        let price = line(text(&answer, "price"));
        indented(9, "approved:", &format!("{what}, for {price}. `debal events` shows the outcome"))
    } else {
        indented(9, "declined:", &format!("{what}. It is not suggested again for a day"))
    };
    Ok(Shown::new(answer, text))
}

/// `debal test-message`.
pub fn test_message(target: &Target) -> Result<Shown, Failure> {
    let answer = client::ask(target, &Op::TestMessage)?;
    let services = answer["sent"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let text = format!("sent by {}\n", services.collect::<Vec<_>>().join(", "));
    Ok(Shown::new(answer, text))
}

/// `debal status` of an agent without a network.
pub fn status(status: &Value) -> String {
    let mut out = String::new();
    let name =
        status["alias"].as_str().map_or_else(String::new, |alias| format!("  {}", plain(alias)));
    let _ = writeln!(out, "node         {}{name}", text(status, "node"));
    out += &manager_lines(status);
    out += &request_lines(status);
    for (label, text) in group_summary(status) {
        out += &indented(12, label, &text);
    }
    match status["channels"].as_array().map_or(0, Vec::len) {
        0 => out + "\nNo channels yet.\n",
        _ => format!("{out}{}\n", channel_table(status)),
    }
}

/// Each request with its answer, the most valuable first. Those that need no action are counted.
fn request_lines(status: &Value) -> String {
    const SHOWN: usize = 8;
    let requests = status["requests"].as_array().map_or(&[][..], Vec::as_slice);
    let needs_action = |request: &&Value| request["needs_action"] != false;
    let urgent = requests.iter().filter(needs_action).count();
    let sentence = |request: &Value| {
        let mut sentence = line(text(request, "text"));
        if let Some(msat) = request["stake_msat"].as_u64().filter(|msat| *msat >= 1_000) {
            sentence += &format!(" ({} sat a week at stake)", sat(msat));
        }
        indented(12, "request", &sentence)
    };
    let mut out: String = requests.iter().filter(needs_action).take(SHOWN).map(sentence).collect();
    let mut folded = Vec::new();
    if urgent > SHOWN {
        folded.push(format!("{} more", urgent - SHOWN));
    }
    if requests.len() > urgent {
        folded.push(format!("{} without demand, which need no action", requests.len() - urgent));
    }
    if !folded.is_empty() {
        let more = format!("{}; see `debal why CHANNEL` or --json", folded.join(", and "));
        out += &indented(12, "requests", &more);
    }
    out
}

/// The lines of `debal status` about the liquidity manager, in a group or not.
pub fn manager_lines(status: &Value) -> String {
    let mut out = String::new();
    let mode = status.get("mode").map(|mode| match mode.as_str().unwrap_or_default() {
        "" => "not set: cycles run; payments and fee changes are only shown",
        "observe" => "observe: shows what it would do",
        "suggest" => "suggest: spending and fee changes await approval",
        "act" => "act: unattended, within the budget",
        other => other,
    });
    if let Some(mode) = mode {
        let _ = writeln!(out, "mode         {mode}");
        if status["rebalancing"] == false {
            out += &indented(12, "", crate::api::PAUSED);
        }
    }
    for missing in status["missing_permissions"].as_array().into_iter().flatten() {
        out += &indented(12, "error", &line(missing.as_str().unwrap_or("-")));
    }
    if let Some(trouble) = status["trouble"].as_str() {
        out += &indented(12, "error", &line(trouble));
    }
    if let Some(read_ms) = status["looked_unix_ms"].as_u64().filter(|_| status["stale"] == true) {
        let time = crate::clock::date_time(read_ms);
        out += &indented(12, "stale", &format!("the channels are shown as of {time} UTC"));
    }
    for warning in status["warnings"].as_array().into_iter().flatten() {
        out += &indented(12, "warning", &line(warning.as_str().unwrap_or("-")));
    }
    let waiting = number(status, "waiting");
    if waiting > 0 {
        let _ = writeln!(out, "approvals    {waiting} pending; `debal approvals` lists them");
    }
    for one in status["hanging"].as_array().into_iter().flatten() {
        let blocks = number(one, "expiry").saturating_sub(number(status, "height"));
        let _ = writeln!(
            out,
            "stuck HTLC   {} sat in {}; force close in {blocks} blocks",
            sat(number(one, "amount_msat")),
            text(one, "channel")
        );
    }
    let spent = |spent: &str, most: &str| {
        let spent = fee(number(status, spent));
        format!("{} of {}", spent.trim_end_matches(" sat"), fee(number(status, most)))
    };
    let hour = spent("fees_hour_msat", "budget_hour_msat");
    let day = spent("fees_day_msat", "budget_day_msat");
    out += &indented(12, "fees paid", &format!("{hour} in the last hour, {day} in the last day"));
    if let Some(payback) = payback(&status["payback"]) {
        out += &indented(12, "payback", &payback);
    }
    out
}

/// The cost of rebalancing that forwards have not recovered, if there is any.
fn payback(account: &Value) -> Option<String> {
    let unrecovered = fee(account["unrecovered_msat"].as_u64().filter(|msat| *msat > 0)?);
    let limit = if account["in_force"] == true {
        format!("the limit is {}", fee(number(account, "limit_msat")))
    } else {
        format!("no limit (rebalancing.payback = \"{}\")", text(account, "scope"))
    };
    let unsold = sat(number(account, "unsold_msat"));
    Some(format!("{unrecovered} not yet recovered, {unsold} sat unsold; {limit}"))
}

/// A name and a sentence in lines of at most 80 columns.
fn wrapped(name: &str, text: &str) -> String {
    indented(10, name, text)
}

fn indented(indent: usize, name: &str, text: &str) -> String {
    debal_text::wrapped(&format!("{name:<indent$} {text}"), indent + 1)
}

/// `debal why` of a Lightning channel.
pub fn why(why: &Value) -> String {
    let (channel, fees) = (&why["channel"], &why["fees"]);
    let (capacity, local) = (number(channel, "capacity_msat"), number(channel, "local_msat"));
    let mut out = String::new();
    let name = plain(text(channel, "alias"));
    let _ = writeln!(out, "channel    {}  {name}", text(channel, "channel"));
    let share = percent(local, capacity);
    let _ = writeln!(out, "outbound   {} of {} sat ({share})", sat(local), sat(capacity));
    let day = |field| sat(number(fees, field));
    let (out_day, in_day) = (day("demand_out_msat_per_day"), day("demand_in_msat_per_day"));
    let _ = writeln!(out, "demand     {out_day} sat out and {in_day} sat in per day, on average");
    super::why::forecast_lines(&mut out, why);
    if let Some(request) = why["request"]["text"].as_str() {
        out += &wrapped("request", &line(request));
    }
    if let Some((value_ppm, ask_ppm)) = why["value_ppm"].as_i64().zip(why["ask_ppm"].as_u64()) {
        let side = if value_ppm < 0 { "inbound capacity" } else { "local balance" };
        let worth = format!("{side} is worth {} ppm here", value_ppm.abs());
        out += &wrapped("value", &format!("{worth}; members pay {ask_ppm} ppm for local balance"));
    }
    if let Some(needs) = why["needs_msat"].as_u64() {
        let purpose = match number(fees, "worth_ppm") {
            0 => "to meet the target".to_owned(),
            ppm => format!("would earn {ppm} ppm"),
        };
        let _ = writeln!(
            out,
            "rebalance  {} sat {purpose} (fee {} ppm now, {} after)",
            sat(needs),
            fees["fee_before_ppm"],
            fees["fee_after_ppm"]
        );
    }
    if let Some(payback) = payback(&why["payback"]) {
        out += &wrapped("payback", &payback);
    }
    if let Some(bid) = why["bid"]["text"].as_str() {
        out += &wrapped("group", bid);
    }
    out + &verdict(why)
}

/// The requests of the rule and the learned policy, and which one is in use.
fn advice(advice: &Value) -> String {
    let one = |policy: &str| {
        let request = &advice[policy];
        let asks = match request["amount_msat"].as_u64() {
            Some(msat) => format!("requests {} sat, worth {} ppm", sat(msat), request["value_ppm"]),
            None => "requests nothing".to_owned(),
        };
        let role = if advice["decided_by"] == policy { "in use" } else { "advice only" };
        wrapped(policy, &format!("{asks} ({role})"))
    };
    if advice.is_null() { String::new() } else { one("rule") + &one("learned") }
}

/// The liquidity manager's reason, and the change that would help.
pub fn verdict(why: &Value) -> String {
    let reason = format!("{}: {}", text(why, "reason"), line(text(why, "explanation")));
    let mut out = advice(&why["advice"]) + &wrapped("reason", &reason);
    if let Some(next) = why["next"].as_str() {
        out += &wrapped("next", &line(next));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_reason_stands_beside_the_change_that_helps() {
        let shown = why(&json!({
            "channel": { "channel": "800000x1x0", "alias": "ada", "capacity_msat": 3_000_000_000_u64,
                "local_msat": 90_000_000, "depletion_ms": 7_200_000 },
            "needs_msat": 700_000_000, "reason": "fee",
            "explanation": "needs 672 ppm, you allow 300", "next": "caps.fee_max_ppm = 672",
            "fees": { "worth_ppm": 900, "fee_before_ppm": 1_000, "fee_after_ppm": 1_000 },
        }));
        assert!(shown.contains("reason     fee: needs 672 ppm, you allow 300\n"), "{shown}");
        assert!(shown.ends_with("next       caps.fee_max_ppm = 672\n"), "{shown}");
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
        let long = wrapped("next", &"a sentence of words ".repeat(9));
        assert!(long.lines().count() == 3 && long.lines().all(|line| line.len() <= 80), "{long}");
    }
}
