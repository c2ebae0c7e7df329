//! Compares the figures from cached sums with plain sums, on seeded random histories.

use super::*;
use crate::store::DataDir;
use crate::store::history::{MoveKind, MoveRow};
use debal_fees_manager::history::books::{EntryKind, Flow, Tables};
use debal_fees_manager::history::{FeeHistory, ForwardRow, Owner};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

const START_MS: u64 = 1_000 * DAY_MS;
const NOW_MS: u64 = 1_200 * DAY_MS + 12_345_678;
/// Some forwards come from a clock that was ahead.
const END_MS: u64 = NOW_MS + 3 * DAY_MS;
const CHANNELS: u64 = 5;
const ALIAS: u64 = 900 << 40;

/// Two histories with the same channels and rebalances, of which only one stores the forwards.
struct Histories {
    random: SmallRng,
    stored: tempfile::TempDir,
    plain: tempfile::TempDir,
    forwards: Vec<ForwardRow>,
}

fn open(directory: &tempfile::TempDir) -> FeeHistory {
    FeeHistory::open(&DataDir::new(directory.path()).fee_history()).unwrap()
}

impl Histories {
    fn new(seed: u64) -> Self {
        let mut histories = Self {
            random: SmallRng::seed_from_u64(seed),
            stored: tempfile::tempdir().unwrap(),
            plain: tempfile::tempdir().unwrap(),
            forwards: Vec::new(),
        };
        let channels = (1..=CHANNELS).map(|number| (number << 40, histories.channel())).collect();
        let entries: Vec<Entry> = (0..60).map(|number| histories.rebalance(number)).collect();

        for history in histories.both() {
            history.belongs_to(&Owner { pubkey: "2".repeat(66), alias: String::new() }).unwrap();
            let tables = Tables::of(&history);
            tables.set_channels(&channels).unwrap();
            tables.add_entries(&entries).unwrap();
        }
        histories
    }

    fn both(&self) -> [FeeHistory; 2] {
        [&self.stored, &self.plain].map(open)
    }

    /// A time that is often at or next to midnight.
    fn time_ms(&mut self) -> u64 {
        let at_ms = self.random.random_range(START_MS..END_MS);
        match self.random.random_range(0..6) {
            offset @ 0..3 => at_ms / DAY_MS * DAY_MS + offset - 1,
            _ => at_ms,
        }
    }

    /// One of the channels, one that the books do not know, or the alias.
    fn channel_id(&mut self) -> u64 {
        match self.random.random_range(0..=CHANNELS + 1) {
            0 => ALIAS,
            number => number << 40,
        }
    }

    /// A channel whose life need not cover all its forwards.
    fn channel(&mut self) -> ChannelRow {
        ChannelRow {
            capacity_msat: 2_000_000_000,
            local_msat: self.random.random_range(0..1_000_000_000),
            opened_s: self.random.random_bool(0.5).then(|| self.time_ms() / 1_000),
            closed_s: self.random.random_bool(0.3).then(|| self.time_ms() / 1_000),
            ..ChannelRow::default()
        }
    }

    fn rebalance(&mut self, number: u64) -> Entry {
        Entry {
            reference: number.to_string(),
            kind: EntryKind::Rebalance,
            at_s: self.time_ms() / 1_000,
            channel: self.channel_id(),
            source: self.channel_id(),
            amount_msat: self.random.random_range(0..10_000_000),
            fee_msat: self.random.random_range(0..1_000),
        }
    }

    fn add_forwards(&mut self, count: usize) {
        for _ in 0..count {
            let out_msat = self.random.random_range(1..1_000_000);
            let fee_msat = self.random.random_range(0..1_000);
            let at_ns = self.time_ms() * 1_000_000 + self.random.random_range(0..1_000_000);
            let forward = ForwardRow {
                timestamp_ns: at_ns.cast_signed(),
                channel_in: self.channel_id(),
                channel_out: self.channel_id(),
                in_msat: out_msat + fee_msat,
                out_msat,
                fee_msat,
            };
            self.forwards.push(forward);
        }
        self.forwards.sort_by_key(|forward| forward.timestamp_ns);
        open(&self.stored).add_forwards(&self.forwards).unwrap();
    }

    fn cache_sums(&self) {
        Forwards(&open(&self.stored)).cache_sums(NOW_MS).unwrap();
    }

    fn stored_books(&self) -> Books {
        Books::new(HistoryReader::without_agent(self.stored.path()).unwrap()).unwrap()
    }

    /// Books that add up the forwards one by one, as they do with those that are in no store.
    fn plain_books(&self) -> Books {
        let as_move = |forward: &ForwardRow| MoveRow {
            transfer_id: String::new(),
            kind: MoveKind::Forward,
            channel_in: ChannelId(forward.channel_in).to_string(),
            in_msat: forward.in_msat.unsigned_abs(),
            channel_out: ChannelId(forward.channel_out).to_string(),
            out_msat: forward.out_msat.unsigned_abs(),
            done_ms: forward.at_ms(),
        };
        let reader = HistoryReader::without_agent(self.plain.path()).unwrap();
        Books::new(reader.with_manual(self.forwards.iter().map(as_move).collect())).unwrap()
    }

    /// Compares the figures of random periods that begin at or after `from_ms`.
    fn assert_equal(&mut self, from_ms: u64, case: &str) {
        let stored = self.stored_books();
        let plain = self.plain_books();

        for number in 0..8 {
            let start_ms = self.time_ms().max(from_ms);
            let period = match number {
                0 => from_ms..u64::MAX,
                1 => start_ms..u64::MAX,
                2 => start_ms..start_ms + DAY_MS / 2,
                _ => start_ms..self.time_ms(),
            };
            let figures = |books: &Books| {
                (books.statement(&period).unwrap(), books.returns(&period, NOW_MS).unwrap())
            };
            assert_eq!(figures(&stored), figures(&plain), "{case}: {period:?}");
        }

        for days in [1, 7, 30, 365] {
            let steps = |books: &Books| {
                json!(books.timeline(ChannelId(1 << 40), 500_000_000, days, NOW_MS).unwrap())
            };
            assert_eq!(steps(&stored), steps(&plain), "{case}: {days} days");
        }
    }
}

#[test]
fn cached_sums_equal_plain_sums() {
    for seed in 0..6 {
        let mut histories = Histories::new(seed);
        histories.add_forwards(1_000);
        histories.assert_equal(0, &format!("seed {seed}, no cache"));

        histories.cache_sums();
        histories.assert_equal(0, &format!("seed {seed}, cached"));

        histories.add_forwards(20);
        histories.assert_equal(0, &format!("seed {seed}, late forwards"));

        histories.cache_sums();
        for history in histories.both() {
            history.update_channel_ids(|ids| ids.add_alias(ALIAS, 1 << 40)).unwrap();
        }
        histories.assert_equal(0, &format!("seed {seed}, a new alias"));

        let kept_s = (START_MS + 70 * DAY_MS) / 1_000 + 5_000;
        open(&histories.stored).forget_forwards(kept_s.cast_signed()).unwrap();
        let kept_ms = histories.stored_books().forwards_kept_from_ms(NOW_MS).unwrap();
        histories.assert_equal(kept_ms, &format!("seed {seed}, pruned"));
    }
}

#[test]
fn whole_days_are_read_from_the_cache() {
    let mut histories = Histories::new(0);
    histories.add_forwards(500);
    histories.cache_sums();
    let history = open(&histories.stored);
    let days = 1_003 * DAY_MS..1_195 * DAY_MS;
    let flows = || Forwards(&history).sums::<Flow>(&days).unwrap();

    let before = flows();
    history.forget_forwards(i64::MAX).unwrap();
    assert!(!before.is_empty());
    assert_eq!(flows(), before);
}
