//! Selects the offers and loans that one group gets, and withdraws them if the settings change.
//!
//! Each pass of the liquidity manager computes offers for all of the node's peers. A group gets
//! only those for the peers that it may see (M3). [`Offering`] remembers the settings behind the
//! published offers, so that the node never consents under settings that the operator has replaced.

use super::private::is_withheld;
use super::{CyclePolicy, GroupState, Standing};
use crate::config::GroupConfig;
use crate::group::assignment::Access;
use crate::group::cycles::groups::JoinedGroup;
use debal_liquidity::{Mode, Policy};
use debal_protocol::cycles::lending::LendingLimits;
use debal_protocol::cycles::participant::Terms;
use debal_protocol::cycles::{CreditLimits, Member, Offers, Tiers};
use debal_rebalance::manager::GroupOffers;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The settings that limit offers and loans, besides the [`Policy`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct OfferLimits {
    /// The number of configuration reloads, which is included so that a reload makes the offers
    /// outdated.
    reloads: u64,
    credit: CreditLimits,
    lend_band_ppm: u32,
    trusted_band_ppm: u32,
    price_ppm: u32,
    exposure_sat: u64,
    min_cycle_sat: u64,
    max_cycle_sat: u64,
    cycles_per_plan: usize,
}

impl OfferLimits {
    pub(super) const fn of(config: &GroupConfig, reloads: u64) -> Self {
        Self {
            reloads,
            credit: config.credit,
            lend_band_ppm: config.lend_band_ppm,
            trusted_band_ppm: config.trusted_band_ppm,
            price_ppm: config.price_ppm,
            exposure_sat: config.exposure_sat,
            min_cycle_sat: config.min_cycle_sat,
            max_cycle_sat: config.max_cycle_sat,
            cycles_per_plan: config.cycles_per_plan,
        }
    }
}

/// The inputs of a pass that can change while it runs.
#[derive(Clone)]
pub(super) struct PassInputs {
    pub(super) limits: OfferLimits,
    /// The private channels that were shared with any group.
    pub(super) private: BTreeSet<ChannelId>,
}

/// The result of a pass of the liquidity manager.
pub(crate) struct Pass {
    pub(crate) offers: GroupOffers,
    pub(super) inputs: PassInputs,
    /// When the pass read the balances.
    pub(crate) started_ms: u64,
}

impl Pass {
    /// Whether the pass knew all the private channels that we now share with a group.
    pub(crate) fn covers(&self, group: &GroupState) -> bool {
        group.private().own_names.keys().all(|own| self.inputs.private.contains(own))
    }
}

/// The settings that a group's offers depend on. They are compared by value, so that a change which
/// concerns only another ring does not withdraw the offers.
struct OfferBasis {
    policy: Arc<Policy>,
    limits: OfferLimits,
    standings: BTreeMap<NodeKey, Standing>,
    access: BTreeMap<NodeKey, Access>,
}

/// A copy of the policy with its `members` cleared, for comparing policies. `members` has the
/// trusted nodes of all groups, and only this group's matter here; `OfferBasis::standings` tracks
/// those.
fn without_members(policy: &Policy) -> Policy {
    let mut policy = policy.clone();
    policy.members.clear();
    policy
}

impl CyclePolicy {
    fn offer_limits(&self) -> OfferLimits {
        OfferLimits::of(&self.groups.config(), self.state().reloads)
    }

    /// The last pass, unless a setting has changed since.
    pub(crate) fn current_pass(&self) -> Option<Arc<Pass>> {
        let policy = self.approvals.policy();
        let pass = self.state().pass.clone();
        pass.filter(|pass| {
            Arc::ptr_eq(&pass.offers.policy, &policy) && pass.inputs.limits == self.offer_limits()
        })
    }

    /// The peers of a pass that this group may know of.
    fn shared_peers(&self, group: &JoinedGroup, pass: &Pass) -> BTreeMap<NodeKey, Access> {
        let assignment = self.groups.assignment();
        let slot = group.link.slot();
        let peers = pass.offers.peers.keys().map(|peer| (*peer, assignment.access(slot, *peer)));
        peers.filter(|(_, access)| *access != Access::None).collect()
    }

    /// The channels of the peers whose *home* is this group. Each peer has at most one home, which
    /// alone gets its bids (M3). The needs of these channels wait for this group's plans before the
    /// node pays for them itself.
    fn home_channels(&self, group: &JoinedGroup, pass: &Pass) -> BTreeSet<u64> {
        // Channels whose offers are not published are included too, because no other group would
        // ever release their needs to the node's own payments.
        let assignment = self.groups.assignment();
        let slot = group.link.slot();
        let offers =
            pass.offers.peers.iter().filter(|(peer, _)| assignment.home(**peer) == Some(slot));
        offers.flat_map(|(_, offer)| &offer.channels).map(|channel| channel.0).collect()
    }

    /// The limits of our loans in a group; `None` if the node does not lend.
    pub(crate) fn lending_limits(&self, group: &JoinedGroup, pass: &Pass) -> Option<LendingLimits> {
        let mut limits = pass.offers.lending.clone()?;
        let trust = &self.trust;
        limits.trusted = &limits.trusted & &trust.trusted_members(group);
        // The request for the node as a whole is published only in the oldest group.
        limits.has_request &= self.groups.oldest_slot() == Some(group.link.slot());

        // The operator may have revoked a node's trust during the pass.
        let mut lent = self.shared_peers(group, pass);
        for node in group.nodes().into_iter().filter(|node| trust.is_revoked(*node)) {
            lent.remove(&node);
        }
        limits.bands.retain(|peer, _| lent.contains_key(peer));
        limits.requests.retain(|peer, _| lent.contains_key(peer));
        if !self.groups.config().shares_demand {
            limits.forward_counts.clear();
        }
        Some(limits)
    }

    /// Removes the bids for channels that a free cycle may soon refill (G33), and returns those
    /// channels.
    fn withhold_bids(&self, group: &JoinedGroup, offers: &mut Offers) -> BTreeSet<ChannelId> {
        let mut waiting = BTreeSet::new();
        for (peer, offer) in &mut offers.peers {
            let awaits_loans = |id: &ChannelId| self.awaits_loans(group, *peer, id.0);
            if group.link.is_forming() || offer.channels.iter().any(awaits_loans) {
                offer.receive = Tiers::default();
                waiting.extend(offer.channels.iter().copied());
            }
        }
        waiting
    }
}

/// The offers and loans that this node has in force in one group.
pub(crate) struct Offering<'a> {
    pub(super) policy: &'a CyclePolicy,
    /// The pass that the member's offers come from.
    pub(super) offered: Option<Arc<Pass>>,
    /// The settings behind the published offers; `None` if there are no offers or loans.
    basis: Option<OfferBasis>,
    /// The channels that have bids in our summary.
    pub(super) bidding: BTreeSet<u64>,
}

impl<'a> Offering<'a> {
    pub(crate) const fn new(policy: &'a CyclePolicy) -> Self {
        Self { policy, offered: None, basis: None, bidding: BTreeSet::new() }
    }

    /// The terms of this epoch's summary, from the newest pass; `None` before the first.
    pub(crate) fn summary_terms(&mut self, group: &JoinedGroup) -> Option<Terms> {
        let pass = self.policy.state().pass.clone()?;
        let mut terms = self.terms(group, &pass);
        let waiting = self.policy.withhold_bids(group, &mut terms.offers);

        // While the node is paused or the group is forming, the summary has no bids, so the group
        // has not seen our needs yet.
        let has_bids = !self.policy.approvals.is_paused() && !group.link.is_forming();
        self.bidding = &pass.offers.bidding & &self.policy.home_channels(group, &pass);
        self.bidding.retain(|channel| has_bids && !waiting.contains(&ChannelId(*channel)));
        self.offered = Some(pass);
        Some(terms)
    }

    /// The terms of a refresh, which republishes our balances and loans within an epoch. They come
    /// from the newest pass; `None` if that pass has no loans.
    pub(crate) fn refresh_terms(&mut self, group: &JoinedGroup) -> Option<Terms> {
        self.withdraw_outdated(group);
        let pass = self.policy.state().pass.clone();
        let pass = pass.filter(|pass| pass.offers.lending.is_some())?;
        Some(self.terms(group, &pass))
    }

    /// Forgets the pass and the settings behind the offers, once the offers have ended.
    pub(crate) fn forget(&mut self) {
        self.offered = None;
        self.basis = None;
    }

    /// This group's part of a pass.
    fn terms(&mut self, group: &JoinedGroup, pass: &Pass) -> Terms {
        let offers = self.make_offers(group, pass);
        let public = self.policy.state().public.clone();
        let channels = offers.peers.values().flat_map(|offer| &offer.channels).copied();
        let home = self.policy.home_channels(group, pass);

        let assignment = self.policy.groups.assignment();
        // The loans are partial if a peer with a public channel is hidden from this group.
        let is_partial = pass.offers.peers.iter().any(|(peer, offer)| {
            assignment.access(group.link.slot(), *peer) == Access::None
                && offer.channels.iter().any(|id| public.contains(&id.0))
        });

        Terms {
            lending: self.policy.lending_limits(group, pass),
            private: channels.filter(|id| !public.contains(&id.0)).collect(),
            urgent: pass.offers.urgent.intersection(&home).copied().map(ChannelId).collect(),
            is_partial,
            offers,
        }
    }

    /// Builds this group's offers from a pass, and records the settings that they depend on.
    fn make_offers(&mut self, group: &JoinedGroup, pass: &Pass) -> Offers {
        let config = self.policy.groups.config();
        let mut offers = Offers::default();
        offers.made_ms = pass.started_ms;
        offers.min_amount_sat = config.min_cycle_sat.max(pass.offers.policy.min_payment_sat());
        offers.max_amount_sat = config.max_cycle_sat;
        offers.max_cycles = config.cycles_per_plan;
        offers.opens = pass.offers.policy.mode != Mode::Observe;
        offers.opens_only = pass.offers.opens_only;

        let access = self.policy.shared_peers(group, pass);
        let policy = self.policy.approvals.policy();
        for (peer, offer) in pass.offers.peers.iter().filter(|(peer, _)| access.contains_key(peer))
        {
            // During the pass, the operator may have set `share = false`.
            if offer.channels.iter().any(|id| is_withheld(&policy, *id, *peer)) {
                continue;
            }

            let mut offer = offer.clone();
            if access.get(peer) == Some(&Access::Loans) {
                offer.receive = Tiers::default();
                offer.send = Tiers::default();
            }
            offers.peers.insert(*peer, offer);
        }

        self.basis = Some(OfferBasis {
            policy: Arc::clone(&pass.offers.policy),
            limits: pass.inputs.limits,
            standings: self.policy.trust.standings(group),
            access,
        });
        offers
    }

    /// Ends the offers that the operator's settings no longer allow. This check precedes every
    /// plan.
    pub(crate) fn withdraw_outdated(&mut self, group: &JoinedGroup) {
        let Some(mut basis) = self.basis.take() else { return };
        let policy = self.policy.approvals.policy();
        let slot = group.link.slot();

        // Every change by the operator replaces the `Arc`, so an equal pointer means no change.
        let is_outdated = !Arc::ptr_eq(&basis.policy, &policy) && {
            let standings =
                self.policy.groups.get(slot).map(|newest| self.policy.trust.standings(&newest));
            without_members(&basis.policy) != without_members(&policy)
                || standings.as_ref() != Some(&basis.standings)
        };
        if is_outdated || basis.limits != self.policy.offer_limits() {
            return self.policy.with_member(group.view.id, Member::withdraw_offers);
        }

        let assignment = self.policy.groups.assignment();
        // If the group has lost some access to a peer, only the offer for that peer is withdrawn.
        basis.access.retain(|peer, access| {
            let has_moved = assignment.access(slot, *peer) < *access;
            if has_moved {
                self.policy.with_member(group.view.id, |member| member.withdraw_offer(*peer));
            }
            !has_moved
        });
        self.basis = Some(OfferBasis { policy, ..basis });
    }
}
