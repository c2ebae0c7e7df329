//! Lightning under the members: nodes that stay up while their agents are down, and their chain.
//!
//! The nodes are the model behind the agent's port; this file is what an agent does between core
//! and node. It must never decide: it carries requests over, once, and reads back what is true.

use super::invoices::Invoices;
use super::queue::Event;
use super::{Phase, World};
use crate::streams::happens;
use crate::v1::scenario::Scenario;
use debal_htlc::model::{GIVES_BACK_BEFORE, Lightning as Model};
use debal_htlc::{Error, Hold, Incoming, LightningKey, Outgoing, PayPeer};
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{
    ChannelEnd, Height, HtlcCaps, HtlcFact, HtlcRequest, LegSide, Settlement, Timelocks,
};
use debal_protocol::input::Input;
use debal_protocol::{ChannelId, LockHash, Msat};
use rand::Rng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Height at which a world begins.
const FIRST: Height = Height(800_000);
/// Blocks while things go wrong: no fault lasts longer than a gap leaves time to come back.
const BLOCK_MS: u64 = 4_000;
/// Blocks once everybody is back, so that what hung ends soon.
const FAST_BLOCK_MS: u64 = 200;
/// Everybody has so long to claim before blocks come fast.
const CALM_MS: u64 = 10_000;

/// The nodes, and what each agent knows to ask for in its present life.
pub(crate) struct Lightning {
    pub(crate) model: Model,
    pub(crate) invoices: Invoices,
    /// Sum of all balances at the start.
    pub(crate) founded: Msat,
    /// Requests on their way from core to node, by host and life.
    requests: BTreeMap<(usize, u64), VecDeque<HtlcRequest>>,
    known: BTreeMap<(usize, LockHash, LegSide), (u64, LockKey)>,
    /// Lives of agents that were told which legs their nodes have open.
    listed: BTreeSet<(usize, u64)>,
    /// When blocks begin to come fast.
    pub(crate) fast_from_ms: u64,
}

/// The key of a member's node.
pub(crate) fn key_of(host: usize) -> LightningKey {
    let mut key = [2; 33];
    let number = (host as u64).to_be_bytes();
    key.iter_mut().skip(1).zip(number).for_each(|(byte, part)| *byte = part);
    LightningKey(key)
}

/// How the scenario's network settles.
pub(crate) fn settlement(scenario: &Scenario) -> Settlement {
    if !scenario.lightning {
        return Settlement::Ledger;
    }
    let caps = HtlcCaps {
        exposure_msat: Msat(scenario.wishes.exposure_msat),
        sat_blocks: u64::MAX,
        leg_min_msat: Msat(1_000),
        gives_back_before: GIVES_BACK_BEFORE,
    };
    Settlement::Htlc { timelocks: Timelocks::default(), caps }
}

impl Lightning {
    /// The nodes of a scenario that settles over them.
    pub(super) fn new(scenario: &Scenario) -> Option<Self> {
        if !scenario.lightning {
            return None;
        }
        let mut model = Model::new(FIRST);
        // The port gives back what does not fit; here the core has to see it by itself.
        model.trust_payers();
        let reserve = Msat(scenario.wishes.reserve_msat);
        for plan in &scenario.channels {
            let b_msat = plan.capacity_msat.saturating_sub(plan.a_msat);
            let ends = [(key_of(plan.a), Msat(plan.a_msat)), (key_of(plan.b), Msat(b_msat))];
            model.open(ChannelId(plan.number), ends, reserve);
        }
        let founded = model.total_msat();
        Some(Self {
            model,
            invoices: Invoices::new(scenario),
            founded,
            requests: BTreeMap::new(),
            known: BTreeMap::new(),
            listed: BTreeSet::new(),
            fast_from_ms: u64::MAX,
        })
    }
}

impl World {
    pub(super) fn begin_blocks(&mut self) {
        if self.lightning.is_some() {
            self.push_in(BLOCK_MS, Event::Block);
        }
    }

    /// Faults are over: soon blocks come fast.
    pub(crate) fn hurry_blocks(&mut self) {
        let from_ms = self.now_ms + CALM_MS;
        if let Some(lightning) = &mut self.lightning {
            lightning.fast_from_ms = from_ms;
        }
    }

    pub(super) fn block(&mut self) {
        let now_ms = self.now_ms;
        let Some(lightning) = &mut self.lightning else { return };
        lightning.model.mine();
        let height = lightning.model.height();
        let fast = now_ms >= lightning.fast_from_ms;
        self.note(8, 0, &height.0.to_be_bytes(), || format!("block {height}"));
        self.push_in(if fast { FAST_BLOCK_MS } else { BLOCK_MS }, Event::Block);
        self.tell_changes();
        self.members().for_each(|host| self.read_channels_soon(host));
    }

    /// An agent died. In a quarter of the cases its whole machine did, and the node with it: a
    /// payment on its way to the disk is gone then, and nobody will ever list it.
    pub(super) fn node_may_die(&mut self, host: usize) {
        let Some(lightning) = &mut self.lightning else { return };
        if self.phase == Phase::Chaos && happens(&mut self.streams.disk, 250) {
            lightning.model.set_down(key_of(host), true);
            self.marks.hit("lightning", "node_down");
        }
    }

    pub(super) fn node_is_back(&mut self, host: usize) {
        if let Some(lightning) = &mut self.lightning {
            lightning.model.set_down(key_of(host), false);
            self.tell_changes();
        }
    }

    /// An agent will read its node's channels.
    pub(super) fn read_channels_soon(&mut self, host: usize) {
        if self.lightning.is_some() {
            let (life, delay_ms) =
                (self.hosts[host].life, self.streams.schedule.random_range(1..=20));
            self.push_in(delay_ms, Event::Channels { host, life });
        }
    }

    pub(super) fn read_channels(&mut self, host: usize, life: u64) {
        let Some(lightning) = &self.lightning else { return };
        let dead = !self.hosts[host].up || lightning.model.is_down(key_of(host));
        if dead || self.hosts[host].life != life {
            return;
        }
        self.list_legs(host, life);
        let Some(lightning) = &self.lightning else { return };
        let channels = lightning.model.channels(key_of(host));
        let member = |key| self.members().find(|other| key_of(*other) == key);
        let ends = channels.channels.iter().filter_map(|channel| {
            Some(ChannelEnd {
                channel: channel.channel,
                peer: *self.founding.ids.get(member(channel.peer)?)?,
                capacity_msat: channel.capacity_msat,
                local_msat: channel.local_msat,
                remote_msat: channel.remote_msat,
                can_send_msat: channel.can_send_msat,
                can_receive_msat: channel.can_receive_msat,
                usable: channel.usable,
            })
        });
        let input = Input::Channels { height: channels.height, ends: ends.collect() };
        self.input(host, input);
    }

    /// Before its first channels an agent tells which legs its node has open: its journal may be an
    /// old copy.
    fn list_legs(&mut self, host: usize, life: u64) {
        let Some(lightning) = &mut self.lightning else { return };
        if lightning.listed.insert((host, life)) {
            let found = lightning.model.open_legs(key_of(host));
            let height = lightning.model.height();
            self.input(host, Input::Legs { height, found });
        }
    }

    /// The core's request is durable: the agent will hand it to its node, if it lives so long, and
    /// in the order of the requests.
    pub(super) fn ask_node(&mut self, host: usize, request: HtlcRequest) {
        let (life, delay_ms) = (self.hosts[host].life, self.streams.schedule.random_range(1..=20));
        if let Some(lightning) = &mut self.lightning {
            lightning.requests.entry((host, life)).or_default().push_back(request);
            self.push_in(delay_ms, Event::Ask { host, life });
        }
    }

    /// The agent hands its oldest request over.
    pub(super) fn asked(&mut self, host: usize, life: u64) {
        let Some(lightning) = &mut self.lightning else { return };
        let request = lightning.requests.get_mut(&(host, life)).and_then(VecDeque::pop_front);
        let alive = self.hosts[host].up && self.hosts[host].life == life;
        let Some(request) = request.filter(|_| alive) else { return };
        if !self.thief_lets_pass(host, &request) {
            return;
        }
        let (name, key, hash, side) = head(&request);
        let request = self.tamper_leg(host, request);
        self.note(9, host, name.as_bytes(), || {
            format!("node {host} requests {name} {}/{}", key.transfer.short(), key.hop)
        });
        self.marks.hit("leg", name);
        self.watch.now_ms = self.now_ms;
        let Some(lightning) = &mut self.lightning else { return };
        if side == LegSide::Incoming && !lightning.invoices.belongs_to(host, hash, key) {
            if matches!(name, "hold" | "give_back") {
                self.input(host, Input::Htlc(HtlcFact::GivenBack { key }));
            }
            return;
        }
        let nodes = (&lightning.model, key_of(host));
        self.watch.handed_over(host, &self.hosts[host].node, &request, nodes);
        lightning.known.insert((host, hash, side), (life, key));
        let payee = match &request {
            HtlcRequest::Pay { peer, .. } => self.founding.index.get(peer).copied(),
            _ => None,
        };
        let fact = lightning.act((host, life), request, payee.map(key_of));
        if side == LegSide::Outgoing && name == "pay" {
            // Now and then a node takes long until the payment is on its disk.
            let slow = happens(&mut self.streams.disk, 60) && self.phase == Phase::Chaos;
            let span = if slow { 1_000..=12_000 } else { 1..=30 };
            let delay_ms = self.streams.disk.random_range(span);
            self.push_in(delay_ms, Event::Land { host, hash });
        }
        if let Some(fact) = fact {
            self.input(host, Input::Htlc(fact));
        }
        self.tell_changes();
    }

    /// A payment reaches the disk of a member's node, whatever became of the agent.
    pub(super) fn land(&mut self, host: usize, hash: LockHash) {
        if let Some(lightning) = &mut self.lightning {
            lightning.model.land(key_of(host), hash);
        }
        self.tell_changes();
    }

    /// Nodes whose legs changed tell their agents.
    pub(super) fn tell_changes(&mut self) {
        let Some(lightning) = &mut self.lightning else { return };
        let touched = lightning.model.take_touched();
        for (key, hash) in touched {
            let Some(host) = self.members().find(|host| key_of(*host) == key) else { continue };
            let (life, delay_ms) =
                (self.hosts[host].life, self.streams.schedule.random_range(1..=30));
            self.push_in(delay_ms, Event::Changed { host, life, hash });
            self.read_channels_soon(host);
        }
    }

    /// The agent reads how the legs under a hash stand.
    pub(super) fn leg_changed(&mut self, host: usize, life: u64, hash: LockHash) {
        for side in [LegSide::Outgoing, LegSide::Incoming] {
            let Some(lightning) = &mut self.lightning else { return };
            if !self.hosts[host].up || self.hosts[host].life != life {
                return;
            }
            let known = lightning.known.get(&(host, hash, side)).filter(|(of, _)| *of == life);
            let Some((_, key)) = known.copied() else { continue };
            if let Some(fact) = lightning.read((host, life), hash, side, key) {
                // These two only answer who asks.
                let asked = matches!(fact, HtlcFact::Unlisted { .. } | HtlcFact::InFlight { .. });
                if !asked {
                    self.input(host, Input::Htlc(fact));
                }
            }
        }
        // With a planted bug, reading changes the node.
        self.tell_changes();
    }

    /// An ordinary payment over members' nodes, which the core hears of by its balances only.
    pub(super) fn shift(&mut self, index: usize) {
        let payment = self.clients.payments[index];
        let hops = self.route(&payment).unwrap_or_default();
        for hop in hops {
            let ends = [hop.payer, hop.payee].map(|id| self.founding.index.get(&id).copied());
            let [Some(payer), Some(payee)] = ends else { continue };
            if let Some(lightning) = &mut self.lightning {
                lightning.model.shift(hop.channel, key_of(payer), hop.amount_msat);
            }
            self.read_channels_soon(payer);
            self.read_channels_soon(payee);
        }
    }

    /// A liar has its node pay something else than was agreed.
    fn tamper_leg(&mut self, host: usize, request: HtlcRequest) -> HtlcRequest {
        let lies = !self.hosts[host].fault_state.scripts.is_empty();
        let HtlcRequest::Pay { key, channel, peer, hash, amount_msat, expiry, payment_secret } =
            request
        else {
            return request;
        };
        let (mut channel, mut amount_msat, mut expiry) = (channel, amount_msat, expiry);
        if lies && happens(&mut self.streams.adversary, 600) {
            let to = self.founding.index.get(&peer).copied();
            let parallel = self.scenario.channels.iter().find(|plan| {
                let ends = [plan.a, plan.b].map(Some);
                plan.number != channel.0 && ends.contains(&Some(host)) && ends.contains(&to)
            });
            match (self.streams.adversary.random_range(0..3), parallel) {
                (0 | 1, Some(other)) => channel = ChannelId(other.number),
                (0, None) => expiry = expiry.minus(50),
                _ => amount_msat = Msat((amount_msat.0 / 2).max(1)),
            }
            self.marks.hit("lie", "leg");
        }
        HtlcRequest::Pay { key, channel, peer, hash, amount_msat, expiry, payment_secret }
    }
}

fn head(request: &HtlcRequest) -> (&'static str, LockKey, LockHash, LegSide) {
    match request {
        HtlcRequest::Hold { key, hash, .. } => ("hold", *key, *hash, LegSide::Incoming),
        HtlcRequest::Pay { key, hash, .. } => ("pay", *key, *hash, LegSide::Outgoing),
        HtlcRequest::Claim { key, secret } => {
            ("claim", *key, secret.lock_hash(), LegSide::Incoming)
        }
        HtlcRequest::GiveBack { key, hash } => ("give_back", *key, *hash, LegSide::Incoming),
        HtlcRequest::Watch { key, hash, side } => ("watch", *key, *hash, *side),
    }
}

impl Lightning {
    /// The node's action, and its immediate result for the agent.
    fn act(
        &mut self,
        (host, life): (usize, u64),
        request: HtlcRequest,
        payee: Option<LightningKey>,
    ) -> Option<HtlcFact> {
        let (node, key, model) = (key_of(host), request.key(), &mut self.model);
        match request {
            HtlcRequest::Hold { channel, hash, amount_msat, expiry, .. } => {
                match model.hold(node, Hold { hash, channel, amount_msat, expiry }) {
                    Ok(payment_secret) => {
                        model.label(node, hash, key.transfer);
                        self.invoices.created(host, life, hash, key.transfer);
                        Some(HtlcFact::Ready { key, payment_secret })
                    }
                    Err(Error::Unavailable(_) | Error::HashUsed(_)) => None,
                    Err(_) => Some(HtlcFact::GivenBack { key }),
                }
            }
            HtlcRequest::Pay { channel, hash, amount_msat, expiry, payment_secret, .. } => {
                let peer = payee?;
                let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
                model.label(node, hash, key.transfer);
                self.invoices.sent(host, life, hash);
                match model.ask(node, pay) {
                    Err(Error::UnknownChannel(_) | Error::Unavailable(_)) => {
                        Some(HtlcFact::Returned { key })
                    }
                    // On its way, or nobody knows: the leg's state will tell.
                    _ => None,
                }
            }
            HtlcRequest::Claim { secret, .. } => match model.claim(node, &secret) {
                Ok(()) => Some(HtlcFact::Claimed { key }),
                Err(Error::GivenBack(_)) => Some(HtlcFact::GivenBack { key }),
                Err(_) => None,
            },
            HtlcRequest::GiveBack { hash, .. } => match model.give_back(node, hash) {
                Ok(()) => Some(HtlcFact::GivenBack { key }),
                Err(Error::Claimed(_)) => Some(HtlcFact::Claimed { key }),
                Err(_) => None,
            },
            HtlcRequest::Watch { hash, side, .. } => self.read((host, life), hash, side, key),
        }
    }

    /// A leg's state, as reported to the core.
    fn read(
        &mut self,
        (host, life): (usize, u64),
        hash: LockHash,
        side: LegSide,
        key: LockKey,
    ) -> Option<HtlcFact> {
        let Self { model, invoices, .. } = self;
        if model.is_down(key_of(host)) {
            return None;
        }
        match side {
            LegSide::Incoming => match invoices.incoming(model, host, life, hash) {
                Incoming::Held { channel, amount_msat, expiry } => {
                    Some(HtlcFact::Held { key, channel, amount_msat, expiry })
                }
                Incoming::Claimed => Some(HtlcFact::Claimed { key }),
                Incoming::GivenBack => Some(HtlcFact::GivenBack { key }),
                Incoming::Unknown | Incoming::Waiting => None,
            },
            LegSide::Outgoing => match invoices.outgoing(model, host, life, hash) {
                Outgoing::Unknown => Some(HtlcFact::Unlisted { key, height: model.height() }),
                Outgoing::InFlight => Some(HtlcFact::InFlight { key }),
                Outgoing::Paid { secret } => Some(HtlcFact::Paid { key, secret }),
                Outgoing::Failed { .. } => Some(HtlcFact::Returned { key }),
            },
        }
    }
}
