//! The group's cycles as a method of the liquidity manager.

use super::customers::CustomerForwards;
use super::trust::Occasion;
use super::{Command, Handle, Pass};
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use crate::liquidity::{Method, MethodError, MethodKind, group_terms, reserve_for_cycles};
use async_trait::async_trait;
use debal_cycles::Attempt;
use debal_fees_manager::FeeNode;
use debal_keeper::graph::PlanningGroup;
use debal_keeper::{GroupOffers, GroupTerms, note_cycle_purchases};
use debal_liquidity::{GoalScope, Mode, Proposal, Reason, Spent};
use debal_rebalance::node::Graph;
use debal_types::ChannelId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time that members get to agree on a private channel, and for a pass to offer it (G33).
const AGREEMENT_TIME: Duration = Duration::from_secs(60);

impl Handle {
    /// Whether an own payment into a channel would buy what is about to be free.
    fn awaits_members(&self, channel: u64) -> bool {
        if self.link.is_forming() {
            return true;
        }

        let peer = self.desk.picture(|pass| {
            pass.channels.iter().find(|(own, _)| own.id == channel).map(|(own, _)| own.peer)
        });
        let is_private = !self.state().public.contains(&channel);
        // A proposal can be from a pass before the last member joined.
        let may_join_loans =
            !self.config().members.is_empty() || (is_private && self.shares_private_channels());
        may_join_loans
            && self.regrouped_at.borrow().elapsed() < AGREEMENT_TIME
            && peer.flatten().is_some_and(|peer| self.trust.contains(peer.into()))
    }

    /// Tells the policy which peers are trusted members, if the scope of the goal depends on that.
    fn update_goal_scope(&self) {
        let policy = self.desk.policy();
        let view = self.view().filter(|_| policy.goal_scope == GoalScope::Members);
        let roster = view.iter().flat_map(|view| &view.members);
        let trusted = roster.filter(|member| self.trust.contains(member.key));
        let members: BTreeSet<[u8; 33]> = trusted.map(|member| member.key.into()).collect();

        // A new policy outdates the published offers.
        if policy.members != members {
            self.desk.update_policy(|policy| policy.members = members);
        }
    }
}

#[async_trait]
impl Method for Handle {
    fn kind(&self) -> MethodKind {
        MethodKind::Cycle
    }

    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError> {
        reserve_for_cycles(&self.desk, proposal)
    }

    fn reconfigure(&self, config: &AgentConfig, liquidity: &LiquidityConfig) -> Option<Mode> {
        // The member has taken its credit limits at the start.
        let fresh = GroupConfig { credit: self.config().credit, ..liquidity.group(config) };
        let mode = fresh.cycle_mode();
        self.trust.configure(&fresh, Occasion::Reload);
        // The pass that follows this reload may come before the list's first step.
        let shared_before = self.shares_private_channels();
        if self.config.send_replace(fresh.clone()).members != fresh.members {
            self.link.set_forming(!fresh.members.is_empty());
        }
        if self.shares_private_channels() != shared_before {
            self.regrouped_at.send_replace(Instant::now());
        }
        self.view().map(|_| mode)
    }

    /// Tells the budget what cycles have paid for, so that it is not sold for less.
    async fn refresh(&self) {
        // A budget that cannot be written fails the pass.
        let _ = self.desk.update(|book| note_cycle_purchases(book, &self.state().member));
        self.update_goal_scope();
    }

    async fn terms(&self) -> Option<GroupTerms> {
        let view = self.view()?;
        let mut terms = group_terms(&self.config());
        // If the node does not say which channels are public, none is offered.
        if let Ok(public) = self.rebates.public_channels().await {
            let mut state = self.state();
            terms.public = state.private_names.keys().map(|own| own.0).collect();
            terms.public.extend(&public);
            state.public = public;
        }
        terms.has_partners = view.members.iter().any(|it| it.online && it.key != view.me);
        terms.partners = self.partners(&view);
        // After a restart, trusted members must have the time to come online.
        terms.has_partners |= !terms.partners.trusted.is_empty();
        let state = self.state();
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
        let pass = Pass { offers: offers.clone(), started_ms };
        self.state().pass = Some(Arc::new(pass));
        // The service drains this queue at once unless it has ended.
        let _ = self.commands.try_send(Command::Pass(graph.cloned()));
    }

    /// Parallel channels are held too. Cycles reserve under the budget's own lock, so the budget
    /// needs no hold.
    async fn hold(&self, channel: Option<u64>) -> Result<(), Reason> {
        let Some(channel) = channel else { return Ok(()) };
        if self.awaits_members(channel) {
            let text = "the members are forming their group, or agreeing on a channel".to_owned();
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
        let view = self.view()?;
        let others = view.members.iter().filter(|member| member.online && member.key != view.me);
        let members = others.map(|member| member.key.into()).collect();
        Some(PlanningGroup { members, epoch_s: view.epoch_ms / 1_000 })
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
