//! Feeds the demand model with the node's own payments and receipts, from the books.
//!
//! Not every payment is demand. A payment *answers* a warning that the node can send or receive too
//! little if it looks like the operator's response to it, such as a swap (see [`Answer`]). Those
//! are left out. So are payments that do not fit the node's declared role and, without a role,
//! outgoing payments that are rare or unusually large.

use super::rhythm::Rhythm;
use debal_fees::learn::traffic::{OwnDemand, OwnPayment, OwnTally};
use debal_fees_manager::history::HistoryError;
use debal_fees_manager::history::books::{EntryKind, Tables};
use debal_liquidity::Policy;
use debal_liquidity::capacity::{Answer, ByDirection, Direction, Role};
use debal_rebalance::manager::ChannelIds;
use debal_types::DAY_S;
use std::collections::BTreeMap;

/// Records older than this are final and can be cached. Newer ones are read again in each pass,
/// because the books may still add to them.
pub(super) const SETTLED_AFTER_S: u64 = 3_600;
/// Without a declared role, outgoing payments of some size count as demand only once there are this
/// many. Fewer may be swaps or transfers. The volume decays, so one payment a week never reaches
/// this number.
const REGULAR_PAYMENTS: u8 = 7;

/// Decides which payments are demand.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Filter {
    role: Option<Role>,
    /// Without a role, a larger outgoing payment does not count.
    max_sent_sat: u64,
}

/// The node's own demand.
pub(super) struct Traffic {
    pub(super) tally: OwnTally,
    /// The outgoing amount that was left out only because the node has no declared role.
    pub(super) uncounted_sent_sat: u64,
    /// Whether the payments that make up a direction's volume come less than daily.
    pub(super) is_rare: ByDirection<bool>,
    /// The time of the oldest receipt in the tally.
    pub(super) first_receipt_s: Option<u64>,
    /// The amount that has answered each warning, up to [`SETTLED_AFTER_S`] ago.
    pub(super) answered_sat: BTreeMap<String, u64>,
}

/// The running totals over a sequence of payments.
#[derive(Clone, Default)]
struct Sums {
    tally: OwnTally,
    /// The amount that has answered each warning, by its id.
    answered_sat: BTreeMap<String, u64>,
    /// The largest outgoing payments, in descending order.
    largest_sent_sat: Vec<u64>,
    uncounted_sent_sat: u64,
    sent: Rhythm,
    received: Rhythm,
    first_receipt_s: Option<u64>,
}

impl Sums {
    fn add(&mut self, payment: &OwnPayment, answers: &BTreeMap<String, Answer>, filter: Filter) {
        let direction = if payment.is_receipt { Direction::Receive } else { Direction::Send };
        let sat = payment.amount_msat() / 1_000;
        let at_s = payment.at_s.unsigned_abs();

        // A payment that answers a warning is credited to the newest one that still needs it.
        let candidates = answers.iter().rev();
        for (id, answer) in candidates.filter(|(_, answer)| answer.fits(direction, at_s, sat)) {
            let answered_sat = self.answered_sat.entry(id.clone()).or_default();
            if !answer.is_complete(*answered_sat) {
                *answered_sat = answered_sat.saturating_add(sat);
                return;
            }
        }

        if filter.role.is_some_and(|role| !role.includes(direction)) {
            return;
        }

        // The largest payments are tracked to find the size up to which payments are regular.
        if filter.role.is_none() && direction == Direction::Send {
            let rank = self.largest_sent_sat.partition_point(|larger_sat| *larger_sat >= sat);
            self.largest_sent_sat.insert(rank, sat);
            self.largest_sent_sat.truncate(REGULAR_PAYMENTS.into());
            if sat > filter.max_sent_sat {
                self.uncounted_sent_sat = self.uncounted_sent_sat.saturating_add(sat);
                return;
            }
        }

        self.tally.add(payment);
        if payment.is_receipt {
            self.first_receipt_s.get_or_insert(at_s);
            self.received.add(at_s, sat);
        } else {
            self.sent.add(at_s, sat);
        }
    }

    /// The limit for [`Filter::max_sent_sat`]: two to four times the largest regular size, which is
    /// the size that `REGULAR_PAYMENTS` payments have reached. It is rounded to a power of two so
    /// that it seldom changes, because after each change the whole window is read again.
    fn max_sent_sat(&self) -> u64 {
        let regular_sat = self.largest_sent_sat.get(usize::from(REGULAR_PAYMENTS) - 1);
        regular_sat
            .map_or(0, |sat| sat.saturating_mul(2).checked_next_power_of_two().unwrap_or(u64::MAX))
    }
}

/// Reads the own payments incrementally. It caches the sums of older ones, so that a pass reads
/// only the last hour.
#[derive(Default)]
pub(super) struct TrafficReader {
    /// The sums of the payments that are older than [`SETTLED_AFTER_S`].
    settled: Sums,
    /// The period of `settled`.
    from_s: u64,
    until_s: u64,
    ids: ChannelIds,
    filter: Filter,
}

impl TrafficReader {
    pub(super) fn read(
        &mut self,
        tables: Tables<'_>,
        ids: &ChannelIds,
        answers: &BTreeMap<String, Answer>,
        policy: &Policy,
        window_days: u32,
        now_s: u64,
    ) -> Result<Traffic, HistoryError> {
        let role = policy.role;
        let from_s = now_s.saturating_sub(u64::from(window_days) * DAY_S);
        let restarted = |filter| Self {
            settled: Sums::default(),
            from_s,
            until_s: from_s,
            ids: ids.clone(),
            filter,
        };
        // The cache is rebuilt each day, so that old records leave the window.
        let is_outdated = from_s.abs_diff(self.from_s) > DAY_S || self.until_s > now_s;
        if is_outdated || self.ids != *ids || self.filter.role != role {
            *self = restarted(Filter { role, ..self.filter });
        }

        // The filter depends on the payments, so everything is read again if they change it.
        let mut sums = self.read_new_payments(tables, answers, now_s)?;
        let filter = Filter { role, max_sent_sat: sums.max_sent_sat() };
        if filter != self.filter {
            *self = restarted(filter);
            sums = self.read_new_payments(tables, answers, now_s)?;
        }

        let OwnDemand { sent, received } = sums.tally.of_node(now_s.cast_signed());
        let is_rare = ByDirection {
            send: sums.sent.is_rare(sent.payment_sat as u64, now_s),
            receive: sums.received.is_rare(received.payment_sat as u64, now_s),
        };

        let Sums { mut tally, mut uncounted_sent_sat, first_receipt_s, .. } = sums;
        let is_regular = sent.volume_sat >= sent.payment_sat * f64::from(REGULAR_PAYMENTS);
        // Without a role, outgoing payments are no demand if there are too few of them, or if the
        // operator has turned the warning about sending off with `policy.min_send_sat = 0`.
        if role.is_none() && (!is_regular || policy.least_capacity_sat.send == Some(0)) {
            tally.forget_sent();
            uncounted_sent_sat = uncounted_sent_sat.saturating_add(sent.volume_sat as u64);
        }
        let answered_sat = self.settled.answered_sat.clone();
        Ok(Traffic { tally, uncounted_sent_sat, is_rare, first_receipt_s, answered_sat })
    }

    /// Returns the sums of all payments, and moves those that are now old enough into the cache.
    fn read_new_payments(
        &mut self,
        tables: Tables<'_>,
        answers: &BTreeMap<String, Answer>,
        now_s: u64,
    ) -> Result<Sums, HistoryError> {
        let until_s = now_s.saturating_sub(SETTLED_AFTER_S).max(self.until_s);

        let mut sums = self.settled.clone();
        let mut settled = None;
        visit_payments(tables, &self.ids, self.until_s, &mut |payment| {
            // The sums just before the first payment that is too new to cache become the cache.
            if payment.at_s.unsigned_abs() >= until_s {
                settled.get_or_insert_with(|| sums.clone());
            }
            sums.add(payment, answers, self.filter);
        })?;
        self.settled = settled.unwrap_or_else(|| sums.clone());
        self.until_s = until_s;
        Ok(sums)
    }
}

/// Visits each payment once, with its HTLCs combined and the time of the last one.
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
    use debal_fees_manager::history::FeeHistory;
    use debal_fees_manager::history::books::Entry;

    #[test]
    fn each_payment_counts_once_and_rebalances_and_rebates_do_not() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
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
            let own = demand(&mut reader, tables, Some(Role::Both), now_s);
            assert_eq!([own.received.payments, own.sent.payments], [count, 0]);
        }
    }

    #[test]
    fn a_receivers_payment_answers_its_warning_after_an_hour() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let at_s = 100 * DAY_S;
        let swap = Entry {
            reference: "swap".to_owned(),
            kind: EntryKind::Sent,
            at_s,
            channel: 1,
            source: 0,
            amount_msat: 900_000_000,
            fee_msat: 0,
        };
        tables.add_entries(&[swap]).unwrap();

        let answers = serde_json::json!({ "0-receive": {
            "direction": "send", "from_s": 0, "least_sat": 100_000, "amount_sat": 2_000_000,
        }});
        let answers = serde_json::from_value(answers).unwrap();
        let policy = Policy { role: Some(Role::Receiver), ..Policy::default() };

        let mut reader = TrafficReader::default();
        let answered_sat = [3_600, 3_601].map(|age_s| {
            let ids = ChannelIds::default();
            let traffic = reader.read(tables, &ids, &answers, &policy, 90, at_s + age_s);
            traffic.unwrap().answered_sat.remove("0-receive")
        });
        assert_eq!(answered_sat, [None, Some(900_000)]);
    }

    fn demand(
        reader: &mut TrafficReader,
        tables: Tables<'_>,
        role: Option<Role>,
        now_s: u64,
    ) -> OwnDemand {
        let policy = Policy { role, ..Policy::default() };
        let traffic =
            reader.read(tables, &ChannelIds::default(), &BTreeMap::new(), &policy, 90, now_s);
        traffic.unwrap().tally.of_node(now_s.cast_signed())
    }

    /// The number of payments that count without a role, and for a router, a receiver and a payer.
    fn counted(kind: EntryKind, amounts_sat: &[u64], every_s: u64) -> [u64; 4] {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let mut now_s = 100 * DAY_S;
        for sat in amounts_sat {
            now_s += every_s;
            let entry = Entry {
                reference: now_s.to_string(),
                kind,
                at_s: now_s,
                channel: 1,
                source: 0,
                amount_msat: sat * 1_000,
                fee_msat: 0,
            };
            tables.add_entries(&[entry]).unwrap();
        }

        let mut reader = TrafficReader::default();
        [None, Some(Role::Router), Some(Role::Receiver), Some(Role::Payer)].map(|role| {
            let own = demand(&mut reader, tables, role, now_s);
            own.sent.payments + own.received.payments
        })
    }

    #[test]
    fn the_role_selects_the_payments_that_are_demand() {
        assert_eq!(counted(EntryKind::Received, &[500_000; 3], DAY_S), [3, 0, 3, 0]);
        assert_eq!(counted(EntryKind::Sent, &[150_000; 8], DAY_S), [8, 0, 0, 8]);
    }

    #[test]
    fn a_few_large_payments_count_only_for_a_declared_payer_and_hide_no_others() {
        let swaps = [30_000, 3_000_000, 30_000, 3_000_000];
        assert_eq!(counted(EntryKind::Sent, &swaps, DAY_S), [0, 0, 0, 4]);
        assert_eq!(counted(EntryKind::Sent, &[1_000_000; 12], 7 * DAY_S), [0, 0, 0, 12]);
        let mixed = [[20_000; 10].as_slice(), &swaps].concat();
        assert_eq!(counted(EntryKind::Sent, &mixed, 3_600), [12, 0, 0, 14]);
    }
}
