//! Handles LDK's events about payments, forwards and channels. A *leg* is a single-part payment
//! that a client controls step by step: an incoming one that the node holds until it is claimed or
//! failed back, or an outgoing one over a given route.
//!
//! LDK repeats an event until its handler has returned and the manager is persisted, so a handler
//! can run twice for the same event.

use super::books::Entry;
use super::legs::Outgoing;
use super::{Node, pay, unix_time};
use debal_crypto::{LockHash, Secret};
use debal_lightning::ldk::wire::Closed;
use debal_lightning::ldk::wire::routing::{PaymentStatus, SettledForward};
use debal_types::NodeKey;
use lightning::events::{
    ClosureReason, Event, EventsProvider as _, HTLCHandlingFailureReason, HTLCHandlingFailureType,
};
use lightning::ln::LocalHTLCFailureReason;
use lightning::ln::types::ChannelId as LdkChannel;
use std::sync::Arc;

/// The reason that LDK gives when the outgoing channel has too little balance for a forward. Its
/// "HTLC maximum" is the amount that the channel can send at present, and not an announced limit.
const LACK_OF_BALANCE: HTLCHandlingFailureReason =
    HTLCHandlingFailureReason::Local { reason: LocalHTLCFailureReason::HTLCMaximum };

impl Node {
    pub(super) fn handle_events(self: &Arc<Self>) {
        let handle = |event: Event| {
            match event {
                Event::PaymentClaimable { .. } | Event::PaymentClaimed { .. } => {
                    self.on_incoming_payment(event)
                }
                Event::PaymentSent { .. }
                | Event::PaymentFailed { .. }
                | Event::PaymentPathFailed { .. }
                | Event::PaymentPathSuccessful { .. } => self.on_outgoing_payment(event),
                Event::PaymentForwarded {
                    prev_channel_id,
                    next_channel_id,
                    outbound_amount_forwarded_msat,
                    total_fee_earned_msat,
                    ..
                } => self.on_forwarded(
                    [prev_channel_id, next_channel_id],
                    outbound_amount_forwarded_msat,
                    total_fee_earned_msat.unwrap_or_default(),
                ),
                Event::HTLCHandlingFailed {
                    prev_channel_id,
                    failure_type: HTLCHandlingFailureType::Forward { channel_id, .. },
                    failure_reason: Some(LACK_OF_BALANCE),
                } => {
                    self.forward_failed(prev_channel_id, channel_id);
                }
                other => self.on_channel_event(other),
            }
            Ok(())
        };
        self.manager.process_pending_events(&handle);
        self.monitors.process_pending_events(&handle);
    }

    /// Books a settled forward over the incoming and the outgoing channel. If a channel or the
    /// amount is unknown, only the fee is booked.
    fn on_forwarded(
        &self,
        channels: [Option<LdkChannel>; 2],
        out_msat: Option<u64>,
        fee_msat: u64,
    ) {
        let settled_us = u64::try_from(unix_time().as_micros()).unwrap_or(u64::MAX);
        let short_ids = channels.map(|id| self.short_id(&id?));
        let entry = match (short_ids, out_msat) {
            ([Some(channel_in), Some(channel_out)], Some(amount_out_msat)) => {
                Entry::Forwarded(SettledForward {
                    channel_in,
                    channel_out,
                    amount_out_msat,
                    fee_msat,
                    settled_us,
                })
            }
            _ => Entry::Earned { msat: fee_msat },
        };
        self.count(&entry);
    }

    /// Handles a payment to this node. The payment of a leg is left to [`Self::on_leg_arrived`].
    /// Any other is claimed if its preimage is known, and failed back if not.
    fn on_incoming_payment(&self, event: Event) {
        match event {
            Event::PaymentClaimable {
                payment_hash,
                amount_msat,
                purpose,
                receiving_channel_ids,
                claim_deadline,
                ..
            } => {
                let channels: Vec<_> = receiving_channel_ids.iter().map(|(id, _)| *id).collect();
                let hash = LockHash(payment_hash.0);
                if self.on_leg_arrived(hash, amount_msat, &channels, claim_deadline) {
                    return;
                }

                match purpose.preimage().or_else(|| self.accept_invoice_payment(hash)) {
                    Some(preimage) => self.manager.claim_funds(preimage),
                    None => self.manager.fail_htlc_backwards(&payment_hash),
                }
            }
            Event::PaymentClaimed { payment_hash, amount_msat, .. } => {
                let hash = LockHash(payment_hash.0);
                self.count(&Entry::Received { hash, msat: amount_msat });
                self.on_leg_claimed(hash);
            }
            _ => {}
        }
    }

    /// Records the result of a payment or of one of its paths. The event does not tell whether the
    /// payment belongs to an invoice, a leg or a waiting client, so each looks up the hash.
    fn on_outgoing_payment(&self, event: Event) {
        match event {
            Event::PaymentSent {
                payment_hash,
                payment_preimage,
                amount_msat,
                fee_paid_msat,
                ..
            } => {
                let hash = LockHash(payment_hash.0);
                let secret = Secret::new(payment_preimage.0);
                let msat = amount_msat.unwrap_or_default();
                let fee = fee_paid_msat.unwrap_or_default();

                self.count(&Entry::Paid { hash, msat, fee_msat: fee });
                self.invoice_payment_ended(hash, PaymentStatus::Succeeded { fee_msat: fee });
                if !self.on_leg_ended(hash, Outgoing::Paid { secret }) {
                    self.payment_ended(hash, Ok(fee));
                }
            }
            Event::PaymentFailed { payment_id, reason, .. } => {
                let hash = LockHash(payment_id.0);
                let reason = pay::reason(reason);
                self.invoice_payment_ended(hash, PaymentStatus::Failed { reason: reason.clone() });
                if !self.on_leg_ended(hash, Outgoing::Failed { reason: reason.clone() }) {
                    self.payment_ended(hash, Err(reason));
                }
            }
            Event::PaymentPathSuccessful { path, .. } => self.routes.record_success(&path),
            Event::PaymentPathFailed {
                payment_hash,
                payment_failed_permanently,
                failure,
                path,
                short_channel_id,
                ..
            } => {
                if let Some(channel) = short_channel_id {
                    self.routes.record_failure(&path, channel);
                }

                let hash = LockHash(payment_hash.0);
                self.route_failed(hash, &path, &failure, payment_failed_permanently);

                let failure =
                    pay::failure(&path, short_channel_id, &failure, payment_failed_permanently);
                // A leg has one part and is never retried, so this failure is final.
                if !self.on_leg_ended(hash, Outgoing::Failed { reason: failure.reason.clone() }) {
                    self.part_failed(hash, failure);
                }
            }
            _ => {}
        }
    }

    fn on_channel_event(self: &Arc<Self>, event: Event) {
        match event {
            Event::FundingGenerationReady {
                temporary_channel_id,
                counterparty_node_id,
                channel_value_satoshis,
                output_script,
                user_channel_id,
            } => {
                tokio::spawn(Arc::clone(self).fund(
                    temporary_channel_id,
                    counterparty_node_id,
                    output_script,
                    channel_value_satoshis,
                    user_channel_id,
                ));
            }
            Event::ChannelPending { user_channel_id, funding_txo, .. } => {
                tokio::spawn(
                    Arc::clone(self).broadcast_funding(user_channel_id, funding_txo.to_string()),
                );
            }
            Event::ChannelClosed {
                channel_id,
                user_channel_id,
                reason,
                counterparty_node_id,
                channel_funding_txo,
                last_local_balance_msat,
                ..
            } => {
                // A channel that closes while it is being opened, or that has no funding output, is
                // not recorded as closed.
                let was_opening = self.opening_failed(user_channel_id, reason.to_string());
                if was_opening || channel_funding_txo.is_none() {
                    return;
                }

                let closed = Closed {
                    channel: channel_id.to_string(),
                    peer: counterparty_node_id.map(|key| NodeKey(key.serialize())),
                    by_force: is_force_close(&reason),
                    reason: reason.to_string(),
                    local_msat: last_local_balance_msat,
                };
                if let Err(error) = self.remember_closed(closed) {
                    self.shut_down(format!("disk write failed: {error}"));
                }
            }
            Event::SpendableOutputs { outputs, .. } => {
                tokio::spawn(Arc::clone(self).sweep(outputs));
            }
            _ => {}
        }
    }
}

const fn is_force_close(reason: &ClosureReason) -> bool {
    !matches!(
        reason,
        ClosureReason::LegacyCooperativeClosure
            | ClosureReason::CounterpartyInitiatedCooperativeClosure
            | ClosureReason::LocallyInitiatedCooperativeClosure
    )
}
