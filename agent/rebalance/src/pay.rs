//! The atomic payment: one HTLC that leaves our node and returns to it.
//!
//! The node holds the HTLC that arrives. The preimage is revealed only after
//! [`crate::guard::check`] has matched it with the one that was sent. Every hop then settles;
//! in any other case the HTLC is failed back, and no balance changes.

use crate::guard::{Expected, check};
use crate::map::Hop;
use crate::node::{Arrival, Due, End, Error, Node, Payment, Why};
use crate::stop::Stop;
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A payment that has neither arrived nor failed after this time is stuck. Its invoice is then
/// cancelled, so that it can only fail, and nothing waits for it.
pub const HANGS: Duration = Duration::from_secs(60);
/// CLTV delta of the last hop.
pub(crate) const FINAL_CLTV_DELTA: u32 = 40;
/// The timeouts for a payment to arrive, and then to fail back, once the run is stopped. Both fit
/// into the ten seconds after which `docker stop` kills.
const GRACE: Duration = Duration::from_secs(2);
/// The attempts to settle while the node does not respond.
const CLAIMS: u32 = 20;

/// A circular payment to send.
#[derive(Clone, Debug)]
pub struct Order {
    /// The preimage of its hash.
    pub preimage: Preimage,
    /// Its route.
    pub hops: Vec<Hop>,
    /// The amount that must arrive.
    pub msat: u64,
    /// The channels on which it may arrive.
    pub channels: Vec<u64>,
    /// The block height.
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
    /// Draws a random one.
    ///
    /// # Errors
    /// The system has no randomness to give.
    pub fn draw() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map(|()| Self(bytes))
    }

    /// Its payment hash.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.0).into()
    }
}

/// The result of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has settled, and arrived on this channel.
    Paid(u64),
    /// A node on the route has failed it.
    Failed {
        /// That node's place on the route; 0 is our own.
        at: usize,
        /// The failure.
        why: Why,
    },
    /// The HTLC that arrived differed from the one that was sent, and was failed back.
    Refused(crate::guard::Refusal),
    /// It is stuck. Its invoice is cancelled, unless the preimage was revealed.
    Hangs,
    /// Nothing was paid, for this reason, and the route is not at fault.
    NotSent(String),
}

/// An [`Outcome`], or the one case for which that released type has no variant.
pub(crate) enum Resolution {
    Outcome(Outcome),
    /// It arrived and was failed back, because other payments had filled its channel meanwhile.
    Superseded,
}

impl From<Resolution> for Outcome {
    fn from(resolution: Resolution) -> Self {
        match resolution {
            Resolution::Outcome(outcome) => outcome,
            Resolution::Superseded => {
                Self::NotSent("other payments were filling the channel at the same time".to_owned())
            }
        }
    }
}

/// The end of a payment.
pub(crate) struct Ended {
    pub(crate) resolution: Resolution,
    /// The preimage was handed to the node, so a stuck payment may still turn out to be paid.
    pub(crate) revealed: bool,
}

/// Pays, and waits for the end.
pub async fn pay(node: &dyn Node, order: &Order) -> Outcome {
    pay_until(node, order, &Stop::new(), None, None).await.resolution.into()
}

/// As [`pay`], but leaves nothing that could be held once `stop` is requested.
pub async fn pay_with(node: &dyn Node, order: &Order, stop: &Stop) -> Outcome {
    pay_until(node, order, stop, None, None).await.resolution.into()
}

/// As [`pay_with`], with a label for the node's records.
#[doc(hidden)]
pub async fn pay_labelled(
    node: &dyn Node,
    order: &Order,
    stop: &Stop,
    label: Option<&str>,
) -> Outcome {
    pay_until(node, order, stop, label, None).await.resolution.into()
}

/// The same, and tells whether the preimage was revealed.
pub(crate) async fn pay_until(
    node: &dyn Node,
    order: &Order,
    stop: &Stop,
    label: Option<&str>,
    ceiling_sat: Option<u64>,
) -> Ended {
    let unrevealed = |outcome| Ended { resolution: Resolution::Outcome(outcome), revealed: false };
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
        cancelled.map_or(Resolution::Outcome(Outcome::Hangs), |()| Resolution::Superseded)
    } else {
        Resolution::Outcome(settle(node, order, payment.secret, &arrival).await)
    };
    let revealed = matches!(taken, Resolution::Outcome(Outcome::Paid(_) | Outcome::Hangs));
    let end = tokio::select! {
        end = timeout(HANGS, sent) => end.ok(),
        () = stop.after(GRACE) => None,
    };
    let resolution = match (taken, end) {
        (Resolution::Outcome(Outcome::Hangs), Some(end)) => {
            Resolution::Outcome(ended(node, hash, end).await)
        }
        // A settled payment is paid, even if our outgoing HTLC is still pending.
        (resolution, _) => resolution,
    };
    Ended { resolution, revealed }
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

/// Settles the HTLC that has arrived if it matches the order, and otherwise fails it back.
async fn settle(node: &dyn Node, order: &Order, secret: [u8; 32], arrival: &Arrival) -> Outcome {
    let hash = order.preimage.hash();
    let expected = Expected { hash, secret, msat: order.msat, channels: order.channels.clone() };
    let height = node.info().await.map_or(order.height, |info| info.height);
    if let Err(refusal) = check(&expected, arrival, height) {
        return match node.cancel(hash).await {
            Ok(()) => Outcome::Refused(refusal),
            // The HTLC may still be held, so the payment stays open until it is cancelled.
            Err(_) => Outcome::Hangs,
        };
    }
    for again in 0..CLAIMS {
        match node.settle(order.preimage.0).await {
            Ok(()) => return Outcome::Paid(arrival.channel),
            Err(Error::Refused(_)) => break,
            Err(Error::Lost(_)) => sleep(Duration::from_millis(250) * again).await,
        }
    }
    match node.standing(hash).await {
        Ok(crate::node::Standing::Paid) => Outcome::Paid(arrival.channel),
        _ => Outcome::Hangs,
    }
}

/// Cancels the invoice of a payment that has ended without arriving.
async fn ended(node: &dyn Node, hash: [u8; 32], end: crate::node::Result<End>) -> Outcome {
    match end {
        Ok(End::Failed { at, why }) => {
            // An invoice left open costs nothing: its hash is never used again.
            let _ = node.cancel(hash).await;
            Outcome::Failed { at, why }
        }
        // Nobody can settle without our preimage. After a lost response, the next start queries the
        // payment.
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
