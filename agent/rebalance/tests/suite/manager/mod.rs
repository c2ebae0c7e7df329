//! The liquidity manager on simulated networks, in virtual time: its proposals, its payments and
//! its limits. This file also has the simulated node that the submodules share.

mod busy;
mod fees;
mod graph;
mod group;
mod learned;
mod neighbour;
mod parallel;
mod payback;
mod recovery;
mod requests;
mod sources;

use async_trait::async_trait;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::{NodeState, Options, Rules};
use debal_liquidity::{ChannelSettings, Method, Policy, Proposal, Spent};
use debal_rebalance::engine::node::{
    Arrival, ChannelAliases, HopResult, Info, LocalChannel, OpenHtlc, Payment, PaymentStatus,
    PublicGraph, SendResult,
};
use debal_rebalance::engine::payer::{
    HoldRequest, Payer, PaymentHash, PaymentSecret, Preimage, Result,
};
use debal_rebalance::engine::simulated::{Network, read};
use debal_rebalance::manager::{
    ApprovalQueue, LiquidityManager, Mode, PassError, SpendingFile, Terms,
    pass::{Decision, Fees, Inputs, OwnRecords, Pass},
    runner::{Event, PassState},
};
use debal_rebalance::search::graph::Edge;
use debal_types::{ChannelId, NodeKey};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const NOW: u64 = 1_800_000_000;
const DAY_S: u64 = 86_400;

fn terms(mode: Mode) -> Terms {
    Terms {
        mode,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: Some(500_000),
        fee_max_ppm: 1_000,
        hour_msat: 1_000_000,
        day_msat: 5_000_000,
        peer_msat: 2_000_000,
        cooldown_s: DAY_S,
        demand_days: 7,
        horizon_h: 168,
        margin_ppm: 200_000,
    }
}

/// Another node's payment that would fill our channels.
#[derive(Clone, Copy, PartialEq)]
enum Rival {
    Absent,
    AfterNextSend,
    Pending,
}

/// Our node in a simulated network, with a forwarding history and injected faults.
struct World {
    network: Network,
    /// By peer alias: the sat forwarded to that peer each day.
    daily: BTreeMap<&'static str, u64>,
    /// The peers by which those forwards come in, in turn. Without any, they use a closed
    /// channel and pay no fee.
    entries: Vec<&'static str>,
    /// The node's fee rate on all its channels.
    fee_ppm: u64,
    /// Added to the rate of the first channel.
    surcharge_ppm: i64,
    is_core_lightning: bool,
    /// An HTLC that every channel lists as pending.
    stuck_htlc: Option<OpenHtlc>,
    /// Whether `settle` never returns, so that a test can abort a payment there as a crash would.
    blocks_settlement: bool,
    rival: std::sync::Mutex<Rival>,
    /// A channel that the graph lacks.
    unlisted: AtomicU64,
    graph_reads: AtomicU64,
    gossip: std::sync::Mutex<graph::Gossip>,
}

impl World {
    fn new(daily: &[(&'static str, u64)]) -> Self {
        Self::on(include_str!("../../networks.txt"), daily)
    }

    fn on(text: &str, daily: &[(&'static str, u64)]) -> Self {
        let network = Network::new(&read(text).swap_remove(0).1);
        let daily = daily.iter().copied().collect();

        Self {
            network,
            daily,
            entries: Vec::new(),
            fee_ppm: 1_500,
            surcharge_ppm: 0,
            is_core_lightning: false,
            stuck_htlc: None,
            blocks_settlement: false,
            rival: Rival::Absent.into(),
            unlisted: AtomicU64::default(),
            graph_reads: AtomicU64::default(),
            gossip: std::sync::Mutex::default(),
        }
    }

    async fn local_balances(&self) -> BTreeMap<u64, u64> {
        let channels = self.network.channels().await.unwrap();
        channels.iter().map(|channel| (channel.id, channel.local_sat)).collect()
    }

    /// The only channel with a peer.
    async fn channel_with(&self, name: &str) -> LocalChannel {
        let names = self.network.graph().await.unwrap().names;
        let (key, _) = names.into_iter().find(|(_, known)| known == name).unwrap();
        let channels = self.network.channels().await.unwrap();
        channels.into_iter().find(|channel| channel.peer == key).unwrap()
    }
}

#[async_trait]
impl Payer for World {
    async fn info(&self) -> Result<Info> {
        self.network.info().await
    }
    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let mut channels = self.network.channels().await?;
        channels.iter_mut().for_each(|channel| channel.htlcs.extend(self.stuck_htlc));
        if *self.rival.lock().unwrap() == Rival::Pending {
            for channel in &mut channels {
                let sat = channel.can_receive_sat;
                channel.htlcs.push(OpenHtlc { incoming: true, sat, expiry: 900 });
            }
        }
        Ok(channels)
    }
    fn is_graph_syncing(&self) -> bool {
        self.gossip.lock().unwrap().is_syncing
    }
    async fn graph(&self) -> Result<PublicGraph> {
        self.graph_reads.fetch_add(1, Ordering::Relaxed);
        let mut graph = self.network.graph().await?;
        graph.edges.retain(|edge| edge.id != self.unlisted.load(Ordering::Relaxed));
        self.gossip.lock().unwrap().whole(graph)
    }
    async fn edges(&self, nodes: &[NodeKey], channels: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        let me = self.network.info().await?.key;
        let mut edges = self.network.graph().await?.edges;
        let is_named = |end: &NodeKey| *end == me || nodes.contains(end);
        edges.retain(|edge| {
            edge.ends.iter().any(is_named) || channels.contains(&ChannelId(edge.id))
        });
        Ok(self.gossip.lock().unwrap().single(edges))
    }
    async fn ready(&self) -> Result<()> {
        Ok(())
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }

    fn htlc_commit_fee_sat(&self, channel: ChannelId) -> u64 {
        self.network.htlc_commit_fee_sat(channel)
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        self.network.hold(request).await
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        if *self.rival.lock().unwrap() == Rival::AfterNextSend {
            *self.rival.lock().unwrap() = Rival::Pending;
        }
        self.network.send(payment).await
    }
    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival> {
        self.network.arrival(hash).await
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

    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
}

impl World {
    /// The fee rules, and the node's state with its forwards of the last week.
    async fn fee_state(&self, now_s: u64) -> (Rules, NodeState) {
        let mut files = |name: &str| Err(format!("no file {name}"));
        let text = "[default]\nstrategy = ignore\n";
        let rules = Rules::compile(text, "rules", &mut files, Options::default()).unwrap();
        let names: BTreeMap<_, _> = self.network.graph().await.unwrap().names.into_iter().collect();
        let policy = json!({ "base_fee_msat": 0, "fee_ppm": self.fee_ppm,
            "time_lock_delta": 80, "min_htlc_msat": 1_000, "max_htlc_msat": 990_000_000_000_u64 });
        let limits = json!({ "chan_reserve_sat": 10_000, "min_htlc_msat": 1,
            "max_pending_amt_msat": 990_000_000_000_u64 });
        let mut channels = Vec::new();
        let mut forwards = Vec::new();
        let mut entries = Vec::new();
        for name in &self.entries {
            entries.push(ChannelId(self.channel_with(name).await.id).to_string());
        }
        for channel in self.channels().await.unwrap() {
            let id = ChannelId(channel.id).to_string();
            channels.push(json!({ "chan_id": id, "remote_pubkey": "02", "active": true,
                "capacity": channel.capacity_sat, "local_balance": channel.local_sat,
                "remote_balance": channel.capacity_sat - channel.local_sat,
                "local_constraints": limits, "remote_constraints": limits, "local_policy": policy }));
            let daily = self.daily.get(names[&channel.peer].as_str()).copied().unwrap_or(0);
            let fee_sat = if entries.is_empty() { 0 } else { daily * self.fee_ppm / 1_000_000 };
            forwards.extend((0..7).filter(|_| daily > 0).map(|day| {
                let entry =
                    entries.iter().cycle().nth(day as usize).map_or("1x1x1", String::as_str);
                json!({ "timestamp": now_s - day * DAY_S - 60, "chan_id_in": entry,
                    "chan_id_out": id, "amt_in_sat": daily + fee_sat, "amt_out_sat": daily })
            }));
        }
        let state = json!({ "channels": channels, "node": { "pubkey": "02", "version": "0.20.1",
            "block_height": 1_000_000, "now": now_s, "forwards": forwards } });
        let mut state = NodeState::from_json(&state.to_string()).unwrap();
        state.channels[0].local_policy.fee_ppm += self.surcharge_ppm;
        if self.is_core_lightning {
            state.node.lacks.insert(debal_fees::state::UnsupportedFeature::InboundFees);
        }
        (rules, state)
    }

    /// The demand estimate assumes that forwards pay the announced rate. Those in the state pay no
    /// fee, so that they never recover a rebalance's cost.
    fn demand(&self, mut state: NodeState) -> Arc<NodeDemand> {
        for forward in &mut state.node.forwards {
            forward.fee_msat = Some(forward.amt_out_sat * self.fee_ppm as i64 / 1_000);
        }
        Arc::new(debal_fees::demand::estimate(&state, 7))
    }

    /// Runs a pass. `complete` adds to its inputs, and returns the fees that were decided.
    async fn run_pass(
        &self,
        manager: &mut LiquidityManager<'_>,
        now_s: u64,
        complete: impl FnOnce(&mut Inputs<'_>) -> Fees,
    ) -> std::result::Result<Decision, PassError> {
        let mut node = manager.read(now_s).await?;
        let (rules, state) = self.fee_state(now_s).await;
        let demand = self.demand(state.clone());
        let mut inputs = manager.inputs(&mut node, &rules, state, OwnRecords::default()).await?;
        inputs.demand = Some(demand);
        let fees = complete(&mut inputs);

        let pass = Pass::open(&manager.approvals, inputs)?;
        let decided = manager.decide(pass, fees).await?;
        manager.store(decided)
    }

    /// The proposals of a pass that changes no fee.
    async fn plan(&self, manager: &mut LiquidityManager<'_>, now_s: u64) -> Vec<Proposal> {
        self.run_pass(manager, now_s, |_| Fees::default()).await.unwrap().proposals
    }
}

type Events = Rc<RefCell<Vec<Event>>>;

/// A liquidity manager that stores its state in `directory`, and the events that it reports.
fn manager<'a>(world: &'a World, terms: Terms, directory: &Path) -> (LiquidityManager<'a>, Events) {
    let approvals = Arc::new(ApprovalQueue::new(terms, SpendingFile::open(directory).unwrap()));
    let events = Events::default();
    let sink = Rc::clone(&events);
    let tell = Box::new(move |event| sink.borrow_mut().push(event));
    let state = Some(directory.to_owned());
    (
        LiquidityManager {
            approvals,
            node: world,
            state,
            on_event: tell,
            graph_s: 0,
            last: PassState::default(),
        },
        events,
    )
}

async fn pass(manager: &mut LiquidityManager<'_>, world: &World, now_s: u64) -> Vec<Proposal> {
    let mut proposals = world.plan(manager, now_s).await;
    proposals.retain(|proposal| proposal.quote.method == Method::Circular);
    proposals
}

async fn why(manager: &LiquidityManager<'_>, world: &World, peer: &str) -> Value {
    json!(manager.approvals.explain(ChannelId(world.channel_with(peer).await.id)).unwrap())
}

/// The fees that count in the hour and in the day before `now_s`.
fn spent(manager: &LiquidityManager<'_>, now_s: u64) -> Spent {
    manager.approvals.book(|book| book.read().spent(now_s))
}

/// The time for which a rebalance cannot be reversed.
fn reverse_cooldown_s(manager: &LiquidityManager<'_>, proposal: &Proposal, now_s: u64) -> u64 {
    let reverse = (proposal.need.channel, proposal.quote.source_id());
    manager
        .approvals
        .book(|book| book.read().cooldown_left_s(Method::Circular, reverse, DAY_S, now_s))
}

#[tokio::test(start_paused = true)]
async fn observe_mode_lists_proposals_and_pays_nothing() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let before = world.local_balances().await;
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    let found = pass(&mut manager, &world, NOW).await;
    assert!(!found.is_empty());
    assert!(
        found.iter().all(|proposal| proposal.gain_msat > proposal.quote.max_cost_msat),
        "{found:?}"
    );
    let refused = manager.pay_circular(&found[0], NOW).await.unwrap_err();
    assert!(refused.to_string().contains("no payments are made in observe mode"), "{refused}");
    assert_eq!((world.network.attempts(), world.local_balances().await), (0, before));

    let listed = serde_json::json!(manager.approvals.proposals());
    assert_eq!(
        (&listed["mode"], listed["approvals"].as_array().unwrap().len()),
        (&json!("observe"), 0)
    );
    let would = &listed["would"][0];
    assert!(would["what"].as_str().unwrap().ends_with("to cyd"), "{would}");

    let why = why(&manager, &world, "cyd").await;
    assert_eq!((&why["blocked_by"], &why["want"]), (&json!("observe"), &json!("receive")));
    assert!(why["next"].as_str().unwrap().contains("rebalancing.mode"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_suggestion_is_paid_once_it_is_approved_and_not_before() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, events) = manager(&world, terms(Mode::Suggest), directory.path());
    pass(&mut manager, &world, NOW).await;
    let listed = serde_json::json!(manager.approvals.proposals());
    let id = listed["approvals"][0]["id"].as_str().unwrap().to_owned();
    assert_eq!(
        (world.network.attempts(), manager.approvals.book(|book| book.read().approved().count())),
        (0, 0)
    );
    assert!(manager.approvals.resolve("r99", true, NOW).is_err());
    manager.approvals.resolve(&id, true, NOW).unwrap();
    let refill = manager.approvals.book(|book| book.read().approved().next().cloned()).unwrap();
    let done = manager.pay_circular(&refill, NOW).await.unwrap();
    assert!(done.moved_msat > 0 && done.fee_msat <= refill.quote.max_cost_msat, "{done:?}");
    assert_eq!(spent(&manager, NOW), Spent::new(done.fee_msat, done.fee_msat));
    assert!(events.borrow().iter().any(|event| event.kind == "refill"), "{events:?}");

    // The reverse rebalance is blocked for a day.
    let cooldown_s = reverse_cooldown_s(&manager, &refill, NOW + 60);
    assert!(
        (DAY_S - 60..DAY_S).contains(&cooldown_s),
        "counted from the payment's end: {cooldown_s}"
    );
}

#[tokio::test(start_paused = true)]
async fn act_mode_refills_channels_with_demand_and_keeps_the_floors() {
    let world = World::new(&[("fay", 150_000), ("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let before = world.local_balances().await;
    let mut moved = 0;
    let mut spent = 0;
    let mut now_s = NOW;
    for _ in 0..12 {
        let found = pass(&mut manager, &world, now_s).await;
        let Some(best) = found.first() else { break };
        let done = manager.pay_circular(best, now_s).await.unwrap();
        moved += done.moved_msat / 1_000;
        spent += done.fee_msat;
        now_s += 600;
    }
    assert!(moved > 500_000, "{moved}");
    assert!(spent <= terms(Mode::Act).day_msat && spent > 0);
    let after = world.local_balances().await;
    for channel in world.network.channels().await.unwrap() {
        let before_sat = before[&channel.id];
        let after_sat = after[&channel.id];
        let half = channel.capacity_sat / 2;
        // A source also pays the fee.
        assert!(
            after_sat >= before_sat || after_sat + 2_000 >= half,
            "{before_sat} {after_sat} of {}",
            channel.capacity_sat
        );
    }

    // A channel without demand receives nothing.
    let idle = world.channel_with("ada").await;
    assert!(after[&idle.id] <= before[&idle.id]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_source_is_used_if_the_cheapest_one_needs_its_balance() {
    let sources = async |daily: &[(&'static str, u64)]| {
        let world = World::new(daily);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
        let target = world.channel_with("cyd").await.id;
        let refills = pass(&mut manager, &world, NOW).await;
        let wanted = refills.iter().filter(|refill| refill.need.channel == target);
        wanted.map(|refill| refill.quote.source_id()).collect::<BTreeSet<_>>()
    };
    let cheapest = sources(&[("cyd", 100_000)]).await;
    let others = sources(&[("cyd", 100_000), ("ada", 900_000)]).await;
    assert!(!others.is_empty() && others.is_disjoint(&cheapest), "{cheapest:?}, {others:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_without_forwards_is_not_rebalanced() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    assert_eq!(why(&manager, &world, "cyd").await["reason"], "no_demand");
}

#[tokio::test(start_paused = true)]
async fn every_refusal_names_the_limit_and_the_change_that_helps() {
    let directory = tempfile::tempdir().unwrap();
    let world = World { fee_ppm: 90_000, ..World::new(&[("cyd", 100_000)]) };
    let low = Terms { fee_max_ppm: 1, ..terms(Mode::Act) };
    let (mut low_limit, _) = manager(&world, low, directory.path());
    assert_eq!(pass(&mut low_limit, &world, NOW).await, []);
    let fee = why(&low_limit, &world, "cyd").await;
    assert_eq!(fee["blocked_by"], "fee");
    let text = fee["explanation"].as_str().unwrap();
    assert!(text.starts_with("needs ") && text.ends_with(" ppm, you allow 1"), "{text}");
    let needs: u32 = text.split(' ').nth(1).unwrap().parse().unwrap();
    assert!(fee["next"].as_str().unwrap().contains(&format!("fee_max_ppm = {needs}")), "{fee}");

    // The suggested limit is enough.
    let enough = Terms { fee_max_ppm: needs, ..low };
    let (mut raised_limit, _) = manager(&world, enough, directory.path());
    assert_ne!(pass(&mut raised_limit, &world, NOW).await, []);

    let cheap = World { fee_ppm: 2, ..World::new(&[("cyd", 100_000)]) };
    assert_eq!(pass(&mut raised_limit, &cheap, NOW).await.len(), 0);
    let worth = why(&raised_limit, &cheap, "cyd").await;
    assert_eq!(worth["blocked_by"], "not_worth", "{worth}");

    let full = Terms { floor_ppm: Some(990_000), ..terms(Mode::Act) };
    let (mut high_floor, _) = manager(&world, full, directory.path());
    assert_eq!(pass(&mut high_floor, &world, NOW).await, []);
    let source = why(&high_floor, &world, "cyd").await;
    assert_eq!(source["blocked_by"], "no_source");
    assert!(
        source["next"].as_str().unwrap().starts_with("without rebalancing.floor, "),
        "{source}"
    );

    let poor = Terms { hour_msat: 0, ..terms(Mode::Act) };
    let (mut no_budget, _) = manager(&world, poor, directory.path());
    assert_eq!(pass(&mut no_budget, &world, NOW).await, []);
    assert_eq!(why(&no_budget, &world, "cyd").await["blocked_by"], "budget_hour");
}

#[tokio::test(start_paused = true)]
async fn a_stuck_htlc_blocks_its_channel_and_is_reported_once() {
    let open = OpenHtlc { incoming: false, sat: 7_000, expiry: 820 };
    let world = World { stuck_htlc: Some(open), ..World::new(&[("cyd", 100_000)]) };
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, events) = manager(&world, terms(Mode::Act), directory.path());
    assert_ne!(pass(&mut manager, &world, NOW).await, [], "a new HTLC is not stuck yet");
    assert_eq!(pass(&mut manager, &world, NOW + 700).await, []);
    let reported = events.borrow().iter().filter(|event| event.kind == "htlc_hangs").count();
    pass(&mut manager, &world, NOW + 800).await;
    assert_eq!(events.borrow().iter().filter(|event| event.kind == "htlc_hangs").count(), reported);
    assert_eq!(reported, world.channels().await.unwrap().len());
    assert_eq!(why(&manager, &world, "cyd").await["blocked_by"], "hangs");
}

#[tokio::test(start_paused = true)]
async fn unreachable_channels_do_not_keep_another_from_being_quoted() {
    let cut_off = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut text = "network n\nme hub 9000000 8000000 0 0 0 0 0 0\n".to_owned();
    text += "hub z 9000000 8000000 0 0 0 0 0 0\n";
    for peer in cut_off.iter().chain(&["z"]) {
        text += &format!("me {peer} 3000000 40000 0 0 0 0 0 0\n");
    }
    let mut world = World::new(&cut_off.map(|peer| (peer, 200_000)));
    world.network = Network::new(&read(&text).swap_remove(0).1);
    world.daily.insert("z", 50_000);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    let found = pass(&mut manager, &world, NOW + 600).await.remove(0);
    assert_eq!([found.quote.source.unwrap().alias, found.need.alias], ["hub", "z"]);
}

fn change_policy(manager: &LiquidityManager<'_>, change: impl FnOnce(&mut Policy)) {
    let mut policy = Policy::clone(&manager.approvals.policy());
    change(&mut policy);
    manager.approvals.set_policy(policy);
}

fn set(manager: &LiquidityManager<'_>, channel: u64, change: impl FnOnce(&mut ChannelSettings)) {
    let mut settings = ChannelSettings::default();
    change(&mut settings);
    change_policy(manager, |policy| _ = policy.settings.insert_channel(channel, settings));
}

#[tokio::test(start_paused = true)]
async fn settings_per_channel_choose_targets_sources_and_fee_limits() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let cyd = world.channel_with("cyd").await;
    let target_sat = Some(cyd.local_sat + 300_000);
    set(&manager, cyd.id, |settings| settings.target_sat = target_sat);
    let found = pass(&mut manager, &world, NOW).await;
    assert_eq!(
        found
            .iter()
            .map(|proposal| (proposal.need.channel == cyd.id).then_some(proposal.quote.amount_sat))
            .sum::<Option<u64>>(),
        Some(300_000)
    );

    // A new setting also stops a payment that was proposed before it.
    set(&manager, found[0].quote.source_id(), |settings| settings.never_source = Some(true));
    assert_eq!(manager.pay_circular(&found[0], NOW).await.unwrap().moved_msat, 0);
    assert!(
        pass(&mut manager, &world, NOW)
            .await
            .iter()
            .all(|proposal| proposal.quote.source_id() != found[0].quote.source_id())
    );
    set(&manager, found[0].quote.source_id(), |_| {});

    set(&manager, cyd.id, |settings| {
        settings.target_sat = target_sat;
        settings.fee_ratio_ppm = Some(2_000);
    });
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    let text = why(&manager, &world, "cyd").await["explanation"].to_string();
    assert!(text.ends_with("you allow 3\""), "0.002 of 1,500 ppm: {text}");
    set(&manager, cyd.id, |settings| {
        settings.target_sat = target_sat;
        settings.never_target = Some(true);
    });
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    assert_eq!(why(&manager, &world, "cyd").await["reason"], "never_target");
}
