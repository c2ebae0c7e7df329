//! The messages that explain the learner's decisions to the operator.

use crate::advice::SectionTerms;
use crate::learn::pricing::{AnchorKind, RateCurve};
use crate::learn::traffic::ChannelDemand;
use crate::learning_start::LearningStart;
use debal_types::ChannelId;
use std::fmt;
use std::ops::RangeInclusive;

pub(super) const UNKNOWN: &str =
    "learned: inactive, the channel has no history; using the rule's own rate";
pub(super) const NOT_FINITE: &str = "learned: the estimate is not a finite number; the rate stays";
/// An explanation leaves out a step that changes the rate by less than this share.
const NOTABLE_SHARE: f64 = 0.03;

fn first_and_count(channels: &[u64]) -> Option<String> {
    let (first, others) = channels.split_first()?;
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!("{}{more}", ChannelId(*first)))
}

pub(super) fn not_finite(channels: &[u64]) -> Option<String> {
    Some(format!(
        "the learned fee of {} is not a finite number, so the present rate stays; please report \
         this bug",
        first_and_count(channels)?
    ))
}

pub(super) fn start_question(channels: &[u64]) -> Option<String> {
    Some(format!(
        "The rate of {} was raised before learning began. If DEBAL raised it, set `{} = {}` in the \
         rule file, so that the same sales do not raise it twice. If you or another tool did, \
         change nothing",
        first_and_count(channels)?,
        LearningStart::KEY,
        LearningStart::LearnedRates.name(),
    ))
}

pub(super) fn waiting(fee_ppm: u32) -> String {
    format!("learned: {fee_ppm} ppm may be an earlier installation's rate; it stays for a day")
}

pub(super) fn held(fee_ppm: u32) -> String {
    format!("learned: {fee_ppm} ppm was set outside DEBAL; learning starts from it after a day")
}

pub(super) fn too_young(demand: &ChannelDemand, terms: &SectionTerms) -> String {
    format!(
        "learned: collecting data, {} of {} forwards in {:.1} of {:.1} usable hours; using the \
         rule's own rate",
        demand.forwards,
        terms.trial_forwards,
        24.0 * demand.stocked_days,
        terms.trial_hours,
    )
}

/// The steps from the starting rate to the one that is set.
pub(super) struct Sentence<'a> {
    pub(super) curve: &'a RateCurve,
    pub(super) anchor_kind: AnchorKind,
    pub(super) present_ppm: u32,
    pub(super) channels: usize,
    pub(super) limits: RangeInclusive<u32>,
    pub(super) fee_ppm: u32,
}

impl Sentence<'_> {
    /// The reason why the rate differs from the curve's; `None` if it does not.
    fn deviation(&self, curve_ppm: f64) -> Option<&'static str> {
        let fee_ppm = f64::from(self.fee_ppm);
        if (fee_ppm - curve_ppm).abs() <= 1.0_f64.max(NOTABLE_SHARE * curve_ppm) {
            None
        } else if self.fee_ppm <= *self.limits.start() && curve_ppm < fee_ppm {
            Some("min_fee_ppm applies")
        } else if self.fee_ppm >= *self.limits.end() && curve_ppm > fee_ppm {
            Some("max_fee_ppm applies")
        } else if self.fee_ppm <= self.curve.replacement_ppm && curve_ppm < fee_ppm {
            Some("it does not fall below the cost of a recent rebalance")
        } else if self.fee_ppm == self.present_ppm {
            Some("so small a change is not sent")
        } else if self.fee_ppm < self.present_ppm {
            Some("one change at most halves a rate")
        } else {
            Some("one change at most doubles a rate")
        }
    }
}

impl fmt::Display for Sentence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let curve = self.curve;
        let percent = |sat: f64| 100.0 * sat / curve.capacity_sat;
        write!(f, "learned: {} ppm", self.fee_ppm)?;
        if self.channels > 1 {
            write!(f, " for all {} channels with this peer", self.channels)?;
        }

        let whose = match self.anchor_kind {
            AnchorKind::Operator => "your",
            AnchorKind::Usual => "a usual",
            AnchorKind::Market => "a market rate of",
        };
        write!(
            f,
            ", from {whose} {:.0} ppm at {:.0} % local balance",
            curve.anchor_ppm,
            percent(curve.anchor_sat)
        )?;

        let curve_ppm = curve.ppm_at(curve.local_sat);
        let mut last_ppm = curve.anchor_ppm;
        let mut step = |cause: &str, ppm: f64| {
            if (ppm / last_ppm - 1.0).abs() < NOTABLE_SHARE {
                return Ok(());
            }
            last_ppm = ppm;
            write!(f, "; {cause} it {ppm:.0}")
        };

        let balance = format!("the balance of {:.0} % makes", percent(curve.local_sat));
        let balance_ppm = curve.balance_ppm(curve.local_sat);
        let sales_ppm = curve.sales_ppm(curve.local_sat);
        step(&balance, balance_ppm)?;
        // Recent sales may raise the rate, and the revenue observed at other rates then lower it
        // again. Both are reported as one step, because the rate between them never applies.
        let mut cause = String::new();
        if curve.learned_factor >= 1.0 {
            step("recent sales make", sales_ppm)?;
        } else if sales_ppm / balance_ppm > 1.0 + NOTABLE_SHARE {
            cause += "with recent sales, ";
        }

        cause += &match curve.forwards {
            0 => "the lack of forwards makes".to_owned(),
            1 => "the evidence of 1 forward makes".to_owned(),
            count => format!("the evidence of {count} forwards makes"),
        };
        step(&cause, curve.evidence_ppm(curve.local_sat))?;
        step("the loss of its customers makes", curve_ppm)?;
        match self.deviation(curve_ppm) {
            Some(cause) => write!(f, "; {cause}"),
            None => Ok(()),
        }
    }
}
