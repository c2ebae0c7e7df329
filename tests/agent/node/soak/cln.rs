//! Presents the simulated world to the agent as a scripted Core Lightning, with the real hold
//! plugins.

use super::world::{
    Backend, Call, Channel, Flow, HUB, HubChannel, Kind, OWN_NODE, REFUSAL, Random, Treatment,
    World,
};
use super::world::{digest, hex, key, scid};
use crate::common::plugins::hold_plugins;
use crate::node::books::{account, event};
use debal::daemon::ChannelId;
use debal_tests::cln_fake::{Fake, Fault, Network, OpenChannel, SocketState, sample};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The records that the scripted node does not keep itself.
#[derive(Default)]
struct Records {
    now_s: u64,
    closed: Vec<Value>,
    /// The parameters of each `sendpay`, by payment hash.
    sent: BTreeMap<String, Value>,
    /// The hashes of the payments that the world does not have.
    uncollected: BTreeSet<String>,
}

impl Records {
    fn intercept(&mut self, method: &str, params: &Value) -> Option<Value> {
        let hash = params["payment_hash"].as_str().unwrap_or_default();
        match method {
            "listclosedchannels" => return Some(json!({ "closedchannels": self.closed })),
            "listsendpays" => return Some(json!({ "payments": [self.sent.get(hash)?] })),
            "sendpay" => {
                let payment = self.sent.entry(hash.to_owned()).or_insert_with(|| params.clone());
                payment["created_at"] = self.now_s.into();
                self.uncollected.insert(hash.to_owned());
            }
            _ => {}
        }
        None
    }
}

pub struct Cln {
    fake: Fake,
    network: Network,
    records: Arc<Mutex<Records>>,
    published_flows: usize,
    published_channels: Vec<Channel>,
}

fn index_of(world: &World, scid: &str) -> usize {
    world.index_of(scid.parse::<ChannelId>().unwrap().0)
}

fn open_channel(world: &World, channel: &Channel) -> OpenChannel {
    let most_msat = channel.capacity_msat / 100 * 99;
    let held = (channel.held_msat > 0).then(|| {
        json!({
            "direction": "out", "id": 0, "amount_msat": channel.held_msat,
            "expiry": World::height_at(channel.held_until_s) + 100,
            "payment_hash": hex(&digest(channel.held_until_s)), "state": "SENT_ADD_ACK_REVOCATION",
        })
    });
    let timestamp = debal::clock::date_time(1_000 * channel.opened_s).replace(' ', "T") + ".000Z";
    let splice = channel.is_spliced.then_some("CHANNELD_AWAITING_SPLICE");
    let states = std::iter::once("CHANNELD_NORMAL").chain(splice);
    OpenChannel {
        state: if channel.is_closing { "ONCHAIN" } else { "CHANNELD_NORMAL" },
        scid: scid(channel.id),
        peer: key(channel.peer),
        connected: channel.offline_until_s <= world.now_s,
        private: false,
        opener: "remote",
        funding_txid: format!("{:064x}", channel.id),
        total_msat: channel.capacity_msat,
        to_us_msat: channel.local_msat,
        reserve_msat: channel.reserve_msat(),
        in_flight_msat: most_msat,
        peer_min_htlc_msat: 1_000,
        base_msat: 0,
        ppm: channel.fee_ppm,
        least_msat: 1_000,
        most_msat,
        remote: Some(json!({
            "htlc_minimum_msat": 1_000, "htlc_maximum_msat": most_msat, "cltv_expiry_delta": 80,
            "fee_base_msat": 0, "fee_proportional_millionths": channel.peer_ppm,
        })),
        htlcs: held.into_iter().collect(),
        changes: states
            .map(|state| json!({ "timestamp": timestamp, "new_state": state }))
            .collect(),
    }
}

fn closed_channel((index, channel): (usize, &Channel)) -> Option<Value> {
    channel.close_height?;
    Some(json!({
        "peer_id": key(channel.peer), "short_channel_id": scid(channel.id),
        "channel_id": account(index), "funding_txid": format!("{:064x}", channel.id),
        "funding_outnum": 1, "private": false, "opener": "remote",
        "total_msat": channel.capacity_msat, "final_to_us_msat": channel.local_msat,
    }))
}

/// The events on chain that have changed a channel since it was `old`.
fn chain_events(world: &World, account: &str, old: Option<&Channel>, new: &Channel) -> Vec<Value> {
    let txid = |id: u64| format!("{id:064x}");
    let funding = |id: u64| format!("{}:1", txid(id));
    let opens = |at_s, msat: u64| {
        let fields = json!({ "outpoint": funding(new.id), "blockheight": new.id >> 40 });
        event(account, "channel_open", at_s, msat.cast_signed(), fields)
    };
    let spends = |account, tag, outpoint: String, txid: &str, msat: u64| {
        let fields = json!({ "outpoint": outpoint, "txid": txid });
        event(account, tag, world.now_s, -msat.cast_signed(), fields)
    };
    let deposits = |outpoint: &str, msat: u64| {
        let fields = json!({ "outpoint": outpoint, "output_msat": msat });
        event("wallet", "deposit", world.now_s, msat.cast_signed(), fields)
    };

    let mut events = Vec::new();
    match old {
        None => {
            let push = json!({ "payment_id": txid(new.id) });
            events.push(opens(new.opened_s, 0));
            events.push(event(
                account,
                "pushed",
                new.opened_s,
                new.pushed_msat.cast_signed(),
                push,
            ));
        }
        // A splice adds a coin that the wallet has just received.
        Some(old) if old.id != new.id => {
            let added_msat = new.capacity_msat - old.capacity_msat;
            let coin = format!("{}:0", txid(!new.id));
            events.extend([
                deposits(&coin, added_msat),
                spends("wallet", "withdrawal", coin, &txid(new.id), added_msat),
                spends(account, "channel_close", funding(old.id), &txid(new.id), old.local_msat),
                opens(world.now_s, old.local_msat + added_msat),
            ]);
        }
        Some(_) => {}
    }

    let is_spent = |channel: &Channel| channel.is_closing || channel.close_height.is_some();
    if is_spent(new) && !old.is_some_and(is_spent) {
        let closing = hex(&digest(new.id));
        events.push(spends(account, "channel_close", funding(new.id), &closing, new.local_msat));
        events.push(deposits(&format!("{closing}:0"), new.local_msat / 1_000 * 1_000));
    }
    events
}

/// One direction of a channel of the graph.
fn half(id: u64, capacity_msat: u64, ends: [u64; 2], fee_ppm: u64) -> Value {
    let [source, destination] = ends.map(key);
    json!({
        "source": source, "destination": destination, "short_channel_id": scid(id),
        "direction": u8::from(source > destination), "public": true, "active": true,
        "amount_msat": capacity_msat, "base_fee_millisatoshi": 0, "fee_per_millionth": fee_ppm,
        "delay": 80, "htlc_minimum_msat": 1_000, "htlc_maximum_msat": capacity_msat / 100 * 99,
    })
}

fn graph(world: &World) -> Vec<Value> {
    let mut halves = Vec::new();
    for (_, channel) in world.working_channels() {
        let Channel { id, capacity_msat, peer, .. } = *channel;
        let mut theirs = half(id, capacity_msat, [peer, OWN_NODE], channel.peer_ppm);
        theirs["active"] = (channel.disabled_until_s <= world.now_s).into();
        halves.extend([theirs, half(id, capacity_msat, [OWN_NODE, peer], channel.fee_ppm)]);
    }
    for &HubChannel { id, peer, fee_ppm, .. } in &world.hub_channels {
        halves.push(half(id, HubChannel::CAPACITY_MSAT, [HUB, peer], fee_ppm));
        halves.push(half(id, HubChannel::CAPACITY_MSAT, [peer, HUB], 0));
    }
    halves
}

fn fault(treatment: Treatment) -> Fault {
    match treatment {
        Treatment::Hold => Fault::Held,
        Treatment::Refuse => Fault::Refuse(-1, REFUSAL),
        Treatment::LoseCall => Fault::CutBefore,
        Treatment::LoseAnswer => Fault::CutAfter,
    }
}

impl Cln {
    pub fn start() -> Self {
        let mut node = sample();
        node.key = key(OWN_NODE);
        "v26.06".clone_into(&mut node.version);
        node.forwards.clear();
        let network = Network::default();
        let fake = Fake::start_in(&network, node);
        fake.accounts(|accounts| accounts.lists_moves = true);
        let directory = fake.directory().to_owned();
        network.install(&key(OWN_NODE), move || hold_plugins(&directory));

        let records = Arc::<Mutex<Records>>::default();
        let shared = Arc::clone(&records);
        fake.intercept(move |method, params| shared.lock().unwrap().intercept(method, params));
        Self { fake, network, records, published_flows: 0, published_channels: Vec::new() }
    }

    fn record_moves(&self, flow: &Flow, hash: &str) {
        let is_forward = flow.kind == Kind::Forward;
        let event = |index: usize, credit_msat: u64, debit_msat: u64| {
            json!({
                "account": account(index), "tag": if is_forward { "routed" } else { "invoice" },
                "credit_msat": credit_msat, "debit_msat": debit_msat, "timestamp": flow.at_s,
                "fees_msat": if is_forward || debit_msat > 0 { flow.fee_msat } else { 0 },
                "payment_id": hash,
            })
        };
        self.fake.accounts(|accounts| {
            accounts.events.extend(flow.outgoing.map(|index| event(index, 0, flow.debit_msat())));
            accounts.events.extend(flow.incoming.map(|index| event(index, flow.credit_msat(), 0)));
        });
    }

    fn record_forward(&self, world: &World, flow: &Flow, number: u64) {
        let id = |channel: Option<usize>| scid(world.channels[channel.unwrap()].id);
        let forward = json!({
            "in_channel": id(flow.incoming), "out_channel": id(flow.outgoing), "status": "settled",
            "in_msat": flow.credit_msat(), "out_msat": flow.amount_msat, "fee_msat": flow.fee_msat,
            "received_time": flow.at_s - 1, "resolved_time": flow.at_s, "updated_index": number,
        });
        self.fake.with(|node| node.forwards.insert(number, forward));
    }
}

impl Backend for Cln {
    fn settings(&self) -> Vec<String> {
        vec!["lightning.cln_rpc".to_owned(), self.fake.socket().display().to_string()]
    }

    fn publish(&mut self, world: &World) {
        self.fake.forget_calls();
        self.fake.with(|node| {
            node.block_height = world.height();
            node.channels =
                world.open_channels().map(|(_, channel)| open_channel(world, channel)).collect();
            node.channels.extend(world.opening.iter().map(|channel| OpenChannel {
                state: "CHANNELD_AWAITING_LOCKIN",
                opener: "local",
                ..open_channel(world, channel)
            }));
            node.halves = graph(world);
            node.nodes =
                world.nodes().map(|number| (key(number), format!("node{number}"))).collect();
            let depleted = world.hub_channels.iter().filter(|channel| channel.is_depleted);
            node.thin = depleted.map(|channel| (scid(channel.id), 0)).collect();
        });
        let opening = (world.channels.len()..).zip(&world.opening);
        for (index, channel) in world.open_channels().chain(opening) {
            let alias = json!({ "local": format!("16000000x0x{index}") });
            let fields = json!({ "channel_id": account(index), "alias": alias });
            self.fake.set_channel_fields(&scid(channel.id), fields);
        }
        let closed = world.channels.iter().enumerate().filter_map(closed_channel);
        self.records.lock().unwrap().closed = closed.collect();

        for (index, channel) in world.channels.iter().enumerate() {
            let events =
                chain_events(world, &account(index), self.published_channels.get(index), channel);
            self.fake.accounts(|accounts| accounts.events.extend(events));
        }
        self.published_channels.clone_from(&world.channels);

        for (number, flow) in (1..).zip(&world.flows).skip(self.published_flows) {
            if flow.kind == Kind::Forward {
                self.record_forward(world, flow, number);
            }
            if !matches!(flow.kind, Kind::AgentRebalance | Kind::Close) {
                self.record_moves(flow, &hex(&digest(number)));
            }
        }
        self.published_flows = world.flows.len();
    }

    fn collect(&mut self, world: &mut World) {
        let mut records = self.records.lock().unwrap();
        let is_paid = |hash: &String| self.network.is_paid(&key(OWN_NODE), hash);
        let paid: Vec<String> = records.uncollected.extract_if(.., is_paid).collect();
        for hash in paid {
            let route = records.sent[&hash]["route"].as_array().unwrap();
            let ends = [&route[0], route.last().unwrap()];
            let [sent_msat, amount_msat] = ends.map(|hop| hop["amount_msat"].as_u64().unwrap());
            let [outgoing, incoming] =
                ends.map(|hop| index_of(world, hop["channel"].as_str().unwrap()));
            let flow = Flow::new(Kind::AgentRebalance, amount_msat, sent_msat - amount_msat)
                .between(incoming, outgoing);
            assert!(world.settle(flow), "no real channel would carry {flow:?}");
            self.record_moves(world.flows.last().unwrap(), &hash);
        }

        let listed = self.fake.with(|node| node.channels.clone());
        for open in listed.into_iter().filter(|channel| channel.state == "CHANNELD_NORMAL") {
            let index = index_of(world, &open.scid);
            world.channels[index].fee_ppm = open.ppm;
        }
    }

    fn set_time(&self, now_s: u64) {
        self.records.lock().unwrap().now_s = now_s;
    }

    fn set_running(&self, is_running: bool) {
        self.fake.set_socket(if is_running { SocketState::Open } else { SocketState::Absent });
    }

    fn delete_records(&self) {
        self.fake.with(|node| node.forwards.clear());
    }

    fn fail_query(&self, random: &mut Random) {
        let methods =
            ["listchannelmoves", "listclosedchannels", "listforwards", "listpeerchannels"];
        self.fake.fail(random.pick(&methods), 1, Fault::Refuse(-1, REFUSAL));
    }

    fn treat_call(&self, call: Call, nth: u32, treatment: Treatment) {
        let method = match call {
            Call::Any => "",
            Call::Identify => "getinfo",
            Call::ListChannels => "listpeerchannels",
            Call::SetPolicy => "setchannel",
            Call::HoldInvoice => "debal1-hold",
            Call::Send => "sendpay",
            Call::Settle => "debal1-claim",
        };
        self.fake.fail(method, nth, fault(treatment));
    }

    fn held_method(&self) -> Option<String> {
        self.fake.gate().held_method()
    }

    fn release(&self, treatment: Option<Treatment>) {
        self.fake.gate().release(treatment.map(fault));
    }

    fn clear_faults(&self) {
        self.fake.clear_faults();
        self.release(None);
    }

    fn has_pending_htlc(&self) -> bool {
        // The HTLCs that the world holds are all outgoing.
        let is_returning = |open: &OpenChannel| open.htlcs.iter().any(|it| it["direction"] == "in");
        self.fake.with(|node| node.channels.iter().any(is_returning))
    }

    fn options(&self) -> Vec<String> {
        vec!["--cln-rpc".to_owned(), self.fake.socket().display().to_string()]
    }

    fn variables(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    fn directory(&self) -> &Path {
        self.fake.directory()
    }
}
