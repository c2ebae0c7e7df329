//! Applies rules to a fake Core Lightning node over its socket, including unsupported settings and
//! lost responses.

use crate::{compiled, outcomes};
use debal_fees::state::{NodeState, UnsupportedFeature};
use debal_fees::{Needs, Options, Severity, lint};
use debal_fees_manager::history::{FeeHistory, Origin};
use debal_fees_manager::{
    Applied, ClnNode, Cycles, FeeManager, FeeNode, ManagerError, Outcome, Pace,
};
use debal_lightning::cln::{Cln, Timeouts};
use debal_test_support::wait_for_async;
use debal_tests::cln_fake::{Fake, Fault, PEERS, SocketState, chan_id, sample};
use std::time::Duration;

const NOW_S: i64 = 1_720_000_000;
const RULES: &str = "[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 777\n";

struct World {
    fake: Fake,
    node: ClnNode,
    directory: tempfile::TempDir,
}

impl World {
    async fn new() -> Self {
        let fake = Fake::start(sample());
        let deadline = Duration::from_secs(3);
        let cln = Cln::new(fake.socket(), Timeouts { connect: deadline, answer: deadline });
        let node = ClnNode::connect(cln).await.unwrap();
        fake.forget_calls();
        Self { fake, node, directory: tempfile::tempdir().unwrap() }
    }

    fn manager(&self) -> FeeManager<'_> {
        let history = FeeHistory::open(&self.directory.path().join("fees.db")).unwrap();
        FeeManager::new(&self.node, history, Pace::MANUAL, Cycles::NONE)
    }

    async fn try_apply(&self, rules: &str, now_s: i64) -> Result<Applied, ManagerError> {
        self.manager().apply(&compiled(rules), "digest", false, now_s).await
    }

    async fn apply(&self, rules: &str, now_s: i64) -> Applied {
        self.try_apply(rules, now_s).await.unwrap()
    }

    fn rates(&self) -> Vec<u64> {
        self.fake.with(|node| node.channels.iter().map(|channel| channel.ppm).collect())
    }
}

#[tokio::test]
async fn the_state_converts_the_nodes_msat_to_sat() {
    let world = World::new().await;
    world.fake.with(|node| {
        node.channel(0).htlcs = vec![
            serde_json::json!({"direction": "out", "amount_msat": 7_000_000, "expiry": 850_010, "payment_hash": "00".repeat(32)}),
            serde_json::json!({"direction": "in", "amount_msat": 1_000_999, "expiry": 850_020, "payment_hash": "00".repeat(32)}),
        ];
        // Insufficient balance, insufficient fee, and a downstream failure. Only the first counts.
        let failed = [("local_failed", 4_103), ("local_failed", 4_108), ("failed", 0)];
        for (number, (status, code)) in (3..).zip(failed) {
            node.settle(number, 1_719_999_003, 500_000_000, 51_000);
            let forward = node.forwards.get_mut(&number).unwrap();
            forward["status"] = status.into();
            forward["failcode"] = code.into();
        }
    });

    let needs = Needs::everything();
    let state = world.manager().snapshot(NOW_S, &needs).await.unwrap();
    let funds = &state.channels[0].funds;

    // We have 400,000.5 sat with 7,000 pending; the peer has 599,999.5 with 1,000.999 pending.
    assert_eq!(
        (funds.capacity, funds.local_balance, funds.remote_balance),
        (1_000_000, 393_000, 598_998)
    );
    assert_eq!((funds.commit_fee, funds.pending_htlcs[1].amount_sat), (0, 1_000));
    assert_eq!(state.channels[0].local_policy.time_lock_delta, 34);
    assert!(!state.channels[2].active && state.channels[1].private);

    // The peer is offline. Before 25.02, the graph reports such a peer's side as disabled.
    assert!(!state.channels[2].remote_policy.as_ref().unwrap().disabled);
    assert_eq!(state.node.fee_estimates_sat_per_kw[&2], 5_000);

    let peer = &state.node.peers[PEERS[0]];
    assert_eq!(
        (peer.alias.as_str(), peer.num_channels, peer.total_capacity),
        ("SHOP", 2, 4_000_000)
    );
    let alternatives = peer.alternatives.as_ref().unwrap();
    assert_eq!((alternatives.len(), alternatives[0].fee_ppm), (1, 60), "not our own");
    assert_eq!((state.node.forwards.len(), state.node.failed_forwards.len()), (2, 1));
    assert_eq!(
        (state.node.forwards[0].amt_out_sat, state.node.forwards[0].fee_msat),
        (50_000, Some(51_000))
    );
    let opening = &state.node.transactions[0];
    assert_eq!((opening.block_height, opening.total_fees_sat), (800_000, 1_500));
    assert!(state.node.lacks.contains(&UnsupportedFeature::Switch));

    // A state that is serialised and read again gives the same decisions.
    let read = NodeState::from_json(&serde_json::to_string(&state).unwrap()).unwrap();
    for rules in [RULES, "[default]\nstrategy = cost\ncost_factor = 2\n"] {
        let decided = |state| debal_fees::evaluate(&compiled(rules), state).decisions;
        let sent =
            |state| decided(state).into_iter().map(|decision| decision.update).collect::<Vec<_>>();
        assert_eq!(sent(&read), sent(&state));
    }
    let cost = debal_fees::evaluate(&compiled("[default]\nstrategy = cost\n"), &state);
    assert_eq!(cost.decisions[0].update.as_ref().unwrap().fee_ppm, 1_500);
}

#[tokio::test]
async fn only_the_data_that_the_rules_need_is_fetched() {
    let world = World::new().await;
    let calls = async |rules: &str, dry_run: bool| {
        world.fake.forget_calls();
        let rules = compiled(rules);
        world.manager().apply(&rules, "digest", dry_run, NOW_S).await.unwrap();
        let mut calls = world.fake.calls();
        calls.retain(|call| call != "setchannel");
        calls
    };
    assert_eq!(calls(RULES, true).await, ["getinfo", "listpeerchannels"]);
    assert_eq!(calls(RULES, false).await[..2], ["getinfo", "listpeerchannels"]);
    let node = "[a]\nnode.min_channels = 1\nstrategy = ignore\n";
    let both = ["listnodes", "listchannels"];
    let wanted = [&["getinfo", "listpeerchannels"][..], &both, &both].concat();
    assert_eq!(calls(node, true).await, wanted, "two peers, three channels");
    let fee = "[default]\nstrategy = onchain_fee\nonchain_fee_numblocks = 12\n";
    assert_eq!(calls(fee, true).await, ["getinfo", "listpeerchannels", "feerates"]);
    let cost = "[default]\nstrategy = cost\n";
    assert_eq!(calls(cost, true).await, ["getinfo", "listpeerchannels", "bkpr-listincome"]);
}

#[tokio::test]
async fn unsupported_settings_are_reported_and_the_rest_is_applied() {
    let world = World::new().await;
    let text = format!("{RULES}inbound_fee_ppm = -40\ntime_lock_delta = 99\n");
    let applied = world.apply(&text, NOW_S).await;
    assert_eq!((outcomes(&applied), world.rates()), (vec![Outcome::Changed; 3], vec![777; 3]));
    assert_eq!(applied.channels[0].unsupported.len(), 2, "{applied:?}");

    let again = world.apply(&text, NOW_S + 60).await;
    assert_eq!(outcomes(&again), [const { Outcome::Unchanged }; 3]);
    assert_eq!((again.channels[0].unsupported.len(), again.foreign.len()), (2, 0));

    let off = "[a]\nchan.private = yes\nstrategy = disable\n[default]\nstrategy = ignore\n";
    let applied = world.apply(off, NOW_S + 90).await;
    let Outcome::Error(why) = &applied.channels[1].outcome else { panic!("{applied:?}") };
    assert!(why.contains("this node cannot disable a channel"), "{why}");

    let state = world.manager().snapshot(NOW_S, &Needs::default()).await.unwrap();
    let mut none = |name: &str| Err(format!("no file {name}"));
    let found = lint(&text, "rules", &mut none, Options::default(), Some(&state.node));
    assert!(found.iter().all(|finding| finding.severity == Severity::Warning), "{found:?}");
    assert_eq!(found.len(), 2);
}

#[tokio::test]
async fn a_limit_that_the_node_adjusted_is_reported_and_is_not_a_foreign_change() {
    let world = World::new().await;
    let rules = format!("{RULES}min_htlc_msat = 1\nmax_htlc_msat = 999_999_999_999\n");
    let applied = world.apply(&rules, NOW_S).await;
    let Outcome::Refused(why) = &applied.channels[0].outcome else { panic!("{applied:?}") };
    assert!(why.contains("min_htlc_msat 1000 instead of 1"), "{why}");

    // The maximum was already capped by the state's limit, so the node did not change it.
    assert_eq!(world.rates(), [777; 3]);

    let history = world.manager();
    let last = history.history().confirmed(chan_id(0), 2).unwrap();
    assert_eq!((last.len(), last[0].origin), (1, Origin::Rules), "one change is one row");
    assert_eq!(last[0].new.min_htlc_msat, 1_000, "what is in force");
    assert_eq!(history.history().open_changes().unwrap(), []);
    drop(history);

    // The node's minimum is remembered, so the lower one is not requested again.
    let again = world.apply(&rules, NOW_S + 60).await;
    assert_eq!((outcomes(&again), again.foreign), (vec![Outcome::Unchanged; 3], vec![]));
    assert_eq!(world.fake.count("setchannel"), 3);
}

#[tokio::test]
async fn a_fee_change_after_a_splice_out_leaves_the_limits_alone() {
    let world = World::new().await;
    world.fake.with(|node| node.channel(0).total_msat = 600_000_000);

    assert_eq!(outcomes(&world.apply(RULES, NOW_S).await), vec![Outcome::Changed; 3]);
    assert_eq!(world.fake.with(|node| node.channel(0).most_msat), 990_000_000);
}

#[tokio::test]
async fn lost_responses_are_resolved_by_reading_back_and_never_sent_twice() {
    let world = World::new().await;
    world.fake.fail("setchannel", 1, Fault::CutAfter);
    world.fake.fail("setchannel", 2, Fault::CutBefore);
    world.fake.fail("setchannel", 3, Fault::Garbage);
    let applied = world.apply(RULES, NOW_S).await;
    let old = "the channel is still at its old policy".to_owned();
    let wanted = [Outcome::Changed, Outcome::NotInForce(old), Outcome::Changed];
    assert_eq!((outcomes(&applied), world.fake.count("setchannel")), (wanted.to_vec(), 3));
    assert!(world.apply(RULES, NOW_S + 60).await.is_complete());
    assert_eq!((world.rates(), world.fake.count("setchannel")), (vec![777; 3], 4));
}

#[tokio::test]
async fn an_unavailable_node_ends_the_run_but_one_rejected_channel_does_not() {
    let world = World::new().await;
    world.fake.fail("setchannel", 2, Fault::Refuse(-1, "not this one"));
    let applied = world.apply(RULES, NOW_S).await;
    assert!(
        matches!(&applied.channels[1].outcome, Outcome::Refused(why) if why.contains("not this"))
    );
    assert_eq!((world.rates(), applied.stopped), (vec![777, 500, 777], None));

    for socket in [SocketState::Absent, SocketState::Stale] {
        world.fake.set_socket(socket);
        let error = world.try_apply(RULES, NOW_S + 60).await.unwrap_err().to_string();
        assert!(error.contains("not responding"), "{error}");
    }

    world.fake.set_socket(SocketState::Open);
    for fault in [Fault::Hang, Fault::Garbage, Fault::Slow(Duration::from_secs(60))] {
        world.fake.fail("getinfo", 1, fault);
        assert!(world.try_apply(RULES, NOW_S + 60).await.is_err());
    }
    assert!(world.apply(RULES, NOW_S + 90).await.is_complete());
    assert_eq!(world.rates(), [777; 3]);
}

#[tokio::test]
async fn a_node_that_restarts_in_the_middle_leaves_the_rest_to_the_next_run() {
    let world = World::new().await;
    world.fake.fail("setchannel", 2, Fault::Hang);
    let rules = compiled(RULES);
    let mut manager = world.manager();
    let run = manager.apply(&rules, "digest", false, NOW_S);
    let restart = async {
        wait_for_async("the update", Duration::from_secs(60), async || {
            world.fake.count("setchannel") >= 2
        })
        .await;
        world.fake.set_socket(SocketState::Absent);
    };

    let (applied, ()) = tokio::join!(run, restart);
    let applied = applied.unwrap();
    assert!(applied.stopped.is_some(), "{applied:?}");
    assert_eq!(outcomes(&applied), [Outcome::Changed, Outcome::NotReached, Outcome::NotReached]);
    drop(manager);

    world.fake.set_socket(SocketState::Open);
    let next = world.apply(RULES, NOW_S + 60).await;
    assert_eq!((next.resolved, next.is_complete(), world.rates()), (1, true, vec![777; 3]));
}

#[tokio::test]
async fn a_rollback_restores_the_whole_policy() {
    let world = World::new().await;
    let before = world.node.policy(chan_id(0)).await.unwrap();
    let rules = format!("{RULES}min_htlc_msat = 5000\nmax_htlc_msat = 400000000\n");
    assert!(world.apply(&rules, NOW_S).await.is_complete());
    assert_ne!(world.node.policy(chan_id(0)).await.unwrap(), before);
    let manager = world.manager();
    let change = manager.history().confirmed(chan_id(0), 1).unwrap().remove(0);
    let undone = manager.undo(&change, "point", "revenue fell", NOW_S + 60).await.unwrap();
    assert_eq!(undone.outcome, Outcome::Changed);
    assert_eq!(world.node.policy(chan_id(0)).await.unwrap(), before);
}

#[tokio::test]
async fn limits_at_the_circuit_breaker_change_as_fees_do() {
    use debal_tests::breaker_fake::{Fake as Service, Fault as Broken};
    let world = World::new().await;
    let service = Service::start(debal_tests::cln_fake::OWN_KEY).await;
    let breaker = || Some(debal_lightning::breaker::Breaker::new(&service.address()).unwrap());
    let apply = async |rules: &str, dry_run: bool, now_s: i64| {
        let mut manager = world.manager().with_breaker(breaker());
        manager.apply(&compiled(rules), "digest", dry_run, now_s).await
    };
    let rules = "[default]\nstrategy = ignore_fees\ncb_max_hourly_rate = 60\ncb_mode = 3\n";

    let dry = apply(rules, true, NOW_S).await.unwrap();
    assert_eq!((dry.limits.len(), service.count("UpdateLimits")), (2, 0));

    // The first peer has two channels, whose rates add up. `max_pending` comes from the default.
    let done = apply(rules, false, NOW_S).await.unwrap();
    assert!(
        done.is_complete() && done.limits.iter().all(|limit| limit.outcome == Outcome::Changed)
    );
    let wanted = [(PEERS[0].to_owned(), (120, 10, 3)), (PEERS[1].to_owned(), (60, 10, 3))];
    assert_eq!(service.limits(), wanted.into());
    let again = apply(rules, false, NOW_S + 60).await.unwrap();
    assert_eq!((again.limits, service.count("UpdateLimits")), (vec![], 2));

    // Responses that are lost after and before the update is applied, and a rejection.
    let rules = rules.replace("60", "30");
    service.fail("UpdateLimits", Broken::CutAfter);
    service.fail("UpdateLimits", Broken::CutBefore);
    let lost = apply(&rules, false, NOW_S + 120).await.unwrap();
    assert_eq!(lost.limits[0].outcome, Outcome::Changed);
    assert!(matches!(lost.limits[1].outcome, Outcome::NotInForce(_)), "{lost:?}");
    service.fail("UpdateLimits", Broken::Refuse("no"));
    let refused = apply(&rules, false, NOW_S + 180).await.unwrap();
    assert!(matches!(refused.limits[0].outcome, Outcome::Refused(_)) && !refused.is_complete());

    let clear = "[default]\nstrategy = ignore_fees\ncb_clear_limit = true\n";
    assert!(apply(clear, false, NOW_S + 240).await.unwrap().is_complete());
    assert_eq!(service.limits().len(), 0);

    // A change that a crash left pending is resolved by querying the service.
    let manager = world.manager();
    let run = manager.history().begin_run(NOW_S, "digest", false).unwrap();
    manager.history().decide_limit(run, PEERS[0], (None, None), NOW_S).unwrap();
    drop(manager);
    assert_eq!(apply(clear, false, NOW_S + 300).await.unwrap().resolved, 1);
    assert_eq!(world.manager().history().open_limit_changes().unwrap(), []);

    let other_service = Service::start("02ff").await;
    let other = debal_lightning::breaker::Breaker::new(&other_service.address()).unwrap();
    let mut manager = world.manager().with_breaker(Some(other));
    let error = manager.apply(&compiled(clear), "digest", false, NOW_S).await.unwrap_err();
    assert!(error.to_string().contains("attached to 02ff, not to this node"), "{error}");
    assert_eq!(other_service.calls(), ["GetInfo"]);
}

#[tokio::test]
async fn only_new_forwards_are_read_and_an_opening_fee_is_fetched_once() {
    let world = World::new().await;

    // The bookkeeper's list also has many routed payments.
    world.fake.with(|node| {
        let routed = |second: u64| {
            serde_json::json!({"account": "x", "tag": "routed", "credit_msat": 51, "debit_msat": 0,
                               "currency": "bc", "timestamp": 1_700_000_000 + second})
        };
        node.income.extend((0..1_000).map(routed));
    });

    let cost = "[default]\nstrategy = cost\n";
    let applied = world.apply(cost, NOW_S).await;
    assert_eq!(applied.channels[0].new.fee_ppm, 1_500);
    assert_eq!(world.manager().history().forwards_since(0).unwrap().len(), 3);
    world.fake.forget_calls();

    // A forward that arrived before the others, but settles only now.
    world.fake.with(|node| {
        node.settle(4, 1_719_990_000, 7_000_000, 7_000);
        node.forwards.get_mut(&4).unwrap()["updated_index"] = 9.into();
    });
    let applied = world.apply(cost, NOW_S + 60).await;
    assert_eq!(applied.channels[0].new.fee_ppm, 1_500);
    assert_eq!(world.manager().history().forwards_since(0).unwrap().len(), 4);
    let calls = (world.fake.count("listforwards"), world.fake.count("bkpr-listincome"));
    assert_eq!(calls, (1, 0));

    // A failed query for a peer or for the fee rates does not end the pass.
    world.fake.fail("listnodes", 1, Fault::Refuse(-1, "no such luck"));
    world.fake.fail("feerates", 1, Fault::Refuse(-1, "no estimates yet"));
    let rules =
        format!("[a]\nnode.min_channels = 1\nonchain.min_fee_rate = 1\nstrategy = ignore\n{RULES}");
    let applied = world.apply(&rules, NOW_S + 90).await;
    assert_eq!(applied.stopped, None);
    assert_eq!(world.node.remarks().len(), 2);
}

#[tokio::test]
async fn failed_forwards_are_read_once_and_leave_with_their_window() {
    let world = World::new().await;
    let refuse = |numbers: std::ops::Range<u64>, ago_s: u64| {
        world.fake.with(|node| {
            for number in numbers {
                node.settle(number, NOW_S.unsigned_abs() - ago_s, 500_000_000, 0);
                let forward = node.forwards.get_mut(&number).unwrap();
                forward["status"] = "local_failed".into();
                forward["failcode"] = 4_103.into();
            }
        });
    };

    let mut manager = world.manager();
    let mut failed = async |failed_s, now_s| {
        let needs = Needs { failed_s, ..Needs::default() };
        manager.snapshot(now_s, &needs).await.unwrap().node.failed_forwards.len()
    };

    refuse(10..20, 5_000);
    refuse(20..2_520, 3_000);
    assert_eq!(failed(3_600, NOW_S).await, 2_500);
    refuse(3_000..3_002, 10);
    world.fake.forget_calls();
    assert_eq!(failed(3_600, NOW_S).await, 2_502);
    assert_eq!(world.fake.count("listforwards"), 1);
    assert_eq!(failed(3_600, NOW_S + 1_000).await, 2);
    assert_eq!(failed(7_200, NOW_S + 1_000).await, 2_512, "a longer window reads further back");
}

#[tokio::test]
async fn only_a_failure_for_lack_of_balance_counts() {
    let world = World::new().await;

    // Below the smallest HTLC, within the balance, above it, and above the largest HTLC.
    let amounts_msat = [1, 50_000_000, 500_000_000, 995_000_000];
    world.fake.with(|node| {
        for (number, amount_msat) in (10..).zip(amounts_msat) {
            node.settle(number, NOW_S.unsigned_abs() - 10, amount_msat, 0);
            let forward = node.forwards.get_mut(&number).unwrap();
            forward["status"] = "local_failed".into();
            forward["failcode"] = 4_103.into();
        }
    });

    let needs = Needs { failed_s: 3_600, ..Needs::default() };
    let state = world.manager().snapshot(NOW_S, &needs).await.unwrap();
    let failed = state.node.failed_forwards.iter().map(|failure| failure.amt_msat);
    assert_eq!(failed.collect::<Vec<_>>(), [500_000_000]);
}

#[tokio::test]
async fn forwards_and_the_start_of_learning_follow_a_splice() {
    let rules = "[default]\nstrategy = revenue_max\nlearning_enabled = true\n";
    let needs = Needs { forwards_s: 86_400, ..Needs::default() };
    let second_pass = async |is_spliced| {
        let world = World::new().await;
        world.fake.with(|node| node.settle(1, NOW_S.unsigned_abs() - 10, 50_000_000, 5_000));
        let sold_by = async |now_s| {
            let state = world.manager().snapshot(now_s, &needs).await.unwrap();
            let id = state.node.forwards[0].chan_id_out;
            state.channels.iter().position(|channel| channel.chan_id == id).unwrap()
        };
        let place = sold_by(NOW_S).await;
        let before = world.apply(rules, NOW_S).await.channels.remove(place);
        if is_spliced {
            world.fake.with(|node| node.splice(place, "900x1x0"));
        }
        assert_eq!(sold_by(NOW_S + 60).await, place);
        let after = world.apply(rules, NOW_S + 60).await.channels.remove(place);
        assert_eq!(before.notes, after.notes, "no forward has arrived");
        after
    };

    let unchanged = second_pass(false).await;
    let spliced = second_pass(true).await;
    assert_ne!(unchanged.chan_id, spliced.chan_id);
    assert_eq!(unchanged.notes, spliced.notes);
}

#[tokio::test]
async fn a_node_that_stores_its_failures_needs_no_subscription() {
    let world = World::new().await;
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let cycles = Cycles::NONE;
    let listening = debal_fees_manager::listen(&world.node, &cycles, sender, Duration::ZERO);
    assert!(futures::FutureExt::now_or_never(listening).is_none());
    assert!(receiver.try_recv().is_err());
}
