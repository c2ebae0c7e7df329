//! The leg that this node pays: one HTLC over one given channel.
//!
//! A hash must be handed to lnd once in its life. lnd knows a payment only once it is on its disk,
//! so "unknown" is never taken for "failed".

use super::{LndNode, port_error, wire};
use crate::watch::Watched;
use debal_htlc::{Error, Outgoing, PayPeer, Result};
use debal_lnd::NodeKey;
use debal_lnd::payments::{Hop, Outcome, Payment, PaymentAddress, PaymentState, Payments, Route};
use debal_protocol::htlc::LegSide;
use debal_protocol::{LockHash, Secret, TransferId};
use futures::StreamExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// First pause before lnd is asked whether it has the payment on disk; it doubles up to [`MOST`].
const FIRST: Duration = Duration::from_millis(20);
/// Longest pause between two such questions, and before a lost stream is opened again.
const MOST: Duration = Duration::from_secs(1);

impl LndNode {
    pub(super) async fn pay(&self, pay: PayPeer, cycle: Option<TransferId>) -> Result<()> {
        let (hash, id) = (pay.hash, pay.channel);
        let open = self.channel(id).await?;
        if open.channel.peer.0 != pay.peer.0 {
            return Err(Error::UnknownChannel(id));
        }
        let hop = Hop {
            channel: open.channel.channel_id,
            to: NodeKey(pay.peer.0),
            amount_msat: pay.amount_msat.0,
            expiry: pay.expiry.0,
        };
        let address = PaymentAddress::new(*pay.payment_secret.expose());
        let route = Route::new(vec![hop], address);
        let route = route.map_err(|error| Error::NotSent(error.to_string()))?;
        let route = match cycle {
            Some(cycle) => route.labelled(cycle.0.0),
            None => route,
        };
        if !self.asked().insert(hash) {
            return Err(Error::HashUsed(hash));
        }
        let known = match self.calls.payment(wire(hash)).await {
            Ok(known) => known.is_some(),
            Err(error) => {
                self.asked().remove(&hash);
                return Err(port_error(error));
            }
        };
        let sent =
            if known { Err(Error::HashUsed(hash)) } else { self.hand_over(hash, &route).await };
        // What lnd has on its disk it refuses itself; after a lost answer only this set does.
        if sent != Err(Error::Ambiguous) {
            self.asked().remove(&hash);
        }
        sent
    }

    /// Sends, and returns as soon as the payment is on lnd's disk or has ended.
    async fn hand_over(&self, hash: LockHash, route: &Route) -> Result<()> {
        let mut sending = pin!(self.calls.send_to_route(wire(hash), route));
        let mut pause = FIRST;
        loop {
            tokio::select! {
                ended = &mut sending => return match ended {
                    Ok(Outcome::Paid { .. } | Outcome::Failed(_)) => {
                        self.watches.tell(hash);
                        Ok(())
                    }
                    Ok(Outcome::Known) => Err(Error::HashUsed(hash)),
                    Err(debal_lnd::Error::Ambiguous { .. }) => Err(Error::Ambiguous),
                    Err(error) => Err(Error::NotSent(error.to_string())),
                },
                () = tokio::time::sleep(pause) => {}
            }
            // The answer to the payment itself is not waited for: lnd goes on without it.
            if let Ok(Some(Payment { state, .. })) = self.calls.payment(wire(hash)).await
                && state != PaymentState::Initiated
            {
                self.follow_outgoing(hash);
                return Ok(());
            }
            pause = (pause * 2).min(MOST);
        }
    }

    fn follow_outgoing(&self, hash: LockHash) {
        let calls = Arc::clone(&self.calls);
        self.watches.start(Watched::Leg(hash, LegSide::Outgoing), |changed| async move {
            while !followed(&calls, hash, &changed).await {
                tokio::time::sleep(MOST).await;
            }
        });
    }

    pub(super) async fn read_outgoing(&self, hash: LockHash) -> Result<Outgoing> {
        let Some(payment) = self.calls.payment(wire(hash)).await.map_err(port_error)? else {
            return Ok(Outgoing::Unknown);
        };
        Ok(match payment.state {
            PaymentState::Initiated | PaymentState::InFlight => {
                self.follow_outgoing(hash);
                Outgoing::InFlight
            }
            PaymentState::Paid { preimage } => {
                Outgoing::Paid { secret: Secret::new(*preimage.expose()) }
            }
            PaymentState::Failed(failure) => Outgoing::Failed { reason: failure.to_string() },
        })
    }
}

/// Tells every change of a payment; `true` once it has ended.
async fn followed(
    calls: &Payments,
    hash: LockHash,
    changed: &tokio::sync::broadcast::Sender<LockHash>,
) -> bool {
    let Ok(mut updates) = calls.track_payment(wire(hash)).await else { return false };
    while let Some(Ok(payment)) = updates.next().await {
        // Nobody may be listening.
        let _ = changed.send(hash);
        if matches!(payment.state, PaymentState::Paid { .. } | PaymentState::Failed(_)) {
            return true;
        }
    }
    false
}
