//! Describes a ring's verdict and the age of figures, for the commands and `debal top`.

use super::{counted, sat, span, thousands};
use debal_liquidity::status::{RingPayment, RingVerdict, RingWeek};

/// A younger figure counts as current.
const CURRENT_S: u64 = 15;

fn age_s(unix_ms: u64) -> u64 {
    crate::clock::now_s().saturating_sub(unix_ms / 1_000)
}

/// The age of a figure, as in `4 min ago`; `None` if it is current.
pub fn age(unix_ms: Option<u64>) -> Option<String> {
    let seconds = age_s(unix_ms?);
    (seconds >= CURRENT_S).then(|| format!("{} ago", span(seconds)))
}

/// The state and its cause.
pub fn headline(verdict: &RingVerdict) -> String {
    debal_text::visible(&format!("{}. {}.", verdict.title, verdict.reason)).into_owned()
}

/// The sentence that introduces a payment's command.
pub fn offer(payment: &RingPayment) -> String {
    format!(
        "To balance the ring now at your own cost, send {} sat around it for at most {} sat in fees",
        thousands(payment.amount_sat),
        thousands(payment.max_fee_sat)
    )
}

/// The last correction and the week's result.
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
