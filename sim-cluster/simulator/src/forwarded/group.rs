//! Membership and elections. Three voters found the group and invite the fourth member; each
//! learns the epoch, its leader and the members from its own [`Group`].

use super::world::{EPOCH_MS, MEMBERS, START_MS, World, index, key};
use crate::suite::FastSuite;
use debal_crypto::{NodeId, Signature, Suite};
use debal_cycles::lending::Lending;
use debal_cycles::{EpochInput, EpochView, Extension as _, Message, PartyRole};
use debal_group::{Charter, Crypto, Effect, Group, Profile, Standing};
use debal_types::Now;
use std::sync::Arc;

/// Dishonest members come first, so the inviter is honest.
const INVITER: usize = MEMBERS - 2;

/// Bytes of the group layer on their way.
#[derive(Clone)]
pub(super) struct Packet {
    pub(super) from: usize,
    pub(super) is_gossip: bool,
    pub(super) bytes: Vec<u8>,
}

fn identity(member: usize) -> NodeId {
    FastSuite::new(0, member).node()
}

fn crypto(member: usize) -> Crypto {
    Crypto::new(Arc::new(FastSuite::new(0, member)), |_, _| true)
}

/// Each member's group at the start.
pub(super) fn found(seed: u64) -> Option<Vec<Group>> {
    // The name is part of the group's id, so each seed has its own leaders.
    let charter = Charter::new(&seed.to_string(), EPOCH_MS, START_MS, identity(0)).ok()?;
    let profile = |member| {
        let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
        Profile::new(&crypto(member), &charter.id(), key(member), signatures, 0)
    };
    let founders = (0..=INVITER).map(|member| (crypto(member), profile(member)));
    let mut groups = Group::found_together(&charter, founders.collect()).ok()?;
    let now = Now { tick_ms: START_MS, wall_ms: START_MS };
    let invitation = groups[INVITER].invite([1; 16], 100 * EPOCH_MS, &[], now).ok()?;
    groups.push(Group::join(crypto(MEMBERS - 1), &invitation, profile(MEMBERS - 1)).ok()?);
    Some(groups)
}

impl World {
    /// Calls a member's group, and runs the effects.
    pub(super) fn act<T>(&mut self, member: usize, call: impl FnOnce(&mut Group, Now) -> T) -> T {
        let now = Now { tick_ms: self.now_ms, wall_ms: self.clock_ms(member) };
        let result = call(&mut self.agents[member].group, now);
        for effect in self.agents[member].group.take_effects() {
            match effect {
                Effect::Publish(bytes) => self.transmit(member, None, bytes),
                Effect::Send(peer, bytes) => {
                    let to = (0..MEMBERS).find(|other| identity(*other) == peer);
                    self.transmit(member, to, bytes);
                }
                Effect::Deliver(from, payload) => {
                    let Some(from) = index(from) else { continue };
                    if let Some(lending) = Lending::from_payload(&payload) {
                        self.drive_epoch(member, EpochInput::Lending(key(from), lending));
                    }
                    for message in Message::decode(&payload).unwrap_or_default() {
                        self.deliver(from, member, message);
                    }
                }
                _ => {}
            }
        }
        result
    }

    pub(super) fn receive(&mut self, member: usize, Packet { from, is_gossip, bytes }: Packet) {
        self.act(member, |group, now| {
            if is_gossip {
                // All members are neighbours, so none passes gossip on.
                group.receive_gossip(identity(from), &bytes, now);
            } else {
                group.receive_direct(identity(from), &bytes, now);
            }
        });
    }

    /// Connects a member that has started, or that still waits for its admission.
    fn connect(&mut self, member: usize) {
        for other in (0..MEMBERS).filter(|other| *other != member) {
            if self.is_up(other) {
                self.act(member, |group, now| group.connected(identity(other), now));
                self.act(other, |group, now| group.connected(identity(member), now));
            }
        }
    }

    /// Keeps only the stored state. A newcomer still has its invitation.
    pub(super) fn restore_group(&mut self, member: usize) {
        let group = &mut self.agents[member].group;
        if group.standing() != Standing::Joining {
            match Group::restore(crypto(member), &group.snapshot()) {
                Ok(restored) => *group = restored,
                Err(error) => self.violate(member, "stuck", &format!("lost its group: {error}")),
            }
        }
    }

    /// Runs the group's timers, and updates the member's view as the agent does.
    pub(super) fn tick_group(&mut self, member: usize) {
        let remaining_ms = self.act(member, |group, now| {
            group.tick(now);
            group.epoch_remaining_ms(now)
        });
        let agent = &mut self.agents[member];
        let was_connected = std::mem::replace(&mut agent.is_connected, true);
        if !was_connected || agent.group.standing() == Standing::Joining {
            self.connect(member);
        }
        let group = &self.agents[member].group;
        let members = group.members();
        let mut view = EpochView::default();
        view.epoch = group.epoch();
        view.length_ms = EPOCH_MS;
        view.remaining_ms = remaining_ms;
        view.leader = group.leader();
        view.members = members.iter().map(|status| status.node).collect();
        let online = members.iter().filter(|status| status.online);
        view.online = online.map(|status| status.node).collect();
        let suspensions = self.agents[member].member.suspensions(view.epoch);
        let openers = suspensions.filter(|suspension| suspension.role == PartyRole::Opener);
        view.suspended_openers = openers.map(|suspension| suspension.member).collect();
        view.offers_age_ms = self.is_busy().then_some(0);
        self.agents[member].view = (group.standing() == Standing::Member).then_some(view);
    }

    /// The honest operators vote to remove a member. Guests have no vote.
    pub(super) fn vote_out(&mut self, member: usize) {
        self.tell(member, "voted out");
        for voter in (0..MEMBERS).filter(|voter| *voter != member) {
            if self.is_up(voter) {
                let _ = self.act(voter, |group, now| group.remove(key(member), now));
            }
        }
    }
}
