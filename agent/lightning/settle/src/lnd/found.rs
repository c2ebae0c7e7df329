//! Legs that lnd has open, found without a journal: the notes of held invoices and the labels of
//! payments tell them from everything else that passes.
//!
//! Nothing here may decide about a leg.

use super::incoming::Lookup;
use super::{LndNode, msat, port_error};
use debal_htlc::{Incoming, Result};
use debal_lnd::payments::{ChannelHtlc, PaymentHash, PaymentState};
use debal_protocol::htlc::{FoundLegs, Height, OpenHtlc};
use debal_protocol::{ChannelId, Digest, LockHash, Msat, TransferId};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;

/// Questions to lnd at a time: a busy node has thousands of HTLCs open.
const AT_ONCE: usize = 16;

/// The HTLCs under one hash, with the channel that carries each.
type Open = Vec<(ChannelId, ChannelHtlc)>;

impl LndNode {
    /// Every HTLC in lnd's channels is looked up under its hash: forwards and the owner's own
    /// payments have neither note nor label.
    pub(super) async fn found(&self) -> Result<Vec<FoundLegs>> {
        let channels = self.calls.list_channels().await.map_err(port_error)?;
        let mut open: BTreeMap<PaymentHash, Open> = BTreeMap::new();
        for channel in &channels {
            for htlc in &channel.htlcs {
                let id = ChannelId(channel.public_id());
                open.entry(htlc.hash).or_default().push((id, *htlc));
            }
        }
        let asked = open.into_iter().map(|(hash, htlcs)| self.legs_under(hash, htlcs));
        let found = stream::iter(asked).buffer_unordered(AT_ONCE);
        found.try_filter_map(|legs| async move { Ok(legs) }).try_collect().await
    }

    async fn legs_under(&self, wire: PaymentHash, htlcs: Open) -> Result<Option<FoundLegs>> {
        let hash = LockHash(wire.0);
        let (terms, details) = match self.lookup(hash).await? {
            Lookup::Ours(terms, details) => (Some(terms), Some(details)),
            _ => (None, None),
        };
        let pays = htlcs.iter().any(|(_, htlc)| !htlc.incoming);
        let payment = if pays { self.calls.payment(wire).await.map_err(port_error)? } else { None };
        // Anybody can route a payment through us under the hash of an old one of ours.
        let payment = payment
            .filter(|it| matches!(it.state, PaymentState::Initiated | PaymentState::InFlight));
        let label = payment.as_ref().and_then(|payment| payment.label);
        if terms.is_none() && label.is_none() {
            return Ok(None);
        }
        let noted = terms.and_then(|terms| terms.cycle);
        let cycle = noted.or_else(|| label.map(|label| TransferId(Digest(label))));
        let (mut incoming, mut held) = (None, false);
        if let Some((terms, details)) = terms.zip(details) {
            let (channel, amount_msat) = (terms.channel, Msat(details.invoice.value_msat));
            let mut expiry = terms.expiry;
            match self.leg_state(hash, terms, &details).await? {
                Incoming::Claimed => return Ok(None),
                Incoming::GivenBack if label.is_none() => return Ok(None),
                Incoming::Held { expiry: actual, .. } => (expiry, held) = (actual, true),
                _ => {}
            }
            incoming = Some(OpenHtlc { channel, amount_msat, expiry });
        }
        let outgoing = payment.and_then(|_| htlcs.iter().find(|(_, htlc)| !htlc.incoming));
        let outgoing = outgoing.map(|(channel, htlc)| OpenHtlc {
            channel: *channel,
            // lnd tells satoshi of what is in a channel; both legs of a party are nearly the same.
            amount_msat: msat(htlc.amount_sat),
            expiry: Height(htlc.expiry),
        });
        Ok(Some(FoundLegs { hash, cycle, incoming, held, outgoing }))
    }
}
