//! Our summary and our refreshes, from the participant's action to their publication.

use super::Pass;
use super::group_service::GroupService;
use crate::group::assignment::Access;
use debal_cycles::participant::Terms;
use debal_cycles::refresh::spacing_ms;
use debal_cycles::{AmountTag, Observation, Offers, Tiers};
use debal_types::ChannelId;
use std::collections::BTreeSet;
use std::time::Duration;

impl GroupService<'_> {
    /// Collects the estimator's observations, polls the node, and announces the newest pass.
    pub(super) fn announce(&mut self) {
        let foreign = self.foreign_nodes();
        let observations = self.planner.query(move |worker, now_s| {
            worker.sync(&foreign, now_s);
            let mut observations = worker.planner.observations(now_s);
            observations.retain(|observed| !worker.planner.may_touch(observed.channel, &foreign));
            observations
        });

        self.after(observations, |group, observations| {
            // Observations that an overloaded planner keeps go into the next summary.
            let observations = observations.unwrap_or_default();
            group.after_poll(group.epoch_left(), |group, _| group.publish_summary(observations));
        });
    }

    fn publish_summary(&mut self, observations: Vec<Observation>) {
        self.update_private_channels();
        let Some(pass) = self.handle.state().pass.clone() else { return };
        let Ok(entropy) = getrandom::u64() else {
            return tracing::error!("no summary is published: the system has no random numbers");
        };

        let mut terms = self.terms(&pass);
        let waiting = self.withhold_bids(&mut terms.offers);
        self.drive_with_budget(|participant, member, now| {
            participant.announce(member, terms, AmountTag::draw(entropy), observations, now)
        });

        // The summary of a paused member has no bids, so the group has yet to see its needs.
        let has_bids = !self.handle.approvals.is_paused() && !self.group.link.is_forming();
        self.bidding = &pass.offers.bidding & &self.home_channels(&pass);
        self.bidding.retain(|channel| has_bids && !waiting.contains(&ChannelId(*channel)));
        self.offered = Some(pass);
    }

    /// Polls the node, and publishes the newest pass as new loans within the epoch (L9).
    pub(super) fn refresh(&mut self, asks_circle: bool) {
        // The next refresh can follow after one spacing, and replaces this one.
        let spacing = Duration::from_millis(spacing_ms(self.group.view.epoch_ms));
        self.after_poll(spacing.min(self.epoch_left()), move |group, _| {
            group.publish_refresh(asks_circle)
        });
    }

    fn publish_refresh(&mut self, asks_circle: bool) {
        self.update_private_channels();
        self.withdraw_outdated_offers();
        let pass = self.handle.state().pass.clone();
        let Some(pass) = pass.filter(|pass| pass.offers.lending.is_some()) else { return };

        let terms = self.terms(&pass);
        self.drive_with_budget(|participant, member, now| {
            participant.refresh(member, terms, asks_circle, now)
        });
        tracing::debug!(asks_circle, "refreshed the loans");
    }

    /// This group's part of a pass.
    fn terms(&mut self, pass: &Pass) -> Terms {
        let offers = self.make_offers(pass);
        let public = self.handle.state().public.clone();
        let channels = offers.peers.values().flat_map(|offer| &offer.channels).copied();
        let home = self.home_channels(pass);

        let assignment = self.handle.assignment();
        let is_partial = pass.offers.peers.iter().any(|(peer, offer)| {
            assignment.access(self.group.link.slot(), *peer) == Access::None
                && offer.channels.iter().any(|id| public.contains(&id.0))
        });

        Terms {
            lending: self.lending_limits(pass),
            private: channels.filter(|id| !public.contains(&id.0)).collect(),
            urgent: pass.offers.urgent.intersection(&home).copied().map(ChannelId).collect(),
            is_partial,
            offers,
        }
    }

    /// Removes the bids for balance that is about to be free (G33), and returns their channels.
    fn withhold_bids(&self, offers: &mut Offers) -> BTreeSet<ChannelId> {
        let mut waiting = BTreeSet::new();
        for (peer, offer) in &mut offers.peers {
            let awaits_loans = |id: &ChannelId| self.handle.awaits_loans(&self.group, *peer, id.0);
            if self.group.link.is_forming() || offer.channels.iter().any(awaits_loans) {
                offer.receive = Tiers::default();
                waiting.extend(offer.channels.iter().copied());
            }
        }
        waiting
    }
}
