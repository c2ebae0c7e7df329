//! The atomic payment: hold, send, verify, and then settle or fail back.

use super::limits::{BalanceChange, BalanceLimits};
use super::node::{Arrival, LocalChannel, OpenHtlc, Payment, PaymentStatus, SendResult};
use super::payer::{HoldRequest, Payer, PayerError, PaymentHash, Preimage, Result};
use super::stop::Stop;
use super::verify::{Expected, Refusal, check};
use super::{ChannelId, Resolution};
use crate::search::graph::Hop;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A payment that has neither arrived nor failed after this time is stuck. Its invoice is then
/// cancelled, so that it can only fail, and nothing waits for it.
pub const STUCK_AFTER: Duration = Duration::from_secs(60);
/// CLTV delta of the last hop.
pub(crate) const FINAL_CLTV_DELTA: u32 = 40;
/// After a stop request, the timeout for a payment to arrive, and again for it to fail back. Both
/// fit into the ten seconds after which `docker stop` kills the process.
const GRACE: Duration = Duration::from_secs(2);
/// The time for which a cancellation is repeated while the node does not respond, as in a restart.
const CANCEL_FOR: Duration = Duration::from_secs(60);
const CANCEL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of settle calls while the node does not respond.
const SETTLE_ATTEMPTS: u32 = 20;
/// A node may refuse a call while its database is busy, so we give up only after this many
/// refusals.
const REFUSALS: usize = 3;
/// A smaller HTLC has no output in the commitment, and so adds no commitment fee.
const DUST_SAT: u64 = 354;

/// A circular payment to send.
#[derive(Clone, Debug)]
pub struct Order {
    /// The payment preimage.
    pub preimage: Preimage,
    /// The route.
    pub hops: Vec<Hop>,
    /// The exact amount that must arrive, in msat.
    pub msat: u64,
    /// The short channel ids of the permitted incoming channels.
    pub channels: Vec<u64>,
    /// The block height when the payment was planned.
    pub height: u32,
}

/// The optional settings of a circular payment.
#[derive(Clone, Debug, Default)]
pub struct PayOptions {
    /// A signal that ends the payment within a few seconds, and leaves no HTLC held.
    pub stop: Stop,
    /// The payment's label in the node's records.
    pub label: Option<String>,
    /// The limits of the two balances. `None` if the caller guards them itself, as in a cycle.
    pub limits: Option<BalanceLimits>,
}

/// Sends a circular payment, which settles on every hop or on none.
///
/// # Why no hop can take the amount
///
/// Our first peer can claim the outgoing HTLC only with the preimage, which exists only in this
/// process. It is revealed in one place, by settling the HTLC that has returned to us, and only
/// after [`check`] has found the full amount in it, on an intended channel, with enough blocks left
/// to claim it on chain. So the route is paid only once we are, and gains no more than its fees.
/// A hop that forwards less, or nothing, can lock the amount until the outgoing HTLC expires.
///
/// # Assumptions
///
/// Each call has a fresh preimage: a hop that knows it from an earlier payment can claim the amount
/// without forwarding. The caller bounds the route's fees, which are not checked here. If the last
/// peer does not cooperate, the node can claim the incoming HTLC on chain before it expires.
///
/// # Order of calls
///
/// The caller journals the payment hash first, and the [`Resolution`] afterwards.
///
/// 1. **Hold.** [`Payer::ready`], a check of the limits, and [`Payer::hold`] with the hash.
/// 2. **Send.** [`Payer::send`] runs until the payment ends, and [`Payer::arrival`] beside it.
/// 3. **Verify.** The held HTLC is compared with the order, and the limits are checked again.
/// 4. **Settle or fail back.** [`Payer::settle`] if it matches, and otherwise [`Payer::cancel`],
///    which also follows a refusal to settle, and a failure, a timeout or a stop in step 2. A hold
///    survives a restart of the node, so the cancellation is repeated for a minute until the node
///    confirms it.
///
/// # Crashes
///
/// Dropping the future is like a crash. The preimage is lost, so recovery never settles: it queries
/// [`Payer::status`] for each open hash of the journal, and cancels the payments that are pending.
///
/// | crash | leaves | recovery |
/// | --- | --- | --- |
/// | before step 1 | a journal entry | records a failure |
/// | after step 1 | a hold without an HTLC | cancels the hold |
/// | in step 2 or 3 | an HTLC in flight, or held | fails it back; no fee is paid |
/// | in step 4 | a held, settled or failed HTLC | fails a held one back, and records the result |
///
/// Without a recovery, lnd fails a held HTLC back before it expires. On Core Lightning the hold
/// plugins do so, not lightningd.
pub async fn pay(node: &dyn Payer, order: &Order, options: &PayOptions) -> Resolution {
    let hash = PaymentHash(order.preimage.hash());
    let stop = &options.stop;

    // 1. Hold.
    let payment = match hold(node, order, options).await {
        Ok(payment) => payment,
        Err(resolution) => return resolution,
    };
    if stop.is_requested() {
        let _ = node.cancel(hash).await;
        return Resolution::Interrupted;
    }

    // 2. Send.
    let mut sending = node.send(&payment);
    let arrival = tokio::select! {
        result = &mut sending => return end_unsettled(node, hash, result, stop).await,
        arrival = node.arrival(hash) => arrival.ok(),
        () = sleep(STUCK_AFTER) => None,
        () = stop.after(GRACE) => None,
    };
    let Some(arrival) = arrival else {
        // Once cancelled, the payment can only fail. If the node stays down, recovery cancels it.
        let may_be_held = cancel(node, hash, stop).await.is_err_and(leaves_hold);
        return match timeout(GRACE, sending).await {
            Ok(result) if !may_be_held => end_unsettled(node, hash, result, stop).await,
            _ => Resolution::Stuck { may_be_paid: false, may_be_held },
        };
    };

    // 3. Verify, and 4. settle or fail back.
    let confirmed = if let Err(refusal) = verify(node, order, &payment, &arrival).await {
        fail_back(node, hash, Resolution::Mismatch(refusal), stop).await
    } else if let Err(cause) = check_limits(node, order, Some(&arrival), options).await {
        fail_back(node, hash, cause, stop).await
    } else {
        settle(node, &order.preimage, &arrival, stop).await
    };

    // The next payment may need the balance that our outgoing HTLC still locks.
    let result = tokio::select! {
        result = timeout(STUCK_AFTER, sending) => result.ok(),
        () = stop.after(GRACE) => None,
    };
    match (confirmed, result) {
        (Some(resolution @ Resolution::Settled(_)), _) | (Some(resolution), Some(_)) => resolution,
        // A hop that withholds our own failure locks the amount like any stuck payment.
        (Some(_), None) => Resolution::Stuck { may_be_paid: false, may_be_held: false },
        (None, None) => {
            let may_be_held = cancel(node, hash, stop).await.is_err_and(leaves_hold);
            Resolution::Stuck { may_be_paid: true, may_be_held }
        }
        (None, Some(result)) => match end_unsettled(node, hash, result, stop).await {
            Resolution::Stuck { may_be_held, .. } => {
                Resolution::Stuck { may_be_paid: true, may_be_held }
            }
            resolution => resolution,
        },
    }
}

/// Makes the node hold the returning HTLC, and builds the payment with the node's payment secret.
async fn hold(
    node: &dyn Payer,
    order: &Order,
    options: &PayOptions,
) -> std::result::Result<Payment, Resolution> {
    node.ready().await.map_err(Resolution::NotSent)?;
    // Blocks may have been mined since planning, so base CLTV expiries on the current height.
    let height = node.info().await.map_err(Resolution::NotSent)?.height.max(order.height);
    let channels = check_limits(node, order, None, options).await?;

    // The HTLC is held on any channel with the last peer, so that a wrong one is recognised.
    let last_peer = order.hops.iter().nth_back(1).map(|hop| hop.to);
    let parallel = channels.iter().filter(|channel| Some(channel.peer) == last_peer);
    let unwanted = parallel.map(|channel| &channel.id).filter(|id| !order.channels.contains(id));

    let last_hop = order.hops.last();
    let request = HoldRequest {
        hash: PaymentHash(order.preimage.hash()),
        amount_msat: order.msat,
        last_hop: ChannelId(last_hop.map_or(0, |hop| hop.id)),
        channels: order.channels.iter().chain(unwanted).copied().map(ChannelId).collect(),
        expiry: height.saturating_add(last_hop.map_or(0, |hop| hop.delta)),
        label: options.label.as_deref(),
    };
    let secret = *node.hold(&request).await.map_err(Resolution::NotSent)?.expose();
    Ok(Payment { hash: request.hash.0, secret, hops: order.hops.clone(), height })
}

/// Tests a payment against the node's present balances, before it is sent or on its `arrival`.
/// Returns the channels that were read, which are none for a payment without limits.
async fn check_limits(
    node: &dyn Payer,
    order: &Order,
    arrival: Option<&Arrival>,
    options: &PayOptions,
) -> std::result::Result<Vec<LocalChannel>, Resolution> {
    let (Some(limits), [first, .., last]) = (&options.limits, order.hops.as_slice()) else {
        return Ok(Vec::new());
    };
    let channels = read_channels(node, &options.stop).await.map_err(Resolution::NotSent)?;
    let pending = |id: u64| {
        channels.iter().filter(move |channel| channel.id == id).flat_map(|channel| &channel.htlcs)
    };

    // The source's balance lacks our HTLC once that is sent. It regains the commitment fees of all
    // pending HTLCs, whichever way they end.
    let unsent_sat = if arrival.is_some() { 0 } else { first.amount_msat / 1_000 };
    let outputs = pending(first.id).filter(|htlc| htlc.sat >= DUST_SAT).count() as u64;
    let regained_sat = node.htlc_commit_fee_sat(ChannelId(first.id)).saturating_mul(outputs);

    let amount_sat = order.msat / 1_000;
    let is_ours = |htlc: &OpenHtlc| htlc.incoming && htlc.sat == amount_sat;
    let is_listed = arrival.is_some_and(|arrival| pending(arrival.channel).any(is_ours));

    let change = BalanceChange {
        source: first.id,
        outflow_sat: i128::from(unsent_sat) - i128::from(regained_sat),
        target: arrival.map_or(last.id, |arrival| arrival.channel),
        inflow_sat: if is_listed { 0 } else { amount_sat },
    };
    match limits.check(&channels, change) {
        Ok(()) => Ok(channels),
        Err(breach) => Err(Resolution::Superseded { breach, was_sent: arrival.is_some() }),
    }
}

/// Lists the node's channels, without outlasting a stop request or a node that hangs.
pub(crate) async fn read_channels(node: &dyn Payer, stop: &Stop) -> Result<Vec<LocalChannel>> {
    let late = || Err(PayerError::rejected("the node did not list its channels in time"));
    tokio::select! {
        channels = timeout(STUCK_AFTER, node.channels()) => channels.unwrap_or_else(|_| late()),
        () = stop.after(GRACE) => late(),
    }
}

/// Checks the held HTLC against `order` at the current block height. If the node does not respond
/// with its height, the height at sending is used, which can overstate the blocks left.
async fn verify(
    node: &dyn Payer,
    order: &Order,
    payment: &Payment,
    arrival: &Arrival,
) -> std::result::Result<(), Refusal> {
    let expected = Expected {
        hash: payment.hash,
        secret: payment.secret,
        msat: order.msat,
        channels: order.channels.clone(),
    };
    let height = node.info().await.map_or(payment.height, |info| info.height);
    check(&expected, arrival, height)
}

/// Reveals the preimage, or fails the HTLC back if the node refuses it. Returns `None` if the node
/// confirms neither.
async fn settle(
    node: &dyn Payer,
    preimage: &Preimage,
    arrival: &Arrival,
    stop: &Stop,
) -> Option<Resolution> {
    let hash = PaymentHash(preimage.hash());
    let settled = Resolution::Settled(ChannelId(arrival.channel));
    let mut refusals = Vec::new();
    let mut may_be_revealed = false;

    for attempt in 0..SETTLE_ATTEMPTS {
        match node.settle(preimage).await {
            Ok(()) => return Some(settled),
            Err(error) if error.may_have_changed() => may_be_revealed = true,
            Err(error) => refusals.push(error),
        }
        if refusals.len() >= REFUSALS {
            break;
        }
        sleep(Duration::from_millis(250) * attempt).await;
    }

    match (node.status(hash).await, refusals.pop()) {
        (Ok(PaymentStatus::Paid), _) => Some(settled),
        (Ok(PaymentStatus::Open), Some(error)) if !may_be_revealed => {
            fail_back(node, hash, Resolution::NotSent(error), stop).await
        }
        _ => None,
    }
}

/// Fails the held HTLC back, and returns `cause`; `None` if the HTLC may still be held.
async fn fail_back(
    node: &dyn Payer,
    hash: PaymentHash,
    cause: Resolution,
    stop: &Stop,
) -> Option<Resolution> {
    cancel(node, hash, stop).await.ok().map(|()| cause)
}

/// Cancels a hold, and waits for a node that does not respond. A stop request ends the wait.
async fn cancel(node: &dyn Payer, hash: PaymentHash, stop: &Stop) -> Result<()> {
    let deadline = Instant::now() + CANCEL_FOR;
    let mut was_down = false;
    let mut refusals = 0;

    loop {
        let Err(error) = node.cancel(hash).await else { return Ok(()) };
        was_down |= error.may_have_changed();
        let may_pass = match error {
            // A node that is starting refuses calls until its plugins or its wallet are ready.
            PayerError::Rejected(_) => {
                refusals += 1;
                was_down || refusals < REFUSALS
            }
            _ => error.may_have_changed(),
        };
        if !may_pass || Instant::now() >= deadline || stop.is_requested() {
            return Err(error);
        }

        sleep(CANCEL_INTERVAL).await;
    }
}

/// Whether an HTLC may still be held after a cancellation has failed with this error.
fn leaves_hold(error: PayerError) -> bool {
    !matches!(error, PayerError::AlreadySettled | PayerError::NotHeld)
}

/// Cancels the hold of a payment whose sending has ended without a confirmed settlement.
///
/// An unknown result has `may_be_paid: false`, because no hop can claim the payment while the
/// preimage is secret. [`pay`] changes that to `true` once the HTLC has returned, as the preimage
/// may then have been revealed.
async fn end_unsettled(
    node: &dyn Payer,
    hash: PaymentHash,
    result: Result<SendResult>,
    stop: &Stop,
) -> Resolution {
    let resolution = match result {
        Ok(SendResult::Failed { at, why }) => Resolution::Failed { position: at, reason: why },
        Err(error) if !error.may_have_changed() => Resolution::NotSent(error),
        // After an unexpected success or a lost response, the payment stays open in the journal, so
        // that the next run queries its status.
        Ok(SendResult::Paid) | Err(_) => {
            let may_be_held = cancel(node, hash, stop).await.is_err_and(leaves_hold);
            return Resolution::Stuck { may_be_paid: false, may_be_held };
        }
    };

    // No HTLC is in flight and the hash is never used again, so a failure to cancel is harmless.
    let _ = node.cancel(hash).await;
    resolution
}
