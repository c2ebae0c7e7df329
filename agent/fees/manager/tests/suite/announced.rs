//! Announced limits on scripted nodes, beside fee rules and other tools. Time is given, not read.

use debal_cln::{Cln, Limits};
use debal_fees::announced::Reason;
use debal_fees::{Needs, Options, Rules};
use debal_fees_history::FeeHistory;
use debal_fees_manager::{
    Announcer, Applied, ChannelLimit, ClnNode, FeeNode, Manager, Outcome, Pace, Treatment,
};
use debal_lnd_fake::{Fake, Fault, chan_id, lopsided};
use serde_json::json;
use std::collections::BTreeSet;

const NOW_S: i64 = 1_720_000_000;
const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";
const FOLLOW: Treatment = Treatment::Follow { theta_sat: 200_000 };
const RESTORE: Treatment = Treatment::Restore(Reason::Disabled);
const LND_CEILING_MSAT: u64 = 4_950_000_000;

enum Node {
    Lnd(Fake),
    Cln(debal_cln_fake::Fake),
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
        let mut node = debal_cln_fake::sample();
        node.channel(2).to_us_msat = 60_000_000;
        node.channel(2).connected = true;
        let node = Node::Cln(debal_cln_fake::Fake::start(node));
        Self { node, directory: tempfile::tempdir().unwrap() }
    }

    async fn client(&self) -> Box<dyn FeeNode> {
        match &self.node {
            Node::Lnd(fake) => Box::new(crate::failures::node(fake).await),
            Node::Cln(fake) => Box::new(
                ClnNode::connect(Cln::new(fake.socket(), Limits::default())).await.unwrap(),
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
        limits.unwrap().into_iter().max_by_key(|limit| limit.chan_id).unwrap()
    }

    async fn apply(&self, settings: &str, after_s: i64) -> Applied {
        let text = format!("[default]\nstrategy = static\n{settings}\n");
        let rules = Rules::compile(&text, "rules", &mut |_| unreachable!(), Options::default());
        let node = self.client().await;
        let mut manager = Manager::new(node.as_ref(), self.history(), Pace::MANUAL);
        manager.apply(&rules.unwrap(), settings, false, NOW_S + after_s).await.unwrap()
    }

    async fn policy(&self) -> debal_fees::state::Policy {
        let mut state = self.client().await.state(NOW_S, &Needs::default()).await.unwrap();
        state.channels.pop().unwrap().local_policy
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
        let lowered = debal_fees::state::Policy { max_htlc_msat: 80_000_000, ..before };
        assert_eq!(world.policy().await, lowered);
        assert!(!world.announce(FOLLOW, 1).await.has_changed(), "a restart changes nothing");

        world.announce(RESTORE, 60).await;
        assert_eq!(world.policy().await, before);
        let channel = world.announce(RESTORE, 61).await.chan_id;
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
        assert_eq!(world.announce(FOLLOW, 600).await.announced_msat, 80_000_000);
        assert_eq!(world.announce(RESTORE, 601).await.announced_msat, LND_CEILING_MSAT);
    }
}

#[tokio::test]
async fn fee_changes_and_their_rollback_neither_see_nor_undo_a_limit() {
    for world in [World::lnd().await, World::cln()] {
        world.apply("fee_ppm = 100\nmax_htlc_msat = 600000000", 0).await;
        let channel = world.announce(FOLLOW, 10).await.chan_id;

        let unchanged = world.apply("fee_ppm = 100\nmax_htlc_msat = 600000000", 20).await;
        assert!(unchanged.foreign.is_empty());
        assert!(unchanged.channels.iter().all(|run| run.outcome == Outcome::Unchanged));

        // A rule's limit is the ceiling, even if it looks like a step.
        let changed = world.apply("fee_ppm = 90\nmax_htlc_msat = 320000000", 30).await;
        let limit = world.announce(FOLLOW, 40).await;
        assert_eq!([limit.previous_msat, limit.ceiling_msat], [80_000_000, 320_000_000]);

        let node = world.client().await;
        let mut manager = Manager::new(node.as_ref(), world.history(), Pace::MANUAL);
        manager.snapshot(NOW_S + 50, &Needs::default()).await.unwrap();
        let change = manager.history().confirmed(channel, 1).unwrap().remove(0);
        let point = &changed.channels.last().unwrap().point;
        manager.undo(&change, point, "test", NOW_S + 50).await.unwrap();
        let policy = world.policy().await;
        assert_eq!([policy.fee_ppm, policy.max_htlc_msat], [100, 80_000_000]);
        assert_eq!(world.announce(RESTORE, 60).await.announced_msat, 600_000_000);
    }
}

#[tokio::test]
async fn a_tool_that_keeps_rewriting_the_limit_has_its_way_for_a_day() {
    let world = World::lnd().await;
    for round in 0..3 {
        assert_eq!(world.announce(FOLLOW, 600 * round).await.announced_msat, 80_000_000);
        world.set_limit(2_500_000_000);
    }

    let limit = world.announce(FOLLOW, 1_800).await;
    assert_eq!((limit.announced_msat, limit.reason), (2_500_000_000, Reason::Contested));
    assert_eq!(world.announce(FOLLOW, 90_000).await.announced_msat, 80_000_000);
}

#[tokio::test]
async fn a_step_without_a_record_is_left_alone_until_it_is_reset() {
    let world = World::lnd().await;
    world.set_limit(640_000_000);

    let limit = world.announce(FOLLOW, 0).await;
    assert_eq!((limit.announced_msat, limit.reason), (640_000_000, Reason::Unrecorded));
    assert_eq!(world.announce(Treatment::Reset, 1).await.announced_msat, LND_CEILING_MSAT);
}

#[tokio::test]
async fn held_htlcs_and_a_funded_parallel_channel_keep_the_limit_up() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    fake.with(|node| {
        let held = json!({ "direction": "out", "amount_msat": 49_000_000, "expiry": 850_100 });
        node.channel(2).htlcs.push(held);
        node.channel(0).to_us_msat = 20_000_000;
    });

    world.announce(FOLLOW, 0).await;
    let limits_msat = fake.with(|node| [0, 2].map(|index| node.channel(index).most_msat));
    assert_eq!(limits_msat, [640_000_000, 80_000_000]);
}

#[tokio::test]
async fn on_core_lightning_a_fall_awaits_a_fees_grace_period_and_the_ceiling_survives_a_splice() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    world.apply("fee_ppm = 900", 0).await;
    assert_eq!(world.announce(FOLLOW, 599).await.reason, Reason::FallNotDue);
    assert_eq!(world.announce(FOLLOW, 600).await.announced_msat, 80_000_000);

    fake.with(|node| node.splice(2, "800100x1x1"));
    assert_eq!(world.announce(RESTORE, 700).await.announced_msat, 990_000_000);
}

#[tokio::test]
async fn on_core_lightning_a_failure_up_to_the_ceiling_is_demand_and_is_counted_once() {
    let world = World::cln();
    let Node::Cln(fake) = &world.node else { unreachable!() };
    world.set_limit(500_000_000);
    let channel = world.announce(FOLLOW, 0).await.chan_id;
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
    let mut manager = Manager::new(node.as_ref(), world.history(), Pace::MANUAL);
    for now_s in [NOW_S + 10, NOW_S + 20] {
        let needs = Needs { failed_s: 3_600, ..Needs::default() };
        let state = manager.snapshot(now_s, &needs).await.unwrap();
        manager.history().count_kept_failures(&state.node.failed_forwards, now_s).unwrap();
    }
    assert_eq!(manager.history().balance_failures(0..30_000).unwrap(), [(channel, 1)].into());
}
