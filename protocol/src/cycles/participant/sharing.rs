//! Tracks which private channels the group may use, and keeps the others out of the plans that we
//! publish (U3, U4).
//!
//! A private channel is *shared* while both of its ends publish matching descriptions of it, and we
//! trust both. The group knows it by a *name*, a substitute for its channel id.

use super::{Action, Participant, Payload, Update};
use crate::cycles::member::Member;
use crate::cycles::plan::{Cycle, Hop, Party};
use crate::cycles::private::{AgreedChannel, Disclosure, Obstacle, PrivateView, is_private_name};
use debal_types::{ChannelId, NodeKey, Now};
use std::collections::{BTreeMap, BTreeSet};

/// The state of private channels in one group.
#[derive(Clone, Debug, Default)]
pub struct SharedChannels {
    /// The shared channels of all members, by name.
    pub agreed: BTreeMap<ChannelId, AgreedChannel>,
    /// Maps our node's id of each of our own shared channels to the channel's name.
    pub own_names: BTreeMap<ChannelId, ChannelId>,
    /// The reasons that our other private channels with members are not shared.
    pub obstacles: BTreeSet<Obstacle>,
    /// Our private channels that either end describes to the group.
    pub disclosures: Vec<Disclosure>,
}

impl Participant {
    /// Publishes the descriptions of our private channels when they are due, and updates the set of
    /// shared channels. `ids` maps the name of each of our private channels to our node's id for
    /// it.
    ///
    /// Call it as time passes. Also call it with the newest roster before `announce`, `refresh` and
    /// `planned`, since their messages can reveal a private channel.
    #[must_use]
    pub fn share_private_channels(
        &mut self,
        member: &mut Member,
        view: &PrivateView,
        ids: &BTreeMap<ChannelId, ChannelId>,
        now: Now,
    ) -> Vec<Action> {
        if let Some(message) = self.book.poll(view, now.wall_ms) {
            self.actions.push(Action::Publish(Payload::PrivateChannels(message)));
        }

        let agreed = self.book.agreed(view);
        let counts = |name: &ChannelId| {
            agreed.get(name).is_some_and(|agreed| agreed.ends.contains(&self.me))
        };
        let names = view.own.iter().map(|description| description.name).filter(counts);
        let shared = SharedChannels {
            own_names: names.filter_map(|name| Some((*ids.get(&name)?, name))).collect(),
            agreed,
            obstacles: self.book.obstacles(view),
            disclosures: self.book.disclosures(),
        };

        self.step(member, |this, member| {
            let have_ours_changed = shared.own_names != this.shared.own_names;
            if have_ours_changed {
                // Our offers were made for the old set of channels. Withdraw them and request a new
                // pass, after which our loans are published again.
                member.withdraw_offers();
                this.actions.push(Action::PrepareOffers);
            }

            if have_ours_changed || shared.agreed != this.shared.agreed {
                this.changed_ms = now.tick_ms;
                this.learn(Update::PrivateChannels);
            }
            this.shared = shared;
        })
    }

    /// The result of the last [`Self::share_private_channels`].
    pub const fn private_channels(&self) -> &SharedChannels {
        &self.shared
    }

    /// Whether we may publish a cycle (U4). All of its private channels must be shared. Each party
    /// must also trust their ends, unless it is a forwarder with a public route to the opener.
    pub(super) fn may_publish(&self, cycle: &Cycle) -> bool {
        let is_private = |hop: &Hop| is_private_name(hop.channel);
        let hops = cycle.hops.iter().filter(|hop| is_private(hop));
        let channels = hops.map(|hop| self.shared.agreed.get(&hop.channel));
        let Some(channels) = channels.collect::<Option<Vec<_>>>() else { return false };
        if channels.is_empty() {
            return true;
        }

        let knows_channels = |node: NodeKey| {
            let lending = self.latest().lending.get(&node);
            let trusts =
                |end: NodeKey| end == node || lending.is_some_and(|loans| loans.trusts(end));
            self.view.members.contains(&node)
                && channels.iter().flat_map(|channel| channel.ends).all(trusts)
        };

        // A forwarder needs the channels only to route its rebate to the opener.
        let has_public_route = |party: &Party| {
            let sides = cycle.hops.split_at_checked(party.hop.into()).filter(|_| party.hop > 0);
            sides.is_some_and(|(before, after)| {
                !before.iter().any(is_private) || !after.iter().any(is_private)
            })
        };
        cycle.parties.iter().all(|party| knows_channels(party.node) || has_public_route(party))
    }
}
