//! Calls to the Lightning node for cycles. Each function turns the node's responses into an input
//! of the member, or into none if nothing is certain yet.

use super::rebate_channels::RebateChannels;
use super::refusals::{Call, Refusals};
use crate::clock;
use crate::group::cycles::policy::OwnChannel;
use debal_protocol::cycles::limits::{INVOICE_BYTES, INVOICE_EXPIRY_S};
use debal_protocol::cycles::{
    ChannelState, CycleId, Forward, HopFailure, Input, InvoiceTerms, NodeState, Outcome,
    PaymentHash, Statement, Task,
};
use debal_rebalance::engine;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::node::{Error, PaymentStatus, Result};
use debal_rebalance::rebates::{
    InvoiceState, MAX_CLTV_DELTA, PaymentState, PrivateChannel, RebateNode,
};
use debal_rebalance::search::graph::Edge;
use debal_types::{ChannelId, NodeKey};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A call to the node that takes longer than this counts as failed.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// After an invoice's expiry, a request to pay it can be on its way to the node for this long.
const REQUEST_LIFETIME_S: u64 = 120;
/// The number of routes over private channels that one attempt at a rebate tries.
const MAX_PRIVATE_ROUTES: usize = 4;
/// The maximum total CLTV delta of such a route. It leaves room for the invoice's own delta within
/// the limit of a week.
const MAX_ROUTE_CLTV_DELTA: u32 = MAX_CLTV_DELTA - 150;
/// The maximum number of nodes whose public channels are read to find such a route.
const MAX_ROUTE_NODES: usize = 64;
/// The outcome of a cycle that failed at an unknown hop. It tells the estimator nothing about other
/// channels.
pub(super) const UNKNOWN_FAILURE: Outcome =
    Outcome::RolledBack { hop: 0, failure: HopFailure::Other };

#[derive(Clone, Copy)]
pub(super) struct Lightning<'a> {
    pub(super) payer: &'a dyn Payer,
    pub(super) rebates: &'a dyn RebateNode,
    pub(super) rebate_channels: &'a RebateChannels,
    pub(super) refusals: &'a Refusals,
}

/// A creditor's statement (its bill for rebates) whose invoice the node has decoded.
pub(super) struct CheckedStatement {
    pub(super) input: Input,
    /// Our node's key, which breaks the tie if two members bill each other at once. Outside a
    /// group, the member does not know this key.
    pub(super) own_key: NodeKey,
}

impl Lightning<'_> {
    /// Runs a call to the node with [`READ_TIMEOUT`], and records whether the node refused it.
    async fn with_timeout<T>(self, call: Call, read: impl Future<Output = Result<T>>) -> Result<T> {
        let timed_out = |_| Err(Error::Refused("the node did not respond in time".to_owned()));
        self.refusals.watch(call, timeout(READ_TIMEOUT, read).await.unwrap_or_else(timed_out))
    }

    /// Reads the block height, the channels, and the forwards since `since_ms`.
    pub(super) async fn read(self, since_ms: u64) -> Result<NodeState> {
        self.with_timeout(Call::Read, async {
            let height = self.payer.info().await?.height;
            let channels = self.payer.channels().await?.into_iter().map(|own| {
                let id = ChannelId(own.id);
                let peer = own.peer;
                let mut channel = ChannelState::new(id, peer, own.capacity_sat, own.local_sat);
                channel.online = own.usable;
                channel.pending_sat = own.htlcs.iter().map(|htlc| htlc.sat).collect();
                channel
            });
            let forwards = self.rebates.forwards(since_ms / 1_000).await?.into_iter().map(|row| {
                let channels = [row.channel_in, row.channel_out].map(ChannelId);
                Forward::new(channels, [row.amount_in_msat, row.amount_out_msat], row.settled_ms)
            });
            Ok(NodeState::new(height, channels.collect(), forwards.collect()))
        })
        .await
    }

    /// Reads all our private channels. The graph's edge, with the forwarding policies, is added
    /// only to those whose peer is in `members`.
    pub(super) async fn private_channels(
        self,
        members: BTreeSet<NodeKey>,
    ) -> Result<Vec<OwnChannel>> {
        let channels = self.rebates.private_channels().await?;
        let is_with_member = |channel: &PrivateChannel| members.contains(&channel.peer);
        let edges = if channels.iter().any(is_with_member) {
            self.edges_of(&[]).await?
        } else {
            Vec::new()
        };

        let own = |channel: &PrivateChannel| {
            let edge =
                is_with_member(channel).then(|| edges.iter().find(|edge| edge.id == channel.id));
            OwnChannel::new(channel, edge.flatten())
        };
        Ok(channels.iter().map(own).collect())
    }

    /// Reads at least our own channels, and the public ones of `nodes`.
    async fn edges_of(self, nodes: &[NodeKey]) -> Result<Vec<Edge>> {
        match self.payer.edges(nodes, &[]).await {
            Ok(Some(edges)) => Ok(edges),
            _ => Ok(self.payer.graph().await?.edges),
        }
    }

    /// Has the node decode the invoice of a creditor's statement, and checks that its hash is
    /// unused.
    pub(super) async fn check(
        self,
        from: NodeKey,
        statement: Statement,
    ) -> Result<CheckedStatement> {
        self.with_timeout(Call::CheckInvoice, async {
            let read = self.rebates.decode_invoice(statement.invoice()).await?;
            let mut terms =
                InvoiceTerms::new(read.payee, read.hash, read.amount_msat, read.expires_s);
            terms.unused = self.rebates.is_unused(read.hash).await?;
            let own_key = self.payer.info().await?.key;
            Ok(CheckedStatement { input: Input::Statement(from, statement, terms), own_key })
        })
        .await
    }

    /// Runs one of the member's tasks. `first` is true if it has never run, even before a restart.
    pub(super) async fn run(self, task: &Task, first: bool) -> Result<Option<Input>> {
        match *task {
            Task::ResolveCycle(id, hash) => {
                self.with_timeout(Call::ResolveCycle, self.resolve(id, hash)).await.map(Some)
            }
            Task::CreateInvoice(member, msat) => {
                self.with_timeout(Call::CreateInvoice, self.invoice(member, msat)).await.map(Some)
            }
            Task::WatchInvoice(hash) => {
                let state = self.with_timeout(Call::WatchInvoice, self.rebates.invoice_state(hash));
                Ok(ended_invoice_input(hash, state.await?))
            }
            Task::CancelInvoice(hash) => {
                let state =
                    self.with_timeout(Call::CancelInvoice, self.rebates.cancel_invoice(hash));
                Ok(ended_invoice_input(hash, state.await?))
            }
            Task::PayInvoice { hash, ref invoice, max_fee_msat, expires_s } => {
                let expired =
                    clock::unix_ms() / 1_000 > expires_s.saturating_add(REQUEST_LIFETIME_S);
                let state = self.pay_rebate(hash, invoice, max_fee_msat, expired).await;
                match &state {
                    Ok(PaymentState::Succeeded { .. }) => self.refusals.succeeded(Call::PayRebate),
                    Ok(PaymentState::Failed { reason }) | Err(Error::Refused(reason)) => {
                        self.refusals.refused(Call::PayRebate, reason);
                    }
                    _ => {}
                }

                Ok(match state? {
                    PaymentState::Succeeded { fee_msat } => Some(Input::RebatePaid(hash, fee_msat)),
                    // After a lost response an earlier request may still succeed, until the invoice
                    // expires. Accepting another invoice before that could pay twice.
                    PaymentState::Failed { reason } if first || expired => {
                        tracing::info!(reason, "a rebate payment failed");
                        Some(Input::RebateFailed(hash))
                    }
                    PaymentState::Unknown if expired => Some(Input::RebateFailed(hash)),
                    _ => None,
                })
            }
        }
    }

    async fn pay_rebate(
        self,
        hash: PaymentHash,
        invoice: &str,
        max_fee_msat: u64,
        expired: bool,
    ) -> Result<PaymentState> {
        match self.rebates.payment_state(hash).await? {
            // A node never pays one invoice twice, so repeating the request is safe.
            PaymentState::Unknown | PaymentState::Failed { .. } if !expired => {
                match self.rebates.pay_invoice(invoice, max_fee_msat).await? {
                    failed @ PaymentState::Failed { .. } => {
                        Ok(self.pay_over_private(invoice, max_fee_msat).await?.unwrap_or(failed))
                    }
                    state => Ok(state),
                }
            }
            state => Ok(state),
        }
    }

    /// Pays a rebate over the members' private channels (U5). `None` if no such route carried it.
    async fn pay_over_private(
        self,
        invoice: &str,
        max_fee_msat: u64,
    ) -> Result<Option<PaymentState>> {
        let private = self.rebate_channels.graph(clock::unix_ms());
        if private.channels.is_empty() {
            return Ok(None);
        }

        let terms = self.rebates.decode_invoice(invoice).await?;
        let info = self.payer.info().await?;
        let ends = private.edges().flat_map(|edge| edge.ends).collect::<BTreeSet<NodeKey>>();
        let nodes: Vec<NodeKey> =
            [terms.payee].into_iter().chain(ends).take(MAX_ROUTE_NODES).collect();

        // Our own channels are taken from the node's graph, under the ids with which it sends.
        let mut edges = self.edges_of(&nodes).await?;
        edges.extend(private.edges().filter(|edge| !edge.ends.contains(&info.key)));
        for own in self.payer.channels().await? {
            // An HTLC that a pending splice does not cover would jam the channel, and not fail.
            let fee_msat = own.splice.map_or(0, |_| max_fee_msat);
            let total_msat = terms.amount_msat.saturating_add(fee_msat);
            if !own.usable || own.can_send_sat.saturating_mul(1_000) < total_msat {
                edges.retain(|edge| edge.id != own.id);
            }
        }

        for _ in 0..MAX_PRIVATE_ROUTES {
            let route = debal_rebalance::group::rebate_route(
                &edges,
                info.key,
                terms.payee,
                terms.amount_msat,
                max_fee_msat,
            );
            let Some(route) = route else { break };

            // A member can state any CLTV delta. If the total is too long, the channel with the
            // largest delta is dropped, so that it does not block the other routes.
            if route.first().is_some_and(|first| first.delta > MAX_ROUTE_CLTV_DELTA) {
                let deltas = route.iter().zip(route.iter().skip(1));
                let longest = deltas.max_by_key(|(into, out)| into.delta.saturating_sub(out.delta));
                edges.retain(|edge| Some(edge.id) != longest.map(|(_, out)| out.id));
                continue;
            }

            let mut hops = route.clone();
            private.resolve(&mut hops);

            let attempt = self.rebates.pay_over(invoice, &hops, info.height).await?;
            // Core Lightning records nothing of a payment whose first hop fails at once.
            let has_failed = matches!(attempt.state, PaymentState::Failed { .. })
                || (attempt.state == PaymentState::Unknown && attempt.failed_hop.is_some());
            if !has_failed {
                return Ok(Some(attempt.state));
            }
            let Some(failed) = route.get(attempt.failed_hop.unwrap_or(0)) else { break };
            edges.retain(|edge| edge.id != failed.id);
        }
        Ok(None)
    }

    /// Finds out how the payment of a cycle has ended, and tries to cancel it if it is still open.
    async fn resolve(self, id: CycleId, hash: PaymentHash) -> Result<Input> {
        let hash = engine::PaymentHash(hash);
        let mut status = self.payer.status(hash).await?;
        if status == PaymentStatus::Open {
            // Without its invoice the payment can only fail. A settled one is not affected.
            let _ = self.payer.cancel(hash).await;
            sleep(Duration::from_millis(500)).await;
            status = self.payer.status(hash).await?;
        }
        let outcome = match status {
            PaymentStatus::Paid => Outcome::Committed,
            PaymentStatus::Failed => UNKNOWN_FAILURE,
            PaymentStatus::Open => Outcome::Stuck,
        };
        Ok(Input::CycleEnded(id, outcome))
    }

    async fn invoice(self, member: NodeKey, msat: u64) -> Result<Input> {
        let mut preimage = [0; 32];
        getrandom::fill(&mut preimage).map_err(|error| Error::Refused(error.to_string()))?;
        let invoice = self
            .rebates
            .create_invoice(preimage, msat, crate::node::REBATE_MEMO, INVOICE_EXPIRY_S)
            .await?;
        if invoice.len() > INVOICE_BYTES {
            return Err(Error::Refused(format!("its invoice has over {INVOICE_BYTES} characters")));
        }
        Ok(Input::InvoiceCreated(member, Sha256::digest(preimage).into(), invoice))
    }
}

/// The member's input for an invoice that has ended; `None` while it is open. An unknown invoice
/// counts as cancelled, because nodes delete cancelled invoices. If a node has deleted a paid one,
/// the debtor disputes the next statement and does not pay again.
fn ended_invoice_input(hash: PaymentHash, state: InvoiceState) -> Option<Input> {
    match state {
        InvoiceState::Paid => Some(Input::InvoicePaid(hash)),
        InvoiceState::Cancelled | InvoiceState::Unknown => Some(Input::InvoiceCancelled(hash)),
        _ => None,
    }
}
