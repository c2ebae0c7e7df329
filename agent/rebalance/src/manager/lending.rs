//! Limits for the goal `balance`: each peer's band, the range of local balance within which the
//! node lends.

use crate::manager::offers::{GroupOffers, GroupTerms};
use crate::manager::survey::Survey;
use debal_liquidity::{ChannelState, GoalScope, Mode, Need, Request, part};
use debal_protocol::cycles::lending::{
    Band, CorrectionState, Lending, LendingLimits, RequestTarget,
};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// An empty balance range, which permits no loan: for a peer excluded in both directions.
const CLOSED: Band = Band { floor_sat: u64::MAX, ceiling_sat: 0 };

/// The distance that loans with trusted members keep from the threshold theta, in ppm of capacity,
/// so that a loan triggers no request at either end of the channel.
const THETA_MARGIN_PPM: u32 = 20_000;

/// The most that a peer's group can do for a need of its channels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupSupport {
    /// Nothing, so the need waits for no plan.
    None,
    /// Cycles that a bid pays for.
    Bids,
    /// Also the loans of trusted members.
    #[default]
    Loans,
}

/// What a group can do for each peer's channels. This can differ between peers, because they may
/// belong to different groups.
#[derive(Clone, Debug, Default)]
pub struct PeerSupport {
    /// For the nodes on a list.
    pub listed: BTreeMap<NodeKey, GroupSupport>,
    /// For all others.
    pub others: GroupSupport,
}

impl PeerSupport {
    pub(crate) fn of(&self, peer: NodeKey) -> GroupSupport {
        self.listed.get(&peer).copied().unwrap_or(self.others)
    }
}

/// The other members, classified by trust. Empty unless the goal is `balance`.
#[derive(Clone, Debug, Default)]
pub struct Partners {
    /// The members that the operator trusts.
    pub trusted: BTreeSet<NodeKey>,
    /// All other members. A loan may move a channel with them only towards half of its capacity.
    pub untrusted: BTreeSet<NodeKey>,
    /// The untrusted members whose trust was revoked. Channels with them have no loans.
    pub revoked: BTreeSet<NodeKey>,
    /// The loans that trusted members have recently published.
    pub loans: BTreeMap<NodeKey, Lending>,
    /// The members whose published loans leave out their channels in other groups. Each maps to the
    /// ids of the channels that its summaries do include.
    pub partial_lenders: BTreeMap<NodeKey, BTreeSet<u64>>,
    /// By peer: the progress of the group's cycles on the node's open request.
    pub corrections: Corrections,
    /// The length of the group's epochs.
    pub epoch_s: u64,
}

/// The rings that are still forming, and will then lend.
#[derive(Clone, Debug, Default)]
pub struct FormingRing {
    /// The nodes on those rings' lists; empty if no ring is forming.
    pub nodes: BTreeSet<NodeKey>,
    /// The expected length of an epoch.
    pub epoch_s: u64,
}

/// By peer: the progress of the group's cycles on the node's open request.
pub type Corrections = BTreeMap<NodeKey, CorrectionState>;

impl GroupOffers {
    pub(crate) fn set_borrowing(&mut self, channels: BTreeSet<u64>) {
        self.bidding.extend(&channels);
        self.borrowing = channels;
    }

    /// The channels whose needs keep waiting for group cycles after this epoch's plans.
    pub fn awaiting_cycles(&self, corrections: &Corrections) -> BTreeSet<u64> {
        // A channel without a request of its own waits as long as a full channel does, because its
        // need only serves to absorb that surplus.
        let surplus_waits = corrections.values().any(|full| full.is_surplus && full.awaits_cycles);
        let waits = |peer| corrections.get(peer).map_or(surplus_waits, |own| own.awaits_cycles);

        let waiting = self.peers.iter().filter(|(peer, _)| waits(*peer));
        let channels = waiting.flat_map(|(_, offer)| &offer.channels).map(|channel| channel.0);
        channels.filter(|channel| self.borrowing.contains(channel)).collect()
    }
}

impl Survey<'_> {
    /// The progress of group cycles on the open request for the channels with `peer`; the default
    /// if there is no request.
    pub(crate) fn correction(&self, peer: NodeKey) -> CorrectionState {
        self.corrections.get(&peer).copied().unwrap_or_default()
    }

    /// The limits of the loans that accompany `offers`; `None` if the node does not lend.
    pub(crate) fn lending_limits(
        &self,
        terms: &GroupTerms,
        offers: &GroupOffers,
        needs: &BTreeMap<u64, Need>,
    ) -> Option<LendingLimits> {
        if !self.policy.lends() || self.policy.mode == Mode::Observe {
            return None;
        }

        let mut limits = LendingLimits {
            trusted: terms.partners.trusted.clone(),
            exposure_sat: Some(terms.exposure_sat),
            ..LendingLimits::default()
        };
        let mut balanced = Vec::new();
        for peer in
            offers.peers.keys().copied().filter(|peer| !terms.partners.revoked.contains(peer))
        {
            let Some(band) = self.peer_band(terms, peer, needs) else { continue };
            limits.bands.insert(peer, band);
            if limits.trusted.contains(&peer)
                && let Some(offer) = offers.peers.get(&peer)
            {
                limits.forward_counts.insert(peer, self.forward_count(&offer.channels));
            }

            if band != CLOSED && self.policy.effects(&peer).finishes_requests {
                let request = self.peer_request(peer, band, needs);
                limits.requests.extend(request.map(|target| (peer, target)));
                balanced.extend(self.channels_with(peer));
            }
        }

        // `limits.requests` covers single peers. `has_request` adds the request of the node as a
        // whole.
        let requests = self.policy.thresholds.requests(&balanced, |_| None);
        limits.has_request = requests.contains(&Request::NodeOutbound);
        Some(limits)
    }

    /// The combined target balance of a peer's channels, if they request a rebalance in a direction
    /// that the lending limits in `band` permit.
    fn peer_request(
        &self,
        peer: NodeKey,
        band: Band,
        needs: &BTreeMap<u64, Need>,
    ) -> Option<RequestTarget> {
        let mut target = RequestTarget { local_sat: 0, is_operators: false };
        let mut is_short = false;
        let mut is_full = false;

        for channel in self.channels_with(peer) {
            let has_target = self.has_target(&channel);
            target.local_sat = target.local_sat.saturating_add(self.target_sat(&channel));
            target.is_operators |= has_target;
            is_short |= self.crosses_outbound(channel.id);
            is_short |= has_target && needs.contains_key(&channel.id);
            is_full |= self.sheds_surplus(channel.id);
        }

        let can_receive = band.ceiling_sat != CLOSED.ceiling_sat;
        let can_send = band.floor_sat != CLOSED.floor_sat;
        ((is_short && can_receive) || (is_full && can_send)).then_some(target)
    }

    /// The range of total local balance within which a peer's channels lend; `None` if one is
    /// offline or has a stuck HTLC. Forwarding is non-strict, so an exclusion applies to them all.
    fn peer_band(
        &self,
        terms: &GroupTerms,
        peer: NodeKey,
        needs: &BTreeMap<u64, Need>,
    ) -> Option<Band> {
        let mut band = Band::default();
        let mut half_sat = 0_u64;
        let mut sends = true;
        let mut receives = true;

        for channel in self.channels_with(peer) {
            if !channel.online || channel.stuck {
                return None;
            }
            let settings = self.policy.settings.channel(channel.id, &channel.peer);
            sends &= settings.check_source(channel.id, channel.height).is_ok();
            receives &= settings.check_target(channel.id, channel.height).is_ok();

            let own = self.channel_band(terms, &channel, needs.contains_key(&channel.id));
            band.floor_sat = band.floor_sat.saturating_add(own.floor_sat);
            band.ceiling_sat = band.ceiling_sat.saturating_add(own.ceiling_sat);
            half_sat = half_sat.saturating_add(channel.capacity_sat / 2);
        }

        let Band { mut floor_sat, mut ceiling_sat } = band;
        // A loan may move a channel with an untrusted member only towards half of its capacity.
        if terms.partners.untrusted.contains(&peer) {
            floor_sat = floor_sat.max(half_sat);
            ceiling_sat = ceiling_sat.min(half_sat);
        }
        Some(Band {
            floor_sat: if sends { floor_sat } else { CLOSED.floor_sat },
            ceiling_sat: if receives { ceiling_sat } else { CLOSED.ceiling_sat },
        })
    }

    /// The local balance below which the agent would pay to undo a loan.
    fn bought_back_sat(&self, channel: &ChannelState, has_need: bool) -> u64 {
        let follows_demand = !self.policy.effects(&channel.peer).serves_requests;
        if self.has_target(channel)
            || self.requests_outbound(channel.id)
            || (follows_demand && has_need)
        {
            return u64::MAX;
        }

        let time_left = self.times_to_depletion.get(&channel.id);
        let tau_sat =
            time_left.map_or(0, |time| self.policy.thresholds.tau_sat(channel.local_sat, *time));
        // Stay 25 % above the balance at which tau is crossed, as the time to depletion is not
        // exactly proportional to the balance.
        tau_sat.saturating_add(tau_sat / 4)
    }

    /// The balance that loans must leave in a channel for its expected net outflow by forwards.
    /// Zero if the goal `balance` covers the channel, unless the peer is merely on a list: a listed
    /// node without an agent lends nothing back.
    fn expected_sales_sat(&self, terms: &GroupTerms, channel: &ChannelState) -> u64 {
        let is_only_listed = self.policy.goal_scope == GoalScope::Members
            && !terms.partners.trusted.contains(&channel.peer);

        if self.policy.balances(&channel.peer) && !is_only_listed {
            0
        } else {
            self.expected_outflow_sat(channel.id)
        }
    }

    /// One channel's range of local balance for loans. It extends a set width to both sides of the
    /// target, but stops short of the thresholds, the operator's floor, the expected forwards and
    /// the amounts that the channel can move.
    fn channel_band(&self, terms: &GroupTerms, channel: &ChannelState, has_need: bool) -> Band {
        let ChannelState { capacity_sat, local_sat, .. } = *channel;
        let settings = self.policy.settings.channel(channel.id, &channel.peer);
        let target_sat = self.target_sat(channel);
        let mut width_sat = part(capacity_sat, terms.lend_band_ppm);
        let mut theta_sat = self.policy.thresholds.theta_sat(capacity_sat);
        if terms.trusted_band_ppm > terms.lend_band_ppm
            && terms.partners.trusted.contains(&channel.peer)
        {
            width_sat = part(capacity_sat, terms.trusted_band_ppm);
            theta_sat = theta_sat.saturating_add(part(capacity_sat, THETA_MARGIN_PPM));
        }

        let node_floor_sat = Some(part(capacity_sat, self.policy.unpriced_floor_ppm()));
        let configured_floor_sat =
            settings.floor_sat(capacity_sat).or(node_floor_sat.filter(|sat| *sat > target_sat));
        let lowest_sat = (self.bought_back_sat(channel, has_need))
            .clamp(target_sat.saturating_sub(width_sat), target_sat);

        let splice_in_sat = self.node.channel(channel.id).map_or(0, |own| own.splice_in_sat());

        Band {
            floor_sat: lowest_sat
                .max(theta_sat)
                .max(self.expected_sales_sat(terms, channel))
                .max(configured_floor_sat.unwrap_or(0))
                .max(local_sat.saturating_sub(channel.can_send_sat)),
            ceiling_sat: (target_sat.saturating_add(width_sat))
                .min(capacity_sat.saturating_sub(theta_sat))
                .saturating_sub(splice_in_sat)
                .min(local_sat.saturating_add(channel.can_receive_sat)),
        }
    }

    pub(crate) fn channels_with(&self, peer: NodeKey) -> impl Iterator<Item = ChannelState> {
        self.listed_with(peer).map(|channel| self.state_of(channel))
    }
}
