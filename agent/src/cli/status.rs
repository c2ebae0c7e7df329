//! Formats `debal status` in 80 columns: the node, its to-do list and its channels.

use super::report::{Entry, table};
use super::show::{indented, percent, sat, thousands};
use crate::books::commands::folded;
use debal_liquidity::Mode;
use debal_liquidity::fee_text;
use debal_liquidity::status::todo::Priority;
use debal_liquidity::status::{ChannelStatus, PaybackStatus, Status};
use debal_web::words::{failures, group_lines, line, plain, ring};

/// The length of the to-do list without `--verbose`.
const ITEMS_SHOWN: usize = 10;
const UNUSABLE_SHOWN: usize = 3;
const FAILING_SHOWN: usize = 3;

fn row(label: &str, text: &str) -> String {
    indented(12, label, text)
}

pub(super) fn text(status: &Status, verbose: bool) -> String {
    let mut out: String = status.verdicts().map(super::verdict::text).collect();
    out += &row("node", status.node.as_deref().unwrap_or("-"));
    if let Some(alias) = &status.alias {
        out += &row("alias", &plain(alias));
    }
    out += &mode_line(status);
    out += &stale_line(status);
    out += &capacity_lines(status, verbose);
    out += &cost_lines(status);
    out += &failure_lines(status, verbose);
    out += &request_lines(status, verbose);
    for (label, text) in group_lines(status, verbose) {
        out += &row(label, &text);
    }
    format!("{out}\n{}\n{}", todo_list(status, verbose), channel_table(&status.channels))
}

pub(super) fn mode_line(status: &Status) -> String {
    let mode = match status.mode {
        None => "not set: cycles run; payments and fee changes are only shown",
        Some(Mode::Observe) => "observe: shows what it would do",
        Some(Mode::Suggest) => "suggest: spending and fee changes await approval",
        Some(Mode::Act) => "act: unattended, within the budget",
    };
    let mut out = row("mode", mode);
    if status.is_paused() {
        out += &row("", crate::api::PAUSED);
    }
    out
}

pub(super) fn stale_line(status: &Status) -> String {
    let Some(read_ms) = status.balances_unix_ms.or(status.looked_unix_ms).filter(|_| status.stale)
    else {
        let age = ring::age(status.balances_unix_ms);
        return age.map(|age| row("balances", &format!("read {age}"))).unwrap_or_default();
    };
    row("stale", &format!("the channels are shown as of {} UTC", crate::clock::date_time(read_ms)))
}

fn capacity_lines(status: &Status, verbose: bool) -> String {
    let Some((send_msat, receive_msat)) = status.can_send_msat.zip(status.can_receive_msat) else {
        return String::new();
    };
    let mut out = row("can receive", &format!("{} sat", sat(receive_msat)));
    out += &row("can send", &format!("{} sat", sat(send_msat)));

    for close in &status.force_closes {
        out += &row("closing", &line(&close.text));
    }

    let shown = if verbose { usize::MAX } else { UNUSABLE_SHOWN };
    for part in status.unusable.iter().take(shown) {
        out += &row("unusable", &line(&part.text));
    }
    if let more @ 1.. = status.unusable.len().saturating_sub(shown) {
        out += &row("", &format!("and {more} more; -v lists them"));
    }
    if let Some(why) = &status.unread_payments {
        out += &row("note", &line(why));
    }
    out
}

pub(super) fn cost_lines(status: &Status) -> String {
    let spent = |spent_msat, budget_msat| {
        format!("{} of {}", fee_text(spent_msat).trim_end_matches(" sat"), fee_text(budget_msat))
    };
    let hour = spent(status.fees_hour_msat, status.budget_hour_msat);
    let day = spent(status.fees_day_msat, status.budget_day_msat);
    let mut out = row("budget used", &format!("{hour} in the last hour, {day} in the last day"));
    if let Some(payback) = payback(&status.payback) {
        out += &row("payback", &payback);
    }
    out
}

/// The failed forwards, the channels with the most failures, and the number of channels whose
/// `max_htlc` the agent has lowered.
fn failure_lines(status: &Status, verbose: bool) -> String {
    let mut out = row("failed", &failures::counts(status.failed_forwards));

    let failing = failures::by_channel(&status.channels);
    let shown = if verbose { usize::MAX } else { FAILING_SHOWN };
    out.extend(failing.iter().take(shown).map(|text| row("", text)));
    if let more @ 1.. = failing.len().saturating_sub(shown) {
        out += &row("", &format!("and {more} more; -v lists them"));
    }

    let limits = status.channels.iter().filter_map(|channel| channel.limit.as_ref());
    if let lowered @ 1.. = limits.filter(|limit| limit.max_htlc_msat < limit.ceiling_msat).count() {
        out += &row("max_htlc", &format!("{lowered} lowered; `debal limits` lists them"));
    }
    out
}

/// The cost of rebalancing that forwards have not recovered, if there is any.
pub(super) fn payback(account: &PaybackStatus) -> Option<String> {
    if account.unrecovered_msat == 0 {
        return None;
    }
    let limit = if account.in_force {
        format!("the limit is {}", fee_text(account.limit_msat))
    } else {
        format!("no limit (rebalancing.payback = \"{}\")", account.scope)
    };
    let unrecovered = fee_text(account.unrecovered_msat);
    let unsold = sat(account.unsold_msat);
    Some(format!("{unrecovered} not yet recovered, {unsold} sat unsold; {limit}"))
}

/// The lines on liquidity requests. The agent acts on requests by itself, so without `verbose` only
/// the most valuable one is shown in full.
fn request_lines(status: &Status, verbose: bool) -> String {
    let requests = status.requests.iter().filter(|request| verbose || request.needs_action);
    let shown: Vec<_> = requests.take(if verbose { usize::MAX } else { 1 }).collect();
    let mut out = String::new();
    for request in &shown {
        let mut sentence = line(&request.text);
        if request.stake_msat >= 1_000 {
            sentence += &format!(" (up to {} sat a week at stake)", sat(request.stake_msat));
        }
        sentence.extend(ring::age(status.looked_unix_ms).map(|age| format!(" (as of {age})")));
        out += &row("request", &sentence);
    }
    if status.requests.len() > shown.len() {
        out += &row("requests", &format!("{} in all; -v lists them", status.requests.len()));
    }
    out
}

fn todo_list(status: &Status, verbose: bool) -> String {
    let items = &status.todo;
    if items.is_empty() {
        let has_remedy = status.verdicts().any(|verdict| verdict.remedy.is_some());
        return format!("Nothing {}to do.\n", if has_remedy { "else " } else { "" });
    }

    let mut out = "To do:\n".to_owned();
    let shown = if verbose { items.len() } else { items.len().min(ITEMS_SHOWN) };
    for item in items.iter().take(shown) {
        let mark = if item.priority == Priority::Normal { "-" } else { "!" };
        if status.verdicts().any(|verdict| verdict.title == item.title) {
            out += &indented(1, mark, &format!("{}; see above", line(&item.title)));
            continue;
        }

        out += &indented(1, mark, &line(&item.title));
        for text in [item.detail.as_str(), if verbose { &item.reason } else { "" }] {
            if !text.is_empty() {
                out += &indented(1, "", &debal_text::visible(text));
            }
        }
        if let Some(command) = &item.command {
            out += &folded(command);
        }
        if item.dismissible {
            out += &format!("  debal decline {}   # hides this for a month\n", item.id);
        }
    }
    if shown < items.len() {
        out += &format!("and {} more; -v lists them\n", items.len() - shown);
    }
    out
}

fn channel_table(channels: &[ChannelStatus]) -> String {
    if channels.is_empty() {
        return "No channels yet.\n".to_owned();
    }
    let mut sorted: Vec<&ChannelStatus> = channels.iter().collect();
    sorted.sort_by_key(|channel| (channel.outbound_percent, channel.channel));
    let rate = |ppm: Option<i64>| ppm.map_or("-".to_owned(), |ppm| thousands(ppm.unsigned_abs()));
    let cells = |channel: &ChannelStatus| {
        let state = match (channel.peer_up, channel.locked_msat) {
            _ if channel.closing => "closing",
            (false, _) => "offline",
            _ if channel.splice.is_some() => "splice",
            (true, 0) => "active",
            (true, _) => "HTLCs",
        };
        vec![
            Entry::Text(channel.channel.to_string()),
            Entry::Alias(channel.peer_name().to_owned()),
            Entry::Number(sat(channel.capacity_msat)),
            Entry::Number(percent(channel.local_msat, channel.capacity_msat)),
            Entry::Number(rate(channel.fee_ppm)),
            Entry::Number(rate(channel.peer_fee_ppm)),
            Entry::Text(state.to_owned()),
        ]
    };
    let headers = ["channel", "peer", "capacity sat", "local", "our ppm", "peer ppm", "state"];
    table(&headers, &sorted.into_iter().map(cells).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_liquidity::status::todo::{Findings, IdleChannel};
    use serde_json::json;

    #[test]
    fn the_longest_ids_aliases_and_commands_fit_eighty_columns_unbroken() {
        let point = format!("{}:1", "ab".repeat(32));
        let channel = json!({ "channel": "16000000x3000x10", "alias": "a".repeat(32),
            "capacity_msat": 1_000_000_000_000_u64, "peer_up": true, "fee_ppm": 50_000 });
        let status =
            json!({ "node": "02".repeat(33), "alias": "b".repeat(32), "channels": [channel] });
        let mut status: Status = serde_json::from_value(status).unwrap();
        let idle = vec![IdleChannel {
            channel: status.channels[0].channel,
            close_command: Some(format!("lncli closechannel --chan_point {point}")),
            evidence: "No forward".to_owned(),
            gain_msat: 0,
        }];
        status.build_todo(&Findings { idle, ..Findings::default() });
        let shown = text(&status, true);
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
        assert!(shown.contains(&point) && shown.contains("\n16000000x3000x10  aaaa"), "{shown}");
        assert!(shown.contains("mode         not set: "), "{shown}");
    }
}
