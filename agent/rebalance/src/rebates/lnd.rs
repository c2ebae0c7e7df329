//! Issues and pays rebate invoices on lnd, and reads the forwards and channels that they concern.

use super::{
    DecodedInvoice, Forward, InvoiceState, MAX_CLTV_DELTA, PaymentState, PrivateChannel, RETRY_S,
    RebateNode, RouteAttempt, check_invoice_text, complete_route,
};
use crate::engine::lnd::own_ids;
use crate::engine::node::{Error, Result};
use crate::search::graph::Hop;
use async_trait::async_trait;
use debal_lightning::lnd::payments::rebates::Rebates;
use debal_lightning::lnd::payments::{self as lnd, Payment, PaymentHash, Preimage};
use debal_types::NodeKey;
use futures::StreamExt as _;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long to wait for a payment's result before reporting it as pending.
const PAYMENT_TIMEOUT: Duration = Duration::from_secs(RETRY_S as u64 + 5);

/// Issues and pays rebate invoices on an lnd node.
#[derive(Debug)]
pub struct LndRebates {
    lnd: Rebates,
}

impl LndRebates {
    /// Wraps a client whose macaroon permits paying invoices.
    #[must_use]
    pub const fn new(lnd: Rebates) -> Self {
        Self { lnd }
    }

    /// Starts a payment and waits for its result.
    async fn send(&self, invoice: &str, max_fee_msat: u64) -> Result<PaymentState> {
        let mut updates = self.lnd.send(invoice, max_fee_msat, MAX_CLTV_DELTA, RETRY_S).await?;
        while let Some(payment) = updates.next().await {
            match state(&payment?) {
                PaymentState::Pending => {}
                ended => return Ok(ended),
            }
        }
        Err(Error::Lost("lnd closed the stream before the payment completed".to_owned()))
    }
}

fn state(payment: &Payment) -> PaymentState {
    match &payment.state {
        lnd::PaymentState::Initiated | lnd::PaymentState::InFlight => PaymentState::Pending,
        lnd::PaymentState::Paid { .. } => PaymentState::Succeeded { fee_msat: payment.fee_msat },
        lnd::PaymentState::Failed(failure) => PaymentState::Failed { reason: failure.code.clone() },
    }
}

#[async_trait]
impl RebateNode for LndRebates {
    async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>> {
        // lnd's forwarding history uses a zero-conf channel's alias, so map aliases to public ids.
        let mut public_ids = BTreeMap::new();
        for (open, aliases) in self.lnd.channels().await? {
            let ids = own_ids(&open, &aliases).into_iter();
            public_ids.extend(ids.map(|id| (id, open.public_id())));
        }
        let id = |id: u64| public_ids.get(&id).copied().unwrap_or(id);
        let read = |forward: debal_lightning::lnd::Forward| {
            Forward::new(
                (id(forward.channel_in), forward.amount_in_msat),
                (id(forward.channel_out), forward.amount_out_msat),
                forward.settled_ns / 1_000_000,
            )
        };
        Ok(self.lnd.forwards(since_s).await?.into_iter().map(read).collect())
    }

    async fn public_channels(&self) -> Result<BTreeSet<u64>> {
        let channels = self.lnd.channels().await?.into_iter();
        // Until a zero-conf channel is confirmed, its only id is one of its aliases.
        let is_confirmed = |open: &lnd::OpenChannel, aliases: &lnd::Aliases| {
            !aliases.local.contains(&open.public_id())
        };
        let public =
            channels.filter(|(open, aliases)| !open.channel.private && is_confirmed(open, aliases));
        Ok(public.map(|(open, _)| open.public_id()).collect())
    }

    async fn private_channels(&self) -> Result<Vec<PrivateChannel>> {
        let channels = self.lnd.channels().await?.into_iter();
        let read = |(open, aliases): (lnd::OpenChannel, lnd::Aliases)| PrivateChannel {
            id: open.public_id(),
            peer: open.channel.peer,
            outpoint: open.channel.point.to_string(),
            forward_id: aliases.local.iter().min().copied().unwrap_or(open.public_id()),
            max_forward_msat: u64::MAX,
        };
        Ok(channels.filter(|(open, _)| open.channel.private).map(read).collect())
    }

    async fn pay_over(&self, invoice: &str, hops: &[Hop], height: u32) -> Result<RouteAttempt> {
        let terms = self.decode_invoice(invoice).await?;
        let (secret, mut hops) = complete_route(invoice, &terms, hops)?;
        // lnd sends over a zero-conf channel by its alias.
        let channels = self.lnd.channels().await?;
        if let Some(first) = hops.first_mut()
            && let Some((open, _)) = channels.iter().find(|(open, _)| open.public_id() == first.id)
        {
            first.id = open.channel.channel_id;
        }

        let hop = |hop: &Hop| lnd::Hop {
            channel: hop.id,
            to: NodeKey(hop.to.0),
            amount_msat: hop.amount_msat,
            expiry: height.saturating_add(hop.delta),
        };
        let route =
            lnd::Route::new(hops.iter().map(hop).collect(), lnd::PaymentAddress::new(secret))?;

        let sent = self.lnd.send_to_route(PaymentHash(terms.hash), &route);
        let failed_hop = match tokio::time::timeout(PAYMENT_TIMEOUT, sent).await {
            Err(_timeout) => {
                return Ok(RouteAttempt { state: PaymentState::Pending, failed_hop: None });
            }
            Ok(Ok(lnd::Outcome::Failed(failure))) => usize::try_from(failure.at).ok(),
            Ok(outcome) => outcome.map(|_| None)?,
        };
        Ok(RouteAttempt { state: self.payment_state(terms.hash).await?, failed_hop })
    }

    async fn create_invoice(
        &self,
        preimage: [u8; 32],
        amount_msat: u64,
        description: &str,
        expiry_s: u32,
    ) -> Result<String> {
        let hash = PaymentHash(Sha256::digest(preimage).into());
        if let Some((_, text)) = self.lnd.invoice(hash).await? {
            return Ok(text);
        }
        let preimage = Preimage::new(preimage);
        Ok(self.lnd.add_invoice(&preimage, amount_msat, description, expiry_s).await?)
    }

    async fn invoice_state(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        Ok(match self.lnd.invoice(PaymentHash(hash)).await?.map(|(state, _)| state) {
            None => InvoiceState::Unknown,
            Some(lnd::InvoiceState::Open | lnd::InvoiceState::Accepted) => InvoiceState::Open,
            Some(lnd::InvoiceState::Settled) => InvoiceState::Paid,
            Some(lnd::InvoiceState::Cancelled) => InvoiceState::Cancelled,
        })
    }

    async fn cancel_invoice(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        match self.lnd.cancel_invoice(PaymentHash(hash)).await {
            Ok(()) => Ok(InvoiceState::Cancelled),
            // The failure matters only if the invoice is still open.
            Err(error) => match self.invoice_state(hash).await? {
                InvoiceState::Open => Err(error.into()),
                state => Ok(state),
            },
        }
    }

    async fn decode_invoice(&self, invoice: &str) -> Result<DecodedInvoice> {
        check_invoice_text(invoice)?;
        let terms = self.lnd.decode(invoice).await?;
        Ok(DecodedInvoice::new(terms.payee, terms.hash.0, terms.amount_msat, terms.expires_s))
    }

    async fn pay_invoice(&self, invoice: &str, max_fee_msat: u64) -> Result<PaymentState> {
        let hash = self.decode_invoice(invoice).await?.hash;
        match tokio::time::timeout(PAYMENT_TIMEOUT, self.send(invoice, max_fee_msat)).await {
            Ok(Ok(state)) => Ok(state),
            Err(_timeout) => Ok(PaymentState::Pending),
            Ok(Err(error)) => match self.payment_state(hash).await? {
                // A failure in lnd's payment records may be from an earlier attempt, so return this
                // attempt's error instead.
                PaymentState::Unknown | PaymentState::Failed { .. } => Err(error),
                state => Ok(state),
            },
        }
    }

    async fn payment_state(&self, hash: [u8; 32]) -> Result<PaymentState> {
        let payment = self.lnd.payment(PaymentHash(hash)).await?;
        Ok(payment.as_ref().map_or(PaymentState::Unknown, state))
    }
}
