//! The links between members: who is connected, what is said over them, what is lost or cut.
//!
//! Gossip is modelled as the daemon configures it: an author tells all its connections (16), who
//! pass on what they accept to their mesh (5), and for four heartbeats tell four others that they
//! have it, who ask for what they missed. Nothing else repairs what is lost on a link, which is
//! harder than TCP. It must never decide what a member says.

use super::{Manner, What, World};
use crate::v1::b5::members::EPOCH_MS;
use crate::v1::b5::overlay::Overlay;
use debal_protocol::ids::Epoch;
use debal_protocol::message::{Message, Travel};
use debal_protocol::wire;
use rand::Rng;
use rand::seq::IteratorRandom;
use std::sync::Arc;

/// Shortest and longest time of a transmission, milliseconds.
const LATENCY_MS: std::ops::Range<u64> = 20..200;
/// Time between two heartbeats of gossip, milliseconds.
const HEARTBEAT_MS: u64 = 700;
/// Heartbeats for which a message is spoken of.
const REMINDERS: u8 = 4;
/// Connections outside the mesh that are told at each.
const REMINDED: usize = 4;

/// One sealed message.
pub(super) struct Word {
    number: u64,
    author: usize,
    travel: Travel,
    sealed: Vec<u8>,
}

impl World {
    /// Whether the network is split in this epoch: its middle third is.
    pub(super) fn is_split(&self, epoch: u64) -> bool {
        let third = self.epochs / 3;
        self.weather.split > 0.0 && epoch > third && epoch <= 2 * third
    }

    pub(super) fn apart(&self, one: usize, other: usize) -> bool {
        self.is_split(self.epoch()) && self.beyond[one] != self.beyond[other]
    }

    /// Connects those who are there, on each side of a split.
    pub(super) fn link(&mut self) {
        let split = self.is_split(self.epoch());
        let there = |side: Option<bool>| -> Vec<usize> {
            let on = |host: &usize| side.is_none_or(|side| self.beyond[*host] == side);
            (0..self.hosts.len()).filter(|host| self.hosts[*host].up).filter(on).collect()
        };
        let groups =
            if split { vec![there(Some(false)), there(Some(true))] } else { vec![there(None)] };
        self.overlay = Overlay::draw(self.hosts.len(), groups, &mut self.rng);
    }

    pub(super) fn word(&mut self, author: usize, message: Message) -> Option<Arc<Word>> {
        let travel = message.travel();
        let suite = self.members.suites[author].as_ref();
        let epoch = Epoch(self.now_ms / EPOCH_MS);
        // What is too long is never sent, as in the daemon.
        let sealed = wire::seal(suite, self.genesis.network, epoch, message).ok()?;
        self.words += 1;
        Some(Arc::new(Word { number: self.words, author, travel, sealed }))
    }

    /// Publishes: to all connections. A two-faced member has a second story for every other one.
    pub(super) fn gossip(&mut self, at: usize, message: Message) {
        if let Message::Claim(claim) = &message {
            self.claims.push(claim.clone());
        }
        let second = match self.hosts[at].manner {
            Manner::TwoFaced => self.second_story(at, &message),
            _ => None,
        };
        let Some(first) = self.word(at, message) else { return };
        self.hosts[at].heard.insert(first.number);
        self.remember(at, &first, REMINDERS);
        let second = second.and_then(|message| self.word(at, message));
        if second.is_some() {
            self.seen.lied(at, self.epoch());
        }
        for to in self.overlay.connections(at).to_vec() {
            let word = if to % 2 == 1 { second.as_ref().unwrap_or(&first) } else { &first };
            self.transmit(at, to, word);
        }
    }

    pub(super) fn transmit(&mut self, from: usize, to: usize, word: &Arc<Word>) {
        self.seen.sent(word.sealed.len());
        let lost = self.weather.loss > 0.0 && self.rng.random::<f64>() < self.weather.loss;
        let due_ms = self.now_ms + self.rng.random_range(LATENCY_MS);
        if from != to && !lost && !self.apart(from, to) {
            self.post(due_ms, What::Arrives { from, to, word: Arc::clone(word) });
        }
    }

    /// Speaks of a message at the next heartbeat. Where nothing is lost nobody would ask for it.
    fn remember(&mut self, host: usize, word: &Arc<Word>, left: u8) {
        if self.weather.loss > 0.0 && left > 0 {
            let due_ms = self.now_ms + HEARTBEAT_MS;
            self.post(due_ms, What::Reminds { from: host, word: Arc::clone(word), left });
        }
    }

    /// Tells some that it has the message; whoever missed it asks, and gets it, if none of the
    /// three ways loses anything.
    pub(super) fn reminds(&mut self, from: usize, word: &Arc<Word>, left: u8) {
        if !self.hosts[from].up {
            return;
        }
        let mesh = self.overlay.mesh(from);
        let others = self.overlay.connections(from).iter().filter(|to| !mesh.contains(to));
        let others: Vec<usize> = others.copied().choose_multiple(&mut self.rng, REMINDED);
        for to in others {
            let missed = self.hosts[to].up && !self.hosts[to].heard.contains(&word.number);
            let asks = (0..2).all(|_| self.rng.random::<f64>() >= self.weather.loss);
            if missed && asks {
                self.transmit(from, to, word);
            }
        }
        self.remember(from, word, left - 1);
    }

    pub(super) fn arrives(&mut self, from: usize, to: usize, word: &Arc<Word>) {
        if !self.hosts[to].up || !self.hosts[to].heard.insert(word.number) {
            return;
        }
        let suite = self.members.suites[to].as_ref();
        let opened = wire::open(suite, self.genesis.network, word.travel, &word.sealed);
        let Ok(verified) = opened else { return };
        let Ok(effects) = self.take(to, verified) else { return };
        if word.travel != Travel::Direct {
            self.remember(to, word, REMINDERS);
            for next in self.overlay.mesh(to).to_vec() {
                if next != from && next != word.author {
                    self.transmit(to, next, word);
                }
            }
        }
        self.perform(to, effects);
    }
}
