//! The port to Lightning nodes as LDK does it: hold, pay a direct peer, claim, give back.
//!
//! Each promise is on disk before LDK hears of it. What is decided by the height is decided while
//! no block comes in.

use super::legs::{Held, Incoming, Leg, Outgoing};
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

/// LDK gives a held leg back this many blocks before it expires.
pub(super) const GIVES_BACK_BEFORE: u32 = HTLC_FAIL_BACK_BUFFER;
/// Time a payer has to pay a leg that was got ready: a day.
const PAYABLE_S: u32 = 86_400;

/// What to do with a payment that has come.
enum Came {
    NoLeg,
    Known,
    Fits,
    Unfit,
    Claim(Secret),
}

/// Whether LDK has given a leg back by this height.
pub(super) fn too_late(expiry: Height, height: u32) -> bool {
    Height(height).until(expiry) <= GIVES_BACK_BEFORE
}

impl Node {
    /// Gets ready to hold a leg; the same leg gets the same secret as long as it has not ended.
    pub(super) fn hold(&self, hold: HoldFields, any_channel: bool) -> Result<Ready, Refusal> {
        self.channel(hold.channel)?;
        let (hash, amount) = (hold.hash, Some(hold.amount_msat.0));
        let secret = self.manager.create_inbound_payment_for_hash(
            PaymentHash(hash.0),
            amount,
            PAYABLE_S,
            None,
        );
        let Ok(PaymentSecret(secret)) = secret else {
            return refused(format!("LDK cannot receive {}", hold.amount_msat));
        };
        let payment_secret = debal_types::PaymentSecret::new(secret);
        let new = Incoming { hold, payment_secret, state: Held::Waiting, any_channel };
        self.record(|legs| {
            if let Some(Incoming { hold: known, payment_secret, state, .. }) = legs.incoming(hash) {
                let open = matches!(state, Held::Waiting | Held::Held { .. });
                let same = open && *known == hold;
                let ready = Ready { payment_secret: payment_secret.clone() };
                return Ok(if same { Ok(ready) } else { Err(Refusal::HashUsed { hash }) });
            }
            let ready = Ready { payment_secret: new.payment_secret.clone() };
            legs.change(hash, |leg| leg.incoming = Some(new))?;
            Ok(Ok(ready))
        })?
    }

    /// Hands LDK a payment of one part, unless the hash was sent before.
    pub(super) fn send_once(
        &self,
        hash: LockHash,
        payment_secret: &debal_types::PaymentSecret,
        hops: Vec<RouteHop>,
        htlcs: &[RouteHtlc],
    ) -> Result<(), Refusal> {
        let mut used = false;
        self.record(|legs| {
            used = legs.get(hash).is_some_and(|leg| leg.outgoing.is_some());
            if used {
                Ok(())
            } else {
                legs.change(hash, |leg| {
                    (leg.outgoing, leg.route) = (Some(Outgoing::Asked), htlcs.to_vec());
                })
            }
        })?;
        if used {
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
            let (message, reason) = (format!("{error:?}"), format!("{error:?}"));
            let failed = Outgoing::Failed { reason };
            self.record(|legs| legs.change(hash, |leg| leg.outgoing = Some(failed)))?;
            return Err(Refusal::NotSent { message });
        }
        Ok(())
    }

    /// Claims a held leg.
    pub(super) fn claim(&self, secret: &Secret) -> Result<(), Refusal> {
        let hash = secret.lock_hash();
        let still = lock(&self.blocks);
        let height = self.manager.current_best_block().height;
        let claims = self.record(|legs| {
            let expiry = match legs.incoming(hash).map(|incoming| &incoming.state) {
                None | Some(Held::Waiting) => return Ok(Err(Refusal::NotHeld { hash })),
                Some(Held::GivenBack) => return Ok(Err(Refusal::GivenBack { hash })),
                Some(Held::Held { expiry }) if too_late(*expiry, height) => {
                    return Ok(Err(Refusal::GivenBack { hash }));
                }
                Some(Held::Claimed | Held::Claiming { .. }) => return Ok(Ok(false)),
                Some(Held::Held { expiry }) => *expiry,
            };
            legs.set(hash, Held::Claiming { expiry, secret: secret.clone() })?;
            Ok(Ok(true))
        })??;
        if !claims {
            return Ok(());
        }
        self.manager.claim_funds(PaymentPreimage(*secret.expose()));
        drop(still);
        self.send_out();
        Ok(())
    }

    /// Gives a held leg back, or refuses one that has not come.
    pub(super) fn give_back(&self, hash: LockHash) -> Result<(), Refusal> {
        let returns = self.record(|legs| {
            match legs.incoming(hash).map(|incoming| &incoming.state) {
                // Nobody has its payment secret, so it cannot come.
                None | Some(Held::GivenBack) => return Ok(Ok(false)),
                Some(Held::Claimed | Held::Claiming { .. }) => {
                    return Ok(Err(Refusal::Claimed { hash }));
                }
                Some(Held::Waiting | Held::Held { .. }) => {}
            }
            legs.set(hash, Held::GivenBack)?;
            Ok(Ok(true))
        })??;
        if !returns {
            return Ok(());
        }
        self.manager.fail_htlc_backwards(&PaymentHash(hash.0));
        self.changed(hash);
        self.send_out();
        Ok(())
    }

    /// Both legs under a hash.
    pub(super) fn leg_state(&self, hash: LockHash) -> StateFields {
        lock(&self.legs).state(hash)
    }

    /// A payment under a leg's hash has come. Returns whether there is such a leg.
    pub(super) fn leg_came(
        &self,
        hash: LockHash,
        amount_msat: u64,
        channels: &[LdkChannel],
        deadline: Option<u32>,
    ) -> bool {
        let by = match channels {
            [one] => self.short_id(one),
            _ => None,
        };
        let expiry = Height(deadline.unwrap_or_default()).plus(GIVES_BACK_BEFORE);
        let peer = |channel| self.channel(channel).ok().map(|it| it.counterparty.node_id);
        let came = self.record(|legs| {
            let Some(Incoming { hold, state, any_channel, .. }) = legs.incoming(hash) else {
                return Ok(Came::NoLeg);
            };
            match state {
                Held::Waiting => {}
                // Told again after a crash: nothing has changed.
                Held::Held { .. } => return Ok(Came::Known),
                Held::Claiming { secret, .. } => return Ok(Came::Claim(secret.clone())),
                Held::Claimed | Held::GivenBack => return Ok(Came::Unfit),
            }
            let fits = |by: &ChannelId| {
                (*by == hold.channel || (*any_channel && peer(*by) == peer(hold.channel)))
                    && amount_msat == hold.amount_msat.0
                    && expiry >= hold.expiry
            };
            let Some(by) = by.filter(fits) else { return Ok(Came::Unfit) };
            legs.change(hash, |leg| {
                if let Some(incoming) = &mut leg.incoming {
                    (incoming.hold.channel, incoming.state) = (by, Held::Held { expiry });
                }
            })?;
            Ok(Came::Fits)
        });
        match came {
            Ok(Came::NoLeg) => return false,
            Ok(Came::Fits) => self.changed(hash),
            Ok(Came::Unfit) => self.manager.fail_htlc_backwards(&PaymentHash(hash.0)),
            Ok(Came::Claim(secret)) => {
                self.manager.claim_funds(PaymentPreimage(*secret.expose()));
            }
            // A disk that refuses ends the node before anybody is told.
            Ok(Came::Known) | Err(_) => {}
        }
        true
    }

    /// The leg that this node pays has ended. Returns whether there is such a leg.
    pub(super) fn leg_ended(&self, hash: LockHash, outcome: Outgoing) -> bool {
        let known = lock(&self.legs).get(hash).and_then(|leg| leg.outgoing.clone());
        match known {
            None => return false,
            Some(Outgoing::Asked) => {
                let change = |leg: &mut Leg| leg.outgoing = Some(outcome);
                if self.record(|legs| legs.change(hash, change)).is_ok() {
                    self.changed(hash);
                }
            }
            Some(Outgoing::Paid { .. } | Outgoing::Failed { .. }) => {}
        }
        true
    }

    /// LDK has the claimed amount for good.
    pub(super) fn leg_claimed(&self, hash: LockHash) {
        let claiming = lock(&self.legs).get(hash).is_some_and(|leg| {
            leg.incoming.as_ref().is_some_and(|leg| matches!(leg.state, Held::Claiming { .. }))
        });
        if claiming && self.record(|legs| legs.set(hash, Held::Claimed)).is_ok() {
            self.changed(hash);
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
