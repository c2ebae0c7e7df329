//! Reads the node's own payments and receipts for a pass.
//!
//! Each pass first copies the new ones from the node to the books. It then reads the books, for the
//! demand model and the payback limit.

mod deletion;
mod openings;
mod paying;
mod purchases;
mod rhythm;
mod swaps;
mod traffic;

use super::warnings::Topic;
use super::{LiquidityService, Shared};
use crate::books::Books;
use crate::books::REBATE_LABEL;
use crate::books::update::{Unsettled, Update, UpdateError};
use crate::node::RecordError;
use crate::store::reader::ReadError;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::Tables;
use debal_lightning::lnd::payments::PaymentHash;
use debal_lightning::lnd::records::Held;
use debal_liquidity::Mode;
use debal_liquidity::capacity::{ByDirection, NodeCapacity, Opening, OwnFlows, Role};
use debal_liquidity::payback::{Scope, TRIAL_S};
use debal_rebalance::engine::node::OpenHtlc;
use debal_rebalance::manager::pass::OwnRecords;
use debal_types::ChannelId;
use openings::Openings;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swaps::SwapTracker;
use traffic::TrafficReader;

/// The timeout for copying new payments. A longer copy is left to the books' own thread, so that
/// fees are still set meanwhile.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed attempt, as a multiple of the time that it took.
const FAILURE_PAUSE_FACTOR: u32 = 20;
/// Before the first successful copy, the agent buys no liquidity until more than this many attempts
/// have failed. Otherwise one timeout could hide earlier purchases from the payback limit.
const ATTEMPTS_AWAITED: u32 = 3;
/// The first copy of a long history can take this many timeouts in a row. Further ones cause a
/// warning.
const SLOW_ATTEMPTS_EXPECTED: u32 = 6;
/// The key of the stored time at which this data directory was first allowed to pay.
const PAYING_FROM: &str = "payback_paying_from_s";
/// How long the note of `note_unmarked` is shown after the agent was first allowed to pay.
const UNMARKED_NOTE_S: u64 = 86_400;

/// The reason that the newest payments were not copied to the books.
#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error("they are still being read")]
    Slow,
    #[error(transparent)]
    Failed(#[from] UpdateError),
}

impl CopyError {
    /// Whether a later attempt is likely to succeed.
    const fn is_transient(&self) -> bool {
        let Self::Failed(UpdateError::Records(error)) = self else { return false };
        matches!(
            error,
            RecordError::Lnd(debal_lightning::lnd::Error::Unavailable { .. })
                | RecordError::Cln(debal_lightning::cln::Error::Unavailable { .. })
        )
    }

    /// Whether this kind of node cannot list its payments, which is not a fault.
    const fn is_unsupported(&self) -> bool {
        matches!(
            self,
            Self::Failed(
                UpdateError::Bookkeeper(_)
                    | UpdateError::Records(RecordError::Lnd(
                        debal_lightning::lnd::Error::Unimplemented { .. }
                    ))
            )
        )
    }
}

struct Failure {
    /// The number of attempts that have failed in a row.
    count: u32,
    cause: CopyError,
    retry_at: Instant,
}

impl Failure {
    /// Whether purchases should wait for another attempt at the first copy.
    fn is_worth_waiting(&self) -> bool {
        matches!(self.cause, CopyError::Slow)
            || (self.cause.is_transient() && self.count <= ATTEMPTS_AWAITED)
    }

    fn note(&self) -> String {
        format!("The node's own payments and receipts are unknown: {}", self.cause)
    }
}

#[derive(Default)]
pub(super) struct OwnPayments {
    /// The failure of the last attempt to copy the payments, if any.
    failure: Option<Failure>,
    traffic: TrafficReader,
    swaps: SwapTracker,
    search: paying::PaymentSearch,
    /// Whether a reading has been completed since the start.
    has_been_read: bool,
    unmarked_fees_msat: Option<u64>,
}

async fn update_books(shared: &Shared, now_s: u64) -> Result<Unsettled, UpdateError> {
    let node = &shared.context.node;
    let records = node.records()?;
    let mut update = Update {
        node,
        records: &records,
        identity: &records.identity().await?,
        history: FeeHistory::open(&shared.context.store.directory.fee_history())?,
        now_s,
        progress: &|_, _| {},
    };
    update.payments(&shared.approvals.policy().swap_providers).await
}

impl OwnPayments {
    /// Copies the new payments to the books, and returns the HTLCs that the node's invoices hold.
    /// Returns `None` after a failure, and during the pause that follows one.
    async fn update(&mut self, shared: &Shared, now_s: u64) -> Option<Vec<Held>> {
        let started = Instant::now();
        if self.failure.as_ref().is_some_and(|failure| started < failure.retry_at) {
            return None;
        }

        let count = self.failure.take().map_or(0, |failure| failure.count).saturating_add(1);
        let cause = match tokio::time::timeout(COPY_TIMEOUT, update_books(shared, now_s)).await {
            Ok(Ok(Unsettled { held, payments })) => {
                self.swaps.in_flight = payments;
                return Some(held);
            }
            Ok(Err(error)) => CopyError::Failed(error),
            Err(_) => CopyError::Slow,
        };
        // A long first reading goes on in the books' thread, and the next pass only waits for it.
        let is_first = matches!(cause, CopyError::Slow) && !self.has_been_read;
        let pause_factor = if is_first { 2 } else { FAILURE_PAUSE_FACTOR };
        let retry_at = started + started.elapsed() * pause_factor;
        self.failure = Some(Failure { count, cause, retry_at });
        None
    }

    /// Reads the payments, and adds them to `demand`. If the node cannot be read, the earlier
    /// payments in the books still count.
    pub(super) async fn read(
        &mut self,
        shared: &Shared,
        demand: &mut Arc<NodeDemand>,
        now_s: u64,
    ) -> Result<OwnRecords, ReadError> {
        let rebates = shared.cycles.take_rebate_hashes();
        let held = self.update(shared, now_s).await;
        let error = self.failure.as_ref().map(|failure| &failure.cause);
        if let Some(CopyError::Failed(UpdateError::Records(RecordError::Unsupported))) = error {
            return Ok(OwnRecords::default());
        }
        shared.warnings.set(Topic::OwnPayments, self.warning(may_pay(shared)));
        shared.unread_payments.send_replace(self.failure.as_ref().map(Failure::note));

        let history = FeeHistory::open(&shared.context.store.directory.fee_history())?;
        let tables = Tables::of(&history);
        for hash in rebates {
            tables.add_label(&PaymentHash(hash).to_string(), REBATE_LABEL)?;
        }

        if self.failure.as_ref().is_some_and(Failure::is_worth_waiting) && !self.has_been_read {
            return Ok(OwnRecords { is_pending: true, ..OwnRecords::default() });
        }

        // Swaps are not demand, so the cached sums are invalid once the swaps' labels change.
        if self.swaps.update(tables)? {
            self.traffic = TrafficReader::default();
        }
        self.swaps.report(shared, &history, now_s)?;

        let ids = shared.approvals.book(|book| book.channel_ids().clone());
        let answers = shared.approvals.book(|book| book.read().capacity.answers().clone());
        let policy = shared.approvals.policy();
        let traffic =
            self.traffic.read(tables, &ids, &answers, &policy, demand.window_days(), now_s)?;
        // `make_mut` copies the demand, so the fee learner's reference stays without own payments.
        Arc::make_mut(demand).add_own_payments(&traffic.tally, now_s.cast_signed());

        let mut records = purchases::read(&history, &shared.approvals, now_s)?;
        records.is_unread = self.failure.is_some() && !self.has_been_read;
        records.uncounted_sent_sat = traffic.uncounted_sent_sat;
        let has_recent_payment = demand.own.sent.payments > 0 || traffic.uncounted_sent_sat > 0;
        records.has_paid =
            self.search.has_paid(shared, &history, has_recent_payment, now_s).await?;
        records.is_rare = traffic.is_rare;
        if let Some(first_s) = traffic.first_receipt_s.filter(|_| policy.role.is_none()) {
            records.deletion =
                deletion::evidence(&shared.context.node, tables, first_s, now_s).await?;
        }

        records.transfers.opening = read_openings(shared, demand).await;
        records.transfers.answered_sat = traffic.answered_sat;
        self.swaps.add_answers(&mut records.transfers, &answers, now_s);
        purchases::add_closed_channels(&mut records, &shared.context.node).await;
        self.swaps.add_to(&mut records, &ids, now_s);
        shared.htlcs.set_swap_htlcs(&records.swap_htlcs);

        let Some(held) = held else {
            // The copy has failed. The missing payments will be stored later, with times that the
            // incremental reader has already passed, so it is reset.
            self.traffic = TrafficReader::default();
            return Ok(records);
        };
        self.has_been_read = true;
        self.note_unmarked(shared, &history, now_s)?;
        for Held { channel, amount_msat, expiry } in held {
            let htlc = OpenHtlc { incoming: true, sat: amount_msat / 1_000, expiry };
            records.held.entry(ids.current(channel)).or_default().insert(htlc);
        }
        Ok(records)
    }

    /// The warning about the last failure to copy the payments, if the operator needs one.
    fn warning(&self, may_pay: bool) -> Option<String> {
        let failure = self.failure.as_ref()?;
        let note = failure.note();
        if matches!(failure.cause, CopyError::Slow) && !self.has_been_read {
            return (failure.count > SLOW_ATTEMPTS_EXPECTED).then(|| {
                format!("{note}. Until then, the agent neither rebalances nor warns of low totals")
            });
        }
        // An agent that only observes, and has never read the payments, loses nothing by the
        // failure, so it gets no warning.
        let is_due = self.has_been_read || (may_pay && !failure.cause.is_unsupported());
        is_due.then(|| format!("{note}. Rebalances may take liquidity that they need"))
    }

    /// Updates the to-do note on fees that the payback limit does not count: those of earlier
    /// circular payments without a mark, the label of an automatic rebalance. An earlier release
    /// may have made them, from a data directory that was lost.
    fn note_unmarked(
        &mut self,
        shared: &Shared,
        history: &FeeHistory,
        now_s: u64,
    ) -> Result<(), ReadError> {
        if history.mark(PAYING_FROM)?.is_none() && may_pay(shared) {
            history.set_mark(PAYING_FROM, now_s.cast_signed())?;
        }

        let from_s = history.mark(PAYING_FROM)?.map(i64::unsigned_abs);
        let is_limited = shared.approvals.policy().payback.scope != Scope::Off;
        let mut fees_msat = 0;
        if let Some(from_s) = from_s
            && from_s.abs_diff(now_s) < UNMARKED_NOTE_S
            && is_limited
        {
            fees_msat = match self.unmarked_fees_msat {
                Some(msat) => msat,
                None => unknown_fees_msat(shared, history, from_s)?,
            };
            self.unmarked_fees_msat = Some(fees_msat);
        }
        shared.payment_findings.send_modify(|findings| findings.uncounted_fees_msat = fees_msat);
        Ok(())
    }
}

/// Reads the channels that are opening, if a warning about the node's capacity is possible. They
/// only reduce the amount that the warning advises to add, so an error does not stop the pass.
async fn read_openings(shared: &Shared, demand: &NodeDemand) -> Vec<Opening> {
    let policy = shared.approvals.policy();
    let may_warn = demand.own.has_traffic()
        || policy.role.is_some_and(|role| role != Role::Router)
        || policy.least_capacity_sat != ByDirection::default()
        || shared.approvals.book(|book| book.read().capacity.warnings().next().is_some());
    if !may_warn {
        return Vec::new();
    }

    let openings = openings::read(&shared.context.node).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "the channels that are opening were not read");
        Openings::default()
    });
    let findings = &shared.payment_findings;
    findings.send_modify(|findings| findings.has_unlisted_openings = openings.has_unlisted);
    openings.channels
}

fn may_pay(shared: &Shared) -> bool {
    let policy = shared.approvals.policy();
    policy.mode != Mode::Observe
}

/// The fees of the circular payments that have neither a mark nor a record in the data directory.
fn unknown_fees_msat(
    shared: &Shared,
    history: &FeeHistory,
    until_s: u64,
) -> Result<u64, ReadError> {
    let unmarked_msat = purchases::unmarked_fees_msat(Tables::of(history), until_s)?;
    if unmarked_msat == 0 {
        return Ok(0);
    }
    let books = Books::open(shared.context.store.directory.path())?;
    let period_ms = until_s.saturating_sub(TRIAL_S) * 1_000..until_s.saturating_mul(1_000);
    Ok(unmarked_msat.min(books.statement(&period_ms)?.node.other_rebalances.unsigned_abs()))
}

impl LiquidityService {
    /// The amounts that the node can send and receive.
    pub(crate) fn capacity(&self) -> Option<NodeCapacity> {
        self.approvals().current_capacity(&self.shared.limits.lowered_sat())
    }

    /// A sentence on why the last pass could not read the node's own payments.
    pub(crate) fn unread_payments(&self) -> Option<String> {
        self.shared.unread_payments.borrow().clone()
    }

    pub(crate) fn own_flows(&self, channel: ChannelId) -> OwnFlows {
        let report = self.approvals().capacity();
        report.and_then(|report| report.flows.get(&channel.0).copied()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_reading_that_does_not_end_becomes_a_warning_in_every_mode() {
        for may_pay in [false, true] {
            let warning_after = |count| {
                let failure = Failure { count, cause: CopyError::Slow, retry_at: Instant::now() };
                OwnPayments { failure: Some(failure), ..OwnPayments::default() }.warning(may_pay)
            };
            assert_eq!(warning_after(6), None);
            assert!(warning_after(7).is_some_and(|text| text.contains("neither rebalances")));
        }
    }
}
