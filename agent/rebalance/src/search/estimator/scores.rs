//! Scores liquidity predictions against our own HTLC results: those of the prior distributions, of
//! earlier measurements, and of other members' reports.

use super::prior::Prior;
use super::shape::{Correction, Shape};
use super::{Beliefs, Bound, ChannelDirection, Faded, Reporter};
use debal_learn::gnn::balances::Bimodal;
use serde::{Deserialize, Serialize};

/// The fixed-point scale: log losses and counts are stored in thousandths.
const UNIT: u64 = 1_000;
/// The approximate number of recent HTLC results that the log losses cover.
const MEMORY: u64 = 300;
/// A simpler liquidity prior replaces the GNN if its total log loss is lower by more than this: 3
/// nats, or a likelihood ratio of 20.
const MARGIN: u64 = 3 * UNIT;
/// The floor on an HTLC result's likelihood, so that one outlier cannot decide which prior is used.
const MIN_LIKELIHOOD: f64 = 0.01;
/// The half-life of a member's counts of confirmed and contradicted liquidity reports.
const HALF_LIFE_S: f64 = 86_400.0;
/// The number of confirmed liquidity reports that each member is credited with from the start.
const INITIAL_CONFIRMED: f64 = 3.0;
/// The fractions of a member's liquidity reports that must prove correct for a credibility of 0 and
/// of 1. Full credibility allows errors, because later payments outdate honest reports.
const ACCURACY_RANGE: (f64, f64) = (0.4, 0.75);

/// Each liquidity prior's log loss on our recent HTLC results, and the GNN's calibration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Losses {
    pub(super) results: u64,
    /// The decayed number of results in the sums, by which they are divided for a mean.
    weight: u64,
    /// The log loss of the GNN.
    model: u64,
    /// The log loss of the fixed prior.
    #[serde(rename = "bounds")]
    fixed: u64,
    /// The log loss of [`Prior::DearerSideEmpty`].
    rule: u64,
    pub(super) correction: Correction,
}

/// The probability that each liquidity prior assigned to one HTLC result.
struct Likelihoods {
    model: f64,
    rule: f64,
    fixed: f64,
}

impl Losses {
    /// Adds one result to each sum. Earlier results decay exponentially.
    fn add(&mut self, likelihoods: &Likelihoods) {
        let add =
            |sum: u64, new: f64| (sum - sum / MEMORY).saturating_add((new * UNIT as f64) as u64);
        let loss = |chance: f64| -chance.max(MIN_LIKELIHOOD).ln();
        self.results = self.results.saturating_add(1);
        self.weight = add(self.weight, 1.0);
        self.model = add(self.model, loss(likelihoods.model));
        self.rule = add(self.rule, loss(likelihoods.rule));
        self.fixed = add(self.fixed, loss(likelihoods.fixed));
    }

    /// The prior to use: the GNN, unless another's log loss is lower by more than [`MARGIN`].
    pub(super) fn choice(&self) -> Prior {
        if self.model <= self.rule.min(self.fixed).saturating_add(MARGIN) {
            Prior::Model
        } else if self.rule < self.fixed {
            Prior::DearerSideEmpty
        } else {
            Prior::Fixed
        }
    }
}

/// How accurately each liquidity prior (GNN, fee rate rule, fixed) predicts our HTLC results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Calibration {
    /// The number of scored HTLC results. Those that known liquidity bounds implied are not scored.
    pub results: u64,
    /// The GNN's mean log loss on recent results; lower is better.
    pub model_loss: f64,
    /// The mean log loss of the fixed prior.
    pub bounds_loss: f64,
    /// Whether routing uses the GNN's liquidity estimates.
    pub model_in_use: bool,
    /// The mean log loss of the rule that the end with the higher fee rate is depleted.
    #[serde(default)]
    pub rule_loss: f64,
    /// Whether routing uses the rule that the end with the higher fee rate is depleted.
    #[serde(default)]
    pub rule_in_use: bool,
}

/// The counts of a member's liquidity reports that our own HTLCs confirmed and contradicted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    right: u64,
    wrong: u64,
    pub(super) at_s: u64,
}

impl Record {
    /// The confirmed and the contradicted count at `now_s`, after decay.
    fn counts(&self, now_s: u64) -> [f64; 2] {
        let decay = 0.5_f64.powf(now_s.saturating_sub(self.at_s) as f64 / HALF_LIFE_S);
        [self.right, self.wrong].map(|count| decay * count as f64 / UNIT as f64)
    }

    fn add(&mut self, confirmed: bool, now_s: u64) {
        let [right, wrong] = self.counts(now_s);
        // A false liquidity report cuts the confirmed count, so past honesty cannot mask lies.
        let retained_share = if confirmed { 1.0 } else { 0.8 };
        let stored = |count: f64| (count * UNIT as f64) as u64;
        self.right = stored(right * retained_share + f64::from(confirmed));
        self.wrong = stored(wrong + f64::from(!confirmed));
        self.at_s = now_s;
    }

    pub(super) fn is_forgotten(&self, now_s: u64) -> bool {
        self.counts(now_s).iter().all(|count| *count < 0.1)
    }
}

impl Beliefs {
    /// How well each liquidity prior predicts our HTLC results, and which one routing uses.
    pub fn calibration(&self) -> Calibration {
        let losses = &self.losses;
        let mean = |sum: u64| sum as f64 / losses.weight.max(1) as f64;
        let in_use = self.estimates.as_ref().map(|estimates| estimates.in_use(losses));
        Calibration {
            results: losses.results,
            model_loss: mean(losses.model),
            bounds_loss: mean(losses.fixed),
            model_in_use: in_use == Some(Prior::Model),
            rule_loss: mean(losses.rule),
            rule_in_use: in_use == Some(Prior::DearerSideEmpty),
        }
    }

    /// The trust in a member's liquidity reports, from 0 to 1.
    pub fn credibility(&self, member: Reporter, now_s: u64) -> f64 {
        let Some(record) = self.records.get(&member).filter(|record| record.wrong > 0) else {
            return 1.0;
        };
        let [right, wrong] = record.counts(now_s);
        let share = (right + INITIAL_CONFIRMED) / (right + INITIAL_CONFIRMED + wrong);
        ((share - ACCURACY_RANGE.0) / (ACCURACY_RANGE.1 - ACCURACY_RANGE.0)).clamp(0.0, 1.0)
    }

    /// The credibility of a bound's source; `None` is our own node, which is fully trusted.
    pub(super) fn trust(&self, by: Option<Reporter>, now_s: u64) -> f64 {
        by.map_or(1.0, |member| self.credibility(member, now_s))
    }

    /// Scores each prediction of a direction's liquidity against an HTLC result. Must be called
    /// before the result changes the liquidity bounds.
    pub(super) fn score(
        &mut self,
        direction: ChannelDirection,
        sat: u64,
        passed: bool,
        now_s: u64,
    ) {
        if self.own.contains(&direction.id) {
            return;
        }
        let entry = self.recorded(direction);

        // A member's lower bound predicts that amounts up to it pass, and an upper bound that
        // larger ones fail. The result confirms or contradicts that member.
        let claimed = entry.bound.now(now_s);
        let [low_by, high_by] = entry.by;
        let fits = sat <= claimed.usable_sat;
        let low_verdict = low_by.filter(|_| sat <= claimed.low_sat).map(|by| (by, passed));
        let high_verdict =
            high_by.filter(|_| fits && sat > claimed.high_sat).map(|by| (by, !passed));
        let bound = self.decayed(&entry, now_s);
        if let Some((member, confirmed)) = low_verdict.or(high_verdict) {
            self.records.entry(member).or_default().add(confirmed, now_s);
        }

        // Only a result between the bounds says anything about the distributions.
        if bound.low_sat < sat && sat <= bound.high_sat {
            let trial =
                Trial { direction, sat, passed, faded: Faded::new(entry.bound, bound), bound };
            self.score_history(&trial, now_s);
            self.score_priors(&trial);
        }
    }

    fn score_priors(&mut self, trial: &Trial) {
        let Some(estimates) = &self.estimates else { return };
        let Some(distribution) = estimates.distribution(trial.direction) else { return };
        let Some(fee_rate) = estimates.fee_rate(trial.direction) else { return };
        self.losses.add(&Likelihoods {
            model: trial.likelihood(&Shape::learned(distribution, self.losses.correction)),
            rule: trial.likelihood(&Shape::simple(Bimodal::dearer_side_empty(fee_rate))),
            fixed: trial.likelihood(&Shape::FIXED),
        });
        // Calibrate the GNN only on channels that were never measured, where the prediction is the
        // GNN's alone. Retries on measured channels would bias the calibration.
        if trial.is_unbounded() && self.history.range(trial.direction).is_none() {
            let uncorrected = Shape::learned(distribution, Correction::default());
            self.losses.correction.learn(trial.faded.chance(&uncorrected, trial.sat), trial.passed);
        }
    }

    /// Trains the persistence of measured ranges, on a channel whose bounds have fully decayed.
    fn score_history(&mut self, trial: &Trial, now_s: u64) {
        if let Some(range) = self.history.range(trial.direction).filter(|_| trial.is_unbounded()) {
            let prior = self.prior(trial.direction);
            let if_held = trial.likelihood(&prior.with_evidence(range.shares(&trial.bound), 1.0));
            self.history.learn(range.freshness(now_s), if_held, trial.likelihood(&prior));
        }
    }
}

/// An HTLC result that the channel's known liquidity bounds did not already determine.
struct Trial {
    direction: ChannelDirection,
    sat: u64,
    passed: bool,
    faded: Faded,
    /// The channel's liquidity bounds just before the HTLC result.
    bound: Bound,
}

impl Trial {
    fn likelihood(&self, shape: &Shape) -> f64 {
        let chance = self.faded.chance(shape, self.sat);
        if self.passed { chance } else { 1.0 - chance }
    }

    const fn is_unbounded(&self) -> bool {
        self.bound.low_sat == 0 && self.bound.high_sat == self.bound.usable_sat
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{FORWARD, range};
    use super::super::{ModelGraph, Stored};
    use super::*;
    use crate::search::graph::{Edge, Policy, RoutingGraph};
    use debal_types::NodeKey;

    const NOW_S: u64 = 1_000_000;

    #[test]
    fn a_member_whose_reports_fail_is_not_believed_until_its_record_fades() {
        let liar = Reporter::of(&NodeKey([2; 33]));
        let honest = Reporter::of(&NodeKey([3; 33]));
        let mut beliefs = Beliefs::default();
        let direction = |id| ChannelDirection { id, ..FORWARD };
        for id in 0..10 {
            beliefs.record_reported_balance(direction(id), (900_000, 950_000), liar, NOW_S);
            beliefs.record_reported_balance(direction(100 + id), (900_000, 950_000), honest, NOW_S);
        }
        for id in 0..6 {
            beliefs.refused(direction(id), 100_000, NOW_S);
            beliefs.passed(direction(100 + id), 100_000, NOW_S);
        }
        beliefs.refused(direction(106), 100_000, NOW_S);
        assert_eq!([liar, honest].map(|member| beliefs.credibility(member, NOW_S)), [0.0, 1.0]);
        assert_eq!(range(&beliefs, direction(9), NOW_S), (0, 980_000));
        beliefs.record_reported_balance(direction(109), (0, 50_000), liar, NOW_S + 1);
        assert_eq!(range(&beliefs, direction(109), NOW_S), (890_000, 940_000));
        assert_eq!(beliefs.credibility(liar, NOW_S + 4 * 86_400), 1.0);
    }

    fn direction(id: u64) -> ChannelDirection {
        ChannelDirection { id, ..FORWARD }
    }

    /// Runs the GNN on 1,000 channels whose first end has the lower fee rate. Ids from 900 on are
    /// our own channels, in which that end holds `local_sat`.
    fn estimated(local_sat: u64) -> Beliefs {
        let policy = |ppm| Some(Policy { ppm, max_msat: 990_000_000, ..Policy::default() });
        let edge = |id: u64| Edge {
            id,
            capacity_sat: FORWARD.capacity_sat,
            ends: [
                NodeKey([(id % 100) as u8; 33]),
                NodeKey([(100 + (id + id / 100) % 100) as u8; 33]),
            ],
            policies: [policy(10), policy(900)],
        };
        let graph = RoutingGraph::new(NodeKey([0; 33]), &(0..1_000).map(edge).collect::<Vec<_>>());
        let own: Vec<(ChannelDirection, u64)> =
            (900..1_000).map(|id| (direction(id), local_sat)).collect();
        let mut beliefs = Beliefs::default();
        beliefs.estimate(&ModelGraph::new(&graph), Prior::Model, &own, NOW_S);
        beliefs
    }

    #[test]
    fn own_results_choose_among_the_model_the_rule_and_the_fixed_prior() {
        let chance = |beliefs: &Beliefs| beliefs.chance(direction(899), 490_000, NOW_S);
        // In our channels the end with the lower fee rate is empty, so the GNN expects the same of
        // remote channels.
        let mut beliefs = estimated(5_000);
        assert!(beliefs.calibration().model_in_use && chance(&beliefs) < 0.3);
        (0..20).for_each(|id| beliefs.passed(direction(id), 490_000, NOW_S));
        let scores = beliefs.calibration();
        assert!(scores.rule_in_use && !scores.model_in_use, "{scores:?}");
        assert!(scores.rule_loss < scores.bounds_loss && scores.bounds_loss < scores.model_loss);
        assert_eq!(scores.results, 20);
        assert!((chance(&beliefs) - 0.8).abs() < 1e-6);

        (20..40).for_each(|id| beliefs.refused(direction(id), 490_000, NOW_S));
        let scores = beliefs.calibration();
        assert!(!scores.rule_in_use && !scores.model_in_use, "{scores:?}");
        assert!((chance(&beliefs) - 0.5).abs() < 1e-6);

        (40..200).for_each(|id| beliefs.refused(direction(id), 490_000, NOW_S));
        assert!(beliefs.calibration().model_in_use);
    }

    #[test]
    fn own_results_correct_the_model_and_the_correction_survives_a_restart() {
        let mut beliefs = estimated(5_000);
        let before = beliefs.chance(direction(899), 490_000, NOW_S);
        (0..200).for_each(|id| beliefs.refused(direction(id), 490_000, NOW_S));
        let stored = serde_json::to_string(&Stored::from(&beliefs)).unwrap();
        let mut restarted = estimated(5_000);
        restarted.merge(serde_json::from_str::<Stored>(&stored).unwrap().into());
        assert!(restarted.calibration().model_in_use);
        assert!(restarted.chance(direction(899), 490_000, NOW_S) < 0.7 * before);
    }

    #[test]
    fn the_state_of_4d07068_opens_without_the_scores_of_its_model() {
        let stored = r#"{"bounds":[{"id":7,"usable_sat":980000,"low_sat":0,"high_sat":99999,
            "low_at_s":0,"high_at_s":1000000,"moved_sat":0,"moved_at_s":0,"by":[null,null],
            "own_at_s":1000000,"own_moved_sat":0,"stated_at_s":0}],
            "members":[[5,{"right":0,"wrong":9000,"at_s":1000000}]],
            "losses":{"results":40,"weight":37000,"model":30000,"bounds":20000}}"#;
        let beliefs = Beliefs::from(serde_json::from_str::<Stored>(stored).unwrap());
        assert_eq!(range(&beliefs, FORWARD, NOW_S), (0, 99_999));
        assert_eq!((beliefs.records.len(), beliefs.calibration().results), (1, 0));
    }
}
