//! Tracks a payment by its hash, also after a restart of the node or of the agent.
//!
//! lnd does not know a payment until it has stored it, so an unknown payment may still be sent.

use super::Payments;
use super::id::{PaymentHash, Preimage};
use super::method::TRACK_PAYMENT;
use super::route::RouteFailure;
use crate::lnd::convert::{ResponseParser, read_hex};
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::lnrpc::payment::PaymentStatus;
use crate::lnd::proto::{lnrpc, routerrpc};
use futures::stream::{BoxStream, StreamExt as _};

/// The state of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentState {
    /// The node has stored the payment, but has sent no HTLC.
    Initiated,
    /// The payment is in flight, or held by the payee.
    InFlight,
    /// The payment has succeeded.
    Paid {
        /// The preimage.
        preimage: Preimage,
    },
    /// The payment has failed, and its HTLCs are resolved.
    Failed(RouteFailure),
}

/// A payment as the node has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// The payment's state.
    pub state: PaymentState,
    /// The routing fee; 0 until the payment has succeeded.
    pub fee_msat: u64,
}

impl Payment {
    pub(super) fn read(raw: &lnrpc::Payment) -> Result<Self> {
        let parser = ResponseParser(TRACK_PAYMENT);
        let preimage = || read_hex(&raw.payment_preimage).map(Preimage::new);
        let failure = || raw.htlcs.iter().rev().find_map(|attempt| attempt.failure.as_ref());

        let state = match raw.status() {
            PaymentStatus::Initiated => PaymentState::Initiated,
            PaymentStatus::InFlight => PaymentState::InFlight,
            PaymentStatus::Succeeded => PaymentState::Paid {
                preimage: preimage()
                    .ok_or_else(|| parser.invalid("the payment succeeded, but has no preimage"))?,
            },
            PaymentStatus::Failed => {
                let mut failure = RouteFailure::read(failure());
                // Pathfinding gave up before it sent an HTLC.
                if raw.htlcs.is_empty() {
                    raw.failure_reason().as_str_name().clone_into(&mut failure.code);
                }
                PaymentState::Failed(failure)
            }
            PaymentStatus::Unknown => return Err(parser.invalid("the payment has no status")),
        };

        Ok(Self { state, fee_msat: parser.unsigned(raw.fee_msat, "fee")? })
    }
}

impl Payments {
    /// Streams a payment's current state and each change, until it has ended.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the node does not know the payment yet. The stream ends after its
    /// first error.
    pub async fn track_payment(
        &self,
        hash: PaymentHash,
    ) -> Result<BoxStream<'static, Result<Payment>>> {
        let payment_hash = hash.0.to_vec();
        let request = routerrpc::TrackPaymentRequest { payment_hash, no_inflight_updates: false };
        self.lnd.subscribe(TRACK_PAYMENT, &request, Payment::read).await
    }

    /// The current state of a payment. `None` means that the node does not know it **yet**, and
    /// never that it has failed.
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
