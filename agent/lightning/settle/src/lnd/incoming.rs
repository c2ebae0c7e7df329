//! The leg that pays this node: an invoice that lnd holds.
//!
//! The payer can add HTLCs to the invoice, close its channel or make it too large to read. None of
//! that may cancel it or keep it from being settled.

use super::{LndNode, port_error, wire};
use crate::terms::Terms;
use crate::watch::Watched;
use debal_htlc::{AcceptedHtlc, Error, ExpectedHtlc, HashOwner, Hold, Incoming, Result};
use debal_lnd::payments::{HoldInvoice, InvoiceDetails, InvoiceState, Preimage};
use debal_protocol::htlc::{Height, LegSide, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Msat, Secret};
use futures::StreamExt as _;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The least that every version of lnd takes; how long a leg must last is checked against its
/// terms, because blocks may come between the invoice and the payment.
const CLTV_EXPIRY: u32 = 24;
/// lnd forgets an invoice that nobody pays after a day. The core gives up long before.
const EXPIRY_S: u32 = 86_400;
/// Pause before a lost stream is opened again.
const PAUSE: Duration = Duration::from_secs(1);

/// Settled hashes remembered; far more than the legs and swaps that can be open at once.
const SETTLED_KEPT: usize = 4_096;

/// Hashes that this process has settled. Their invoices are not read again: once the preimage is
/// public, anybody can grow them past the read limit with keysends.
#[derive(Default)]
pub(super) struct Settled(Mutex<VecDeque<LockHash>>);

impl Settled {
    fn insert(&self, hash: LockHash) {
        let mut hashes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if hashes.len() >= SETTLED_KEPT {
            hashes.pop_front();
        }
        hashes.push_back(hash);
    }

    fn contains(&self, hash: LockHash) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&hash)
    }
}

/// The invoice state in lnd for a payment hash.
pub(super) enum Lookup {
    Absent,
    /// An invoice without DEBAL's note.
    Foreign,
    /// An invoice above the read limit.
    Oversized,
    Ours(Terms, InvoiceDetails),
}

impl LndNode {
    pub(super) async fn lookup(&self, hash: LockHash) -> Result<Lookup> {
        match self.calls.lookup_invoice_details(wire(hash)).await {
            Ok(Some(details)) => Ok(match details.invoice.memo.parse() {
                Ok(terms) => Lookup::Ours(terms, details),
                Err(()) => Lookup::Foreign,
            }),
            Ok(None) => Ok(Lookup::Absent),
            Err(debal_lnd::Error::TooLarge { .. }) => Ok(Lookup::Oversized),
            Err(error) => Err(port_error(error)),
        }
    }

    pub(super) async fn invoice_owner(&self, hash: LockHash) -> Result<HashOwner> {
        Ok(match self.lookup(hash).await? {
            Lookup::Absent => HashOwner::Nobody,
            Lookup::Foreign | Lookup::Oversized => HashOwner::Foreign,
            Lookup::Ours(terms, _) => terms.cycle.map_or(HashOwner::Unlabelled, HashOwner::Leg),
        })
    }

    pub(super) async fn prepare(&self, hold: &Hold, mut terms: Terms) -> Result<PaymentSecret> {
        let hash = wire(hold.hash);
        let address = match self.lookup(hold.hash).await? {
            Lookup::Foreign | Lookup::Oversized => return Err(Error::HashUsed(hold.hash)),
            Lookup::Ours(known, InvoiceDetails { invoice, .. }) => {
                let same = known.same_leg(&terms)
                    && invoice.value_msat == hold.amount_msat.0
                    && matches!(invoice.state, InvoiceState::Open | InvoiceState::Accepted);
                same.then_some(invoice.payment_address).ok_or(Error::HashUsed(hold.hash))?
            }
            Lookup::Absent => {
                terms.alias = self.alias_of(hold.channel).await?;
                let invoice = HoldInvoice {
                    hash,
                    value_msat: hold.amount_msat.0,
                    cltv_expiry: CLTV_EXPIRY,
                    expiry_s: EXPIRY_S,
                    memo: terms.to_string(),
                };
                self.calls.add_hold_invoice(&invoice).await.map_err(port_error)?
            }
        };
        self.follow_incoming(hold.hash);
        Ok(PaymentSecret::new(*address.expose()))
    }

    fn follow_incoming(&self, hash: LockHash) {
        let calls = Arc::clone(&self.calls);
        self.watches.start(Watched::Leg(hash, LegSide::Incoming), |changed| async move {
            loop {
                if let Ok(mut updates) = calls.subscribe_invoice(wire(hash)).await {
                    while let Some(update) = updates.next().await {
                        // Nobody may be listening.
                        let _ = changed.send(hash);
                        match update.map(|invoice| invoice.state) {
                            Ok(InvoiceState::Settled | InvoiceState::Cancelled)
                            | Err(debal_lnd::Error::TooLarge { .. }) => return,
                            _ => {}
                        }
                    }
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
    }

    /// The id under which lnd records HTLCs of this open channel, if it is not the public one.
    async fn alias_of(&self, channel: ChannelId) -> Result<Option<ChannelId>> {
        let id = ChannelId(self.channel(channel).await?.channel.channel_id);
        Ok((id != channel).then_some(id))
    }

    pub(super) async fn read_incoming(&self, hash: LockHash) -> Result<Incoming> {
        if self.settled.contains(hash) {
            return Ok(Incoming::Claimed);
        }
        match self.lookup(hash).await? {
            Lookup::Absent | Lookup::Foreign => Ok(Incoming::Unknown),
            Lookup::Oversized => Err(Error::Refused("the invoice is too large to read".into())),
            Lookup::Ours(terms, details) => self.leg_state(hash, terms, &details).await,
        }
    }

    pub(super) async fn leg_state(
        &self,
        hash: LockHash,
        terms: Terms,
        InvoiceDetails { invoice, mpp, .. }: &InvoiceDetails,
    ) -> Result<Incoming> {
        let accepted = match invoice.state {
            InvoiceState::Settled => return Ok(Incoming::Claimed),
            InvoiceState::Cancelled => return Ok(Incoming::GivenBack),
            InvoiceState::Open => &[],
            InvoiceState::Accepted => invoice.htlcs.as_slice(),
        };
        self.follow_incoming(hash);
        let Terms { channel, expiry, mut alias, .. } = terms;
        if alias.is_none() && accepted.iter().any(|htlc| htlc.channel != channel.0) {
            // Notes of earlier releases name no alias.
            alias = match self.alias_of(channel).await {
                Err(Error::UnknownChannel(_)) => None,
                resolved => resolved?,
            };
        }
        let accepted = accepted.iter().map(|htlc| {
            let (channel, amount_msat) = (ChannelId(htlc.channel), Msat(htlc.amount_msat));
            AcceptedHtlc::new(channel, amount_msat, Height(htlc.expiry), *mpp)
        });
        let hold = Hold { hash, channel, amount_msat: Msat(invoice.value_msat), expiry };
        Ok(ExpectedHtlc::new(hold, alias).state(&accepted.collect::<Vec<_>>()))
    }

    pub(super) async fn settle(&self, secret: &Secret) -> Result<()> {
        let hash = secret.lock_hash();
        match self.calls.settle_invoice(&Preimage::new(*secret.expose())).await {
            Ok(()) => {
                self.settled.insert(hash);
                Ok(())
            }
            Err(error) if says(&error, "canceled") => Err(Error::GivenBack(hash)),
            Err(error) if says(&error, "still open") || is_absent(&error) => {
                Err(Error::NotHeld(hash))
            }
            Err(error) => Err(port_error(error)),
        }
    }

    pub(super) async fn cancel(&self, hash: LockHash) -> Result<()> {
        if self.settled.contains(hash) {
            return Err(Error::Claimed(hash));
        }
        // An oversized invoice may be anybody's. If it is ours, lnd cancels it before it expires.
        let Lookup::Ours(..) = self.lookup(hash).await? else { return Ok(()) };
        match self.calls.cancel_invoice(wire(hash)).await {
            Err(error) if says(&error, "already settled") => Err(Error::Claimed(hash)),
            Err(error) if is_absent(&error) => Ok(()),
            answer => answer.map_err(port_error),
        }
    }
}

/// lnd's invoice errors have no codes, only these texts.
fn says(error: &debal_lnd::Error, text: &str) -> bool {
    use debal_lnd::Error::{NotFound, Refused};
    matches!(error, Refused { reason, .. } | NotFound { reason } if reason.contains(text))
}

fn is_absent(error: &debal_lnd::Error) -> bool {
    says(error, "unable to locate") || says(error, "no existing invoices")
}
