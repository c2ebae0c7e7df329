//! Core Lightning: two scripted nodes, each with the two real holding programs inside.

use async_trait::async_trait;
use debal_cln::Limits;
use debal_cln_fake::{Door, Fake, Fault, Network, Plugin, chan_id, pair};
use debal_hold::Program;
use debal_htlc::conformance::Lab;
use debal_htlc::{Error, Hold, HtlcNode, Incoming, Outgoing, PayPeer};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Msat, Secret};
use debal_settle::ClnNode;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A holding program as lightningd runs it.
struct Held(Program);

impl Plugin for Held {
    fn handle(&mut self, message: &Value) -> Vec<Value> {
        self.0.handle(message).unwrap()
    }
}

/// The programs numbered `numbers`, started on the files of this directory.
fn programs(directory: &Path, numbers: &[u8]) -> Vec<(String, Box<dyn Plugin>)> {
    let start = |number: &u8| {
        let mut program = Held(Program::new(*number));
        let configuration = json!({"lightning-dir": directory});
        let params = json!({"options": {}, "configuration": configuration});
        program.handle(&json!({"id": 0, "method": "init", "params": params}));
        (format!("debal-hold-{number}"), Box::new(program) as Box<dyn Plugin>)
    };
    numbers.iter().map(start).collect()
}

struct Scripted {
    network: Network,
    fakes: [Fake; 2],
    keys: [String; 2],
    nodes: [Arc<ClnNode>; 2],
}

impl Scripted {
    fn start(numbers: &'static [u8]) -> Self {
        let network = Network::default();
        let nodes = pair();
        let keys = nodes.clone().map(|node| node.key);
        let fakes = nodes.map(|node| Fake::start_in(&network, node));
        for (fake, key) in fakes.iter().zip(&keys) {
            let directory: PathBuf = fake.directory().to_owned();
            network.install(key, move || programs(&directory, numbers));
        }
        let nodes = [0, 1].map(|at: usize| node(&fakes[at]));
        Self { network, fakes, keys, nodes }
    }

    /// A leg from node 0 to node 1 over the first channel, held.
    async fn held(&self) -> (Secret, PayPeer) {
        let secret = Secret::new([3; 32]);
        let (hash, channel) = (secret.lock_hash(), ChannelId(chan_id(0)));
        let (amount_msat, expiry) = (Msat(5_000_000), Height(850_080));
        let hold = Hold { hash, channel, amount_msat, expiry };
        let payment_secret = self.nodes[1].hold(hold).await.unwrap();
        let peer = self.nodes[1].info().await.unwrap().key;
        let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
        self.nodes[0].pay_peer(pay.clone()).await.unwrap();
        (secret, pay)
    }
}

fn node(fake: &Fake) -> Arc<ClnNode> {
    Arc::new(ClnNode::new(fake.socket(), Limits::default()))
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
        self.fakes[node].door(Door::Stale);
        self.network.restart(&self.keys[node]);
        self.fakes[node].door(Door::Open);
        true
    }
}

#[tokio::test]
async fn core_lightning_keeps_the_rules_of_the_port() {
    super::conforms(&Scripted::start(&[1, 2])).await;
}

#[tokio::test]
async fn a_leg_outlives_the_program_that_holds_it() {
    for loses_its_file in [false, true] {
        let lab = Scripted::start(&[1, 2]);
        let (secret, pay) = lab.held().await;
        // The second program takes it over; lightningd ends and starts again.
        lab.network.kill_plugin(&lab.keys[1], 0);
        assert_eq!(lab.nodes[0].state(pay.hash).await.unwrap().outgoing, Outgoing::InFlight);
        if loses_its_file {
            let file = lab.fakes[1].directory().join("debal-hold-1.json");
            std::fs::remove_file(file).unwrap();
        }
        lab.restart(1).await;
        let state = lab.nodes[1].state(pay.hash).await.unwrap().incoming;
        assert!(matches!(state, Incoming::Held { .. }), "{state:?}");
        lab.nodes[1].claim(&secret).await.unwrap();
        let paid = Outgoing::Paid { secret };
        assert_eq!(lab.nodes[0].state(pay.hash).await.unwrap().outgoing, paid);
    }
}

#[tokio::test]
async fn an_agent_that_is_away_too_long_loses_nothing() {
    let lab = Scripted::start(&[1, 2]);
    let (secret, pay) = lab.held().await;
    // Node 1 passes it on over the second channel, and node 0 claims that.
    let (hash, channel) = (pay.hash, ChannelId(chan_id(1)));
    let (amount_msat, expiry) = (pay.amount_msat, Height(850_070));
    let payment_secret =
        lab.nodes[0].hold(Hold { hash, channel, amount_msat, expiry }).await.unwrap();
    let peer = lab.nodes[0].info().await.unwrap().key;
    let on = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    lab.nodes[1].pay_peer(on).await.unwrap();
    lab.nodes[0].claim(&secret).await.unwrap();
    // No agent claims the first leg; the plugin does it at once.
    assert_eq!(lab.nodes[1].state(hash).await.unwrap().incoming, Incoming::Claimed);
    assert_eq!(lab.nodes[0].state(hash).await.unwrap().outgoing, Outgoing::Paid { secret });
}

#[tokio::test]
async fn without_both_programs_no_leg_is_taken() {
    const NONE: &[u8] = &[];
    const ONE: &[u8] = &[1];
    for (numbers, missing) in [(NONE, "debal-hold-1"), (ONE, "debal-hold-2")] {
        let lab = Scripted::start(numbers);
        let refused = lab.nodes[1].check_holders().await.unwrap_err().to_string();
        assert!(refused.contains(missing) && refused.contains("docs/guide/node.md"), "{refused}");
        let (amount_msat, expiry) = (Msat(5_000_000), Height(850_080));
        let (hash, channel) = (Secret::new([3; 32]).lock_hash(), ChannelId(chan_id(0)));
        let hold = Hold { hash, channel, amount_msat, expiry };
        assert!(matches!(lab.nodes[1].hold(hold).await, Err(Error::Refused(_))));
    }
}

#[tokio::test]
async fn a_lost_answer_is_ambiguous_and_nothing_is_sent_twice() {
    for (fault, left) in [(Fault::CutBefore, false), (Fault::CutAfter, true)] {
        let lab = Scripted::start(&[1, 2]);
        let secret = Secret::new([3; 32]);
        let (hash, channel) = (secret.lock_hash(), ChannelId(chan_id(0)));
        let (amount_msat, expiry) = (Msat(5_000_000), Height(850_080));
        let hold = Hold { hash, channel, amount_msat, expiry };
        let payment_secret = lab.nodes[1].hold(hold).await.unwrap();
        let peer = lab.nodes[1].info().await.unwrap().key;
        let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
        lab.fakes[0].fail("sendpay", 1, fault);
        assert_eq!(lab.nodes[0].pay_peer(pay).await, Err(Error::Ambiguous));
        let state = lab.nodes[0].state(hash).await.unwrap().outgoing;
        assert_eq!(state, if left { Outgoing::InFlight } else { Outgoing::Unknown });
    }
}

#[tokio::test]
async fn a_large_cltv_delta_moves_the_deadline_for_claims() {
    let lab = Scripted::start(&[1, 2]);
    for (cltv_delta, blocks) in [(34, 20), (145, 73)] {
        lab.fakes[0].with(|node| node.cltv_delta = cltv_delta);
        assert_eq!(lab.nodes[0].info().await.unwrap().gives_back_before, blocks);
    }
}
