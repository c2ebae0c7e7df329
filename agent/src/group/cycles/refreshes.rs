//! The manager's newest pass as the member's offers and loans, also within an epoch (L9, L10).

use super::private::is_withheld;
use super::service::Service;
use super::{Handle, Pass};
use crate::clock;
use crate::group::link::{GroupView, Topic};
use debal_cycles::lending::LendingLimits;
use debal_cycles::refresh::{Lender, Refresh, spacing_ms};
use debal_cycles::{Capabilities, Capability, EpochInput, Extension as _, NodeKey, Offers};
use debal_liquidity::Mode;
use debal_types::ChannelId;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Members join and agree one after another, and a refresh in between would delay the last one.
const SETTLE_MS: u64 = 4_000;

impl Handle {
    /// The last pass, unless a setting has changed since.
    pub(super) fn current_pass(&self) -> Option<Arc<Pass>> {
        let policy = self.desk.policy();
        let pass = self.state().pass.clone();
        pass.filter(|pass| Arc::ptr_eq(&pass.offers.policy, &policy))
    }

    /// The offers of a pass, without a tag.
    pub(super) fn offers_of(&self, pass: &Pass) -> Offers {
        let config = self.config();
        let mut offers = Offers::default();
        offers.made_ms = pass.started_ms;
        offers.peers = pass.offers.peers.clone();
        offers.min_amount_sat = config.min_cycle_sat.max(pass.offers.policy.min_payment_sat());
        offers.max_amount_sat = config.max_cycle_sat;
        offers.max_cycles = config.cycles_per_plan;
        offers.opens = pass.offers.policy.group_mode != Mode::Observe;
        offers.opens_only = pass.offers.opens_only;

        // The operator may have set `share = false` since the pass began.
        let policy = self.desk.policy();
        offers.peers.retain(|peer, offer| {
            !offer.channels.iter().any(|id| is_withheld(&policy, *id, *peer))
        });

        // A private channel may have ceased to count during the pass (U4).
        let state = self.state();
        let is_public = |id: &ChannelId| state.public.contains(&id.0);
        offers.peers.retain(|_, offer| {
            // An earlier leader reads a peer's offer from its first channel.
            offer.channels.sort_by_key(|id| !is_public(id));
            offer.channels.iter().all(|id| is_public(id) || state.private_names.contains_key(id))
        });
        offers.private_names = state.private_names.clone();
        offers
    }

    /// `None` if the node does not lend.
    pub(super) fn lending_limits(&self, pass: &Pass) -> Option<LendingLimits> {
        let mut limits = pass.offers.lending.clone()?;
        // The operator may have revoked a member's trust during the pass.
        limits.trusted.retain(|member| self.trust.contains(*member));
        for member in self.view()?.members.iter().filter(|member| self.trust.is_revoked(member.key))
        {
            limits.bands.remove(&member.key);
            limits.requests.remove(&member.key);
        }
        Some(limits)
    }
}

impl Service<'_> {
    pub(super) fn note_change(&mut self) {
        if let Some(epochs) = &mut self.epochs {
            epochs.changed_at = Some(Instant::now());
        }
    }

    /// Our state as a lender, if the leader could plan with a refresh now.
    pub(super) fn lender(&self, view: &GroupView, pass: &Pass) -> Option<Lender> {
        let limits = pass.offers.lending.as_ref()?;
        let leader = view.members.iter().find(|member| Some(member.key) == view.leader)?;
        // A newcomer has yet to hear the leader's capabilities.
        let is_able = leader.capabilities == Capabilities::NONE
            || leader.capabilities.contains(Capability::Refresh);
        let is_trusted = leader.key == view.me || limits.trusted.contains(&leader.key);

        let settle = Duration::from_millis(SETTLE_MS.min(spacing_ms(view.epoch_ms) / 3));
        let is_settled = self.epochs.as_ref()?.changed_at.is_none_or(|at| at.elapsed() >= settle);
        if !is_able || !is_trusted || !is_settled || self.handle.link.is_forming() {
            return None;
        }
        let peers = &pass.offers.peers;
        self.handle.state().member.lender(
            view.epoch,
            peers,
            pass.started_ms,
            limits,
            clock::unix_ms(),
        )
    }

    pub(super) fn publish_refresh(&mut self, asks_circle: bool) {
        self.update_private_channels();
        let handle = self.handle;
        let Some((view, epochs)) = self.view.as_ref().zip(self.epochs.as_mut()) else { return };
        let Some(pass) = handle.state().pass.clone() else { return };
        let Some(limits) = handle.lending_limits(&pass) else { return };

        let offers = handle.offers_of(&pass);
        let is_outdated = epochs.has_outdated_offers(handle);
        let refresh = handle.with_budget(|state| {
            if is_outdated {
                state.member.withdraw_offers();
            }
            state.member.refresh(view.epoch, offers, limits, asks_circle, clock::unix_ms())
        });
        epochs.policy = Some(Arc::clone(&pass.offers.policy));

        tracing::debug!(view.epoch, asks_circle, "refreshed the loans");
        handle.link.publish(Topic::Summaries, refresh.to_payload());
        self.drive_epoch(EpochInput::Refresh(view.me, refresh));
    }

    /// Gives the status and the estimator a member's refresh, which may be our own.
    pub(super) fn learn_refresh(&self, member: NodeKey, refresh: &Refresh) {
        let mut state = self.handle.state();
        let earlier = state.summaries.get(&member).filter(|known| known.epoch == refresh.epoch());
        let summary = refresh.summary(earlier);

        state.network.note_summary(member, &summary);
        state.network.note_loans(member, refresh.lending(), clock::unix_ms());
        state.lending.insert(member, refresh.lending().clone());
        state.participation.remove(&member);
        state.participation.extend(refresh.participation().map(|terms| (member, terms.clone())));
        if self.view.as_ref().is_some_and(|view| view.me == member) {
            let observations = state.published.take().unwrap_or_default().observations;
            state.published.insert(summary.clone()).observations = observations;
        }
        state.summaries.insert(member, summary.clone());
        // The last plan's reason was for other loans.
        state.empty_reason = None;
        state.awaits_plan = true;
        drop(state);

        self.planning.iter().for_each(|planning| planning.learn_balances(member, summary.clone()));
    }
}
