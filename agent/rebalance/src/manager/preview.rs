//! The offers that a node outside a group would make as a member.

use crate::manager::offers::{Bidding, GroupOffers, GroupTerms};
use crate::manager::survey::Survey;
use debal_liquidity::{Mode, Need, Policy};
use debal_protocol::cycles::Tier;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The terms on which the node would take part in a group.
#[derive(Clone, Debug)]
pub struct ProspectiveGroup {
    /// The channels that the node would offer, and the limits on its offers.
    pub terms: GroupTerms,
    /// The mode that would apply to group cycles.
    pub mode: Mode,
}

/// The sums of the offers that members can take without the operator's approval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OfferPreview {
    /// The local balance that is for sale.
    pub sell_sat: u64,
    /// The lowest ask for the local balance on offer.
    pub lowest_ask_ppm: u32,
    /// The highest ask for the local balance on offer.
    pub highest_ask_ppm: u32,
    /// The inbound capacity that cycles may use up for free.
    pub free_inbound_sat: u64,
}

impl OfferPreview {
    /// Summarises the amounts and asks of `offers` over all peers.
    #[must_use]
    pub fn of(offers: &GroupOffers) -> Self {
        let asks = || offers.peers.values().flat_map(|offer| offer.send.iter());
        let bids = offers.peers.values().flat_map(|offer| offer.receive.iter());
        let add = |sum: u64, tier: &Tier| sum.saturating_add(tier.amount_sat);
        Self {
            sell_sat: asks().fold(0, add),
            lowest_ask_ppm: asks().map(|tier| tier.price_ppm).min().unwrap_or(0),
            highest_ask_ppm: asks().map(|tier| tier.price_ppm).max().unwrap_or(0),
            free_inbound_sat: bids.filter(|tier| tier.price_ppm == 0).fold(0, add),
        }
    }
}

impl ProspectiveGroup {
    /// Sums the offers that the node would make. Consumes `survey`, whose group mode it overrides.
    pub(crate) fn preview(
        &self,
        mut survey: Survey<'_>,
        bidding: &mut Bidding,
        needs: &BTreeMap<u64, Need>,
    ) -> OfferPreview {
        let mut policy = Policy::clone(&survey.policy);
        policy.mode = self.mode;
        survey.policy = Arc::new(policy);
        bidding.begin(&self.terms, &needs.keys().copied().collect(), survey.node.now_s);
        OfferPreview::of(&bidding.offers(&survey, &self.terms, needs))
    }
}
