//! Messages between members. The group layer signs every payload.

use crate::PaymentHash;
use crate::key::NodeKey;
use crate::limits::{ACCOUNT_ITEMS, BATCH, INVOICE_BYTES};
use crate::plan::{CycleId, Plan};
use crate::report::{Outcome, Refusal};
use crate::summary::Summary;
use debal_types::codec;
use debal_types::codec::ENVELOPE_MAX_BYTES;
use debal_types::{Bounded, Reject};
use serde::{Deserialize, Serialize};

/// A forwarding member's terms for one attempt (F5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Consent {
    /// The cycle.
    pub cycle: CycleId,
    /// The peer that it receives from, and the one that it sends to.
    pub peers: [NodeKey; 2],
    /// The amount that it sends. No other recent forward of its node has this amount.
    pub amount_msat: u64,
    /// The routing fee that its node earns.
    pub fee_msat: u64,
    /// Its share less its price.
    pub cost_msat: i64,
    /// The payment starts within this time after the request. A duration needs no common clock.
    pub start_within_ms: u64,
    /// Its incoming HTLC expires at this block height at the latest.
    pub max_expiry: u32,
}

/// A creditor's bill for all undisputed rebates between two members (D3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Statement {
    /// The receiver's debt for each cycle; negative if the sender owes.
    pub items: Bounded<(CycleId, i64), ACCOUNT_ITEMS>,
    /// A BOLT 11 invoice for their sum.
    pub invoice: Bounded<u8, INVOICE_BYTES>,
}

impl Statement {
    /// A statement; entries beyond the limits are dropped.
    #[must_use]
    pub fn new(items: impl IntoIterator<Item = (CycleId, i64)>, invoice: &str) -> Self {
        Self { items: Bounded::first_of(items), invoice: Bounded::first_of(invoice.bytes()) }
    }

    /// The invoice as text; empty if it is none.
    #[must_use]
    pub fn invoice(&self) -> &str {
        std::str::from_utf8(&self.invoice).unwrap_or_default()
    }

    /// The sum of the items, if it is positive.
    #[must_use]
    pub fn total_msat(&self) -> Option<u64> {
        let sum = self.items.iter().try_fold(0_i64, |sum, (_, msat)| sum.checked_add(*msat))?;
        u64::try_from(sum).ok().filter(|msat| *msat > 0)
    }

    pub(crate) fn cycles(&self) -> Vec<CycleId> {
        self.items.iter().map(|(id, _)| *id).collect()
    }
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message {
    /// From each member to all.
    Summary(Summary),
    /// From the leader to all.
    Plan(Plan),
    /// From the opener to each forwarding member.
    Request(CycleId),
    /// An answer to a request.
    Consent(Consent),
    /// The other answer.
    Refuse(CycleId, Refusal),
    /// From the opener to all.
    Report(CycleId, Outcome),
    /// From a creditor to its debtor.
    Statement(Statement),
    /// The debtor does not pay the invoice with this hash. It disputes the cycles named; with none,
    /// it requests another invoice.
    Unpaid(PaymentHash, Bounded<CycleId, ACCOUNT_ITEMS>),
    /// A debtor wants to pay before its debt is due.
    RequestStatement,
}

impl Message {
    /// One payload for up to [`BATCH`] messages.
    ///
    /// # Errors
    /// None for these types; see [`codec::encode`].
    pub fn encode(messages: &[Self]) -> Result<Vec<u8>, Reject> {
        codec::encode(&messages)
    }

    /// The messages of a payload.
    ///
    /// # Errors
    /// It is too large, or not the canonical encoding of messages within their bounds.
    pub fn decode(payload: &[u8]) -> Result<Vec<Self>, Reject> {
        codec::decode::<Bounded<Self, BATCH>>(payload, ENVELOPE_MAX_BYTES).map(Bounded::into_vec)
    }
}
