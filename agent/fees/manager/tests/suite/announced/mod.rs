//! Announced limits on fake nodes, beside fee rules and other tools, with a simulated clock.

mod sequences;

use debal_fees::announced::{Reason, Rounding};
use debal_fees::{Needs, Options, Rules};
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{
    Announcer, Applied, ChannelLimit, ClnNode, Cycles, FeeManager, FeeNode, Following, Outcome,
    Pace, Treatment,
};
use debal_lightning::cln::{Cln, Timeouts};
use debal_tests::lnd_fake::proto::lnrpc::Htlc;
use debal_tests::lnd_fake::{Fake, Fault, chan_id, lopsided};
use serde_json::json;
use std::collections::BTreeSet;

const NOW_S: i64 = 1_720_000_000;
const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";
const FOLLOWING: Following =
    Following { theta_sat: 200_000, rounding: Rounding::Up, withheld: None };
const FOLLOW: Treatment = Treatment::Follow(FOLLOWING);
const RESTORE: Treatment = Treatment::Release;
const LND_CEILING_MSAT: u64 = 4_950_000_000;

enum Node {
    Lnd(Fake),
    Cln(debal_tests::cln_fake::Fake),
}

/// A node whose channel 2 is depleted, with 50,000 sat to spend.
struct World {
    node: Node,
    directory: tempfile::TempDir,
}

impl World {
    async fn lnd() -> Self {
        let mut node = lopsided(NOW_S.unsigned_abs());
        node.policy(chan_id(2)).inbound_fee_rate_milli_msat = -70;
        Self { node: Node::Lnd(Fake::start(node).await), directory: tempfile::tempdir().unwrap() }
    }

    fn cln() -> Self {
        let mut node = debal_tests::cln_fake::sample();
        node.channel(2).to_us_msat = 60_000_000;
        node.channel(2).connected = true;
        let node = Node::Cln(debal_tests::cln_fake::Fake::start(node));
        Self { node, directory: tempfile::tempdir().unwrap() }
    }

    async fn client(&self) -> Box<dyn FeeNode> {
        match &self.node {
            Node::Lnd(fake) => Box::new(crate::connected(fake).await),
            Node::Cln(fake) => Box::new(
                ClnNode::connect(Cln::new(fake.socket(), Timeouts::default())).await.unwrap(),
            ),
        }
    }

    fn history(&self) -> FeeHistory {
        FeeHistory::open(&self.directory.path().join("fees.db")).unwrap()
    }

    /// Each run is that of a new process. Returns the depleted channel, which is the last.
    async fn announce(&self, treatment: Treatment, after_s: i64) -> ChannelLimit {
        let mut announcer = Announcer::new(self.client().await, self.history());
        let limits = announcer.update(|_| treatment, &BTreeSet::new(), NOW_S + after_s).await;
        limits.unwrap().into_iter().max_by_key(|limit| limit.channel.chan_id).unwrap()
    }

    /// The history of a command that runs beside the agent.
    fn other_history(&self) -> FeeHistory {
        FeeHistory::open(&self.directory.path().join("other.db")).unwrap()
    }

    async fn apply(&self, settings: &str, after_s: i64) -> Applied {
        self.apply_with(self.history(), settings, after_s).await
    }

    async fn apply_with(&self, history: FeeHistory, settings: &str, after_s: i64) -> Applied {
        let text = format!("[default]\nstrategy = static\n{settings}\n");
        let rules = Rules::compile(&text, "rules", &mut |_| unreachable!(), Options::default());
        let node = self.client().await;
        let mut manager = FeeManager::new(node.as_ref(), history, Pace::MANUAL, Cycles::NONE);
        manager.apply(&rules.unwrap(), settings, false, NOW_S + after_s).await.unwrap()
    }

    async fn policy(&self) -> debal_fees::state::Policy {
        let mut state = self.client().await.state(NOW_S, &Needs::default()).await.unwrap();
        state.channels.pop().unwrap().local_policy
    }

    /// Sets lnd's settled balance, and its only pending HTLC.
    fn set_balance(&self, sat: u64, htlc: Option<Htlc>) {
        let Node::Lnd(fake) = &self.node else { unreachable!() };
        let pending_sat = |incoming| {
            htlc.as_ref().filter(|htlc| htlc.incoming == incoming).map_or(0, |htlc| htlc.amount)
        };
        fake.with(|node| {
            let channel = &mut node.channel(chan_id(2)).channel;
            channel.local_balance = sat.cast_signed() - pending_sat(false);
            channel.remote_balance = 4_997_190 - sat.cast_signed() - pending_sat(true);
            channel.pending_htlcs = htlc.clone().into_iter().collect();
        });
    }

    /// As another tool would.
    fn set_limit(&self, msat: u64) {
        match &self.node {
            Node::Lnd(fake) => fake.with(|node| node.policy(chan_id(2)).max_htlc_msat = msat),
            Node::Cln(fake) => fake.with(|node| node.channel(2).most_msat = msat),
        }
    }
}

#[tokio::test]
async fn only_the_limit_changes_and_the_operators_own_returns() {
    for world in [World::lnd().await, World::cln()] {
        world.set_limit(700_000_000);
        let before = world.policy().await;

        world.announce(FOLLOW, 0).await;
        let lowered = debal_fees::state::Policy { max_htlc_msat: 80_000_003, ..before };
        assert_eq!(world.policy().await, lowered);
        assert!(!world.announce(FOLLOW, 1).await.has_changed(), "a restart changes nothing");

        world.announce(RESTORE, 60).await;
        assert_eq!(world.policy().await, before);
        let channel = world.announce(RESTORE, 61).await.channel.chan_id;
        let periods = world.history().lowered_periods(channel, 0).unwrap();
        assert_eq!(periods.iter().map(|period| period.length_s()).collect::<Vec<_>>(), [60]);
        assert!(
            !world.history().limit_records().unwrap().values().any(|record| record.is_in_use())
        );
    }
}

#[tokio::test]
async fn a_lost_response_or_a_refusal_loses_no_ceiling() {
    for fault in [Fault::CutBefore, Fault::CutAfter, Fault::Refuse("no")] {
        let world = World::lnd().await;
        let Node::Lnd(fake) = &world.node else { unreachable!() };
        fake.fail(UPDATE, 1, fault);

        assert!(world.announce(FOLLOW, 0).await.error.is_some(), "{fault:?}");
        assert_eq!(world.announce(FOLLOW, 600).await.announced_msat, 80_000_003);
        assert_eq!(world.announce(RESTORE, 601).await.announced_msat, LND_CEILING_MSAT);
    }
}

#[tokio::test]
async fn fee_changes_and_their_rollback_neither_see_nor_undo_a_limit() {
    for world in [World::lnd().await, World::cln()] {
        world.apply("fee_ppm = 100\nmax_htlc_msat = 600000000", 0).await;
        let channel = world.announce(FOLLOW, 10).await.channel.chan_id;

        let unchanged = world.apply("fee_ppm = 100\nmax_htlc_msat = 600000000", 20).await;
        assert!(unchanged.foreign.is_empty());
        assert!(unchanged.channels.iter().all(|run| run.outcome == Outcome::Unchanged));

        // A rule's limit is the ceiling, even if it looks like a step.
        let changed = world.apply("fee_ppm = 90\nmax_htlc_msat = 320000000", 30).await;
        let limit = world.announce(FOLLOW, 40).await;
        assert_eq!([limit.previous_msat(), limit.ceiling_msat], [80_000_003, 320_000_000]);

        let node = world.client().await;
        let mut manager =
            FeeManager::new(node.as_ref(), world.history(), Pace::MANUAL, Cycles::NONE);
        manager.snapshot(NOW_S + 50, &Needs::default()).await.unwrap();
        let change = manager.history().confirmed(channel, 1).unwrap().remove(0);
        let point = &changed.channels.last().unwrap().point;
        manager.undo(&change, point, "test", NOW_S + 50).await.unwrap();
        let policy = world.policy().await;
        assert_eq!([policy.fee_ppm, policy.max_htlc_msat], [100, 80_000_003]);
        assert_eq!(world.announce(RESTORE, 60).await.announced_msat, 600_000_000);
    }
}

#[tokio::test]
async fn a_limit_that_another_tool_keeps_rewriting_is_left_alone_for_a_day() {
    let world = World::lnd().await;
    for round in 0..3 {
        assert_eq!(world.announce(FOLLOW, 600 * round).await.announced_msat / 1_000, 80_000);
        world.set_limit(2_500_000_000);
    }

    let limit = world.announce(FOLLOW, 1_800).await;
    assert_eq!((limit.announced_msat, limit.reason), (2_500_000_000, Reason::Contested));
    assert_eq!(world.announce(FOLLOW, 90_000).await.announced_msat, 80_000_003);
}

#[tokio::test]
async fn an_unmarked_step_is_the_ceiling_until_it_is_reset_unless_a_rule_has_set_it() {
    let world = World::lnd().await;
    world.set_limit(640_000_000);

    let limit = world.announce(FOLLOW, 0).await;
    assert_eq!([limit.announced_msat, limit.ceiling_msat], [80_000_003, 640_000_000]);
    assert_eq!(world.announce(Treatment::Recover, 1).await.announced_msat, 640_000_000);
    assert_eq!(world.announce(Treatment::Reset, 2).await.announced_msat, LND_CEILING_MSAT);

    world.apply("max_htlc_msat = 20000000", 3).await;
    assert_eq!(world.announce(Treatment::Reset, 4).await.announced_msat, 20_000_000);
}

#[tokio::test]
async fn a_marked_limit_without_a_record_is_left_to_its_agent_unless_this_one_follows() {
    let world = World::lnd().await;
    world.set_limit(1_250_003);
    for treatment in [Treatment::Restore(Reason::Disabled), Treatment::Release] {
        let limit = world.announce(treatment, 0).await;
        assert_eq!((limit.announced_msat, limit.reason), (1_250_003, Reason::Unrecorded));
    }

    let limit = world.announce(FOLLOW, 1).await;
    assert_eq!([limit.announced_msat, limit.ceiling_msat], [80_000_003, LND_CEILING_MSAT]);
    assert!(limit.is_ceiling_assumed);
}

#[tokio::test]
async fn a_marked_limit_that_is_stored_as_the_ceiling_is_restored_also_without_the_key() {
    let world = World::lnd().await;
    world.announce(FOLLOW, 0).await;
    world.set_limit(10_000_003);
    let key = world.history().limit_records().unwrap().into_keys().next().unwrap();
    let record = debal_fees::announced::LimitRecord::new(chan_id(2), 10_000_003);
    world.history().store_limit_record(&key, &record, NOW_S).unwrap();

    let limit = world.announce(Treatment::Release, 1).await;
    assert_eq!((limit.announced_msat, limit.is_ceiling_assumed), (LND_CEILING_MSAT, true));
}

#[tokio::test]
async fn a_command_with_its_own_history_keeps_the_limit_and_the_ceiling() {
    for world in [World::lnd().await, World::cln()] {
        world.set_limit(700_000_000);
        world.announce(FOLLOW, 0).await;

        world.apply_with(world.other_history(), "fee_ppm = 7\nmin_htlc_msat = 90000000", 1).await;
        let policy = world.policy().await;
        assert_eq!([policy.fee_ppm, policy.max_htlc_msat], [7, 112_000_003]);
        assert_eq!(world.announce(FOLLOW, 2).await.ceiling_msat, 700_000_000);

        // A rule's limit is sent once, and is then hidden like the agent's own.
        for fee_ppm in [6, 5] {
            let rule = format!("fee_ppm = {fee_ppm}\nmax_htlc_msat = 600000000");
            let applied = world.apply_with(world.other_history(), &rule, 1_000).await;
            assert!(applied.foreign.is_empty());

            let limit = world.announce(FOLLOW, 1_001).await;
            assert_eq!([limit.announced_msat / 1_000, limit.ceiling_msat], [160_000, 600_000_000]);
            assert_eq!(limit.has_changed(), fee_ppm == 6);
        }
    }
}

#[tokio::test]
async fn without_a_record_a_rollback_to_a_marked_limit_sets_the_maximum() {
    let world = World::lnd().await;
    world.announce(FOLLOW, 0).await;
    let applied = world.apply_with(world.other_history(), "max_htlc_msat = 600000000", 1).await;

    let node = world.client().await;
    let mut manager =
        FeeManager::new(node.as_ref(), world.other_history(), Pace::MANUAL, Cycles::NONE);
    manager.snapshot(NOW_S + 2, &Needs::default()).await.unwrap();
    let change = manager.history().confirmed(chan_id(2), 1).unwrap().remove(0);
    assert!(debal_fees_manager::hides_old_limit(&change));

    let point = &applied.channels.last().unwrap().point;
    manager.undo(&change, point, "test", NOW_S + 2).await.unwrap();
    assert_eq!(world.policy().await.max_htlc_msat.unsigned_abs(), LND_CEILING_MSAT);
}

#[tokio::test]
async fn a_restore_corrects_the_field_that_a_newer_lnd_refuses() {
    let world = World::lnd().await;
    let Node::Lnd(fake) = &world.node else { unreachable!() };
    fake.with(|node| node.version = "0.20.1-beta".to_owned());
    fake.with(|node| node.policy(chan_id(2)).time_lock_delta = 18);
    let before = world.policy().await;
    assert!(world.announce(FOLLOW, 0).await.is_lowered());

    fake.with(|node| node.version = "0.21.0-beta".to_owned());
    assert_eq!(world.announce(RESTORE, 1).await.error, None);
    assert_eq!(world.policy().await, debal_fees::state::Policy { time_lock_delta: 24, ..before });
}

#[tokio::test]
async fn a_limit_awaits_the_pass_and_the_demand_and_follows_no_unlisted_htlc() {
    let world = World::lnd().await;
    let Node::Lnd(fake) = &world.node else { unreachable!() };
    let withheld =
        Treatment::Follow(Following { withheld: Some(Reason::AwaitsDemand), ..FOLLOWING });
    assert_eq!(world.announce(withheld, 0).await.reason, Reason::AwaitsDemand);
    assert!(world.announce(FOLLOW, 1).await.is_lowered());

    // lnd has deducted an outgoing HTLC that the peer's commitment does not have yet.
    fake.with(|node| node.channel(chan_id(2)).channel.local_balance = 55_000);
    assert!(!world.announce(FOLLOW, 700).await.has_changed());

    world.set_balance(55_000, None);
    let unread = Treatment::Follow(Following { withheld: Some(Reason::AwaitsPass), ..FOLLOWING });
    assert!(!world.announce(unread, 701).await.has_changed());
    assert_eq!(world.announce(FOLLOW, 702).await.announced_msat, 5_000_003);
    assert!(!world.announce(withheld, 703).await.is_lowered());
}

#[tokio::test]
async fn a_pending_splice_restores_the_limit_and_a_splice_out_caps_it() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    world.announce(FOLLOW, 0).await;
    fake.begin_splice(2, 3_000_000, 0);
    let limit = world.announce(FOLLOW, 1).await;
    assert_eq!((limit.announced_msat, limit.reason), (989_999_997, Reason::Splicing));

    let world = World::cln();
    let funded = Treatment::Follow(Following { theta_sat: 0, ..FOLLOWING });
    world.set_limit(2_000_000_000);
    assert!(!world.announce(Treatment::Restore(Reason::Disabled), 0).await.has_changed());
    assert_eq!(world.announce(funded, 1).await.announced_msat, 990_000_000);
}

#[tokio::test]
async fn held_htlcs_and_a_funded_parallel_channel_keep_the_limit_up() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    fake.with(|node| {
        let held = json!({ "direction": "out", "amount_msat": 49_000_000, "expiry": 850_100, "payment_hash": "00".repeat(32)});
        node.channel(2).htlcs.push(held);
        node.channel(0).to_us_msat = 20_000_000;
    });

    world.announce(FOLLOW, 0).await;
    let limits_msat = fake.with(|node| [0, 2].map(|index| node.channel(index).most_msat));
    assert_eq!(limits_msat, [640_000_003, 80_000_003]);
}

#[tokio::test]
async fn on_core_lightning_a_fall_awaits_a_fees_grace_period_and_the_ceiling_survives_a_splice() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    world.apply("fee_ppm = 900", 0).await;
    assert_eq!(world.announce(FOLLOW, 599).await.reason, Reason::FallNotDue);
    assert_eq!(world.announce(FOLLOW, 600).await.announced_msat, 80_000_003);

    fake.with(|node| node.splice(2, "800100x1x1"));
    assert_eq!(world.announce(RESTORE, 700).await.announced_msat, 990_000_000);
}

#[tokio::test]
async fn on_core_lightning_a_failure_up_to_the_ceiling_is_demand_and_is_counted_once() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    world.set_limit(500_000_000);
    let channel = world.announce(FOLLOW, 0).await.channel.chan_id;
    world.history().count_kept_failures(&[], NOW_S).unwrap();
    fake.with(|node| {
        for (number, msat) in [(100, 300_000_000_u64), (101, 600_000_000)] {
            let forward = json!({
                "in_channel": "800000x101x1", "out_channel": "800000x103x1", "in_htlc_id": number,
                "in_msat": msat, "out_msat": msat, "status": "local_failed", "failcode": 0x1007,
                "received_time": NOW_S + 5,
            });
            node.forwards.insert(number, forward);
        }
    });

    let node = world.client().await;
    let mut manager = FeeManager::new(node.as_ref(), world.history(), Pace::MANUAL, Cycles::NONE);
    for now_s in [NOW_S + 10, NOW_S + 20] {
        let needs = Needs { failed_s: 3_600, ..Needs::default() };
        let state = manager.snapshot(now_s, &needs).await.unwrap();
        manager.history().count_kept_failures(&state.node.failed_forwards, now_s).unwrap();
    }
    assert_eq!(manager.history().balance_failures(0..30_000).unwrap(), [(channel, 1)].into());
}
