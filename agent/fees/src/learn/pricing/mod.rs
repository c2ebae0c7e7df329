//! Learns the fee rate for a peer's channels, as a curve over their balance.
//!
//! The curve starts at an *anchor*, which is the operator's rate or a market rate. Recent outflow
//! raises it. The posterior over demand curves then shifts it towards the rate that earns most, as
//! far as the forwards support that. A *markdown* lowers the rate of a full channel whose customers
//! have left. Failed forwards are not used, because anyone can cause them for free.
//!
//! Payments that arrive close together count as one *burst*.

mod curve;
mod evidence;
#[cfg(test)]
mod tests;
mod tuning;

pub use curve::RateCurve;
pub use tuning::Tuning;

use crate::learn::traffic::{ChannelDemand, NodeDemand};
use curve::Markdown;
use evidence::{Evidence, Pool};

/// This share of the recent inflow is subtracted from the recent outflow, before that raises the
/// rate.
const INFLOW_SHARE: f64 = 0.65;
/// The anchor of a channel that still has its node's default rate, at half of its capacity.
const USUAL_PPM: f64 = 330.0;
/// The exponent with which the competitors' rate moves an estimated start.
const COMPETITORS_WEIGHT: f64 = 0.3;
/// A markdown starts after `MARKDOWN_DAYS` without a sale, so that a quiet weekend causes none.
/// Each halving of the rate then takes as long again, and also `MARKDOWN_BURSTS` more bursts that
/// were expected but did not come.
const MARKDOWN_DAYS: f64 = 2.0;
const MARKDOWN_BURSTS: f64 = 4.0;

/// The point through which a channel's curve passes before any evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    /// The operator's rate.
    pub fee_ppm: u32,
    /// The local balance, in millionths of the capacity.
    pub local_share_ppm: u32,
}

impl Anchor {
    /// The operator's rate at a balance.
    #[must_use]
    pub fn new(fee_ppm: u32, local_sat: u64, capacity_sat: u64) -> Self {
        let share = (local_sat as f64 / capacity_sat.max(1) as f64).min(1.0);
        Self { fee_ppm, local_share_ppm: (1e6 * share) as u32 }
    }

    /// A rate at half of the capacity.
    #[must_use]
    pub const fn at_half(fee_ppm: u32) -> Self {
        Self { fee_ppm, local_share_ppm: 500_000 }
    }

    /// The anchor for a channel that still has its node's default rate.
    #[must_use]
    pub fn for_default_rate(competitors_ppm: Option<u32>) -> Self {
        Self::estimated(USUAL_PPM, competitors_ppm)
    }

    /// An anchor that is estimated from `usual_ppm` and from `competitors_ppm`, the typical rate of
    /// other nodes towards the peer. Anyone can announce such rates, so their effect is small.
    #[must_use]
    pub fn estimated(usual_ppm: f64, competitors_ppm: Option<u32>) -> Self {
        // Competitors at 300 ppm leave `usual_ppm` unchanged.
        let ratio = competitors_ppm.map_or(1.0, |ppm| (f64::from(ppm.min(5_000)) + 100.0) / 400.0);
        Self::at_half((usual_ppm * ratio.powf(COMPETITORS_WEIGHT)) as u32)
    }
}

/// The source of an [`Anchor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnchorKind {
    /// The operator has chosen the rate.
    Operator,
    /// The channel still had its node's default rate, so a usual rate was estimated for it.
    Usual,
    /// The operator has chosen market rates, which have a steeper curve.
    Market,
}

/// The error that one of a peer's figures is infinite or NaN, so that it has no curve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotFinite;

/// One of a peer's channels.
#[derive(Clone, Copy, Debug)]
pub struct AnchoredChannel<'a> {
    /// The channel's demand.
    pub demand: &'a ChannelDemand,
    /// The channel's anchor.
    pub anchor: Anchor,
}

/// The channels with one peer. Senders and the node use them interchangeably, so they have one
/// rate.
#[derive(Clone, Debug)]
pub struct Peer<'a> {
    /// The channels, of which there is at least one.
    pub channels: Vec<AnchoredChannel<'a>>,
    /// The source of their anchors.
    pub anchor_kind: AnchorKind,
    /// The lowest rate that the rules allow.
    pub min_ppm: u32,
    /// The rate that rebalancing into these channels has recently cost.
    pub replacement_ppm: Option<u32>,
}

impl Peer<'_> {
    fn sum(&self, of: impl Fn(&ChannelDemand) -> f64) -> f64 {
        self.channels.iter().map(|channel| of(channel.demand)).sum()
    }

    /// The number of bursts required for a rate below the operator's. It is higher on a quiet node,
    /// where a wrong cut would stay for months, than on a busy one, which corrects it in days.
    fn bursts_for_cut(&self, node: &NodeDemand, tuning: &Tuning) -> f64 {
        if self.anchor_kind != AnchorKind::Operator {
            return 0.0;
        }
        tuning.cut_bursts * (tuning.quiet_bursts_per_day / node.typical_bursts).min(1.0).powi(2)
    }

    /// The markdown for lost customers. The posterior assumes steady demand, so without this, old
    /// sales at a high rate would keep that rate for months after their customers have left.
    fn markdown(&self, node: &NodeDemand, tuning: &Tuning) -> Markdown {
        let missed_bursts = self.sum(|demand| demand.silence.missed_bursts);
        // Customers that have moved to a parallel channel are not lost.
        let days = self.channels.iter().map(|channel| channel.demand.silence.days).reduce(f64::min);
        let by_bursts = (missed_bursts - tuning.lost_bursts) / MARKDOWN_BURSTS;
        let by_time = days.unwrap_or(0.0) / MARKDOWN_DAYS - 1.0;
        let spare_bursts = missed_bursts - self.bursts_for_cut(node, tuning);
        Markdown {
            halvings: by_bursts.min(by_time).max(0.0),
            lowest_share: tuning.deepest_cut(spare_bursts).max(0.5),
        }
    }

    fn curve(&self, node: &NodeDemand, tuning: &Tuning) -> RateCurve {
        let capacity_sat = self.sum(|demand| demand.state.capacity_sat as f64).max(1.0);
        let anchor_sat = self.channels.iter().map(|channel| {
            channel.demand.state.capacity_sat as f64 * f64::from(channel.anchor.local_share_ppm)
        });
        // lnd's senders price a hop at the highest rate of its channels.
        let anchor_ppm = self.channels.iter().map(|channel| channel.anchor.fee_ppm).max();
        let inflow_sat = self.sum(|demand| demand.recent.in_sat);
        let outflow_sat =
            self.sum(|demand| demand.recent.scarce_out_sat) - INFLOW_SHARE * inflow_sat;
        let is_market = self.anchor_kind == AnchorKind::Market;

        RateCurve {
            anchor_ppm: f64::from(anchor_ppm.unwrap_or(0).max(self.min_ppm).max(1)),
            learned_factor: 1.0,
            local_sat: self.sum(|demand| demand.state.local_sat as f64),
            anchor_sat: anchor_sat.sum::<f64>() / 1e6,
            capacity_sat,
            forwards: self.sum(|demand| demand.forwards.into()) as u32,
            replacement_ppm: self.replacement_ppm.unwrap_or(0),
            slope: if is_market { tuning.market_slope } else { tuning.slope },
            falling_share: if is_market { 1.0 } else { tuning.falling_share },
            sell_out: (tuning.sell_out_gain * outflow_sat / capacity_sat)
                .min(tuning.sell_out_max)
                .max(0.0),
            returned_share: (inflow_sat / self.sum(|demand| demand.recent.out_sat).max(1.0))
                .min(1.0),
            markdown: self.markdown(node, tuning),
        }
    }
}

/// Computes the curve of each peer, in the same order. One peer's error does not affect the others.
pub fn rate_curves(
    peers: &[Peer<'_>],
    node: &NodeDemand,
    tuning: &Tuning,
) -> Vec<Result<RateCurve, NotFinite>> {
    let evidence: Vec<_> = peers.iter().map(|peer| Evidence::new(peer, node, tuning)).collect();
    let pool = Pool::new(evidence.iter().flatten());

    let sum = |of: fn(&ChannelDemand) -> f64| peers.iter().map(|peer| peer.sum(of)).sum::<f64>();
    // A forward also refills its incoming channel, which is valued at a share of the mean rate.
    let fees = sum(|demand| demand.sold_sat as f64 * demand.paid_ppm.unwrap_or(0) as f64);
    let credit_ppm = tuning.inflow_credit * fees / sum(|demand| demand.sold_sat as f64).max(1.0);
    evidence.into_iter().map(|own| own?.learn(&pool, credit_ppm, tuning)).collect()
}
