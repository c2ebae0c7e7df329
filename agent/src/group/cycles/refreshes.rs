//! The manager's newest pass as new loans within an epoch (L9, L10).

use super::Pass;
use super::group_service::GroupService;
use crate::clock;
use crate::group::link::Topic;
use debal_cycles::refresh::{Lender, Refresh, spacing_ms};
use debal_cycles::{Capabilities, Capability, EpochInput, Extension as _, NodeKey};
use std::time::Duration;

/// Members join and agree one after another, and a refresh in between would delay the last one.
const SETTLE_MS: u64 = 4_000;

impl GroupService<'_> {
    /// Our state as a lender, if the leader could plan with a refresh now.
    pub(super) fn lender(&self, pass: &Pass) -> Option<Lender> {
        let view = &self.group.view;
        let leader = self.group.member(view.leader?)?;
        let limits = self.lending_limits(pass)?;
        // A newcomer has yet to hear the leader's capabilities.
        let is_able = leader.capabilities == Capabilities::NONE
            || leader.capabilities.contains(Capability::Refresh);
        let is_trusted = leader.key == view.me || limits.trusted.contains(&leader.key);

        let settle = Duration::from_millis(SETTLE_MS.min(spacing_ms(view.epoch_ms) / 3));
        let is_settled = self.changed_at.elapsed() >= settle;
        if !is_able || !is_trusted || !is_settled || self.group.link.is_forming() {
            return None;
        }

        let peers = &pass.offers.peers;
        self.with_member(|member| {
            member.lender(view.epoch, peers, pass.started_ms, &limits, clock::unix_ms())
        })
    }

    pub(super) fn publish_refresh(&mut self, asks_circle: bool) {
        self.update_private_channels();
        self.withdraw_outdated_offers();
        let Some(pass) = self.handle.state().pass.clone() else { return };
        let Some(limits) = self.lending_limits(&pass) else { return };

        let epoch = self.group.view.epoch;
        let offers = self.make_offers(&pass);
        let refresh = self.with_budget(|member| {
            member.refresh(epoch, offers, limits, asks_circle, clock::unix_ms())
        });

        tracing::debug!(epoch, asks_circle, "refreshed the loans");
        self.publish_partial_loans(&pass);
        self.group.link.publish(Topic::Summaries, refresh.to_payload());
        self.drive_epoch(EpochInput::Refresh(self.group.view.me, refresh));
    }

    /// Gives the status and the estimator a member's refresh, which may be our own.
    pub(super) fn learn_refresh(&mut self, member: NodeKey, refresh: &Refresh) {
        let mut state = self.state.lock();
        let earlier = state.summaries.get(&member).filter(|known| known.epoch == refresh.epoch());
        let summary = refresh.summary(earlier);

        state.network.note_loans(member, refresh.lending(), clock::unix_ms());
        state.lending.insert(member, refresh.lending().clone());
        state.participation.remove(&member);
        state.participation.extend(refresh.participation().map(|terms| (member, terms.clone())));
        if member == self.group.view.me {
            let observations = state.published.take().unwrap_or_default().observations;
            state.published.insert(summary.clone()).observations = observations;
        }
        // The last plan's reason was for other loans.
        state.empty_reason = None;
        state.awaits_plan = true;
        drop(state);

        self.note_summary(member, &summary);
        self.planner.learn_balances(member, summary);
    }
}
