//! Holds, claims and fails back incoming legs, and sends outgoing ones. A leg is a payment of one
//! part whose steps a client of the control API decides.
//!
//! Each step is stored before LDK is called. No block is connected while a claim is checked against
//! the height.

use super::legs::{Incoming, IncomingState, Leg, Outgoing};
use super::{Node, lock, refused};
use debal_crypto::{LockHash, Secret};
use debal_lightning::ldk::wire::routing::RouteHtlc;
use debal_lightning::ldk::wire::{HoldFields, Ready, Refusal, StateFields};
use debal_types::ChannelId;
use debal_types::Height;
use lightning::chain::channelmonitor::HTLC_FAIL_BACK_BUFFER;
use lightning::ln::channel_state::ChannelDetails;
use lightning::ln::channelmanager::{PaymentId, RecipientOnionFields};
use lightning::ln::types::ChannelId as LdkChannel;
use lightning::routing::router::{Path, Route, RouteHop};
use lightning::types::payment::{PaymentHash, PaymentPreimage, PaymentSecret};

/// The time for which a prepared leg can be paid.
const HOLD_EXPIRY_S: u32 = 86_400;

/// The result of comparing an arriving payment with the stored legs.
enum Arrival {
    /// No incoming leg has this payment hash.
    NoLeg,
    AlreadyHeld,
    Matches,
    Mismatch,
    /// The leg has a stored claim, which must be repeated.
    Claim(Secret),
}

/// Whether LDK has failed a held leg back by this height, as it does shortly before the expiry.
pub(super) fn is_failed_back_by_ldk(expiry: Height, height: u32) -> bool {
    Height(height).until(expiry) <= HTLC_FAIL_BACK_BUFFER
}

impl Node {
    /// Prepares to hold a leg. Repeating the request returns the same payment secret, as long as
    /// the leg has not ended. With `any_channel`, it may arrive over any channel with the same
    /// peer.
    pub(super) fn hold(&self, hold: HoldFields, any_channel: bool) -> Result<Ready, Refusal> {
        self.channel(hold.channel)?;
        let hash = hold.hash;
        let amount = Some(hold.amount_msat.0);
        let secret = self.manager.create_inbound_payment_for_hash(
            PaymentHash(hash.0),
            amount,
            HOLD_EXPIRY_S,
            None,
        );
        let Ok(PaymentSecret(secret)) = secret else {
            return refused(format!("LDK cannot receive {}", hold.amount_msat));
        };

        let payment_secret = debal_types::PaymentSecret::new(secret);
        let incoming =
            Incoming { hold, payment_secret, state: IncomingState::Waiting, any_channel };
        self.update_legs(|legs| {
            if let Some(Incoming { hold: known, payment_secret, state, .. }) = legs.incoming(hash) {
                let is_open = matches!(state, IncomingState::Waiting | IncomingState::Held { .. });
                let is_repeat = is_open && *known == hold;
                let ready = Ready { payment_secret: payment_secret.clone() };
                return Ok(if is_repeat { Ok(ready) } else { Err(Refusal::HashUsed { hash }) });
            }
            let ready = Ready { payment_secret: incoming.payment_secret.clone() };
            legs.change(hash, |leg| leg.incoming = Some(incoming))?;
            Ok(Ok(ready))
        })?
    }

    /// Sends a payment of one part, unless its hash has been sent before.
    pub(super) fn send_once(
        &self,
        hash: LockHash,
        payment_secret: &debal_types::PaymentSecret,
        hops: Vec<RouteHop>,
        htlcs: &[RouteHtlc],
    ) -> Result<(), Refusal> {
        let is_new = self.update_legs(|legs| {
            if legs.get(hash).is_some_and(|leg| leg.outgoing.is_some()) {
                return Ok(false);
            }
            legs.change(hash, |leg| {
                leg.outgoing = Some(Outgoing::Asked);
                leg.route = htlcs.to_vec();
            })?;
            Ok(true)
        })?;
        if !is_new {
            return Err(Refusal::HashUsed { hash });
        }

        let route = Route { paths: vec![Path { hops, blinded_tail: None }], route_params: None };
        let secret = PaymentSecret(*payment_secret.expose());
        let sent = self.manager.send_payment_with_route(
            route,
            PaymentHash(hash.0),
            RecipientOnionFields::secret_only(secret),
            PaymentId(hash.0),
        );
        if let Err(error) = sent {
            let message = format!("{error:?}");
            let failed = Outgoing::Failed { reason: message.clone() };
            self.update_legs(|legs| legs.change(hash, |leg| leg.outgoing = Some(failed)))?;
            return Err(Refusal::NotSent { message });
        }
        Ok(())
    }

    /// Claims a held leg.
    pub(super) fn claim(&self, secret: &Secret) -> Result<(), Refusal> {
        let hash = secret.lock_hash();
        let height_guard = lock(&self.height_lock);
        let height = self.manager.current_best_block().height;
        // The outer result is that of the disk write, and the inner one that of the request.
        let should_claim = self.update_legs(|legs| {
            let expiry = match legs.incoming(hash).map(|incoming| &incoming.state) {
                None | Some(IncomingState::Waiting) => return Ok(Err(Refusal::NotHeld { hash })),
                Some(IncomingState::GivenBack) => return Ok(Err(Refusal::GivenBack { hash })),
                Some(IncomingState::Held { expiry }) if is_failed_back_by_ldk(*expiry, height) => {
                    return Ok(Err(Refusal::GivenBack { hash }));
                }
                Some(IncomingState::Claimed | IncomingState::Claiming { .. }) => {
                    return Ok(Ok(false));
                }
                Some(IncomingState::Held { expiry }) => *expiry,
            };
            legs.set_incoming_state(
                hash,
                IncomingState::Claiming { expiry, secret: secret.clone() },
            )?;
            Ok(Ok(true))
        })??;
        if !should_claim {
            return Ok(());
        }

        self.manager.claim_funds(PaymentPreimage(*secret.expose()));
        drop(height_guard);
        self.persist_and_wake();
        Ok(())
    }

    /// Fails a held leg back, or, if it has not arrived yet, ensures that it is failed back when it
    /// does.
    pub(super) fn give_back(&self, hash: LockHash) -> Result<(), Refusal> {
        let should_fail_back = self.update_legs(|legs| {
            match legs.incoming(hash).map(|incoming| &incoming.state) {
                // An unknown leg has no payment secret, so it cannot arrive.
                None | Some(IncomingState::GivenBack) => return Ok(Ok(false)),
                Some(IncomingState::Claimed | IncomingState::Claiming { .. }) => {
                    return Ok(Err(Refusal::Claimed { hash }));
                }
                Some(IncomingState::Waiting | IncomingState::Held { .. }) => {}
            }
            legs.set_incoming_state(hash, IncomingState::GivenBack)?;
            Ok(Ok(true))
        })??;
        if !should_fail_back {
            return Ok(());
        }

        self.manager.fail_htlc_backwards(&PaymentHash(hash.0));
        self.persist_and_wake();
        Ok(())
    }

    pub(super) fn leg_state(&self, hash: LockHash) -> StateFields {
        lock(&self.legs).state(hash)
    }

    /// Holds an arriving payment if it matches its leg, and fails it back otherwise. Returns
    /// whether its hash belongs to a leg.
    pub(super) fn on_leg_arrived(
        &self,
        hash: LockHash,
        amount_msat: u64,
        channels: &[LdkChannel],
        deadline: Option<u32>,
    ) -> bool {
        let arrived_on = match channels {
            [one] => self.short_id(one),
            _ => None,
        };
        // LDK's claim deadline is the HTLC's expiry less this buffer.
        let expiry = Height(deadline.unwrap_or_default()).plus(HTLC_FAIL_BACK_BUFFER);
        let peer = |channel| self.channel(channel).ok().map(|details| details.counterparty.node_id);

        let arrival = self.update_legs(|legs| {
            let Some(Incoming { hold, state, any_channel, .. }) = legs.incoming(hash) else {
                return Ok(Arrival::NoLeg);
            };
            match state {
                IncomingState::Waiting => {}
                // LDK has repeated the event after a crash.
                IncomingState::Held { .. } => return Ok(Arrival::AlreadyHeld),
                IncomingState::Claiming { secret, .. } => {
                    return Ok(Arrival::Claim(secret.clone()));
                }
                IncomingState::Claimed | IncomingState::GivenBack => return Ok(Arrival::Mismatch),
            }

            let is_expected = |arrived_on: &ChannelId| {
                (*arrived_on == hold.channel
                    || (*any_channel && peer(*arrived_on) == peer(hold.channel)))
                    && amount_msat == hold.amount_msat.0
                    && expiry >= hold.expiry
            };
            let Some(arrived_on) = arrived_on.filter(is_expected) else {
                return Ok(Arrival::Mismatch);
            };
            legs.change(hash, |leg| {
                if let Some(incoming) = &mut leg.incoming {
                    incoming.hold.channel = arrived_on;
                    incoming.state = IncomingState::Held { expiry };
                }
            })?;
            Ok(Arrival::Matches)
        });

        match arrival {
            Ok(Arrival::NoLeg) => return false,
            Ok(Arrival::Mismatch) => self.manager.fail_htlc_backwards(&PaymentHash(hash.0)),
            Ok(Arrival::Claim(secret)) => {
                self.manager.claim_funds(PaymentPreimage(*secret.expose()));
            }
            // A failed write has already started the shutdown.
            Ok(Arrival::Matches | Arrival::AlreadyHeld) | Err(_) => {}
        }
        true
    }

    /// Records the result of an outgoing leg. Returns whether the hash belongs to one.
    pub(super) fn on_leg_ended(&self, hash: LockHash, outcome: Outgoing) -> bool {
        let known = lock(&self.legs).get(hash).and_then(|leg| leg.outgoing.clone());
        match known {
            None => return false,
            Some(Outgoing::Asked) => {
                let change = |leg: &mut Leg| leg.outgoing = Some(outcome);
                // A failed write has already started the shutdown.
                let _ = self.update_legs(|legs| legs.change(hash, change));
            }
            Some(Outgoing::Paid { .. } | Outgoing::Failed { .. }) => {}
        }
        true
    }

    /// Records that the claim of a leg is final.
    pub(super) fn on_leg_claimed(&self, hash: LockHash) {
        let claiming = lock(&self.legs).get(hash).is_some_and(|leg| {
            leg.incoming
                .as_ref()
                .is_some_and(|incoming| matches!(incoming.state, IncomingState::Claiming { .. }))
        });
        if claiming {
            // A failed write has already started the shutdown.
            let _ = self.update_legs(|legs| legs.set_incoming_state(hash, IncomingState::Claimed));
        }
    }

    /// An open channel by its short id.
    pub(super) fn channel(&self, channel: ChannelId) -> Result<ChannelDetails, Refusal> {
        let mut channels = self.manager.list_channels().into_iter();
        let found = channels.find(|details| details.short_channel_id == Some(channel.0));
        found.ok_or(Refusal::UnknownChannel { channel })
    }

    pub(super) fn short_id(&self, channel: &LdkChannel) -> Option<ChannelId> {
        let mut channels = self.manager.list_channels().into_iter();
        let found = channels.find(|details| details.channel_id == *channel)?;
        found.short_channel_id.map(ChannelId)
    }
}
