//! Creates and pays the control API's simple invoices, which are plain structs and not BOLT 11. A
//! payment is sent either with LDK's router, which retries and splits, or once along a given route.

use super::{Node, lock, refused};
use bitcoin::secp256k1::PublicKey;
use debal_crypto::LockHash;
use debal_lightning::ldk::wire::{Hop, HopFailure, Invoice, Paid, Refusal};
use debal_types::{ChannelId, NodeKey};
use lightning::events::{PathFailure, PaymentFailureReason};
use lightning::ln::channelmanager::{
    MIN_FINAL_CLTV_EXPIRY_DELTA, PaymentId, RecentPaymentDetails, RecipientOnionFields, Retry,
    RetryableSendFailure,
};
use lightning::routing::gossip::NetworkUpdate;
use lightning::routing::router::{Path, PaymentParameters, Route, RouteHop, RouteParameters};
use lightning::types::features::{Bolt11InvoiceFeatures, ChannelFeatures, NodeFeatures};
use lightning::types::payment::{PaymentHash, PaymentSecret};
use std::time::Duration;
use tokio::sync::oneshot;

const INVOICE_EXPIRY_S: u32 = 3_600;
/// Only this many of a payment's latest failures are reported.
const MAX_REPORTED_FAILURES: usize = 16;
/// The limit on the length of a given route. BOLT 4's onion has room for only a few more hops.
const MAX_HOPS: usize = 20;

/// A payment in flight, whose client waits for the result.
pub(super) struct Payment {
    done: oneshot::Sender<Paid>,
    failures: Vec<HopFailure>,
    failed_parts: u64,
}

impl Node {
    /// Creates an invoice whose payment is claimed as soon as it arrives.
    pub(super) fn invoice(&self, amount_msat: u64) -> Result<Invoice, Refusal> {
        let created =
            self.manager.create_inbound_payment(Some(amount_msat), INVOICE_EXPIRY_S, None);
        let Ok((PaymentHash(hash), PaymentSecret(secret))) = created else {
            return refused(format!("LDK cannot receive {amount_msat} msat"));
        };
        let payment_secret = debal_types::PaymentSecret::new(secret);
        Ok(Invoice { payee: self.key(), hash: LockHash(hash), payment_secret, amount_msat })
    }

    /// Pays with LDK's router, and retries until `limit` has passed.
    pub(super) async fn pay(
        &self,
        invoice: &Invoice,
        limit: Duration,
        max_fee_msat: u64,
    ) -> Result<Paid, Refusal> {
        let payee = public_key(&invoice.payee)?;
        let parameters =
            PaymentParameters::from_node_id(payee, u32::from(MIN_FINAL_CLTV_EXPIRY_DELTA));
        let mut features = Bolt11InvoiceFeatures::empty();
        features.set_variable_length_onion_required();
        features.set_payment_secret_required();
        features.set_basic_mpp_optional();
        let Ok(payment_params) = parameters.with_bolt11_features(features) else {
            return refused("the payee's features are incompatible");
        };

        let mut parameters =
            RouteParameters::from_payment_params_and_value(payment_params, invoice.amount_msat);
        parameters.max_total_routing_fee_msat = Some(max_fee_msat);
        self.send(invoice, |onion, id| {
            let hash = PaymentHash(invoice.hash.0);
            self.manager.send_payment(hash, onion, id, parameters, Retry::Timeout(limit))
        })
        .await
    }

    /// Pays along exactly this route, once.
    pub(super) async fn pay_route(&self, invoice: &Invoice, hops: &[Hop]) -> Result<Paid, Refusal> {
        if hops.last().is_none_or(|last| last.to != invoice.payee) || hops.len() > MAX_HOPS {
            return refused(format!("a route must have 1 to {MAX_HOPS} hops and end at the payee"));
        }

        let mut path = Vec::new();
        for (index, hop) in hops.iter().enumerate() {
            let is_last = index.saturating_add(1) == hops.len();
            path.push(RouteHop {
                pubkey: public_key(&hop.to)?,
                node_features: NodeFeatures::empty(),
                short_channel_id: hop.channel.0,
                channel_features: ChannelFeatures::empty(),
                // LDK expects the payment's amount in place of the last hop's fee.
                fee_msat: if is_last { invoice.amount_msat } else { hop.fee_msat },
                cltv_expiry_delta: hop.cltv,
                maybe_announced_channel: true,
            });
        }

        let route =
            Route { paths: vec![Path { hops: path, blinded_tail: None }], route_params: None };
        let mut paid = self
            .send(invoice, |onion, id| {
                let hash = PaymentHash(invoice.hash.0);
                self.manager.send_payment_with_route(route, hash, onion, id)
            })
            .await?;

        // The router was not used, so it has no statistics of this payment.
        paid.hops = u64::try_from(hops.len()).unwrap_or(u64::MAX);
        paid.attempts = 1;
        paid.parts = u64::from(paid.succeeded);
        Ok(paid)
    }

    /// Registers a payment, calls `start` to hand it to LDK, and waits for its result.
    async fn send(
        &self,
        invoice: &Invoice,
        start: impl FnOnce(RecipientOnionFields, PaymentId) -> Result<(), RetryableSendFailure>,
    ) -> Result<Paid, Refusal> {
        let hash = invoice.hash;
        let id = PaymentId(invoice.hash.0);
        let (done, ended) = oneshot::channel();
        let payment = Payment { done, failures: Vec::new(), failed_parts: 0 };
        {
            let mut payments = lock(&self.payments);
            // The hash may also be in use by a leg, a payment that a client controls step by step.
            let is_leg = lock(&self.legs).get(hash).is_some_and(|leg| leg.outgoing.is_some());
            if is_leg || payments.contains_key(&hash) {
                return Err(Refusal::HashUsed { hash });
            }
            payments.insert(hash, payment);
        }

        self.routes.track(id);
        let secret = PaymentSecret(*invoice.payment_secret.expose());
        if let Err(error) = start(RecipientOnionFields::secret_only(secret), id) {
            lock(&self.payments).remove(&hash);
            self.routes.take_stats(id);
            let reason = match error {
                RetryableSendFailure::RouteNotFound => "no_route",
                RetryableSendFailure::PaymentExpired => "expired",
                RetryableSendFailure::DuplicatePayment => return Err(Refusal::HashUsed { hash }),
                RetryableSendFailure::OnionPacketSizeExceeded => "route_too_long",
            };
            return Ok(Paid { reason: Some(reason.to_owned()), ..Paid::default() });
        }

        self.persist_and_wake();
        ended.await.or_else(|_| refused("the node stopped; payment status unknown"))
    }

    /// Whether LDK has given a payment up. The payment only ends once all its HTLCs have been
    /// resolved.
    pub(super) fn is_abandoned(&self, hash: LockHash) -> bool {
        self.manager.list_recent_payments().iter().any(|payment| {
            matches!(payment, RecentPaymentDetails::Abandoned { payment_hash, .. }
                if payment_hash.0 == hash.0)
        })
    }

    pub(super) fn part_failed(&self, hash: LockHash, failure: HopFailure) {
        let mut payments = lock(&self.payments);
        let Some(payment) = payments.get_mut(&hash) else { return };
        payment.failed_parts = payment.failed_parts.saturating_add(1);
        if payment.failures.len() >= MAX_REPORTED_FAILURES {
            payment.failures.remove(0);
        }
        payment.failures.push(failure);
    }

    /// Sends the result to the client. `outcome` has the fee in msat, or the reason of the failure.
    pub(super) fn payment_ended(&self, hash: LockHash, outcome: Result<u64, String>) {
        let stats = self.routes.take_stats(PaymentId(hash.0));
        let Some(payment) = lock(&self.payments).remove(&hash) else { return };
        let Payment { done, failures, failed_parts } = payment;
        let paid = Paid {
            succeeded: outcome.is_ok(),
            fee_msat: outcome.as_ref().copied().unwrap_or_default(),
            reason: outcome.err(),
            hops: stats.hops,
            parts: stats.parts.saturating_sub(failed_parts),
            attempts: stats.parts,
            chance_ppm: stats.chance_ppm,
            failures,
        };
        // The client may have disconnected.
        let _ = done.send(paid);
    }
}

/// Describes where and why a part has failed.
pub(super) fn failure(
    path: &Path,
    channel: Option<u64>,
    failure: &PathFailure,
    by_payee: bool,
) -> HopFailure {
    let position_of =
        |channel: u64| path.hops.iter().position(|hop| hop.short_channel_id == channel);
    let hop = match failure {
        PathFailure::InitialSend { .. } => Some(0),
        PathFailure::OnPath { .. } => channel.and_then(position_of),
    };
    let reason = match failure {
        PathFailure::InitialSend { err } => {
            format!("not sent: {err:?}").chars().take(200).collect()
        }
        PathFailure::OnPath { network_update } => match network_update {
            Some(NetworkUpdate::ChannelFailure { is_permanent: false, .. }) => "channel_refused",
            Some(NetworkUpdate::ChannelFailure { .. }) => "channel_gone",
            Some(NetworkUpdate::NodeFailure { .. }) => "node_refused",
            None if by_payee => "payee_refused",
            None => "unknown",
        }
        .to_owned(),
    };

    let hop = hop.and_then(|hop| u32::try_from(hop).ok());
    HopFailure { hop, channel: channel.map(ChannelId), reason }
}

/// Why a payment failed, in snake case.
pub(super) fn reason(reason: Option<PaymentFailureReason>) -> String {
    match reason {
        Some(PaymentFailureReason::RecipientRejected) => "payee_refused",
        Some(PaymentFailureReason::RetriesExhausted) => "out_of_time",
        Some(PaymentFailureReason::PaymentExpired) => "expired",
        // Some routes were tried, and no other one can carry the amount.
        Some(PaymentFailureReason::RouteNotFound) => "no_more_routes",
        _ => "unknown",
    }
    .to_owned()
}

pub(super) fn public_key(key: &NodeKey) -> Result<PublicKey, Refusal> {
    PublicKey::from_slice(&key.0).or_else(|_| refused(format!("{key} is not a valid node key")))
}
