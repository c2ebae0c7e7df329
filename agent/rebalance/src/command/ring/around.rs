//! Sends probes and payments around the ring.
//!
//! A probe has a random payment hash with no known preimage, so it can only fail. A payment is
//! journaled before it is sent, and settled only if the incoming HTLC matches it.

use super::circle::Circle;
use super::cli::EXIT_NOTHING_MOVED;
use super::limits::RingLimits;
use super::step::timelock;
use crate::engine::journal::{Entry, JournalError, Mark, PaymentJournal};
use crate::engine::limits::BalanceLimits;
use crate::engine::moves;
use crate::engine::node::{FailureReason, Payment, SendResult};
use crate::engine::pay::{Order, PayOptions, STUCK_AFTER, pay};
use crate::engine::recovery::{delete_failed, recover};
use crate::engine::{Outcome, Payer, PayerError, PaymentHash, Preimage, Resolution};
use crate::search::graph::Hop;
use crate::search::options::Options;
use crate::search::stuck::{PendingRoute, StuckRoutes};
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::thousands;
use debal_text::Failure;
use std::time::Duration;

/// The maximum number of probes in the search for the largest amount that the ring can carry.
const MAX_PROBES: u32 = 6;
/// The maximum number of attempts at a probe or payment that keeps failing with channel updates.
const MAX_POLICY_UPDATES: usize = 20;
/// The pause before a payment is sent again with an updated policy.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The precision of the search for the largest amount that the ring can carry: it stops once the
/// remaining range is at most 1/64 of the requested amount.
const RESOLUTION_DIVISOR: u64 = 64;

/// The result of a probe or a payment around the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RingOutcome {
    /// The payment settled, or the probe returned to our node.
    Completed,
    /// The link at this index lacks liquidity; 0 is our outgoing channel.
    NoLiquidity(usize),
    /// Any other failure: the link's index and a description.
    Failed(usize, String),
}

/// The hop amounts and the fee of a payment around the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Price {
    /// The route, with each hop's amount and CLTV delta.
    pub hops: Vec<Hop>,
    /// The total routing fee.
    pub fee_msat: u64,
    /// The fee in ppm of the amount, rounded up.
    pub ppm: u64,
}

impl Price {
    pub(super) fn describe(&self, sat: u64) -> String {
        let [sat, ppm] = [sat, self.ppm].map(thousands);
        let fee = debal_liquidity::fee_text(self.fee_msat);
        format!("sending {sat} sat around the ring costs {fee} ({ppm} ppm)")
    }
}

/// Computes the route and the fee for sending `sat` around the ring.
///
/// # Errors
/// A channel is missing, or its HTLC limits exclude the amount.
pub fn price(snapshot: &IndexedSnapshot, circle: &Circle, sat: u64) -> Result<Price, Failure> {
    let (hops, fee_msat) = circle.price(snapshot, sat).ok_or_else(|| {
        let text = format!(
            "the ring does not accept an HTLC of {} sat; `debal ring check` shows why",
            thousands(sat)
        );
        Failure::failed(text).with_kind("not_ready")
    })?;
    // Rounded up, because the rate is compared with the limit and suggested as `--max-ppm`.
    let ppm = (u128::from(fee_msat) * 1_000).div_ceil(u128::from(sat.max(1)));
    Ok(Price { hops, fee_msat, ppm: u64::try_from(ppm).unwrap_or(u64::MAX) })
}

/// Classifies an HTLC failure. Returns `None` if it updated a policy in the graph, so that the
/// caller retries.
fn classify_failure(
    snapshot: &mut IndexedSnapshot,
    circle: &Circle,
    index: usize,
    why: &FailureReason,
) -> Option<RingOutcome> {
    let count = circle.links.len();
    let arc = circle.links.get(index).and_then(|link| link.arc);
    let text = match why {
        FailureReason::Balance => return Some(RingOutcome::NoLiquidity(index)),
        // Only the recipient, our own node, reports an unknown hash, so every hop forwarded.
        FailureReason::Ours if index >= count => return Some(RingOutcome::Completed),
        FailureReason::Policy(Some(policy))
            if arc.is_some_and(|arc| snapshot.graph.correct(arc, *policy)) =>
        {
            return None;
        }
        FailureReason::Policy(_) => "has a newer policy than the graph; try again later".to_owned(),
        FailureReason::Offline => "cannot reach the next member; both must be online".to_owned(),
        FailureReason::Ours => "failed the HTLC back".to_owned(),
        _ if why.is_unreadable() => {
            "got an unreadable failure, which any member may have sent".to_owned()
        }
        FailureReason::Other(code) => format!("reports {code}"),
    };
    Some(RingOutcome::Failed(index, text))
}

/// Returns the route and fee for sending `sat`, or fails if they exceed the fee or CLTV limit.
/// Called before every attempt, because members can change their policies.
fn price_within_limits(
    snapshot: &IndexedSnapshot,
    circle: &Circle,
    sat: u64,
    limits: RingLimits,
) -> Result<Price, Failure> {
    if let Some((_, text)) = timelock(snapshot, circle, limits.cltv()) {
        return Err(Failure::failed(text).with_kind("timelock"));
    }
    let price = price(snapshot, circle, sat)?;
    limits.check_fee(&price, sat)?;
    Ok(price)
}

/// Sends a probe of `sat` around the ring, again after each channel update that it causes.
pub(crate) async fn probe(
    node: &dyn Payer,
    (snapshot, circle): (&mut IndexedSnapshot, &Circle),
    sat: u64,
    limits: RingLimits,
) -> Result<RingOutcome, Failure> {
    for _ in 0..MAX_POLICY_UPDATES {
        let price = price_within_limits(snapshot, circle, sat, limits)?;
        let mut random = [[0; 32]; 2];
        for bytes in &mut random {
            getrandom::fill(bytes).map_err(Failure::failed)?;
        }
        let [hash, secret] = random;
        let payment = Payment { hash, secret, hops: price.hops, height: snapshot.info.height };

        let sent = tokio::time::timeout(STUCK_AFTER, node.send(&payment)).await;
        let result = match sent {
            Ok(Ok(SendResult::Failed { at, why })) => {
                delete_failed(node, PaymentHash(hash)).await;
                classify_failure(snapshot, circle, at, &why)
            }
            // Unreachable in practice, as nobody has the preimage.
            Ok(Ok(SendResult::Paid)) => Some(RingOutcome::Completed),
            Ok(Err(error)) => {
                let text = format!(
                    "cannot send a probe: {error}. `debal ring check --no-probe` needs only read \
                     access"
                );
                return Err(Failure::failed(text).with_kind("node"));
            }
            Err(_) => {
                let text = "the probe is stuck in the ring. It cannot be settled; try again later";
                return Err(Failure::failed(text).with_kind("hangs"));
            }
        };
        if let Some(result) = result {
            return Ok(result);
        }
    }
    Err(Failure::failed("the members' fees changed repeatedly; try again later").with_kind("fee"))
}

/// Probes for the largest amount below `sat` that the ring carries; 0 if none is worth a payment.
pub(crate) async fn probe_largest_amount(
    node: &dyn Payer,
    (snapshot, circle): (&mut IndexedSnapshot, &Circle),
    sat: u64,
    limits: RingLimits,
) -> Result<u64, Failure> {
    let mut low = 0;
    let mut high = sat;
    for _ in 0..MAX_PROBES {
        let middle = u64::midpoint(low, high);
        if high - low <= sat / RESOLUTION_DIVISOR || middle == low {
            break;
        }
        if circle.price(snapshot, middle).is_none() {
            // The amount is below a member's minimum HTLC.
            break;
        }
        match probe(node, (snapshot, circle), middle, limits).await? {
            RingOutcome::Completed => low = middle,
            _ => high = middle,
        }
    }
    Ok(low)
}

fn journal_failed(error: JournalError) -> Failure {
    let kind = if matches!(error, JournalError::Busy) { "busy" } else { "state" };
    Failure::failed(error).with_kind(kind)
}

/// The options of the ring's payment. Balance limits are passed on only if there are any, because
/// checking them means reading the node's channels.
fn pay_options(options: &Options) -> PayOptions {
    let has_limits = options.limits != BalanceLimits::default();
    PayOptions {
        stop: options.stop.clone().unwrap_or_default(),
        label: None,
        limits: has_limits.then(|| options.limits.clone()),
    }
}

/// Fails if the ring uses a channel on which an earlier payment may be stuck.
fn check_stuck_payments(
    journal: &PaymentJournal,
    snapshot: &IndexedSnapshot,
    circle: &Circle,
) -> Result<(), Failure> {
    let stuck = StuckRoutes::new(&snapshot.graph, journal.stuck_routes());
    if circle.links.iter().filter_map(|link| link.arc).any(|arc| stuck.barred.contains(&arc)) {
        let text = "an earlier payment is stuck on this route; try again when it has failed back";
        return Err(Failure::failed(text).with_kind("hangs"));
    }
    Ok(())
}

/// A payment around the ring that has ended.
pub(crate) struct RingPayment {
    pub(crate) outcome: RingOutcome,
    pub(crate) fee_msat: u64,
    /// The payment hash, in hex.
    pub(crate) hash: String,
}

/// Journals and sends the payment around the ring.
pub(crate) async fn pay_around(
    node: &dyn Payer,
    journal: &mut PaymentJournal,
    (snapshot, circle): (&mut IndexedSnapshot, &Circle),
    (sat, limits): (u64, RingLimits),
    options: &Options,
) -> Result<RingPayment, Failure> {
    check_stuck_payments(journal, snapshot, circle)?;

    let payment_options = pay_options(options);
    let ends = circle.ends(snapshot).map(|(out, back)| (out.id, back.id));
    for _ in 0..MAX_POLICY_UPDATES {
        let Price { hops, fee_msat, .. } = price_within_limits(snapshot, circle, sat, limits)?;
        let preimage = Preimage::draw().map_err(Failure::failed)?;
        let hash = debal_liquidity::hex(&preimage.hash());

        let entry = |mark| Entry { hash: hash.clone(), mark, at_s: snapshot.now_s, fee_msat };
        // The record of the rebalance for `debal profit`, if this run keeps such records.
        let record = ends.filter(|_| options.records_moves);
        let record = record.map(|ends| moves::paid(ends, sat, fee_msat));
        journal
            .begin(entry(Mark::Open), PendingRoute::of_hops(&hops), record)
            .map_err(journal_failed)?;

        let channels = hops.last().map(|hop| hop.id).into_iter().collect();
        let msat = sat.saturating_mul(1_000);
        let order = Order { preimage, hops, msat, channels, height: snapshot.info.height };
        let resolution = pay(node, &order, &payment_options).await;
        let is_superseded = matches!(resolution, Resolution::Superseded { .. });
        let may_be_held = matches!(resolution, Resolution::Stuck { may_be_held: true, .. });

        let outcome = Outcome::from(resolution);
        let mark = match outcome {
            Outcome::Paid(_) => Mark::Paid,
            Outcome::Stuck => Mark::Open,
            _ => Mark::Over,
        };
        journal.finish(entry(mark)).map_err(journal_failed)?;
        if mark == Mark::Over {
            delete_failed(node, PaymentHash(order.preimage.hash())).await;
        }
        if mark != Mark::Paid && payment_options.stop.is_requested() {
            return Err(interrupted());
        }
        if may_be_held {
            return Err(Failure::failed(crate::command::output::RUN_AGAIN).with_kind("hangs"));
        }

        let last = circle.links.len().saturating_sub(1);
        let result = match outcome {
            Outcome::Paid(_) => Some(RingOutcome::Completed),
            Outcome::Failed { at, why } => classify_failure(snapshot, circle, at, &why),
            Outcome::Refused(refusal) => {
                let text = format!("changed the payment, so it was failed back: {refusal}");
                Some(RingOutcome::Failed(last, text))
            }
            Outcome::Stuck => {
                let text = "the payment is stuck in the ring; the next run checks its status first";
                return Err(Failure::failed(text).with_kind("hangs"));
            }
            Outcome::NotSent(why) if is_superseded => {
                let text = format!("nothing moved: {why}. Run the command again");
                let failure = Failure::failed(text).with_kind("superseded");
                return Err(Failure { code: EXIT_NOTHING_MOVED, ..failure });
            }
            Outcome::NotSent(why) => return Err(Failure::failed(why).with_kind("node")),
        };
        if let Some(outcome) = result {
            return Ok(RingPayment { outcome, fee_msat, hash });
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Err(Failure::failed("the members' fees changed repeatedly; try again later").with_kind("fee"))
}

pub(super) fn interrupted() -> Failure {
    Failure::failed("stopped before the payment was complete").with_kind("interrupted")
}

/// Converts a node error to a command failure.
pub(super) fn node_failed(error: &PayerError) -> Failure {
    Failure::failed(error).with_kind("node")
}

/// Opens the journal, and resolves the payments that an earlier run left open.
///
/// # Errors
/// The journal cannot be read or written, or another run holds its lock.
pub(super) async fn open_journal(
    node: &dyn Payer,
    directory: &std::path::Path,
    now_s: u64,
) -> Result<PaymentJournal, Failure> {
    let mut journal = PaymentJournal::open(directory, now_s).map_err(journal_failed)?;
    let keep_failed = false;
    recover(node, &mut journal, keep_failed).await.map_err(journal_failed)?;
    Ok(journal)
}
