//! How customers route their payments: by their node's own search, or on one fixed route.

use super::{Hop, Nodes, failed_payment, max_fee_msat, millis_since};
use crate::demand::Payment;
use crate::run::PaymentResult;
use clap::ValueEnum;
use debal_plan::topology::Graph;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Instant;

/// The nodes raise a policy's CLTV delta to their own minimum, which is at most this.
const MIN_CLTV_DELTA: u16 = 48;
/// A node may add one block to its CLTV delta, to have its policy gossiped again.
const CLTV_MARGIN: u32 = 1;
/// lnd's invoices need 80 blocks, and more may be mined while a payment is in flight.
const FINAL_CLTV_DELTA: u32 = 90;

/// The way in which customers route their payments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Senders {
    /// The node's own search, which retries and splits
    #[default]
    Retrying,
    /// The same, but the node forgets its earlier payments, as if each came from a new customer
    Fresh,
    /// One attempt on the shortest route, whatever its balances
    Fixed,
}

/// The HTLC that a fixed route sends over one hop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedHtlc {
    pub(super) hop: Hop,
    pub(super) amount_msat: u64,
    /// Blocks from now until it expires.
    pub(super) cltv_delta: u32,
}

/// The outcome of a payment on a fixed route, which gets only one attempt.
pub(crate) enum Attempt {
    Settled { fee_msat: u64 },
    Failed,
}

impl Senders {
    /// The payment starts when the future is first polled. `None` if there is no such node.
    pub(crate) fn pay(
        self,
        nodes: &dyn Nodes,
        graph: &Graph,
        payment: Payment,
    ) -> Option<BoxFuture<'static, PaymentResult>> {
        match self {
            Self::Retrying => nodes.pay(payment),
            Self::Fresh => pay_as_new_customer(nodes, payment),
            Self::Fixed => Some(pay_on_fixed_route(nodes, graph, payment)),
        }
    }
}

fn pay_as_new_customer(
    nodes: &dyn Nodes,
    payment: Payment,
) -> Option<BoxFuture<'static, PaymentResult>> {
    let paying = nodes.pay(payment)?;
    let resetting = nodes.reset_router(payment.from);

    Some(Box::pin(async move {
        match resetting.await {
            Ok(()) => paying.await,
            Err(error) => failed_payment(payment, error.to_string(), Instant::now()),
        }
    }))
}

fn pay_on_fixed_route(
    nodes: &dyn Nodes,
    graph: &Graph,
    payment: Payment,
) -> BoxFuture<'static, PaymentResult> {
    let Some(route) = fixed_route(graph, &payment) else {
        let unsent = failed_payment(payment, "no_route".to_owned(), Instant::now());
        return std::future::ready(unsent).boxed();
    };
    let hops = route.len() as u64;
    let attempt = nodes.pay_route(payment, route);
    let result = async move {
        let started = Instant::now();
        match attempt.await {
            Ok(Attempt::Settled { fee_msat }) => PaymentResult {
                payment,
                succeeded: true,
                reason: None,
                fee_msat,
                hops,
                failed_attempts: 0,
                chance_ppm: 0,
                duration_ms: millis_since(started),
            },
            Ok(Attempt::Failed) => PaymentResult {
                failed_attempts: 1,
                ..failed_payment(payment, "hop_failed".to_owned(), started)
            },
            Err(error) => failed_payment(payment, error.to_string(), started),
        }
    };
    result.boxed()
}

/// One direction of a channel, by positions in the graph.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Direction {
    channel: usize,
    sending_end: usize,
}

/// A path from the sender. The order of the fields is the order of preference.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Path<'a> {
    hops: usize,
    fee_ppm: u64,
    aliases: Vec<&'a str>,
    directions: Vec<Direction>,
    last_node: usize,
}

/// The path with the fewest hops. Ties are broken by the lowest sum of fee rates, and then by the
/// alphabetical order of the nodes' aliases.
fn shortest_path(graph: &Graph, from: usize, to: usize) -> Option<Vec<Direction>> {
    let mut reached = BTreeSet::new();
    let mut queue = BTreeSet::from([Path { last_node: from, ..Path::default() }]);
    loop {
        let path = queue.pop_first()?;
        if path.last_node == to {
            return Some(path.directions);
        }
        if !reached.insert(path.last_node) {
            continue;
        }

        for (index, channel) in graph.channels.iter().enumerate() {
            let Some(end) = channel.ends.iter().position(|node| *node == path.last_node) else {
                continue;
            };
            // A policy applies to forwards, and not to its owner's payments.
            let policy = (path.hops > 0).then_some(channel.policies[end]);
            if policy.is_some_and(|policy| policy.disabled) {
                continue;
            }

            let mut longer = path.clone();
            longer.hops += 1;
            longer.fee_ppm += policy.map_or(0, |policy| u64::from(policy.ppm));
            longer.last_node = channel.ends[1 - end];
            longer.aliases.push(&graph.nodes[longer.last_node].alias);
            longer.directions.push(Direction { channel: index, sending_end: end });
            queue.insert(longer);
        }
    }
}

/// The HTLCs along the shortest path; `None` without a path, or if it exceeds the fee limit.
fn fixed_route(graph: &Graph, payment: &Payment) -> Option<Vec<PlannedHtlc>> {
    let path = shortest_path(graph, payment.from, payment.to)?;

    // Work back from the recipient, and add each forwarding node's fee and CLTV delta.
    let mut route = Vec::new();
    let mut amount_msat = payment.amount_msat;
    let mut cltv_delta = FINAL_CLTV_DELTA;
    for Direction { channel, sending_end } in path.into_iter().rev() {
        let channel = &graph.channels[channel];
        let hop = Hop {
            channel: channel.id,
            from: channel.ends[sending_end],
            to: channel.ends[1 - sending_end],
        };
        route.push(PlannedHtlc { hop, amount_msat, cltv_delta });

        let policy = channel.policies[sending_end];
        let fee_msat = u128::from(amount_msat) * u128::from(policy.ppm) / 1_000_000
            + u128::from(policy.base_msat);
        amount_msat = amount_msat.saturating_add(fee_msat.try_into().unwrap_or(u64::MAX));
        cltv_delta += u32::from(policy.cltv.max(MIN_CLTV_DELTA)) + CLTV_MARGIN;
    }
    route.reverse();

    let fee_msat = route.first()?.amount_msat - payment.amount_msat;
    (fee_msat <= max_fee_msat(payment)).then_some(route)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::network;

    /// A ring of eight at 100 ppm, in which channel `n` leads from node `n` to the next.
    fn ring() -> Graph {
        let mut graph = network::graph(1);
        graph.channels.truncate(network::NODES);
        for policy in graph.channels.iter_mut().flat_map(|channel| &mut channel.policies) {
            policy.ppm = 100;
        }
        graph
    }

    fn route_to(graph: &Graph, to: usize) -> Option<Vec<PlannedHtlc>> {
        fixed_route(graph, &Payment { at_ms: 0, from: 0, to, amount_msat: 1_000_000_000 })
    }

    fn nodes_to(graph: &Graph, to: usize) -> Vec<usize> {
        route_to(graph, to).unwrap().iter().map(|htlc| htlc.hop.to).collect()
    }

    #[test]
    fn a_route_has_the_fewest_hops_then_the_lowest_rates_then_the_first_aliases() {
        let mut graph = ring();
        graph.channels[0].policies[0].ppm = 9_000;
        assert_eq!(nodes_to(&graph, 4), [1, 2, 3, 4], "the sender's own rate costs nothing");

        graph.channels[1].policies[0].ppm = 9_000;
        assert_eq!(nodes_to(&graph, 4), [7, 6, 5, 4]);
        assert_eq!(nodes_to(&graph, 3), [1, 2, 3]);

        graph.channels[1].policies[0].disabled = true;
        assert_eq!(nodes_to(&graph, 3), [7, 6, 5, 4, 3]);
        graph.channels[6].policies[1].disabled = true;
        assert!(route_to(&graph, 3).is_none());

        let mut graph = ring();
        graph.nodes[1].alias = "zoe".to_owned();
        assert_eq!(nodes_to(&graph, 4), [7, 6, 5, 4]);
    }

    #[test]
    fn each_forwarder_gets_its_fee_within_the_senders_limit() {
        let mut graph = ring();
        graph.channels[1].policies[0].base_msat = 1;
        let amounts_msat = route_to(&graph, 3).unwrap().into_iter().map(|htlc| htlc.amount_msat);
        assert!(amounts_msat.eq([1_000_200_011, 1_000_100_000, 1_000_000_000]));

        graph.channels[1].policies[0].ppm = 50_000;
        assert!(route_to(&graph, 3).is_none());
    }
}
