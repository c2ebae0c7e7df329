//! What became of a payment, also after a restart of either side.
//!
//! Nothing here may take "the node knows of none" for a failure: a payment that was just asked for
//! is unknown until it is on the node's disk.

use super::Payments;
use super::id::{PaymentHash, Preimage};
use super::method::TRACK_PAYMENT;
use super::route::{RouteFailure, label_of, reading};
use crate::lnd::convert::read_hex;
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::lnrpc::payment::PaymentStatus;
use crate::lnd::proto::{lnrpc, routerrpc};
use futures::stream::{BoxStream, StreamExt as _};

/// Where a payment stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentState {
    /// On the node's disk; no HTLC has left.
    Initiated,
    /// On its way, or held by the payee.
    InFlight,
    /// The payee took it.
    Paid {
        /// What opened it.
        preimage: Preimage,
    },
    /// It is back with us for good.
    Failed(RouteFailure),
}

/// A payment as the node has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// Where it stands.
    pub state: PaymentState,
    /// What the payee gets.
    pub value_msat: u64,
    /// What the nodes on the way got; 0 until it is paid.
    pub fee_msat: u64,
    /// What it was labelled with; see [`super::Route::labelled`].
    pub label: Option<[u8; 32]>,
}

impl Payment {
    pub(super) fn read(raw: &lnrpc::Payment) -> Result<Self> {
        let preimage = || read_hex(&raw.payment_preimage).map(Preimage::new);
        let failure = || raw.htlcs.iter().rev().find_map(|attempt| attempt.failure.as_ref());
        let state = match raw.status() {
            PaymentStatus::Initiated => PaymentState::Initiated,
            PaymentStatus::InFlight => PaymentState::InFlight,
            PaymentStatus::Succeeded => PaymentState::Paid {
                preimage: preimage()
                    .ok_or_else(|| reading().wrong("the payment succeeded, but has no preimage"))?,
            },
            PaymentStatus::Failed => {
                let mut failure = RouteFailure::read(failure());
                // Pathfinding gave up before it sent an HTLC.
                if raw.htlcs.is_empty() {
                    raw.failure_reason().as_str_name().clone_into(&mut failure.code);
                }
                PaymentState::Failed(failure)
            }
            PaymentStatus::Unknown => return Err(reading().wrong("the payment has no status")),
        };
        Ok(Self {
            state,
            value_msat: reading().unsigned(raw.value_msat, "amount")?,
            fee_msat: reading().unsigned(raw.fee_msat, "fee")?,
            label: raw.htlcs.last().and_then(|attempt| label_of(attempt.route.as_ref()?)),
        })
    }
}

impl Payments {
    /// A payment now and after each change, until it has ended.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the node knows of none (yet); those of any read. The stream ends
    /// after its first error.
    pub async fn track_payment(
        &self,
        hash: PaymentHash,
    ) -> Result<BoxStream<'static, Result<Payment>>> {
        let payment_hash = hash.0.to_vec();
        let request = routerrpc::TrackPaymentRequest { payment_hash, no_inflight_updates: false };
        self.follow(TRACK_PAYMENT, &request, Payment::read).await
    }

    /// A payment as it stands now. `None`: the node knows of none, **yet**; it never means that
    /// a payment failed.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn payment(&self, hash: PaymentHash) -> Result<Option<Payment>> {
        let mut updates = match self.track_payment(hash).await {
            Ok(updates) => updates,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        match updates.next().await {
            Some(Ok(payment)) => Ok(Some(payment)),
            Some(Err(Error::NotFound { .. })) => Ok(None),
            Some(Err(error)) => Err(error),
            None => Err(Error::Unavailable { reason: "the stream ended without a result".into() }),
        }
    }
}
