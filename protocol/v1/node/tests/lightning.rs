//! Lightning nodes of a test world: they do at once what they are asked, and stay up while their
//! agents are down.

use super::world::World;
use crate::amount::Msat;
use crate::channel::LockKey;
use crate::htlc::{
    ChannelEnd, Height, HtlcCaps, HtlcFact, HtlcRequest, LegSide, PaymentSecret, Settlement,
    Timelocks,
};
use crate::ids::ChannelId;
use crate::input::Input;
use crate::market::Market;
use debal_crypto::Secret;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Height at which a test world begins.
pub const FIRST: u32 = 1_000;

/// How a leg stands at its two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum At {
    /// Its payee's node waits for it.
    Waiting,
    /// Held.
    Held,
    /// Claimed with this secret.
    Claimed(Secret),
    /// Given back, or refused in advance.
    Back,
}

/// A leg.
#[derive(Clone, Debug)]
pub struct Leg {
    pub at: At,
    pub payer: Option<usize>,
    pub payee: usize,
    pub channel: u64,
    pub amount: u64,
    pub expiry: Height,
}

/// All nodes.
#[derive(Default)]
pub struct Lightning {
    pub height: u32,
    /// Both ends and what each has free.
    pub channels: BTreeMap<u64, [(usize, u64); 2]>,
    pub legs: BTreeMap<LockKey, Leg>,
    /// Everything that was asked, by whom.
    pub log: Vec<(usize, HtlcRequest)>,
    waiting: VecDeque<(usize, HtlcRequest)>,
    /// Agents that die before they hand a request over, or whose node does not act.
    pub deaf: BTreeSet<usize>,
    /// As on real nodes: a hash has one invoice, that of the first leg which asked.
    by_hash: BTreeMap<(usize, debal_crypto::LockHash), LockKey>,
    /// A member that neither claims nor fails back what it holds.
    pub stalls: Option<usize>,
}

impl Lightning {
    fn add(&mut self, channel: u64, host: usize, amount: i64) {
        let ends = self.channels.get_mut(&channel).unwrap();
        let end = ends.iter_mut().find(|(end, _)| *end == host).unwrap();
        end.1 = end.1.checked_add_signed(amount).unwrap();
    }

    /// What the node answers, and whom else it concerns.
    fn act(&mut self, host: usize, request: HtlcRequest) -> Vec<(usize, HtlcFact)> {
        match request {
            HtlcRequest::Claim { .. } | HtlcRequest::GiveBack { .. }
                if self.stalls == Some(host) =>
            {
                Vec::new()
            }
            HtlcRequest::Hold { key, hash, .. }
                if *self.by_hash.entry((host, hash)).or_insert(key) != key =>
            {
                Vec::new()
            }
            HtlcRequest::GiveBack { key, hash }
                if self.by_hash.get(&(host, hash)).is_some_and(|first| *first != key) =>
            {
                let mut facts = self.give_back(host, self.by_hash[&(host, hash)]);
                facts.push((host, HtlcFact::GivenBack { key }));
                facts
            }
            HtlcRequest::Hold { key, channel, amount_msat, expiry, .. } => {
                let (channel, amount) = (channel.0, amount_msat.0);
                let new =
                    Leg { at: At::Waiting, payer: None, payee: host, channel, amount, expiry };
                self.legs.entry(key).or_insert(new);
                vec![(host, HtlcFact::Ready { key, payment_secret: PaymentSecret::new([7; 32]) })]
            }
            HtlcRequest::Pay { key, channel, amount_msat, expiry, .. } => {
                let Some(leg) = self.legs.get_mut(&key).filter(|leg| leg.at == At::Waiting) else {
                    return vec![(host, HtlcFact::Returned { key })];
                };
                (leg.at, leg.payer, leg.expiry) = (At::Held, Some(host), expiry);
                (leg.channel, leg.amount) = (channel.0, amount_msat.0);
                let payee = leg.payee;
                self.add(channel.0, host, -i64::try_from(amount_msat.0).unwrap());
                vec![(payee, HtlcFact::Held { key, channel, amount_msat, expiry })]
            }
            HtlcRequest::Claim { key, secret } => {
                let leg = self.legs.get_mut(&key).unwrap();
                if leg.at == At::Back {
                    return vec![(host, HtlcFact::GivenBack { key })];
                }
                let first = std::mem::replace(&mut leg.at, At::Claimed(secret.clone()));
                let (payer, channel, amount) = (leg.payer.unwrap(), leg.channel, leg.amount);
                if first == At::Held {
                    self.add(channel, host, i64::try_from(amount).unwrap());
                }
                vec![(host, HtlcFact::Claimed { key }), (payer, HtlcFact::Paid { key, secret })]
            }
            HtlcRequest::GiveBack { key, .. } => self.give_back(host, key),
            HtlcRequest::Watch { key, side, .. } => {
                self.read(key, side).map(|fact| (host, fact)).into_iter().collect()
            }
        }
    }

    pub fn give_back(&mut self, host: usize, key: LockKey) -> Vec<(usize, HtlcFact)> {
        let mut facts = vec![(host, HtlcFact::GivenBack { key })];
        let Some(leg) = self.legs.get_mut(&key) else { return facts };
        let was = std::mem::replace(&mut leg.at, At::Back);
        assert!(!matches!(was, At::Claimed(_)), "a claimed leg is given back");
        if let (At::Held, Some(payer)) = (was, leg.payer) {
            let (channel, amount) = (leg.channel, leg.amount);
            self.add(channel, payer, i64::try_from(amount).unwrap());
            facts.push((payer, HtlcFact::Returned { key }));
        }
        facts
    }

    fn read(&self, key: LockKey, side: LegSide) -> Option<HtlcFact> {
        let leg = self.legs.get(&key);
        let unlisted = HtlcFact::Unlisted { key, height: Height(self.height) };
        let Some(leg) = leg.filter(|leg| side == LegSide::Incoming || leg.payer.is_some()) else {
            return (side == LegSide::Outgoing).then_some(unlisted);
        };
        match (&leg.at, side) {
            (At::Held, LegSide::Incoming) => Some(HtlcFact::Held {
                key,
                channel: ChannelId(leg.channel),
                amount_msat: Msat(leg.amount),
                expiry: leg.expiry,
            }),
            (At::Claimed(_), LegSide::Incoming) => Some(HtlcFact::Claimed { key }),
            (At::Back, LegSide::Incoming) => Some(HtlcFact::GivenBack { key }),
            (At::Claimed(secret), _) => Some(HtlcFact::Paid { key, secret: secret.clone() }),
            (At::Back, _) => Some(HtlcFact::Returned { key }),
            (At::Held, _) => Some(HtlcFact::InFlight { key }),
            _ => None,
        }
    }
}

/// Settlement over Lightning with caps that fit the test worlds' channels.
pub fn settlement(timelocks: Timelocks) -> Settlement {
    let caps = HtlcCaps {
        exposure_msat: Msat(1_000_000),
        sat_blocks: 150_000,
        leg_min_msat: Msat(1_000),
        gives_back_before: 12,
    };
    Settlement::Htlc { timelocks, caps }
}

impl World {
    /// A world that settles over Lightning, with channel i + 1 from i to the next, in which i has
    /// 900,000 of 1,000,000 msat.
    pub fn lightning_ring(count: usize) -> Self {
        Self::lightning_ring_with(count, Timelocks::default())
    }

    pub fn lightning_ring_with(count: usize, timelocks: Timelocks) -> Self {
        let mut world = Self::settling(&vec![Market::default(); count], settlement(timelocks));
        world.lightning.height = FIRST;
        for index in 0..count {
            let ends = [(index, 900_000), ((index + 1) % count, 100_000)];
            world.lightning.channels.insert(index as u64 + 1, ends);
        }
        world.tell_channels();
        world
    }

    /// Every agent that is up reads its node's channels.
    pub fn tell_channels(&mut self) {
        for host in 0..self.hosts.len() {
            if !self.hosts[host].up {
                continue;
            }
            let mut ends = Vec::new();
            for (channel, both) in &self.lightning.channels {
                let Some(own) = both.iter().position(|(end, _)| *end == host) else { continue };
                let (local, remote) = (Msat(both[own].1), Msat(both[1 - own].1));
                ends.push(ChannelEnd {
                    channel: ChannelId(*channel),
                    peer: self.id(both[1 - own].0),
                    capacity_msat: Msat(1_000_000),
                    local_msat: local,
                    remote_msat: remote,
                    can_send_msat: local,
                    can_receive_msat: remote,
                    usable: true,
                });
            }
            let height = Height(self.lightning.height);
            self.input(host, Input::Channels { height, ends });
        }
        self.run();
    }

    /// So many more blocks, told to everybody.
    pub fn mine(&mut self, blocks: u32) {
        self.lightning.height += blocks;
        self.tell_channels();
    }

    /// An agent asks its node for something.
    pub fn ask_node(&mut self, host: usize, request: HtlcRequest) {
        self.lightning.log.push((host, request.clone()));
        if !self.lightning.deaf.contains(&host) {
            self.lightning.waiting.push_back((host, request));
        }
    }

    /// One node does what it was asked for; false if nothing is left.
    pub fn act_one(&mut self) -> bool {
        let Some((host, request)) = self.lightning.waiting.pop_front() else { return false };
        let facts = self.lightning.act(host, request);
        self.hear(facts);
        true
    }

    pub fn hear(&mut self, facts: Vec<(usize, HtlcFact)>) {
        for (host, fact) in facts {
            if self.hosts[host].up {
                self.input(host, Input::Htlc(fact));
            }
        }
    }

    /// What each member has free on its outgoing channel.
    pub fn free(&self) -> Vec<u64> {
        (0..self.hosts.len()).map(|i| self.lightning.channels[&(i as u64 + 1)][0].1).collect()
    }

    /// Forgets what a dying agent had not handed over.
    pub fn drop_requests(&mut self, host: usize) {
        self.lightning.waiting.retain(|(of, _)| *of != host);
    }
}
