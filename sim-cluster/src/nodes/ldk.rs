//! Implements [`Nodes`] for the embedded LDK nodes, through their control API.

use super::{
    Attempt, Balances, Hop, Htlc, Interceptor, Nodes, PAYMENT_TIMEOUT, PlannedHtlc, failed_payment,
    max_fee_msat, millis_since, pay_or_release, rss_bytes,
};
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::run::{ClusterAudit, LightningFigures, PaymentResult};
use async_trait::async_trait;
use debal_lightning::ldk::wire::routing::History;
use debal_lightning::ldk::{CallError, LdkNode, wire};
use debal_nodes::ldk::cluster::{LdkNetwork, NetworkAudit, NetworkError};
use debal_plan::topology::Graph;
use debal_types::NodeKey;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The longest time for which a node is offline to fail a hop.
const OFFLINE_MS: u64 = 20_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn failed_at(node: usize) -> impl Fn(CallError) -> ClusterError {
    move |error| failed(NetworkError::Node(node, error))
}

#[async_trait]
impl Nodes for LdkNetwork {
    fn keys(&self) -> Vec<NodeKey> {
        self.members.iter().map(|member| member.key).collect()
    }

    fn process_ids(&self) -> Vec<u32> {
        self.pids().collect()
    }

    fn agent_table(&self, node: usize) -> toml::Table {
        let place = &self.members[node].place;
        let address = place.control.to_string();
        let token = place.token().display().to_string();
        toml::toml! {
            ldk = address
            ldk_token = token
        }
    }

    fn pay(&self, payment: Payment) -> Option<BoxFuture<'static, PaymentResult>> {
        let node = |number: usize| self.members.get(number).map(|member| member.node.clone());
        Some(pay_over_ldk(node(payment.from)?, node(payment.to)?, payment).boxed())
    }

    fn reset_router(&self, node: usize) -> BoxFuture<'static, Result<(), ClusterError>> {
        let sender = self.members[node].node.clone();
        Box::pin(async move { sender.reset_scorer().await.map_err(failed_at(node)) })
    }

    fn pay_route(
        &self,
        payment: Payment,
        route: Vec<PlannedHtlc>,
    ) -> BoxFuture<'static, Result<Attempt, ClusterError>> {
        let hop = |(index, htlc): (usize, &PlannedHtlc)| {
            let next = route.get(index + 1);
            wire::Hop {
                channel: htlc.hop.channel,
                to: self.members[htlc.hop.to].key,
                fee_msat: next.map_or(0, |next| htlc.amount_msat - next.amount_msat),
                cltv: htlc.cltv_delta - next.map_or(0, |next| next.cltv_delta),
            }
        };
        let hops = route.iter().enumerate().map(hop).collect();
        let payer = self.members[payment.from].node.clone();
        let payee = self.members[payment.to].node.clone();

        Box::pin(async move {
            let invoice =
                payee.invoice(payment.amount_msat).await.map_err(failed_at(payment.to))?;
            let paid = payer.pay_route(invoice, hops).await.map_err(failed_at(payment.from))?;
            Ok(if paid.succeeded {
                Attempt::Settled { fee_msat: paid.fee_msat }
            } else {
                Attempt::Failed
            })
        })
    }

    async fn mine_block(&self) -> Result<(), ClusterError> {
        self.mine(1).await.map(drop).map_err(failed)
    }

    async fn balances(&self) -> Result<Balances, ClusterError> {
        let mut balances = Balances::default();
        for (node, member) in self.members.iter().enumerate() {
            for fields in member.node.list().await.map_err(failed_at(node))? {
                balances.set(node, fields.channel, fields.local_msat.0);
            }
        }
        Ok(balances)
    }

    async fn histories(&self, members: &[usize]) -> Result<Vec<History>, ClusterError> {
        let mut histories = Vec::new();
        for &node in members {
            histories.push(self.members[node].node.history().await.map_err(failed_at(node))?);
        }
        Ok(histories)
    }

    fn keeps_failed_payments(&self) -> bool {
        true
    }

    async fn intercept<'a>(&'a self) -> Result<Box<dyn Interceptor + 'a>, ClusterError> {
        let interceptor = SenderInterceptor { network: self, senders: BTreeMap::new() };
        let enabled = true;
        interceptor.set_enabled(enabled).await?;
        Ok(Box::new(interceptor))
    }

    async fn audit_within(
        &self,
        graph: &Graph,
        limit: Duration,
    ) -> Result<(ClusterAudit, LightningFigures), ClusterError> {
        let audit = self.settle(limit).await.map_err(failed)?;
        let figures = LightningFigures {
            fees_msat: audit.fees_msat,
            chain_fees_sat: audit.chain_fees_sat,
            forced_closes: audit.forced,
            rss_bytes: self.pids().filter_map(rss_bytes).collect(),
            ..LightningFigures::default()
        };
        Ok((audit_of_ldk(&audit, graph), figures))
    }

    fn check_processes(&self) -> Result<(), ClusterError> {
        self.check_alive().map_err(failed)
    }
}

/// Holds payments at their senders, because LDK cannot intercept a forward over a public channel.
/// To fail a hop, it takes the receiver of that hop offline.
struct SenderInterceptor<'a> {
    network: &'a LdkNetwork,
    /// The node at which each payment waits.
    senders: BTreeMap<Htlc, usize>,
}

impl SenderInterceptor<'_> {
    fn node(&self, number: usize) -> &LdkNode {
        &self.network.members[number].node
    }

    async fn set_enabled(&self, enabled: bool) -> Result<(), ClusterError> {
        for (node, member) in self.network.members.iter().enumerate() {
            member.node.intercept(enabled).await.map_err(failed_at(node))?;
        }
        Ok(())
    }

    async fn is_usable(&self, hop: Hop) -> Result<bool, ClusterError> {
        let channels = self.node(hop.from).list().await.map_err(failed_at(hop.from))?;
        Ok(channels.iter().any(|fields| fields.channel == hop.channel && fields.usable))
    }
}

#[async_trait]
impl Interceptor for SenderInterceptor<'_> {
    async fn poll(&mut self) -> Result<Vec<Htlc>, ClusterError> {
        for (node, member) in self.network.members.iter().enumerate() {
            for first in member.node.intercepted().await.map_err(failed_at(node))? {
                let htlc = Htlc { channel: first.channel, amount_msat: first.amount_msat };
                self.senders.insert(htlc, node);
            }
        }
        Ok(self.senders.keys().copied().collect())
    }

    async fn resume(&mut self, htlc: Htlc) -> Result<(), ClusterError> {
        let Some(sender) = self.senders.remove(&htlc) else { return Ok(()) };
        self.node(sender).resume(htlc.amount_msat).await.map_err(failed_at(sender))
    }

    async fn fail_at(&mut self, htlc: Htlc, hop: Hop) -> Result<(), ClusterError> {
        let deadline = Instant::now() + Duration::from_millis(OFFLINE_MS);
        self.node(hop.to).disconnect(OFFLINE_MS).await.map_err(failed_at(hop.to))?;
        while self.is_usable(hop).await? && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        self.resume(htlc).await?;

        // The payment is intercepted a second time when its failure returns to the sender. Keep it
        // there until the hop's receiver is online again, so that the next plan can use that node.
        while !self.poll().await?.contains(&htlc) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }

        // An outage of zero length replaces the current one, and so ends it.
        self.node(hop.to).disconnect(0).await.map_err(failed_at(hop.to))?;
        self.network.ready(hop.to).await.map_err(failed)?;
        self.resume(htlc).await
    }

    async fn close(&mut self) -> Result<(), ClusterError> {
        let enabled = false;
        self.set_enabled(enabled).await
    }
}

/// Converts the network's audit to the form that both backends share.
pub(crate) fn audit_of_ldk(audit: &NetworkAudit, graph: &Graph) -> ClusterAudit {
    let channels = u64::try_from(graph.channels.len()).unwrap_or(u64::MAX);
    ClusterAudit {
        lost_msat: audit.lost_msat,
        open_locks: audit.open_htlcs,
        invariants_checked: audit.checked,
        violations: audit.violations.clone(),
        channels_equal: if audit.is_clean() { channels } else { 0 },
    }
}

/// Creates an invoice on the recipient's node, and pays it from the payer's.
pub(crate) async fn pay_over_ldk(
    payer: LdkNode,
    payee: LdkNode,
    payment: Payment,
) -> PaymentResult {
    let started = Instant::now();
    let paid = match payee.invoice(payment.amount_msat).await {
        Ok(invoice) => {
            let hash = invoice.hash;
            let release = || async {
                if payer.is_abandoned(hash).await == Ok(true) {
                    drop(payee.cancel_invoice(hash).await);
                }
            };
            pay_or_release(payer.pay(invoice, PAYMENT_TIMEOUT, max_fee_msat(&payment)), release)
                .await
        }
        Err(error) => Err(error),
    };

    match paid {
        Ok(paid) => PaymentResult {
            payment,
            succeeded: paid.succeeded,
            reason: paid.reason,
            fee_msat: paid.fee_msat,
            hops: paid.hops,
            failed_attempts: paid.attempts.saturating_sub(paid.parts),
            chance_ppm: paid.chance_ppm,
            duration_ms: millis_since(started),
        },
        Err(error) => failed_payment(payment, error.to_string(), started),
    }
}
