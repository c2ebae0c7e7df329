//! One payment around: probe and payment in one HTLC.
//!
//! Our own node holds what arrives; only then is it known to be exactly what was sent, and taken.
//! It must never show the preimage before [`crate::guard::check`] has agreed.

use crate::guard::{Expected, check};
use crate::map::Hop;
use crate::node::{Arrival, Due, End, Error, Node, Payment, Why};
use crate::stop::Stop;
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A payment that has neither arrived nor come back after this long hangs somewhere. It is refused
/// in advance then, so that it can only come back, and nobody waits for it.
pub const HANGS: Duration = Duration::from_secs(60);
/// CLTV delta of the last hop.
pub(crate) const FINAL_CLTV_DELTA: u32 = 40;
/// The timeouts for a payment to arrive, and then to fail back, once the run is stopped. Both fit
/// into the ten seconds after which `docker stop` kills.
const GRACE: Duration = Duration::from_secs(2);
/// How often a preimage is handed to a node that does not answer.
const CLAIMS: u32 = 20;
/// [`Outcome`] is released, and cannot gain a variant for this.
const SUPERSEDED: &str = "other payments were filling the channel at the same time";

/// What is to be paid.
#[derive(Clone, Debug)]
pub struct Order {
    /// The secret that opens it.
    pub preimage: Preimage,
    /// The way.
    pub hops: Vec<Hop>,
    /// So much arrives.
    pub msat: u64,
    /// By one of these channels.
    pub channels: Vec<u64>,
    /// The newest block.
    pub height: u32,
}

/// A preimage, which no log shows.
#[derive(Clone)]
pub struct Preimage([u8; 32]);

impl std::fmt::Debug for Preimage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Preimage(..)")
    }
}

impl Preimage {
    /// Draws one.
    ///
    /// # Errors
    /// The system has no randomness to give.
    pub fn draw() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map(|()| Self(bytes))
    }

    /// The payment hash it opens.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.0).into()
    }
}

/// What became of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Paid; it came by this channel.
    Paid(u64),
    /// It came back.
    Failed {
        /// Who gave it back: 0 is our own node.
        at: usize,
        /// Why.
        why: Why,
    },
    /// What arrived was not what was sent: given back.
    Refused(crate::guard::Refusal),
    /// It is still somewhere. It cannot arrive any more.
    Hangs,
    /// Nothing left the node.
    NotSent(String),
}

impl Outcome {
    /// Whether it was failed back because its channel no longer needed it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        matches!(self, Self::NotSent(reason) if reason == SUPERSEDED)
    }
}

/// The end of a payment.
pub(crate) struct Ended {
    pub(crate) outcome: Outcome,
    /// The preimage was handed to the node, so a stuck payment may still turn out to be paid.
    pub(crate) revealed: bool,
}

/// Pays, and waits for the end.
pub async fn pay(node: &dyn Node, order: &Order) -> Outcome {
    pay_until(node, order, &Stop::new(), None, None).await.outcome
}

/// As [`pay`], but leaves nothing that could be held once `stop` is requested.
pub async fn pay_with(node: &dyn Node, order: &Order, stop: &Stop) -> Outcome {
    pay_until(node, order, stop, None, None).await.outcome
}

/// As [`pay_with`], with a label for the node's records.
#[doc(hidden)]
pub async fn pay_labelled(
    node: &dyn Node,
    order: &Order,
    stop: &Stop,
    label: Option<&str>,
) -> Outcome {
    pay_until(node, order, stop, label, None).await.outcome
}

/// The same, and tells whether the preimage was revealed.
pub(crate) async fn pay_until(
    node: &dyn Node,
    order: &Order,
    stop: &Stop,
    label: Option<&str>,
    ceiling_sat: Option<u64>,
) -> Ended {
    let unrevealed = |outcome| Ended { outcome, revealed: false };
    let payment = match prepare(node, order, label).await {
        Ok(payment) => payment,
        Err(error) => return unrevealed(Outcome::NotSent(error.to_string())),
    };
    let hash = payment.hash;
    if stop.is_requested() {
        return unrevealed(ended(node, hash, Err(Error::Refused("interrupted".to_owned()))).await);
    }
    let mut sent = std::pin::pin!(node.send(&payment));
    let came = tokio::select! {
        end = &mut sent => return unrevealed(ended(node, hash, end).await),
        came = node.arrival(hash) => came.ok(),
        () = sleep(HANGS) => None,
        () = stop.after(GRACE) => None,
    };
    let Some(arrival) = came else {
        // Without its invoice the payment can only fail. If this call is lost, the next run
        // repeats it.
        let _ = node.cancel(hash).await;
        return unrevealed(match timeout(GRACE, sent).await {
            Ok(end) => ended(node, hash, end).await,
            Err(_) => Outcome::Hangs,
        });
    };
    let taken = if overshoots(node, &arrival, ceiling_sat).await {
        let cancelled = node.cancel(hash).await;
        Err(cancelled.map_or(Outcome::Hangs, |()| Outcome::NotSent(SUPERSEDED.to_owned())))
    } else {
        take(node, order, payment.secret, &arrival).await
    };
    let revealed = !matches!(taken, Err(Outcome::Refused(_) | Outcome::NotSent(_)));
    let end = tokio::select! {
        end = timeout(HANGS, sent) => end.ok(),
        () = stop.after(GRACE) => None,
    };
    let outcome = match (taken, end) {
        // Whoever has the preimage pays, even if our node has not heard the end of it yet.
        (Ok(channel), _) => Outcome::Paid(channel),
        (Err(Outcome::Hangs), Some(end)) => ended(node, hash, end).await,
        (Err(refused), _) => refused,
    };
    Ended { outcome, revealed }
}

/// Whether other payments have filled the channel since this one was planned.
///
/// Of two nodes that correct one ring at once, the later HTLC to return finds the other's in its
/// channel, pending or settled. So at most one of them is settled.
async fn overshoots(node: &dyn Node, arrival: &Arrival, ceiling_sat: Option<u64>) -> bool {
    let Some(ceiling_sat) = ceiling_sat else { return false };
    // The HTLC is held meanwhile, and an overshoot only costs a fee that was budgeted.
    let Ok(Ok(channels)) = timeout(GRACE, node.channels()).await else { return false };
    let Some(channel) = channels.iter().find(|channel| channel.id == arrival.channel) else {
        return false;
    };

    let incoming = channel.open.iter().filter(|htlc| htlc.incoming);
    let incoming_sat = incoming.map(|htlc| htlc.sat).fold(0, u64::saturating_add);
    channel.local_sat.saturating_add(incoming_sat.max(arrival.msat / 1_000)) > ceiling_sat
}

/// Has the node expect the payment.
async fn prepare(
    node: &dyn Node,
    order: &Order,
    label: Option<&str>,
) -> crate::node::Result<Payment> {
    node.ready().await?;
    // A run can outlast many blocks, so each payment counts its expiries from the current one.
    let height = node.info().await?.height.max(order.height);
    let (hash, last) = (order.preimage.hash(), order.hops.last().copied());
    let due = Due {
        hash,
        msat: order.msat,
        channel: last.map_or(0, |hop| hop.id),
        expiry: height.saturating_add(last.map_or(0, |hop| hop.delta)),
    };
    let secret = match label {
        Some(label) => node.expect_labelled(&due, &order.channels, label).await?,
        None => node.expect_on_any(&due, &order.channels).await?,
    };
    Ok(Payment { hash, secret, hops: order.hops.clone(), height })
}

/// Takes what arrived if it is exactly what was sent, else gives it back.
async fn take(
    node: &dyn Node,
    order: &Order,
    secret: [u8; 32],
    arrival: &Arrival,
) -> Result<u64, Outcome> {
    let hash = order.preimage.hash();
    let expected = Expected { hash, secret, msat: order.msat, channels: order.channels.clone() };
    let height = node.info().await.map_or(order.height, |info| info.height);
    if let Err(refusal) = check(&expected, arrival, height) {
        return Err(match node.cancel(hash).await {
            Ok(()) => Outcome::Refused(refusal),
            // The HTLC may still be held, so the payment stays open until it is cancelled.
            Err(_) => Outcome::Hangs,
        });
    }
    for again in 0..CLAIMS {
        match node.settle(order.preimage.0).await {
            Ok(()) => return Ok(arrival.channel),
            Err(Error::Refused(_)) => break,
            Err(Error::Lost(_)) => sleep(Duration::from_millis(250) * again).await,
        }
    }
    match node.standing(hash).await {
        Ok(crate::node::Standing::Paid) => Ok(arrival.channel),
        _ => Err(Outcome::Hangs),
    }
}

/// The payment ended before it arrived: its invoice is of no use any more.
async fn ended(node: &dyn Node, hash: [u8; 32], end: crate::node::Result<End>) -> Outcome {
    match end {
        Ok(End::Failed { at, why }) => {
            // An invoice left open costs nothing: its hash is never used again.
            let _ = node.cancel(hash).await;
            Outcome::Failed { at, why }
        }
        // Paid without our preimage cannot be; what an answer that was lost hides is found out at
        // the next start.
        Ok(End::Paid) | Err(Error::Lost(_)) => {
            let _ = node.cancel(hash).await;
            Outcome::Hangs
        }
        Err(Error::Refused(why)) => {
            let _ = node.cancel(hash).await;
            Outcome::NotSent(why)
        }
    }
}

/// Deletes the node's records of a payment whose failure is journaled. They only take up space, so
/// a refusal or a slow node is no error.
pub async fn delete_failed(node: &dyn Node, hash: [u8; 32]) {
    let _ = timeout(GRACE, node.delete_failed(hash)).await;
}
