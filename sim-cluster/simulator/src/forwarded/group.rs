//! Runs the group protocol, that is membership and elections, for the simulated agents. Three
//! voters found a group, and invite its fourth member if it has one. Each member learns the epoch,
//! its leader and the roster from its own [`Group`].

use super::world::{MEMBERS, START_MS, World, key};
use crate::suite::FastSuite;
use debal_crypto::{NodeId, Signature, Suite};
use debal_protocol::cycles::participant::{GroupReading, Participant, Payload};
use debal_protocol::group::{Charter, Crypto, Effect, Group, Profile, Standing};
use debal_types::Now;
use std::sync::Arc;

const FOUNDERS: usize = 3;

/// One member in one of its groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seat {
    pub(super) member: usize,
    pub(super) group: usize,
}

/// The part of an agent that runs once for each group.
pub(super) struct Membership {
    pub(super) group: Group,
    pub(super) participant: Participant,
    /// The group's epoch, leader and roster at the last tick, or `None` while the agent is not a
    /// member.
    pub(super) reading: Option<GroupReading>,
    /// Whether the agent has connected to the other members since its last start or outage.
    pub(super) is_connected: bool,
}

impl Membership {
    fn new(member: usize, group: Group, now_ms: u64) -> Self {
        let participant = Participant::new(key(member), Some(group.group_id()), now_ms);
        Self { group, participant, reading: None, is_connected: false }
    }
}

/// A message of the group protocol in transit.
#[derive(Clone)]
pub(super) struct Packet {
    pub(super) from: usize,
    pub(super) to: Seat,
    pub(super) is_gossip: bool,
    pub(super) bytes: Vec<u8>,
}

fn identity(member: usize) -> NodeId {
    FastSuite::new(0, member).node()
}

/// A member's signing keys. It accepts any binding between an identity and a Lightning node.
fn crypto(member: usize) -> Crypto {
    Crypto::new(Arc::new(FastSuite::new(0, member)), |_, _| true)
}

/// The memberships of a new group, in the order of `members`. The name is part of the group's id,
/// so each name has its own leaders.
pub(super) fn found_group(name: &str, members: &[usize], epoch_ms: u64) -> Option<Vec<Membership>> {
    let (founders, guests) = members.split_at_checked(FOUNDERS)?;
    let charter = Charter::new(name, epoch_ms, START_MS, identity(founders[0])).ok()?;
    let profile = |member| {
        let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
        Profile::new(&crypto(member), &charter.id(), key(member), signatures, 0)
    };
    let founders = founders.iter().map(|member| (crypto(*member), profile(*member)));
    let mut groups = Group::found_together(&charter, founders.collect()).ok()?;

    if let Some(&guest) = guests.first() {
        // The last founder invites. It is honest, because dishonest members come first.
        let now = Now { tick_ms: START_MS, wall_ms: START_MS };
        let secret = [1; 16];
        let valid_ms = 100 * epoch_ms;
        let invitation = groups.last_mut()?.invite(secret, valid_ms, &[], now).ok()?;
        groups.push(Group::join(crypto(guest), &invitation, profile(guest)).ok()?);
    }

    let groups = members.iter().zip(groups);
    Some(groups.map(|(member, group)| Membership::new(*member, group, START_MS)).collect())
}

impl World {
    /// A member's seats, in its oldest group first.
    pub(super) fn seats_of(&self, member: usize) -> Vec<Seat> {
        self.memberships.keys().copied().filter(|seat| seat.member == member).collect()
    }

    /// The other seats of the same group.
    pub(super) fn other_seats(&self, own: Seat) -> Vec<Seat> {
        let seats = self.memberships.keys().copied();
        seats.filter(|seat| seat.group == own.group && *seat != own).collect()
    }

    /// Calls a member's group, and runs the effects.
    pub(super) fn call_group<T>(
        &mut self,
        seat: Seat,
        call: impl FnOnce(&mut Group, Now) -> T,
    ) -> Option<T> {
        let now = self.now(seat.member);
        let group = &mut self.memberships.get_mut(&seat)?.group;
        let result = call(group, now);

        for effect in group.take_effects() {
            match effect {
                Effect::Publish(bytes) => self.transmit(seat, None, &bytes),
                Effect::Send(peer, bytes) => {
                    let to = (0..MEMBERS).find(|other| identity(*other) == peer);
                    self.transmit(seat, to, &bytes);
                }
                Effect::Deliver(from, bytes) => match Payload::decode(&bytes) {
                    Some(payload) => self.deliver(from, seat, payload),
                    None => self.report_violation(seat.member, "defect", "cannot decode a payload"),
                },
            }
        }
        Some(result)
    }

    pub(super) fn receive(&mut self, Packet { from, to, is_gossip, bytes }: Packet) {
        self.call_group(to, |group, now| {
            if is_gossip {
                // All members are neighbours, so none passes gossip on.
                group.receive_gossip(identity(from), &bytes, now);
            } else {
                group.receive_direct(identity(from), &bytes, now);
            }
        });
    }

    /// Connects a member that has started, or that still waits for its admission.
    fn connect(&mut self, seat: Seat) {
        for other in self.other_seats(seat) {
            if self.is_up(other.member) {
                self.call_group(seat, |group, now| group.connected(identity(other.member), now));
                self.call_group(other, |group, now| group.connected(identity(seat.member), now));
            }
        }
    }

    /// Restores a member's group from its snapshot after a crash. A member that is still joining
    /// keeps its state, because it still has its invitation.
    pub(super) fn restore_group(&mut self, seat: Seat) {
        let Some(Membership { mut group, .. }) = self.memberships.remove(&seat) else { return };
        if group.standing() != Standing::Joining {
            match Group::restore(crypto(seat.member), &group.snapshot()) {
                Ok(restored) => group = restored,
                Err(error) => {
                    self.report_violation(seat.member, "stuck", &format!("lost its group: {error}"))
                }
            }
        }

        let start_ms = self.agents[seat.member].down_until_ms;
        self.memberships.insert(seat, Membership::new(seat.member, group, start_ms));
    }

    /// Runs the group's timers, and reads its roster as the agent does.
    pub(super) fn tick_group(&mut self, seat: Seat) {
        let reading = self.call_group(seat, |group, now| {
            group.tick(now);
            (group.standing() == Standing::Member).then(|| read_group(group, now))
        });

        let Some(membership) = self.memberships.get_mut(&seat) else { return };
        membership.reading = reading.flatten();
        let was_connected = std::mem::replace(&mut membership.is_connected, true);
        if !was_connected || membership.group.standing() == Standing::Joining {
            self.connect(seat);
        }
    }

    /// The honest operators vote to remove a member. Guests have no vote.
    pub(super) fn vote_out(&mut self, seat: Seat) {
        self.log_event(seat.member, "voted out");
        for voter in self.other_seats(seat) {
            if self.is_up(voter.member) {
                self.call_group(voter, |group, now| group.remove(key(seat.member), now));
            }
        }
    }
}

fn read_group(group: &Group, now: Now) -> GroupReading {
    let members = group.members();
    let online = members.iter().filter(|status| status.online);
    let older = members.iter().filter(|status| status.is_older());

    GroupReading {
        epoch: group.epoch(),
        length_ms: group.charter().epoch_ms,
        remaining_ms: group.epoch_remaining_ms(now),
        leader: group.leader(),
        members: members.iter().map(|status| status.node).collect(),
        online: online.map(|status| status.node).collect(),
        older: older.map(|status| status.node).collect(),
        is_forming: false,
    }
}
