//! Tracks the node's swaps and its payments in flight for each pass, and reports failed swaps.
//!
//! A swap is the node's *own* unless it is only known as a payment to a swap provider, which may be
//! a customer's withdrawal. A *capacity warning* tells the operator that the node can send or
//! receive too little; a swap is a usual response to it.

use super::traffic::SETTLED_AFTER_S;
use crate::books::swaps::{self, LONGEST_S, Outcome, Swap};
use crate::books::update::InFlight;
use crate::events::report;
use crate::liquidity::Shared;
use debal_fees_manager::history::books::Tables;
use debal_fees_manager::history::{FeeHistory, HistoryError};
use debal_lightning::lnd::records::Held;
use debal_liquidity::capacity::{Answer, Direction, EndedSwap, Transfer, Transfers};
use debal_liquidity::status::todo::RecentSwap;
use debal_rebalance::engine::node::OpenHtlc;
use debal_rebalance::manager::ChannelIds;
use debal_rebalance::manager::pass::OwnRecords;
use debal_types::DAY_S;
use std::collections::{BTreeMap, BTreeSet};

/// A failed swap stays on the to-do list for this long.
const FAILURE_LISTED_S: u64 = 3 * DAY_S;
/// How long after its end a swap is still taken into account for capacity warnings.
const END_COUNTED_S: u64 = 30 * DAY_S;

#[derive(Default)]
pub(super) struct SwapTracker {
    /// The payments in flight at the last successful reading. They are kept after a failed reading,
    /// so that no swap then looks stuck.
    pub(super) in_flight: BTreeMap<String, InFlight>,
    swaps: Vec<Swap>,
    /// The hashes of the own swaps' payments and receipts; `None` before the first update.
    labelled: Option<BTreeSet<String>>,
}

fn is_under_way(swap: &Swap, now_s: u64) -> bool {
    swap.outcome == Outcome::UnderWay && now_s.saturating_sub(swap.started_s) < LONGEST_S
}

/// Whether this is one of the node's own swaps, and it has ended with `outcome` within `period_s`.
/// Other swaps do not count, because a customer's failed withdrawal must not delay the next
/// capacity warning.
fn has_ended_within(swap: &Swap, outcome: Outcome, period_s: u64, now_s: u64) -> bool {
    swap.is_own && swap.outcome == outcome && now_s.saturating_sub(swap.ended_s) < period_s
}

impl SwapTracker {
    /// Reads the swaps, and labels their payments so that they do not count as demand. Returns
    /// whether the labels have changed.
    pub(super) fn update(&mut self, tables: Tables<'_>) -> Result<bool, HistoryError> {
        self.swaps = swaps::read(tables)?;
        let own = self.swaps.iter().filter(|swap| swap.is_own);
        let hashes = own.flat_map(|swap| swap.hashes.clone()).collect();
        if self.labelled.as_ref() == Some(&hashes) {
            return Ok(false);
        }

        tables.set_swap_labels(&hashes)?;
        self.labelled = Some(hashes);
        Ok(true)
    }

    /// The swaps for the to-do list: those under way, and the recent failures.
    fn recent(&self, now_s: u64) -> Vec<RecentSwap> {
        let is_listed = |swap: &&Swap| {
            is_under_way(swap, now_s)
                || has_ended_within(swap, Outcome::Failed, FAILURE_LISTED_S, now_s)
        };
        let listed = self.swaps.iter().filter(is_listed).map(|swap| RecentSwap {
            id: swap.id.clone(),
            direction: swap.direction,
            amount_msat: swap.amount_msat,
            has_failed: swap.outcome == Outcome::Failed,
            cost_msat: swap.cost_msat.and_then(|msat| msat.try_into().ok()),
        });
        listed.collect()
    }

    /// Updates the to-do list, and reports each failure once.
    pub(super) fn report(
        &self,
        shared: &Shared,
        history: &FeeHistory,
        now_s: u64,
    ) -> Result<(), HistoryError> {
        let recent = self.recent(now_s);
        for swap in recent.iter().filter(|swap| swap.has_failed) {
            let mark = format!("swap_failure_reported_s {}", swap.id);
            if history.mark(&mark)?.is_none() {
                history.set_mark(&mark, now_s.cast_signed())?;
                let item = swap.item();
                let text = format!("{}. {}", item.title, item.detail);
                report(&shared.context.feed, "provider_swap_failed", text);
            }
        }
        shared.payment_findings.send_modify(|findings| findings.swaps = recent);
        Ok(())
    }

    /// Credits each successful swap to the newest capacity warning to which it can have been the
    /// operator's response.
    pub(super) fn add_answers(
        &self,
        transfers: &mut Transfers,
        answers: &BTreeMap<String, Answer>,
        now_s: u64,
    ) {
        let is_settled = |swap: &&Swap| {
            has_ended_within(swap, Outcome::Succeeded, END_COUNTED_S, now_s)
                && now_s.saturating_sub(swap.ended_s) > SETTLED_AFTER_S
        };
        for swap in self.swaps.iter().filter(is_settled) {
            let sat = swap.amount_msat / 1_000;
            let answer = answers
                .iter()
                .rfind(|(_, answer)| answer.fits(swap.direction, swap.started_s, sat));
            if let Some((id, _)) = answer {
                let answered_sat = transfers.answered_sat.entry(id.clone()).or_default();
                *answered_sat = answered_sat.saturating_add(sat);
            }
        }
    }

    /// Adds the payments and swaps in flight, the swaps' HTLCs, and the swaps that have ended
    /// recently to the records of a pass.
    pub(super) fn add_to(&self, records: &mut OwnRecords, ids: &ChannelIds, now_s: u64) {
        for (hash, payment) in &self.in_flight {
            let swap = self.swaps.iter().rfind(|swap| swap.hashes.contains(hash));
            records.transfers.in_flight.push(Transfer {
                direction: Direction::Send,
                amount_sat: payment.amount_msat / 1_000,
                started_s: payment.created_s,
                is_swap: swap.is_some_and(|swap| swap.is_own),
            });
            if swap.is_some() {
                for &Held { channel, amount_msat, expiry } in &payment.htlcs {
                    let htlc = OpenHtlc { incoming: false, sat: amount_msat / 1_000, expiry };
                    let of_channel = records.swap_htlcs.entry(ids.current(channel)).or_default();
                    of_channel.insert(htlc, payment.created_s);
                }
            }
        }

        for swap in &self.swaps {
            let Swap { direction, started_s, .. } = *swap;
            if direction == Direction::Receive && is_under_way(swap, now_s) {
                let amount_sat = swap.amount_msat / 1_000;
                let transfer = Transfer { direction, amount_sat, started_s, is_swap: true };
                records.transfers.in_flight.push(transfer);
            }
            if has_ended_within(swap, Outcome::Failed, END_COUNTED_S, now_s) {
                records.transfers.failed.push(EndedSwap { direction, at_s: swap.ended_s });
            }
            if has_ended_within(swap, Outcome::Succeeded, END_COUNTED_S, now_s) {
                records.transfers.succeeded.push(EndedSwap { direction, at_s: swap.ended_s });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn swap(hash: &str, outcome: Outcome, is_own: bool) -> Swap {
        Swap {
            id: hash.to_owned(),
            direction: Direction::Send,
            outcome,
            is_own,
            hashes: vec![hash.to_owned()],
            amount_msat: 900_000_000,
            fee_msat: 0,
            cost_msat: None,
            started_s: 0,
            ended_s: 0,
        }
    }

    #[test]
    fn only_own_swaps_that_succeeded_over_an_hour_ago_have_answered_a_warning() {
        let swaps = vec![
            swap("a", Outcome::Succeeded, true),
            swap("b", Outcome::Failed, true),
            swap("withdrawal", Outcome::Succeeded, false),
        ];
        let tracker = SwapTracker { swaps, ..SwapTracker::default() };
        let answers = serde_json::from_value(serde_json::json!({ "0-receive": {
            "direction": "send", "from_s": 0, "least_sat": 100_000, "amount_sat": 2_000_000,
        }}));
        let answers = answers.unwrap();

        let answered_sat = |now_s| {
            let mut transfers = Transfers::default();
            tracker.add_answers(&mut transfers, &answers, now_s);
            transfers.answered_sat.remove("0-receive")
        };
        assert_eq!([3_600, 3_601].map(answered_sat), [None, Some(900_000)]);
    }

    #[test]
    fn a_pass_gets_every_payment_in_flight_and_only_the_nodes_own_failures() {
        let swaps = vec![
            swap("a", Outcome::UnderWay, true),
            swap("b", Outcome::Failed, true),
            swap("withdrawal", Outcome::Failed, false),
            swap("c", Outcome::Succeeded, true),
            swap("paid withdrawal", Outcome::Succeeded, false),
        ];
        let mut tracker = SwapTracker { swaps, ..SwapTracker::default() };
        for (channel, hash) in [(1, "a"), (2, "purchase")] {
            let htlcs = vec![Held { channel, amount_msat: 5_000, expiry: 9 }];
            let payment = InFlight { amount_msat: 5_000, created_s: 0, htlcs };
            tracker.in_flight.insert(hash.to_owned(), payment);
        }

        let mut records = OwnRecords::default();
        tracker.add_to(&mut records, &ChannelIds::default(), 60);
        let in_flight = records.transfers.in_flight.iter();
        assert_eq!(in_flight.map(|transfer| transfer.is_swap).collect::<Vec<_>>(), [true, false]);
        assert_eq!(records.transfers.failed.len(), 1);
        assert_eq!(records.transfers.succeeded.len(), 1);
        assert_eq!(records.swap_htlcs.into_keys().collect::<Vec<_>>(), [1]);

        let titles: Vec<_> = tracker.recent(60).iter().map(|swap| swap.item().title).collect();
        assert_eq!(
            titles,
            ["A swap out of 900,000 sat is under way", "A swap out of 900,000 sat has failed"]
        );
    }
}
