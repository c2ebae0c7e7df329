//! Shares the private channels between members with their group (U1, U2, U3, U4).
//!
//! The group knows a private channel by a *name* that is derived from its funding outpoint. A
//! member that trusts all others publishes an *agreement* to share its private channels, which
//! holds only for the current set of members, the *roster*. Once both ends have agreed, each
//! publishes a *description* of the channel, and plans can use it when the two match.

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::report::FeePolicy;
use debal_crypto::{Digest, Domain};
use debal_types::{Bounded, ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of private channels that one member can share.
pub const PRIVATE_CHANNELS: usize = 64;

/// The first byte of every private channel's name. Read as a channel id, a name then has a block
/// height that is three centuries away and above lnd's aliases, so it collides with no real id.
const NAME_PREFIX: u8 = 0xff;
/// The maximum number of a member's messages for one roster in one epoch, apart from withdrawals.
const MESSAGES_PER_EPOCH: u8 = 16;
/// The most messages accepted from a member in an epoch. It allows for a withdrawal after each of
/// the member's `MESSAGES_PER_EPOCH` messages, and for a restart.
const RECEIVED_PER_EPOCH: u8 = 3 * MESSAGES_PER_EPOCH;
/// The least time between two of our messages, and after a change of the roster.
const PAUSE_MS: u64 = 1_000;
/// The wait before the first message is repeated, as a newcomer may not receive gossip yet.
const REPEAT_AFTER_MS: u64 = 3_000;

/// The name of the private channel that `outpoint` has funded, written as `txid:index`.
pub fn private_name(outpoint: &str) -> ChannelId {
    let outpoint = outpoint.to_ascii_lowercase();
    let digest = Digest::of(Domain::MessageDigest, &[b"debal/2/private;", outpoint.as_bytes()]);
    let mut bytes = digest.0.first_chunk::<8>().copied().unwrap_or_default();
    let [first, ..] = &mut bytes;
    *first = NAME_PREFIX;
    ChannelId(u64::from_be_bytes(bytes))
}

/// Whether an id in a message of the group names a private channel.
pub const fn is_private_name(id: ChannelId) -> bool {
    matches!(id.0.to_be_bytes(), [NAME_PREFIX, ..])
}

/// The terms on which one end forwards over a private channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarding {
    /// The channel id by which this end's node forwards. It is used only in the sender's onion.
    pub id: u64,
    /// The end's policy.
    pub policy: FeePolicy,
    /// The end's base fee for an HTLC that arrives on the channel.
    pub inbound_msat: i32,
    /// The end's fee rate for an HTLC that arrives on the channel.
    pub inbound_ppm: i32,
}

/// One end's description of a private channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The channel's [`private_name`].
    pub name: ChannelId,
    /// The other end.
    pub peer: NodeKey,
    /// The capacity.
    pub capacity_sat: u64,
    /// The terms of the describing end.
    pub forwarding: Forwarding,
}

/// A channel that both of its ends describe. A debtor keeps it for the routes of rebates (U5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgreedChannel {
    /// The channel's [`private_name`].
    pub name: ChannelId,
    /// The capacity.
    pub capacity_sat: u64,
    /// The channel's ends, the smaller key first.
    pub ends: [NodeKey; 2],
    /// The terms of each end.
    pub forwarding: [Forwarding; 2],
}

/// A member's agreement to share its private channels with one roster, and their descriptions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateChannels {
    epoch: u64,
    /// Orders a member's messages.
    sequence: u64,
    /// The digest of the members, all of which it trusts. `None` withdraws the agreement.
    roster: Option<Digest>,
    /// The channels whose other ends have agreed for the same roster.
    channels: Bounded<Description, PRIVATE_CHANNELS>,
    /// Asks the others to repeat their messages, because the sender may have missed them.
    asks_repeat: bool,
}

impl Extension for PrivateChannels {
    const CAPABILITY: Capability = Capability::PrivateChannels;
}

/// The group and this member's private channels at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrivateView {
    /// The current epoch.
    pub epoch: u64,
    /// All members, this one included.
    pub members: BTreeSet<NodeKey>,
    /// The other members that the operator trusts.
    pub trusted: BTreeSet<NodeKey>,
    /// Our private channels, with any peer. Empty unless the operator has agreed to share them.
    pub own: Vec<Description>,
    /// The peers with which a private channel must stay unknown. An agreement covers the whole
    /// roster, and would let such a peer describe the channel.
    pub withheld: BTreeSet<NodeKey>,
    /// Whether this agent has no connection to another member, so that no message would arrive.
    pub is_isolated: bool,
}

impl PrivateView {
    fn roster(&self) -> Digest {
        let keys: Vec<u8> = self.members.iter().copied().flat_map(|key| key.0).collect();
        Digest::of(Domain::RosterDigest, &[b"debal/2/private;", &keys])
    }

    /// Our private channels whose peers are members.
    fn with_members(&self) -> impl Iterator<Item = &Description> {
        self.own.iter().filter(|channel| self.members.contains(&channel.peer))
    }
}

/// The reason that one of our private channels with a member is not shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Our operator does not trust this member.
    Untrusted(NodeKey),
    /// This peer has not agreed, or does not trust every member.
    NotAgreed(NodeKey),
    /// Our operator has set `share = false` for a private channel with this member.
    Withheld(NodeKey),
}

/// One end's published description of one of our private channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disclosure {
    /// The channel's [`private_name`].
    pub name: ChannelId,
    /// Our peer.
    pub peer: NodeKey,
    /// Whether the description is ours, and not the peer's.
    pub is_ours: bool,
}

/// An agreement of ours that other members may still hold.
#[derive(Clone, Copy, Debug)]
struct Outstanding {
    /// The roster of the agreement; `None` if an earlier process may have made it.
    roster: Option<Digest>,
    last_epoch: u64,
    /// The time of the last withdrawal.
    withdrawn_ms: u64,
    /// The wait for the next withdrawal. It doubles, because nothing confirms that gossip has
    /// arrived.
    wait_ms: u64,
}

impl Outstanding {
    const fn new(roster: Option<Digest>, epoch: u64) -> Self {
        Self { roster, last_epoch: epoch.saturating_add(1), withdrawn_ms: 0, wait_ms: 0 }
    }

    /// Whether a withdrawal of this agreement is due. If so, it is noted as sent.
    fn take_withdrawal(&mut self, view: &PrivateView, roster: Digest, now_ms: u64) -> bool {
        if view.is_isolated {
            self.withdrawn_ms = now_ms;
            self.wait_ms = PAUSE_MS;
        }

        // An agreement for another roster has ended by itself. It is not withdrawn, so that a
        // newcomer does not learn of it.
        let is_due = self.roster.is_none_or(|agreed| agreed == roster)
            && view.epoch <= self.last_epoch
            && now_ms.abs_diff(self.withdrawn_ms) >= self.wait_ms;
        if is_due {
            self.withdrawn_ms = now_ms;
            self.wait_ms = self.wait_ms.saturating_mul(2).max(PAUSE_MS);
        }
        is_due
    }

    /// Whether the withdrawal just taken should ask the members to repeat their descriptions. Only
    /// the second and third withdrawal after our start do so. Even a node without a private channel
    /// of its own needs the descriptions, to lead and to open cycles.
    const fn asks_repeat(&self) -> bool {
        self.roster.is_none() && self.wait_ms > PAUSE_MS && self.wait_ms <= 4 * PAUSE_MS
    }
}

/// The members' descriptions, and the timing of our own. It keeps nothing across a restart, so it
/// begins by withdrawing the agreement that an earlier process may have made.
#[derive(Clone, Debug)]
pub struct PrivateChannelBook {
    me: NodeKey,
    /// Each member's newest message, including our own.
    published: BTreeMap<NodeKey, PrivateChannels>,
    /// The number of each member's messages in this epoch, for this roster.
    received: BTreeMap<NodeKey, u8>,
    epoch: u64,
    roster: Option<Digest>,
    /// The earliest time of our next message.
    paused_until_ms: u64,
    repeat_at_ms: Option<u64>,
    was_isolated: bool,
    /// Our messages for this roster.
    roster_messages: u8,
    /// Our messages for this roster in this epoch.
    epoch_messages: u8,
    /// Our last agreement; `None` until the first poll.
    outstanding: Option<Outstanding>,
}

impl PrivateChannelBook {
    /// The book of the member `me`.
    #[must_use]
    pub const fn new(me: NodeKey) -> Self {
        Self {
            me,
            published: BTreeMap::new(),
            received: BTreeMap::new(),
            epoch: 0,
            roster: None,
            paused_until_ms: 0,
            repeat_at_ms: None,
            was_isolated: false,
            roster_messages: 0,
            epoch_messages: 0,
            outstanding: None,
        }
    }

    /// Takes another member's message.
    pub fn receive(&mut self, from: NodeKey, message: PrivateChannels, now_ms: u64) {
        let order = |message: &PrivateChannels| (message.epoch, message.sequence);
        let is_old = self.published.get(&from).is_some_and(|known| order(known) >= order(&message));
        if is_old || from == self.me {
            return;
        }

        // Each change invalidates our offers and our graph, so a member that sends too many counts
        // as having withdrawn.
        let count = self.received.entry(from).or_default();
        *count = count.saturating_add(1);
        if *count > RECEIVED_PER_EPOCH {
            self.published.remove(&from);
            return;
        }

        if message.asks_repeat {
            self.repeat_at_ms.get_or_insert(now_ms);
        }
        self.published.insert(from, message);
    }

    /// The message to publish at `now_ms`, Unix milliseconds, if one is due. Call it after every
    /// change of the view.
    pub fn poll(&mut self, view: &PrivateView, now_ms: u64) -> Option<PrivateChannels> {
        let roster = view.roster();
        self.published.retain(|member, message| {
            view.members.contains(member) && message.epoch.abs_diff(view.epoch) <= 1
        });

        let is_new_roster = self.roster.replace(roster) != Some(roster);
        if std::mem::replace(&mut self.epoch, view.epoch) != view.epoch || is_new_roster {
            self.received.clear();
            self.epoch_messages = 0;
        }
        if is_new_roster {
            self.roster_messages = 0;
            self.paused_until_ms = now_ms.saturating_add(PAUSE_MS);
        }
        // The clock may have gone back.
        self.paused_until_ms = self.paused_until_ms.min(now_ms.saturating_add(PAUSE_MS));

        // While we had no connection, messages were lost in both directions, as after a restart.
        if std::mem::replace(&mut self.was_isolated, view.is_isolated) && !view.is_isolated {
            self.roster_messages = 0;
            self.repeat_at_ms = Some(now_ms.saturating_add(PAUSE_MS));
        }

        let message = self.own_message(view, roster, now_ms);
        let outstanding = self.outstanding.get_or_insert(Outstanding::new(None, view.epoch));
        if message.roster.is_none() {
            self.published.insert(self.me, message.clone());
            let is_due = outstanding.take_withdrawal(view, roster, now_ms);
            let asks_repeat = outstanding.asks_repeat() && !view.trusted.is_empty();
            return is_due.then_some(PrivateChannels { asks_repeat, ..message });
        }

        // An agreement is sent if it has changed or a repeat is due, within the rate limits.
        let is_known = self.published.get(&self.me).is_some_and(|last| {
            last.epoch == message.epoch
                && last.roster == message.roster
                && last.channels == message.channels
        });
        let is_due = (!is_known || self.repeat_at_ms.is_some_and(|at_ms| at_ms <= now_ms))
            && now_ms >= self.paused_until_ms
            && self.epoch_messages < MESSAGES_PER_EPOCH;
        if !is_due {
            return None;
        }

        *outstanding = Outstanding::new(Some(roster), view.epoch);
        let is_first = self.roster_messages == 0;
        self.repeat_at_ms = is_first.then(|| now_ms.saturating_add(REPEAT_AFTER_MS));
        self.paused_until_ms = now_ms.saturating_add(PAUSE_MS);
        self.roster_messages = self.roster_messages.saturating_add(1);
        self.epoch_messages = self.epoch_messages.saturating_add(1);
        self.published.insert(self.me, message.clone());
        Some(message)
    }

    /// Our present message: an agreement with the channels whose peers have agreed too, or else a
    /// withdrawal.
    fn own_message(&self, view: &PrivateView, roster: Digest, now_ms: u64) -> PrivateChannels {
        let agrees =
            view.with_members().next().is_some() && self.own_obstacles(view).next().is_none();
        let shared = view.with_members().filter(|own| agrees && self.agrees(own.peer, roster));
        let last_sequence = self.published.get(&self.me).map_or(0, |last| last.sequence);

        PrivateChannels {
            epoch: view.epoch,
            sequence: now_ms.max(last_sequence.saturating_add(1)),
            roster: agrees.then_some(roster),
            channels: Bounded::first_of(shared.copied()),
            // Our first two agreements for a roster ask for the messages that we may have missed.
            asks_repeat: agrees && self.roster_messages < 2,
        }
    }

    fn own_obstacles(&self, view: &PrivateView) -> impl Iterator<Item = Obstacle> {
        let untrusted = view.members.difference(&view.trusted).filter(|member| **member != self.me);
        let withheld = view.members.intersection(&view.withheld);
        untrusted.copied().map(Obstacle::Untrusted).chain(withheld.copied().map(Obstacle::Withheld))
    }

    fn agrees(&self, member: NodeKey, roster: Digest) -> bool {
        self.published.get(&member).is_some_and(|message| message.roster == Some(roster))
    }

    /// The channels that both ends describe for the present roster, by name. Only descriptions from
    /// trusted members are believed, since nobody but its ends can verify that a private channel
    /// exists.
    pub fn agreed(&self, view: &PrivateView) -> BTreeMap<ChannelId, AgreedChannel> {
        let roster = view.roster();
        let descriptions = |member: NodeKey| {
            let is_trusted = member == self.me || view.trusted.contains(&member);
            let message = self.published.get(&member);
            let message = message.filter(|message| is_trusted && message.roster == Some(roster));
            message.into_iter().flat_map(|message| &message.channels)
        };

        let mut agreed = BTreeMap::new();
        for member in view.members.iter().copied() {
            for own in descriptions(member).filter(|own| member < own.peer) {
                let matches = |theirs: &&Description| {
                    theirs.name == own.name
                        && theirs.peer == member
                        && theirs.capacity_sat == own.capacity_sat
                };
                let Some(theirs) = descriptions(own.peer).find(matches) else { continue };
                if is_private_name(own.name) {
                    agreed.entry(own.name).or_insert(AgreedChannel {
                        name: own.name,
                        capacity_sat: own.capacity_sat,
                        ends: [member, own.peer],
                        forwarding: [own.forwarding, theirs.forwarding],
                    });
                }
            }
        }
        agreed
    }

    /// The descriptions of our channels in the members' newest messages, whether or not plans can
    /// use those channels.
    pub fn disclosures(&self) -> Vec<Disclosure> {
        let mut disclosures = Vec::new();
        for (author, message) in &self.published {
            let is_ours = *author == self.me;
            for channel in
                message.channels.iter().filter(|channel| is_ours || channel.peer == self.me)
            {
                let peer = if is_ours { channel.peer } else { *author };
                disclosures.push(Disclosure { name: channel.name, peer, is_ours });
            }
        }
        disclosures
    }

    /// The reasons that our private channels with members are not shared.
    pub fn obstacles(&self, view: &PrivateView) -> BTreeSet<Obstacle> {
        let roster = view.roster();
        let peers = || view.with_members().map(|channel| channel.peer);
        // Without a private channel to a member, there is nothing to report.
        let own = self.own_obstacles(view).filter(|_| peers().next().is_some());

        let mut obstacles: BTreeSet<Obstacle> = own.collect();
        if obstacles.is_empty() {
            let silent = peers().filter(|peer| !self.agrees(*peer, roster));
            obstacles.extend(silent.map(Obstacle::NotAgreed));
        }
        obstacles
    }
}

#[cfg(test)]
mod tests;
