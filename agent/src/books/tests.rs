//! Totals, yield, payback and advice on small stored histories.

use super::advice::{Doubt, Protection, Verdict};
use super::update::{OpenChannel, Updated};
use super::*;
use crate::store::DataDir;
use crate::store::history::{MoveKind, MoveRow};
use debal_fees_manager::history::books::{Check, EntryKind, Reading, Tables, Unexplained};
use debal_fees_manager::history::{FeeHistory, ForwardRow, Owner};
use debal_types::NodeKey;

const NOW_MS: u64 = 1_000 * DAY_MS;
const ALWAYS: Range<u64> = 0..u64::MAX;
const MILLION_SAT: u64 = 1_000_000_000;

const fn id(number: u64) -> u64 {
    number << 40
}

const fn ago_ms(days: u64) -> u64 {
    NOW_MS - days * DAY_MS
}

/// A node whose channels, numbered from 1, have been open for 200 days.
struct Node {
    directory: tempfile::TempDir,
    history: FeeHistory,
    own: Vec<MoveRow>,
    entries: Vec<Entry>,
}

impl Node {
    fn new(balances_msat: &[u64]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&DataDir::new(directory.path()).fee_history()).unwrap();
        history.belongs_to(&Owner { pubkey: "2".repeat(66), alias: String::new() }).unwrap();
        let row = |local_msat: &u64| ChannelRow {
            capacity_msat: 100 * MILLION_SAT,
            local_msat: *local_msat,
            opened_s: Some(ago_ms(200) / 1_000),
            ..ChannelRow::default()
        };
        let rows = (1..).map(id).zip(balances_msat.iter().map(row)).collect();
        Tables::of(&history).set_channels(&rows).unwrap();
        Self { directory, history, own: Vec::new(), entries: Vec::new() }
    }

    fn forward(&mut self, days: u64, [from, to]: [u64; 2], out_msat: i64, fee_msat: i64) {
        let forward = ForwardRow {
            timestamp_ns: (ago_ms(days) * 1_000_000).cast_signed(),
            channel_in: id(from),
            channel_out: id(to),
            in_msat: out_msat + fee_msat,
            out_msat,
            fee_msat,
        };
        self.history.add_forwards(&[forward]).unwrap();
    }

    /// A circular payment from channel 1 to 2, as the node lists it.
    fn listed(&mut self, at_ms: u64, amount_msat: u64, fee_msat: i64) {
        self.entries.push(Entry {
            reference: self.entries.len().to_string(),
            kind: EntryKind::Rebalance,
            at_s: at_ms / 1_000,
            channel: id(2),
            source: id(1),
            amount_msat,
            fee_msat,
        });
    }

    /// Adds a move to DEBAL's own records.
    fn recorded(&mut self, kind: MoveKind, done_ms: u64, in_msat: u64, cost_msat: u64) {
        let [channel_out, channel_in] = ["1x0x0", "2x0x0"].map(str::to_owned);
        let out_msat = in_msat + cost_msat;
        let transfer_id = String::new();
        self.own.push(MoveRow {
            transfer_id,
            kind,
            channel_in,
            in_msat,
            channel_out,
            out_msat,
            done_ms,
        });
    }

    fn books(&self) -> Books {
        Tables::of(&self.history).add_entries(&self.entries).unwrap();
        let reader = HistoryReader::without_agent(self.directory.path()).unwrap();
        Books::new(reader.with_manual(self.own.clone())).unwrap()
    }
}

#[test]
fn a_rebalance_costs_its_target_and_a_forward_earns_for_its_outgoing_channel() {
    let mut node = Node::new(&[0, 0]);
    node.forward(3, [1, 2], 1_000_000, 300);
    node.recorded(MoveKind::Rebalance, ago_ms(4), 900_000, 60);
    let statement = node.books().statement(&ALWAYS).unwrap();
    assert_eq!(statement.channels.keys().collect::<Vec<_>>(), ["2x0x0"]);
    let totals = statement.node;
    assert_eq!([totals.forwarded, totals.rebalanced, totals.net()], [1_000_000, 900_000, 240]);
}

#[test]
fn a_rebalance_with_hashes_is_never_taken_for_an_equal_one_of_another_tool() {
    let mut node = Node::new(&[0, 0]);
    let hashes = ["a", "b", "c"].map(|digit| digit.repeat(64));
    // The other tool's payment has the amount, the fee and the time of our two parts together.
    node.listed(ago_ms(9), 300_000, 30);
    node.listed(ago_ms(9), 200_000, 20);
    node.listed(ago_ms(2), 500_000, 50);
    node.entries.iter_mut().zip(&hashes).for_each(|(entry, hash)| entry.reference.clone_from(hash));
    node.recorded(MoveKind::Rebalance, ago_ms(2), 500_000, 50);
    node.own[0].transfer_id = MoveRow::id_of_payments(&hashes[..2]).unwrap();

    let others = node.books().other_entries(&ALWAYS).unwrap();
    assert_eq!(Vec::from_iter(others.iter().map(|entry| &entry.reference)), [&hashes[2]]);
}

#[test]
fn the_statement_keeps_its_sum_when_forwards_are_pruned_and_a_list_says_what_it_lacks() {
    let mut node = Node::new(&[0, 0]);
    (1..=9).for_each(|days| node.forward(days, [1, 2], 1_999, 101));
    node.history.forget_forwards((ago_ms(4) / 1_000).cast_signed()).unwrap();
    let books = node.books();

    let mut changes = Vec::new();
    let mut add = |change: changes::Change| {
        changes.push((change.at_ms, change.amount_msat));
        std::ops::ControlFlow::Continue(())
    };
    books.visit_changes(&ALWAYS, &mut add).unwrap();
    assert_eq!(changes, Vec::from_iter((1..=9).rev().map(|days| (ago_ms(days), Some(101)))));

    let cuts = |days| books.cuts(&(ago_ms(days)..u64::MAX), Part::Forwards).unwrap().concat();
    assert!(cuts(5).contains("history.keep_days has deleted the forwards before 1972-09-23"));
    assert_eq!(cuts(4), "");
}

#[test]
fn only_a_loss_that_later_readings_confirm_is_a_task() {
    let node = Node::new(&[0, 0]);
    let found_s = ago_ms(40) / 1_000;
    let finding =
        |amount_msat| Unexplained { channel: id(1), since_s: 0, at_s: found_s, amount_msat };

    let loss_after = |(readings, later_s): (u64, u64)| {
        let check =
            Check { readings, since_s: 0, until_s: found_s + later_s, lacks_permissions: false };
        let reading = Reading {
            check,
            accounts: BTreeMap::new(),
            unexplained: [-7_000, 90_000, -999].map(finding).into(),
            entries: Vec::new(),
            transfers: Vec::new(),
        };
        Tables::of(&node.history).store_reading(&reading).unwrap();
        node.books().lasting_loss().unwrap().map(|loss| loss.amount_msat)
    };
    let readings = [(1, 1_200), (2, 1_800), (3, 31 * DAY_S)];
    assert_eq!(readings.map(loss_after), [None, Some(7_000), None]);
}

#[test]
fn every_circular_payment_counts_once() {
    let mut node = Node::new(&[0, 0]);
    let edge_ms = ago_ms(5);
    // Two equal payments, of which another account has made one.
    node.listed(ago_ms(9), 500_000, 425);
    node.listed(ago_ms(8), 500_000, 425);
    node.recorded(MoveKind::Rebalance, ago_ms(8) + 20, 500_000, 425);
    // One record of two parts, on both sides of the period's edge, and another tool's between them.
    node.listed(edge_ms - 9_000, 300_000, 30);
    node.listed(edge_ms - 5_000, 400_000, 7);
    node.listed(edge_ms + 1_000, 200_000, 20);
    node.recorded(MoveKind::Rebalance, edge_ms + 2_000, 500_000, 50);
    // A cycle that we opened, whose record is net of rebates.
    node.listed(ago_ms(2) + 3_000, 700_123, 900);
    node.recorded(MoveKind::Cycle, ago_ms(2), 700_123, 100);
    let books = node.books();
    let costs = |period: Range<u64>| {
        let totals = books.statement(&period).unwrap().node;
        [totals.spent, totals.other_rebalances]
    };
    assert_eq!(costs(ALWAYS), [575, 432]);
    assert_eq!([0..edge_ms, edge_ms..u64::MAX].map(costs), [[425, 432], [150, 0]]);
}

#[test]
fn another_tools_payment_from_the_same_source_is_no_part_of_an_own_rebalance() {
    let mut node = Node::new(&[0, 0, 0]);
    let done_ms = ago_ms(1);
    node.listed(done_ms - 9_000, 450_000, 45);
    node.listed(done_ms - 6_000, 50_000, 5);
    node.listed(done_ms - 3_000, 300_000, 20);
    node.entries[2].channel = id(3);
    node.recorded(MoveKind::Rebalance, done_ms, 500_000, 50);

    let totals = node.books().statement(&ALWAYS).unwrap().node;
    assert_eq!([totals.spent, totals.other_rebalances], [50, 20]);
}

#[test]
fn the_yield_credits_both_channels_and_the_nodes_counts_each_fee_once() {
    // Halfway through the period, a million sat went from channel 2 to channel 1.
    let mut node = Node::new(&[2 * MILLION_SAT, MILLION_SAT]);
    node.forward(73, [1, 2], 999_000_000, 1_000_000);
    node.forward(10, [2, 1], 0, 0);
    let returns = node.books().returns(&(ago_ms(146)..u64::MAX), NOW_MS).unwrap();
    let [incoming, outgoing] = [1, 2].map(|number| returns.channels[&id(number)]);
    assert_eq!(incoming.capital.mean_msat(), Some(1_500_000_000));
    assert_eq!(outgoing.capital.mean_msat(), Some(1_499_500_000));
    assert_eq!([incoming.yield_ppm(), outgoing.yield_ppm()], [Some(1_666), Some(1_667)]);
    assert_eq!(returns.capital.yield_ppm(returns.fees_msat), Some(833));
    let before = node.books().returns(&(ago_ms(146)..ago_ms(100)), NOW_MS).unwrap();
    assert_eq!(before.channels[&id(1)].capital.mean_msat(), Some(MILLION_SAT));
    assert_eq!(before.fees_msat, 0);
}

#[test]
fn unsold_liquidity_is_stock_as_far_as_the_channel_still_holds_it() {
    let mut node = Node::new(&[0, 250_000]);
    node.forward(30, [1, 2], 999_000, 999);
    node.recorded(MoveKind::Rebalance, ago_ms(20), 400_000, 40);
    node.listed(ago_ms(15), 500_000, 100);
    node.forward(10, [1, 2], 600_000, 600);
    let paybacks = node.books().returns(&ALWAYS, NOW_MS).unwrap().paybacks;
    let figures = [paybacks.debal, paybacks.other_tools].map(|payback| {
        [payback.sold, payback.sold_for, payback.stock, payback.stock_cost, payback.gone()]
    });
    assert_eq!(figures, [[400_000, 400, 0, 0, 0], [200_000, 200, 250_000, 50, 50_000]]);
}

#[test]
fn pruned_forwards_stay_in_the_totals_but_shorten_the_yield() {
    let mut node = Node::new(&[MILLION_SAT; 2]);
    node.forward(50, [1, 2], 1_000, 7);
    node.forward(5, [1, 2], 1_000, 2);
    node.history.forget_forwards((ago_ms(30) / 1_000).cast_signed()).unwrap();
    let books = node.books();
    assert_eq!(books.statement(&ALWAYS).unwrap().node.earned, 9);
    assert_eq!(books.returns(&ALWAYS, NOW_MS).unwrap().start_ms, ago_ms(5));
}

#[test]
fn a_sale_of_assets_adds_nothing_to_the_yield_or_the_payback() {
    let mut node = Node::new(&[MILLION_SAT; 2]);
    node.listed(ago_ms(20), 500_000, 100);
    node.forward(10, [1, 2], 354_000, 90_000_000);
    Forwards(&node.history).cache_sums(NOW_MS).unwrap();
    Forwards(&node.history).clear_fees(id(2)).unwrap();

    let books = node.books();
    let returns = books.returns(&ALWAYS, NOW_MS).unwrap();
    assert_eq!(books.statement(&ALWAYS).unwrap().node.earned, 0);
    assert_eq!(returns.fees_msat, 0);
    assert_eq!(returns.paybacks.other_tools.sold_for, 0);
}

/// The verdicts on a node whose first two channels have forwarded for `history_days`.
fn verdicts(million_sat: &[u64], history_days: u64, failed: Option<Part>) -> Vec<Verdict> {
    let mut node =
        Node::new(&million_sat.iter().map(|size| size * MILLION_SAT).collect::<Vec<_>>());
    node.forward(history_days, [1, 2], 1_000, 1);
    node.forward(1, [1, 2], 1_000, 9_000_000);
    let open = |id| OpenChannel {
        id,
        peer: NodeKey([2; 33]),
        close_id: String::new(),
        is_active: true,
        is_private: false,
        is_leased: false,
        has_htlcs: false,
    };
    let books = node.books();
    let updated = Updated {
        unchecked: None,
        needs_backoff: false,
        force_closes: None,
        open: books.channels().keys().copied().map(open).collect(),
        failures: failed.map(|part| (part, String::new())).into_iter().collect(),
        unstored: Vec::new(),
    };
    let mut channels = books.advice(&updated, &|_| false, NOW_MS).unwrap().channels;
    channels.sort_by_key(|advice| advice.channel.id);
    channels.iter().skip(2).map(|advice| advice.verdict).collect()
}

#[test]
fn one_advice_closes_at_most_three_channels_and_a_third_of_the_capital() {
    use Verdict::{Close, Keep, Review};
    let limit = Review(Doubt::Limit);
    assert_eq!(verdicts(&[40, 40, 2, 3, 4, 5], 99, None), [limit, Close, Close, Close]);
    assert_eq!(verdicts(&[4, 4, 9, 3, 0], 99, None), [limit, Close, Keep(Protection::Small)]);
    assert_eq!(verdicts(&[40, 40, 3], 99, None), [limit], "three channels stay");
    assert_eq!(verdicts(&[40, 40, 1, 0], 99, None)[0], Review(Doubt::TooLittle));
}

#[test]
fn missing_evidence_prevents_a_close() {
    let verdict = |days, failed| verdicts(&[40, 40, 3, 0], days, failed)[0];
    assert_eq!(verdict(90, None), Verdict::Close);
    assert_eq!(verdict(89, None), Verdict::Review(Doubt::ShortHistory));
    assert_eq!(verdict(59, None), Verdict::Keep(Protection::NoHistory));
    assert_eq!(verdict(90, Some(Part::Invoices)), Verdict::Review(Doubt::UnknownPayments));
}

#[test]
fn a_forward_in_both_stores_is_earned_once() {
    let directory = tempfile::tempdir().unwrap();
    let books = Books::new(crate::store::reader::tests::upgraded(directory.path(), 66)).unwrap();

    let earned = |time_ms: Range<u64>| books.statement(&time_ms).unwrap().node.earned;
    let periods =
        [2 * DAY_MS..u64::MAX, 3 * DAY_MS + 1..5 * DAY_MS + 1, 4 * DAY_MS..4 * DAY_MS + 1];
    assert_eq!(periods.map(earned), [500, 200, 100]);
}
