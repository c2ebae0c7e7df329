//! Payments over given channels: what to send, and how it ended.
//!
//! A route is written as the HTLCs it consists of, so that fees and timelocks cannot contradict
//! each other. LND must never choose a channel: the first hop names it, and LND keeps to it.

use super::Payments;
use super::id::{PaymentAddress, PaymentHash, Preimage};
use super::method::SEND_TO_ROUTE;
use crate::lnd::convert::Reading;
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::{lnrpc, routerrpc};
use debal_types::NodeKey;
use std::fmt;

/// Most hops an onion has room for.
const MAX_HOPS: usize = 20;
/// The record that carries a label to the payee. Odd: who does not know it lets it pass.
const LABEL: u64 = 1_145_389_633;

/// One HTLC of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The channel that carries it.
    pub channel: u64,
    /// The node that receives it.
    pub to: NodeKey,
    /// How much it carries. What a node receives more than it passes on is its fee.
    pub amount_msat: u64,
    /// The height it expires at.
    pub expiry: u32,
}

/// The HTLCs of a payment, in the order they are made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    hops: Vec<Hop>,
    address: PaymentAddress,
    label: Option<[u8; 32]>,
}

impl Route {
    /// A route to the invoice with this payment address; it may lead back to the payer.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a hop, with more than 20, or if an amount or an expiry grows on
    /// the way.
    pub fn new(hops: Vec<Hop>, address: PaymentAddress) -> Result<Self> {
        let falls = |pair: &[Hop]| match pair {
            [one, next] => one.amount_msat >= next.amount_msat && one.expiry >= next.expiry,
            _ => true,
        };
        let positive = hops.last().is_some_and(|last| last.amount_msat > 0);
        if !positive || hops.len() > MAX_HOPS || !hops.windows(2).all(falls) {
            let why = "a route must have 1 to 20 hops, and amounts and expiries must not increase \
                along it";
            return Err(Error::Invalid(why.into()));
        }
        Ok(Self { hops, address, label: None })
    }

    /// The same with a label that the node keeps with the payment. The payee sees it too.
    #[must_use]
    pub fn labelled(self, label: [u8; 32]) -> Self {
        Self { label: Some(label), ..self }
    }

    /// Its HTLCs.
    #[must_use]
    pub fn hops(&self) -> &[Hop] {
        &self.hops
    }

    /// What the nodes on the way keep.
    #[must_use]
    pub fn fee_msat(&self) -> u64 {
        let [first, last] = [self.hops.first(), self.hops.last()];
        let amount = |hop: Option<&Hop>| hop.map_or(0, |hop| hop.amount_msat);
        amount(first).saturating_sub(amount(last))
    }

    /// LND's form: each hop says what its node passes on.
    fn request(&self, hash: PaymentHash) -> Result<routerrpc::SendToRouteRequest> {
        let msat = |amount: u64| {
            i64::try_from(amount).map_err(|_| Error::Invalid("the amount is out of range".into()))
        };
        let (Some(first), Some(last)) = (self.hops.first(), self.hops.last()) else {
            return Err(Error::Invalid("the route has no hops".into()));
        };
        let next = self.hops.iter().skip(1).chain([last]);
        let hops = self.hops.iter().zip(next).enumerate().map(|(index, (hop, next))| {
            let is_last = index + 1 == self.hops.len();
            Ok(lnrpc::Hop {
                chan_id: hop.channel,
                expiry: next.expiry,
                amt_to_forward_msat: msat(next.amount_msat)?,
                fee_msat: msat(hop.amount_msat.saturating_sub(next.amount_msat))?,
                pub_key: hop.to.to_string(),
                tlv_payload: true,
                custom_records: self
                    .label
                    .filter(|_| is_last)
                    .map(|label| (LABEL, label.to_vec()))
                    .into_iter()
                    .collect(),
                mpp_record: is_last.then(|| lnrpc::MppRecord {
                    total_amt_msat: i64::try_from(last.amount_msat).unwrap_or(i64::MAX),
                    payment_addr: self.address.expose().to_vec(),
                }),
            })
        });
        let route = lnrpc::Route {
            total_time_lock: first.expiry,
            hops: hops.collect::<Result<_>>()?,
            total_fees_msat: msat(self.fee_msat())?,
            total_amt_msat: msat(first.amount_msat)?,
        };
        Ok(routerrpc::SendToRouteRequest { payment_hash: hash.0.to_vec(), route: Some(route) })
    }
}

/// The label of a payment that was sent with one.
pub(super) fn label_of(route: &lnrpc::Route) -> Option<[u8; 32]> {
    route.hops.last()?.custom_records.get(&LABEL)?.as_slice().try_into().ok()
}

/// A channel's policy as the node that refused a payment told it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyTold {
    /// The channel, in the direction away from the node that refused.
    pub channel: u64,
    /// Fixed fee.
    pub base_fee_msat: u32,
    /// Proportional fee, millionths.
    pub fee_rate_ppm: u32,
    /// Blocks between the incoming and the outgoing expiry.
    pub time_lock_delta: u32,
    /// Smallest HTLC.
    pub min_htlc_msat: u64,
    /// Largest HTLC; 0 if it did not say.
    pub max_htlc_msat: u64,
    /// It takes no payments now.
    pub disabled: bool,
}

/// Why a payment came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteFailure {
    /// BOLT 4's name, such as `TEMPORARY_CHANNEL_FAILURE`.
    pub code: String,
    /// Which node refused: 0 is the payer itself, 1 the first hop's receiver.
    pub at: u32,
    /// The policy that the refusal came with.
    pub policy: Option<PolicyTold>,
}

impl fmt::Display for RouteFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at {
            0 => write!(f, "{} at our own node", self.code),
            at => write!(f, "{} at hop {at}", self.code),
        }
    }
}

impl RouteFailure {
    pub(super) fn read(raw: Option<&lnrpc::Failure>) -> Self {
        let Some(raw) = raw else {
            return Self { code: "FAILED".into(), at: 0, policy: None };
        };
        let policy = raw.channel_update.as_ref().map(|update| PolicyTold {
            channel: update.chan_id,
            base_fee_msat: update.base_fee,
            fee_rate_ppm: update.fee_rate,
            time_lock_delta: update.time_lock_delta,
            min_htlc_msat: update.htlc_minimum_msat,
            max_htlc_msat: update.htlc_maximum_msat,
            disabled: update.channel_flags & 2 != 0,
        });
        let code = raw.code().as_str_name().to_owned();
        Self { code, at: raw.failure_source_index, policy }
    }
}

/// How a payment ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The payee took it.
    Paid {
        /// What opened it.
        preimage: Preimage,
    },
    /// It is back with us for good.
    Failed(RouteFailure),
    /// The node has a payment under this hash already; nothing new was sent.
    Known,
}

/// LND's words when it has a payment under the hash: it then sends nothing.
const KNOWN: [&str; 12] = [
    "attempted value exceeds payment amount",
    "attempted value doesn't match payment amount",
    "invoice is already paid",
    "payment is in transition",
    "payment already exists",
    "payment is already succeeded",
    "payment has settled htlcs",
    "payment has failure reason",
    "payment has non-MPP attempts",
    "payment has MPP attempts",
    "payment address mismatch",
    "mp payment total amount mismatch",
];

impl Payments {
    /// Sends a payment over exactly these channels and waits until it has ended, which takes as
    /// long as the payee holds it. Dropping the future does not call the payment back: LND goes on,
    /// and [`Payments::payment`] tells what became of it.
    ///
    /// LND itself sends a *failed* payment again if it is asked to: it is the caller who must never
    /// use a hash twice.
    ///
    /// # Errors
    /// [`Error::Ambiguous`] when it is not certain that nothing was sent, also when LND shuts down
    /// meanwhile. Every other error is certain: nothing was sent.
    pub async fn send_to_route(&self, hash: PaymentHash, route: &Route) -> Result<Outcome> {
        let request = route.request(hash)?;
        let answer: lnrpc::HtlcAttempt = match self.lnd.call(SEND_TO_ROUTE, &request).await {
            Ok(answer) => answer,
            Err(Error::Refused { reason, .. }) if KNOWN.iter().any(|w| reason.contains(w)) => {
                return Ok(Outcome::Known);
            }
            // Most words say nothing about what LND had done by then ("htlcswitch shutting down").
            Err(Error::Refused { reason, .. } | Error::NotFound { reason }) => {
                return Err(Error::Ambiguous { method: SEND_TO_ROUTE, reason });
            }
            Err(error) => return Err(error),
        };
        let unread = |what: &str| Error::Ambiguous {
            method: SEND_TO_ROUTE,
            reason: format!("unexpected payment status: {what}"),
        };
        match answer.status() {
            lnrpc::htlc_attempt::HtlcStatus::Succeeded => Preimage::read(&answer.preimage)
                .map(|preimage| Outcome::Paid { preimage })
                .ok_or_else(|| unread("the payment succeeded, but has no preimage")),
            lnrpc::htlc_attempt::HtlcStatus::Failed => {
                Ok(Outcome::Failed(RouteFailure::read(answer.failure.as_ref())))
            }
            lnrpc::htlc_attempt::HtlcStatus::InFlight => Err(unread("in flight")),
        }
    }
}

/// Complaints about an answer name the call that follows payments.
pub(super) const fn reading() -> Reading {
    Reading(super::method::TRACK_PAYMENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hop(channel: u64, amount_msat: u64, expiry: u32) -> Hop {
        Hop { channel, to: NodeKey([2; 33]), amount_msat, expiry }
    }

    fn route(hops: &[Hop]) -> Result<Route> {
        Route::new(hops.to_vec(), PaymentAddress::new([1; 32]))
    }

    #[test]
    fn each_hop_says_what_its_node_passes_on() {
        let route = route(&[hop(1, 1_030, 900), hop(2, 1_010, 860), hop(3, 1_000, 820)]).unwrap();
        assert_eq!(route.fee_msat(), 30);
        let sent = route.request(PaymentHash([9; 32])).unwrap().route.unwrap();
        assert_eq!(
            (sent.total_time_lock, sent.total_amt_msat, sent.total_fees_msat),
            (900, 1_030, 30)
        );
        let hops: Vec<_> = sent
            .hops
            .iter()
            .map(|hop| (hop.chan_id, hop.expiry, hop.amt_to_forward_msat, hop.fee_msat))
            .collect();
        assert_eq!(hops, [(1, 860, 1_010, 20), (2, 820, 1_000, 10), (3, 820, 1_000, 0)]);
        assert!(sent.hops.iter().all(|hop| hop.custom_records.is_empty()));
        let records: Vec<bool> = sent.hops.iter().map(|hop| hop.mpp_record.is_some()).collect();
        assert_eq!(records, [false, false, true]);
    }

    #[test]
    fn only_the_payee_gets_the_label() {
        let route = route(&[hop(1, 1_030, 900), hop(2, 1_000, 820)]).unwrap().labelled([7; 32]);
        let sent = route.request(PaymentHash([9; 32])).unwrap().route.unwrap();
        assert_eq!(label_of(&sent), Some([7; 32]));
        assert!(sent.hops[0].custom_records.is_empty());
    }

    #[test]
    fn a_route_that_nobody_would_carry_is_refused_here() {
        let grows = [hop(1, 1_000, 900), hop(2, 1_001, 860)];
        let lasts = [hop(1, 1_000, 860), hop(2, 1_000, 900)];
        for hops in [&[][..], &grows, &lasts, &[hop(1, 0, 9)], &[hop(1, 5, 9); 21]] {
            assert!(matches!(route(hops), Err(Error::Invalid(_))), "{hops:?}");
        }
        assert!(route(&[hop(1, 5, 9); 20]).is_ok());
    }
}
