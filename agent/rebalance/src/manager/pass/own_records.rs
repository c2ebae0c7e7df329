//! The node's own payments and invoices, as input to a pass.

use crate::engine::node::OpenHtlc;
use debal_fees::state::Forward;
use debal_liquidity::capacity::{ByDirection, Transfers};
use debal_liquidity::payback::MarkedPayment;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// How long a swap HTLC may be pending before it counts as stuck. Loop waits up to half an hour,
/// and then for confirmations.
const SWAP_STUCK_AFTER_S: u64 = 6 * 3_600;
/// A swap HTLC this close to expiry counts as stuck, about four hours before a force close.
const SWAP_EXPIRY_MARGIN_BLOCKS: u32 = 24;

/// A settled HTLC of a payment by the node, to itself or to another.
#[derive(Clone, Copy, Debug)]
pub struct SentHtlc {
    /// The outgoing channel.
    pub channel: u64,
    /// The time of the payment, in Unix seconds.
    pub at_s: u64,
    /// The amount, with its routing fee.
    pub amount_sat: u64,
}

/// Whether outgoing payments have been deleted from the node for the period of its settled
/// invoices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deletion {
    /// No deletion: the node keeps all payments, or has one older than its settled invoices.
    #[default]
    Excluded,
    /// Payments may have been deleted: none predates the settled invoices, but the node may also
    /// have made none.
    Possible,
    /// Payments were deleted: a settled invoice of a DEBAL rebalance has no outgoing payment.
    Certain,
}

/// The node's own payments and invoices. The default is for a node that cannot list them.
#[derive(Clone, Debug, Default)]
pub struct OwnRecords {
    /// Whether the records are still being loaded. Nothing is bought or offered meanwhile.
    pub is_pending: bool,
    /// Whether every attempt to read the records since the start has failed.
    pub is_unread: bool,
    /// Whether the node has ever made a payment of its own, or has tried one that found no route
    /// because of a channel's announced limit.
    pub has_paid: bool,
    /// The amount of own payments that would count as demand if the node's role were declared.
    pub uncounted_sent_sat: u64,
    /// For sending and for receiving: whether own payments of the typical size occur less than once
    /// a day, which suggests swaps if they are large.
    pub is_rare: ByDirection<bool>,
    /// Whether lnd's payments may have been deleted, which makes rebalances appear as receipts.
    pub deletion: Deletion,
    /// The payments in flight, and the failed swaps.
    pub transfers: Transfers,
    /// The payments labelled as automatic rebalances, within the period of the payback limit.
    pub marked: Vec<MarkedPayment>,
    /// The outgoing HTLCs that may have spent balance bought by a rebalance.
    pub sent: Vec<SentHtlc>,
    /// A longer forwarding history for the payback limit, loaded if the node has paid for
    /// rebalances that the agent has no record of.
    pub forwards: Option<Vec<Forward>>,
    /// By channel: its peer, so that forwards over closed channels count for the payback limit.
    pub former_peers: BTreeMap<u64, NodeKey>,
    /// By channel: the HTLCs that the operator's hold invoices have accepted.
    pub held: BTreeMap<u64, BTreeSet<OpenHtlc>>,
    /// By channel: the HTLCs to swap providers, each with the Unix second at which it was sent.
    pub swap_htlcs: BTreeMap<u64, BTreeMap<OpenHtlc, u64>>,
}

impl OwnRecords {
    /// The Unix time from which to count an HTLC as pending, unless it was seen earlier; `None` if
    /// a hold invoice or a swap holds it on purpose.
    pub(crate) fn pending_since_s(
        &self,
        channel: u64,
        htlc: &OpenHtlc,
        height: u32,
        now_s: u64,
    ) -> Option<u64> {
        // A hold invoice's HTLC never counts as stuck: lnd cancels it before it expires.
        if self.held.get(&channel).is_some_and(|held| held.contains(htlc)) {
            return None;
        }
        let Some(&sent_s) = self.swap_htlcs.get(&channel).and_then(|htlcs| htlcs.get(htlc)) else {
            return Some(now_s);
        };

        let is_overdue = now_s.saturating_sub(sent_s) > SWAP_STUCK_AFTER_S;
        let expires_soon = htlc.expiry.saturating_sub(height) <= SWAP_EXPIRY_MARGIN_BLOCKS;
        (is_overdue || expires_soon).then_some(sent_s.min(now_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_is_stuck_only_after_hours_or_near_its_expiry() {
        let swap = OpenHtlc { incoming: false, sat: 900_000, expiry: 500 };
        let mut own = OwnRecords::default();
        own.swap_htlcs.entry(7).or_default().insert(swap, 100);
        assert_eq!(own.pending_since_s(7, &swap, 400, 5 * 3_600), None);
        assert_eq!(own.pending_since_s(7, &swap, 400, 7 * 3_600), Some(100));
        assert_eq!(own.pending_since_s(7, &swap, 476, 900), Some(100));
        assert_eq!(own.pending_since_s(7, &OpenHtlc { sat: 5, ..swap }, 400, 900), Some(900));
    }
}
