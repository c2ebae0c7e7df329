//! Describes a ring's verdict and the age of figures, for the commands and `debal top`. The verdict
//! is the agent's report on whether the ring is working, and why.

use super::{counted, sat, span, thousands};
use debal_liquidity::status::{RingPayment, RingVerdict, RingWeek};

/// A figure that is younger than this is shown without its age.
const CURRENT_S: u64 = 15;

fn age_s(unix_ms: u64) -> u64 {
    crate::clock::now_s().saturating_sub(unix_ms / 1_000)
}

/// The age of a figure, as in `4 min ago`; `None` if it is current.
pub fn age(unix_ms: Option<u64>) -> Option<String> {
    let seconds = age_s(unix_ms?);
    (seconds >= CURRENT_S).then(|| format!("{} ago", span(seconds)))
}

/// The ring's state and the reason for it, on one line.
pub fn headline(verdict: &RingVerdict) -> String {
    debal_text::visible(&format!("{}. {}.", verdict.title, verdict.reason)).into_owned()
}

/// The sentence that precedes the command with which the operator can balance the ring by hand.
pub fn offer(payment: &RingPayment) -> String {
    format!(
        "To balance the ring now at your own cost, send {} sat around it for at most {} sat in fees",
        thousands(payment.amount_sat),
        thousands(payment.max_fee_sat)
    )
}

/// Lines about the ring's most recent rebalance, called a correction, and about the last week's
/// forwards, earnings and costs.
pub fn results(week: &RingWeek) -> Vec<String> {
    let as_of = age(Some(week.forwards_unix_ms)).map(|age| format!(" (as of {age})"));
    let forwards = format!(
        "Last 7 days: {} forwarded, {} earned{}",
        counted(week.forwards, "payment"),
        sat(week.earned_msat),
        as_of.unwrap_or_default()
    );
    let failed = format!("Failed: {}.", super::failures::counts(week.failed_forwards));
    let Some(last) = week.last_correction else {
        return vec![format!("{forwards}; no correction."), failed];
    };

    let result = if week.cost_msat < 0 { "gain" } else { "cost" };
    let amount = sat(week.cost_msat.unsigned_abs());
    vec![
        format!("Last correction: {}, {} ago.", sat(last.amount_msat), span(age_s(last.unix_ms))),
        format!("{forwards}; {} rebalanced at a {result} of {amount}.", sat(week.moved_msat)),
        failed,
    ]
}
