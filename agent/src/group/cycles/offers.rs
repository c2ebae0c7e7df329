//! One group's part of the manager's offers and loans, and their end (M3).

use super::group_service::GroupService;
use super::group_state::GroupState;
use super::private::is_withheld;
use super::trust::Standing;
use super::{Handle, Pass};
use crate::config::GroupConfig;
use crate::group::assignment::Access;
use debal_cycles::lending::LendingLimits;
use debal_cycles::{CreditLimits, Member, NodeKey, Offers, Tiers};
use debal_liquidity::{Mode, Policy};
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The settings that limit offers and loans, besides the [`Policy`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct OfferLimits {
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

/// What a pass was given, as far as that can change while it runs.
#[derive(Clone)]
pub(super) struct PassInputs {
    pub(super) limits: OfferLimits,
    /// The private channels that counted in any group.
    pub(super) private: BTreeSet<ChannelId>,
}

impl Pass {
    /// Whether it knew all the private channels that we now share with a group.
    pub(super) fn covers(&self, group: &GroupState) -> bool {
        group.private().own_names.keys().all(|own| self.inputs.private.contains(own))
    }
}

/// All that a group's offers depend on. It is compared by value, so that a change which concerns
/// only another ring leaves them in force.
pub(super) struct OfferBasis {
    policy: Arc<Policy>,
    limits: OfferLimits,
    standings: BTreeMap<NodeKey, Standing>,
    access: BTreeMap<NodeKey, Access>,
}

/// `Policy::members` has the nodes of all groups, and the standings cover this group's.
fn without_members(policy: &Policy) -> Policy {
    let mut policy = policy.clone();
    policy.members.clear();
    policy
}

impl Handle {
    fn offer_limits(&self) -> OfferLimits {
        OfferLimits::of(&self.config(), self.state().reloads)
    }

    /// The last pass, unless a setting has changed since.
    pub(super) fn current_pass(&self) -> Option<Arc<Pass>> {
        let policy = self.approvals.policy();
        let pass = self.state().pass.clone();
        pass.filter(|pass| {
            Arc::ptr_eq(&pass.offers.policy, &policy) && pass.inputs.limits == self.offer_limits()
        })
    }
}

impl GroupService<'_> {
    /// The peers of a pass that this group may know of.
    fn shared_peers(&self, pass: &Pass) -> BTreeMap<NodeKey, Access> {
        // The manager withholds such a node's offers only if no group could respect its limit (L8).
        if pass.offers.opens_only
            && self.group.has_old_member()
            && self.handle.membership_count() > 1
        {
            return BTreeMap::new();
        }

        let assignment = self.handle.assignment();
        let slot = self.group.link.slot();
        let peers = pass.offers.peers.keys().map(|peer| (*peer, assignment.access(slot, *peer)));
        peers.filter(|(_, access)| *access != Access::None).collect()
    }

    /// The channels whose needs wait for this group's plans.
    pub(super) fn home_channels(&self, pass: &Pass) -> BTreeSet<u64> {
        // They include the peers whose offers we withhold, as only this group ends their wait.
        let assignment = self.handle.assignment();
        let slot = self.group.link.slot();
        let offers =
            pass.offers.peers.iter().filter(|(peer, _)| assignment.home(**peer) == Some(slot));
        offers.flat_map(|(_, offer)| &offer.channels).map(|channel| channel.0).collect()
    }

    /// This group's offers from a pass, without a tag. They are in force until their basis changes.
    pub(super) fn make_offers(&mut self, pass: &Pass) -> Offers {
        let config = self.handle.config();
        let mut offers = Offers::default();
        offers.made_ms = pass.started_ms;
        offers.min_amount_sat = config.min_cycle_sat.max(pass.offers.policy.min_payment_sat());
        offers.max_amount_sat = config.max_cycle_sat;
        offers.max_cycles = config.cycles_per_plan;
        offers.opens = pass.offers.policy.group_mode != Mode::Observe;
        offers.opens_only = pass.offers.opens_only;

        let access = self.shared_peers(pass);
        let policy = self.handle.approvals.policy();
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
            standings: self.handle.trust.standings(&self.group),
            access,
        });
        offers
    }

    /// `None` if the node does not lend.
    pub(super) fn lending_limits(&self, pass: &Pass) -> Option<LendingLimits> {
        let mut limits = pass.offers.lending.clone()?;
        let trust = &self.handle.trust;
        limits.trusted = &limits.trusted & &trust.trusted_members(&self.group);
        limits.has_request &= self.handle.oldest_slot() == Some(self.group.link.slot());

        // The operator may have revoked a node's trust during the pass.
        let mut lent = self.shared_peers(pass);
        for node in self.group.nodes().into_iter().filter(|node| trust.is_revoked(*node)) {
            lent.remove(&node);
        }
        limits.bands.retain(|peer, _| lent.contains_key(peer));
        limits.requests.retain(|peer, _| lent.contains_key(peer));
        if !self.handle.config().shares_demand {
            limits.forward_counts.clear();
        }
        Some(limits)
    }

    /// Ends the offers that the operator's settings no longer allow. It precedes every plan.
    pub(super) fn withdraw_outdated_offers(&mut self) {
        let Some(mut basis) = self.basis.take() else { return };
        let policy = self.handle.approvals.policy();
        let slot = self.group.link.slot();

        // Every change by the operator renews the policy.
        let is_outdated = !Arc::ptr_eq(&basis.policy, &policy) && {
            let standings =
                self.handle.group(slot).map(|group| self.handle.trust.standings(&group));
            without_members(&basis.policy) != without_members(&policy)
                || standings.as_ref() != Some(&basis.standings)
        };
        if is_outdated || basis.limits != self.handle.offer_limits() {
            return self.with_member(Member::withdraw_offers);
        }

        let assignment = self.handle.assignment();
        basis.access.retain(|peer, access| {
            let has_moved = assignment.access(slot, *peer) < *access;
            if has_moved {
                self.with_member(|member| member.withdraw_offer(*peer));
            }
            !has_moved
        });
        self.basis = Some(OfferBasis { policy, ..basis });
    }
}
