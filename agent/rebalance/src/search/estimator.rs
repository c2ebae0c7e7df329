//! The liquidity estimator: bounds on remote channels' liquidity, and a prior between the bounds.
//!
//! Bounds come from the node's own HTLCs and from the members of its group. Other payments move
//! balances too, so each bound decays within [`FADE_S`]; our own results remain for weeks as soft
//! evidence. The prior comes from a graph neural network (GNN), unless a simpler prior predicts the
//! node's own results better.
//!
//! Members can lie, so the node's own results are also kept apart from their reports.

mod bound;
mod history;
mod imported;
mod prior;
mod scores;
mod shape;
mod shared;
mod snapshot;
mod stored;

pub use bound::Bound;
pub(crate) use prior::PredictionCache;
pub use prior::{ModelGraph, Prior};
pub use scores::Calibration;
pub use shared::{OwnFinding, Reporter};
pub use snapshot::{BalanceEstimate, Prediction};
pub(crate) use stored::Stored;

use crate::search::graph::RoutingGraph;
use bound::{Entry, Faded};
use history::History;
use imported::Imported;
use prior::Estimates;
use scores::{Losses, Record};
use shape::Shape;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The time after which a liquidity bound has fully decayed, in seconds.
pub const FADE_S: u64 = 6 * 3_600;
/// The maximum number of channels with stored bounds; the oldest are dropped first.
pub(crate) const MAX_BOUNDS: usize = 20_000;
/// The assumed reserve of each channel end is the capacity divided by this.
const RESERVE: u64 = 100;
/// A probability mass below this counts as zero.
const EPSILON: f64 = 1e-9;
/// Other members' liquidity reports can lower a success probability only to this fraction of the
/// estimate from our own HTLCs, so that a false report cannot rule out a channel.
const REPORT_FLOOR: f64 = 0.05;

/// A direction of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelDirection {
    /// The short channel id.
    pub id: u64,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Whether the direction leads to the node with the smaller public key.
    pub back: bool,
}

/// The liquidity estimator's state: bounds, history, priors and the credibility of members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Beliefs {
    entries: BTreeMap<u64, Entry>,
    /// The accuracy of each member's liquidity reports, measured against our own HTLC results.
    records: BTreeMap<Reporter, Record>,
    losses: Losses,
    history: History,
    /// Liquidity ranges from the node's payment history, such as lnd's mission control. They are
    /// private, so they are never written to the state directory, from which the group could get
    /// them.
    imported: Arc<Imported>,
    estimates: Option<Arc<Estimates>>,
    /// The prior balance distributions, computed without other members' liquidity reports.
    unaided_estimates: Option<Arc<Estimates>>,
    /// The ids of our own channels. Their balances are known, so no prediction is scored on them.
    own: BTreeSet<u64>,
}

impl Beliefs {
    /// Restores an earlier run's liquidity bounds by channel id, and drops inconsistent ones.
    #[must_use]
    pub fn new(found: impl IntoIterator<Item = (u64, Bound)>) -> Self {
        let consistent = found.into_iter().filter(|(_, bound)| bound.is_sound()).take(MAX_BOUNDS);
        let entries = consistent.map(|(id, bound)| (id, Entry::new(bound))).collect();
        Self { entries, ..Self::default() }
    }

    /// The unexpired liquidity bounds by channel id, newest first and at most [`MAX_BOUNDS`].
    pub fn kept(&self, now_s: u64) -> Vec<(u64, Bound)> {
        let is_fresh = |bound: &Bound| now_s < bound.latest_s().saturating_add(FADE_S);
        let all = self.entries.iter().map(|(id, entry)| (*id, entry.bound));
        let mut kept: Vec<(u64, Bound)> = all.filter(|(_, bound)| is_fresh(bound)).collect();
        kept.sort_by_key(|(_, bound)| std::cmp::Reverse(bound.latest_s()));
        kept.truncate(MAX_BOUNDS);
        kept
    }

    /// Computes each channel's prior balance distribution from the known liquidity bounds and our
    /// `own` balances. Until the first call, all channels have the same fixed prior.
    pub fn estimate(
        &mut self,
        graph: &ModelGraph,
        prior: Prior,
        own: &[(ChannelDirection, u64)],
        now_s: u64,
    ) {
        self.own = own.iter().map(|(direction, _)| direction.id).collect();

        // The known range of each balance, as shares of the capacity at the end with the smaller
        // key.
        let others = self.entries.iter().filter(|(id, _)| !self.own.contains(id));
        let others = others.map(|(id, entry)| {
            let bound = self.decayed(entry, now_s);
            (*id, (bound.share(bound.low_sat as f64), bound.share(bound.high_sat as f64)))
        });
        let own = own.iter().map(|(direction, local_sat)| {
            let share = *local_sat as f64 / direction.capacity_sat.max(1) as f64;
            (direction.id, if direction.back { (1.0 - share, 1.0 - share) } else { (share, share) })
        });

        let known = others.chain(own).filter(|(_, (low, high))| *low > 0.0 || *high < 1.0);
        self.estimates = Estimates::new(graph, prior, known).map(Arc::new);
    }

    /// Runs the GNN with and without other members' liquidity reports, because a false report also
    /// distorts its estimates of other channels.
    pub(crate) fn estimate_both(
        &mut self,
        graph: &ModelGraph,
        own: &[(ChannelDirection, u64)],
        now_s: u64,
    ) {
        self.estimate(graph, Prior::Model, own, now_s);
        self.unaided_estimates = self.without_reports().and_then(|mut unaided| {
            unaided.estimate(graph, Prior::Model, own, now_s);
            unaided.estimates
        });
    }

    /// A copy without other members' liquidity reports; `None` if no remote channel has any.
    pub(crate) fn without_reports(&self) -> Option<Self> {
        let mut others = self.entries.iter().filter(|(id, _)| !self.own.contains(id));
        others.any(|(_, entry)| entry.has_reports()).then(|| {
            let bounds = self.entries.iter().map(|(id, entry)| (*id, entry.own_bound()));
            let known = bounds.filter(|(_, bound)| bound.latest_s() > 0);
            // Omit the priors' accuracy scores, which members' liquidity reports have influenced.
            Self {
                history: self.history.clone(),
                imported: Arc::clone(&self.imported),
                estimates: self.unaided_estimates.clone(),
                ..Self::new(known)
            }
        })
    }

    /// Forgets what was learned about the selected channels since `earlier`.
    pub fn restore(&mut self, earlier: &Self, is_selected: &dyn Fn(u64) -> bool) {
        self.entries.retain(|id, _| !is_selected(*id));
        self.entries.extend(earlier.entries.iter().filter(|(id, _)| is_selected(**id)));
        self.history.restore(&earlier.history, is_selected);
    }

    /// The ids of the channels with recorded liquidity bounds.
    pub fn known_channels(&self) -> impl ExactSizeIterator<Item = u64> + '_ {
        self.entries.keys().copied()
    }

    /// A direction's liquidity distribution, before weighting by its last measured range.
    fn prior(&self, direction: ChannelDirection) -> Shape {
        let estimates = self.estimates.as_ref();
        estimates
            .and_then(|estimates| estimates.shape(direction, &self.losses))
            .unwrap_or(Shape::FIXED)
    }

    /// A channel direction's liquidity distribution: the prior, weighted towards the last measured
    /// range. `now` holds the current liquidity bounds.
    fn shape(&self, direction: ChannelDirection, now: &Bound, now_s: u64) -> Shape {
        let prior = self.prior(direction);
        let Some(evidence) = self.soft_evidence(direction, now_s) else { return prior };
        prior.with_evidence(evidence.range.shares(now), evidence.weight)
    }

    /// A channel direction's liquidity bounds as recorded, before they decay with age.
    fn recorded(&self, direction: ChannelDirection) -> Entry {
        let entry = self.entries.get(&direction.id).copied();
        entry
            .unwrap_or_else(|| Entry::new(Bound::unknown_balance(direction.capacity_sat)))
            .along(direction)
    }

    /// The liquidity bounds of `entry`, widened by age. A bound that a less credible member
    /// reported is treated as older.
    fn decayed(&self, entry: &Entry, now_s: u64) -> Bound {
        let mut bound = entry.bound;
        let added_age_s = |by| ((1.0 - self.trust(by, now_s)) * FADE_S as f64) as u64;
        let [low_s, high_s] = entry.by.map(added_age_s);
        bound.low_at_s = bound.low_at_s.saturating_sub(low_s);
        bound.high_at_s = bound.high_at_s.saturating_sub(high_s);
        bound.now(now_s)
    }

    /// The liquidity bounds of a direction, after decay.
    pub fn bound(&self, direction: ChannelDirection, now_s: u64) -> Bound {
        match self.entries.get(&direction.id) {
            Some(entry) => self.decayed(&entry.along(direction), now_s),
            // The common case: no HTLC has measured this channel's liquidity.
            None => Bound::unknown_balance(direction.capacity_sat),
        }
    }

    /// Applies one of our HTLC results to both copies of a channel's liquidity bounds: with and
    /// without other members' reports.
    fn update(
        &mut self,
        direction: ChannelDirection,
        now_s: u64,
        change: impl Fn(&mut Entry, Bound),
    ) {
        let mut entry = self.recorded(direction);
        if entry.has_reports() {
            let mut unaided = Entry::new(entry.own_bound());
            let now = unaided.bound.now(now_s);
            change(&mut unaided, now);
            entry.own = Some(unaided.bound);
        }

        let now = self.decayed(&entry, now_s);
        change(&mut entry, now);

        let entry = entry.along(direction);
        if !self.own.contains(&direction.id) {
            self.history.record(direction.id, &entry.own_bound().now(now_s), now_s);
        }
        self.entries.insert(direction.id, entry);
    }

    /// Records that the direction forwarded our HTLC of `sat`.
    pub fn passed(&mut self, direction: ChannelDirection, sat: u64, now_s: u64) {
        self.score(direction, sat, true, now_s);
        self.update(direction, now_s, |entry, now| {
            entry.at_least(now, sat, None, now_s);
            entry.own_at_s = now_s;
        });
    }

    /// Records that the direction failed our HTLC of `sat` for insufficient liquidity.
    pub fn refused(&mut self, direction: ChannelDirection, sat: u64, now_s: u64) {
        self.score(direction, sat, false, now_s);
        self.update(direction, now_s, |entry, now| {
            entry.at_most(now, sat.saturating_sub(1), None, now_s);
            entry.own_at_s = now_s;
        });
    }

    /// Records a settled payment of `sat` in this direction. `is_certain` is false if a parallel
    /// channel may have carried it.
    pub fn moved(&mut self, direction: ChannelDirection, sat: u64, is_certain: bool, now_s: u64) {
        self.update(direction, now_s, |entry, _| {
            entry.shift(sat, is_certain, None, now_s);
            let sat = if is_certain { sat } else { 0 };
            entry.own_moved_sat = entry.own_moved_sat.saturating_add_unsigned(sat);
            entry.own_at_s = now_s;
        });
    }

    /// The probability that the direction can forward `sat`.
    pub fn chance(&self, direction: ChannelDirection, sat: u64, now_s: u64) -> f64 {
        self.chances(direction, now_s).1(sat)
    }

    /// [`Self::chance`] for the direction with the index `arc` in `graph`. A route search queries
    /// tens of thousands of directions, so there is a fast path for those with only a prior.
    pub(crate) fn chance_in_graph(
        &self,
        graph: &RoutingGraph,
        arc: u32,
        sat: u64,
        now_s: u64,
    ) -> f64 {
        let direction = graph.direction_at(arc);
        let estimates = self.estimates.as_deref();
        let prior =
            estimates.and_then(|estimates| estimates.shape_at(arc, direction, &self.losses));

        if self.entries.contains_key(&direction.id)
            || self.soft_evidence(direction, now_s).is_some()
        {
            return self.chance(direction, sat, now_s);
        }
        Bound::unknown_balance(direction.capacity_sat).chance(&prior.unwrap_or(Shape::FIXED), sat)
    }

    /// A direction's likeliest liquidity bounds, and its success probability by amount in sat.
    pub fn chances(
        &self,
        direction: ChannelDirection,
        now_s: u64,
    ) -> (Bound, impl Fn(u64) -> f64 + use<>) {
        let entry = self.recorded(direction);
        let now =
            if entry.bound.latest_s() > 0 { self.decayed(&entry, now_s) } else { entry.bound };
        let faded = Faded::new(entry.bound, now);
        let shape = self.shape(direction, &now, now_s);

        // Members' reports cannot lower the probability below a share of our own estimate.
        let own = entry.has_reports().then(|| entry.own_bound());
        let own = own.map(|own| Faded::new(own, own.now(now_s)));
        let chance = move |sat| {
            let floor = own.map_or(0.0, |own| REPORT_FLOOR * own.chance(&Shape::FIXED, sat));
            faded.chance(&shape, sat).max(floor)
        };

        let likeliest = if faded.doubt < 0.5 { faded.holding } else { now };
        (likeliest, chance)
    }

    /// The quantile `part` (0 to 1) of the direction's estimated liquidity, in sat.
    pub fn quantile(&self, direction: ChannelDirection, part: f64, now_s: u64) -> f64 {
        self.quantiles(direction, now_s)(part)
    }

    /// A function from a probability (0 to 1) to that quantile of a direction's liquidity, in sat.
    pub(crate) fn quantiles(
        &self,
        direction: ChannelDirection,
        now_s: u64,
    ) -> impl Fn(f64) -> f64 + use<> {
        let bound = self.bound(direction, now_s);
        let shape = self.shape(direction, &bound, now_s);
        let low = bound.low_sat as f64;
        let high = bound.high_sat as f64;

        // Use the distribution truncated to the bounds, or a uniform one if it has no mass there.
        let cdf_low = shape.below(bound.share(low));
        let cdf_high = shape.below(bound.share(high));
        move |part| {
            if cdf_high - cdf_low < EPSILON {
                return low + (high - low) * part;
            }
            let sat =
                shape.quantile(cdf_low + (cdf_high - cdf_low) * part) * bound.usable_sat as f64;
            (sat - bound.moved_sat as f64).min(high).max(low)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) const FORWARD: ChannelDirection =
        ChannelDirection { id: 7, capacity_sat: 1_000_000, back: false };
    pub(super) const BACK: ChannelDirection = ChannelDirection { back: true, ..FORWARD };

    pub(super) fn range(beliefs: &Beliefs, direction: ChannelDirection, now_s: u64) -> (u64, u64) {
        let bound = beliefs.bound(direction, now_s);
        (bound.low_sat, bound.high_sat)
    }

    #[test]
    fn the_two_directions_have_complementary_bounds() {
        let mut beliefs = Beliefs::default();
        assert_eq!(range(&beliefs, FORWARD, 0), (0, 980_000));
        beliefs.refused(FORWARD, 600_001, 100_000);
        beliefs.passed(FORWARD, 200_000, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (200_000, 600_000));
        assert_eq!(range(&beliefs, BACK, 100_000), (380_000, 780_000));
        beliefs.moved(FORWARD, 150_000, true, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (50_000, 450_000));
    }

    #[test]
    fn bounds_fade_within_six_hours_and_contradictions_forget_the_older_one() {
        let mut beliefs = Beliefs::default();
        beliefs.refused(FORWARD, 500_001, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000 + FADE_S / 2), (0, 740_000));
        assert_eq!(range(&beliefs, FORWARD, 100_000 + FADE_S), (0, 980_000));
        assert_eq!(beliefs.kept(100_000 + FADE_S), []);
        beliefs.passed(FORWARD, 700_000, 100_000);
        assert_eq!(range(&beliefs, FORWARD, 100_000), (700_000, 980_000));
    }

    #[test]
    fn a_large_depleted_channel_is_not_expected_to_refill_within_minutes() {
        let mut beliefs = Beliefs::default();
        let direction = ChannelDirection { capacity_sat: 100_000_000, ..FORWARD };
        let unknown = beliefs.chance(direction, 300_000, 100_000);
        beliefs.refused(direction, 300_000, 100_000);
        let after = |seconds| beliefs.chance(direction, 300_000, 100_000 + seconds);
        assert!(after(0) == 0.0 && after(600) < 0.03);
        // After its liquidity bound expires, a past failure still halves the success probability.
        assert!((after(FADE_S) / unknown - 0.51).abs() < 0.01, "{}", after(FADE_S));
    }

    #[test]
    fn unknown_channels_are_often_nearly_empty_or_nearly_full() {
        let beliefs = Beliefs::default();
        let at = |part| beliefs.quantile(FORWARD, part, 0).round() / 980_000.0;
        assert!(at(0.2) < 0.1 && at(0.8) > 0.9, "{} {}", at(0.2), at(0.8));
        assert!((at(0.5) - 0.5).abs() < 0.01, "{}", at(0.5));
    }
}
