//! Quotes and sends one circular payment, as `debal ring balance` does, through the nodes on an
//! agent's member list.
//!
//! Such a list is in no particular order, so a route through all its nodes is searched first.

use super::circle::Circle;
use super::cli::Ring;
use super::commands::balance;
use super::file::{MAX_MEMBERS, MemberLine, RingFile};
use super::limits::{RingLimits, UNUSUAL_PPM};
use super::{around, step};
use crate::command::Safeguards;
use crate::engine::Payer;
use crate::engine::node::{Info, LocalChannel, PublicGraph};
use crate::search::estimator::Beliefs;
use crate::search::targets::IndexedSnapshot;
use debal_text::Failure;
use debal_types::NodeKey;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The most partial routes that are examined for each first peer, because a dense mesh has too many
/// to try them all.
const ROUTES_PER_PEER: usize = 500;
/// A payment is suggested only if it exceeds this percentage of our smaller channel's capacity.
const MIN_PERCENT: u64 = 5;

/// A node's view of a ring.
#[derive(Debug)]
pub struct RingSnapshot {
    /// The node.
    pub info: Info,
    /// Our node's channels with listed nodes.
    pub channels: Vec<LocalChannel>,
    /// The channels among the listed nodes.
    pub graph: PublicGraph,
    /// The listed nodes.
    pub nodes: BTreeSet<NodeKey>,
}

/// The price of one payment around a ring. The other nodes' balances are not probed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingQuote {
    /// The nodes' keys in hex, in the payment's order. The first is our own.
    pub route: Vec<String>,
    /// The amount that takes our two channels towards half.
    pub amount_sat: u64,
    /// The other nodes' fees.
    pub fee_msat: u64,
}

/// The limits of a quoted payment that the operator has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedQuote {
    /// The most that is moved. Customers' payments may have unbalanced the ring further since the
    /// quote, but the accepted fee covers only this amount.
    pub max_amount_sat: u64,
    /// The fee limit.
    pub max_fee_sat: u64,
}

/// The result of [`RingQuote::pay`]. Both figures are 0 if the ring no longer needed the payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RingPaid {
    /// The amount.
    pub moved_sat: u64,
    /// The fee.
    pub fee_msat: u64,
}

fn ring_file(route: impl Iterator<Item = String>) -> RingFile {
    let members = route.zip(1..).map(|(word, line)| MemberLine { word, line }).collect();
    RingFile { members, ..RingFile::default() }
}

impl RingSnapshot {
    /// Prices the payment through all listed nodes that moves the most. `None` if no such payment
    /// would help at a usual fee.
    pub fn quote(&self, now_s: u64) -> Option<RingQuote> {
        let node = (self.info.clone(), self.channels.clone(), &self.graph);
        let snapshot = IndexedSnapshot::new(node, (Beliefs::default(), &[]), now_s);
        let quotes = self.routes().into_values().filter_map(|route| quote(&snapshot, &route));
        quotes.max_by_key(|quote| quote.amount_sat)
    }

    /// Finds one route through all nodes for each pair of first and last peer, by depth-first
    /// search.
    fn routes(&self) -> BTreeMap<[NodeKey; 2], Vec<NodeKey>> {
        let me = self.info.key;
        let ends = self.graph.edges.iter().map(|edge| edge.ends);
        let hops: BTreeSet<[NodeKey; 2]> =
            ends.flat_map(|[one, other]| [[one, other], [other, one]]).collect();
        let hops = &hops;
        let peers_of = |node| self.nodes.iter().filter(move |peer| hops.contains(&[node, **peer]));

        let mut routes = BTreeMap::new();
        // A list with more than `MAX_MEMBERS` nodes does not fit in one route, so it gets none.
        for first in peers_of(me).filter(|_| self.nodes.len() <= MAX_MEMBERS) {
            let mut partial_routes = vec![vec![me, *first]];
            for _ in 0..ROUTES_PER_PEER {
                let Some(route) = partial_routes.pop() else { break };
                let Some(&last) = route.last() else { break };

                let onward = peers_of(last).filter(|peer| !route.contains(peer));
                partial_routes.extend(onward.map(|peer| [route.as_slice(), &[*peer]].concat()));
                if route.len() == self.nodes.len() && hops.contains(&[last, me]) {
                    routes.entry([*first, last]).or_insert(route);
                }
            }
        }
        routes
    }
}

fn quote(snapshot: &IndexedSnapshot, route: &[NodeKey]) -> Option<RingQuote> {
    let listed = ring_file(route.iter().map(NodeKey::to_string));
    let keeps_listed_order = false;
    let circle = Circle::new(snapshot, &listed, keeps_listed_order).ok()?;
    let amount_sat = circle.middle_sat;
    let (outgoing, incoming) = circle.ends(snapshot)?;
    let min_sat = outgoing.capacity_sat.min(incoming.capacity_sat) / 100 * MIN_PERCENT;
    let price = around::price(snapshot, &circle, amount_sat).ok()?;

    let members = step::members(snapshot, &circle, amount_sat);
    let is_ready = members.iter().all(|member| member.step.is_none())
        && step::timelock(snapshot, &circle, RingLimits::default().cltv()).is_none();
    (is_ready && amount_sat > min_sat && price.ppm <= UNUSUAL_PPM).then(|| RingQuote {
        route: members.into_iter().map(|member| member.key).collect(),
        amount_sat,
        fee_msat: price.fee_msat,
    })
}

impl RingQuote {
    /// Pays along the route. The amount is computed anew, since a partner may have paid meanwhile.
    ///
    /// # Errors
    /// The fee exceeds the accepted one, the safeguards forbid it, or the payment has failed.
    pub async fn pay(
        &self,
        node: &dyn Payer,
        accepted: AcceptedQuote,
        safeguards: &Safeguards,
    ) -> Result<RingPaid, Failure> {
        let limits = RingLimits { max_fee: Some(accepted.max_fee_sat), ..RingLimits::default() };
        let ring =
            Ring { limits, max_amount_sat: Some(accepted.max_amount_sat), ..Ring::default() };
        let listed = ring_file(self.route.iter().cloned());
        let is_dry_run = false;
        let shown = balance(node, (&ring, &listed), safeguards, is_dry_run).await?;
        if shown.code != 0 {
            let text =
                "nothing moved: a channel of the ring is offline, or cannot carry the amount";
            return Err(Failure::failed(text).with_kind("not_ready"));
        }

        let number = |field| shown.json.get(field).and_then(serde_json::Value::as_u64).unwrap_or(0);
        Ok(RingPaid { moved_sat: number("moved_sat"), fee_msat: number("fee_msat") })
    }
}
