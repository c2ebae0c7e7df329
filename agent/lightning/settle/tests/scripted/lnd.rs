//! lnd: two scripted nodes, over either transport.

use async_trait::async_trait;
use debal_htlc::conformance::Lab;
use debal_htlc::{Error, Hold, HtlcNode, Incoming, Outgoing, PayPeer};
use debal_lnd::{Certificate, Config, Macaroon, Prefer};
use debal_lnd_fake::{Door, Fake, Fault, Network, Sample, Wire, chan_id, pair};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Msat, Secret};
use debal_settle::{LndNode, permission::Task};
use debal_test_support::wait_for_async;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

const SEND: &str = "/routerrpc.Router/SendToRouteV2";
const TRACK: &str = "/routerrpc.Router/TrackPaymentV2";
/// More than a payer makes in half a minute.
const REFUSED_LOOKUPS: u32 = 40;

pub struct Scripted {
    pub network: Network,
    pub fakes: [Fake; 2],
    pub nodes: [Arc<LndNode>; 2],
}

/// What a client needs, with a macaroon that grants exactly this task's line.
pub fn config(fake: &Fake, wire: Wire, task: Task) -> Config {
    let grants = super::rights::grants(task);
    let uris: Vec<(&str, &str)> =
        grants.iter().map(|grant| grant.split_once(':').unwrap()).collect();
    let macaroon = Macaroon::from_bytes(fake.bake(&uris)).unwrap();
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
    let config = Config::new(certificate, macaroon, Prefer::Grpc);
    match wire {
        Wire::Grpc => Config { grpc: Some(fake.grpc().parse().unwrap()), ..config },
        Wire::Rest => Config { rest: Some(fake.rest().parse().unwrap()), ..config },
    }
}

pub fn node(fake: &Fake, wire: Wire) -> Arc<LndNode> {
    Arc::new(LndNode::new(config(fake, wire, Task::Settle)).unwrap())
}

impl Scripted {
    pub async fn start(wire: Wire) -> Self {
        let network = Network::default();
        let [one, two] = pair(&Sample::default());
        let fakes = [Fake::start_in(&network, one).await, Fake::start_in(&network, two).await];
        let nodes = [node(&fakes[0], wire), node(&fakes[1], wire)];
        Self { network, fakes, nodes }
    }

    /// A leg from node 0 to node 1 over the first channel, ready to be paid.
    pub async fn leg(&self) -> (Secret, PayPeer) {
        let secret = Secret::new([3; 32]);
        let (hash, channel) = (secret.lock_hash(), ChannelId(chan_id(0)));
        let (amount_msat, expiry) = (Msat(5_000_000), Height(850_080));
        let hold = Hold { hash, channel, amount_msat, expiry };
        let payment_secret = self.nodes[1].hold(hold).await.unwrap();
        let peer = self.nodes[1].info().await.unwrap().key;
        (secret, PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret })
    }
}

#[async_trait]
impl Lab for Scripted {
    fn nodes(&self) -> [Arc<dyn HtlcNode>; 2] {
        self.nodes.clone().map(|node| node as Arc<dyn HtlcNode>)
    }

    async fn mine(&self, blocks: u32) {
        self.network.mine(blocks);
    }

    async fn restart(&self, node: usize) -> bool {
        for wire in [Wire::Grpc, Wire::Rest] {
            self.fakes[node].door(wire, Door::Refuse);
            self.fakes[node].door(wire, Door::Open);
        }
        // The first request may still go into the connection that ended.
        let node = Arc::clone(&self.nodes[node]);
        let responds = async move || node.info().await;
        wait_for_async("the restarted node", Duration::from_secs(60), responds).await;
        true
    }
}

#[tokio::test]
async fn lnd_keeps_the_rules_of_the_port_over_both_transports() {
    join_all([Wire::Grpc, Wire::Rest].map(async |wire| {
        super::conforms(&Scripted::start(wire).await).await;
    }))
    .await;
}

#[tokio::test]
async fn a_lost_answer_is_ambiguous_and_the_hash_is_never_handed_over_again() {
    for (fault, left) in [(Fault::CutBefore, false), (Fault::CutAfter, true)] {
        let lab = Scripted::start(Wire::Grpc).await;
        let (_, pay) = lab.leg().await;
        lab.fakes[0].fail(SEND, 1, fault);
        // The first lookup precedes the payment. A later one could find it on disk before the
        // answer is lost, and then nothing would be ambiguous.
        for lookup in 2..=REFUSED_LOOKUPS {
            lab.fakes[0].fail(TRACK, lookup, Fault::Refuse("busy"));
        }
        assert_eq!(lab.nodes[0].pay_peer(pay.clone()).await, Err(Error::Ambiguous));
        while lab.fakes[0].count(TRACK) < REFUSED_LOOKUPS as usize {
            lab.nodes[0].outgoing(pay.hash).await.unwrap_err();
        }
        let state = lab.nodes[0].state(pay.hash).await.unwrap();
        assert_eq!(state.outgoing == Outgoing::InFlight, left, "{state:?}");
        // Unknown is not failed.
        assert_eq!(state.outgoing == Outgoing::Unknown, !left, "{state:?}");
        assert_eq!(lab.nodes[0].pay_peer(pay.clone()).await, Err(Error::HashUsed(pay.hash)));
        assert_eq!(lab.fakes[0].count(SEND), 1);
    }
}

#[tokio::test]
async fn an_agent_that_starts_anew_judges_a_held_leg_as_before() {
    let lab = Scripted::start(Wire::Grpc).await;
    let (secret, pay) = lab.leg().await;
    lab.nodes[0].pay_peer(pay.clone()).await.unwrap();
    let anew = node(&lab.fakes[1], Wire::Grpc);
    let state = anew.state(pay.hash).await.unwrap();
    assert!(matches!(state.incoming, Incoming::Held { .. }), "{state:?}");
    anew.claim(&secret).await.unwrap();
    let paid = Outgoing::Paid { secret };
    assert_eq!(node(&lab.fakes[0], Wire::Grpc).state(pay.hash).await.unwrap().outgoing, paid);
}

#[tokio::test]
async fn a_zero_conf_channel_is_known_by_its_confirmed_id() {
    let lab = Scripted::start(Wire::Grpc).await;
    let confirmed = ChannelId(chan_id(7));
    for fake in &lab.fakes {
        fake.with(|node| node.channel(chan_id(0)).channel.zero_conf_confirmed_scid = confirmed.0);
    }
    let secret = Secret::new([4; 32]);
    let (hash, amount_msat, expiry) = (secret.lock_hash(), Msat(5_000_000), Height(850_080));
    let hold = Hold { hash, channel: confirmed, amount_msat, expiry };
    let payment_secret = lab.nodes[1].hold(hold).await.unwrap();
    let peer = lab.nodes[1].info().await.unwrap().key;
    let pay = PayPeer { hash, channel: confirmed, peer, amount_msat, expiry, payment_secret };
    lab.nodes[0].pay_peer(pay).await.unwrap();
    let held = Incoming::Held { channel: confirmed, amount_msat, expiry };
    assert_eq!(lab.nodes[1].state(hash).await.unwrap().incoming, held);
    lab.nodes[1].give_back(hash).await.unwrap();
}

#[tokio::test]
async fn each_task_has_its_rights_over_both_transports() {
    for wire in [Wire::Grpc, Wire::Rest] {
        let lab = Scripted::start(wire).await;
        let config = |task| config(&lab.fakes[0], wire, task);
        super::rights::each_task_has_its_rights(config).await;
    }
}

#[tokio::test]
async fn a_macaroon_that_cannot_pay_is_told_by_name() {
    let fake = Fake::start(pair(&Sample::default())[0].clone()).await;
    let node = LndNode::new(config(&fake, Wire::Grpc, Task::Fees)).unwrap();
    let denied = node.state(Secret::new([5; 32]).lock_hash()).await.unwrap_err();
    assert!(matches!(denied, Error::Forbidden { .. }), "{denied}");
    assert!(denied.to_string().contains("LookupInvoice; `debal doctor` says"), "{denied}");
    let denied = node.sign("debal").await.unwrap_err();
    assert!(denied.to_string().contains("debal permissions join"), "{denied}");
}

#[tokio::test]
async fn lnds_books_replace_a_lost_journal_over_both_transports() {
    for wire in [Wire::Grpc, Wire::Rest] {
        let lab = Scripted::start(wire).await;
        let nodes = [&*lab.nodes[0] as &dyn HtlcNode, &*lab.nodes[1]];
        super::books::open_legs_are_found_without_a_journal(nodes).await;
    }
}

#[tokio::test]
async fn a_second_agent_beside_one_lnd_is_noticed_and_a_crashed_one_forgotten() {
    let fake = Fake::start(pair(&Sample::default())[0].clone()).await;
    let agents = [(); 3].map(|()| node(&fake, Wire::Grpc));
    super::books::a_node_takes_one_agent([&*agents[0], &*agents[1], &*agents[2]]).await;
}
