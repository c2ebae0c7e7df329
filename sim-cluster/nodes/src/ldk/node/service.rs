//! The node's control API: parses each request, and calls the node.

use super::{Node, invoices, lock};
use crate::ldk::serve::{Reply, Service, answer};
use debal_lightning::ldk::wire::peers::PeerRequest;
use debal_lightning::ldk::wire::routing::RoutingRequest;
use debal_lightning::ldk::wire::{Announced, Network, NodeRequest, Refusal};
use debal_types::{ChannelId, NodeKey};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct NodeService(pub(crate) Arc<Node>);

impl Service for NodeService {
    async fn handle(&self, line: &str) -> Reply {
        if let Ok(request) = serde_json::from_str(line) {
            return self.handle_peer_request(request);
        }

        // Otherwise try a `NodeRequest`, and then a `RoutingRequest`. If the line is neither,
        // report the parse error of the `NodeRequest`.
        match serde_json::from_str(line) {
            Ok(request) => Reply::Once(self.handle_node_request(request).await),
            Err(error) => Reply::Once(if let Ok(request) = serde_json::from_str(line) {
                self.handle_routing_request(request).await
            } else {
                Err(refusal(error))
            }),
        }
    }
}

fn refusal(error: impl std::fmt::Display) -> Refusal {
    Refusal::Refused { message: error.to_string() }
}

impl NodeService {
    async fn handle_node_request(&self, request: NodeRequest) -> Result<Value, Refusal> {
        let node = &self.0;
        match request {
            NodeRequest::Info {} => answer(&node.info()),
            NodeRequest::Channels {} => answer(&node.channels()),
            NodeRequest::Claim { secret } => answer(&node.claim(&secret)?),
            NodeRequest::GiveBack { hash } => answer(&node.give_back(hash)?),
            NodeRequest::State { hash } => answer(&node.leg_state(hash)),
            NodeRequest::Sign { text } => answer(&node.sign(&text)),
            NodeRequest::Connect { peer, address } => answer(&node.connect(&peer, address).await?),
            NodeRequest::Open { peer, capacity_sat, peer_msat } => {
                answer(&node.open(&peer, capacity_sat, peer_msat).await?)
            }
            NodeRequest::Policy { channel, base_msat, ppm, cltv } => {
                answer(&node.set_policy(channel, base_msat, ppm, cltv)?)
            }
            NodeRequest::Network {} => answer(&node.network()),
            NodeRequest::Invoice { amount_msat } => answer(&node.invoice(amount_msat)?),
            NodeRequest::Pay { invoice, limit_ms, max_fee_msat } => {
                let limit = Duration::from_millis(limit_ms);
                answer(&node.pay(&invoice, limit, max_fee_msat).await?)
            }
            NodeRequest::PayRoute { invoice, hops } => {
                answer(&node.pay_route(&invoice, &hops).await?)
            }
            NodeRequest::Ledger {} => answer(&lock(&node.books).ledger),
        }
    }

    async fn handle_routing_request(&self, request: RoutingRequest) -> Result<Value, Refusal> {
        let node = &self.0;
        match request {
            RoutingRequest::ChannelDetails {} => answer(&node.channel_details()),
            RoutingRequest::Graph {} => answer(&node.public_graph()),
            RoutingRequest::Forwards { since_ms } => {
                let forwards = &lock(&node.books).forwards;
                let first =
                    forwards.partition_point(|forward| forward.settled_us / 1_000 < since_ms);
                answer(&forwards.get(first..).unwrap_or_default())
            }
            RoutingRequest::FailedForwards { since_us } => {
                answer(&node.failed_forwards.after(since_us).await)
            }
            RoutingRequest::IsAbandoned { hash } => answer(&node.is_abandoned(hash)),
            RoutingRequest::HoldFromPeer(hold) => {
                let any_channel = true;
                answer(&node.hold(hold, any_channel)?)
            }
            RoutingRequest::SendToRoute { hash, payment_secret, htlcs } => {
                if let Some(first) = htlcs.first() {
                    node.interceptor.pass(*first).await;
                }
                answer(&node.send_to_route(hash, &payment_secret, &htlcs)?)
            }
            RoutingRequest::RouteFailure { hash } => {
                // A test can pause the payment here too, before its failure is reported.
                let first = lock(&node.legs).get(hash).and_then(|leg| leg.route.first().copied());
                if let Some(first) = first {
                    node.interceptor.pass(first).await;
                }
                answer(&lock(&node.legs).get(hash).and_then(|leg| leg.failure))
            }
            RoutingRequest::CreateInvoice { preimage, amount_msat, description, expiry_s } => {
                answer(&node.create_invoice(preimage, amount_msat, description, expiry_s)?)
            }
            RoutingRequest::InvoiceState { hash, cancel } => {
                answer(&node.invoice_state(hash, cancel)?)
            }
            RoutingRequest::DecodeInvoice { invoice } => {
                answer(&invoices::terms(&invoices::parse(&invoice)?))
            }
            RoutingRequest::PayInvoice { invoice, max_fee_msat, max_cltv_delta, retry_s } => {
                let invoice = invoices::parse(&invoice)?;
                answer(&node.pay_invoice(&invoice, max_fee_msat, max_cltv_delta, retry_s)?)
            }
            RoutingRequest::PaymentState { hash } => answer(&node.payment_state(hash)),
            RoutingRequest::History {} => answer(&node.history()),
            RoutingRequest::Disconnect { duration_ms } => {
                answer(&node.disconnect(Duration::from_millis(duration_ms)))
            }
            RoutingRequest::RefuseToPay {} => {
                answer(&node.check_write(lock(&node.invoices).refuse_to_pay())?)
            }
            RoutingRequest::Intercept { enabled } => answer(&node.interceptor.set_enabled(enabled)),
            RoutingRequest::Intercepted {} => answer(&node.interceptor.held()),
            RoutingRequest::Resume { amount_msat } => answer(&node.interceptor.resume(amount_msat)),
            RoutingRequest::SetMaxHtlc { channel, max_msat } => {
                answer(&node.set_max_htlc(channel, max_msat)?)
            }
            RoutingRequest::ClockScale {} => answer(&node.routes.clock_scale()),
            RoutingRequest::ResetScorer {} => answer(&node.routes.reset_scorer()),
        }
    }

    fn handle_peer_request(&self, request: PeerRequest) -> Reply {
        let node = &self.0;
        match request {
            PeerRequest::ConnectedPeers {} => Reply::Once(answer(&node.connected_peers())),
            PeerRequest::SendFrame(frame) => Reply::Once(node.send_frame(frame).map(Value::from)),
            PeerRequest::SubscribeFrames {} => Reply::Lines(node.frames.subscribe()),
        }
    }
}

impl Node {
    /// Signs a text with the node's key, in the format of lnd's `signmessage`.
    fn sign(&self, text: &str) -> String {
        let key = self.keys.get_node_secret_key();
        lightning::util::message_signing::sign(text.as_bytes(), &key)
    }

    /// The announced channels that the node knows, with their fees.
    fn network(&self) -> Network {
        let graph = self.graph.read_only();
        let announced = graph.channels().unordered_iter().filter_map(|(id, channel)| {
            let end = |node: &lightning::routing::gossip::NodeId| {
                <[u8; 33]>::try_from(node.as_slice()).ok().map(NodeKey)
            };
            let policies = [channel.one_to_two.as_ref(), channel.two_to_one.as_ref()];
            let fees = policies.map(|policy| policy.map(|policy| policy.fees));
            Some(Announced {
                channel: ChannelId(*id),
                ends: [end(&channel.node_one)?, end(&channel.node_two)?],
                fees: fees
                    .map(|fees| fees.map(|fees| (fees.base_msat, fees.proportional_millionths))),
            })
        });
        Network { channels: announced.collect() }
    }
}
