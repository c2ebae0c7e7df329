//! Readings of made-up balances against made-up records.

use super::close::Explanation;
use super::*;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::{ChannelRow, Entry, EntryKind, Tables};

struct Node {
    history: FeeHistory,
    readings: u64,
    _directory: tempfile::TempDir,
}

/// A balance as lnd lists it for a channel that the peer has opened.
fn listed(msat: i64) -> Balance {
    let least_msat = msat / 1_000 * 1_000;
    Balance { funds_msat: least_msat..=least_msat + 999, ..Balance::exact(0) }
}

impl Node {
    /// Channels 1 and 2 have the same peer.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let row = |peer: &str| ChannelRow { peer: peer.to_owned(), ..ChannelRow::default() };
        let rows = [(1, row("a")), (2, row("a")), (3, row("b"))];
        Tables::of(&history).set_channels(&rows.into()).unwrap();
        Self { history, readings: 0, _directory: directory }
    }

    fn receive(&self, channel: u64, amount_msat: u64) {
        let entry = Entry {
            reference: format!("{channel}-{amount_msat}"),
            kind: EntryKind::Received,
            at_s: 0,
            channel,
            source: 0,
            amount_msat,
            fee_msat: 0,
        };
        Tables::of(&self.history).add_entries(&[entry]).unwrap();
    }

    /// Returns the channel, the interval in readings, and the amount of all findings.
    fn read(&mut self, observations: &[(u64, Observation)]) -> Vec<(u64, [u64; 2], i64)> {
        self.readings += 1;
        let tables = Tables::of(&self.history);
        let readings = self.readings;
        let check = Check { readings, since_s: 1, until_s: readings, lacks_permissions: false };
        let totals_msat = tables.totals_msat().unwrap();
        let mut reconciler =
            Reconciler::load(tables, &IdMap::default(), totals_msat, check).unwrap();
        reconciler.observe_all(observations.iter().cloned().collect(), true).unwrap();
        tables.store_reading(&reconciler.finish()).unwrap();

        let findings = tables.unexplained().unwrap().into_iter();
        findings.map(|it| (it.channel, [it.since_s, it.at_s], it.amount_msat)).collect()
    }

    fn read_open(&mut self, balances_msat: &[i64]) -> Vec<(u64, [u64; 2], i64)> {
        let open = balances_msat.iter().map(|msat| Observation::Open(listed(*msat)));
        self.read(&(1..).zip(open).collect::<Vec<_>>())
    }
}

#[test]
fn fractions_of_a_sat_never_add_up_to_a_finding_but_a_lost_sat_is_one() {
    let mut node = Node::new();
    let mut balance_msat = 5_000_777;
    for amount_msat in 1_300..1_400 {
        assert_eq!(node.read_open(&[balance_msat]), []);
        node.receive(1, amount_msat);
        balance_msat += signed(amount_msat);
    }
    assert_eq!(node.read_open(&[balance_msat - 1_000]), [(1, [100, 101], -1_000)]);
}

#[test]
fn a_late_record_withdraws_its_finding_and_no_other() {
    let mut node = Node::new();
    node.read_open(&[100_000]);
    node.read_open(&[150_000]);
    assert_eq!(node.read_open(&[143_000]), [(1, [1, 2], 50_000), (1, [2, 3], -7_000)]);
    node.receive(1, 50_000);
    assert_eq!(node.read_open(&[143_000]), [(1, [2, 3], -7_000)]);
}

#[test]
fn a_payment_that_arrived_on_a_parallel_channel_is_no_loss() {
    let mut node = Node::new();
    node.read_open(&[0, 0, 0]);
    node.receive(1, 80_000);
    assert_eq!(node.read_open(&[0, 80_000, 0]), []);
    node.receive(1, 90_000);
    assert_eq!(node.read_open(&[0, 80_000, 90_000]).len(), 2, "channel 3 has another peer");
}

#[test]
fn a_busy_channel_is_checked_later_from_its_last_reading_on() {
    let mut node = Node::new();
    node.read_open(&[100_000]);
    node.receive(1, 30_000);
    let pending = Balance { incoming_msat: 30_000, ..listed(100_000) };
    assert_eq!(node.read(&[(1, Observation::Open(pending))]), []);

    let funds = Funds {
        before: [(1, listed(130_000))].into(),
        others: BTreeMap::new(),
        lists_all_channels: true,
        lacks_permissions: false,
    };
    let overtaken = funds.observations(&[(1, listed(90_000))].into());
    assert_eq!(node.read(&overtaken.into_iter().collect::<Vec<_>>()), []);
    assert_eq!(node.read_open(&[90_000]), [(1, [2, 4], -40_000)]);
}

#[test]
fn a_channel_that_vanishes_is_a_loss_and_an_estimate_is_none() {
    let mut node = Node::new();
    let closing = Observation::Closing { estimate_msat: 70_000 };
    node.read(&[(1, Observation::Open(listed(100_000))), (2, closing)]);
    let resolved = Observation::Resolved(Resolution::default());
    assert_eq!(node.read(&[(2, resolved)]), [(1, [1, 2], -100_000)]);
}

#[test]
fn a_close_explains_only_what_its_evidence_allows() {
    let close = Resolution {
        txid: String::new(),
        htlcs_msat: vec![-500_100_000, -20_000_000, 7_000_000],
        seen_dust_msat: Some(0),
        likely_fee_msat: 3_000_000,
    };
    let lost = Explanation { htlcs_msat: -500_100_000, ..Explanation::default() };
    let cases = [
        (-500_100_400, false, Some(Explanation { rounding_msat: -400, ..lost })),
        (-500_400_000, false, Some(Explanation { dust_msat: -300_000, ..lost })),
        (-503_300_000, true, Some(Explanation { fee_msat: Some(3_200_000), ..lost })),
        (-503_300_000, false, None),
        (-250_000_000, true, None),
    ];
    for (change_msat, is_fee_unknown, expected) in cases {
        assert_eq!(close.explain(change_msat, is_fee_unknown), expected, "{change_msat}");
    }
}
