//! Tracks the protocol capabilities that each member announces (G19), and agrees on the epoch from
//! which the whole group applies the rules of each (G21).

use crate::cycles::{Capabilities, Capability, Extension};
use crate::group::limits::{CAPABILITIES, START_DELAY_EPOCHS, UNANNOUNCED_EPOCHS};
use crate::group::roster::{Member, Roster};
use debal_crypto::NodeId;
use debal_types::Bounded;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A member's capabilities and the start epochs that it knows. It is gossiped with each election
/// ticket.
#[derive(Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(crate) capabilities: Capabilities,
    pub(crate) starts: Bounded<Start, CAPABILITIES>,
}

impl Extension for Announcement {
    const CAPABILITY: Capability = Capability::Announcements;
}

/// The epoch from which the rules of a capability apply.
#[derive(Serialize, Deserialize)]
pub(crate) struct Start {
    /// The capability's number, which this build may not know.
    pub(crate) capability: u8,
    pub(crate) epoch: u64,
}

/// Whether the rules of [`Capability::Elections`] have started.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The original election rules, which apply before the start epoch.
    #[default]
    Released,
    /// The rules that apply from the start epoch on (G11, G13).
    Revised,
}

/// The part of [`Announcements`] that survives a restart.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Known {
    /// The other members' capabilities.
    capabilities: BTreeMap<NodeId, Capabilities>,
    /// The epoch in which each capability starts, by the capability's number.
    starts: BTreeMap<u8, u64>,
}

/// One member's recent announcements.
#[derive(Default)]
struct Recent {
    starts: Bounded<Start, CAPABILITIES>,
    /// Whether any announcement has arrived since this agent started.
    is_heard: bool,
    /// Whether an announcement has arrived in the current epoch.
    in_this_epoch: bool,
    /// The consecutive epochs in which the member's ticket came without an announcement.
    missed: u8,
}

/// Our own capabilities, and the capabilities and start epochs that the other members have
/// announced.
pub(crate) struct Announcements {
    me: NodeId,
    pub(crate) own: Capabilities,
    pub(crate) known: Known,
    recent: BTreeMap<NodeId, Recent>,
}

impl Announcements {
    pub(crate) fn new(me: NodeId) -> Self {
        let own = Capabilities::supported();
        Self { me, own, known: Known::default(), recent: BTreeMap::new() }
    }

    /// A member's capabilities; `None` until it has announced them, or has shown that it announces
    /// none.
    pub(crate) fn capabilities(&self, member: &NodeId) -> Option<Capabilities> {
        if *member == self.me {
            return Some(self.own);
        }
        self.known.capabilities.get(member).copied()
    }

    /// The start epoch of a capability; `None` if it has none yet, or if we lack the capability.
    pub(crate) fn start(&self, capability: Capability) -> Option<u64> {
        let start = self.known.starts.get(&capability.number());
        start.copied().filter(|_| self.own.contains(capability))
    }

    pub(crate) fn rules(&self, epoch: u64) -> Rules {
        let has_started = self.start(Capability::Elections).is_some_and(|start| start <= epoch);
        if has_started { Rules::Revised } else { Rules::Released }
    }

    pub(crate) fn own_announcement(&self) -> Option<Announcement> {
        let starts = self.own.iter().filter_map(|capability| {
            Some(Start { capability: capability.number(), epoch: self.start(capability)? })
        });
        let announcement =
            Announcement { capabilities: self.own, starts: Bounded::first_of(starts) };
        self.own.contains(Capability::Announcements).then_some(announcement)
    }

    /// Whether the member has announced itself since we started.
    pub(crate) fn has_heard(&self, member: &NodeId) -> bool {
        self.recent.get(member).is_some_and(|recent| recent.is_heard)
    }

    /// Stores a member's announcement, and returns whether its capabilities have changed.
    pub(crate) fn receive(&mut self, member: NodeId, announcement: Announcement) -> bool {
        let Announcement { capabilities, starts } = announcement;
        self.recent
            .insert(member, Recent { starts, is_heard: true, in_this_epoch: true, missed: 0 });
        self.known.capabilities.insert(member, capabilities) != Some(capabilities)
    }

    /// Updates the capabilities at the end of an epoch. A member that keeps sending tickets without
    /// announcements runs an old release, so it is recorded as having none. A member that is
    /// offline keeps its capabilities.
    pub(crate) fn end_epoch(&mut self, roster: &Roster, sent_ticket: impl Fn(&NodeId) -> bool) {
        self.known.capabilities.retain(|member, _| roster.member(member).is_some());
        self.recent.retain(|member, _| roster.member(member).is_some());

        let members = roster.members().iter().map(Member::identity);
        for member in members.filter(|member| *member != self.me) {
            let recent = self.recent.entry(member).or_default();
            if !std::mem::take(&mut recent.in_this_epoch) && sent_ticket(&member) {
                recent.missed = recent.missed.saturating_add(1);
            }
            if recent.missed >= UNANNOUNCED_EPOCHS {
                self.known.capabilities.insert(member, Capabilities::NONE);
            }
        }
    }

    /// Keeps rules that had started by the epoch `from` in force when the clock goes back.
    pub(crate) fn follow_clock(&mut self, from: u64, to: u64) {
        for start in self.known.starts.values_mut().filter(|start| **start <= from) {
            *start = to.min(*start);
        }
    }

    /// Updates the capabilities' start epochs (G21). A start is only ever set or brought forward,
    /// so all members end up with the earliest, and no later claim undoes it.
    pub(crate) fn agree(&mut self, roster: &Roster, epoch: u64) {
        // A founder who is still alone does not know whom it will admit.
        if roster.members().len() < 2 {
            return;
        }

        for capability in self.own.iter() {
            let announced_start = |member: &Member| {
                let mut starts = self.recent.get(&member.identity())?.starts.iter();
                Some(starts.find(|start| start.capability == capability.number())?.epoch)
            };
            let has_capability = |member: &Member| {
                self.capabilities(&member.identity()).is_some_and(|set| set.contains(capability))
            };

            // We propose a start once all members have the capability. An agent without it may have
            // joined after the start was agreed, and a later newcomer would then never propose one.
            // So it also suffices that at least half of the voters announce a start.
            let voters = roster.members().iter().filter(|member| member.voter);
            let witnesses = voters.clone().filter_map(announced_start).count();
            let is_witnessed = witnesses >= voters.count().div_ceil(2).max(1);
            let is_due = is_witnessed || roster.members().iter().all(has_capability);

            let proposed = is_due.then(|| epoch.saturating_add(START_DELAY_EPOCHS));
            if let Some(own) = self.start(capability).or(proposed) {
                let announced = roster.members().iter().filter_map(announced_start);
                let earliest = announced.fold(own, u64::min);
                self.known.starts.insert(capability.number(), earliest);
            }
        }
    }
}
