//! Circular payments on a scripted Core Lightning with the real holding programs inside.

use crate::rebalance;
use debal_hold::Program;
use debal_lightning::node::permission::{Task, create_rune};
use debal_rebalance::engine::Outcome;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::cln::ClnPayer;
use debal_rebalance::engine::pay::{Order, PayOptions, pay};
use debal_rebalance::engine::payer::Preimage;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_tests::cln_fake::{
    BETWEEN, Fake, Fault, Network, OWN_KEY, OpenChannel, PEERS, Plugin, chan_id, circle,
};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A holding program as lightningd runs it.
struct Held(Program);

impl Plugin for Held {
    fn handle(&mut self, message: &Value) -> Vec<Value> {
        self.0.handle(message).unwrap()
    }
}

fn programs(directory: &Path) -> Vec<(String, Box<dyn Plugin>)> {
    let start = |number: u8| {
        let mut program = Held(Program::new(number));
        let configuration = json!({"lightning-dir": directory});
        let params = json!({"options": {}, "configuration": configuration});
        program.handle(&json!({"id": 0, "method": "init", "params": params}));
        (format!("debal-hold-{number}"), Box::new(program) as Box<dyn Plugin>)
    };
    [1, 2].map(start).into()
}

pub(crate) struct Lab {
    network: Network,
    pub(crate) fake: Fake,
}

impl Lab {
    pub(crate) fn start(holds: bool) -> Self {
        let network = Network::default();
        let fake = Fake::start_in(&network, circle());
        if holds {
            let directory: PathBuf = fake.directory().to_owned();
            network.install(OWN_KEY, move || programs(&directory));
        }
        Self { network, fake }
    }

    /// Our balance in each channel, in sat.
    pub(crate) fn balances(&self) -> Vec<u64> {
        self.fake
            .with(|node| node.channels.iter().map(|channel| channel.to_us_msat / 1_000).collect())
    }

    pub(crate) async fn half(&self, terms: &Terms) -> Result<Report, String> {
        let payer = ClnPayer::new(self.fake.socket());
        let ask = NamedRequest {
            from: vec![],
            to: vec![],
            avoid: vec![],
            aim: RequestedAmount::Share(50),
            max_ppm: 300,
        };
        let done = rebalance(&payer, &ask, terms, &mut |_, _, _| {}).await;
        done.map_err(|failure| failure.message)
    }
}

#[tokio::test]
async fn a_circular_payment_uses_explicit_channels_and_settles() {
    let lab = Lab::start(true);
    let state = tempfile::tempdir().unwrap();
    let terms = Terms { state: Some(state.path().to_owned()), ..Terms::default() };
    let done = lab.half(&terms).await.unwrap();
    assert_eq!((done.moved_sat, done.ppm), (900_000, 200), "{done:?}");
    assert!(lab.balances()[0] < 1_000_000 && lab.balances()[1] == 1_000_000, "{done:?}");
    assert_eq!(done.payments[0].channels, ["800000x101x1", BETWEEN, "800000x102x1"]);
}

#[tokio::test]
async fn an_altered_htlc_is_never_settled() {
    let changes: [fn(&mut Value); 5] = [
        |params| params["htlc"]["payment_hash"] = "11".repeat(32).into(),
        |params| params["onion"]["payment_secret"] = "22".repeat(32).into(),
        |params| params["htlc"]["amount_msat"] = 899_999_999_u64.into(),
        |params| params["htlc"]["short_channel_id"] = "800000x101x1".into(),
        |params| params["htlc"]["cltv_expiry"] = 850_030.into(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let lab = Lab::start(true);
        lab.network.tamper(change);
        let before = lab.balances();
        let done = lab.half(&Terms::default()).await.unwrap();
        assert!(done.moved_sat == 0 && done.htlcs > 0, "{number}: {done:?}");
        assert_eq!(lab.balances(), before, "{number}");
    }
}

#[tokio::test]
async fn a_failure_at_a_low_balance_leads_to_a_smaller_amount() {
    let lab = Lab::start(true);
    lab.fake.with(|node| node.thin.insert(BETWEEN.to_owned(), 400_000_000));
    let done = lab.half(&Terms::default()).await.unwrap();
    assert_eq!(done.payments[0].outcome, "insufficient liquidity from SHOP to HUB");
    assert!(done.moved_sat > 400_000, "in several payments: {done:?}");
    let failed = done.payments.iter().filter(|payment| payment.outcome != "paid").count();
    assert_eq!(lab.fake.calls().iter().filter(|call| *call == "delpay").count(), failed);
}

#[tokio::test]
async fn the_first_payment_fits_what_askrene_knows_if_the_node_shows_it() {
    let first_outcome = async |permitted: bool| {
        let lab = Lab::start(true);
        lab.fake.with(|node| node.thin.insert(BETWEEN.to_owned(), 400_000_000));
        let direction = format!("{BETWEEN}/{}", u8::from(PEERS[0] > PEERS[1]));
        let now_s = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        lab.fake.add_layer(json!({"layer": "xpay", "constraints": [
            {"short_channel_id_dir": direction, "timestamp": now_s, "minimum_msat": 390_000_000},
            {"short_channel_id_dir": direction, "timestamp": now_s, "maximum_msat": 400_000_000},
            {"short_channel_id_dir": "nonsense/2", "timestamp": now_s, "maximum_msat": 0},
        ]}));
        if !permitted {
            lab.fake.fail("askrene-listlayers", 1, Fault::Refuse(-32601, "Unknown command"));
        }
        lab.half(&Terms::default()).await.unwrap().payments[0].outcome.clone()
    };
    assert_eq!(first_outcome(true).await, "paid");
    assert_eq!(first_outcome(false).await, "insufficient liquidity from SHOP to HUB");
}

#[tokio::test]
async fn the_rune_for_rebalancing_allows_every_call_of_a_run() {
    let lab = Lab::start(true);
    lab.fake.with(|node| node.thin.insert(BETWEEN.to_owned(), 400_000_000));
    lab.half(&Terms::default()).await.unwrap();
    assert!(lab.fake.count("delpay") > 0 && lab.fake.count("debal2-claim") > 0);
    let rune = create_rune(&[Task::Observe, Task::Settle]);
    for call in lab.fake.calls() {
        assert!(rune.contains(&format!("\"method={call}\"")), "{call}");
    }
}

#[tokio::test]
async fn a_fee_that_gossip_has_not_delivered_is_read_from_the_failure() {
    let lab = Lab::start(true);
    lab.network.set_unannounced_fee(BETWEEN, PEERS[0], 150);
    let done = lab.half(&Terms::default()).await.unwrap();
    assert_eq!(done.payments[0].outcome, "outdated channel policy from SHOP to HUB");
    assert_eq!((done.moved_sat, done.ppm), (900_000, 250), "{done:?}");
}

#[tokio::test]
async fn a_failure_without_the_new_policy_is_reported_as_an_outdated_policy() {
    for (channel, sender) in [(BETWEEN, PEERS[0]), ("800000x102x1", PEERS[1])] {
        let lab = Lab::start(true);
        lab.network.set_unannounced_fee(channel, sender, 150);
        lab.network.omit_raw_message();
        let done = lab.half(&Terms::default()).await.unwrap();
        let reason = done.channels.iter().find_map(|row| row.reason.as_ref()).unwrap();
        assert_eq!((done.htlcs, reason.code), (1, "outdated_policy"), "{done:?}");
    }
}

#[tokio::test]
async fn an_undecryptable_failure_is_not_blamed_on_the_source() {
    let lab = Lab::start(true);
    lab.fake.fail("sendpay", 1, Fault::Refuse(202, "Malformed error reply"));

    let done = lab.half(&Terms::default()).await.unwrap();
    let reason = done.channels.iter().find_map(|row| row.reason.as_ref()).unwrap();
    assert_eq!((done.htlcs, reason.code), (1, "unreadable"), "{done:?}");
}

/// Pays 100,000 sat around the circle, with `discount_msat` less fee for the first peer than the
/// graph shows.
pub(crate) async fn pay_around(lab: &Lab, channels: &[u64], discount_msat: u64) -> Outcome {
    let payer = ClnPayer::new(lab.fake.socket());
    let info = payer.info().await.unwrap();
    let graph = RoutingGraph::new(info.key, &payer.graph().await.unwrap().edges);
    let first = graph.leaving(chan_id(0), graph.me()).unwrap();
    let between =
        graph.leaving((700_000 << 40) | (1 << 16) | 1, graph.arc(first).unwrap().to).unwrap();
    let last = graph.leaving(chan_id(1), graph.arc(between).unwrap().to).unwrap();
    let msat = 100_000_000;
    let mut hops = graph.price(&[first, between, last], msat, 40, false).unwrap();
    hops[0].amount_msat -= discount_msat;
    let preimage = Preimage::draw().unwrap();
    let order = Order { preimage, hops, msat, channels: channels.to_vec(), height: info.height };
    pay(&payer, &order, &PayOptions::default()).await.into()
}

#[tokio::test]
async fn a_payment_may_return_over_a_parallel_channel_if_its_order_lists_it() {
    let lab = Lab::start(true);
    lab.fake.with(|node| {
        let parallel = OpenChannel { scid: "800000x103x1".into(), ..node.channels[1].clone() };
        node.channels.push(parallel);
    });
    lab.network.forward_over("800000x102x1", "800000x103x1");
    let refused = pay_around(&lab, &[chan_id(1)], 0).await;
    assert!(matches!(refused, Outcome::Failed { at: 3, .. }), "{refused:?}");
    assert_eq!(pay_around(&lab, &[chan_id(1), chan_id(2)], 0).await, Outcome::Paid(chan_id(2)));
    assert_eq!(lab.balances()[1..], [100_000, 200_000]);

    // A named channel stays exact, and is given up only after ten arrivals on the other.
    let to = vec!["800000x102x1".to_owned()];
    let ask = NamedRequest {
        from: vec![],
        to,
        avoid: vec![],
        aim: RequestedAmount::Amount(100_000),
        max_ppm: 300,
    };
    let payer = ClnPayer::new(lab.fake.socket());
    let done = rebalance(&payer, &ask, &Terms::default(), &mut |_, _, _| {}).await.unwrap();
    assert_eq!((done.moved_sat, done.htlcs), (0, 10), "{done:?}");
}

#[tokio::test]
async fn an_inbound_discount_applies_although_the_graph_does_not_show_it() {
    let lab = Lab::start(true);
    let underpaid = pay_around(&lab, &[chan_id(1)], 5_000).await;
    assert!(matches!(underpaid, Outcome::Failed { at: 1, .. }), "{underpaid:?}");
    lab.network.set_inbound_fee("800000x101x1", PEERS[0], -50);
    assert_eq!(pay_around(&lab, &[chan_id(1)], 5_000).await, Outcome::Paid(chan_id(1)));
}

#[tokio::test]
async fn a_spliced_channel_is_rebalanced_under_its_new_id() {
    let lab = Lab::start(true);
    lab.fake.with(|node| node.splice(1, "849990x7x0"));
    let done = lab.half(&Terms::default()).await.unwrap();
    assert_eq!(done.moved_sat, 900_000, "{done:?}");
    assert!(done.payments.iter().all(|payment| payment.channels[2] == "849990x7x0"), "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_holding_programs_nothing_is_paid_and_the_command_says_why() {
    let lab = Lab::start(false);
    let socket = lab.fake.socket().display().to_string();
    let run = |more: &[&str]| {
        let words = ["--to-half", "--max-ppm", "300", "--cln-rpc", &socket];
        let words: Vec<String> = words.iter().chain(more).map(|word| (*word).to_owned()).collect();
        tokio::task::spawn_blocking(move || crate::run_command(false, &words))
    };
    let state = tempfile::tempdir().unwrap();
    let place = state.path().display().to_string();
    let (code, said) = run(&["--state-dir", &place]).await.unwrap();
    assert_eq!(code, 1, "{said}");
    for words in ["incoming channel", "debal-hold-1", "docs/guide/node.md", "--dry-run"] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(!lab.fake.calls().iter().any(|call| call == "sendpay"));
    assert_eq!(run(&["--dry-run", "--state-dir", &place]).await.unwrap().0, 0);
}

#[tokio::test]
async fn the_last_hop_expires_no_sooner_than_the_cltv_delta_of_the_node() {
    for (cltv_delta, blocks) in [(34, 40), (144, 144)] {
        let lab = Lab::start(true);
        lab.fake.with(|node| node.cltv_delta = cltv_delta);
        let (seen, expiries) = std::sync::mpsc::channel();
        lab.network.tamper(move |params| seen.send(params["htlc"]["cltv_expiry"].clone()).unwrap());
        assert_eq!(lab.half(&Terms::default()).await.unwrap().moved_sat, 900_000);
        // `sendpay` counts from the next block.
        assert_eq!(expiries.recv().unwrap(), 850_001 + blocks, "cltv-delta={cltv_delta}");
    }
}

#[tokio::test]
async fn nothing_is_paid_while_the_node_is_behind_the_chain() {
    let lab = Lab::start(true);
    lab.fake.with(|node| node.synced = false);
    assert!(lab.half(&Terms::default()).await.unwrap_err().contains("not synced"));
    assert!(!lab.fake.calls().iter().any(|call| call == "sendpay"));
}

impl Lab {
    fn refuse(&self, method: &'static str, times: u32) {
        (1..=times).for_each(|nth| self.fake.fail(method, nth, Fault::Refuse(-1, "locked")));
    }

    fn has_pending_htlc(&self) -> bool {
        self.fake.with(|node| node.channels.iter().any(|channel| !channel.htlcs.is_empty()))
    }
}

#[tokio::test]
async fn a_claim_that_either_plugin_refuses_once_is_repeated() {
    for method in ["debal1-claim", "debal2-claim"] {
        let lab = Lab::start(true);
        lab.refuse(method, 1);
        assert_eq!(pay_around(&lab, &[chan_id(1)], 0).await, Outcome::Paid(chan_id(1)));
        assert_eq!((lab.balances()[1], lab.has_pending_htlc()), (200_000, false), "{method}");
    }
}

#[tokio::test]
async fn a_payment_that_the_holder_never_settles_is_failed_back_with_its_error() {
    let lab = Lab::start(true);
    let before = lab.balances();
    lab.refuse("debal1-claim", 100);

    let outcome = pay_around(&lab, &[chan_id(1)], 0).await;
    assert!(matches!(&outcome, Outcome::NotSent(why) if why.contains("locked")), "{outcome:?}");
    assert_eq!((lab.balances(), lab.has_pending_htlc()), (before, false));
}

#[tokio::test]
async fn a_refused_query_of_a_plugin_is_not_taken_for_its_absence() {
    let lab = Lab::start(true);
    lab.refuse("debal2-leg", 1);
    let message = lab.half(&Terms::default()).await.unwrap_err();
    assert!(message.contains("locked") && !message.contains("needs the hold"), "{message}");
}
