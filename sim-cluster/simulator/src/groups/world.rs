//! Simulates the members of one group in virtual time, with flooded gossip, delays and losses.
//!
//! A *host* is one running agent. It connects as the real agent does: to three members, and now and
//! then to one that seems offline.

use crate::suite::FastSuite;
use debal_crypto::{Digest, NodeId, Signature, Suite};
use debal_protocol::group::limits::LINKS;
use debal_protocol::group::{
    Capabilities, Charter, Crypto, Effect, Group, Invitation, Profile, Standing, Verdict,
    certificate,
};
use debal_types::{NodeKey, Now};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

pub(super) const EPOCH_MS: u64 = 600_000;
const CREATED_MS: u64 = 1_800_000_000_000;
const DIAL_EVERY_MS: u64 = EPOCH_MS / 4;
const JOIN_TIMEOUT_MS: u64 = 90_000;
const JOIN_CHECK_INTERVAL_MS: u64 = 10_000;
/// The overhead of gossipsub, yamux, noise and a Lightning frame on one copy of a message.
const GOSSIP_OVERHEAD_BYTES: u64 = 211;
/// The overhead of a direct message, with its stream and its acknowledgement.
const DIRECT_OVERHEAD_BYTES: u64 = 400;

struct Gossip {
    number: u64,
    source: NodeId,
    bytes: Vec<u8>,
}

enum Event {
    Tick,
    Dial,
    Stop,
    Gossip { from: usize, message: Rc<Gossip> },
    Direct { from: usize, bytes: Vec<u8> },
}

/// One running agent.
pub(super) struct Host {
    /// The number from which the host's keys are derived. A cheating voter runs two hosts with the
    /// same keys.
    pub(super) key_index: usize,
    /// The host's Lightning node, which is that of `key_index` unless it has replaced another host.
    pub(super) node: NodeKey,
    pub(super) identity: NodeId,
    pub(super) group: Group,
    pub(super) running: bool,
    /// Only hosts on one side of a partition reach each other.
    pub(super) side: u8,
    pub(super) skew_ms: i64,
    /// Whether the host forwards no gossip, and sends damaged copies of its own.
    pub(super) sabotages: bool,
    pub(super) links: BTreeSet<usize>,
    pub(super) bytes_sent: u64,
    /// As in the agent, gossip is exchanged only with peers on this host's roster (G1).
    roster: BTreeSet<NodeId>,
    /// The numbers of the gossip messages that the host has sent or received.
    seen: BTreeSet<u64>,
    /// The time of the next tick, or `u64::MAX` if none is scheduled. Tick events at other times
    /// are outdated.
    tick_at: u64,
}

pub(super) struct World {
    seed: u64,
    /// The key indexes of the old agents, which announce no capabilities.
    pub(super) old: BTreeSet<usize>,
    pub(super) rng: ChaCha8Rng,
    pub(super) hosts: Vec<Host>,
    charter: Charter,
    /// The longest delay of one hop.
    pub(super) delay_ms: u64,
    /// The share of messages that are lost.
    pub(super) loss: f64,
    now_ms: u64,
    /// The pending events with their hosts, keyed by their time and then by the order of
    /// scheduling.
    queue: BTreeMap<(u64, u64), (usize, Event)>,
    sequence: u64,
}

pub(super) fn node(key_index: usize) -> NodeKey {
    let mut key = [2; 33];
    key[1..9].copy_from_slice(&(key_index as u64).to_be_bytes());
    NodeKey(key)
}

/// A host's signing keys. It accepts any binding between an identity and a Lightning node.
fn crypto(seed: u64, key_index: usize) -> Crypto {
    Crypto::new(Arc::new(FastSuite::new(seed, key_index)), |_, _| true)
}

fn sign_profile(crypto: &Crypto, subject: &Digest, node: NodeKey, at_ms: u64) -> Profile {
    let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
    Profile::new(crypto, subject, node, signatures, at_ms)
}

impl World {
    pub(super) fn without_group(seed: u64, old: BTreeSet<usize>) -> Option<Self> {
        let charter =
            Charter::new("simulated", EPOCH_MS, CREATED_MS, FastSuite::new(seed, 0).node());
        Some(Self {
            seed,
            old,
            rng: ChaCha8Rng::seed_from_u64(seed),
            hosts: Vec::new(),
            charter: charter.ok()?,
            delay_ms: 100,
            loss: 0.0,
            now_ms: 0,
            queue: BTreeMap::new(),
            sequence: 0,
        })
    }

    /// A group of `members` voters; host 0 is the founder.
    pub(super) fn new(seed: u64, members: usize, old: BTreeSet<usize>) -> Option<Self> {
        let mut world = Self::without_group(seed, old)?;
        let founders = (0..members)
            .map(|key_index| (crypto(seed, key_index), world.profile(key_index, node(key_index))))
            .collect();
        let groups = Group::found_together(&world.charter, founders).ok()?;
        for (key_index, group) in groups.into_iter().enumerate() {
            world.add(key_index, group, 0);
        }
        Some(world)
    }

    fn profile(&self, key_index: usize, node: NodeKey) -> Profile {
        sign_profile(&crypto(self.seed, key_index), &self.charter.id(), node, self.now_ms)
    }

    fn limit_if_old(&self, key_index: usize, mut group: Group) -> Group {
        if self.old.contains(&key_index) {
            group.limit_capabilities(Capabilities::NONE);
        }
        group
    }

    /// Starts a new host, and returns its index.
    fn add(&mut self, key_index: usize, group: Group, side: u8) -> usize {
        let group = self.limit_if_old(key_index, group);
        let identity = group.profile().identity;
        let host = self.hosts.len();
        self.hosts.push(Host {
            key_index,
            node: group.profile().node,
            identity,
            group,
            running: true,
            side,
            skew_ms: 0,
            sabotages: false,
            links: BTreeSet::new(),
            bytes_sent: 0,
            roster: BTreeSet::new(),
            seen: BTreeSet::new(),
            tick_at: u64::MAX,
        });
        self.call_group(host, Group::tick);
        let first_dial_ms = self.rng.random_range(500..5_000);
        self.schedule(first_dial_ms, host, Event::Dial);
        host
    }

    pub(super) fn now(&self, host: usize) -> Now {
        let wall_ms = CREATED_MS + self.now_ms;
        Now {
            tick_ms: self.now_ms,
            wall_ms: wall_ms.saturating_add_signed(self.hosts[host].skew_ms),
        }
    }

    fn schedule(&mut self, after_ms: u64, host: usize, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now_ms + after_ms, self.sequence), (host, event));
    }

    /// Calls a host's group, and then executes its effects as the agent does.
    pub(super) fn call_group<T>(
        &mut self,
        host: usize,
        call: impl FnOnce(&mut Group, Now) -> T,
    ) -> T {
        let now = self.now(host);
        let agent = &mut self.hosts[host];
        let result = call(&mut agent.group, now);

        // A node that returns with a new identity must sign the replacement of its old one.
        if let Some(subject) = agent.group.replacement_to_sign() {
            let keys = crypto(self.seed, agent.key_index);
            let proof = sign_profile(&keys, &subject, agent.node, now.wall_ms);
            // The error can be ignored, because the scenario then fails when the member is not
            // readmitted.
            let _ = agent.group.sign_replacement(proof, now);
        }
        if agent.group.take_unsaved() || agent.roster.is_empty() {
            agent.roster = agent.group.members().iter().map(|member| member.identity).collect();
        }

        let effects = agent.group.take_effects();
        let due_ms = agent.group.next_tick_ms(now).max(1);
        if self.now_ms + due_ms < agent.tick_at {
            agent.tick_at = self.now_ms + due_ms;
            self.schedule(due_ms, host, Event::Tick);
        }

        for effect in effects {
            match effect {
                Effect::Publish(bytes) => self.publish(host, bytes),
                Effect::Send(peer, bytes) => {
                    let to = self.hosts[host]
                        .links
                        .iter()
                        .find(|link| self.hosts[**link].identity == peer);
                    let Some(to) = to.copied() else { continue };
                    let size = bytes.len() as u64 + DIRECT_OVERHEAD_BYTES;
                    self.transmit(host, to, size, Event::Direct { from: host, bytes });
                }
                _ => {}
            }
        }
        result
    }

    pub(super) fn publish(&mut self, host: usize, bytes: Vec<u8>) {
        let mut copies = vec![bytes];
        if self.hosts[host].sabotages {
            let mut damaged = copies[0].clone();
            let at = self.rng.random_range(0..damaged.len());
            damaged[at] = self.rng.random();
            copies.push(damaged);
        }

        for bytes in copies {
            self.sequence += 1;
            let message =
                Gossip { number: self.sequence, source: self.hosts[host].identity, bytes };
            self.hosts[host].seen.insert(message.number);
            self.flood(host, host, &Rc::new(message));
        }
    }

    fn gossips_with(&self, host: usize, peer: usize) -> bool {
        let Host { links, roster, .. } = &self.hosts[host];
        links.contains(&peer) && roster.contains(&self.hosts[peer].identity)
    }

    fn flood(&mut self, host: usize, except: usize, message: &Rc<Gossip>) {
        for to in self.hosts[host].links.clone() {
            if to == except || !self.gossips_with(host, to) {
                continue;
            }
            let event = Event::Gossip { from: host, message: Rc::clone(message) };
            self.transmit(host, to, message.bytes.len() as u64 + GOSSIP_OVERHEAD_BYTES, event);
        }
    }

    fn transmit(&mut self, from: usize, to: usize, size: u64, event: Event) {
        self.hosts[from].bytes_sent += size;
        if !self.rng.random_bool(self.loss) {
            let delay_ms = self.rng.random_range(self.delay_ms / 10..=self.delay_ms);
            self.schedule(delay_ms, to, event);
        }
    }

    /// Runs to this share of the next epoch, in percent.
    pub(super) fn run_into_next_epoch(&mut self, percent: u64) {
        let elapsed_ms = self.now_ms % EPOCH_MS;
        self.run(EPOCH_MS - elapsed_ms + EPOCH_MS / 100 * percent);
    }

    pub(super) fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end_ms) {
            let ((at_ms, _), (host, event)) = next.remove_entry();
            self.now_ms = at_ms;
            if self.hosts[host].running {
                self.handle(host, event);
            }
        }
        self.now_ms = end_ms;
    }

    fn handle(&mut self, host: usize, event: Event) {
        match event {
            Event::Tick if self.hosts[host].tick_at == self.now_ms => {
                self.hosts[host].tick_at = u64::MAX;
                self.call_group(host, Group::tick);
            }
            Event::Tick => {}
            Event::Dial if self.hosts[host].group.standing() == Standing::Ended => {
                // Stop only after the longest delay, because a graceful close would still deliver
                // the messages that were already sent.
                self.schedule(self.delay_ms + 1, host, Event::Stop);
            }
            Event::Stop => self.stop(host),
            Event::Dial => {
                self.dial(host);
                self.schedule(DIAL_EVERY_MS, host, Event::Dial);
            }
            Event::Gossip { from, message } => {
                if self.gossips_with(host, from) && self.hosts[host].seen.insert(message.number) {
                    let verdict = self.call_group(host, |group, now| {
                        group.receive_gossip(message.source, &message.bytes, now)
                    });
                    if verdict == Verdict::Accept && !self.hosts[host].sabotages {
                        self.flood(host, from, &message);
                    }
                }
            }
            Event::Direct { from, bytes } if self.hosts[host].links.contains(&from) => {
                let peer = self.hosts[from].identity;
                self.call_group(host, |group, now| group.receive_direct(peer, &bytes, now));
            }
            Event::Direct { .. } => {}
        }
    }

    /// Links a host to random members until it has [`LINKS`] links to members, and then tries one
    /// that seems offline.
    fn dial(&mut self, host: usize) {
        let agent = &self.hosts[host];
        let linked: BTreeSet<_> =
            agent.links.iter().map(|link| self.hosts[*link].identity).collect();
        let mut members = agent.group.members();
        // As in the agent, a link to a node that is not on our roster does not count.
        let is_member = |peer: &&NodeId| members.iter().any(|member| member.identity == **peer);
        let wanted_links = LINKS + linked.len() - linked.iter().filter(is_member).count();
        members.retain(|member| {
            member.identity != agent.identity && !linked.contains(&member.identity)
        });

        let offline: Vec<_> =
            members.iter().filter(|member| !member.online).map(|member| member.identity).collect();
        let offline_member = offline.choose(&mut self.rng).copied();

        let mut others: Vec<_> = members.iter().map(|member| member.identity).collect();
        while self.hosts[host].links.len() < wanted_links && !others.is_empty() {
            let other = others.swap_remove(self.rng.random_range(0..others.len()));
            self.link_identity(host, other);
        }
        offline_member.into_iter().for_each(|other| self.link_identity(host, other));
    }

    /// Links a host to one of the hosts with this identity, chosen at random.
    fn link_identity(&mut self, host: usize, identity: NodeId) {
        let candidates: Vec<_> =
            (0..self.hosts.len()).filter(|other| self.hosts[*other].identity == identity).collect();
        if let Some(other) = candidates.choose(&mut self.rng).copied() {
            self.link(host, other);
        }
    }

    /// Links two hosts, unless the second is stopped, a partition separates them, or their
    /// identities are linked already.
    fn link(&mut self, one: usize, other: usize) {
        let a = &self.hosts[one];
        let b = &self.hosts[other];
        let is_linked = |host: &Host, peer: &Host| {
            host.links.iter().any(|link| self.hosts[*link].identity == peer.identity)
        };
        if !b.running || a.side != b.side || is_linked(a, b) || is_linked(b, a) {
            return;
        }

        self.hosts[one].links.insert(other);
        self.hosts[other].links.insert(one);
        for (host, peer) in [(one, other), (other, one)] {
            let peer = self.hosts[peer].identity;
            self.call_group(host, |group, now| group.connected(peer, now));
        }
    }

    /// Cuts a host's links, except those for whose two ends `keep` returns true.
    fn unlink(&mut self, host: usize, keep: impl Fn(&Host, &Host) -> bool) {
        for other in self.hosts[host].links.clone() {
            if !keep(&self.hosts[host], &self.hosts[other]) {
                for (one, peer) in [(host, other), (other, host)] {
                    let identity = self.hosts[peer].identity;
                    self.hosts[one].links.remove(&peer);
                    self.hosts[one].group.disconnected(&identity);
                }
            }
        }
    }

    /// Cuts the links between different sides.
    pub(super) fn partition(&mut self) {
        (0..self.hosts.len()).for_each(|host| self.unlink(host, |a, b| a.side == b.side));
    }

    pub(super) fn stop(&mut self, host: usize) {
        self.hosts[host].running = false;
        self.unlink(host, |_, _| false);
    }

    /// Starts a second host from the stored state of `host`.
    pub(super) fn clone_host(&mut self, host: usize) -> Option<usize> {
        let Host { key_index, side, ref group, .. } = self.hosts[host];
        let group = Group::restore(crypto(self.seed, key_index), &group.snapshot()).ok()?;
        Some(self.add(key_index, group, side))
    }

    /// The nodes that are counted for the quorum in a host's newest election certificate, or `None`
    /// if it has none that verifies.
    pub(super) fn counted_nodes(&self, host: usize) -> Option<Vec<NodeKey>> {
        let (_, file) = self.hosts[host].group.certificate(None)?;
        Some(certificate::verify(&crypto(self.seed, 0), &file).ok()?.counted)
    }

    /// Restarts a host from its stored state.
    pub(super) fn restart(&mut self, host: usize) -> Option<()> {
        self.unlink(host, |_, _| false);
        let Host { key_index, ref group, .. } = self.hosts[host];
        let group = Group::restore(crypto(self.seed, key_index), &group.snapshot()).ok()?;
        self.hosts[host].group = self.limit_if_old(key_index, group);
        self.call_group(host, Group::tick);
        self.dial(host);
        Some(())
    }

    /// A new host founds a group of its own.
    pub(super) fn found(&mut self, node: NodeKey, side: u8) -> Option<usize> {
        let key_index = self.hosts.len();
        let identity = FastSuite::new(self.seed, key_index).node();
        // Date the group from the start of the world, because `run_into_next_epoch` counts epochs
        // from there.
        let charter = Charter::new("listed", EPOCH_MS, CREATED_MS, identity).ok()?;
        let profile = sign_profile(&crypto(self.seed, key_index), &charter.id(), node, self.now_ms);
        let group = Group::found(crypto(self.seed, key_index), charter, profile).ok()?;
        Some(self.add(key_index, group, side))
    }

    /// A new host begins to join, with the identity of `key_index`.
    pub(super) fn begin_join(
        &mut self,
        invitation: &Invitation,
        key_index: usize,
        node: NodeKey,
        side: u8,
    ) -> Option<usize> {
        let group_id = invitation.charter.id();
        let profile = sign_profile(&crypto(self.seed, key_index), &group_id, node, self.now_ms);
        let group = Group::join(crypto(self.seed, key_index), invitation, profile).ok()?;
        let host = self.add(key_index, group, side);
        self.link_identity(host, invitation.inviter);
        Some(host)
    }

    /// A newcomer on the inviter's side tries to join. Returns its host if it is admitted.
    pub(super) fn admit(&mut self, inviter: usize) -> Option<usize> {
        let key_index = self.hosts.len();
        self.join(inviter, key_index, node(key_index))
    }

    /// Lets an agent of any node try to join, with the identity of `key_index`.
    pub(super) fn join(
        &mut self,
        inviter: usize,
        key_index: usize,
        node: NodeKey,
    ) -> Option<usize> {
        let secret = self.rng.random();
        let invitation =
            self.call_group(inviter, |group, now| group.invite(secret, EPOCH_MS, &[], now)).ok()?;
        let profile = self.profile(key_index, node);
        let group = Group::join(crypto(self.seed, key_index), &invitation, profile).ok()?;
        let host = self.add(key_index, group, self.hosts[inviter].side);
        self.link(host, inviter);

        for _ in 0..JOIN_TIMEOUT_MS / JOIN_CHECK_INTERVAL_MS {
            self.run(JOIN_CHECK_INTERVAL_MS);
            if self.hosts[host].group.standing() == Standing::Member {
                return Some(host);
            }
        }
        self.stop(host);
        None
    }
}
