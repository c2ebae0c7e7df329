//! The leg that pays this node, as the two holding programs have it.
//!
//! One of them holds the HTLC, the other one would take it over. So what either says counts, and
//! both must hear every decision.

use super::{ClnNode, hex, port_error, unhex};
use crate::watch::Watched;
use debal_cln::payments::{HeldState, Holder, Leg};
use debal_htlc::{Error, Hold, Incoming, Result};
use debal_protocol::htlc::{FoundLegs, Height, OpenHtlc, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Msat, Secret};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Pause before a program that did not answer is asked again.
const PAUSE: Duration = Duration::from_secs(1);

impl ClnNode {
    pub(super) async fn prepare(&self, hold: &Hold) -> Result<PaymentSecret> {
        self.check_holders().await?;
        self.channel(hold.channel).await?;
        let mut proposed = [0; 32];
        getrandom::fill(&mut proposed).map_err(|error| Error::Refused(error.to_string()))?;
        let leg = Leg {
            payment_hash: hold.hash.to_string(),
            channel_id: hold.channel.0,
            amount_msat: hold.amount_msat.0,
            expiry: hold.expiry.0,
        };
        let secret = self.calls.hold(&leg, &hex(&proposed)).await.map_err(port_error)?;
        let secret = secret.and_then(|secret| unhex(&secret)).ok_or(Error::HashUsed(hold.hash))?;
        Ok(PaymentSecret::new(secret))
    }

    pub(super) async fn read_incoming(&self, hash: LockHash) -> Result<Incoming> {
        let name = hash.to_string();
        let [first, second] = Holder::BOTH.map(|holder| self.calls.held(holder, &name));
        let (first, second) = tokio::join!(first, second);
        Ok(both(first.map_err(port_error)?, second.map_err(port_error)?))
    }

    /// Legs that the holding programs hold, whoever asked for them. What this node pays is found by
    /// the same hash.
    pub(super) async fn found(&self) -> Result<Vec<FoundLegs>> {
        let mut hashes = BTreeSet::new();
        for holder in Holder::BOTH {
            // No change has this number: all legs are named.
            let (_, named) = self.calls.changes(holder, u64::MAX).await.map_err(port_error)?;
            hashes.extend(named.iter().filter_map(|hash| hash.parse::<LockHash>().ok()));
        }
        let mut found = Vec::new();
        for hash in hashes {
            if let Incoming::Held { channel, amount_msat, expiry } =
                self.read_incoming(hash).await?
            {
                let incoming = Some(OpenHtlc { channel, amount_msat, expiry });
                found.push(FoundLegs { hash, cycle: None, incoming, held: true, outgoing: None });
            }
        }
        Ok(found)
    }

    pub(super) async fn resolve(&self, secret: &Secret) -> Result<()> {
        let hash = secret.lock_hash();
        match self.read_incoming(hash).await? {
            Incoming::GivenBack => return Err(Error::GivenBack(hash)),
            Incoming::Unknown | Incoming::Waiting => return Err(Error::NotHeld(hash)),
            // Claimed: perhaps only one of them heard it.
            Incoming::Held { .. } | Incoming::Claimed => {}
        }
        let preimage = hex(secret.expose());
        let [first, second] = Holder::BOTH.map(|holder| self.calls.claim(holder, &preimage));
        let (first, second) = tokio::join!(first, second);
        if first.map_err(port_error)? && second.map_err(port_error)? {
            self.watches.tell(hash);
            return Ok(());
        }
        Err(Error::GivenBack(hash))
    }

    pub(super) async fn refuse(&self, hash: LockHash) -> Result<()> {
        let name = hash.to_string();
        let [first, second] = Holder::BOTH.map(|holder| self.calls.give_back(holder, &name));
        let (first, second) = tokio::join!(first, second);
        if first.map_err(port_error)? && second.map_err(port_error)? {
            self.watches.tell(hash);
            return Ok(());
        }
        Err(Error::Claimed(hash))
    }

    /// Hears from both programs what changed, for as long as this node is in use.
    pub(super) fn follow_holders(&self) {
        for (number, holder) in [1, 2].into_iter().zip(Holder::BOTH) {
            let calls = Arc::clone(&self.calls);
            self.watches.start(Watched::Holder(number), |changed| async move {
                let mut newest = 0;
                loop {
                    match calls.changes(holder, newest).await {
                        Ok((now, hashes)) => {
                            newest = now;
                            for hash in hashes.iter().filter_map(|hash| hash.parse().ok()) {
                                // Nobody may be listening.
                                let _ = changed.send(hash);
                            }
                        }
                        Err(_) => tokio::time::sleep(PAUSE).await,
                    }
                }
            });
        }
    }
}

/// What both programs say together.
fn both(first: HeldState, second: HeldState) -> Incoming {
    let says = |wanted| first == wanted || second == wanted;
    if says(HeldState::Claimed) {
        return Incoming::Claimed;
    }
    if let (HeldState::Held(held), _) | (_, HeldState::Held(held)) = (first, second) {
        return Incoming::Held {
            channel: ChannelId(held.channel_id),
            amount_msat: Msat(held.amount_msat),
            expiry: Height(held.expiry),
        };
    }
    if says(HeldState::GivenBack) {
        return Incoming::GivenBack;
    }
    if says(HeldState::Waiting) { Incoming::Waiting } else { Incoming::Unknown }
}
