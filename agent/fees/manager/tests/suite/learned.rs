//! Learned fees over simulated days, on a fake lnd whose payers react to the current rate. The
//! manager runs as in the daemon.

use crate::{compiled, connected};
use debal_fees::learn::DAY_S;
use debal_fees::learn::market::{Earned, Kind, Market, View};
use debal_fees_manager::history::{ChangeState, FeeHistory, ForwardRow, Origin};
use debal_fees_manager::{ChannelRun, CycleRecords, Cycles, FeeManager, LndNode, Outcome, Pace};
use debal_test_support::wait_for_async;
use debal_tests::lnd_fake::proto::lnrpc::ForwardingEvent;
use debal_tests::lnd_fake::{Fake, Sample, chan_id, sample};
use std::path::PathBuf;
use std::time::Duration;

const START_S: i64 = 1_720_000_000;
const CHANNEL: u64 = chan_id_of_first();
const RULES: &str = "[default]\nstrategy = revenue_max\nfee_ppm = 200\nmin_fee_ppm = 40\n\
                     max_fee_ppm = 2500\nlearning_enabled = true\nenable_auto_rollback = true\n\
                     trial_min_forwards = 3\n";
const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";

const fn chan_id_of_first() -> u64 {
    (800_000 << 40) | (101 << 16) | 1
}

struct World {
    fake: Fake,
    node: LndNode,
    directory: tempfile::TempDir,
    /// The numbers of outgoing and incoming forwards that have been copied to the node.
    copied: std::cell::Cell<(usize, usize)>,
}

impl World {
    /// One channel, at 200 ppm.
    async fn new(capacity_msat: u64) -> Self {
        assert_eq!(chan_id(0), CHANNEL);
        let mut node = sample(&Sample { forwards: 0, ..Sample::default() });
        node.channels.truncate(1);
        node.policy(CHANNEL).fee_rate_milli_msat = 200;
        node.channels[0].channel.capacity = (capacity_msat / 1_000) as i64;
        let fake = Fake::start(node).await;
        let node = connected(&fake).await;
        Self { fake, node, directory: tempfile::tempdir().unwrap(), copied: (0, 0).into() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Copies the market's new forwards and its balance to the node.
    fn copy_market(&self, view: &View<'_>) {
        let (out, incoming_count) = self.copied.get();
        self.copied.set((view.forwards.len(), view.incoming.len()));

        let event = |at_s: i64, number: usize, (from, to): (u64, u64), msat: u64, fee_msat: u64| {
            let at_s = (START_S + at_s).unsigned_abs();
            ForwardingEvent {
                timestamp: at_s,
                chan_id_in: from,
                chan_id_out: to,
                amt_in: (msat + fee_msat) / 1_000,
                amt_out: msat / 1_000,
                fee: fee_msat / 1_000,
                fee_msat,
                amt_in_msat: msat + fee_msat,
                amt_out_msat: msat,
                timestamp_ns: at_s * 1_000_000_000 + number as u64 % 1_000_000_000,
            }
        };

        let sent = view.forwards.iter().enumerate().skip(out);
        let sent = sent.map(|(index, forward)| {
            event(forward.at_s, index, (7, CHANNEL), forward.amount_msat, forward.fee_msat)
        });
        let incoming = view.incoming.iter().enumerate().skip(incoming_count);
        let incoming =
            incoming.map(|(index, (at_s, msat))| event(*at_s, index, (CHANNEL, 7), *msat, 0));
        let mut events: Vec<ForwardingEvent> = sent.chain(incoming).collect();
        events.sort_by_key(|event| event.timestamp_ns);

        let local_msat = (view.ratio * view.capacity_msat as f64) as i64;
        self.fake.with(|node| {
            node.forwards.extend(events);
            let channel = &mut node.channels[0].channel;
            channel.local_balance = local_msat / 1_000;
            let left = channel.capacity - local_msat / 1_000 - channel.commit_fee;
            channel.remote_balance = left.max(0);
        });
    }

    async fn pass(&self, history: &str, dry_run: bool, now_s: i64) -> ChannelRun {
        let history = FeeHistory::open(&self.path(history)).unwrap();
        let mut manager = FeeManager::new(&self.node, history, Pace::DAEMON, Cycles::NONE);
        let rules = compiled(RULES);
        let mut applied = manager.apply(&rules, "digest", dry_run, now_s).await.unwrap();
        assert!(applied.foreign.is_empty() && applied.stopped.is_none(), "{applied:?}");
        applied.channels.remove(0)
    }

    fn fee(&self) -> u32 {
        self.fake.with(|node| node.policy(CHANNEL).fee_rate_milli_msat as u32)
    }

    /// Copies the history. No manager is open, so the database is a single file.
    fn copy_history(&self, name: &str) {
        std::fs::copy(self.path("fees.db"), self.path(name)).unwrap();
    }
}

/// Runs a market on the fake node with one pass a day, and calls `each` after every pass.
async fn play(
    world: &World,
    market: &Market,
    mut each: impl AsyncFnMut(&World, i64, &ChannelRun),
) -> Earned {
    let handle = tokio::runtime::Handle::current();
    market.play(200, |view| {
        world.copy_market(view);
        let now_s = START_S + view.now_s;
        tokio::task::block_in_place(|| {
            handle.block_on(async {
                let run = world.pass("fees.db", false, now_s).await;
                each(world, now_s, &run).await;
            });
        });
        world.fee()
    })
}

/// Revenue of a whole market at one fee.
fn fixed(market: &Market, fee_ppm: u32) -> u64 {
    market.play(fee_ppm, |_| fee_ppm).revenue_msat
}

#[tokio::test(flavor = "multi_thread")]
async fn ticks_move_the_fee_towards_the_revenue_maximum_within_limits_and_pace() {
    let mut learned = 0;
    let mut stayed = 0;
    let mut best = 0;
    for seed in [5, 6] {
        let market = Market::draw(Kind::Elastic, 60, seed);
        let mut capacity_msat = 0;
        market.play(200, |view| {
            capacity_msat = view.capacity_msat;
            200
        });
        let world = World::new(capacity_msat).await;

        let mut fees = Vec::new();
        let earned = play(&world, &market, async |world, _, run| {
            assert!((40..=2_500).contains(&world.fee()), "{run:?}");
            assert!(run.notes.iter().any(|note| note.starts_with("learned: ")), "{run:?}");
            fees.push(world.fee());
        })
        .await;

        let grid = [40, 60, 90, 130, 190, 280, 400, 600, 900, 1_300, 1_900, 2_500];
        let by_fee = grid.map(|fee| (fixed(&market, fee), fee));
        let top = by_fee.into_iter().max().unwrap();
        println!("seed {seed}: best {top:?}, stayed {}, learned {earned:?}", fixed(&market, 200));
        println!("  {fees:?}");
        learned += earned.revenue_msat;
        stayed += fixed(&market, 200);
        best += top.0;

        let history = FeeHistory::open(&world.path("fees.db")).unwrap();
        let changes = history.confirmed(CHANNEL, 500).unwrap();
        assert!(changes.iter().all(|change| change.origin == Origin::Learning));
        assert_eq!(changes.len(), earned.changes as usize);
        for pair in changes.windows(2) {
            assert!(pair[0].ended_s.unwrap() - pair[1].ended_s.unwrap() >= DAY_S, "held a day");
        }

        let why = changes[0].reason.as_deref().unwrap();
        assert!(
            why.starts_with("default; learned: ") && why.contains("from your 200 ppm"),
            "{why}"
        );
        let kept = history.newest_decision(CHANNEL).unwrap().unwrap();
        assert!(kept.reason_json.contains("learned: "), "{}", kept.reason_json);
    }

    println!("learned {learned}, stayed {stayed}, best {best}");
    assert!(learned * 10 > stayed * 11, "a tenth more than the rule's own rate");
    assert!(learned * 10 > best * 7, "seven tenths of what hindsight would have earned");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_in_the_middle_gives_the_same_next_decision() {
    let market = Market::draw(Kind::Elastic, 20, 8);
    let world = World::new(8_000_000_000).await;
    let mut compared = 0;
    play(&world, &market, async |world, now_s, run| {
        // Another process with a copy of the history.
        world.copy_history("copy.db");
        let again = world.pass("copy.db", true, now_s).await;
        assert_eq!(again.old, Some(run.new));
        assert_ne!(again.outcome, Outcome::WouldChange);
        let own = world.pass("fees.db", true, now_s + 9 * 3_600).await;
        let copied = world.pass("copy.db", true, now_s + 9 * 3_600).await;
        assert_eq!((own.new, own.notes), (copied.new, copied.notes));
        compared += u32::from(Some(run.new) != run.old);
    })
    .await;
    assert!(compared > 2, "the fee moved {compared} times");
}

#[tokio::test(flavor = "multi_thread")]
async fn time_in_which_the_node_was_not_seen_is_not_usable() {
    let world = World::new(8_000_000_000).await;
    for hour in (0..12).chain(228..231) {
        world.pass("fees.db", false, START_S + hour * 3_600).await;
    }
    let notes = world.pass("fees.db", false, START_S + 231 * 3_600).await.notes.concat();
    assert!(notes.contains("0 of 3 forwards in 13.") || notes.contains("in 14.0"), "{notes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn too_little_data_leaves_the_rules_own_rate_and_a_lost_response_keeps_the_choice() {
    let world = World::new(8_000_000_000).await;
    world.fake.with(|node| node.policy(CHANNEL).fee_rate_milli_msat = 999);
    let young = world.pass("fees.db", false, START_S).await;
    assert_eq!((young.outcome.clone(), young.new.fee_ppm), (Outcome::Changed, 200), "{young:?}");
    assert!(!young.learned);
    assert!(young.notes[1].contains("collecting data, 0 of 3 forwards"), "{:?}", young.notes);

    let event = |index: u64| ForwardingEvent {
        timestamp: START_S.unsigned_abs() + index * 600,
        chan_id_in: 7,
        chan_id_out: CHANNEL,
        amt_in_msat: 50_010_000,
        amt_out_msat: 50_000_000,
        fee_msat: 10_000,
        timestamp_ns: (START_S.unsigned_abs() + index * 600) * 1_000_000_000,
        ..Default::default()
    };
    world.fake.with(|node| node.forwards.extend((1..400).map(event)));

    let mut now_s = START_S + 3 * DAY_S;
    let due = loop {
        let due = world.pass("fees.db", true, now_s).await;
        if due.outcome == Outcome::WouldChange {
            break due;
        }
        now_s += DAY_S;
    };
    assert!(due.learned && due.new.fee_ppm != 200, "{due:?}");

    // The process dies after sending the update, so the change stays pending on disk.
    world.fake.fail(UPDATE, 1, debal_tests::lnd_fake::Fault::Hang);
    let updates = world.fake.count(UPDATE);
    let is_sent = async || world.fake.count(UPDATE) > updates;
    tokio::select! {
        ended = world.pass("fees.db", false, now_s) => panic!("the pass ended: {ended:?}"),
        () = wait_for_async("the update", Duration::from_secs(60), is_sent) => {}
    }
    let open = FeeHistory::open(&world.path("fees.db")).unwrap().open_changes().unwrap();
    assert_eq!((open.len(), open[0].state, open[0].new), (1, ChangeState::Sent, due.new));

    let next = world.pass("fees.db", false, now_s + 600).await;
    assert_eq!((next.outcome, next.new), (Outcome::Changed, due.new));
    let history = FeeHistory::open(&world.path("fees.db")).unwrap();
    assert_eq!(history.open_changes().unwrap(), []);
    assert_eq!(history.confirmed(CHANNEL, 1).unwrap()[0].origin, Origin::Learning);

    // A reverted rate is not tried again for two weeks, and neither is a similar one.
    let change = history.confirmed(CHANNEL, 1).unwrap().remove(0);
    let manager = FeeManager::new(&world.node, history, Pace::DAEMON, Cycles::NONE);
    manager.undo(&change, &due.point, "revenue fell", now_s + 1_200).await.unwrap();
    drop(manager);
    for days in 1..14 {
        let held = world.pass("fees.db", false, now_s + 1_200 + days * DAY_S).await;
        let stays = matches!(held.outcome, Outcome::HeldBack(_) | Outcome::Unchanged);
        assert!(stays && world.fee() == 200, "{held:?}");
    }
}

/// The forwards of one channel's sales, one each hour.
fn sales(channel: u64, from_s: i64, count: i64, fee_ppm: u64) -> Vec<ForwardingEvent> {
    let sale = |hour: i64| ForwardingEvent {
        timestamp_ns: (from_s + hour * 3_600).unsigned_abs() * 1_000_000_000,
        chan_id_in: 7,
        chan_id_out: channel,
        amt_in_msat: 100_000_000 + 100 * fee_ppm,
        amt_out_msat: 100_000_000,
        fee_msat: 100 * fee_ppm,
        ..ForwardingEvent::default()
    };
    (1..=count).map(sale).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reopened_channel_starts_at_the_rate_of_its_predecessors_last_sales() {
    let world = World::new(50_000_000_000).await;
    let rules = compiled("[default]\nstrategy = revenue_max\nlearning_enabled = true\n");
    let pass = async |now_s| {
        let history = FeeHistory::open(&world.path("fees.db")).unwrap();
        let mut manager = FeeManager::new(&world.node, history, Pace::DAEMON, Cycles::NONE);
        manager.apply(&rules, "digest", false, now_s).await.unwrap();
    };

    // Customers buy as much at any rate, so the learned one rises far above the start.
    let mut rates_ppm = Vec::new();
    for day in 0..12 {
        pass(START_S + day * DAY_S).await;
        rates_ppm.push(world.fee());
        let sales = sales(CHANNEL, START_S + day * DAY_S, 20, world.fee().into());
        world.fake.with(|node| node.forwards.extend(sales));
    }
    let sold_ppm = rates_ppm.iter().rev().take(3).sum::<u32>() / 3;
    assert!(sold_ppm > 800, "{rates_ppm:?}");

    let mut channel = world.fake.with(|node| node.channels.remove(0));
    pass(START_S + 12 * DAY_S).await;
    channel.channel.chan_id = chan_id(1);
    channel.ours.as_mut().unwrap().fee_rate_milli_msat = 1;
    world.fake.with(|node| node.channels.push(channel));
    pass(START_S + 13 * DAY_S).await;

    let new_ppm = world.fake.with(|node| node.policy(chan_id(1)).fee_rate_milli_msat as u32);
    assert!(new_ppm.abs_diff(sold_ppm) <= 1, "{new_ppm} after {rates_ppm:?}");
}

/// Takes every forward of 100,000 sat for a cycle.
struct RoundCycles;

impl CycleRecords for RoundCycles {
    fn remove_settled(&self, forwards: &mut Vec<ForwardRow>) {
        forwards.retain(|forward| forward.out_msat != 100_000_000);
    }

    fn has_failed(&self, _: u64) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cycles_are_neither_stored_nor_learned_from() {
    let world = World::new(5_000_000_000).await;
    world.fake.with(|node| node.forwards = sales(CHANNEL, START_S - 30 * DAY_S, 700, 200));

    let history = FeeHistory::open(&world.path("fees.db")).unwrap();
    let cycles = Cycles::of(std::sync::Arc::new(RoundCycles));
    let mut manager = FeeManager::new(&world.node, history, Pace::DAEMON, cycles);
    manager.apply(&compiled(RULES), "digest", false, START_S).await.unwrap();
    assert_eq!(manager.history().forwards_since(0).unwrap(), []);
    assert_eq!(world.fee(), 200);
}
