//! The bounds on one channel's balance: how HTLC results change them, and how they decay.

use super::shape::Shape;
use super::{ChannelDirection, EPSILON, FADE_S, RESERVE, Reporter};
use serde::{Deserialize, Serialize};

/// The bounds on the amount that a channel's end with the smaller public key can send. The other
/// end holds the rest of the usable capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    /// The capacity minus both channel reserves.
    pub usable_sat: u64,
    /// The lower bound on the liquidity.
    pub low_sat: u64,
    /// The upper bound on the liquidity.
    pub high_sat: u64,
    /// When the lower liquidity bound was observed, in Unix seconds.
    pub low_at_s: u64,
    /// When the upper liquidity bound was observed, in Unix seconds.
    pub high_at_s: u64,
    /// The net amount that known payments have sent from the end with the smaller key; negative if
    /// it received more. The prior balance distribution is shifted by this amount.
    pub moved_sat: i64,
    /// When `moved_sat` last changed, Unix seconds.
    pub moved_at_s: u64,
}

impl Bound {
    pub(super) const fn unknown_balance(capacity_sat: u64) -> Self {
        let usable_sat = capacity_sat - capacity_sat / RESERVE * 2;
        Self {
            usable_sat,
            low_sat: 0,
            high_sat: usable_sat,
            low_at_s: 0,
            high_at_s: 0,
            moved_sat: 0,
            moved_at_s: 0,
        }
    }

    /// The liquidity bounds at `now_s`. They widen linearly to the full range over [`FADE_S`].
    pub(super) fn now(self, now_s: u64) -> Self {
        let decay = |value: u64, at_s: u64| {
            let remaining_s = FADE_S.saturating_sub(now_s.saturating_sub(at_s));
            let part = u128::from(value) * u128::from(remaining_s) / u128::from(FADE_S);
            u64::try_from(part).unwrap_or(value)
        };

        let excluded_sat = self.usable_sat.saturating_sub(self.high_sat);
        let high_sat = self.usable_sat - decay(excluded_sat, self.high_at_s);
        let moved = decay(self.moved_sat.unsigned_abs(), self.moved_at_s);
        let moved = i64::try_from(moved).unwrap_or(i64::MAX);
        let moved_sat = moved * self.moved_sat.signum();
        Self { low_sat: decay(self.low_sat, self.low_at_s), high_sat, moved_sat, ..self }
    }

    /// The bounds of the reverse direction.
    pub(super) const fn back(self) -> Self {
        let Self { usable_sat, low_sat, high_sat, low_at_s, high_at_s, .. } = self;
        Self {
            moved_sat: self.moved_sat.saturating_neg(),
            moved_at_s: self.moved_at_s,
            usable_sat,
            low_sat: usable_sat.saturating_sub(high_sat),
            high_sat: usable_sat.saturating_sub(low_sat),
            low_at_s: high_at_s,
            high_at_s: low_at_s,
        }
    }

    pub(super) fn is_sound(&self) -> bool {
        self.low_sat <= self.high_sat && self.high_sat <= self.usable_sat
    }

    pub(super) fn latest_s(&self) -> u64 {
        self.low_at_s.max(self.high_at_s)
    }

    /// Converts a liquidity of `sat` to a fraction of the usable capacity. Known payments are added
    /// back, because the prior distribution describes the balance before them.
    pub(super) fn share(&self, sat: f64) -> f64 {
        ((sat + self.moved_sat as f64) / self.usable_sat.max(1) as f64).clamp(0.0, 1.0)
    }

    /// The probability that the direction can forward `sat`.
    pub(super) fn chance(&self, shape: &Shape, sat: u64) -> f64 {
        if sat <= self.low_sat || sat > self.high_sat {
            return if sat <= self.low_sat { 1.0 } else { 0.0 };
        }
        let amounts = [self.low_sat, sat, self.high_sat];
        let [low, at, high] = amounts.map(|sat| shape.below(self.share(sat as f64)));
        // If the prior has no mass between the bounds, assume a uniform distribution.
        let uniform = || (self.high_sat - sat) as f64 / (self.high_sat - self.low_sat) as f64;
        if high - low < EPSILON { uniform() } else { (high - at) / (high - low) }
    }
}

/// A direction's aged liquidity bounds, as a mixture of two cases.
///
/// A depleted channel usually stays depleted, or else receives a large amount. So its upper bound
/// either still holds or has widened, which grows more likely with age.
#[derive(Clone, Copy)]
pub(super) struct Faded {
    /// The bounds after decay.
    pub(super) widened: Bound,
    /// The same, but with the upper bound as it was recorded.
    pub(super) holding: Bound,
    /// The probability that the recorded upper liquidity bound is outdated, so `widened` applies.
    pub(super) doubt: f64,
}

impl Faded {
    pub(super) fn new(recorded: Bound, widened: Bound) -> Self {
        let holding = Bound { high_sat: recorded.high_sat.max(widened.low_sat), ..widened };

        // The doubt is the share of the way to the full capacity that the upper bound has decayed.
        let decayed_sat = widened.high_sat.saturating_sub(recorded.high_sat);
        let max_decay_sat = recorded.usable_sat.saturating_sub(recorded.high_sat);
        Self { widened, holding, doubt: decayed_sat as f64 / max_decay_sat.max(1) as f64 }
    }

    pub(super) fn chance(&self, shape: &Shape, sat: u64) -> f64 {
        let widened = if self.doubt > 0.0 { self.widened.chance(shape, sat) } else { 0.0 };
        self.doubt * widened + (1.0 - self.doubt) * self.holding.chance(shape, sat)
    }
}

/// A channel's liquidity bounds, and whether our HTLCs or members' reports established them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    #[serde(flatten)]
    pub(super) bound: Bound,
    /// The members that reported the lower and the upper bound; `None` for our own results.
    #[serde(default)]
    pub(super) by: [Option<Reporter>; 2],
    /// The time of our last HTLC result on the channel, in Unix seconds.
    #[serde(default)]
    pub(super) own_at_s: u64,
    /// The net amount that our own payments have moved over the channel. It does not decay.
    #[serde(default)]
    pub(super) own_moved_sat: i64,
    /// When one of the channel's ends last published its balance.
    #[serde(default)]
    pub(super) stated_at_s: u64,
    /// The liquidity bounds from our own HTLCs alone, saved when a member reports on the channel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) own: Option<Bound>,
}

impl Entry {
    pub(super) const fn new(bound: Bound) -> Self {
        Self { bound, by: [None; 2], own_at_s: 0, own_moved_sat: 0, stated_at_s: 0, own: None }
    }

    pub(super) fn has_reports(&self) -> bool {
        self.own.is_some() || self.by != [None; 2]
    }

    /// The liquidity bounds from our own HTLCs alone, ignoring those that members reported.
    pub(super) fn own_bound(&self) -> Bound {
        if let Some(own) = self.own {
            return own;
        }
        let mut own = self.bound;
        let [low_reported, high_reported] = self.by.map(|by| by.is_some());
        if low_reported {
            own = Bound { low_sat: 0, low_at_s: 0, moved_sat: 0, ..own };
        }
        if high_reported {
            own = Bound { high_sat: own.usable_sat, high_at_s: 0, moved_sat: 0, ..own };
        }
        own
    }

    /// Converts the liquidity bounds between the direction `direction` and the stored direction, in
    /// which the node with the smaller key sends.
    pub(super) fn along(self, direction: ChannelDirection) -> Self {
        if !direction.back {
            return self;
        }
        let [low, high] = self.by;
        let own_moved_sat = self.own_moved_sat.saturating_neg();
        let own = self.own.map(Bound::back);
        Self { bound: self.bound.back(), by: [high, low], own_moved_sat, own, ..self }
    }

    /// Raises the lower liquidity bound to `sat`; `now` holds the bounds after decay.
    pub(super) fn at_least(&mut self, now: Bound, sat: u64, by: Option<Reporter>, at_s: u64) {
        let Self { bound, by: [low_by, high_by], .. } = self;
        let sat = sat.min(bound.usable_sat);
        // An upper bound that this result contradicts is outdated.
        if sat > now.high_sat {
            bound.high_sat = bound.usable_sat;
            bound.high_at_s = 0;
            *high_by = None;
        }
        if sat > now.low_sat {
            bound.low_sat = sat;
            bound.low_at_s = at_s;
            *low_by = by;
        }
        bound.high_sat = bound.high_sat.max(bound.low_sat);
    }

    /// Lowers the upper liquidity bound to `sat`; `now` holds the bounds after decay.
    pub(super) fn at_most(&mut self, now: Bound, sat: u64, by: Option<Reporter>, at_s: u64) {
        let Self { bound, by: [low_by, high_by], .. } = self;
        // A lower bound that this result contradicts is outdated.
        if sat < now.low_sat {
            bound.low_sat = 0;
            bound.low_at_s = 0;
            *low_by = None;
        }
        if sat < now.high_sat {
            bound.high_sat = sat;
            bound.high_at_s = at_s;
            *high_by = by;
        }
        bound.low_sat = bound.low_sat.min(bound.high_sat);
    }

    /// Lowers a direction's liquidity bounds after a payment of `sat` over it. If a parallel
    /// channel may have carried the payment (`is_certain` is false), only the lower bound falls.
    pub(super) fn shift(&mut self, sat: u64, is_certain: bool, by: Option<Reporter>, at_s: u64) {
        let Self { bound, by: [_, high_by], .. } = self;
        bound.low_sat = bound.low_sat.saturating_sub(sat);
        if is_certain {
            // The payment caps the sender's liquidity at the usable capacity less `sat`. Without a
            // timestamp, this upper bound would count as expired.
            if bound.high_at_s == 0 {
                bound.high_at_s = at_s;
                *high_by = by;
            }
            bound.high_sat = bound.high_sat.saturating_sub(sat);
            let added_sat = i64::try_from(sat).unwrap_or(i64::MAX);
            bound.moved_sat = bound.moved_sat.saturating_add(added_sat);
            bound.moved_at_s = at_s;
        }
    }
}
