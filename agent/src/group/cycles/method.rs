//! The group's cycles as a method of the liquidity manager.

use super::customers::CustomerForwards;
use super::groups::{JoinedGroup, List, listed_keys};
use super::offers::{OfferLimits, PassInputs};
use super::trust::Occasion;
use super::{Command, Handle, Pass};
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use crate::group::DEFAULT_EPOCH_MS;
use crate::group::assignment::Access;
use crate::liquidity::{Method, MethodError, MethodKind, group_terms, reserve_for_cycles};
use async_trait::async_trait;
use debal_cycles::{Attempt, NodeKey};
use debal_fees_manager::FeeNode;
use debal_keeper::graph::PlanningGroup;
use debal_keeper::lending::{Corrections, FormingRing, GroupSupport, Partners, PeerSupport};
use debal_keeper::{GroupOffers, GroupTerms, note_cycle_purchases};
use debal_liquidity::{Goal, GoalScope, Mode, Proposal, Reason, Spent};
use debal_rebalance::node::Graph;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time that members get to agree on a private channel, and for a pass to offer it (G33).
const AGREEMENT_TIME: Duration = Duration::from_secs(60);
/// The pass after a reload can come before the ring of a changed list has begun to form.
const LIST_START_TIME: Duration = Duration::from_secs(5);
/// A member's last loans guide our own payments for this many epochs, as while its agent restarts.
const LOANS_KEPT_EPOCHS: u64 = 12;
const AWAITS_MEMBERS: &str = "the members are forming their group, or agreeing on a channel";

/// The nodes on the lists that a reload has added or edited.
pub(super) struct ListChange {
    nodes: BTreeSet<NodeKey>,
    at: Instant,
}

impl Handle {
    fn peer_of(&self, channel: u64) -> Option<NodeKey> {
        self.own_channels(&[channel]).first().map(|own| own.peer.into())
    }

    /// Whether an own payment into a channel would buy what is about to be free.
    fn awaits_members(&self, channel: u64) -> bool {
        let Some(peer) = self.peer_of(channel) else {
            return self.links.all().iter().any(|link| link.is_forming());
        };

        let is_newly_listed = (self.state().list_change.as_ref()).is_some_and(|change| {
            change.at.elapsed() < LIST_START_TIME && change.nodes.contains(&peer)
        });
        if is_newly_listed || self.is_home_forming(peer) {
            return true;
        }

        let Some(slot) = self.assignment().home(peer) else { return false };
        let Some(home) = self.group(slot) else {
            // Its session has yet to start.
            return self.started_at.elapsed() < AGREEMENT_TIME
                && self.trust.is_trusted_anywhere(peer);
        };
        self.awaits_loans(&home, peer, channel)
    }

    /// Whether the members of `home` may still offer a loan for a channel. Bids and own payments
    /// both wait for that (G33).
    pub(super) fn awaits_loans(&self, home: &JoinedGroup, peer: NodeKey, channel: u64) -> bool {
        let is_private = !self.state().public.contains(&channel);
        let regrouped_at = self.group_state(home.view.id).lock().regrouped_at;
        // A proposal can be from a pass before the last member joined.
        let may_join_loans =
            home.link.ring().is_some() || (is_private && self.shares_private_channels());
        may_join_loans
            && regrouped_at.is_none_or(|at| at.elapsed() < AGREEMENT_TIME)
            && self.trust.trusted_members(home).contains(&peer)
    }

    /// Whether the goal has ceased to cover a channel since the last pass.
    fn has_left_scope(&self, channel: u64) -> bool {
        self.peer_of(channel).is_some_and(|peer| {
            self.approvals.policy().members.contains(&<[u8; 33]>::from(peer))
                && !self.peers_in_scope().contains(&peer)
        })
    }

    /// Tells the policy which peers are trusted, if the scope of the goal depends on that.
    fn update_goal_scope(&self) {
        let policy = self.approvals.policy();
        let mut members = BTreeSet::new();
        if policy.goal_scope == GoalScope::Members {
            members = self.peers_in_scope().into_iter().map(Into::into).collect();
        }

        if policy.members != members {
            self.approvals.update_policy(|policy| policy.members = members);
        }
    }

    fn forming_ring(&self) -> FormingRing {
        let config = self.config();
        let lends = config.goal == Goal::Balance && config.cycle_mode() != Mode::Observe;
        let forming = self.links.all().into_iter().filter(|link| lends && link.is_forming());
        let lists: Vec<List> = forming.map(|link| List::of(&link, &config.rings)).collect();

        FormingRing {
            nodes: lists.iter().flat_map(List::keys).collect(),
            epoch_s: shortest_epoch_s(&self.groups()).unwrap_or(DEFAULT_EPOCH_MS / 1_000),
        }
    }

    /// The progress of each open request, in its peer's home alone (M3).
    pub(super) fn corrections(&self) -> Corrections {
        let assignment = self.assignment();
        let mut all = Corrections::new();
        for JoinedGroup { link, view, .. } in self.groups() {
            let mut own = self.state().member.in_group(view.id, |member| member.corrections());
            own.retain(|peer, _| assignment.home(*peer) == Some(link.slot()));
            all.extend(own);
        }
        all
    }

    /// The members of all groups. Each group later keeps its own part of the pass.
    pub(super) fn partners(&self, groups: &[JoinedGroup]) -> Partners {
        let mut partners = Partners::default();
        if self.config().goal != Goal::Balance {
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
        partners.has_old_member = groups.iter().all(JoinedGroup::has_old_member);
        partners.corrections = self.corrections();
        partners.epoch_s = shortest_epoch_s(groups).unwrap_or(0);
        partners
    }

    fn group_support(&self, group: &JoinedGroup) -> GroupSupport {
        // After a restart, trusted members must have the time to come online.
        if !self.trust.trusted_members(group).is_empty() {
            GroupSupport::Loans
        } else if group.other_members().any(|member| member.online) {
            GroupSupport::Bids
        } else {
            GroupSupport::None
        }
    }

    fn peer_support(&self, groups: &[JoinedGroup]) -> PeerSupport {
        let assignment = self.assignment();
        let by_slot: BTreeMap<_, _> =
            groups.iter().map(|group| (group.link.slot(), self.group_support(group))).collect();

        // A need also waits for another ring's loans, but only its home can end that wait.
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

#[async_trait]
impl Method for Handle {
    fn kind(&self) -> MethodKind {
        MethodKind::Cycle
    }

    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError> {
        reserve_for_cycles(&self.approvals, proposal)
    }

    fn reconfigure(&self, config: &AgentConfig, liquidity: &LiquidityConfig) -> Option<Mode> {
        let fresh = liquidity.group(config);
        self.trust.configure(&fresh, Occasion::Reload);
        let shared_before = self.shares_private_channels();
        let before = self.config.send_replace(fresh.clone());
        let groups = self.groups();
        self.follow_rosters(&groups);

        let has_new_sharing = self.shares_private_channels() != shared_before;
        let mut changed = fresh.rings.to_vec();
        changed.retain(|ring| !before.rings.contains(ring));

        let mut state = self.state();
        state.member.set_credit_limits(fresh.credit);
        state.reloads += u64::from(fresh.rings == before.rings);
        if !changed.is_empty() {
            state.list_change =
                Some(ListChange { nodes: listed_keys(&changed).collect(), at: Instant::now() });
        }
        for group in state.groups.values().filter(|_| has_new_sharing) {
            group.lock().regrouped_at = Some(Instant::now());
        }
        (!groups.is_empty()).then(|| fresh.cycle_mode())
    }

    /// Tells the budget what cycles have paid for, so that it is not sold for less.
    async fn refresh(&self) {
        // A budget that cannot be written fails the pass.
        let _ = self.approvals.update(|book| note_cycle_purchases(book, &self.state().member));
        self.update_goal_scope();
        self.approvals.set_forming_ring(self.forming_ring());
    }

    async fn terms(&self) -> Option<GroupTerms> {
        let groups = self.groups();
        if groups.is_empty() {
            return None;
        }

        let config = self.config();
        let limits = OfferLimits::of(&config, self.state().reloads);
        let mut terms = group_terms(&config);
        let mut private = BTreeSet::<ChannelId>::new();
        for group in self.state().groups.values() {
            private.extend(group.lock().private().own_names.keys());
        }
        // No announced channel becomes private, so the last list serves if this reading fails.
        if let Ok(public) = self.rebates.public_channels().await {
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
        // No turn ends once the service has stopped, so needs must not wait for one.
        terms.has_partners &= state.failure.is_none();
        let recent = state.member.committed_since(0).chain(state.member.in_flight());
        let cost = |it: &Attempt| {
            (it.peers[0], it.started_ms / 1_000, u64::try_from(it.cost_msat()).unwrap_or(0))
        };
        terms.costs = recent.map(cost).collect();
        Some(terms)
    }

    fn group_config(&self) -> Option<GroupConfig> {
        Some(self.config())
    }

    fn take_planned(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.state().planned)
    }

    fn offer(&self, offers: &GroupOffers, graph: Option<&Graph>, started_ms: u64) {
        let Some(inputs) = self.state().pass_inputs.clone() else { return };
        let pass = Pass { offers: offers.clone(), inputs, started_ms };
        self.state().pass = Some(Arc::new(pass));
        // The service drains this queue at once unless it has ended.
        let _ = self.commands.try_send(Command::Pass(graph.cloned()));
    }

    fn limit_payments(&self, proposals: &mut Vec<Proposal>) {
        self.take_turns(proposals);

        // `hold` will refuse these, so no view may announce them.
        let channels = proposals.iter().map(|proposal| proposal.need.channel);
        for channel in channels.filter(|channel| self.awaits_members(*channel)) {
            self.approvals.revise_decision(channel, &[], AWAITS_MEMBERS);
        }
    }

    fn observe_payment(&self, proposal: &Proposal, moved_sat: u64) {
        self.note_turn(proposal, moved_sat);
    }

    /// Parallel channels are held too. Cycles reserve under the budget's own lock, so the budget
    /// needs no hold.
    async fn hold(&self, channel: Option<u64>) -> Result<(), Reason> {
        let Some(channel) = channel else { return Ok(()) };
        if self.awaits_members(channel) {
            let text = AWAITS_MEMBERS.to_owned();
            return Err(Reason::Unavailable { method: MethodKind::Cycle, text });
        }
        if self.has_left_scope(channel) {
            self.approvals.wake();
            let text = "the goal no longer covers this channel".to_owned();
            return Err(Reason::Unavailable { method: MethodKind::Cycle, text });
        }
        self.with_budget(|state| {
            let peers = state.pass.iter().flat_map(|pass| &pass.offers.peers);
            let peer = peers
                .filter(|it| it.1.channels.contains(&ChannelId(channel)))
                .map(|it| *it.0)
                .next();
            let refills = |it: &Attempt| Some(it.peers[0]) == peer || it.channels[0].0 == channel;
            if state.member.in_flight().any(refills) {
                return Err(Reason::InProgress(MethodKind::Cycle));
            }
            if let Some(peer) = peer {
                state.held.insert(channel, peer);
            }
            Ok(())
        })
    }

    async fn release(&self, channel: Option<u64>) {
        if let Some(channel) = channel {
            self.state().held.remove(&channel);
        }
    }

    fn planning_group(&self) -> Option<PlanningGroup> {
        let groups = self.groups();
        let me = groups.first()?.view.me;
        let online = self.members_where(|member| member.online && member.key != me);

        let members = online.into_iter().map(Into::into).collect();
        Some(PlanningGroup { members, epoch_s: shortest_epoch_s(&groups)? })
    }

    fn take_rebate_hashes(&self) -> BTreeSet<[u8; 32]> {
        std::mem::take(&mut self.state().rebate_hashes)
    }

    fn spent(&self) -> Spent {
        Self::spent(self)
    }

    fn hide_own_forwards(self: Arc<Self>, node: Box<dyn FeeNode>) -> Box<dyn FeeNode> {
        Box::new(CustomerForwards { node, cycles: self })
    }

    fn request_stop(&self) {
        Self::request_stop(self);
    }

    async fn stopped(&self) {
        // An error also means that the thread has ended.
        let _ = self.ended.clone().wait_for(|ended| *ended).await.is_ok();
    }
}
