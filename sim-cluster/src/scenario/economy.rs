//! A constructed example, in which four businesses pay each other in a circle.
//!
//! A *leg* of the circle leads from one business to the next. On three legs, two members each
//! connect the payer with its recipient. The fourth, from the shop to its supplier, is either
//! direct or passes one of two *relays*. These are all non-members, so every cycle has to choose
//! among balances that the leader cannot see. A hub connects all businesses at a higher fee rate,
//! and gets the payments that nobody else can forward. The members' capacities and rates, and the
//! relays' capacities, are medians of real routing nodes; all other values are made up.

use super::generated_channel;
use crate::balances::StartingBalances;
use crate::demand::{Amounts, Payment, arrivals};
use crate::random;
use debal_plan::topology::{Channel, Graph, Node};
use rand::RngExt as _;
use std::cmp::Ordering;
use std::ops::{Range, RangeInclusive};

const EXCHANGE: usize = 0;
const WALLET: usize = 1;
const SHOP: usize = 2;
pub(crate) const MEMBERS: Range<usize> = 3..9;
const HUB: usize = 9;
const SUPPLIER: usize = 10;
const RELAYS: [usize; 2] = [11, 12];

/// The payer and the recipient of each leg that members serve.
const LEGS: [[usize; 2]; 3] = [[EXCHANGE, WALLET], [WALLET, SHOP], [SUPPLIER, EXCHANGE]];

const MEMBER_CAPACITY_SAT: u64 = 5_000_000;
const HUB_CAPACITY_SAT: u64 = 50_000_000;
/// The capacity of each channel on the fourth leg. In the shipped graph of 200 nodes, it is the
/// most common capacity, and also the median of the channels between nodes that have ten channels
/// or more.
const RELAY_CAPACITY_SAT: u64 = 10_000_000;
/// The capacity on the fourth leg under `sim-cluster up`, which keeps running. A leader remembers
/// what its cycles have sent through a non-member's channel, and that memory fades only in real
/// time. With the cluster's short epochs, it would soon take a channel of the usual size for
/// exhausted.
const LASTING_RELAY_CAPACITY_SAT: u64 = 500_000_000;
/// A member's rate towards the recipient.
pub(crate) const MEMBER_PPM: u32 = 600;
/// The hub's rate towards every business.
pub(crate) const HUB_PPM: u32 = 1_000;
/// Every other rate.
const OTHER_PPM: u32 = 170;
/// For each relay, the fee rates on both its channels: first towards the shop, which is the
/// direction that cycles take, and then towards the supplier.
const RELAY_PPM: [[u32; 2]; 2] = [[10, 1], [12, 200]];
/// The least that a member pays to rebalance alone. Its circular payment goes against the
/// customers' payments, and pays three businesses and two other members, besides the fees on the
/// fourth leg.
pub(crate) const LONE_COST_PPM: u32 = 5 * OTHER_PPM;

/// On mainnet, the end with the higher fee rate is the emptier one in this share of channels.
const DEARER_EMPTY: f64 = 0.8;

pub(crate) const DURATION_S: f64 = 50.0;
const AMOUNTS_MSAT: RangeInclusive<u64> = 10_000_000..=1_000_000_000;
pub(crate) const AMOUNTS_NAME: &str =
    "fitted to published Lightning amounts, from 10,000 to 1,000,000 sat";

pub(crate) fn graph() -> Graph {
    graph_with_relays_of(RELAY_CAPACITY_SAT)
}

/// The graph for payments that do not end.
pub(crate) fn lasting_graph() -> Graph {
    graph_with_relays_of(LASTING_RELAY_CAPACITY_SAT)
}

fn graph_with_relays_of(relay_capacity_sat: u64) -> Graph {
    let members = (1..=MEMBERS.len()).map(|number| format!("member {number}"));
    let aliases = ["exchange", "wallet", "shop"].map(str::to_owned).into_iter().chain(members);
    let aliases = aliases.chain(["hub", "supplier", "relay 1", "relay 2"].map(str::to_owned));
    let node = |(index, alias): (usize, String)| Node { pubkey: format!("02{index:064x}"), alias };

    let mut channels = Vec::new();
    let mut open = |ends: [usize; 2], capacity_sat: u64, rates_ppm: [u32; 2]| {
        channels.push(generated_channel(channels.len(), ends, capacity_sat, rates_ppm));
    };

    for business in [EXCHANGE, WALLET, SHOP, SUPPLIER] {
        open([business, HUB], HUB_CAPACITY_SAT, [OTHER_PPM, HUB_PPM]);
    }
    for member in MEMBERS {
        let [payer, recipient] = LEGS[member % LEGS.len()];
        open([payer, member], MEMBER_CAPACITY_SAT, [OTHER_PPM, OTHER_PPM]);
        open([member, recipient], MEMBER_CAPACITY_SAT, [MEMBER_PPM, OTHER_PPM]);
    }
    open([SUPPLIER, SHOP], relay_capacity_sat, [OTHER_PPM, OTHER_PPM]);
    for (relay, rates_ppm) in RELAYS.into_iter().zip(RELAY_PPM) {
        open([SUPPLIER, relay], relay_capacity_sat, rates_ppm);
        open([relay, SHOP], relay_capacity_sat, rates_ppm);
    }

    Graph {
        source: "economy, a constructed example".to_owned(),
        nodes: aliases.enumerate().map(node).collect(),
        channels,
        notes: Vec::new(),
    }
}

/// The members' channels start balanced, and so do the hub's, which must deliver every payment.
pub(crate) fn starts_balanced(channel: &Channel) -> bool {
    channel.ends.iter().any(|end| *end == HUB || MEMBERS.contains(end))
}

/// The starting balance of each channel's first end. Channels that do not start balanced get a
/// random balance as on mainnet, where the end with the higher fee rate is usually the emptier one.
pub(crate) fn first_balances_msat(graph: &Graph, seed: u64) -> Vec<u64> {
    let mut sides = random::stream(seed, "emptier ends", 0);
    let balance = |(channel, drawn_msat): (&Channel, u64)| {
        let capacity_msat = channel.capacity_msat();
        if starts_balanced(channel) {
            return capacity_msat / 2;
        }

        let [first, second] = channel.policies;
        let is_first_emptier = sides.random_bool(match first.ppm.cmp(&second.ppm) {
            Ordering::Greater => DEARER_EMPTY,
            Ordering::Equal => 0.5,
            Ordering::Less => 1.0 - DEARER_EMPTY,
        });
        let smaller_msat = drawn_msat.min(capacity_msat - drawn_msat);
        if is_first_emptier { smaller_msat } else { capacity_msat - smaller_msat }
    };
    graph.channels.iter().zip(StartingBalances::Bimodal.draw(graph, seed)).map(balance).collect()
}

/// Payments on random legs. The shop passes its revenue on to the supplier in batches.
pub(crate) fn payments(
    per_second: f64,
    duration_ms: u64,
    seed: u64,
) -> Result<Vec<Payment>, String> {
    let mut amounts = Amounts::Fitted.under(*AMOUNTS_MSAT.end(), 1.0, seed)?;
    let amounts = std::iter::repeat_with(|| amounts.next_msat());
    let amounts = amounts.filter(|msat| AMOUNTS_MSAT.contains(msat));
    let mut payers = random::stream(seed, "ends", 0);
    let batch_msat = *AMOUNTS_MSAT.end();

    let mut payments = Vec::new();
    let mut revenue_msat = 0;
    for (at_ms, amount_msat) in arrivals(per_second, duration_ms, seed).zip(amounts) {
        let [from, to] = LEGS[payers.random_range(0..LEGS.len())];
        payments.push(Payment { at_ms, from, to, amount_msat });
        if to == SHOP {
            revenue_msat += amount_msat;
        }
        if revenue_msat >= batch_msat {
            revenue_msat -= batch_msat;
            payments.push(Payment { at_ms, from: SHOP, to: SUPPLIER, amount_msat: batch_msat });
        }
    }
    Ok(payments)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rate that `from` charges towards `to`, if they have a channel.
    fn rate_ppm(graph: &Graph, from: usize, to: usize) -> Option<u32> {
        graph.channels.iter().find_map(|channel| {
            let end = channel.ends.iter().position(|node| *node == from)?;
            (channel.ends[1 - end] == to).then_some(channel.policies[end].ppm)
        })
    }

    #[test]
    fn every_payment_can_go_through_the_hub_or_two_cheaper_nodes() {
        let graph = graph();
        let payments = payments(8.0, 50_000, 1).unwrap();
        assert!((360..480).contains(&payments.len()), "{}", payments.len());
        for payment in payments {
            let via =
                |node| rate_ppm(&graph, payment.from, node).and(rate_ppm(&graph, node, payment.to));
            let rates: Vec<u32> = (0..graph.nodes.len()).filter_map(via).collect();
            let expected = if payment.from == SHOP { [1_000, 1, 200] } else { [600, 600, 1_000] };
            assert_eq!(rates, expected);
            assert!(AMOUNTS_MSAT.contains(&payment.amount_msat));
        }
    }

    #[test]
    fn the_seed_leaves_the_dearer_end_of_a_relay_emptier_in_four_of_five_channels() {
        let graph = graph();
        let mut dearer_empty = 0;
        for seed in 0..250 {
            for (channel, msat) in graph.channels.iter().zip(first_balances_msat(&graph, seed)) {
                let [first, second] = channel.policies;
                let is_first_emptier = msat < channel.capacity_msat() / 2;
                if channel.ends.iter().any(|end| RELAYS.contains(end)) {
                    dearer_empty += u32::from((first.ppm > second.ppm) == is_first_emptier);
                }
            }
        }
        assert!((760..840).contains(&dearer_empty), "{dearer_empty} of 1,000");
    }

    #[test]
    fn the_quoted_cost_is_that_of_the_route_against_the_flow() {
        let graph = graph();
        let route = [3, EXCHANGE, 5, SUPPLIER, RELAYS[0], SHOP, 4, WALLET, 3];
        let fee = |hop: &[usize]| rate_ppm(&graph, hop[0], hop[1]).unwrap();
        let cost_ppm: u32 = route[1..].windows(2).map(fee).sum();
        assert_eq!(cost_ppm, LONE_COST_PPM + 2 * RELAY_PPM[0][0]);
    }
}
