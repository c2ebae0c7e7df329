//! A member's needs and offers under the default settings, for liquidity that is worth
//! [`VALUE_PPM`] below half and nothing above.

use crate::group::CYCLES_PER_PLAN;
use crate::group::world::{World, channel, key};
use debal_cycles::{ChannelSummary, Credit, LoneQuote, Offer, Offers, Summary, Tier};
use debal_types::Bounded;
use std::collections::BTreeMap;

/// A member's gain for each sat that brings a channel up towards half, and its loss for each that
/// takes one below half.
pub(super) const VALUE_PPM: u32 = 500;
/// `rebalancing.min_payment_sat`.
pub(super) const MIN_SAT: u64 = 50_000;
/// The value less `fees.margin`.
const MAX_PPM: u32 = VALUE_PPM / 5 * 4;

/// By the member's own arc to the peer.
pub(super) type Quotes = BTreeMap<usize, Vec<LoneQuote>>;

impl World<'_> {
    /// The shortfall below half, and the surplus above half, of an arc's sender.
    fn lack_and_spare(&self, arc: usize) -> (u64, u64) {
        let (half, local) = (self.network.arcs[arc].capacity_sat / 2, self.local_sat(arc));
        (half.saturating_sub(local), local.saturating_sub(half))
    }

    /// The need that it bids for: nothing within `policy.dead_band`.
    pub(super) fn need_sat(&self, arc: usize) -> u64 {
        let (lack, band) = (self.lack_and_spare(arc).0, self.network.arcs[arc].capacity_sat / 20);
        if lack >= band.max(MIN_SAT) { lack } else { 0 }
    }

    /// A member's offers to the group. Others may move a channel by `policy.lend_band`.
    pub(super) fn offers(&self, node: usize, quotes: &Quotes, now_ms: u64) -> Offers {
        let mut offers = Offers::default();
        (offers.made_ms, offers.min_amount_sat, offers.max_cycles) =
            (now_ms, MIN_SAT, CYCLES_PER_PLAN);
        for arc in self.network.leaving[node].iter().copied() {
            let ((lack, spare), need) = (self.lack_and_spare(arc), self.need_sat(arc));
            let band = self.network.arcs[arc].capacity_sat / 5;
            let bids = Tier::bids(need, MAX_PPM, quotes.get(&arc).map_or(&[], Vec::as_slice));
            let free =
                [Tier::new(lack - need, 0, true), Tier::new(band.saturating_sub(spare), 0, false)];
            let send =
                [Tier::new(spare, 0, true), Tier::new(band.saturating_sub(lack), VALUE_PPM, false)];
            let mut offer = Offer::default();
            (offer.channels, offer.local_sat) = (vec![channel(arc)], self.local_sat(arc));
            (offer.receive, offer.send) =
                (bids.into_iter().chain(free).collect(), send.into_iter().collect());
            offers.peers.insert(key(self.network.arcs[arc].to), offer);
        }
        offers
    }

    /// A member's quotes for meeting `needs` alone, from its surplus above half.
    pub(super) fn lone_summary(&self, node: usize, needs: &[usize], budget_msat: u64) -> Summary {
        let channels = self.network.leaving[node].iter().map(|arc| {
            let capacity_sat = self.network.arcs[*arc].capacity_sat;
            let mut summary =
                ChannelSummary::new(channel(*arc), self.local_sat(*arc), capacity_sat);
            let (lack, spare) = self.lack_and_spare(*arc);
            let need = needs.contains(arc).then(|| Tier::new(lack, MAX_PPM, true));
            summary.receive = need.into_iter().collect();
            summary.send = [Tier::new(spare, 0, true)].into_iter().collect();
            summary
        });
        let mut summary = Summary::default();
        (summary.channels, summary.budget_sat) = (Bounded::first_of(channels), budget_msat / 1_000);
        (summary.min_amount_sat, summary.max_amount_sat) = (MIN_SAT, u64::MAX);
        summary.credit = Some(Credit::default());
        summary
    }
}
