//! Compares each member's verdict with the true balances, while members stop and return.
//!
//! `DEBAL_VERDICT_SEEDS` sets the number of seeds.

use super::balance_map::NetworkMap;
use super::monitor::Record;
use super::shortages::RingBalances;
use super::verdict::{Finding, Findings, VerdictTracker};
use crate::events::RING_WORKING;
use debal_liquidity::ChannelState;
use debal_liquidity::status::{RingCause, RingState};
use debal_protocol::cycles::lending::{Band, Lending, Loan};
use debal_protocol::cycles::{ChannelSummary, Summary};
use debal_rebalance::manager::Terms;
use debal_types::{Bounded, ChannelId, NodeKey};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const CAPACITY_SAT: u64 = 1_000_000;
const EPOCH_MINUTES: u64 = 10;
/// The time of faults. After it, all members run, and all channels are balanced.
const TROUBLED_MINUTES: u64 = 15 * EPOCH_MINUTES;

fn key(node: usize) -> NodeKey {
    NodeKey([node as u8 + 1; 33])
}

struct Channel {
    ends: [usize; 2],
    /// Whether the channel's first end holds 5 % instead of half.
    is_short: bool,
}

impl Channel {
    fn local_sat(&self, node: usize) -> u64 {
        let first_sat = CAPACITY_SAT / if self.is_short { 20 } else { 2 };
        if node == self.ends[0] { first_sat } else { CAPACITY_SAT - first_sat }
    }
}

#[derive(Default)]
struct Agent {
    map: NetworkMap,
    tracker: VerdictTracker,
    record: Record,
    state: RingState,
    /// The channels whose present shortage a member has published to this one.
    known_short: BTreeSet<usize>,
}

/// A ring, perhaps with a chord from node 0 to node 2.
struct Ring {
    channels: Vec<Channel>,
    /// Each node's agent; `None` while it is stopped.
    agents: Vec<Option<Agent>>,
    /// The nodes that are down together with their agents.
    down: BTreeSet<usize>,
    /// The last minute in which any channel was short.
    short_until: Option<u64>,
    minute: u64,
}

impl Ring {
    fn draw(random: &mut SmallRng) -> Self {
        let size = random.random_range(3..=5);
        let chord = (size > 3 && random.random()).then_some([0, 2]);
        let ends = (0..size).map(|node| [node, (node + 1) % size]).chain(chord);
        Self {
            channels: ends.map(|ends| Channel { ends, is_short: false }).collect(),
            agents: (0..size).map(|_| Some(Agent::default())).collect(),
            down: BTreeSet::new(),
            short_until: None,
            minute: 0,
        }
    }

    fn is_usable(&self, channel: &Channel) -> bool {
        !channel.ends.iter().any(|end| self.down.contains(end))
    }

    fn stopped(&self) -> impl Iterator<Item = usize> {
        (0..self.agents.len()).filter(|node| self.agents[*node].is_none())
    }

    fn is_cut(&self) -> bool {
        let is_running = |node: &usize| self.agents[*node].is_some();
        let size = self.agents.len();
        let has_chord = self.channels.len() > size;
        let halves = [vec![0, 1, 2], (2..size).chain([0]).collect()];
        let has_half = has_chord && halves.iter().any(|half| half.iter().all(is_running));
        self.stopped().next().is_some() && !has_half
    }

    fn change(&mut self, random: &mut SmallRng) {
        let node = random.random_range(0..self.agents.len());
        let index = random.random_range(0..self.channels.len());
        match random.random_range(0..40) {
            0 => self.agents[node] = None,
            1 => {
                self.agents[node] = None;
                self.down.insert(node);
            }
            2..=6 => self.restart(node),
            7..=9 if self.is_usable(&self.channels[index]) => self.channels[index].is_short = true,
            10..=14 if self.is_usable(&self.channels[index]) => self.refill(index),
            _ => {}
        }
    }

    fn restart(&mut self, node: usize) {
        self.agents[node].get_or_insert_default();
        self.down.remove(&node);
    }

    fn refill(&mut self, index: usize) {
        self.channels[index].is_short = false;
        self.agents.iter_mut().flatten().for_each(|agent| _ = agent.known_short.remove(&index));
    }

    /// An offline channel has no loan, and the summary of an odd node omits it too.
    fn publish(&mut self, node: usize) {
        let own = self.channels.iter().enumerate().filter(|(_, own)| own.ends.contains(&node));
        let lent: Vec<_> = own.clone().filter(|(_, own)| self.is_usable(own)).collect();
        let listed = own.filter(|(_, own)| node.is_multiple_of(2) || self.is_usable(own));

        let short = lent.iter().filter(|(_, own)| own.is_short);
        let short: BTreeSet<usize> = short.map(|(index, _)| *index).collect();
        let loans = lent.iter().map(|(index, own)| {
            Loan::new(ChannelId(*index as u64), CAPACITY_SAT, own.local_sat(node), Band::default())
        });
        let lending = Lending::new(0, !short.is_empty(), &BTreeSet::new(), loans);

        let peer = |own: &Channel| key(own.ends[0] + own.ends[1] - node);
        let peers: Vec<_> =
            listed.map(|(index, own)| (ChannelId(index as u64), peer(own))).collect();
        let summary = Summary {
            channels: Bounded::first_of(peers.iter().map(|(id, _)| ChannelSummary::new(*id, 0, 1))),
            ..Summary::default()
        };

        for agent in self.agents.iter_mut().flatten() {
            agent.map.note_loans(key(node), &lending, self.minute * 60_000);
            agent.map.note_summary(key(node), &summary);
            agent.map.note_peers(key(node), peers.iter().copied().collect());
            agent.known_short.extend(&short);
        }
    }

    fn findings(&self, node: usize, map: &NetworkMap) -> Findings {
        let own = self.channels.iter().filter(|own| own.ends.contains(&node)).map(|own| {
            let peer = key(own.ends[0] + own.ends[1] - node);
            ChannelState::new(0, peer, CAPACITY_SAT, own.local_sat(node))
        });
        let own: Vec<_> = own.collect();
        let nodes = (0..self.agents.len()).map(key).collect();
        let policy = Terms::default_policy();
        let balances =
            RingBalances::read(key(node), &policy, &own, map, &nodes, self.minute * 60_000);

        let silent: BTreeSet<NodeKey> = self.stopped().map(key).collect();
        let offline = (!silent.is_empty()).then(|| Finding::new(RingCause::Offline, ""));
        Findings {
            no_loop: offline.clone().filter(|_| balances.is_cut_by(&silent)),
            balances,
            obstacle: offline,
            delay: Finding::new(RingCause::NoCycle, ""),
            without_shortage: Finding::new(RingCause::Balanced, ""),
            epoch: Duration::from_secs(EPOCH_MINUTES * 60),
            ..Findings::default()
        }
    }

    /// Returns whether the member has sent an all-clear.
    fn check_verdict(&mut self, node: usize, start: Instant) -> Result<bool, &'static str> {
        let is_cut = self.is_cut();
        let graph = self.channels.iter().map(|channel| channel.ends.map(key));
        let Some(agent) = &mut self.agents[node] else { return Ok(false) };
        agent.map.note_graph(graph);
        let findings = self.findings(node, &self.agents[node].as_ref().unwrap().map);

        let agent = self.agents[node].as_mut().unwrap();
        let now = start + Duration::from_secs(self.minute * 60);
        let cause = agent.tracker.verdict(&findings, |_| String::new(), now).cause;
        let is_all_clear = agent.record.event(cause, now) == Some(RING_WORKING);
        let was_blocked = std::mem::replace(&mut agent.state, cause.state()) == RingState::Blocked;
        let is_blocked = agent.state == RingState::Blocked;

        let is_own_short = |own: &Channel| own.ends.contains(&node) && own.is_short;
        let is_short = !agent.known_short.is_empty() || self.channels.iter().any(is_own_short);
        let was_short = self.short_until.is_some_and(|until| self.minute - until <= 3);

        if is_short && cause == RingCause::Balanced {
            Err("a shortage is called balanced")
        } else if is_cut && (is_all_clear || (was_blocked && !is_blocked)) {
            Err("a ring without a loop has recovered")
        } else if is_blocked && !was_blocked && !is_cut && !was_short {
            Err("an old figure has blocked the ring")
        } else if self.minute > TROUBLED_MINUTES + EPOCH_MINUTES && cause != RingCause::Balanced {
            Err("a fault outlasts its cause")
        } else {
            Ok(is_all_clear)
        }
    }

    /// Returns the number of all-clears.
    fn run_minute(&mut self, random: &mut SmallRng, start: Instant) -> Result<u32, &'static str> {
        if self.minute < TROUBLED_MINUTES {
            self.change(random);
        } else {
            (0..self.agents.len()).for_each(|node| self.restart(node));
            (0..self.channels.len()).for_each(|index| self.refill(index));
        }

        if self.channels.iter().any(|channel| channel.is_short) {
            self.short_until = Some(self.minute);
        }
        for node in 0..self.agents.len() {
            if self.minute.is_multiple_of(EPOCH_MINUTES) && self.agents[node].is_some() {
                self.publish(node);
            }
        }
        (0..self.agents.len()).map(|node| self.check_verdict(node, start).map(u32::from)).sum()
    }
}

#[test]
fn every_members_verdict_agrees_with_the_true_balances() {
    let seeds = std::env::var("DEBAL_VERDICT_SEEDS").map_or(20, |count| count.parse().unwrap());
    let start = Instant::now();
    let mut all_clears = 0;

    for seed in 0..seeds {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut ring = Ring::draw(&mut random);
        for minute in 0..TROUBLED_MINUTES + 2 * EPOCH_MINUTES {
            ring.minute = minute;
            let result = ring.run_minute(&mut random, start);
            all_clears +=
                result.unwrap_or_else(|fault| panic!("seed {seed}, minute {minute}: {fault}"));
        }
    }
    assert!(u64::from(all_clears) >= seeds, "only {all_clears} faults have ended");
}
