//! Quirks of real nodes: being unsynced after a block, channels that the graph has lost or renamed,
//! negative fees, and status changes by the node itself. None may set a wrong fee or end a pass.

use crate::{compiled, connected, outcomes};
use debal_fees_manager::history::{FeeHistory, Intent, Origin, Owner, Part, Policy};
use debal_fees_manager::{Applied, Cycles, FeeManager, FeeNode, LndNode, Outcome, Pace, Proposal};
use debal_tests::lnd_fake::{Fake, Fault, Node, Sample, chan_id, sample};
use std::time::Duration;

const NOW_S: i64 = 1_720_000_000;
const RULES: &str = "[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 777\n";
/// An alias, whose block height is made up.
const ALIAS: u64 = 16_000_001 << 40 | 5;

struct World {
    fake: Fake,
    node: LndNode,
    directory: tempfile::TempDir,
}

impl World {
    async fn new(change: impl FnOnce(&mut Node)) -> Self {
        let mut node = sample(&Sample::default());
        change(&mut node);
        let fake = Fake::start(node).await;
        let node = connected(&fake).await;
        Self { fake, node, directory: tempfile::tempdir().unwrap() }
    }

    fn history(&self) -> FeeHistory {
        FeeHistory::open(&self.directory.path().join("fees.db")).unwrap()
    }

    async fn paced(&self, pace: Pace, rules: &str, now_s: i64) -> Applied {
        let mut manager = FeeManager::new(&self.node, self.history(), pace, Cycles::NONE);
        manager.apply(&compiled(rules), "digest", false, now_s).await.unwrap()
    }

    async fn apply(&self, rules: &str, now_s: i64) -> Applied {
        self.paced(Pace::MANUAL, rules, now_s).await
    }
}

#[tokio::test]
async fn a_node_counts_as_unsynced_only_after_the_grace_period() {
    let lost = "[lost]\nonchain.synced_to_chain = false\nstrategy = static\nfee_ppm = 210000\n\
                [default]\nstrategy = ignore\n";
    let mut world = World::new(|_| {}).await;

    // In a daemon, a single unsynced response is ignored.
    world.fake.with(|node| node.behind_answers = 1);
    assert!(
        outcomes(&world.apply(lost, NOW_S).await)
            .iter()
            .all(|outcome| *outcome == Outcome::Unchanged)
    );
    world.node.poll_sync_status().await;

    // A single run polls until the node is synced.
    world.node = connected(&world.fake).await.with_sync_timeout(Duration::from_secs(30));
    world.fake.with(|node| node.behind_answers = 3);
    assert!(
        outcomes(&world.apply(lost, NOW_S).await)
            .iter()
            .all(|outcome| *outcome == Outcome::Unchanged)
    );
    assert_eq!(world.fake.with(|node| node.behind_answers), 0);

    // Rules that do not use the flag query the node once.
    world.fake.with(|node| node.behind_answers = 9);
    assert!(world.apply(RULES, NOW_S).await.is_complete());
    assert_eq!(world.fake.with(|node| node.behind_answers), 8);

    // A node that stays unsynced counts as such after the grace period.
    world.node = connected(&world.fake).await.with_sync_timeout(Duration::from_millis(300));
    world.fake.with(|node| node.behind_answers = u32::MAX);
    let closed = world.apply(lost, NOW_S + 60).await;
    assert_eq!(outcomes(&closed), vec![Outcome::Changed; 3]);
}

#[tokio::test]
async fn an_error_of_one_channel_or_peer_does_not_end_the_pass() {
    let world = World::new(|node| {
        node.zombies = vec![chan_id(0)];
        node.policy(chan_id(1)).fee_base_msat = -1;
    })
    .await;

    // `FeeReport` takes minutes on a busy node, and must not be called.
    world.fake.fail("/lnrpc.Lightning/FeeReport", 1, Fault::Hang);
    world.fake.fail("/lnrpc.Lightning/GetNodeInfo", 2, Fault::Refuse("no such luck"));

    // A pending change of the zombie channel must not block the run.
    let policy = Policy { fee_ppm: 5, ..Policy::default() };
    let history = world.history();
    let intent = Intent {
        run: None,
        channel: chan_id(0),
        origin: Origin::Rules,
        at_s: NOW_S,
        reason: None,
        undoes: None,
        rules_digest: "digest",
        old: Some(policy),
        new: Policy { fee_ppm: 6, ..policy },
    };
    history.sent(history.decide(&intent).unwrap()).unwrap();
    drop(history);

    let rules = format!("[big]\nnode.min_channels = 999\nstrategy = ignore\n{RULES}");
    let applied = world.apply(&rules, NOW_S).await;
    let Outcome::Error(why) = &applied.channels[0].outcome else { panic!("{applied:?}") };
    assert!(why.contains("the channel is not in the node's graph"), "{why}");
    assert_eq!((&applied.channels[1].outcome, applied.resolved), (&Outcome::Changed, 1));
    assert_eq!(
        applied.channels[1].old.unwrap().base_fee_msat,
        i64::from(u32::MAX),
        "as others see it"
    );
    assert_eq!(world.fake.with(|node| node.policy(chan_id(1)).fee_base_msat), 0);
    assert_eq!(world.fake.count("/lnrpc.Lightning/FeeReport"), 0);
    assert!(world.node.remarks()[0].contains("is skipped"), "{applied:?}");
    assert_eq!(applied.channels[1].alias.as_deref(), Some("alias-peer1"));
}

#[tokio::test]
async fn a_zero_conf_channel_is_found_by_its_confirmed_id() {
    let world = World::new(|node| {
        let channel = &mut node.channel(chan_id(0)).channel;
        channel.zero_conf_confirmed_scid = chan_id(0);
        channel.chan_id = ALIAS;
    })
    .await;
    world.fake.fail("/lnrpc.Lightning/UpdateChannelPolicy", 1, Fault::CutAfter);

    // The rule uses the confirmed id, and the opening is found in that id's block.
    let rules =
        format!("[a]\nchan.id = {}\nstrategy = cost\n[default]\nstrategy = ignore\n", chan_id(0));
    let applied = world.apply(&rules, NOW_S).await;
    assert!(applied.is_complete(), "{applied:?}");
    assert_eq!((applied.channels[0].chan_id, applied.channels[0].new.fee_ppm), (ALIAS, 246));
    assert_eq!(world.fake.with(|node| node.policy(ALIAS).fee_rate_milli_msat), 246);
    let again = world.apply(&rules, NOW_S + 60).await;
    assert_eq!((outcomes(&again), again.foreign.len()), (vec![Outcome::Unchanged; 3], 0));
}

#[tokio::test]
async fn a_channel_that_the_node_disabled_is_left_to_it_and_uses_no_fee_budget() {
    let world = World::new(|node| node.policy(chan_id(0)).disabled = true).await;
    let status = "/routerrpc.Router/UpdateChanStatus";
    let off = "[a]\nchan.id = 800000x101x1\nstrategy = disable\n[default]\nstrategy = ignore\n";
    let applied = world.paced(Pace::DAEMON, RULES, NOW_S).await;
    assert_eq!((&applied.channels[0].outcome, world.fake.count(status)), (&Outcome::Changed, 0));
    world.fake.with(|node| node.policy(chan_id(0)).disabled = false);

    // The fees have just changed, but the status has its own rate limit.
    let applied = world.paced(Pace::DAEMON, off, NOW_S + 60).await;
    assert_eq!((&applied.channels[0].outcome, world.fake.count(status)), (&Outcome::Changed, 1));

    // A restart of the node enables the channel, so it is disabled again at once.
    world.fake.with(|node| node.policy(chan_id(0)).disabled = false);
    let applied = world.paced(Pace::DAEMON, off, NOW_S + 120).await;
    assert_eq!((&applied.channels[0].outcome, world.fake.count(status)), (&Outcome::Changed, 2));

    // We enable a channel that we have disabled, once the pace allows it.
    let waits = world.paced(Pace::DAEMON, RULES, NOW_S + 180).await;
    assert!(matches!(waits.channels[0].outcome, Outcome::HeldBack(_)), "{waits:?}");
    let on = world.paced(Pace::MANUAL, RULES, NOW_S + 240).await;
    assert_eq!((&on.channels[0].outcome, world.fake.count(status)), (&Outcome::Changed, 3));
    assert!(!world.fake.with(|node| node.policy(chan_id(0)).disabled));
    assert_eq!(world.history().changes_since(chan_id(0), Part::Fees, 0).unwrap(), 1);
}

#[tokio::test]
async fn a_field_that_no_rule_sets_never_causes_a_rejection() {
    let world = World::new(|node| {
        node.version = "0.21.2-beta".to_owned();
        // Older versions accepted a short time lock delta, and the capacity as the maximum HTLC.
        let policy = node.policy(chan_id(0));
        policy.time_lock_delta = 18;
        policy.max_htlc_msat = 5_000_000_000;
    })
    .await;
    let applied = world.apply(RULES, NOW_S).await;
    assert!(applied.is_complete(), "{applied:?}");
    let new = applied.channels[0].new;
    assert_eq!((new.time_lock_delta, new.max_htlc_msat), (24, 4_950_000_000));
    let again = world.apply(RULES, NOW_S + 60).await;
    assert_eq!((outcomes(&again), again.foreign.len()), (vec![Outcome::Unchanged; 3], 0));

    // The node reads 0 as "unchanged", so sending it would repeat on every run.
    let zero = format!("{RULES}max_htlc_msat = 0\n");
    assert_eq!(outcomes(&world.apply(&zero, NOW_S + 90).await), vec![Outcome::Unchanged; 3]);

    // The rollback must be accepted too.
    let change = world.history().confirmed(chan_id(0), 1).unwrap().remove(0);
    let mut manager = FeeManager::new(&world.node, world.history(), Pace::MANUAL, Cycles::NONE);
    manager.snapshot(NOW_S + 99, &debal_fees::Needs::default()).await.unwrap();
    let point = debal_tests::lnd_fake::channel_point(0);
    let undone = manager.undo(&change, &point, "why not", NOW_S + 99).await.unwrap();
    assert_eq!(undone.outcome, Outcome::Changed);
}

#[tokio::test]
async fn a_channel_that_the_graph_has_lost_is_put_back_where_the_node_can() {
    let lose = |node: &mut Node| node.channel(chan_id(0)).in_graph = false;
    let world = World::new(lose).await;
    let applied = world.apply(RULES, NOW_S).await;
    assert!(applied.is_complete(), "{applied:?}");
    assert_eq!(world.fake.with(|node| node.policy(chan_id(0)).fee_rate_milli_msat), 777);
    let again = world.apply(RULES, NOW_S + 60).await;
    assert_eq!((outcomes(&again), again.foreign.len()), (vec![Outcome::Unchanged; 3], 0));

    let old = World::new(|node| {
        lose(node);
        node.version = "0.17.5-beta".to_owned();
    });
    let applied = old.await.apply(RULES, NOW_S).await;
    assert!(matches!(applied.channels[0].outcome, Outcome::Error(_)), "{applied:?}");
    assert_eq!(applied.channels[1].outcome, Outcome::Changed);
}

#[tokio::test]
async fn a_missing_edge_is_put_back_only_once_a_close_would_have_been_reported() {
    let world = World::new(|node| node.version = "0.21.6-beta".to_owned()).await;
    let height = world.fake.with(|node| node.block_height);
    let is_restored_at = async |blocks: u32| {
        world.fake.with(|node| node.block_height = height + blocks);
        let applied = world.apply(RULES, NOW_S + 600 * i64::from(blocks)).await;
        assert!(applied.is_complete(), "{applied:?}");
        world.fake.with(|node| node.channel(chan_id(0)).in_graph)
    };

    // The second loss gets a wait of its own.
    for lost_at in [0, 100] {
        world.fake.with(|node| node.channel(chan_id(0)).in_graph = false);
        assert!(!is_restored_at(lost_at).await);
        assert!(!is_restored_at(lost_at + 5).await);
        assert!(is_restored_at(lost_at + 6).await);
        assert!(is_restored_at(lost_at + 7).await);
    }
}

#[tokio::test]
async fn a_cost_that_is_not_known_now_leaves_its_channel_alone() {
    let world = World::new(|_| {}).await;
    world.fake.fail("/lnrpc.Lightning/GetTransactions", 1, Fault::Refuse("busy"));
    let cost = "[default]\nstrategy = cost\n";
    let applied = world.apply(cost, NOW_S).await;
    let Outcome::Error(why) = &applied.channels[0].outcome else { panic!("{applied:?}") };
    assert!(why.contains("not available") && why.contains("busy"), "{why}");
    let applied = world.apply(cost, NOW_S + 60).await;
    assert_eq!(applied.channels[0].new.fee_ppm, 246);
}

#[tokio::test]
async fn one_history_serves_one_node() {
    let world = World::new(|_| {}).await;
    world.apply(RULES, NOW_S).await;
    let other = Fake::start(Node {
        key: debal_tests::lnd_fake::PEERS[1].to_owned(),
        alias: "away".to_owned(),
        channels: Vec::new(),
        ..sample(&Sample::default())
    })
    .await;

    let node = connected(&other).await;
    let mut manager = FeeManager::new(&node, world.history(), Pace::MANUAL, Cycles::NONE);
    let refused = manager.snapshot(NOW_S, &debal_fees::Needs::default()).await.unwrap_err();
    let why = refused.to_string();
    assert!(why.contains("home (02f6") && why.contains("away (03aa"), "{why}");
    assert!(why.contains("--history"), "{why}");
}

#[tokio::test]
async fn an_internal_error_about_one_channel_ends_no_pass() {
    let world = World::new(|node| node.channel(chan_id(2)).channel.lifetime = -3).await;
    world.fake.fail("/lnrpc.Lightning/GetChanInfo", 1, Fault::Internal);
    let applied = world.apply(RULES, NOW_S).await;
    let seen = outcomes(&applied);
    assert!(
        matches!(seen[..], [Outcome::Error(_), Outcome::Changed, Outcome::Changed]),
        "{seen:?}"
    );
    assert!(world.node.remarks()[0].contains("is skipped"));
}

#[tokio::test]
async fn a_temporary_absence_from_the_graph_is_not_a_foreign_change() {
    let world = World::new(|_| {}).await;
    world.apply(RULES, NOW_S).await;
    for (zombies, at_s) in [(vec![chan_id(0)], NOW_S + 600), (Vec::new(), NOW_S + 1_200)] {
        world.fake.with(|node| node.zombies = zombies);
        assert!(world.apply(RULES, at_s).await.foreign.is_empty());
    }
    assert_eq!(world.history().confirmed(chan_id(0), 9).unwrap().len(), 1);
}

#[tokio::test]
async fn another_node_resolves_nothing_that_was_left_open() {
    let world = World::new(|_| {}).await;
    let history = world.history();
    history.belongs_to(&Owner { pubkey: "02".repeat(33), alias: "other".to_owned() }).unwrap();
    let intent = Intent {
        run: None,
        channel: chan_id(77),
        origin: Origin::Rules,
        at_s: NOW_S,
        reason: None,
        undoes: None,
        rules_digest: "digest",
        old: Some(Policy::default()),
        new: Policy { fee_ppm: 6, ..Policy::default() },
    };
    history.sent(history.decide(&intent).unwrap()).unwrap();

    let mut manager = FeeManager::new(&world.node, history, Pace::MANUAL, Cycles::NONE);
    let refused = manager.apply(&compiled(RULES), "digest", false, NOW_S).await.unwrap_err();
    assert!(refused.to_string().contains("other (0202"), "{refused}");
    assert_eq!(world.history().open_changes().unwrap().len(), 1);
}

#[tokio::test]
async fn approved_values_are_sent_while_the_proposal_is_valid() {
    let world = World::new(|_| {}).await;
    let run = async |ppm: &str, approved: Vec<Proposal>| {
        let mut manager = FeeManager::new(&world.node, world.history(), Pace::DAEMON, Cycles::NONE);
        manager.only_approved(approved);
        manager.apply(&compiled(&RULES.replace("777", ppm)), "digest", false, NOW_S).await.unwrap()
    };
    let rates =
        || [0, 1, 2].map(|at| world.fake.with(|node| node.policy(chan_id(at)).fee_rate_milli_msat));
    let before = rates();

    let proposed = run("3000", Vec::new()).await;
    assert!(proposed.channels.iter().all(|channel| channel.waits_for_approval()));
    let approved: Vec<Proposal> = proposed.channels[..2].iter().map(Proposal::from).collect();

    // The rules now move the rate in the other direction.
    run("0", approved.clone()).await;
    assert_eq!(rates(), before);

    // The rules now ask for a little more, and the second channel has been changed by hand.
    world.fake.with(|node| node.policy(chan_id(1)).fee_rate_milli_msat = 42);
    run("3100", approved).await;
    assert_eq!(rates(), [3_000, 42, before[2]]);
}

#[tokio::test]
async fn the_policies_of_many_channels_come_from_one_call() {
    let world = World::new(|node| {
        for index in 3..10 {
            let mut open = node.channel(chan_id(0)).clone();
            open.channel.chan_id = chan_id(index);
            open.channel.channel_point = debal_tests::lnd_fake::channel_point(index);
            node.channels.push(open);
        }
        node.policy(chan_id(9)).fee_rate_milli_msat = 909;
        node.channel(chan_id(4)).in_graph = false;
        let key = node.key.clone();
        let mut own = node.nodes.values().next().unwrap().clone();
        own.node.as_mut().unwrap().pub_key.clone_from(&key);
        node.nodes.insert(key, own);
    })
    .await;

    let together = "/lnrpc.Lightning/GetNodeInfo";
    let single = "/lnrpc.Lightning/GetChanInfo";
    let read = async || {
        world.fake.forget_calls();
        let state = world.node.state(NOW_S, &debal_fees::Needs::default()).await.unwrap();
        assert_eq!(state.channels[9].local_policy.fee_ppm, 909);
        assert!(state.channels[4].switches.absent_from_graph);
        (format!("{:?}", state.channels), world.fake.count(together), world.fake.count(single))
    };

    let (channels, node_calls, channel_calls) = read().await;
    assert!(node_calls == 1 && channel_calls <= 2, "{node_calls} {channel_calls}");
    world.fake.fail(together, 1, Fault::Internal);
    assert_eq!(read().await, (channels, 1, 10));
}
