//! The leg that this node pays: `sendpay` over one channel, in the group that is never sent twice.

use super::{ClnNode, hex, port_error, unhex};
use crate::watch::Watched;
use debal_cln::payments::{PaymentState, SendPay};
use debal_htlc::{Error, Incoming, Outgoing, PayPeer, Result};
use debal_protocol::htlc::{Height, LegSide};
use debal_protocol::{LockHash, Secret, TransferId};
use std::sync::Arc;
use std::time::Duration;

/// Seconds one question waits for a payment to end.
const WAIT_S: u32 = 60;
/// Pause after a question that failed.
const PAUSE: Duration = Duration::from_secs(1);

impl ClnNode {
    pub(super) async fn pay(&self, pay: PayPeer, cycle: Option<TransferId>) -> Result<()> {
        let hash = pay.hash;
        let channel = self.channel(pay.channel).await?;
        if channel.peer != pay.peer.to_string() {
            return Err(Error::UnknownChannel(pay.channel));
        }
        let known = self.calls.payment(&hash.to_string(), 0).await.map_err(port_error)?;
        if known != PaymentState::Unknown {
            return Err(Error::HashUsed(hash));
        }
        if let Ok(Incoming::Held { .. }) = self.read_incoming(hash).await {
            let marked = self.calls.mark_taken(&hash.to_string()).await;
            marked.map_err(|error| Error::NotSent(error.to_string()))?;
        }
        let height = Height(self.calls.get_info().await.map_err(port_error)?.block_height);
        // The HTLC expires one block after what is asked for.
        let delay = height.plus(1).until(pay.expiry);
        if delay == 0 {
            return Err(Error::NotSent(format!("block {} is reached", pay.expiry)));
        }
        let send = SendPay {
            payment_hash: hash.to_string(),
            channel_id: pay.channel.0,
            peer: channel.peer,
            amount_msat: pay.amount_msat.0,
            delay,
            payment_secret: hex(pay.payment_secret.expose()),
        };
        let label = cycle.map(|cycle| format!("DEBAL cycle {cycle}"));
        match self.calls.send_labelled(&send, label.as_deref()).await {
            Ok(true) => {
                self.follow_outgoing(hash);
                Ok(())
            }
            Ok(false) => Err(Error::HashUsed(hash)),
            Err(debal_cln::Error::Ambiguous { .. }) => Err(Error::Ambiguous),
            Err(error) => Err(Error::NotSent(error.to_string())),
        }
    }

    fn follow_outgoing(&self, hash: LockHash) {
        let calls = Arc::clone(&self.calls);
        let watched = Watched::Leg(hash, LegSide::Outgoing);
        self.watches.start(watched, |changed| async move {
            loop {
                match calls.payment(&hash.to_string(), WAIT_S).await {
                    Ok(PaymentState::Paid { .. } | PaymentState::Failed { .. }) => {
                        // Nobody may be listening.
                        let _ = changed.send(hash);
                        return;
                    }
                    Ok(PaymentState::InFlight) => {}
                    Ok(PaymentState::Unknown) | Err(_) => tokio::time::sleep(PAUSE).await,
                }
            }
        });
    }

    pub(super) async fn read_outgoing(&self, hash: LockHash) -> Result<Outgoing> {
        Ok(match self.calls.payment(&hash.to_string(), 0).await.map_err(port_error)? {
            PaymentState::Unknown => Outgoing::Unknown,
            PaymentState::InFlight => {
                self.follow_outgoing(hash);
                Outgoing::InFlight
            }
            PaymentState::Failed { reason } => Outgoing::Failed { reason },
            PaymentState::Paid { preimage } => {
                let wrong = || Error::Refused("an invalid preimage".to_owned());
                Outgoing::Paid { secret: Secret::new(unhex(&preimage).ok_or_else(wrong)?) }
            }
        })
    }
}
