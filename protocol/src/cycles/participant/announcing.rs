//! Publishes our summary once in an epoch, and our *refreshes*, which update our loans between two
//! summaries. Each consists of several payloads, whose order matters (F1, L1, L9).

use super::{Action, Participant, PassReading, Payload, Terms};
use crate::cycles::cycle_limit::CycleLimit;
use crate::cycles::demand::Demand;
use crate::cycles::epoch::EpochInput;
use crate::cycles::lending::PartialLoans;
use crate::cycles::member::Member;
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::observation::Observation;
use crate::cycles::offers::Offers;
use crate::cycles::refresh::{Lender, RefreshCause, spacing_ms};
use crate::cycles::tag::AmountTag;
use crate::cycles::urgency::Urgency;
use debal_types::{Bounded, ChannelId, NodeKey, Now};
use std::collections::BTreeSet;

/// The wait before a refresh after a change among the members or their private channels. Such
/// changes come one after another, and refreshes must be spaced apart, so an early refresh would
/// delay the one that includes the last change.
const SETTLE_MS: u64 = 4_000;

impl Participant {
    /// Publishes this epoch's summary from the member's last reading of the node. The offers stay
    /// in force until the next summary, so that the plans fit them.
    #[must_use]
    pub fn announce(
        &mut self,
        member: &mut Member,
        terms: Terms,
        tag: AmountTag,
        observations: Vec<Observation>,
        now: Now,
    ) -> Vec<Action> {
        let epoch = self.view.epoch;
        let offers = Offers { tag: Some(tag), ..self.publishable(terms.offers, &terms.private) };
        let urgent = terms.urgent.into_iter().filter(|id| offers.peer_of(*id).is_some());
        let urgency = Urgency::new(epoch, urgent.map(|id| offers.published_id(id)));

        let withheld = self.uncounted_peers(&offers, &terms.private);

        let mut extensions = Vec::new();
        extensions.extend(CycleLimit::new(epoch, offers.max_cycles).map(Payload::CycleLimit));
        extensions.extend(urgency.map(Payload::Urgency));

        self.step(member, |this, member| {
            member.set_offers(offers);
            match terms.lending {
                Some(limits) => {
                    let lending = member.lend(epoch, limits, now.wall_ms);
                    extensions.extend(member.participation(epoch).map(Payload::Participation));
                    extensions.extend(terms.is_partial.then(|| this.partial_loans()));
                    let counts = member.forward_counts(epoch, &this.view.members, &withheld);
                    extensions.extend(counts.map(Demand::Counts).map(Payload::Demand));
                    extensions.push(Payload::Lending(lending));
                }
                None => member.stop_lending(),
            }

            // The leader may plan as soon as it has the summary, so that comes last.
            this.own_demand.clear();
            for extension in extensions {
                if let Payload::Demand(demand) = &extension {
                    this.own_demand.push(demand.clone());
                }
                this.publish(member, extension, now);
            }

            let mut summary = member.summary(epoch, now.wall_ms / 1_000);
            summary.observations = Bounded::first_of(observations);
            this.drive(member, EpochInput::Summarized(summary), now);
        })
    }

    /// Publishes new loans from the member's last reading of the node, if it still lends.
    /// `asks_circle` asks the members that we trust to refresh too.
    #[must_use]
    pub fn refresh(
        &mut self,
        member: &mut Member,
        terms: Terms,
        asks_circle: bool,
        now: Now,
    ) -> Vec<Action> {
        let Some(limits) = terms.lending else { return Vec::new() };
        let offers = self.publishable(terms.offers, &terms.private);
        self.recovery.note_refresh(offers.made_ms);

        self.step(member, |this, member| {
            let refresh = member.refresh(this.view.epoch, offers, limits, asks_circle, now.wall_ms);
            if terms.is_partial {
                this.publish(member, this.partial_loans(), now);
            }
            this.publish(member, Payload::Refresh(Box::new(refresh)), now);
        })
    }

    /// Notes that a trusted member has joined or left. Refreshes wait a moment for further ones.
    pub const fn note_new_partners(&mut self, now: Now) {
        self.changed_ms = now.tick_ms;
    }

    /// Whether the last tick has found a reason of our own to refresh (L10).
    pub fn wants_refresh(&self) -> bool {
        self.view.lender.as_ref().is_some_and(|lender| lender.cause.is_some())
    }

    /// Our state as a lender, if the leader could plan with a refresh now.
    pub(super) fn lender(
        &self,
        member: &Member,
        pass: PassReading<'_>,
        now: Now,
    ) -> Option<Lender> {
        let leader = self.view.leader?;
        let limits = pass.lending?;

        let is_trusted = leader == self.me || limits.trusted.contains(&leader);
        let settle_ms = SETTLE_MS.min(spacing_ms(self.view.length_ms) / 3);
        let is_settled = now.tick_ms.saturating_sub(self.changed_ms) >= settle_ms;
        if !is_trusted || !is_settled {
            return None;
        }

        let mut lender =
            member.lender(self.view.epoch, pass.peers, pass.made_ms, limits, now.wall_ms)?;
        if self.recovery.is_refresh_due(pass.made_ms) {
            lender.cause = Some(RefreshCause::News);
        }
        Some(lender)
    }

    /// The peers for which we must not publish how many payments we forward to them (L13). If a
    /// peer has no other channel, that number reveals the payments that it receives. So a peer with
    /// a private channel must consent first, which it does by publishing its own numbers.
    fn uncounted_peers(&self, offers: &Offers, private: &BTreeSet<ChannelId>) -> BTreeSet<NodeKey> {
        let uncounted = offers.peers.iter().filter(|(peer, offer)| {
            offer.channels.iter().any(|id| private.contains(id))
                && !self.latest().forward_counts.contains_key(peer)
        });
        uncounted.map(|(peer, _)| *peer).collect()
    }

    /// The notice that our loans omit channels that belong to our other groups (M7).
    const fn partial_loans(&self) -> Payload {
        Payload::PartialLoans(PartialLoans { epoch: self.view.epoch })
    }

    /// The part of the manager's offers that this roster may know of (U4, M5).
    fn publishable(&self, mut offers: Offers, private: &BTreeSet<ChannelId>) -> Offers {
        offers.roster = Some(self.view.members.clone());
        offers.private_names = self.shared.own_names.clone();

        // A private channel may no longer be shared with the group, although it was during the
        // pass.
        let is_shared =
            |id: &ChannelId| !private.contains(id) || self.shared.own_names.contains_key(id);
        offers.peers.retain(|_, offer| {
            offer.channels.iter().all(is_shared) || planted(Mutant::StalePrivateOffers)
        });

        // Put public channels first, because the leader reads a peer's offer from its first
        // channel.
        for offer in offers.peers.values_mut() {
            offer.channels.sort_by_key(|id| private.contains(id));
        }
        offers
    }
}
