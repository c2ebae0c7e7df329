//! Swaps as lnd records them, and records that only look like them.

use super::*;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::PaymentState::{self, Failed, Pending, Settled};
use debal_fees_manager::history::books::{Entry, List, ListedRecord, ProviderPayment};

struct Node {
    history: FeeHistory,
    now_s: u64,
    _directory: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        Tables::of(&history).set_swap_providers(&["03".to_owned()].into()).unwrap();
        Self { history, now_s: 100 * DAY_S, _directory: directory }
    }

    fn tables(&self) -> Tables<'_> {
        Tables::of(&self.history)
    }

    /// A settled payment has a routing fee of 1 sat.
    fn pay(&self, hash: &str, sat: u64, state: PaymentState) {
        let payment = ProviderPayment {
            hash: hash.to_owned(),
            provider: "03".to_owned(),
            state,
            created_s: self.now_s,
            ended_s: self.now_s,
            amount_msat: sat * 1_000,
            fee_msat: if state == Settled { 1_000 } else { 0 },
        };
        let record = ListedRecord { to_provider: Some(payment), ..ListedRecord::default() };
        self.tables().store_records(List::Payments, &[record], None).unwrap();
    }

    fn swap_out(&mut self, hash: &str, sat: u64, state: PaymentState) {
        self.now_s += 60;
        self.pay(hash, sat - 30_000, state);
        self.pay(&format!("prepay {hash}"), 30_000, Settled);
    }

    fn confirm(&mut self, step: SwapStep, sat: u64, inputs: u16) {
        self.now_s += 600;
        let transaction = SwapTransaction {
            txid: self.now_s.to_string(),
            step,
            hash_prefix: "abcdef".to_owned(),
            at_s: self.now_s,
            is_confirmed: true,
            amount_msat: sat * 1_000,
            fee_msat: if step == SwapStep::Funding { 300_000 } else { 0 },
            inputs,
        };
        self.tables().add_swap_transactions(&[transaction]).unwrap();
    }

    fn receive(&self, hash: &str, parts_sat: &[u64]) {
        let htlc = |sat: &u64| Entry {
            reference: hash.to_owned(),
            kind: EntryKind::Received,
            at_s: self.now_s,
            channel: 1,
            source: 0,
            amount_msat: sat * 1_000,
            fee_msat: 0,
        };
        self.tables().add_entries(&parts_sat.iter().map(htlc).collect::<Vec<_>>()).unwrap();
    }

    fn only_swap(&self) -> Swap {
        let [swap] = read(self.tables()).unwrap().try_into().unwrap();
        swap
    }

    fn costs_sat(&self) -> Vec<Option<i64>> {
        read(self.tables()).unwrap().iter().map(|swap| Some(swap.cost_msat? / 1_000)).collect()
    }
}

#[test]
fn a_swap_out_costs_both_payments_less_its_sweep() {
    let mut node = Node::new();
    node.swap_out("a", 1_002_500, Pending);
    assert_eq!(node.only_swap().outcome, Outcome::UnderWay);
    node.swap_out("a", 1_002_500, Settled);
    assert!(node.only_swap().is_own);
    assert_eq!(node.costs_sat(), [None]);
    node.confirm(SwapStep::Sweep, 999_000, 1);
    assert_eq!(node.costs_sat(), [Some(3_502)]);
}

#[test]
fn a_failure_costs_the_prepayment_and_keeps_its_time() {
    let mut node = Node::new();
    node.swap_out("a", 1_000_000, Failed);
    let failed_s = node.now_s;
    node.swap_out("a", 1_000_000, Failed);
    assert_eq!(node.only_swap().ended_s, failed_s);
    assert_eq!(node.costs_sat(), [Some(30_001)]);
}

#[test]
fn a_batch_is_shared_and_a_swap_to_another_wallet_takes_no_sweep() {
    let mut node = Node::new();
    node.swap_out("elsewhere", 1_000_000, Settled);
    node.now_s += DAY_S;
    node.swap_out("first of the batch", 1_100_000, Settled);
    node.swap_out("alone", 1_000_000, Settled);
    node.swap_out("second of the batch", 900_000, Settled);
    node.confirm(SwapStep::Sweep, 1_990_000, 2);
    node.confirm(SwapStep::Sweep, 997_000, 1);
    assert_eq!(node.costs_sat(), [None, Some(5_002), Some(3_002), Some(5_002)]);
}

#[test]
fn withdrawals_to_a_provider_are_not_the_nodes_own_swaps() {
    let mut node = Node::new();
    node.pay("a", 900_000, Settled);
    node.pay("b", 900_000, Failed);
    node.now_s += 60;
    node.pay("c", 30_000, Settled);
    let swaps = read(node.tables()).unwrap();
    assert_eq!(swaps.iter().map(|swap| swap.is_own).collect::<Vec<_>>(), [false; 3]);
}

#[test]
fn a_payment_that_is_deleted_in_flight_does_not_stay_under_way() {
    let mut node = Node::new();
    node.swap_out("a", 1_000_000, Pending);
    node.tables().end_deleted_provider_payments().unwrap();
    assert_eq!(node.only_swap().outcome, Outcome::Unknown);
}

#[test]
fn a_swap_in_takes_only_its_own_receipt_out_of_the_demand() {
    let mut node = Node::new();
    node.confirm(SwapStep::Funding, 1_000_300, 1);
    node.receive("abcdef01", &[5_000]);
    node.receive("abcdf000", &[998_000]);
    assert_eq!(node.only_swap().outcome, Outcome::UnderWay);
    node.receive("abcdefff", &[500_000, 498_000]);
    assert_eq!(node.costs_sat(), [Some(2_300)]);

    node.tables().set_swap_labels(&node.only_swap().hashes.into_iter().collect()).unwrap();
    let mut sales = Vec::new();
    node.tables().visit_own_payments(0, &mut |entry| sales.push(entry.reference)).unwrap();
    assert_eq!(sales, ["abcdef01", "abcdf000"]);
}

#[test]
fn a_refunded_swap_in_has_failed_for_two_chain_fees() {
    let mut node = Node::new();
    node.confirm(SwapStep::Funding, 1_000_300, 1);
    node.confirm(SwapStep::Refund, 999_800, 1);
    assert_eq!(node.only_swap().outcome, Outcome::Failed);
    assert_eq!(node.costs_sat(), [Some(500)]);
}
