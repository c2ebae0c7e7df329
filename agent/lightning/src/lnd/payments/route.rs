//! Sends a payment over an explicit route, and reports its outcome.
//!
//! A route is a list of HTLCs, from which the fees and CLTV deltas are derived, so they cannot
//! contradict each other. The first hop names its channel, and lnd uses no other.

use super::Payments;
use super::id::{PaymentAddress, PaymentHash, Preimage};
use super::method::SEND_TO_ROUTE;
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::{lnrpc, routerrpc};
use debal_types::NodeKey;
use std::fmt;

/// The number of hops for which an onion has room.
const MAX_HOPS: usize = 20;

/// One HTLC of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The channel that carries the HTLC.
    pub channel: u64,
    /// The node that receives the HTLC.
    pub to: NodeKey,
    /// The amount. A node's fee is the difference between this and the next hop's amount.
    pub amount_msat: u64,
    /// The expiry height.
    pub expiry: u32,
}

/// The HTLCs of a payment, in the order they are made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    hops: Vec<Hop>,
    address: PaymentAddress,
}

impl Route {
    /// Creates a route to the invoice with this payment address. The route may be circular.
    ///
    /// # Errors
    /// [`Error::Invalid`] without hops or with more than 20, if the last amount is zero, or if an
    /// amount or an expiry increases along the route.
    pub fn new(hops: Vec<Hop>, address: PaymentAddress) -> Result<Self> {
        let never_increases = |pair: &[Hop]| match pair {
            [one, next] => one.amount_msat >= next.amount_msat && one.expiry >= next.expiry,
            _ => true,
        };
        let has_amount = hops.last().is_some_and(|last| last.amount_msat > 0);
        if !has_amount || hops.len() > MAX_HOPS || !hops.windows(2).all(never_increases) {
            let why = "a route must have 1 to 20 hops, and amounts and expiries must not increase \
                along it";
            return Err(Error::Invalid(why.into()));
        }
        Ok(Self { hops, address })
    }

    /// The total routing fee.
    pub fn fee_msat(&self) -> u64 {
        let amount = |hop: Option<&Hop>| hop.map_or(0, |hop| hop.amount_msat);
        amount(self.hops.first()).saturating_sub(amount(self.hops.last()))
    }

    /// Converts the route to lnd's form, in which each hop has the amount that its node forwards.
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
                custom_records: Default::default(),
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

/// The channel policy that a node sent with its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedPolicy {
    /// The base fee.
    pub base_fee_msat: u32,
    /// The proportional fee, in parts per million.
    pub fee_rate_ppm: u32,
    /// The CLTV delta: the blocks between the incoming and the outgoing expiry.
    pub time_lock_delta: u32,
    /// The smallest HTLC.
    pub min_htlc_msat: u64,
    /// The largest HTLC; 0 if the update has none.
    pub max_htlc_msat: u64,
    /// Whether the channel is disabled.
    pub disabled: bool,
}

/// The reason why a payment failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteFailure {
    /// BOLT 4's name, such as `TEMPORARY_CHANNEL_FAILURE`.
    pub code: String,
    /// The position of the failing node: 0 is our own node, and 1 is the first peer.
    pub at: u32,
    /// The policy that came with the failure, if any.
    pub policy: Option<ReportedPolicy>,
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
        let policy = raw.channel_update.as_ref().map(|update| ReportedPolicy {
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

/// The final result of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The payment has succeeded.
    Paid {
        /// The preimage.
        preimage: Preimage,
    },
    /// The payment has failed, and its HTLCs are resolved.
    Failed(RouteFailure),
    /// The node has a payment under this hash already; nothing new was sent.
    Known,
}

/// lnd's error messages for a hash that has a payment already. It sends nothing in that case.
const DUPLICATE_PAYMENT_ERRORS: [&str; 12] = [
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
    /// Sends a payment over exactly this route, and waits for as long as the payee holds it.
    /// Dropping the future does not cancel the payment, whose state [`Payments::payment`] returns.
    ///
    /// lnd accepts the hash of a *failed* payment again, so the caller must not reuse a hash.
    ///
    /// # Errors
    /// [`Error::Ambiguous`] if the payment may have been sent, as when lnd shuts down meanwhile.
    /// After any other error, nothing was sent.
    pub async fn send_to_route(&self, hash: PaymentHash, route: &Route) -> Result<Outcome> {
        let request = route.request(hash)?;
        let response: lnrpc::HtlcAttempt = match self.lnd.call(SEND_TO_ROUTE, &request).await {
            Ok(response) => response,
            Err(Error::Refused { reason, .. })
                if DUPLICATE_PAYMENT_ERRORS.iter().any(|message| reason.contains(message)) =>
            {
                return Ok(Outcome::Known);
            }
            // lnd stores a payment before it sends the HTLC, so if it has refused and knows no such
            // payment, nothing was sent.
            Err(error @ Error::Refused { .. }) if matches!(self.payment(hash).await, Ok(None)) => {
                return Err(error);
            }
            // Other messages, such as "htlcswitch shutting down", do not show whether it was sent.
            Err(Error::Refused { reason, .. } | Error::NotFound { reason }) => {
                return Err(Error::Ambiguous { method: SEND_TO_ROUTE, reason });
            }
            Err(error) => return Err(error),
        };

        let unexpected = |what: &str| Error::Ambiguous {
            method: SEND_TO_ROUTE,
            reason: format!("unexpected payment status: {what}"),
        };
        match response.status() {
            lnrpc::htlc_attempt::HtlcStatus::Succeeded => Preimage::read(&response.preimage)
                .map(|preimage| Outcome::Paid { preimage })
                .ok_or_else(|| unexpected("the payment succeeded, but has no preimage")),
            lnrpc::htlc_attempt::HtlcStatus::Failed => {
                Ok(Outcome::Failed(RouteFailure::read(response.failure.as_ref())))
            }
            lnrpc::htlc_attempt::HtlcStatus::InFlight => Err(unexpected("in flight")),
        }
    }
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
    fn each_hop_has_the_amount_that_its_node_forwards() {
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
    fn an_invalid_route_is_refused_before_it_is_sent() {
        let grows = [hop(1, 1_000, 900), hop(2, 1_001, 860)];
        let lasts = [hop(1, 1_000, 860), hop(2, 1_000, 900)];
        for hops in [&[][..], &grows, &lasts, &[hop(1, 0, 9)], &[hop(1, 5, 9); 21]] {
            assert!(matches!(route(hops), Err(Error::Invalid(_))), "{hops:?}");
        }
        assert!(route(&[hop(1, 5, 9); 20]).is_ok());
    }
}
