//! Whole rebalances on simulated networks, in virtual time. The tests compare the result with the
//! optimum, and check that altered HTLCs, stuck payments and crashes lose no funds.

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
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_rebalance::{Options, Stop};
use debal_rebalance::{engine, search};
use debal_types::NodeKey;
use std::path::Path;
use std::time::Duration;

fn networks() -> Vec<(String, Network)> {
    let text = include_str!("../../networks.txt");
    read(text).into_iter().map(|(name, channels)| (name, Network::new(&channels))).collect()
}

fn first_network() -> Network {
    networks().swap_remove(0).1
}

fn to_half(max_ppm: u64) -> NamedRequest {
    NamedRequest {
        from: vec![],
        to: vec![],
        avoid: vec![],
        aim: RequestedAmount::Share(50),
        max_ppm,
    }
}

async fn run(node: &dyn Payer, request: &NamedRequest, terms: &Terms) -> Report {
    rebalance(node, request, terms, &mut |_, _, _| {}).await.unwrap()
}

async fn run_with(node: &dyn Payer, request: &NamedRequest, options: &Options) -> Report {
    rebalance_at(node, request, &Terms::default(), options, 1, &mut |_, _, _| {}).await.unwrap()
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// The id of the channel on this line of the network's description, counted from 0.
fn channel_id(line: u64) -> u64 {
    (101 + line) << 40 | 1 << 16
}

fn moved_to(report: &Report, name: &str) -> u64 {
    report.channels.iter().find(|row| row.name == name).map_or(0, |row| row.moved_sat)
}

fn with_state_directory(state: &Path) -> Terms {
    Terms { state: Some(state.to_owned()), ..Terms::default() }
}

/// The balances of this node's channels, in sat.
async fn balances(network: &Network) -> Vec<u64> {
    network.channels().await.unwrap().iter().map(|channel| channel.local_sat).collect()
}

/// The best possible result of a request to bring every channel to half.
async fn optimum(network: &Network, max_ppm: u64) -> Best {
    let channels = network.channels().await.unwrap();
    let graph = network.routing_graph();
    let ends = |is_source: bool| -> Vec<(u32, u64)> {
        let selected = channels
            .iter()
            .filter(|channel| is_source == (channel.local_sat * 2 > channel.capacity_sat));
        let end = |channel: &LocalChannel| {
            let outgoing = graph.leaving(channel.id, graph.me()).unwrap();
            let arc = if is_source { outgoing } else { outgoing ^ 1 };
            (arc, (channel.capacity_sat / 2).abs_diff(channel.local_sat))
        };
        selected.map(end).collect()
    };
    best(network, &ends(true), &ends(false), max_ppm)
}

#[tokio::test(start_paused = true)]
async fn one_run_comes_close_to_the_optimum_for_known_balances() {
    let mut moved_sat = 0.0;
    let mut possible_sat = 0.0;
    let mut htlcs = 0;
    for (name, network) in networks() {
        let best_possible = optimum(&network, 1_000).await;
        let report = run(&network, &to_half(1_000), &Terms::default()).await;
        assert!(report.ppm <= 1_000 && report.took_ms < 15_000, "{name}: {report:?}");
        for payment in report
            .payments
            .iter()
            .filter(|payment| payment.outcome == "paid" && payment.sat < 50_000)
        {
            let row =
                report.channels.iter().find(|row| Some(&row.channel) == payment.channels.last());
            assert_eq!(row.unwrap().moved_sat, row.unwrap().wished_sat, "{name}: {payment:?}");
        }
        let shown = debal_rebalance::output::report(&report);
        assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
        moved_sat += report.moved_sat as f64;
        possible_sat += best_possible.sat;
        htlcs += report.htlcs;
    }
    // These are bounds against regressions. docs/dev/benchmarks/b7.md has the measured figures.
    assert!(moved_sat > 0.93 * possible_sat, "{moved_sat} of {possible_sat} sat");
    assert!(htlcs as f64 * 1e6 < 6.5 * moved_sat, "{htlcs} HTLCs for {moved_sat} sat");
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_sends_nothing_and_reports_its_plan() {
    let network = first_network();
    let before = balances(&network).await;
    let plan = run(&network, &to_half(300), &Terms { dry_run: true, ..Terms::default() }).await;
    assert!(plan.dry_run && plan.moved_sat > 1_000_000, "{plan:?}");
    assert_eq!((network.attempts(), balances(&network).await), (0, before));
}

#[tokio::test(start_paused = true)]
async fn a_channel_excluded_as_a_source_can_still_be_a_target() {
    let network = first_network();
    let terms = Terms { dry_run: true, ..Terms::default() };
    let all = run(&network, &to_half(300), &terms).await;
    let ends = |plan: &Report, role: &str| -> Vec<String> {
        let rows = plan.channels.iter().filter(|row| row.role == role);
        rows.map(|row| row.channel.clone()).collect()
    };
    let source = ends(&all, "pays")[0].clone();
    let target = ends(&all, "is paid")[0].clone();
    let request =
        NamedRequest { from: vec![format!("!{source}"), format!("!{target}")], ..to_half(300) };
    let excluding = run(&network, &request, &terms).await;
    assert!(!ends(&excluding, "pays").contains(&source), "{excluding:?}");
    assert_eq!(ends(&excluding, "is paid"), ends(&all, "is paid"));
}

#[tokio::test(start_paused = true)]
async fn a_budget_is_never_exceeded_and_the_reason_says_so() {
    let state = tempfile::tempdir().unwrap();
    let budget = |run_msat, day_msat| Terms {
        budget: FeeAllowance { run_msat, day_msat },
        ..with_state_directory(state.path())
    };
    let network = first_network();
    let report = run(&network, &to_half(1_000), &budget(Some(500_000), None)).await;
    assert!((1..=500_000).contains(&report.fee_msat), "{}", report.fee_msat);
    let reasons: Vec<_> = report.channels.iter().filter_map(|row| row.reason.as_ref()).collect();
    assert!(reasons.iter().any(|reason| reason.code == "budget"), "{reasons:?}");

    // The day's budget counts the fees of the previous run.
    let planned = Terms { dry_run: true, ..budget(None, Some(600_000)) };
    let plan = run(&network, &to_half(1_000), &planned).await;
    assert!(report.fee_msat + plan.fee_msat <= 600_000, "{} {}", report.fee_msat, plan.fee_msat);
    let second = run(&network, &to_half(1_000), &budget(None, Some(600_000))).await;
    assert!(
        report.fee_msat + second.fee_msat <= 600_000,
        "{} {}",
        report.fee_msat,
        second.fee_msat
    );
}

#[tokio::test(start_paused = true)]
async fn routes_use_the_named_source_and_target_and_no_avoided_node() {
    let network = first_network();
    let aim = RequestedAmount::Amount(400_000);
    let request = NamedRequest {
        from: words("gus"),
        to: words("fay"),
        avoid: words("kim"),
        aim,
        max_ppm: 2_000,
    };
    let report = run(&network, &request, &Terms::default()).await;
    assert_eq!((report.wished_sat, report.moved_sat), (400_000, 400_000), "{report:?}");
    for payment in &report.payments {
        assert_eq!(payment.via.first().unwrap(), "gus");
        assert_eq!(payment.via.last().unwrap(), "fay");
        assert!(!payment.via.contains(&"kim".to_owned()));
    }

    let unknown_peer = NamedRequest { from: words("bob"), ..to_half(300) };
    let refused = rebalance(&network, &unknown_peer, &Terms::default(), &mut |_, _, _| {}).await;
    assert_eq!(refused.unwrap_err().code, 3);
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_is_too_low_is_answered_with_the_one_that_is_needed() {
    let network = first_network();
    let request = NamedRequest { to: vec!["eve".to_owned()], ..to_half(10) };
    let report = run(&network, &request, &Terms::default()).await;
    let reason = report.channels.iter().find_map(|row| row.reason.clone()).unwrap();
    let needs = reason.needs_ppm.unwrap();
    assert!(reason.text.contains(&format!("needs {needs} ppm, you allow 10")), "{reason:?}");
    let request = NamedRequest { to: vec!["eve".to_owned()], ..to_half(needs) };
    let report = run(&network, &request, &Terms::default()).await;
    assert!(report.htlcs > 0, "{report:?}");
}

/// A network in which our node has a large, full channel with `hub`, and empty channels with
/// `peers` of the hub's peers. The hub charges a base fee of `base_msat`.
fn star(peers: usize, base_msat: u64) -> Vec<SimulatedChannel> {
    let mut text = "network star\nme hub 90000000 89000000 0 0 0 0 0 0\n".to_owned();
    for peer in 0..peers {
        text += &format!("hub p{peer} 500000 480000 {base_msat} 100 0 0 0 0\n");
        text += &format!("me p{peer} 800000 20000 0 0 0 0 {peer} 0\n");
    }
    read(&text).swap_remove(0).1
}

#[tokio::test(start_paused = true)]
async fn each_of_many_drained_channels_is_refilled() {
    let report = run(&Network::new(&star(20, 0)), &to_half(300), &Terms::default()).await;
    assert!(report.channels.iter().all(|row| row.moved_sat > 330_000), "{:?}", report.channels);
}

#[tokio::test(start_paused = true)]
async fn a_route_with_a_base_fee_is_used_with_amounts_that_meet_the_fee_limit() {
    let report = run(&Network::new(&star(1, 60_000)), &to_half(300), &Terms::default()).await;
    assert!(report.moved_sat >= 300_000 && report.ppm <= 300, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn a_small_amount_that_is_asked_for_is_moved() {
    let request = NamedRequest { aim: RequestedAmount::Amount(500), ..to_half(300) };
    assert_eq!(run(&Network::new(&star(1, 0)), &request, &Terms::default()).await.moved_sat, 500);
}

#[tokio::test(start_paused = true)]
async fn no_htlc_is_locked_for_much_more_than_a_week() {
    for (delta, sent) in [(968, true), (969, false)] {
        let mut channels = star(1, 0);
        channels[1].policies[0].delta = delta;
        let report = run(&Network::new(&channels), &to_half(300), &Terms::default()).await;
        assert_eq!(report.htlcs > 0, sent, "{delta} blocks and the last peer's 40");
    }
}

/// A change that a hop, or our own node, makes to an arriving HTLC.
type ArrivalChange = fn(&mut Arrival);

/// A simulated node with injected faults.
struct FaultyNode {
    network: Network,
    change_arrival: ArrivalChange,
    /// Whether `settle` never returns, so that a test can abort the run there as a crash would.
    blocks_settlement: bool,
    /// An HTLC that every one of our channels lists as pending.
    stuck_htlc: Option<OpenHtlc>,
    /// A target channel, and the delay of every payment to it.
    delay: Option<(u64, Duration)>,
}

impl FaultyNode {
    fn new(change_arrival: ArrivalChange) -> Self {
        Self {
            network: first_network(),
            change_arrival,
            blocks_settlement: false,
            stuck_htlc: None,
            delay: None,
        }
    }
}

#[async_trait]
impl Payer for FaultyNode {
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
        channels.iter_mut().for_each(|channel| channel.htlcs.extend(self.stuck_htlc));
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
        let delay = self.delay.filter(|(channel, _)| *channel == last).unwrap_or_default().1;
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
        (self.change_arrival)(&mut arrival);
        Ok(arrival)
    }
    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        if self.blocks_settlement {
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
async fn an_altered_htlc_is_never_settled() {
    let changes: [ArrivalChange; 5] = [
        |arrival| arrival.hash[0] ^= 1,
        |arrival| arrival.secret[0] ^= 1,
        |arrival| arrival.msat -= 1,
        |arrival| arrival.channel += 1,
        |arrival| arrival.expiry -= 30,
    ];
    for change in changes {
        let node = FaultyNode::new(change);
        let before = balances(&node.network).await;
        let report = run(&node, &to_half(300), &Terms::default()).await;
        assert!(
            report.moved_sat == 0 && (1..=4).contains(&report.htlcs),
            "one HTLC for each target: {report:?}"
        );
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(balances(&node.network).await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_run_resolves_a_payment_that_a_crash_left_open() {
    let state = tempfile::tempdir().unwrap();
    let mut node = FaultyNode { blocks_settlement: true, ..FaultyNode::new(|_| {}) };
    let before = balances(&node.network).await;
    let terms = with_state_directory(state.path());
    let interrupted =
        tokio::time::timeout(Duration::from_secs(3), run(&node, &to_half(300), &terms)).await;
    assert!(interrupted.is_err());
    assert_ne!(balances(&node.network).await, before, "an HTLC is held");

    node.blocks_settlement = false;
    let no_routes = NamedRequest { avoid: vec!["me".to_owned()], ..to_half(300) };
    let report = run(&node, &no_routes, &terms).await;
    assert_eq!((report.ended_before, report.htlcs), (1, 0), "{report:?}");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(balances(&node.network).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_channel_with_a_stuck_htlc_is_not_used() {
    let state = tempfile::tempdir().unwrap();
    let open = OpenHtlc { incoming: false, sat: 7, expiry: 820 };
    let node = FaultyNode { stuck_htlc: Some(open), ..FaultyNode::new(|_| {}) };
    let plan = Terms { dry_run: true, ..with_state_directory(state.path()) };
    assert!(run(&node, &to_half(300), &plan).await.moved_sat > 0, "a new HTLC is not stuck yet");

    // Record the HTLC as first seen long ago.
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
    let directory = state.path().join("rebalance").join(short);
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("learned.json"), text).unwrap();

    let report = run(&node, &to_half(300), &with_state_directory(state.path())).await;
    assert_eq!((report.htlcs, report.moved_sat), (0, 0));
    let reason = report.channels.iter().find_map(|row| row.reason.clone()).unwrap();
    assert_eq!(reason.code, "hangs");
}

#[tokio::test(start_paused = true)]
async fn one_stuck_hop_does_not_end_the_run() {
    let delay = Some((channel_id(2), Duration::from_secs(3_600)));
    let node = FaultyNode { network: Network::new(&star(3, 0)), delay, ..FaultyNode::new(|_| {}) };
    let report = run(&node, &to_half(300), &Terms::default()).await;
    assert!(moved_to(&report, "p1") > 330_000 && moved_to(&report, "p2") > 330_000, "{report:?}");
    let stuck = report.channels.iter().find(|row| row.name == "p0").unwrap();
    assert_eq!(stuck.reason.as_ref().unwrap().code, "hangs");
    assert_eq!(
        report.payments.iter().filter(|payment| payment.outcome.starts_with("stuck")).count(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_stopped_run_ends_within_seconds_and_leaves_nothing_held() {
    // The HTLC arrives just after the stop, or long after the run has ended.
    for (delay_s, is_paid) in [(2, true), (30, false)] {
        let delay = Some((channel_id(2), Duration::from_secs(delay_s)));
        let node =
            FaultyNode { network: Network::new(&star(1, 0)), delay, ..FaultyNode::new(|_| {}) };
        let before: u64 = balances(&node.network).await.iter().sum();
        let stop = Stop::new();
        let options = Options { stop: Some(stop.clone()), ..Options::default() };
        let request_stop = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            stop.request();
        };
        let request = to_half(300);
        let (report, ()) = tokio::join!(run_with(&node, &request, &options), request_stop);
        assert!(
            report.htlcs == 1 && report.took_ms < 6_000 && (report.moved_sat > 0) == is_paid,
            "{report:?}"
        );
        tokio::time::sleep(Duration::from_secs(60)).await;
        let after: u64 = balances(&node.network).await.iter().sum();
        assert!(before - after <= report.fee_msat.div_ceil(1_000), "{before} {after}");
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
    let network = first_network();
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
