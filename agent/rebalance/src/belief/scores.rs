//! Each result of our own HTLCs tests the GNN against the fixed prior, and the members whose
//! reports predicted it.

use super::prior::{Prior, Shape};
use super::{Beliefs, Faded, Way, Witness};
use serde::{Deserialize, Serialize};

/// Losses and counts are kept in thousandths.
const UNIT: u64 = 1_000;
/// The losses cover about so many recent results.
const MEMORY: u64 = 300;
/// The GNN is set aside while the fixed prior explains the results 20 times better.
const MARGIN: u64 = 3 * UNIT;
/// No result counts as less likely than this, so that one surprise decides nothing.
const UNLIKELY: f64 = 0.01;
/// A member's record halves in this time.
const HALF_LIFE_S: f64 = 86_400.0;
/// A new member counts as having been right so often.
const BENEFIT: f64 = 3.0;
/// Other payments make some honest reports wrong. A member that is right this often is believed
/// in full, and one that is right less often than the first figure not at all.
const RIGHT: (f64, f64) = (0.4, 0.75);

/// Log losses of both priors, with older results fading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Losses {
    pub(super) results: u64,
    weight: u64,
    model: u64,
    bounds: u64,
}

impl Losses {
    fn add(&mut self, model: f64, bounds: f64) {
        let add =
            |sum: u64, new: f64| (sum - sum / MEMORY).saturating_add((new * UNIT as f64) as u64);
        let loss = |chance: f64| -chance.max(UNLIKELY).ln();
        self.results = self.results.saturating_add(1);
        self.weight = add(self.weight, 1.0);
        self.model = add(self.model, loss(model));
        self.bounds = add(self.bounds, loss(bounds));
    }

    pub(super) const fn prefers_bounds(&self) -> bool {
        self.model > self.bounds.saturating_add(MARGIN)
    }
}

/// The accuracy of the GNN and the fixed prior on the node's own HTLCs, given the same bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Calibration {
    /// Results of single hops that the bounds alone did not decide.
    pub results: u64,
    /// The GNN's mean log loss on the recent ones; lower is better.
    pub model_loss: f64,
    /// That of the fixed prior.
    pub bounds_loss: f64,
    /// Whether the GNN scores routes.
    pub model_in_use: bool,
}

/// Counts of a member's confirmed and contradicted bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    right: u64,
    wrong: u64,
    pub(super) at_s: u64,
}

impl Record {
    fn counts(&self, now_s: u64) -> [f64; 2] {
        let left = 0.5_f64.powf(now_s.saturating_sub(self.at_s) as f64 / HALF_LIFE_S);
        [self.right, self.wrong].map(|count| left * count as f64 / UNIT as f64)
    }

    fn add(&mut self, confirmed: bool, now_s: u64) {
        let [right, wrong] = self.counts(now_s);
        // A long honest past must not cover many lies.
        let kept = if confirmed { 1.0 } else { 0.8 };
        let stored = |count: f64| (count * UNIT as f64) as u64;
        self.right = stored(right * kept + f64::from(confirmed));
        (self.wrong, self.at_s) = (stored(wrong + f64::from(!confirmed)), now_s);
    }

    pub(super) fn is_forgotten(&self, now_s: u64) -> bool {
        self.counts(now_s).iter().all(|count| *count < 0.1)
    }
}

impl Beliefs {
    /// The scores of both priors, and which one is in use.
    #[must_use]
    pub fn calibration(&self) -> Calibration {
        let Losses { results, weight, model, bounds } = self.losses;
        let mean = |sum: u64| sum as f64 / weight.max(1) as f64;
        let other = self.estimates.as_ref().is_none_or(|it| it.prior != Prior::Model);
        let model_in_use = !other && !self.losses.prefers_bounds();
        Calibration { results, model_loss: mean(model), bounds_loss: mean(bounds), model_in_use }
    }

    /// The trust in a member's reports, from 0 to 1.
    #[must_use]
    pub fn credibility(&self, member: Witness, now_s: u64) -> f64 {
        let Some(record) = self.records.get(&member).filter(|it| it.wrong > 0) else { return 1.0 };
        let [right, wrong] = record.counts(now_s);
        let share = (right + BENEFIT) / (right + BENEFIT + wrong);
        ((share - RIGHT.0) / (RIGHT.1 - RIGHT.0)).clamp(0.0, 1.0)
    }

    pub(super) fn trust(&self, by: Option<Witness>, now_s: u64) -> f64 {
        by.map_or(1.0, |member| self.credibility(member, now_s))
    }

    /// Call it before the result changes the bounds.
    pub(super) fn score(&mut self, way: Way, sat: u64, passed: bool, now_s: u64) {
        if self.own.contains(&way.id) {
            return;
        }
        let entry = self.found(way);
        let (claimed, [low_by, high_by]) = (entry.bound.now(now_s), entry.by);
        let fits = sat <= claimed.usable_sat;
        let promised = low_by.filter(|_| sat <= claimed.low_sat).map(|by| (by, passed));
        let denied = high_by.filter(|_| fits && sat > claimed.high_sat).map(|by| (by, !passed));
        let bound = self.believed(&entry, now_s);
        if let Some((member, confirmed)) = promised.or(denied) {
            self.records.entry(member).or_default().add(confirmed, now_s);
        }
        let open = bound.low_sat < sat && sat <= bound.high_sat;
        if let Some(shape) = self.estimates.as_ref().filter(|_| open).and_then(|it| it.shape(way)) {
            let chances = [shape, Shape::Fixed]
                .map(|shape| Faded::new(entry.bound, bound).chance(&shape, sat));
            let [model, bounds] = chances.map(|chance| if passed { chance } else { 1.0 - chance });
            self.losses.add(model, bounds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ModelGraph;
    use super::super::tests::{WAY, range};
    use super::*;
    use crate::map::{Edge, Map, Policy};

    const NOW_S: u64 = 1_000_000;

    #[test]
    fn a_member_whose_reports_fail_is_not_believed_until_its_record_fades() {
        let (liar, honest) = (Witness::of(&[2; 33]), Witness::of(&[3; 33]));
        let mut beliefs = Beliefs::default();
        let way = |id| Way { id, ..WAY };
        for id in 0..10 {
            beliefs.hear_balance(way(id), (900_000, 950_000), liar, NOW_S);
            beliefs.hear_balance(way(100 + id), (900_000, 950_000), honest, NOW_S);
        }
        for id in 0..6 {
            beliefs.refused(way(id), 100_000, NOW_S);
            beliefs.passed(way(100 + id), 100_000, NOW_S);
        }
        beliefs.refused(way(106), 100_000, NOW_S);
        assert_eq!([liar, honest].map(|it| beliefs.credibility(it, NOW_S)), [0.0, 1.0]);
        assert_eq!(range(&beliefs, way(9), NOW_S), (0, 980_000));
        beliefs.hear_balance(way(109), (0, 50_000), liar, NOW_S + 1);
        assert_eq!(range(&beliefs, way(109), NOW_S), (890_000, 940_000));
        assert_eq!(beliefs.credibility(liar, NOW_S + 4 * 86_400), 1.0);
    }

    #[test]
    fn the_model_is_set_aside_while_it_predicts_worse_than_the_fixed_prior() {
        let policy = |ppm| Some(Policy { ppm, max_msat: 990_000_000, ..Policy::default() });
        let edge = |id: u8| Edge {
            id: id.into(),
            capacity_sat: WAY.capacity_sat,
            ends: [[id % 20; 33], [20 + id / 20; 33]],
            policies: [policy(10), policy(900)],
        };
        let map = Map::new([0; 33], &(0..200).map(edge).collect::<Vec<_>>());
        let way = |id| Way { id, ..WAY };
        // In our own channels the cheaper side is empty, and the model expects that everywhere.
        let own: Vec<(Way, u64)> = (0..200).step_by(7).map(|id| (way(id), 5_000)).collect();
        let mut beliefs = Beliefs::default();
        let fixed = beliefs.chance(way(199), 100_000, NOW_S);
        beliefs.estimate(&ModelGraph::new(&map), Prior::Model, &own, NOW_S);
        assert!(beliefs.calibration().model_in_use);
        assert!(beliefs.chance(way(199), 100_000, NOW_S) < fixed - 0.2);
        (1..20).for_each(|id| beliefs.passed(way(id), 100_000, NOW_S));
        let scores = beliefs.calibration();
        assert!(!scores.model_in_use && scores.model_loss > scores.bounds_loss, "{scores:?}");
        assert_eq!((scores.results, beliefs.chance(way(199), 100_000, NOW_S)), (17, fixed));
        (20..100).for_each(|id| beliefs.refused(way(id), 100_000, NOW_S));
        assert!(beliefs.calibration().model_in_use);
    }
}
