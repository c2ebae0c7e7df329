//! Implements [`Nodes`] for real lnd nodes, mostly through their REST interfaces.

use super::{
    Attempt, Balances, Hop, Htlc, Interceptor, Nodes, PAYMENT_TIMEOUT, PlannedHtlc, failed_payment,
    max_fee_msat, millis_since, pay_or_release, rss_bytes,
};
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::group::Links;
use crate::launch::lightning::base_fee_msat;
use crate::run::{ClusterAudit, LightningFigures, PaymentResult, RunPlan};
use async_trait::async_trait;
use debal_lightning::ldk::wire::routing::{History, RouteHtlc};
use debal_lightning::lnd::payments::{self, Outcome, PaymentAddress, PaymentHash, Payments, Route};
use debal_lightning::lnd::{Config, LndConfig, Prefer};
use debal_nodes::lnd::{
    ForwardInterceptor, InterceptedForward, LndAudit, LndNetwork, LndProcesses, NewChannel, Rest,
    commitment_msat, list, number, programs, text,
};
use debal_plan::topology::{Channel, Graph, Policy};
use debal_types::{ChannelId, NodeKey};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The network's name, for lnd and for agents.
pub(crate) const NETWORK: &str = "regtest";
/// The memo of the invoices by which agents bill each other.
const REBATE_MEMO: &str = "DEBAL rebates";
/// Options of lnd that suit a cluster's short epochs: peers reconnect, and senders forget failures,
/// within seconds.
const OPTIONS: [&str; 2] = ["--maxbackoff=4s", "--routerrpc.apriori.penaltyhalflife=30s"];

/// Starts the nodes of a group, and opens their channels. The `linked` nodes carry their agents'
/// messages. They reach each other only through proxies, because a direct connection would carry
/// those messages across a partition.
pub(crate) async fn start(
    plan: &RunPlan,
    linked: &[usize],
    directory: &Path,
) -> Result<(LndNetwork, Graph, Links), ClusterError> {
    let programs = programs().map_err(|error| ClusterError::Usage(error.0))?;
    let mut graph = plan.graph.clone();
    let aliases = graph.nodes.iter().map(|node| node.alias.clone()).collect();
    let mut network =
        LndNetwork::start_named(&programs, directory, aliases, &OPTIONS).await.map_err(failed)?;

    let peer_port = |node: &usize| {
        let [_, _, peer_port] = network.ground(|ground| ground.node_ports(*node));
        peer_port
    };
    let links = Links::between_nodes(&linked.iter().map(peer_port).collect::<Vec<_>>()).await?;
    let peers = graph.neighbours(|_| true);
    for (position, &node) in linked.iter().enumerate() {
        let proxy = links.address(position)?.to_string();
        for &peer in linked[..position].iter().filter(|peer| peers[node].contains(peer)) {
            network.keep_connected(peer, node, &proxy).await.map_err(failed)?;
        }
    }

    let channels = graph.channels.iter().zip(&plan.first_msat);
    let channels: Vec<_> = channels.map(|(channel, msat)| new_channel(channel, *msat)).collect();
    let opened = network.open(&channels).await.map_err(failed)?;
    for (channel, opened) in graph.channels.iter_mut().zip(opened) {
        channel.id = ChannelId(opened.id);
    }
    Ok((network, graph, links))
}

#[async_trait]
impl Nodes for LndNetwork {
    fn keys(&self) -> Vec<NodeKey> {
        self.members.iter().filter_map(|member| member.key.parse().ok()).collect()
    }

    fn process_ids(&self) -> Vec<u32> {
        self.ground(|ground| ground.pids().collect())
    }

    fn agent_table(&self, node: usize) -> toml::Table {
        let (directory, grpc) = place(self, node);
        let macaroon = macaroon(&directory).display().to_string();
        let directory = directory.display().to_string();
        toml::toml! {
            grpc = grpc
            lnddir = directory
            macaroon_path = macaroon
            network = NETWORK
        }
    }

    fn pay(&self, payment: Payment) -> Option<BoxFuture<'static, PaymentResult>> {
        let node = |number: usize| self.members.get(number).map(|member| member.rest.clone());
        Some(pay(node(payment.from)?, node(payment.to)?, payment).boxed())
    }

    fn reset_router(&self, node: usize) -> BoxFuture<'static, Result<(), ClusterError>> {
        let sender = self.members[node].rest.clone();
        Box::pin(async move {
            sender.post("/v2/router/mc/reset", &json!({})).await.map(drop).map_err(failed)
        })
    }

    fn pay_route(
        &self,
        payment: Payment,
        route: Vec<PlannedHtlc>,
    ) -> BoxFuture<'static, Result<Attempt, ClusterError>> {
        let config = grpc_config(self, payment.from);
        let payee = self.members[payment.to].rest.clone();
        let keys = self.keys();

        Box::pin(async move {
            let payer = Payments::new(config?).map_err(failed)?;
            let invoice = payee.invoice(payment.amount_msat).await.map_err(failed)?;
            let height = payer.get_info().await.map_err(failed)?.block_height;

            let hops = route.iter().map(|htlc| payments::Hop {
                channel: htlc.hop.channel.0,
                to: NodeKey(keys[htlc.hop.to].0),
                amount_msat: htlc.amount_msat,
                expiry: height + htlc.cltv_delta,
            });
            let address = PaymentAddress::new(invoice.address);
            let route = Route::new(hops.collect(), address).map_err(failed)?;

            match payer.send_to_route(PaymentHash(invoice.hash), &route).await.map_err(failed)? {
                Outcome::Paid { .. } => Ok(Attempt::Settled { fee_msat: route.fee_msat() }),
                Outcome::Failed(_) | Outcome::Known => Ok(Attempt::Failed),
            }
        })
    }

    async fn mine_block(&self) -> Result<(), ClusterError> {
        self.mine(1).await.map_err(failed)
    }

    /// Computes each balance as the capacity less the peer's part, which stays the same while an
    /// intercepted payment waits. Adding a node's own balance and its HTLCs in flight would not be
    /// exact, because lnd rounds each to sat.
    async fn balances(&self) -> Result<Balances, ClusterError> {
        let mut balances = Balances::default();
        for peer in &self.members {
            let listed = peer.rest.get("/v1/channels").await.map_err(failed)?;
            for channel in list(&listed, "channels") {
                let key = text(channel, "remote_pubkey");
                let Some(node) = self.members.iter().position(|member| member.key == key) else {
                    continue;
                };
                let sent = list(channel, "pending_htlcs").filter(|htlc| htlc["incoming"] != true);
                let sent_sat: u64 = sent.map(|htlc| number(htlc, "amount")).sum();
                let peer_msat = (number(channel, "local_balance") + sent_sat) * 1_000
                    + commitment_msat(channel);
                let msat = (number(channel, "capacity") * 1_000).saturating_sub(peer_msat);
                balances.set(node, ChannelId(number(channel, "chan_id")), msat);
            }
        }
        Ok(balances)
    }

    async fn histories(&self, members: &[usize]) -> Result<Vec<History>, ClusterError> {
        let mut histories = vec![History::default(); members.len()];
        let mut rebate_invoices = BTreeSet::new();

        // Only the payee knows an invoice's memo, so the rebates are identified there first.
        for (&node, history) in members.iter().zip(&mut histories) {
            let listed = self.members[node].rest.get("/v1/invoices?num_max_invoices=1000000").await;
            for invoice in list(&listed.map_err(failed)?, "invoices") {
                if text(invoice, "memo") == REBATE_MEMO && text(invoice, "state") == "SETTLED" {
                    history.invoices_received_msat += number(invoice, "amt_paid_msat");
                    rebate_invoices.insert(text(invoice, "payment_request").to_owned());
                }
            }
        }

        for (&node, history) in members.iter().zip(&mut histories) {
            let member = &self.members[node];
            let listed =
                member.rest.get("/v1/payments?include_incomplete=true&max_payments=1000000").await;
            for payment in list(&listed.map_err(failed)?, "payments") {
                if rebate_invoices.contains(text(payment, "payment_request")) {
                    history.invoices_paid_msat += number(payment, "value_msat");
                    history.invoice_fees_msat += number(payment, "fee_msat");
                }
                for attempt in list(payment, "htlcs") {
                    match (text(attempt, "status"), circular_route(attempt, &member.key)) {
                        ("SUCCEEDED", Some(route)) => history.succeeded.push(route),
                        ("IN_FLIGHT", Some(route)) => history.pending.push(route),
                        _ => {}
                    }
                }
            }
        }
        Ok(histories)
    }

    /// The agents delete their failed payments from lnd.
    fn keeps_failed_payments(&self) -> bool {
        false
    }

    async fn intercept<'a>(&'a self) -> Result<Box<dyn Interceptor + 'a>, ClusterError> {
        let mut streams = Vec::new();
        for member in &self.members {
            streams.push(ForwardInterceptor::open(&member.rest).await.map_err(failed)?);
        }
        Ok(Box::new(NetworkInterceptor { streams, held: Vec::new(), target: None }))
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
            rss_bytes: self.process_ids().into_iter().filter_map(rss_bytes).collect(),
            ..LightningFigures::default()
        };
        Ok((audit_of_lnd(audit, graph), figures))
    }

    fn check_processes(&self) -> Result<(), ClusterError> {
        self.ground(LndProcesses::check_alive).map_err(failed)
    }
}

/// The HTLCs of an attempt that returns to its sender, without their expiries.
fn circular_route(attempt: &Value, sender: &str) -> Option<Vec<RouteHtlc>> {
    let hops = || list(&attempt["route"], "hops");
    hops().last().filter(|last| text(last, "pub_key") == sender)?;

    // lnd lists the amount that each hop's receiver forwards, which is that of the next HTLC.
    let mut amount_msat = number(&attempt["route"], "total_amt_msat");
    let htlc = |hop: &Value| {
        Some(RouteHtlc {
            channel: ChannelId(number(hop, "chan_id")),
            to: text(hop, "pub_key").parse().ok()?,
            amount_msat: std::mem::replace(&mut amount_msat, number(hop, "amt_to_forward_msat")),
            cltv_delta: 0,
        })
    };
    hops().map(htlc).collect()
}

/// Holds the forwards of all nodes.
struct NetworkInterceptor {
    streams: Vec<ForwardInterceptor>,
    held: Vec<HeldForward>,
    target: Option<Target>,
}

struct HeldForward {
    node: usize,
    forward: InterceptedForward,
}

/// The payment to fail, and the node that fails it.
struct Target {
    hash: String,
    node: usize,
}

impl HeldForward {
    const fn htlc(&self) -> Htlc {
        Htlc { channel: ChannelId(self.forward.channel), amount_msat: self.forward.amount_msat }
    }
}

#[async_trait]
impl Interceptor for NetworkInterceptor {
    async fn poll(&mut self) -> Result<Vec<Htlc>, ClusterError> {
        for (node, stream) in self.streams.iter_mut().enumerate() {
            while let Some(forward) = stream.try_next().await.map_err(failed)? {
                self.held.push(HeldForward { node, forward });
            }
        }

        if let Some(target) = &self.target {
            for held in self.held.extract_if(.., |held| held.forward.hash == target.hash) {
                let stream = &mut self.streams[held.node];
                match held.node == target.node {
                    true => stream.fail(&held.forward).await.map_err(failed)?,
                    false => stream.resume(&held.forward).await.map_err(failed)?,
                }
            }
        }
        Ok(self.held.iter().map(HeldForward::htlc).collect())
    }

    async fn resume(&mut self, htlc: Htlc) -> Result<(), ClusterError> {
        for held in self.held.extract_if(.., |held| held.htlc() == htlc) {
            self.streams[held.node].resume(&held.forward).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn fail_at(&mut self, htlc: Htlc, hop: Hop) -> Result<(), ClusterError> {
        let held = self.held.iter().find(|held| held.htlc() == htlc);
        self.target = held.map(|held| Target { hash: held.forward.hash.clone(), node: hop.from });
        Ok(())
    }

    async fn close(&mut self) -> Result<(), ClusterError> {
        self.held.clear();
        self.streams.clear();
        Ok(())
    }
}

/// A node's directory and the address of its gRPC.
pub(crate) fn place(network: &LndNetwork, number: usize) -> (PathBuf, String) {
    network.ground(|ground| {
        let grpc = format!("127.0.0.1:{}", ground.node_ports(number)[0]);
        (ground.node_directory(number), grpc)
    })
}

/// The settings with which a client reaches a node's gRPC.
pub(crate) fn grpc_config(network: &LndNetwork, number: usize) -> Result<Config, ClusterError> {
    let (directory, grpc) = place(network, number);
    let access = LndConfig {
        macaroon: Some(macaroon(&directory)),
        directory: Some(directory),
        network: NETWORK.to_owned(),
        grpc: Some(grpc),
        ..LndConfig::default()
    };
    access.config(Prefer::Grpc).map_err(failed)
}

/// The path of a node's admin macaroon. It is always given explicitly, or else a `debal.macaroon`
/// of the user's in the working directory would be used.
pub(crate) fn macaroon(directory: &Path) -> PathBuf {
    directory.join("data/chain/bitcoin").join(NETWORK).join("admin.macaroon")
}

pub(crate) fn new_channel(channel: &Channel, first_msat: u64) -> NewChannel {
    let Channel { ends, capacity_sat, policies, .. } = channel;
    let policy = |policy: &Policy| debal_nodes::lnd::Policy {
        base_msat: base_fee_msat(policy),
        ppm: policy.ppm,
        cltv: policy.cltv,
    };
    NewChannel {
        ends: *ends,
        capacity_sat: *capacity_sat,
        first_sat: first_msat / 1_000,
        policies: [policy(&policies[0]), policy(&policies[1])],
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::Failed(format!("lnd: {error}"))
}

fn audit_of_lnd(audit: LndAudit, graph: &Graph) -> ClusterAudit {
    let channels = u64::try_from(graph.channels.len()).unwrap_or(u64::MAX);
    ClusterAudit {
        lost_msat: audit.lost_msat,
        open_locks: audit.open_htlcs,
        invariants_checked: audit.checked,
        channels_equal: if audit.is_clean() { channels } else { 0 },
        violations: audit.violations,
    }
}

/// Whether lnd has given up the payment of this invoice. Such a payment has a failure reason while
/// its parts are still in flight. Only the latest payments are searched.
async fn is_abandoned(payer: &Rest, request: &str) -> bool {
    let latest = "/v1/payments?include_incomplete=true&reversed=true&max_payments=16";
    payer.get(latest).await.is_ok_and(|listed| {
        list(&listed, "payments").any(|payment| {
            text(payment, "payment_request") == request
                && !matches!(text(payment, "failure_reason"), "" | "FAILURE_REASON_NONE")
        })
    })
}

/// Creates an invoice on the recipient's node, and pays it from the payer's.
async fn pay(payer: Rest, payee: Rest, payment: Payment) -> PaymentResult {
    let started = Instant::now();
    let paid = match payee.invoice(payment.amount_msat).await {
        Ok(invoice) => {
            let release = || async {
                if started.elapsed() > PAYMENT_TIMEOUT
                    || is_abandoned(&payer, &invoice.request).await
                {
                    // If lnd refuses, the payment has just arrived, and the payer reports that.
                    drop(payee.withdraw(&invoice).await);
                }
            };
            let paying = payer.pay(&invoice.request, PAYMENT_TIMEOUT, max_fee_msat(&payment));
            pay_or_release(paying, release).await
        }
        Err(error) => Err(error),
    };

    match paid {
        Ok(paid) => PaymentResult {
            payment,
            succeeded: paid.succeeded,
            reason: paid.reason,
            fee_msat: paid.fee_msat,
            hops: u64::try_from(paid.hops).unwrap_or(u64::MAX),
            failed_attempts: u64::try_from(paid.failed_parts).unwrap_or(u64::MAX),
            // lnd does not report its estimate of a route's probability.
            chance_ppm: 0,
            duration_ms: millis_since(started),
        },
        Err(error) => failed_payment(payment, error.to_string(), started),
    }
}
