//! Whole runs on simulated networks, in virtual time: what they reach beside the optimum, and that
//! neither thieves nor crashes cost anything.

mod limits;
mod prices;
mod reasons;
mod reports;

use crate::{rebalance, rebalance_at};
use async_trait::async_trait;
use debal_rebalance::engine::ChannelId;
use debal_rebalance::engine::node::{
    Arrival, ChannelAliases, HopResult, Info, LocalChannel, OpenHtlc, Payment, PaymentStatus,
    PublicGraph, SendResult,
};
use debal_rebalance::engine::payer::{
    HoldRequest, Payer, PaymentHash, PaymentSecret, Preimage, Result,
};
use debal_rebalance::engine::simulated::{Best, Network, SimulatedChannel, best, read};
use debal_rebalance::search::graph::Edge;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::session::FeeAllowance;
use debal_rebalance::search::targets::{Aim, NamedRequest};
use debal_rebalance::{Options, Stop};
use debal_rebalance::{engine, search};
use debal_types::NodeKey;
use std::path::Path;
use std::time::Duration;

fn networks() -> Vec<(String, Network)> {
    let text = include_str!("../../networks.txt");
    read(text).into_iter().map(|(name, lines)| (name, Network::new(&lines))).collect()
}

fn first() -> Network {
    networks().swap_remove(0).1
}

fn half(max_ppm: u64) -> NamedRequest {
    NamedRequest { from: vec![], to: vec![], avoid: vec![], aim: Aim::Share(50), max_ppm }
}

async fn run(node: &dyn Payer, ask: &NamedRequest, terms: &Terms) -> Report {
    rebalance(node, ask, terms, &mut |_, _, _| {}).await.unwrap()
}

async fn run_with(node: &dyn Payer, ask: &NamedRequest, options: &Options) -> Report {
    rebalance_at(node, ask, &Terms::default(), options, 1, &mut |_, _, _| {}).await.unwrap()
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// The id of the network's channel on this line, from 0.
fn channel_id(line: u64) -> u64 {
    (101 + line) << 40 | 1 << 16
}

fn moved_to(report: &Report, name: &str) -> u64 {
    report.channels.iter().find(|row| row.name == name).map_or(0, |row| row.moved_sat)
}

fn at(state: &Path) -> Terms {
    Terms { state: Some(state.to_owned()), ..Terms::default() }
}

/// The balances of this node's channels, in sat.
async fn balances(network: &Network) -> Vec<u64> {
    network.channels().await.unwrap().iter().map(|channel| channel.local_sat).collect()
}

/// The optimum of [`half`].
async fn optimum(network: &Network, max_ppm: u64) -> Best {
    let channels = network.channels().await.unwrap();
    let map = network.map();
    let ends = |pays: bool| -> Vec<(u32, u64)> {
        let of = channels.iter().filter(|one| pays == (one.local_sat * 2 > one.capacity_sat));
        let end = |one: &LocalChannel| {
            let out = map.leaving(one.id, map.me()).unwrap();
            (if pays { out } else { out ^ 1 }, (one.capacity_sat / 2).abs_diff(one.local_sat))
        };
        of.map(end).collect()
    };
    best(network, &ends(true), &ends(false), max_ppm)
}

#[tokio::test(start_paused = true)]
async fn one_command_comes_near_the_optimum_that_knows_every_balance() {
    let mut reached = 0.0;
    let mut possible = 0.0;
    let mut htlcs = 0;
    for (name, network) in networks() {
        let most = optimum(&network, 1_000).await;
        let done = run(&network, &half(1_000), &Terms::default()).await;
        assert!(done.ppm <= 1_000 && done.took_ms < 15_000, "{name}: {done:?}");
        for one in done.payments.iter().filter(|one| one.outcome == "paid" && one.sat < 50_000) {
            let row = done.channels.iter().find(|row| Some(&row.channel) == one.channels.last());
            assert_eq!(row.unwrap().moved_sat, row.unwrap().wished_sat, "{name}: {one:?}");
        }
        let shown = debal_rebalance::output::report(&done);
        assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
        reached += done.moved_sat as f64;
        possible += most.sat;
        htlcs += done.htlcs;
    }
    // Measured: see docs/dev/benchmarks/b7.md. The figures here are what no change may fall below.
    assert!(reached > 0.93 * possible, "{reached} of {possible} sat");
    assert!(htlcs as f64 * 1e6 < 6.5 * reached, "{htlcs} HTLCs for {reached} sat");
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_sends_nothing_and_says_what_would_be_done() {
    let network = first();
    let before = balances(&network).await;
    let plan = run(&network, &half(300), &Terms { dry_run: true, ..Terms::default() }).await;
    assert!(plan.dry_run && plan.moved_sat > 1_000_000, "{plan:?}");
    assert_eq!((network.attempts(), balances(&network).await), (0, before));
}

#[tokio::test(start_paused = true)]
async fn who_is_excepted_on_one_side_still_serves_on_the_other() {
    let network = first();
    let terms = Terms { dry_run: true, ..Terms::default() };
    let all = run(&network, &half(300), &terms).await;
    let ends = |plan: &Report, role: &str| -> Vec<String> {
        let rows = plan.channels.iter().filter(|row| row.role == role);
        rows.map(|row| row.channel.clone()).collect()
    };
    let pays = ends(&all, "pays")[0].clone();
    let paid = ends(&all, "is paid")[0].clone();
    let ask = NamedRequest { from: vec![format!("!{pays}"), format!("!{paid}")], ..half(300) };
    let less = run(&network, &ask, &terms).await;
    assert!(!ends(&less, "pays").contains(&pays), "{less:?}");
    assert_eq!(ends(&less, "is paid"), ends(&all, "is paid"));
}

#[tokio::test(start_paused = true)]
async fn a_budget_is_never_exceeded_and_the_reason_says_so() {
    let state = tempfile::tempdir().unwrap();
    let budget = |run_msat, day_msat| Terms {
        budget: FeeAllowance { run_msat, day_msat },
        ..at(state.path())
    };
    let network = first();
    let done = run(&network, &half(1_000), &budget(Some(500_000), None)).await;
    assert!((1..=500_000).contains(&done.fee_msat), "{}", done.fee_msat);
    let codes: Vec<_> = done.channels.iter().filter_map(|row| row.reason.as_ref()).collect();
    assert!(codes.iter().any(|reason| reason.code == "budget"), "{codes:?}");
    // The day's budget counts what the run before has paid.
    let planned = Terms { dry_run: true, ..budget(None, Some(600_000)) };
    let plan = run(&network, &half(1_000), &planned).await;
    assert!(done.fee_msat + plan.fee_msat <= 600_000, "{} {}", done.fee_msat, plan.fee_msat);
    let more = run(&network, &half(1_000), &budget(None, Some(600_000))).await;
    assert!(done.fee_msat + more.fee_msat <= 600_000, "{} {}", done.fee_msat, more.fee_msat);
}

#[tokio::test(start_paused = true)]
async fn named_peers_only_pay_and_are_paid_and_avoided_ones_are_not_on_the_way() {
    let network = first();
    let aim = Aim::Amount(400_000);
    let ask = NamedRequest {
        from: words("gus"),
        to: words("fay"),
        avoid: words("kim"),
        aim,
        max_ppm: 2_000,
    };
    let done = run(&network, &ask, &Terms::default()).await;
    assert_eq!((done.wished_sat, done.moved_sat), (400_000, 400_000), "{done:?}");
    for one in &done.payments {
        assert_eq!(one.via.first().unwrap(), "gus");
        assert_eq!(one.via.last().unwrap(), "fay");
        assert!(!one.via.contains(&"kim".to_owned()));
    }
    let nobody = NamedRequest { from: words("bob"), ..half(300) };
    let refused = rebalance(&network, &nobody, &Terms::default(), &mut |_, _, _| {}).await;
    assert_eq!(refused.unwrap_err().code, 3);
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_is_too_low_is_answered_with_the_one_that_is_needed() {
    let network = first();
    let ask = NamedRequest { to: vec!["eve".to_owned()], ..half(10) };
    let done = run(&network, &ask, &Terms::default()).await;
    let reason = done.channels.iter().find_map(|row| row.reason.clone()).unwrap();
    let needs = reason.needs_ppm.unwrap();
    assert!(reason.text.contains(&format!("needs {needs} ppm, you allow 10")), "{reason:?}");
    let ask = NamedRequest { to: vec!["eve".to_owned()], ..half(needs) };
    let done = run(&network, &ask, &Terms::default()).await;
    assert!(done.htlcs > 0, "{done:?}");
}

/// From a large, full channel with `hub` back by so many empty ones; the hub asks a fixed fee.
fn star(peers: usize, base_msat: u64) -> Vec<SimulatedChannel> {
    let mut text = "network star\nme hub 90000000 89000000 0 0 0 0 0 0\n".to_owned();
    for peer in 0..peers {
        text += &format!("hub p{peer} 500000 480000 {base_msat} 100 0 0 0 0\n");
        text += &format!("me p{peer} 800000 20000 0 0 0 0 {peer} 0\n");
    }
    read(&text).swap_remove(0).1
}

#[tokio::test(start_paused = true)]
async fn every_one_of_many_drained_channels_has_its_turn() {
    let done = run(&Network::new(&star(20, 0)), &half(300), &Terms::default()).await;
    assert!(done.channels.iter().all(|row| row.moved_sat > 330_000), "{:?}", done.channels);
}

#[tokio::test(start_paused = true)]
async fn a_way_with_a_fixed_fee_is_used_at_amounts_that_pay_for_it() {
    let done = run(&Network::new(&star(1, 60_000)), &half(300), &Terms::default()).await;
    assert!(done.moved_sat >= 300_000 && done.ppm <= 300, "{done:?}");
}

#[tokio::test(start_paused = true)]
async fn a_small_amount_that_is_asked_for_is_moved() {
    let ask = NamedRequest { aim: Aim::Amount(500), ..half(300) };
    assert_eq!(run(&Network::new(&star(1, 0)), &ask, &Terms::default()).await.moved_sat, 500);
}

#[tokio::test(start_paused = true)]
async fn no_htlc_is_locked_for_much_more_than_a_week() {
    for (delta, sent) in [(968, true), (969, false)] {
        let mut lines = star(1, 0);
        lines[1].policies[0].delta = delta;
        let done = run(&Network::new(&lines), &half(300), &Terms::default()).await;
        assert_eq!(done.htlcs > 0, sent, "{delta} blocks and the last peer's 40");
    }
}

/// A change that a hop, or our own node, makes to an arriving HTLC.
type Change = fn(&mut Arrival);

/// A network in which something goes wrong.
struct Wrong {
    network: Network,
    arrives: Change,
    /// Never answers when a payment is to be taken: the moment of a crash.
    dies: bool,
    /// An HTLC that is in every channel of ours.
    hangs: Option<OpenHtlc>,
    /// HTLCs that end in this channel are delayed on the way for this long.
    slow: Option<(u64, Duration)>,
}

impl Wrong {
    fn new(arrives: Change) -> Self {
        Self { network: first(), arrives, dies: false, hangs: None, slow: None }
    }
}

#[async_trait]
impl Payer for Wrong {
    async fn ready(&self) -> Result<()> {
        Ok(())
    }
    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }
    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }
    async fn edges(&self, _: &[NodeKey], _: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        Ok(None)
    }
    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }
    fn is_graph_syncing(&self) -> bool {
        false
    }
    fn sees_inbound_fees(&self) -> bool {
        true
    }
    fn htlc_commit_fee_sat(&self, _: ChannelId) -> u64 {
        0
    }
    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
    async fn info(&self) -> Result<Info> {
        self.network.info().await
    }
    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let mut channels = self.network.channels().await?;
        channels.iter_mut().for_each(|channel| channel.htlcs.extend(self.hangs));
        Ok(channels)
    }
    async fn graph(&self) -> Result<PublicGraph> {
        self.network.graph().await
    }
    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        self.network.hold(request).await
    }
    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        let last = payment.hops.last().unwrap().id;
        let delay = self.slow.filter(|(channel, _)| *channel == last).unwrap_or_default().1;
        let network = self.network.clone();
        let payment = payment.clone();
        let sent = tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            network.send(&payment).await
        });
        sent.await.unwrap()
    }
    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival> {
        let mut arrival = self.network.arrival(hash).await?;
        (self.arrives)(&mut arrival);
        Ok(arrival)
    }
    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        if self.dies {
            std::future::pending::<()>().await;
        }
        self.network.settle(preimage).await
    }
    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        self.network.cancel(hash).await
    }
    async fn status(&self, hash: PaymentHash) -> Result<PaymentStatus> {
        self.network.status(hash).await
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_taken_that_differs_from_what_was_sent() {
    let changes: [Change; 5] = [
        |arrival| arrival.hash[0] ^= 1,
        |arrival| arrival.secret[0] ^= 1,
        |arrival| arrival.msat -= 1,
        |arrival| arrival.channel += 1,
        |arrival| arrival.expiry -= 30,
    ];
    for change in changes {
        let node = Wrong::new(change);
        let before = balances(&node.network).await;
        let done = run(&node, &half(300), &Terms::default()).await;
        assert!(done.moved_sat == 0 && (1..=4).contains(&done.htlcs), "one for each: {done:?}");
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(balances(&node.network).await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_crash_leaves_open_is_ended_by_the_next_run() {
    let state = tempfile::tempdir().unwrap();
    let mut node = Wrong { dies: true, ..Wrong::new(|_| {}) };
    let before = balances(&node.network).await;
    let terms = at(state.path());
    let cut = tokio::time::timeout(Duration::from_secs(3), run(&node, &half(300), &terms)).await;
    assert!(cut.is_err());
    assert_ne!(balances(&node.network).await, before, "an HTLC is held");
    node.dies = false;
    let nothing = NamedRequest { avoid: vec!["me".to_owned()], ..half(300) };
    let done = run(&node, &nothing, &terms).await;
    assert_eq!((done.ended_before, done.htlcs), (1, 0), "{done:?}");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(balances(&node.network).await, before);
}

#[tokio::test(start_paused = true)]
async fn no_htlc_joins_one_that_hangs() {
    let state = tempfile::tempdir().unwrap();
    let open = OpenHtlc { incoming: false, sat: 7, expiry: 820 };
    let node = Wrong { hangs: Some(open), ..Wrong::new(|_| {}) };
    let plan = Terms { dry_run: true, ..at(state.path()) };
    assert!(run(&node, &half(300), &plan).await.moved_sat > 0, "it may just have come");
    let learned = "{\"bounds\":[],\"seen\":[CHANNELS]}";
    let since_s = 1;
    let seen = node.network.channels().await.unwrap();
    let seen = seen.iter().map(|channel| {
        let id = channel.id;
        format!("{{\"channel\":{id},\"sat\":7,\"expiry\":820,\"since_s\":{since_s}}}")
    });
    let text = learned.replace("CHANNELS", &seen.collect::<Vec<_>>().join(","));
    let key = node.info().await.unwrap().key;
    let short = format!("{:.16}", key.to_string());
    let place = state.path().join("rebalance").join(short);
    std::fs::create_dir_all(&place).unwrap();
    std::fs::write(place.join("learned.json"), text).unwrap();
    let done = run(&node, &half(300), &at(state.path())).await;
    assert_eq!((done.htlcs, done.moved_sat), (0, 0));
    let reason = done.channels.iter().find_map(|row| row.reason.clone()).unwrap();
    assert_eq!(reason.code, "hangs");
}

#[tokio::test(start_paused = true)]
async fn one_stuck_hop_does_not_end_the_run() {
    let slow = Some((channel_id(2), Duration::from_secs(3_600)));
    let node = Wrong { network: Network::new(&star(3, 0)), slow, ..Wrong::new(|_| {}) };
    let done = run(&node, &half(300), &Terms::default()).await;
    assert!(moved_to(&done, "p1") > 330_000 && moved_to(&done, "p2") > 330_000, "{done:?}");
    let stuck = done.channels.iter().find(|row| row.name == "p0").unwrap();
    assert_eq!(stuck.reason.as_ref().unwrap().code, "hangs");
    assert_eq!(done.payments.iter().filter(|one| one.outcome.starts_with("stuck")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_run_ends_within_seconds_and_leaves_nothing_held() {
    // The HTLC arrives just after the stop, or long after the run has ended.
    for (delay_s, paid) in [(2, true), (30, false)] {
        let slow = Some((channel_id(2), Duration::from_secs(delay_s)));
        let node = Wrong { network: Network::new(&star(1, 0)), slow, ..Wrong::new(|_| {}) };
        let before: u64 = balances(&node.network).await.iter().sum();
        let stop = Stop::new();
        let options = Options { stop: Some(stop.clone()), ..Options::default() };
        let request = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            stop.request();
        };
        let ask = half(300);
        let (done, ()) = tokio::join!(run_with(&node, &ask, &options), request);
        assert!(
            done.htlcs == 1 && done.took_ms < 6_000 && (done.moved_sat > 0) == paid,
            "{done:?}"
        );
        tokio::time::sleep(Duration::from_secs(60)).await;
        let after: u64 = balances(&node.network).await.iter().sum();
        assert!(before - after <= done.fee_msat.div_ceil(1_000), "{before} {after}");
    }
}

/// Serves the node's own graph, and counts the payments that it learns of.
#[derive(Default)]
struct CountingSource(std::sync::atomic::AtomicUsize);

#[async_trait]
impl search::GraphSource for CountingSource {
    async fn graph(&self, node: &dyn engine::Payer, _: u64) -> engine::payer::Result<PublicGraph> {
        node.graph().await
    }

    fn note_result(&self, _: &[search::graph::Hop], _: &engine::Resolution) {
        self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn the_source_of_the_graph_learns_the_result_of_every_payment() {
    let network = first();
    let channels = network.channels().await.unwrap();
    let target = channels.iter().min_by_key(|channel| channel.local_sat).unwrap().id;
    let sources = channels.iter().map(|channel| channel.id).filter(|id| *id != target).collect();
    let request = debal_rebalance::Request::new(sources, target, 500_000, 5_000);

    let source = CountingSource::default();
    let node = search::RunNode::new(&network).with_graph(&source);
    let result = search::run::execute(node, &request, &Terms::default(), &Options::default(), 0)
        .await
        .unwrap();

    assert!(!result.attempts.is_empty());
    assert_eq!(source.0.into_inner(), result.attempts.len());
}
