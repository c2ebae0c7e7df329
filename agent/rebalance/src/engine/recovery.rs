//! Resolves the payments that a crash, a lost response or a stuck HTLC has left open.

use super::journal::{Entry, Journal, JournalError, Mark};
use super::node::PaymentStatus;
use super::{Payer, PaymentHash};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The maximum number of status queries for a payment, after which it is left to the next run.
const STATUS_QUERIES: u32 = 20;
/// A payment that is known to be stuck may stay so for days, and must not delay every run.
const STUCK_STATUS_QUERIES: u32 = 6;
const DELETE_TIMEOUT: Duration = Duration::from_secs(2);

/// Cancels the journal's open payments, journals the results of those that have ended, and returns
/// how many have. Failed payments are deleted from the node unless `keep_failed` is set.
pub(crate) async fn recover(
    node: &dyn Payer,
    journal: &mut Journal,
    keep_failed: bool,
) -> Result<usize, JournalError> {
    let mut ended = 0;
    for entry in journal.open_payments() {
        let Some(hash) = super::cln::bytes(&entry.hash).map(PaymentHash) else { continue };
        let is_stuck = journal.is_stuck(&entry);
        let queries = if is_stuck { STUCK_STATUS_QUERIES } else { STATUS_QUERIES };

        match cancel_and_wait(node, hash, queries).await {
            PaymentStatus::Open if is_stuck => continue,
            PaymentStatus::Open => {
                journal.finish(entry)?;
                continue;
            }
            PaymentStatus::Paid => journal.recover_paid(entry)?,
            PaymentStatus::Over => {
                journal.mark(Entry { mark: Mark::Over, ..entry })?;
                if !keep_failed {
                    delete_failed(node, hash).await;
                }
            }
        }
        ended += 1;
    }
    Ok(ended)
}

/// Drops failed payments from a dry run's copy of the journal. It only reads the node.
pub(crate) async fn forget_failed(
    node: &dyn Payer,
    snapshot: &mut Journal,
) -> Result<(), JournalError> {
    for entry in snapshot.open_payments() {
        let Some(hash) = super::cln::bytes(&entry.hash).map(PaymentHash) else { continue };
        if snapshot.is_stuck(&entry) && matches!(node.status(hash).await, Ok(PaymentStatus::Over)) {
            snapshot.mark(Entry { mark: Mark::Over, ..entry })?;
        }
    }
    Ok(())
}

/// Returns the final status of a payment, or `Open` if the node does not report one in time.
async fn cancel_and_wait(node: &dyn Payer, hash: PaymentHash, queries: u32) -> PaymentStatus {
    for query in 0..queries {
        match node.status(hash).await {
            Ok(PaymentStatus::Open) => {
                // Cancelling is refused if the HTLC is already failing back, which is harmless.
                let _ = node.cancel(hash).await;
                sleep(Duration::from_millis(25) * query).await;
            }
            Ok(status) => return status,
            Err(_) => break,
        }
    }
    PaymentStatus::Open
}

/// Deletes the node's records of a payment whose failure is journaled. They only take up space, so
/// a refusal or a slow node is no error.
pub async fn delete_failed(node: &dyn Payer, hash: PaymentHash) {
    let _ = timeout(DELETE_TIMEOUT, node.delete_failed(hash)).await;
}
