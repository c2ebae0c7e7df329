//! Scores the arcs for the cycles that bids pay for, in ppm.
//!
//! A bid is a negative cost; asks, non-members' fees and the risk of failure are positive ones.
//! Members' public fees are no cost, because they are rebated.

use super::search::risk_steps;
use super::{ScoredArc, Segment};
use crate::group::market::{Market, Offer};
use crate::group::network::fee_ppm;
use debal_protocol::cycles::Tiers;

/// The small reward for moving a sat towards a channel's target without a bid. It is proportional
/// to the distance from the target, and has this value at a distance of the whole capacity. It is
/// below any fee rate, so it decides only between free moves.
const PULL_PPM: f64 = 0.1;
/// The added value of an urgent bid. It outweighs [`PULL_PPM`], and loses to a bid of one ppm more.
const URGENT_PPM: f64 = 0.25;
/// The cost of a hop, so that of two equal routes the shorter is taken.
const HOP_PPM: f64 = 0.000_2;
/// A free tier is split into segments of the capacity divided by this, because its reward falls as
/// the target gets nearer.
const PULL_STEPS: u64 = 8;
/// Above this public fee rate, a member's rebates soon use up an opener's credit.
const COSTLY_PPM: f64 = 2_000.0;

/// Scores the members' arcs, and the arcs between non-members in `subgraph`.
///
/// `caution_ppm` is the fee that is worth paying for a route that is e times as likely to succeed.
pub(crate) fn score(market: &Market<'_>, subgraph: &[u32], caution_ppm: f64) -> Vec<ScoredArc> {
    let offered = market.offered.iter().map(|&arc| OfferedArc { market, arc, caution_ppm }.score());
    let remote = subgraph.iter().map(|&arc| {
        let hop_ppm = fee_ppm(market.network.arc(arc)) + HOP_PPM;
        let segments = risk_steps(market, arc)
            .map(|step| Segment { end_sat: step.end_sat, cost: hop_ppm + caution_ppm * step.risk });
        ScoredArc { arc, segments: segments.collect() }
    });
    offered.chain(remote).collect()
}

/// An arc with a member at one end or both.
struct OfferedArc<'a> {
    market: &'a Market<'a>,
    arc: u32,
    caution_ppm: f64,
}

impl OfferedArc<'_> {
    /// Adds up the sender's ask or fee, the receiver's bid, and the risk.
    fn score(&self) -> ScoredArc {
        let Self { market, arc, caution_ppm } = *self;
        let room_sat = market.room_sat(arc);
        if room_sat < market.min_sat {
            return ScoredArc { arc, segments: Vec::new() };
        }

        let [sender, receiver] = market.offers(arc);
        let flat = |cost: f64| vec![Segment { end_sat: room_sat, cost }];
        let sending =
            sender.map_or_else(|| flat(fee_ppm(market.network.arc(arc))), |offer| self.asks(offer));
        let receiving = receiver.map_or_else(|| flat(0.0), |offer| self.bids(offer));
        let risk_ppm = HOP_PPM - caution_ppm * market.chance(arc, 0).ln();

        let mut ends_sat: Vec<u64> =
            sending.iter().chain(&receiving).map(|segment| room_sat.min(segment.end_sat)).collect();
        ends_sat.sort_unstable();
        ends_sat.dedup();

        let segments = ends_sat.into_iter().filter_map(|end_sat| {
            let cost = cost_at(&sending, end_sat)? + cost_at(&receiving, end_sat)? + risk_ppm;
            Some(Segment { end_sat, cost })
        });
        ScoredArc { arc, segments: segments.collect() }
    }

    /// The sender's part of the cost.
    fn asks(&self, offer: &Offer) -> Vec<Segment> {
        let arc = self.market.network.arc(self.arc);

        // An ask below the bid for the same peer would make sending there and back look profitable.
        let first_bid = offer.receive.iter().next();
        let bid_ppm = first_bid.map_or(0.0, |tier| self.value_ppm(arc.from, offer, tier.price_ppm));
        let floor_ppm = if bid_ppm > 0.0 { bid_ppm + PULL_PPM } else { f64::MIN };

        // Add a small penalty for a high public fee, whose rebate uses up the opener's credit.
        let excess_ppm = (arc.policy.ppm as f64 - COSTLY_PPM).max(0.0);
        let has_rebates = self.market.members.len() > 1;
        let credit_ppm = if has_rebates { excess_ppm * self.caution_ppm * 2e-5 } else { 0.0 };

        let mut segments = self.tier_segments(&offer.send, &offer.receive, f64::from);
        for segment in &mut segments {
            segment.cost = segment.cost.max(floor_ppm) + credit_ppm;
        }
        segments
    }

    /// The receiver's part of the cost.
    fn bids(&self, offer: &Offer) -> Vec<Segment> {
        let receiver = self.market.network.arc(self.arc).to;

        // A bid counts only as far as the member's budget could pay it on the smallest cycle.
        let budget_msat = self.market.members.get(&receiver).map_or(0, |member| member.budget_msat);
        let affordable_ppm = budget_msat as f64 * 1e3 / self.market.min_sat as f64 + PULL_PPM;

        let cost = |bid_ppm| -self.value_ppm(receiver, offer, bid_ppm);
        let mut segments = self.tier_segments(&offer.receive, &offer.send, cost);
        for segment in &mut segments {
            segment.cost = segment.cost.max(-affordable_ppm);
        }
        segments
    }

    /// The value of a member's bid. Urgency is free to claim, so it adds nothing to a bid of zero.
    fn value_ppm(&self, node: u32, offer: &Offer, bid_ppm: u32) -> f64 {
        let urgency_ppm = if offer.is_urgent && bid_ppm > 0 { URGENT_PPM } else { 0.0 };
        self.market.value_ppm(node, bid_ppm) + urgency_ppm
    }

    /// Whether [`PULL_PPM`] can decide on this arc, so that free tiers need several segments.
    fn splits_free_tiers(&self) -> bool {
        let is_free = self.market.offers(self.arc).iter().all(Option::is_some)
            || fee_ppm(self.market.network.arc(self.arc)) == 0.0;
        (is_free || self.caution_ppm < 1.0) && self.market.members.len() > 1
    }

    /// The segments of one direction of an offer. `own` has that direction's tiers, and `opposite`
    /// those of the other. `cost_of` converts a tier's price to a cost.
    ///
    /// A free move gains by its distance from the target, and the opposite move costs at least as
    /// much. Every free cycle thus lowers the sum of squared distances, and none is undone later.
    fn tier_segments(
        &self,
        own: &Tiers,
        opposite: &Tiers,
        cost_of: impl Fn(u32) -> f64,
    ) -> Vec<Segment> {
        let capacity_sat = self.market.network.arc(self.arc).capacity_sat;
        let wanted_sat = |tiers: &Tiers| -> f64 {
            let wanted = tiers.iter().filter(|tier| tier.wanted);
            wanted.map(|tier| tier.amount_sat.min(capacity_sat) as f64).sum()
        };
        let distance_sat = wanted_sat(own) - wanted_sat(opposite);

        let mut segments: Vec<Segment> = Vec::new();
        let mut end_sat = 0;
        for tier in own.iter() {
            let last_sat = capacity_sat.min(end_sat + tier.amount_sat.min(capacity_sat));
            let is_split = tier.price_ppm == 0 && self.splits_free_tiers();
            let step_sat = if is_split { capacity_sat / PULL_STEPS + 1 } else { capacity_sat };

            while end_sat < last_sat {
                end_sat = last_sat.min(end_sat + step_sat);
                let left = (distance_sat - end_sat as f64) / capacity_sat as f64;
                let pull = if tier.wanted { left.max(0.0) + 0.02 } else { left.min(0.0) - 0.02 };
                let ppm = cost_of(tier.price_ppm) - PULL_PPM * pull;

                // Tiers are used in order, so a later one cannot count as cheaper.
                let cost = segments.last().map_or(ppm, |previous| ppm.max(previous.cost));
                segments.push(Segment { end_sat, cost });
            }
        }
        segments
    }
}

/// The cost of the last sat of an amount; `None` beyond the last segment.
fn cost_at(segments: &[Segment], sat: u64) -> Option<f64> {
    segments.iter().find(|segment| segment.end_sat >= sat).map(|segment| segment.cost)
}
