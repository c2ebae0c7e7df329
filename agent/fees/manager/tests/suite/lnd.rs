//! Applies rules to a fake lnd over gRPC: updates, their records, lost responses and rollbacks.

use crate::{compiled, connected, outcomes};
use debal_fees::Needs;
use debal_fees::learn::span::Span;
use debal_fees_manager::history::{ChangeState, FeeHistory, Intent, Origin, Policy};
use debal_fees_manager::{Applied, Cycles, FeeManager, LndNode, Outcome, Pace};
use debal_tests::lnd_fake::{Fake, Fault, Sample, Wallet, chan_id, sample};

const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";
const NOW_S: i64 = 1_720_000_000;
const RULES: &str = "[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 777\n";

struct World {
    fake: Fake,
    node: LndNode,
    directory: tempfile::TempDir,
}

impl World {
    async fn new() -> Self {
        let fake = Fake::start(sample(&Sample::default())).await;
        let node = connected(&fake).await;
        Self { fake, node, directory: tempfile::tempdir().unwrap() }
    }

    fn history(&self) -> FeeHistory {
        FeeHistory::open(&self.directory.path().join("fees.db")).unwrap()
    }

    fn manager(&self) -> FeeManager<'_> {
        FeeManager::new(&self.node, self.history(), Pace::MANUAL, Cycles::NONE)
    }

    async fn apply(&self, rules: &str, dry_run: bool, now_s: i64) -> Applied {
        let rules = compiled(rules);
        self.manager().apply(&rules, "digest", dry_run, now_s).await.unwrap()
    }

    fn updates(&self) -> usize {
        self.fake.count(UPDATE)
    }
}

#[tokio::test]
async fn a_second_pass_sends_nothing_and_everything_is_recorded() {
    let world = World::new().await;
    let dry = world.apply(RULES, true, NOW_S).await;
    assert_eq!((outcomes(&dry), world.updates()), (vec![Outcome::WouldChange; 3], 0));

    let first = world.apply(RULES, false, NOW_S).await;
    assert_eq!((outcomes(&first), world.updates()), (vec![Outcome::Changed; 3], 3));
    assert!(first.is_complete() && first.foreign.is_empty());

    let second = world.apply(RULES, false, NOW_S + 60).await;
    assert_eq!((outcomes(&second), world.updates()), (vec![Outcome::Unchanged; 3], 3));

    let history = world.history();
    let change = &history.confirmed(chan_id(0), 5).unwrap()[0];
    assert_eq!(
        (change.origin, change.new.fee_ppm, change.old.unwrap().fee_ppm != 777),
        (Origin::Rules, 777, true)
    );
    assert_eq!(history.periods(chan_id(0), NOW_S + 60).unwrap()[0].fee_ppm, 777);
    assert_eq!(history.forwards_since(0).unwrap().len(), 3);
    let kept = history.newest_decision(chan_id(0)).unwrap().unwrap();
    assert_eq!(kept.section.as_deref(), Some("default"));
    assert!(kept.inputs_json.contains("local_balance") && kept.reason_json.contains("default"));
}

#[tokio::test]
async fn a_lost_response_is_resolved_by_reading_back_and_never_sent_twice() {
    let world = World::new().await;
    world.fake.fail(UPDATE, 1, Fault::CutAfter);
    world.fake.fail(UPDATE, 2, Fault::CutBefore);
    let applied = world.apply(RULES, false, NOW_S).await;
    assert_eq!(applied.channels[0].outcome, Outcome::Changed, "{applied:?}");
    assert_ne!(applied.channels[1].outcome, Outcome::Changed, "{applied:?}");

    // A slow node may still apply the second change, so only the next run abandons it.
    let [pending] = world.history().open_changes().unwrap().try_into().unwrap();
    assert_eq!(pending.channel, chan_id(1));
    let sent = world.fake.count(UPDATE);
    assert_eq!(sent, applied.channels.len());

    // Only the change that never arrived is sent again.
    let again = world.apply(RULES, false, NOW_S + 60).await;
    assert!(again.is_complete(), "{again:?}");
    assert_eq!(world.fake.count(UPDATE), sent + 1);
    assert_eq!(world.history().open_changes().unwrap(), []);
}

#[tokio::test]
async fn a_change_that_the_node_applies_after_it_was_abandoned_is_still_ours() {
    let world = World::new().await;
    let ignoring = "[default]\nstrategy = ignore\n";
    world.fake.fail(UPDATE, 1, Fault::CutBefore);
    world.apply(RULES, false, NOW_S).await;
    world.apply(ignoring, false, NOW_S + 60).await;
    assert_eq!(world.history().open_changes().unwrap(), []);

    let set_rate = |fee_ppm| {
        world.fake.with(|node| {
            let policy = node.policy(chan_id(0));
            policy.fee_base_msat = 0;
            policy.fee_rate_milli_msat = fee_ppm;
        });
    };
    set_rate(777);
    assert!(world.apply(ignoring, false, NOW_S + 120).await.foreign.is_empty());
    let last_run = world.history().last_run().unwrap();
    assert!(last_run.iter().any(|change| change.channel == chan_id(0)), "{last_run:?}");

    set_rate(778);
    assert_eq!(world.apply(ignoring, false, NOW_S + 180).await.foreign, [chan_id(0)]);
}

#[tokio::test]
async fn a_refusal_of_one_channel_does_not_end_the_run() {
    let world = World::new().await;

    // The minimum is above the maximum, so every update is rejected.
    let rules = format!("{RULES}max_htlc_msat = 1\nmin_htlc_msat = 5000\n");
    let refused = world.apply(&rules, false, NOW_S).await;
    assert!(
        refused.channels.iter().all(|channel| matches!(channel.outcome, Outcome::Refused(_))),
        "{refused:?}"
    );
    assert!(refused.stopped.is_none() && !refused.is_complete());
    assert_eq!(world.history().confirmed(chan_id(0), 1).unwrap(), []);
    assert!(world.apply(RULES, false, NOW_S + 60).await.is_complete());
}

#[tokio::test]
async fn an_unavailable_node_ends_the_run_and_the_next_one_finishes_it() {
    let world = World::new().await;
    let rules = compiled(RULES);
    world.fake.with(|node| node.wallet = Wallet::Locked);
    assert!(world.manager().apply(&rules, "digest", false, NOW_S).await.is_err());
    world.fake.with(|node| node.wallet = Wallet::Ready);
    assert!(world.apply(RULES, false, NOW_S + 60).await.is_complete());
}

#[tokio::test]
async fn changes_left_pending_by_a_crash_are_resolved_before_anything_is_sent() {
    let world = World::new().await;
    let state = world.manager().snapshot(NOW_S, &Needs::everything()).await.unwrap();
    let policy = |index: usize| debal_fees_manager::recorded(&state.channels[index].local_policy);
    let open = |index: usize, new: Policy| {
        let history = world.history();
        let intent = Intent {
            run: None,
            channel: state.channels[index].chan_id,
            origin: Origin::Rules,
            at_s: NOW_S,
            reason: None,
            undoes: None,
            rules_digest: "digest",
            old: Some(policy(index)),
            new,
        };
        let change = history.decide(&intent).unwrap();
        history.sent(change).unwrap();
        change
    };

    // The first never reached the node; the second is what the node already has.
    let lost = open(0, Policy { fee_ppm: 5, ..policy(0) });
    let kept = open(1, policy(1));

    let applied = world.apply(RULES, false, NOW_S + 60).await;
    assert_eq!((applied.resolved, applied.is_complete()), (2, true));
    let history = world.history();
    assert_eq!(history.open_changes().unwrap(), []);
    let confirmed = |channel| history.confirmed(channel, 9).unwrap();
    assert!(confirmed(chan_id(0)).iter().all(|change| change.id != lost));
    assert!(confirmed(chan_id(1)).iter().any(|change| change.id == kept));
}

#[tokio::test]
async fn a_foreign_change_is_noticed_and_a_rollback_restores_the_whole_policy_once() {
    let world = World::new().await;
    let before = world.manager().snapshot(NOW_S, &Needs::everything()).await.unwrap();
    let old = debal_fees_manager::recorded(&before.channels[0].local_policy);
    let rules = "[default]\nstrategy = static\nbase_fee_msat = 3\nfee_ppm = 900\n\
                 inbound_fee_ppm = -40\ntime_lock_delta = 99\nmin_htlc_msat = 2000\n";
    assert!(world.apply(rules, false, NOW_S).await.is_complete());

    let change = world.history().confirmed(chan_id(0), 1).unwrap().remove(0);
    assert_eq!((change.old, change.new.time_lock_delta), (Some(old), 99));
    let point = before.channels[0].channel_point.clone();

    let undone = world.manager().undo(&change, &point, "revenue fell", NOW_S + 60).await.unwrap();
    assert_eq!(undone.outcome, Outcome::Changed);
    let after = world.manager().snapshot(NOW_S + 61, &Needs::everything()).await.unwrap();
    assert_eq!(debal_fees_manager::recorded(&after.channels[0].local_policy), old);
    let history = world.history();
    assert!(history.is_undone(change.id).unwrap());
    assert_eq!(history.confirmed(chan_id(0), 1).unwrap()[0].origin, Origin::Rollback);

    // The same rules do not repeat a reverted change at once.
    let held = world.apply(rules, false, NOW_S + 65).await;
    assert!(matches!(held.channels[0].outcome, Outcome::HeldBack(_)), "{held:?}");

    // The operator changes the fee by hand, and the next run reports that.
    let keep = "[all]\nchan.min_capacity = 0\nstrategy = ignore\n";
    assert_eq!(world.apply(keep, false, NOW_S + 70).await.foreign, Vec::<u64>::new());
    let by_hand = debal_fees::PolicyUpdate {
        base_fee_msat: 0,
        fee_ppm: 55,
        inbound_base_fee_msat: 0,
        inbound_fee_ppm: 0,
        time_lock_delta: 80,
        min_htlc_msat: None,
        max_htlc_msat: 0,
    };
    let target = debal_fees_manager::Target::new(chan_id(0), &point);
    debal_fees_manager::FeeNode::update(&world.node, target, &by_hand).await.unwrap();
    let applied = world.apply(keep, false, NOW_S + 80).await;
    assert_eq!(applied.foreign, [chan_id(0)]);
    assert_eq!(world.history().confirmed(chan_id(0), 1).unwrap()[0].state, ChangeState::Confirmed);
}

#[tokio::test]
async fn changes_obey_the_pace() {
    let world = World::new().await;
    let pace = Pace { cool_down_s: 100, per_day: 2, hold_off_s: 0 };
    let fee = |ppm: u32| compiled(&format!("[default]\nstrategy = static\nfee_ppm = {ppm}\n"));
    let run = async |ppm: u32, now_s: i64| {
        let mut manager = FeeManager::new(&world.node, world.history(), pace, Cycles::NONE);
        manager.apply(&fee(ppm), "digest", false, now_s).await.unwrap().channels[0].outcome.clone()
    };

    assert_eq!(run(600, NOW_S).await, Outcome::Changed);
    assert!(matches!(run(700, NOW_S + 50).await, Outcome::HeldBack(_)));
    assert_eq!(run(700, NOW_S + 100).await, Outcome::Changed);
    assert!(matches!(run(800, NOW_S + 1_000).await, Outcome::HeldBack(_)), "twice a day");
    assert_eq!(run(800, NOW_S + 86_500).await, Outcome::Changed);
}

#[tokio::test]
async fn only_the_data_that_the_rules_need_is_fetched() {
    let world = World::new().await;

    // Lists the methods that a run calls, with their counts.
    let calls = async |rules: &str, dry_run: bool| {
        world.fake.forget_calls();
        world.apply(rules, dry_run, NOW_S).await;
        let mut counts = std::collections::BTreeMap::<String, usize>::new();
        for call in world.fake.calls() {
            let name = call.method.rsplit('/').next().unwrap().to_owned();
            *counts.entry(name).or_default() += 1;
        }
        let shown = counts.iter().map(|(name, count)| format!("{name} {count}"));
        shown.collect::<Vec<_>>().join(", ")
    };

    // The node has three channels with two peers. Every run needs these calls.
    let base = "GetChanInfo 3, GetInfo 1, ListChannels 1";
    assert_eq!(calls(RULES, true).await, base);

    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");
    let example = |name: &str| std::fs::read_to_string(format!("{examples}/{name}")).unwrap();
    let history = "ForwardingHistory 1, GetChanInfo 3, GetInfo 1";
    let paged = |extra: &str| format!("{history}{extra}, ListChannels 1");
    let starter = calls(&example("starter.conf"), true).await;
    assert_eq!(starter, paged(""));
    let charge = calls(&example("charge-lnd.conf"), true).await;
    assert_eq!(charge, paged(", GetNodeInfo 2"));
    let advanced = calls(&example("advanced.conf"), true).await;
    assert_eq!(advanced, paged(", GetNodeInfo 2, GetTransactions 3"));

    // Opening fees are cached.
    let again = calls(&example("advanced.conf"), true).await;
    assert_eq!(again, paged(", GetNodeInfo 2"));

    let fee = "[default]\nstrategy = onchain_fee\nonchain_fee_numblocks = 12\n";
    assert_eq!(calls(fee, true).await, format!("EstimateFee 1, {base}"));
    let sent = calls(RULES, false).await;
    assert_eq!(sent, paged("") + ", UpdateChannelPolicy 3");
}

#[tokio::test]
async fn an_idle_pass_stores_almost_nothing() {
    let world = World::new().await;
    let kept = || {
        let history = world.history();
        let span = Span { from_s: 0, to_s: i64::MAX / 2_000_000_000 };
        let samples = history.samples(chan_id(0), span).unwrap().len();
        (samples, history.last_decision(chan_id(0)).unwrap().unwrap().decided_s - NOW_S)
    };

    world.apply(RULES, false, NOW_S).await;
    assert_eq!(kept(), (1, 0));
    for minutes in 1..5 {
        world.apply(RULES, false, NOW_S + minutes * 600).await;
        assert_eq!(kept(), (1, 0), "the same balance, the same decision");
    }

    world.fake.with(|node| node.channels[0].channel.local_balance -= 1_000);
    world.apply(RULES, false, NOW_S + 4_000).await;
    assert_eq!(kept(), (2, 0), "a balance that moved");

    world.apply(RULES, false, NOW_S + 86_400).await;
    assert_eq!(kept(), (4, 86_400), "once a day; two samples mark the day without a pass");

    let other = RULES.replace("static", "ignore");
    world.apply(&other, false, NOW_S + 86_401).await;
    assert_eq!(kept(), (4, 86_401), "another strategy");

    let state = world.history().newest_state().unwrap().unwrap();
    let state = debal_fees::NodeState::from_json(&state).unwrap();
    assert_eq!((state.channels.len(), state.node.forwards.len()), (3, 0));
}

#[tokio::test]
async fn records_from_a_clock_that_was_ahead_hold_up_no_change_and_hide_no_forward() {
    let world = World::new().await;
    let ahead_s = NOW_S + 30 * 86_400;
    let settle = |at_s: i64| {
        world.fake.with(|node| {
            let mut forward = node.forwards[0];
            forward.timestamp_ns = at_s.unsigned_abs() * 1_000_000_000;
            node.forwards.push(forward);
        });
    };
    settle(ahead_s);
    assert!(world.apply(RULES, false, ahead_s).await.is_complete());
    settle(NOW_S + 1);

    let rules = compiled(&RULES.replace("777", "999"));
    let mut manager = FeeManager::new(&world.node, world.history(), Pace::DAEMON, Cycles::NONE);
    let held = manager.apply(&rules, "other", false, NOW_S + 2).await.unwrap();
    assert!(matches!(held.channels[0].outcome, Outcome::HeldBack(_)), "{held:?}");
    assert_eq!(world.history().forwards_since(NOW_S + 1).unwrap().len(), 2);
    let next_day = manager.apply(&rules, "other", false, NOW_S + 86_400).await.unwrap();
    assert_eq!(outcomes(&next_day), vec![Outcome::Changed; 3]);
}

#[tokio::test]
async fn the_price_of_taproot_assets_is_no_fee() {
    use debal_fees_manager::FeeNode as _;
    let world = World::new().await;
    let forward = |chan_id_out| debal_tests::lnd_fake::proto::lnrpc::ForwardingEvent {
        timestamp: NOW_S.unsigned_abs(),
        timestamp_ns: NOW_S.unsigned_abs() * 1_000_000_000,
        chan_id_in: chan_id(0),
        chan_id_out,
        amt_in_msat: 300_000_000,
        amt_out_msat: 354_000,
        fee_msat: 299_646_000,
        ..Default::default()
    };
    world.fake.with(|node| node.forwards = vec![forward(chan_id(9)), forward(chan_id(1))]);
    world.fake.close_asset_channel(chan_id(9));
    let rows = world.node.forwards(1, NOW_S + 1).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.fee_msat).collect::<Vec<_>>(), [0, 299_646_000]);
}
