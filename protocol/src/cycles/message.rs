//! Messages between members. The group layer signs every payload.

use crate::cycles::PaymentHash;
use crate::cycles::limits::{ACCOUNT_ITEMS, BATCH, INVOICE_BYTES};
use crate::cycles::plan::{CycleId, Plan};
use crate::cycles::report::{Outcome, Refusal};
use crate::cycles::summary::Summary;
use debal_types::codec;
use debal_types::codec::ENVELOPE_MAX_BYTES;
use debal_types::{Bounded, NodeKey, Reject};
use serde::{Deserialize, Serialize};

/// A forwarding member's terms for one attempt (F5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// The cycle.
    pub cycle: CycleId,
    /// The peer that the forwarder receives from, and the one that it sends to.
    pub peers: [NodeKey; 2],
    /// The amount that the forwarder sends. No other recent forward of its node has this amount.
    pub amount_msat: u64,
    /// The routing fee that the forwarder's node earns.
    pub fee_msat: u64,
    /// The forwarder's net cost: its share of the cycle's cost, less the price that it is paid for
    /// its outgoing liquidity.
    pub cost_msat: i64,
    /// The time after the request within which the payment must start. A duration needs no common
    /// clock.
    pub start_within_ms: u64,
    /// The latest block height at which the forwarder's incoming HTLC may expire.
    pub max_expiry: u32,
}

/// A creditor's bill for all undisputed rebates between two members (D3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

    /// The invoice as text; empty if its bytes are not UTF-8.
    pub fn invoice(&self) -> &str {
        std::str::from_utf8(&self.invoice).unwrap_or_default()
    }

    /// The sum of the items, if it is positive.
    pub fn total_msat(&self) -> Option<u64> {
        let sum = self.items.iter().try_fold(0_i64, |sum, (_, msat)| sum.checked_add(*msat))?;
        u64::try_from(sum).ok().filter(|msat| *msat > 0)
    }

    pub(crate) fn cycles(&self) -> Vec<CycleId> {
        self.items.iter().map(|(id, _)| *id).collect()
    }
}

/// A message about cycles or rebates that every release knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A member's summary, to all.
    Summary(Summary),
    /// The leader's plan, to all.
    Plan(Plan),
    /// The opener's request for consent, to each forwarder.
    Request(CycleId),
    /// A forwarder's consent, to the opener.
    Consent(Consent),
    /// A forwarder's refusal, to the opener. Sent to all, it says that the forwarder will not work
    /// with this opener (F10).
    Refuse(CycleId, Refusal),
    /// The opener's report, to all.
    Report(CycleId, Outcome),
    /// A creditor's statement, to its debtor.
    Statement(Statement),
    /// The debtor does not pay the invoice with this hash. It disputes the cycles named; with none,
    /// it requests another invoice.
    Unpaid(PaymentHash, Bounded<CycleId, ACCOUNT_ITEMS>),
    /// A debtor wants to pay before its debt is due.
    RequestStatement,
}

impl Message {
    /// The one cycle that the message is about, if any.
    pub const fn cycle(&self) -> Option<CycleId> {
        match self {
            Self::Request(id) | Self::Report(id, _) | Self::Refuse(id, _) => Some(*id),
            Self::Consent(consent) => Some(consent.cycle),
            _ => None,
        }
    }

    /// Encodes up to [`BATCH`] messages as one payload.
    ///
    /// # Errors
    /// None for these types; see [`codec::encode`].
    pub fn encode(messages: &[Self]) -> Result<Vec<u8>, Reject> {
        codec::encode(&messages)
    }

    /// The messages of a payload.
    ///
    /// # Errors
    /// The payload is too large, or not the canonical encoding of messages within their bounds.
    pub fn decode(payload: &[u8]) -> Result<Vec<Self>, Reject> {
        codec::decode::<Bounded<Self, BATCH>>(payload, ENVELOPE_MAX_BYTES).map(Bounded::into_vec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cycles::{
        ChannelSummary, Credit, Cycle, FeePolicy, Hop, HopFailure, Observation, Party, Scorer, Tier,
    };
    use debal_types::ChannelId;

    /// Written by release 4d07068.
    const RELEASED: &str = include_str!("released.txt");

    fn one_of_each_kind() -> Vec<Message> {
        let node = NodeKey([2; 33]);
        let channel = ChannelSummary {
            receive: [Tier::new(3, 4, true)].into_iter().collect(),
            ..ChannelSummary::new(ChannelId(5), 6, 10)
        };
        let reduced = Bounded::first_of([(node, 7)]);
        let summary = Summary {
            epoch: 300,
            sequence: 8,
            channels: Bounded::first_of([channel]),
            budget_sat: 9,
            min_amount_sat: 10,
            max_amount_sat: 11,
            credit: Some(Credit { total_sat: 12, per_member_sat: 13, reduced }),
            observations: Bounded::first_of([Observation::new(ChannelId(14), 15, 16, 17)]),
        };
        let cycle = Cycle {
            hops: Bounded::first_of([Hop::new(ChannelId(18), 19, 20)]),
            parties: Bounded::first_of([Party::new(node, 21, 22, 23)]),
            probability_ppm: 24,
            scorer: Scorer::Model,
        };
        let id: CycleId = codec::decode(&[25; 32], 32).unwrap();
        let consent = Consent {
            cycle: id,
            peers: [node, NodeKey([3; 33])],
            amount_msat: 26,
            fee_msat: 27,
            cost_msat: -28,
            start_within_ms: 29,
            max_expiry: 30,
        };
        let policy = FeePolicy {
            base_msat: 31,
            ppm: 32,
            cltv_delta: 33,
            min_msat: 34,
            max_msat: 35,
            disabled: true,
        };
        let failure = HopFailure::Policy(Some(policy));
        vec![
            Message::Summary(summary),
            Message::Plan(Plan::new(300, 1, [cycle])),
            Message::Request(id),
            Message::Consent(consent),
            Message::Refuse(id, Refusal::Unavailable),
            Message::Report(id, Outcome::Committed),
            Message::Report(id, Outcome::RolledBack { hop: 36, failure }),
            Message::Report(id, Outcome::RolledBack { hop: 37, failure: HopFailure::Other }),
            Message::Report(id, Outcome::Refused { node, reason: Refusal::Route }),
            Message::Report(id, Outcome::Stuck),
            Message::Statement(Statement::new([(id, -38)], "lnbc")),
            Message::Unpaid([39; 32], Bounded::first_of([id])),
            Message::RequestStatement,
        ]
    }

    #[test]
    fn messages_keep_their_released_bytes() {
        let messages = one_of_each_kind();
        let payload = Message::encode(&messages).unwrap();
        let hex: String = payload.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, RELEASED.trim_end());
        assert_eq!(Message::decode(&payload), Ok(messages));
    }
}
