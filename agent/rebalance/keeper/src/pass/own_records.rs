//! The node's own payments and invoices, as input to a pass.

use debal_fees::state::Forward;
use debal_liquidity::payback::MarkedPayment;
use debal_rebalance::node::OpenHtlc;
use std::collections::{BTreeMap, BTreeSet};

/// A settled HTLC of a payment by the node, to itself or to another.
#[derive(Clone, Copy, Debug)]
pub struct SentHtlc {
    /// The outgoing channel.
    pub channel: u64,
    /// Unix seconds.
    pub at_s: u64,
    /// The amount, with its routing fee.
    pub amount_sat: u64,
}

/// The default stands for a node whose payments cannot be listed.
#[derive(Clone, Debug, Default)]
pub struct OwnRecords {
    /// Whether their first reading is still under way. Nothing is bought or offered meanwhile.
    pub is_pending: bool,
    /// The automatic rebalances within the period of the payback limit.
    pub marked: Vec<MarkedPayment>,
    /// The payments that can have taken bought balance.
    pub sent: Vec<SentHtlc>,
    /// The forwards of a longer time than the state has, if the book lacks a purchase.
    pub forwards: Option<Vec<Forward>>,
    /// By channel: the HTLCs that the operator's hold invoices have accepted.
    pub held: BTreeMap<u64, BTreeSet<OpenHtlc>>,
}
