//! Feeds the demand model with the own payments and receipts in the books.

use debal_fees_history::HistoryError;
use debal_fees_history::books::{EntryKind, Tables};
use debal_fees_learn::traffic::{OwnPayment, OwnTally};
use debal_keeper::ChannelIds;
use debal_liquidity::capacity::{Answer, Direction};
use std::collections::BTreeMap;

const DAY_S: u64 = 86_400;
/// Newer records are read again in each pass, because the books may still add to them.
const SETTLED_AFTER_S: u64 = 3_600;

#[derive(Clone, Default)]
struct Sums {
    tally: OwnTally,
    /// The amount that has answered each warning, by its id.
    answered_sat: BTreeMap<String, u64>,
}

impl Sums {
    fn add(&mut self, payment: &OwnPayment, answers: &BTreeMap<String, Answer>) {
        let direction = if payment.is_receipt { Direction::Receive } else { Direction::Send };
        let sat = payment.amount_msat() / 1_000;
        let at_s = payment.at_s.unsigned_abs();
        let candidates = answers.iter().rev();
        for (id, answer) in candidates.filter(|(_, answer)| answer.fits(direction, at_s, sat)) {
            let answered_sat = self.answered_sat.entry(id.clone()).or_default();
            if !answer.is_complete(*answered_sat) {
                *answered_sat = answered_sat.saturating_add(sat);
                return;
            }
        }
        self.tally.add(payment);
    }
}

/// Remembers what it has read, so that a pass reads only the last hour.
#[derive(Default)]
pub(super) struct TrafficReader {
    settled: Sums,
    /// The period of `settled`.
    from_s: u64,
    until_s: u64,
    ids: ChannelIds,
}

impl TrafficReader {
    pub(super) fn read(
        &mut self,
        tables: Tables<'_>,
        ids: &ChannelIds,
        answers: &BTreeMap<String, Answer>,
        window_days: u32,
        now_s: u64,
    ) -> Result<OwnTally, HistoryError> {
        let from_s = now_s.saturating_sub(u64::from(window_days) * DAY_S);
        // It starts anew each day, so that records leave the window.
        if from_s.abs_diff(self.from_s) > DAY_S || self.until_s > now_s || self.ids != *ids {
            *self = Self { settled: Sums::default(), from_s, until_s: from_s, ids: ids.clone() };
        }
        let until_s = now_s.saturating_sub(SETTLED_AFTER_S).max(self.until_s);
        let mut sums = self.settled.clone();
        let mut settled = None;
        visit_payments(tables, ids, self.until_s, &mut |payment| {
            if payment.at_s.unsigned_abs() >= until_s {
                settled.get_or_insert_with(|| sums.clone());
            }
            sums.add(payment, answers);
        })?;
        self.settled = settled.unwrap_or_else(|| sums.clone());
        self.until_s = until_s;
        Ok(sums.tally)
    }
}

/// Joins the HTLCs of each payment, which settle together. It has the time of the last one.
fn visit_payments(
    tables: Tables<'_>,
    ids: &ChannelIds,
    since_s: u64,
    visit: &mut dyn FnMut(&OwnPayment),
) -> Result<(), HistoryError> {
    let mut payment = OwnPayment::default();
    let mut reference = String::new();
    tables.visit_own_payments(since_s, &mut |entry| {
        let is_receipt = entry.kind == EntryKind::Received;
        let is_next = entry.reference != reference || is_receipt != payment.is_receipt;
        if is_next && !payment.parts_msat.is_empty() {
            visit(&std::mem::take(&mut payment));
        }
        payment.at_s = entry.at_s.cast_signed();
        payment.is_receipt = is_receipt;
        let part_msat = payment.parts_msat.entry(ids.current(entry.channel)).or_default();
        *part_msat = part_msat.saturating_add(entry.amount_msat);
        reference = entry.reference;
    })?;
    if !payment.parts_msat.is_empty() {
        visit(&payment);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_history::FeeHistory;
    use debal_fees_history::books::Entry;
    use debal_fees_learn::traffic::NodeDemand;

    #[test]
    fn each_payment_counts_once_and_rebalances_and_rebates_do_not() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::create(&history).unwrap();
        let mut reader = TrafficReader::default();
        for count in 1..=10 {
            let now_s = 100 * DAY_S + count * 1_000;
            let htlc = |name: &str, kind, channel| Entry {
                reference: format!("{name}{count}"),
                kind,
                at_s: now_s,
                channel,
                source: 0,
                amount_msat: 50_000_000,
                fee_msat: 0,
            };
            let entries = [
                htlc("sale", EntryKind::Received, 1),
                htlc("sale", EntryKind::Received, 2),
                htlc("circle", EntryKind::Rebalance, 1),
                htlc("rebate", EntryKind::Sent, 1),
            ];
            tables.add_entries(&entries).unwrap();
            tables.add_label(&format!("rebate{count}"), "rebate").unwrap();
            let tally = reader.read(tables, &ChannelIds::default(), &BTreeMap::new(), 90, now_s);
            let mut demand = NodeDemand::default();
            demand.add_own_payments(&tally.unwrap(), now_s.cast_signed());
            assert_eq!([demand.own.received.payments, demand.own.sent.payments], [count, 0]);
        }
    }
}
