//! Presents the simulated world to the agent as a scripted lnd.

use super::world::{
    Backend, Call, Channel, Flow, HUB, HubChannel, Kind, OWN_NODE, REFUSAL, Random, Treatment,
    World,
};
use super::world::{digest, hex, key};
use debal_tests::lnd_fake::proto::records::close::ClosureType::{
    CooperativeClose, RemoteForceClose,
};
use debal_tests::lnd_fake::proto::{lnrpc, records};
use debal_tests::lnd_fake::{Fake, Fault, Interface, ListenerState, OpenChannel, Sample, sample};
use std::path::Path;

/// The payee of Loop's swaps.
const LOOP_KEY: &str = "03fb2a0ca79c005f493f1faa83071d3a937cf220d4051dc48b8fe3a087879cf14a";

pub struct Lnd {
    fake: Fake,
    directory: tempfile::TempDir,
    published_flows: usize,
}

fn sat(msat: u64) -> i64 {
    msat.cast_signed() / 1_000
}

fn listed_id(channel: &Channel) -> u64 {
    channel.alias.unwrap_or(channel.id)
}

fn channel_point(id: u64) -> String {
    format!("{id:064x}:1")
}

fn policy(capacity_msat: u64, fee_ppm: u64) -> lnrpc::RoutingPolicy {
    lnrpc::RoutingPolicy {
        time_lock_delta: 80,
        min_htlc: 1_000,
        fee_rate_milli_msat: fee_ppm.cast_signed(),
        max_htlc_msat: capacity_msat / 100 * 99,
        ..Default::default()
    }
}

fn open_channel(world: &World, channel: &Channel) -> OpenChannel {
    let limits = lnrpc::ChannelConstraints {
        chan_reserve_sat: channel.reserve_msat() / 1_000,
        max_pending_amt_msat: channel.capacity_msat / 100 * 99,
        max_accepted_htlcs: 483,
        ..Default::default()
    };
    let held = (channel.held_msat > 0).then(|| lnrpc::Htlc {
        incoming: false,
        amount: sat(channel.held_msat),
        hash_lock: digest(channel.held_until_s).to_vec(),
        expiration_height: World::height_at(channel.held_until_s) + 100,
    });
    let listed = lnrpc::Channel {
        active: channel.offline_until_s <= world.now_s,
        remote_pubkey: key(channel.peer),
        channel_point: channel_point(channel.id),
        chan_id: listed_id(channel),
        capacity: sat(channel.capacity_msat),
        local_balance: sat(channel.local_msat - channel.held_msat),
        remote_balance: sat(channel.capacity_msat - channel.local_msat),
        unsettled_balance: sat(channel.held_msat),
        pending_htlcs: held.into_iter().collect(),
        chan_status_flags: "ChanStatusDefault".to_owned(),
        local_constraints: Some(limits),
        remote_constraints: Some(limits),
        zero_conf: channel.alias.is_some(),
        zero_conf_confirmed_scid: channel.alias.map_or(0, |_| channel.id),
        alias_scids: channel.alias.into_iter().collect(),
        ..Default::default()
    };
    let mut theirs = policy(channel.capacity_msat, channel.peer_ppm);
    theirs.disabled = channel.disabled_until_s > world.now_s;
    OpenChannel {
        channel: listed,
        ours: Some(policy(channel.capacity_msat, channel.fee_ppm)),
        theirs: Some(theirs),
        in_graph: !channel.is_closing,
        in_fee_report: !channel.is_closing,
    }
}

fn closed_channel(channel: &Channel) -> Option<records::Close> {
    let close_type = if channel.is_closing { RemoteForceClose } else { CooperativeClose };
    Some(records::Close {
        close_type: close_type.into(),
        close_height: channel.close_height?,
        channel_point: channel_point(channel.id),
        closing_tx_hash: hex(&digest(channel.id)),
        chan_id: listed_id(channel),
        remote_pubkey: key(channel.peer),
        capacity: sat(channel.capacity_msat),
        settled_balance: sat(channel.local_msat),
        open_initiator: lnrpc::channel_close_record::Initiator::Remote.into(),
        zero_conf_confirmed_scid: channel.alias.map_or(0, |_| channel.id),
        alias_scids: channel.alias.into_iter().collect(),
        ..Default::default()
    })
}

/// The closing transaction, as the wallet sees it.
fn payout(world: &World, channel: &Channel) -> Option<lnrpc::Transaction> {
    let height = channel.close_height?;
    Some(lnrpc::Transaction {
        tx_hash: hex(&digest(channel.id)),
        amount: sat(channel.local_msat),
        num_confirmations: (1 + world.height() - height).cast_signed(),
        block_height: height.cast_signed(),
        time_stamp: World::time_of(height).cast_signed(),
        ..Default::default()
    })
}

fn hub_edge(channel: &HubChannel) -> lnrpc::ChannelEdge {
    lnrpc::ChannelEdge {
        channel_id: channel.id,
        chan_point: channel_point(channel.id),
        capacity: sat(HubChannel::CAPACITY_MSAT),
        node1_pub: key(HUB),
        node2_pub: key(channel.peer),
        node1_policy: Some(policy(HubChannel::CAPACITY_MSAT, channel.fee_ppm)),
        node2_policy: Some(policy(HubChannel::CAPACITY_MSAT, 0)),
        ..Default::default()
    }
}

fn announcement(node: u64) -> lnrpc::NodeInfo {
    let alias = format!("node{node}");
    let node = lnrpc::LightningNode { pub_key: key(node), alias, ..Default::default() };
    lnrpc::NodeInfo { node: Some(node), ..Default::default() }
}

fn route(flow: &Flow, outgoing: &Channel, incoming: Option<&Channel>) -> lnrpc::Route {
    let hop = |chan_id, pub_key| lnrpc::Hop { chan_id, pub_key, ..Default::default() };
    let mut hops = vec![hop(listed_id(outgoing), key(outgoing.peer)), hop(1, key(HUB))];
    if let Some(incoming) = incoming {
        hops.extend([hop(2, key(incoming.peer)), hop(incoming.id, key(OWN_NODE))]);
    } else if flow.kind == Kind::Swap {
        hops.push(hop(2, LOOP_KEY.to_owned()));
    }
    lnrpc::Route {
        total_amt_msat: flow.debit_msat().cast_signed(),
        total_fees_msat: flow.fee_msat.cast_signed(),
        hops,
        ..Default::default()
    }
}

fn fault(treatment: Treatment) -> Fault {
    match treatment {
        Treatment::Hold => Fault::Held,
        Treatment::Refuse => Fault::Refuse(REFUSAL),
        Treatment::LoseCall => Fault::CutBefore,
        Treatment::LoseAnswer => Fault::CutAfter,
    }
}

impl Lnd {
    pub async fn start(own_node: u64) -> Self {
        let mut node = sample(&Sample { version: "0.21.0-beta", forwards: 0 });
        node.key = key(own_node);
        node.pending.clear();
        node.transactions.clear();
        let fake = Fake::start(node).await;

        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("tls.cert"), fake.certificate_pem()).unwrap();
        std::fs::write(directory.path().join("debal.macaroon"), fake.admin_macaroon()).unwrap();
        Self { fake, directory, published_flows: 0 }
    }

    fn record(&self, world: &World, number: usize) {
        let flow = &world.flows[number];
        let incoming = flow.incoming.map(|index| &world.channels[index]);
        let outgoing = flow.outgoing.map(|index| &world.channels[index]);
        match flow.kind {
            // The node has listed the agent's payments itself.
            Kind::AgentRebalance | Kind::Close => {}
            Kind::Forward => self.fake.with(|node| {
                node.forwards.push(lnrpc::ForwardingEvent {
                    timestamp_ns: flow.at_s * 1_000_000_000,
                    chan_id_in: listed_id(incoming.unwrap()),
                    chan_id_out: listed_id(outgoing.unwrap()),
                    amt_in_msat: flow.credit_msat(),
                    amt_out_msat: flow.amount_msat,
                    fee_msat: flow.fee_msat,
                    ..Default::default()
                });
            }),
            Kind::Own | Kind::Swap | Kind::OtherRebalance => self.fake.lists(|lists| {
                let hash = digest(number as u64);
                let at_s = flow.at_s.cast_signed();
                if let Some(outgoing) = outgoing {
                    lists.add_payment(hash, at_s, route(flow, outgoing, incoming));
                }
                if let Some(incoming) = incoming {
                    lists.add_invoice(hash, at_s, "", listed_id(incoming), flow.amount_msat);
                }
            }),
        }
    }
}

impl Backend for Lnd {
    fn settings(&self) -> Vec<String> {
        let directory = self.directory.path().to_str().unwrap();
        ["lightning.grpc", &self.fake.grpc(), "lightning.lnddir", directory]
            .map(str::to_owned)
            .into()
    }

    fn publish(&mut self, world: &World) {
        self.fake.forget_calls();
        if self.has_pending_htlc() {
            // A killed command has left its payment, which lnd fails before it expires.
            self.fake.network().mine(2_016);
        }

        let own_key = self.fake.with(|node| node.key.clone());
        for (_, channel) in world.open_channels() {
            let [local_msat, remote_msat] =
                [channel.local_msat, channel.capacity_msat - channel.local_msat]
                    .map(|msat| (msat % 1_000).cast_signed());
            self.fake.network().set_remainders(
                &own_key,
                listed_id(channel),
                local_msat,
                remote_msat,
            );
        }
        self.fake.with(|node| {
            // lnd stops listing a closing channel after a few blocks, so none comes meanwhile.
            if !world.open_channels().any(|(_, channel)| channel.is_closing) {
                node.block_height = world.height();
            }
            node.pending = world.opening.iter().map(|channel| channel_point(channel.id)).collect();
            node.channels =
                world.open_channels().map(|(_, channel)| open_channel(world, channel)).collect();
            node.transactions = world.channels.iter().filter_map(|it| payout(world, it)).collect();
            node.foreign_edges = world.hub_channels.iter().map(hub_edge).collect();
            node.nodes = world.nodes().map(|number| (key(number), announcement(number))).collect();
        });
        let closed = world.channels.iter().filter_map(closed_channel).collect();
        let pushes = world.open_channels().map(|(_, it)| (listed_id(it), it.pushed_msat / 1_000));
        self.fake.lists(|lists| {
            lists.closed = closed;
            lists.pushes_sat = pushes.collect();
        });

        for channel in &world.hub_channels {
            if channel.is_depleted {
                let code = lnrpc::FailureCode::TemporaryChannelFailure.into();
                self.fake
                    .network()
                    .refuse(channel.id, lnrpc::Failure { code, ..Default::default() });
            } else {
                self.fake.network().allow(channel.id);
            }
        }

        (self.published_flows..world.flows.len()).for_each(|number| self.record(world, number));
        self.published_flows = world.flows.len();
    }

    fn collect(&mut self, world: &mut World) {
        for route in self.fake.lists(|lists| std::mem::take(&mut lists.new_circular)) {
            let last = route.hops.last().unwrap();
            let amount_msat = last.amt_to_forward_msat.unsigned_abs();
            let fee_msat = route.total_amt_msat.unsigned_abs() - amount_msat;
            let flow = Flow::new(Kind::AgentRebalance, amount_msat, fee_msat)
                .between(world.index_of(last.chan_id), world.index_of(route.hops[0].chan_id));
            assert!(world.settle(flow), "no real channel would carry {flow:?}");
        }

        for open in self.fake.with(|node| node.channels.clone()) {
            let index = world.index_of(open.channel.chan_id);
            world.channels[index].fee_ppm = open.ours.unwrap().fee_rate_milli_msat.unsigned_abs();
        }
    }

    fn set_time(&self, now_s: u64) {
        self.fake.with(|node| node.clock_s = now_s as u32);
    }

    fn set_running(&self, is_running: bool) {
        self.fake.set_listener(
            Interface::Grpc,
            if is_running { ListenerState::Open } else { ListenerState::Refuse },
        );
    }

    fn delete_records(&self) {
        self.fake.lists(|lists| lists.payments.clear());
    }

    fn fail_query(&self, random: &mut Random) {
        let method = random.pick(&[
            "/lnrpc.Lightning/ListPayments",
            "/lnrpc.Lightning/ListInvoices",
            "/lnrpc.Lightning/ForwardingHistory",
            "/lnrpc.Lightning/ListChannels",
        ]);
        self.fake.fail(method, 1, Fault::Refuse(REFUSAL));
    }

    fn treat_call(&self, call: Call, nth: u32, treatment: Treatment) {
        let method = match call {
            Call::Any => "",
            Call::Identify => "/lnrpc.Lightning/GetInfo",
            Call::ListChannels => "/lnrpc.Lightning/ListChannels",
            Call::SetPolicy => "/lnrpc.Lightning/UpdateChannelPolicy",
            Call::HoldInvoice => "/invoicesrpc.Invoices/AddHoldInvoice",
            Call::Send => "/routerrpc.Router/SendToRouteV2",
            Call::Settle => "/invoicesrpc.Invoices/SettleInvoice",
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
        let is_returning =
            |open: &OpenChannel| open.channel.pending_htlcs.iter().any(|it| it.incoming);
        self.fake.with(|node| node.channels.iter().any(is_returning))
    }

    fn options(&self) -> Vec<String> {
        let directory = self.directory().to_str().unwrap();
        ["--grpc", &self.fake.grpc(), "--lnddir", directory].map(str::to_owned).into()
    }

    fn variables(&self) -> Vec<(&'static str, String)> {
        vec![
            ("LND_GRPC_HOST", self.fake.grpc()),
            ("LND_DIR", self.directory().display().to_string()),
        ]
    }

    fn directory(&self) -> &Path {
        self.directory.path()
    }
}
