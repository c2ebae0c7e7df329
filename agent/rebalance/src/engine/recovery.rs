//! Resolves the payments that a crash, a lost response or a stuck HTLC has left open.

use super::journal::{Entry, JournalError, Mark, PaymentJournal};
use super::node::PaymentStatus;
use super::{Payer, PaymentHash};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The maximum number of status queries for a payment, after which it is left to the next run.
const STATUS_QUERIES: u32 = 20;
/// The lower limit on status queries for a payment that is known to be stuck. It may stay stuck for
/// days, and must not delay every run.
const STUCK_STATUS_QUERIES: u32 = 6;
/// The higher limit on status queries after we cancel an HTLC that our node was holding. Its
/// failure must still travel back along the route, for which this allows about 30 seconds.
const RELEASED_STATUS_QUERIES: u32 = 50;
/// The wait for the node to report a held HTLC. It is short because a node that holds one answers
/// at once.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);
const DELETE_TIMEOUT: Duration = Duration::from_secs(2);

/// Cancels the journal's open payments, journals the results of those that have ended, and returns
/// how many have. Failed payments are deleted from the node unless `keep_failed` is set.
pub(crate) async fn recover(
    node: &dyn Payer,
    journal: &mut PaymentJournal,
    keep_failed: bool,
) -> Result<usize, JournalError> {
    let mut ended = 0;
    for entry in journal.open_payments() {
        let Some(hash) = super::cln::decode_hex(&entry.hash).map(PaymentHash) else { continue };
        let is_stuck = journal.is_stuck(&entry);
        let queries = if is_stuck { STUCK_STATUS_QUERIES } else { STATUS_QUERIES };

        match cancel_and_wait(node, hash, queries).await {
            PaymentStatus::Open if is_stuck => continue,
            PaymentStatus::Open => {
                journal.finish(entry)?;
                continue;
            }
            PaymentStatus::Paid => journal.recover_paid(entry)?,
            PaymentStatus::Failed => {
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
    snapshot: &mut PaymentJournal,
) -> Result<(), JournalError> {
    for entry in snapshot.open_payments() {
        let Some(hash) = super::cln::decode_hex(&entry.hash).map(PaymentHash) else { continue };
        if snapshot.is_stuck(&entry) && matches!(node.status(hash).await, Ok(PaymentStatus::Failed))
        {
            snapshot.mark(Entry { mark: Mark::Over, ..entry })?;
        }
    }
    Ok(())
}

/// Returns the final status of a payment, or `Open` if the node does not report one in time.
async fn cancel_and_wait(node: &dyn Payer, hash: PaymentHash, mut queries: u32) -> PaymentStatus {
    for query in 0.. {
        if query == queries {
            break;
        }
        match node.status(hash).await {
            Ok(PaymentStatus::Open) => {
                // Wait longer for an HTLC that we hold: until its failure is complete, the balances
                // look as if it had been paid.
                if query == 0 && is_held(node, hash).await {
                    queries = RELEASED_STATUS_QUERIES;
                }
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

async fn is_held(node: &dyn Payer, hash: PaymentHash) -> bool {
    timeout(ARRIVAL_TIMEOUT, node.arrival(hash)).await.is_ok_and(|arrival| arrival.is_ok())
}

/// Deletes the node's records of a payment whose failure is journaled. They only take up space, so
/// a refusal or a slow node is no error.
pub async fn delete_failed(node: &dyn Payer, hash: PaymentHash) {
    let _ = timeout(DELETE_TIMEOUT, node.delete_failed(hash)).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::ChannelId;
    use crate::engine::node::Payment;
    use crate::engine::payer::HoldRequest;
    use crate::engine::simulated::{Network, PeerFault, read};
    use debal_liquidity::hex;

    #[tokio::test(start_paused = true)]
    async fn an_htlc_that_our_node_has_held_ends_before_the_balances_are_read() {
        let text = "network ring\n\
                    me ada 2000000 1900000 0 0 0 0 0 0\n\
                    ada bob 2000000 1900000 0 0 0 0 0 0\n\
                    bob me 2000000 1900000 0 0 0 0 0 0\n";
        let network = Network::new(&read(text).swap_remove(0).1);
        let graph = network.routing_graph();
        let mut node = graph.me();
        let route = [101, 102, 103].map(|block: u64| {
            let arc = graph.leaving(block << 40 | 1 << 16, node).unwrap();
            node = graph.arc(arc).unwrap().to;
            arc
        });

        // An earlier run has left its HTLC held, and the failure takes five seconds to return.
        let hash = PaymentHash([7; 32]);
        let amount_msat = 900_000_000;
        let last_hop = ChannelId(0);
        let request =
            HoldRequest { hash, amount_msat, last_hop, channels: vec![], expiry: 0, label: None };
        let secret = *network.hold(&request).await.unwrap().expose();
        let hops = graph.price(&route, amount_msat, 40, false).unwrap();
        let payment = Payment { hash: hash.0, secret, hops, height: 800 };
        assert!(timeout(Duration::from_secs(1), network.send(&payment)).await.is_err());

        let entry = Entry { hash: hex(&hash.0), mark: Mark::Open, at_s: 0, fee_msat: 0 };
        let mut journal = PaymentJournal::default();
        journal.mark(entry.clone()).unwrap();
        journal.finish(entry).unwrap();

        network.set_fault("ada", Some(PeerFault::HoldsFailures));
        let release = async {
            sleep(Duration::from_secs(5)).await;
            network.set_fault("ada", None);
        };
        let (ended, ()) = tokio::join!(recover(&network, &mut journal, false), release);
        assert_eq!(ended.unwrap(), 1);
    }
}
