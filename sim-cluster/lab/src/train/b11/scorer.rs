//! Models of how a customer learns from its own HTLCs: LDK's default scorer, and lnd's a priori
//! estimator.

use super::router::Link;
use crate::train::group::DAY_S;
use std::sync::LazyLock;

/// lnd's probabilities for an untried channel, and for one that has already carried the amount.
const UNTRIED_PROBABILITY: f32 = 0.6;
const PROVEN_PROBABILITY: f32 = 0.95;
const LND_HALF_LIFE_S: f32 = 3_600.0;
/// lnd's default cost of an attempt: a fixed part, and a share of the amount.
const LND_ATTEMPT_SAT: f32 = 100.0;
const LND_ATTEMPT_RATE: f32 = 1e-3;

/// LDK's bounds on a balance decay within hours, but it keeps their history for weeks.
const LDK_HALF_LIFE_S: f32 = 1_800.0;
const LDK_HISTORY_S: u64 = 28 * DAY_S;
/// The number of past bounds that are kept for each channel.
const LDK_RANGES: usize = 8;
/// LDK scales a probability by this factor if the balance has no known lower bound.
const LDK_UNKNOWN_MINIMUM_FACTOR: f32 = 64.0 / 78.0;
/// LDK's penalty for every hop: a fixed part, and a share of the amount.
const LDK_HOP_PENALTY_SAT: f32 = 1.274;
const LDK_HOP_PENALTY_RATE: f32 = 122e-6;
/// LDK's penalty for each factor of ten by which a hop is less likely to succeed.
const LDK_RISK_PENALTY_SAT: f32 = 10.0;
const LDK_RISK_PENALTY_RATE: f32 = 1_192e-6;
/// The penalty for a channel that is known to lack the balance.
const IMPOSSIBLE_PENALTY_SAT: f32 = 1e6;

/// The number of equal intervals in a [`Table`].
const TABLE_STEPS: usize = 2_048;

/// A function on `0..=1`, tabulated because route searches spend most of their time in it.
struct Table([f32; TABLE_STEPS + 1]);

impl Table {
    fn new(function: impl Fn(f64) -> f64) -> Self {
        Self(std::array::from_fn(|step| function(step as f64 / TABLE_STEPS as f64) as f32))
    }

    fn at(&self, x: f32) -> f32 {
        self.0[((x * TABLE_STEPS as f32) as usize).min(TABLE_STEPS)]
    }
}

/// LDK's prior probability that a channel holds less than a share of its capacity.
static PRIOR: LazyLock<Table> = LazyLock::new(|| {
    let integral = |share: f64| (share - 0.5).powi(9) + (share - 0.5) / 256.0;
    Table::new(|share| (integral(share) - integral(0.0)) / (integral(1.0) - integral(0.0)))
});
static NEGATIVE_LOG10: LazyLock<Table> =
    LazyLock::new(|| Table::new(|chance| -chance.max(0.01).log10()));

/// The weight that remains of an observation of this age.
fn decay(age_s: u64, half_life_s: f32) -> f32 {
    let halvings = age_s as f32 / half_life_s;
    if halvings > 20.0 { 0.0 } else { (-halvings).exp2() }
}

/// The result of an HTLC at one hop.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum HopResult {
    Failed,
    /// The hop has forwarded the HTLC, but the HTLC did not settle.
    Passed,
    Settled,
}

/// The cost of one hop. A route costs its fees, plus the sum of its penalties, plus the cost of an
/// attempt divided by the product of its probabilities. LDK uses only penalties, and lnd only
/// probabilities.
pub(super) struct Score {
    pub(super) penalty_sat: f32,
    pub(super) probability: f32,
}

/// lnd's results for one direction of a channel.
#[derive(Clone, Copy)]
pub(super) struct ArcResults {
    /// The largest amount that is known to pass.
    passed_sat: f32,
    /// The amount from which HTLCs are expected to fail.
    failed_sat: f32,
    failed_at_s: u64,
}

impl ArcResults {
    const NONE: Self = Self { passed_sat: 0.0, failed_sat: f32::INFINITY, failed_at_s: 0 };

    fn probability(&self, sat: f32, now_s: u64) -> f32 {
        if sat <= self.passed_sat {
            PROVEN_PROBABILITY
        } else if sat >= self.failed_sat {
            UNTRIED_PROBABILITY * (1.0 - decay(now_s - self.failed_at_s, LND_HALF_LIFE_S))
        } else {
            UNTRIED_PROBABILITY
        }
    }

    fn learn(&mut self, sat: f32, result: HopResult, now_s: u64) {
        if result == HopResult::Failed {
            self.passed_sat = self.passed_sat.min(sat - 1.0);
            self.failed_sat = sat;
            self.failed_at_s = now_s;
        } else {
            self.passed_sat = self.passed_sat.max(sat);
            self.failed_sat = self.failed_sat.max(sat + 1.0);
        }
    }
}

/// LDK's knowledge of one channel.
#[derive(Clone, Default)]
pub(super) struct Liquidity {
    /// The lower bound on each end's balance.
    min_balance_sat: [f32; 2],
    updated_s: u64,
    /// A ring buffer of the latest lower and upper bounds on the first end's balance, as quantiles
    /// of the prior.
    ranges: [[f32; 2]; LDK_RANGES],
    /// The number of ranges that have been written since the history was last reset.
    updates: usize,
}

impl Liquidity {
    /// The probability that `end` can send an amount, as a mean over the recent ranges. `quantile`
    /// is the amount's quantile of the prior.
    fn probability(&self, end: usize, quantile: f32) -> f32 {
        let within = |[low, high]: &[f32; 2]| {
            let [low, high] = if end == 0 { [*low, *high] } else { [1.0 - high, 1.0 - low] };
            if quantile >= high {
                0.0
            } else if quantile <= low {
                1.0
            } else {
                let factor = if low <= 0.0 { LDK_UNKNOWN_MINIMUM_FACTOR } else { 1.0 };
                (high - quantile) / (high - low) * factor
            }
        };

        let ranges = &self.ranges[..self.updates.min(LDK_RANGES)];
        ranges.iter().map(within).sum::<f32>() / ranges.len() as f32
    }

    /// Whether the other end is known to hold so much that the amount cannot pass. The first
    /// comparison only avoids computing the decay.
    fn lacks_balance(&self, link: &Link, sat: f32, now_s: u64) -> bool {
        let remote_sat = self.min_balance_sat[1 - link.end()];
        let room_sat = link.capacity_sat - sat;
        remote_sat >= room_sat
            && remote_sat * decay(now_s - self.updated_s, LDK_HALF_LIFE_S) >= room_sat
    }

    fn learn(&mut self, link: &Link, sat: f32, result: HopResult, now_s: u64) {
        let end = link.end();
        let age_s = now_s - self.updated_s;
        let weight = decay(age_s, LDK_HALF_LIFE_S);
        let mut low_sat = self.min_balance_sat[end] * weight;
        let mut high_sat = link.capacity_sat - self.min_balance_sat[1 - end] * weight;

        match result {
            HopResult::Failed => high_sat = high_sat.min(sat),
            HopResult::Passed => low_sat = low_sat.max(sat),
            HopResult::Settled => high_sat = (high_sat - sat).max(0.0),
        }

        // The older of two contradicting bounds is dropped.
        if low_sat > high_sat && result == HopResult::Passed {
            high_sat = link.capacity_sat;
        } else if low_sat > high_sat {
            low_sat = 0.0;
        }

        self.min_balance_sat[end] = low_sat;
        self.min_balance_sat[1 - end] = link.capacity_sat - high_sat;
        self.updated_s = now_s;

        // The history records the balance as it was before a settled amount left.
        let sent_sat = if result == HopResult::Settled { sat } else { 0.0 };
        let low = PRIOR.at((low_sat + sent_sat) / link.capacity_sat);
        let high = PRIOR.at((high_sat + sent_sat) / link.capacity_sat).max(low);
        if age_s >= LDK_HISTORY_S {
            self.updates = 0;
        }
        self.ranges[self.updates % LDK_RANGES] =
            if end == 0 { [low, high] } else { [1.0 - high, 1.0 - low] };
        self.updates += 1;
    }
}

/// What one customer has learned about other nodes' channels. Each vector is extended when a result
/// for a higher index arrives.
#[derive(Clone)]
pub(super) enum Scorer {
    /// Indexed by channel.
    Ldk(Vec<Option<Box<Liquidity>>>),
    /// Indexed by arc.
    Lnd(Vec<ArcResults>),
}

impl Scorer {
    /// The cost of an attempt.
    pub(super) fn attempt_sat(&self, sat: f32) -> f32 {
        match self {
            Self::Ldk(_) => 0.0,
            Self::Lnd(_) => LND_ATTEMPT_SAT + sat * LND_ATTEMPT_RATE,
        }
    }

    /// The best score that any hop can have for this amount.
    pub(super) fn best_score(&self, sat: f32) -> Score {
        match self {
            Self::Ldk(_) => Score {
                penalty_sat: LDK_HOP_PENALTY_SAT + sat * LDK_HOP_PENALTY_RATE,
                probability: 1.0,
            },
            Self::Lnd(_) => Score { penalty_sat: 0.0, probability: PROVEN_PROBABILITY },
        }
    }

    /// After a channel has failed an HTLC of `sat`, the same payment tries only amounts below this
    /// on it. LDK avoids the channel altogether, while lnd still tries smaller amounts.
    pub(super) const fn limit_after_failure_sat(&self, sat: f32) -> f32 {
        match self {
            Self::Ldk(_) => 0.0,
            Self::Lnd(_) => sat,
        }
    }

    pub(super) fn score(&self, link: &Link, sat: f32, now_s: u64) -> Score {
        let mut score = self.best_score(sat);
        match self {
            Self::Lnd(arcs) => {
                let results = arcs.get(link.arc as usize).unwrap_or(&ArcResults::NONE);
                score.probability = results.probability(sat, now_s);
            }
            Self::Ldk(channels) => {
                let quantile = PRIOR.at(sat / link.capacity_sat);
                let mut probability = (1.0 - quantile) * LDK_UNKNOWN_MINIMUM_FACTOR;
                if let Some(Some(known)) = channels.get(link.arc as usize / 2)
                    && now_s - known.updated_s < LDK_HISTORY_S
                {
                    probability = known.probability(link.end(), quantile);
                    if known.lacks_balance(link, sat, now_s) {
                        score.penalty_sat += IMPOSSIBLE_PENALTY_SAT;
                    }
                }

                let risk_sat = LDK_RISK_PENALTY_SAT + sat * LDK_RISK_PENALTY_RATE;
                score.penalty_sat += NEGATIVE_LOG10.at(probability) * risk_sat;
            }
        }
        score
    }

    pub(super) fn learn(&mut self, link: &Link, sat: f32, result: HopResult, now_s: u64) {
        let arc = link.arc as usize;
        match self {
            Self::Lnd(arcs) => {
                arcs.resize(arcs.len().max(arc + 1), ArcResults::NONE);
                arcs[arc].learn(sat, result, now_s);
            }
            Self::Ldk(channels) => {
                channels.resize(channels.len().max(arc / 2 + 1), None);
                channels[arc / 2].get_or_insert_default().learn(link, sat, result, now_s);
            }
        }
    }
}
