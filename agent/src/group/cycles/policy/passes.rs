//! Connects the groups with the liquidity manager's passes.
//!
//! A *pass* is one run of the manager, which reads the balances and decides what to rebalance.
//! Before it, [`CyclePolicy::pass_terms`] says what the groups can do for each peer. After it,
//! [`CyclePolicy::accept_pass`] stores the offers that the groups will publish.

use super::CyclePolicy;
use super::offers::{OfferLimits, Pass, PassInputs};
use super::own_payments::ListChange;
use super::trust::Occasion;
use crate::config::GroupConfig;
use crate::group::DEFAULT_EPOCH_MS;
use crate::group::assignment::Access;
use crate::group::cycles::groups::{JoinedGroup, List, listed_keys};
use crate::liquidity::group_terms;
use debal_liquidity::{Goal, GoalScope, Mode};
use debal_protocol::cycles::Attempt;
use debal_rebalance::manager::graph::PlanningGroup;
use debal_rebalance::manager::lending::{
    Corrections, FormingRing, GroupSupport, Partners, PeerSupport,
};
use debal_rebalance::manager::{GroupOffers, GroupTerms, note_cycle_purchases};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// Our own payments rely on a member's last loans for this many epochs, which covers a restart of
/// its agent.
const LOANS_KEPT_EPOCHS: u64 = 12;

impl CyclePolicy {
    /// Applies reloaded settings.
    pub(crate) fn reconfigure(&self, fresh: GroupConfig) {
        self.trust.configure(&fresh, Occasion::Reload);
        let shared_before = self.shares_private_channels();
        let before = self.groups.config.send_replace(fresh.clone());
        let groups = self.groups.running();
        self.follow_rosters(&groups);

        let has_new_sharing = self.shares_private_channels() != shared_before;
        let mut changed = fresh.rings.to_vec();
        changed.retain(|ring| !before.rings.contains(ring));

        self.update_credit();
        let mut state = self.state();
        // Incrementing `reloads` withdraws the offers in all groups. A reload that changes a ring's
        // list is not counted, because it may concern only that ring.
        state.reloads += u64::from(fresh.rings == before.rings);
        if !changed.is_empty() {
            state.list_change =
                Some(ListChange { nodes: listed_keys(&changed).collect(), at: Instant::now() });
        }
        // If the sharing of private channels was switched on or off, the members need time to agree
        // again. `regrouped_at` makes bids and own payments wait for that.
        for group in state.groups.values().filter(|_| has_new_sharing) {
            group.lock().regrouped_at = Some(Instant::now());
        }
    }

    /// Gives the member its credit limits, which depend on the settings and on the rosters.
    pub(crate) fn update_credit(&self) {
        let credit = self.groups.config().credit;
        self.state().member.set_credit_limits(credit);
    }

    /// Records the balance that cycles have bought, so that it is not sold for less, and updates
    /// the set of peers that the goal covers.
    pub(crate) fn prepare_pass(&self) {
        // An error is ignored here, because a budget that cannot be written also fails the pass.
        let _ = self.approvals.update(|book| note_cycle_purchases(book, &self.state().member));
        self.update_goal_scope();
        self.approvals.set_forming_ring(self.forming_ring());
    }

    /// The groups' input to a pass; `None` outside any group.
    pub(crate) async fn pass_terms(&self) -> Option<GroupTerms> {
        let groups = self.groups.running();
        if groups.is_empty() {
            return None;
        }

        let config = self.groups.config();
        let limits = OfferLimits::of(&config, self.state().reloads);
        let mut terms = group_terms(&config);
        let mut private = BTreeSet::<ChannelId>::new();
        for group in self.state().groups.values() {
            private.extend(group.lock().private().own_names.keys());
        }

        // An announced channel never becomes private, so the last list is kept if this call fails.
        if let Ok(public) = self.node.public_channels().await {
            self.state().public = public;
        }
        let public = self.state().public.clone();
        terms.public = private.iter().map(|own| own.0).chain(public).collect();

        terms.partners = self.partners(&groups);
        terms.support = self.peer_support(&groups);
        terms.has_partners =
            groups.iter().any(|group| self.group_support(group) != GroupSupport::None);

        let mut state = self.state();
        state.pass_inputs = Some(PassInputs { limits, private });
        // If the driver has stopped, no plan will come, so needs must not wait for one.
        terms.has_partners &= state.failure.is_none();

        let recent = state.member.committed_since(0).chain(state.member.in_flight());
        let cost = |attempt: &Attempt| {
            let incoming_peer = attempt.peers[0];
            let cost_msat = u64::try_from(attempt.cost_msat()).unwrap_or(0);
            (incoming_peer, attempt.started_ms / 1_000, cost_msat)
        };
        terms.costs = recent.map(cost).collect();
        Some(terms)
    }

    /// Stores a pass's offers for the groups. Returns `false`, and stores nothing, if
    /// [`Self::pass_terms`] has never prepared a pass.
    pub(crate) fn accept_pass(&self, offers: &GroupOffers, started_ms: u64) -> bool {
        let Some(inputs) = self.state().pass_inputs.clone() else { return false };
        let pass = Pass { offers: offers.clone(), inputs, started_ms };
        self.state().pass = Some(Arc::new(pass));
        true
    }

    pub(crate) fn planning_group(&self) -> Option<PlanningGroup> {
        let groups = self.groups.running();
        let me = groups.first()?.view.me;
        let online = self.groups.members_where(|member| member.online && member.key != me);

        let members = online.into_iter().collect();
        Some(PlanningGroup { members, epoch_s: shortest_epoch_s(&groups)? })
    }

    /// Tells the policy which peers are trusted, if the scope of the goal depends on that.
    fn update_goal_scope(&self) {
        let policy = self.approvals.policy();
        let mut members = BTreeSet::new();
        if policy.goal_scope == GoalScope::Members {
            members = self.peers_in_scope().into_iter().collect();
        }

        if policy.members != members {
            self.approvals.update_policy(|policy| policy.members = members);
        }
    }

    /// The peers to which the goal applies if its scope is `members`: the trusted nodes of the
    /// lists and rosters. The list of a ring that this node has left is ignored.
    pub(crate) fn peers_in_scope(&self) -> BTreeSet<NodeKey> {
        let mut rings = self.groups.rings().to_vec();
        for link in self.groups.links.all().iter().filter(|link| link.is_withdrawn()) {
            let left = link.last_listed_keys();
            rings.retain(|ring| ring.members.iter().map(|node| &node.key).ne(&left));
        }

        let listed = listed_keys(&rings).filter(|node| self.trust.is_trusted_anywhere(*node));
        let groups = self.groups.running();
        listed.chain(groups.iter().flat_map(|group| self.trust.trusted_members(group))).collect()
    }

    /// The nodes of the rings that are still forming, if this node will lend in them.
    fn forming_ring(&self) -> FormingRing {
        let config = self.groups.config();
        let lends = config.goal == Goal::Balance && config.cycle_mode() != Mode::Observe;
        let forming = self.groups.links.all().into_iter().filter(|link| lends && link.is_forming());
        let lists: Vec<List> = forming.map(|link| List::of(&link, &config.rings)).collect();

        FormingRing {
            nodes: lists.iter().flat_map(List::keys).collect(),
            epoch_s: shortest_epoch_s(&self.groups.running()).unwrap_or(DEFAULT_EPOCH_MS / 1_000),
        }
    }

    /// The progress of the cycles on each open request. It is read from the group that the
    /// request's peer belongs to, its *home* (M3).
    pub(super) fn corrections(&self) -> Corrections {
        let assignment = self.groups.assignment();
        let mut all = Corrections::new();
        for JoinedGroup { link, view, .. } in self.groups.running() {
            let mut own = self.state().member.in_group(view.id, |member| member.corrections());
            own.retain(|peer, _| assignment.home(*peer) == Some(link.slot()));
            all.extend(own);
        }
        all
    }

    /// The trusted, untrusted and revoked nodes of all groups, with the recent loans of the trusted
    /// ones. It is empty unless the goal is `balance`.
    pub(crate) fn partners(&self, groups: &[JoinedGroup]) -> Partners {
        let mut partners = Partners::default();
        if self.groups.config().goal != Goal::Balance {
            return partners;
        }

        for group in groups {
            let trusted = self.trust.trusted_members(group);
            let state = self.group_state(group.view.id);
            let state = state.lock();
            for (member, lending) in &state.latest().lending {
                let is_recent = lending.epoch().abs_diff(group.view.epoch) <= LOANS_KEPT_EPOCHS;
                if is_recent && trusted.contains(member) {
                    let known = partners.loans.entry(*member);
                    known
                        .and_modify(|known| known.merge(lending))
                        .or_insert_with(|| lending.clone());
                    if state.latest().has_partial_loans(*member)
                        && let Some(summary) = state.latest().summaries.get(member)
                    {
                        let named = summary.channels.iter().map(|shared| shared.channel.0);
                        partners.partial_lenders.entry(*member).or_default().extend(named);
                    }
                }
            }
            drop(state);

            partners.trusted.extend(trusted);
            partners.untrusted.extend(group.other_members().map(|member| member.key));
            partners
                .revoked
                .extend(group.nodes().into_iter().filter(|node| self.trust.is_revoked(*node)));
        }

        partners.untrusted = &partners.untrusted - &partners.trusted;
        partners.corrections = self.corrections();
        partners.epoch_s = shortest_epoch_s(groups).unwrap_or(0);
        partners
    }

    /// Whether a group can serve our needs with loans, with bids, or not at all.
    fn group_support(&self, group: &JoinedGroup) -> GroupSupport {
        // Trusted members count even while they are offline, as they need time to connect after a
        // restart.
        if !self.trust.trusted_members(group).is_empty() {
            GroupSupport::Loans
        } else if group.other_members().any(|member| member.online) {
            GroupSupport::Bids
        } else {
            GroupSupport::None
        }
    }

    /// How the groups can serve the needs of each peer's channels.
    fn peer_support(&self, groups: &[JoinedGroup]) -> PeerSupport {
        let assignment = self.groups.assignment();
        let by_slot: BTreeMap<_, _> =
            groups.iter().map(|group| (group.link.slot(), self.group_support(group))).collect();

        // Loans from any group count. Bids count only in the peer's home group.
        let support = |node: NodeKey| {
            let of_home = *by_slot.get(&assignment.home(node)?)?;
            let can_borrow = by_slot.iter().any(|(slot, support)| {
                *support == GroupSupport::Loans && assignment.access(*slot, node) != Access::None
            });
            Some(if can_borrow { GroupSupport::Loans } else { of_home })
        };

        let nodes = assignment.nodes().into_iter();
        let others = assignment.home_of_unlisted().and_then(|slot| by_slot.get(&slot).copied());
        PeerSupport {
            listed: nodes.map(|node| (node, support(node).unwrap_or(GroupSupport::None))).collect(),
            others: others.unwrap_or(GroupSupport::None),
        }
    }
}

fn shortest_epoch_s(groups: &[JoinedGroup]) -> Option<u64> {
    groups.iter().map(|group| group.view.epoch_ms / 1_000).min()
}
