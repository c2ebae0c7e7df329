//! Formats a rebalance report for the terminal.
//!
//! Every figure is shown with its unit.

use crate::manager::survey::percent;
use crate::search::report::{FinalBalance, FinalReport, Payment, Report, Row, SplicingChannel};
use debal_liquidity::thousands;
use debal_text::visible;

/// The advice after a payment whose cancellation the node did not confirm.
pub(crate) const RUN_AGAIN: &str = "The node did not confirm the cancellation of a payment, and \
    may hold its HTLC. Run the same command again when the node is back; it fails the HTLC back \
    first.";

pub(crate) fn wrapped(text: &str) -> String {
    debal_text::wrapped(text, 2)
}

/// Truncates or pads a name to `columns` terminal columns. Emoji and East Asian letters take two.
fn fit_to_width(name: &str, mut columns: usize) -> String {
    let mut text = String::new();
    for letter in visible(name).chars() {
        let Some(left) = columns.checked_sub(if letter < '\u{2600}' { 1 } else { 2 }) else {
            break;
        };
        columns = left;
        text.push(letter);
    }
    text + &" ".repeat(columns)
}

/// Formats a payment's amount, fee rate, route and outcome.
pub fn payment(payment: &Payment) -> String {
    let Payment { sat, ppm, via, outcome, .. } = payment;
    let line = format!("{:>12} sat {ppm:>5} ppm  {}: {outcome}", thousands(*sat), via.join(" > "));
    // Node aliases are untrusted, and may contain control characters.
    wrapped(&visible(&line))
}

fn row(row: &Row, balances: Option<&[FinalBalance]>) -> String {
    let share = |sat: u64| percent(sat, row.capacity_sat);
    let after_sat = match balances {
        Some(balances) => {
            let balance = balances.iter().find(|balance| balance.channel == row.channel);
            balance.map(|balance| balance.local_sat)
        }
        None if row.role == "pays" => Some(row.local_sat.saturating_sub(row.moved_sat)),
        None => Some(row.local_sat.saturating_add(row.moved_sat)),
    };

    let name = fit_to_width(&row.name, 18);
    let line = format!(
        "{:<15} {name} {:<7} {:>3} % {:>3} % {:>12} {:>12}\n",
        row.channel,
        if row.role == "pays" { "source" } else { "target" },
        share(row.local_sat),
        after_sat.map_or_else(|| "?".to_owned(), |sat| share(sat).to_string()),
        thousands(row.wished_sat),
        thousands(row.moved_sat),
    );
    let reason = row.reason.as_ref().map(|reason| wrapped(&format!("  {}", reason.text)));
    line + &reason.unwrap_or_default()
}

/// Formats a report: the table of channels, then the totals.
pub fn report(report: &Report) -> String {
    report_with(report, None, 0)
}

/// Names a channel's pending splice.
pub(crate) fn splice(splicing: &SplicingChannel) -> String {
    let SplicingChannel { channel, name, splice } = splicing;
    wrapped(&format!("The splice of {channel} with {} is {splice}.", visible(name)))
}

/// Formats the command's report, with the splices and payments that are still pending.
pub(crate) fn final_report(ended: &FinalReport) -> String {
    let mut text = report_with(&ended.report, ended.balances_after.as_deref(), ended.open_payments);
    text.extend(ended.pending_splices.iter().map(splice));
    if ended.needs_another_run {
        text += &wrapped(RUN_AGAIN);
    }
    text
}

/// Formats a report. `balances` are those that the node had after the run; if they are `None`, the
/// "after" column is computed from the amounts moved.
fn report_with(report: &Report, balances: Option<&[FinalBalance]>, open_payments: usize) -> String {
    let mut text = String::new();
    if !report.channels.is_empty() {
        text += &format!(
            "{:<15} {:<18} {:<7} {:>5} {:>5} {:>12} {:>12}\n",
            "channel", "peer", "", "local", "after", "wanted sat", "moved sat"
        );
        text.extend(report.channels.iter().map(|channel| row(channel, balances)));
        text.push('\n');
    }

    let Report { wished_sat, moved_sat, fee_msat, ppm, htlcs, took_ms, .. } = report;
    let verb = if report.dry_run { "would move" } else { "moved" };
    if report.ended_before > 0 {
        text +=
            &format!("{} pending payments of an earlier run were resolved\n", report.ended_before);
    }
    if *wished_sat == 0 && open_payments > 0 {
        return text
            + &wrapped(
                "nothing was sent: no target channel is far enough below its target while an \
                 earlier payment is pending; try again when that has failed back",
            );
    }
    if *wished_sat == 0 {
        return text + "nothing to do: no target channel is far enough below its target\n";
    }

    let unit = if *htlcs == 1 { "HTLC" } else { "HTLCs" };
    let totals = format!(
        "{verb} {} of {} sat for {} ({ppm} ppm), {htlcs} {unit}, {}.{} s\n",
        thousands(*moved_sat),
        thousands(*wished_sat),
        debal_liquidity::fee_text(*fee_msat),
        took_ms / 1_000,
        took_ms % 1_000 / 100,
    );
    text + &wrapped(&totals)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::report::Reason;

    #[test]
    fn a_row_shows_the_amount_moved_and_the_reason_for_a_shortfall() {
        let reason = Reason {
            code: "fee",
            text: "needs 672 ppm, you allow 300".into(),
            needs_ppm: Some(672),
        };
        let channel = Row {
            channel: "800000x1x0".into(),
            peer: String::new(),
            name: "ada".into(),
            role: "is paid",
            capacity_sat: 3_000_000,
            local_sat: 125_000,
            wished_sat: 1_375_000,
            moved_sat: 250_000,
            reason: Some(reason),
        };
        let run = Report { channels: vec![channel], ..Report::default() };
        let real = FinalBalance { channel: "800000x1x0".into(), local_sat: 2_700_000 };
        assert!(report_with(&run, Some(&[real]), 0).contains(" 4 %  90 % "));
        assert!(report_with(&run, Some(&[]), 0).contains(" 4 %   ? % "));

        let shown = report(&run);
        let line = shown.lines().nth(1).unwrap();
        let words: Vec<&str> = line.split_whitespace().collect();
        assert_eq!(words[..3], ["800000x1x0", "ada", "target"]);
        assert_eq!(words[3..9], ["4", "%", "12", "%", "1,375,000", "250,000"]);
        assert_eq!(shown.lines().nth(2), Some("  needs 672 ppm, you allow 300"));
        assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
    }

    #[test]
    fn names_neither_widen_a_line_nor_act_on_the_terminal() {
        assert_eq!(fit_to_width("\u{26a1}\u{26a1}\u{26a1}", 5), "\u{26a1}\u{26a1} ");
        let via = vec!["a-long-name.example\u{1b}[2J".to_owned(); 7];
        let outcome = "paid".into();
        let paid =
            Payment { sat: 1, fee_msat: 0, ppm: 0, via, channels: vec![], outcome, at_ms: 0 };
        let shown = payment(&paid);
        assert!(shown.lines().all(|line| line.len() <= 80 && !line.contains('\u{1b}')));
        assert!(shown.ends_with(": paid\n"), "{shown}");
    }
}
