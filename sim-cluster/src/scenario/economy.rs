//! A constructed example, in which three businesses pay each other in a circle.
//!
//! Two members connect each payer with its recipient. A hub connects all three, with larger
//! channels and a higher fee rate, and gets the payments that the members cannot forward. The
//! members' capacities and rates are medians of real routing nodes; the shape and the hub's rate
//! are chosen.

use crate::demand::{Amounts, Payment, arrivals};
use crate::random;
use crate::topology::{Channel, Graph, InboundFee, Node, Policy};
use debal_protocol::ChannelId;
use rand::Rng as _;
use std::ops::{Range, RangeInclusive};

const BUSINESSES: [&str; 3] = ["exchange", "wallet", "shop"];
pub(crate) const MEMBERS: Range<usize> = 3..9;
const HUB: usize = 9;

const MEMBER_CAPACITY_SAT: u64 = 5_000_000;
const HUB_CAPACITY_SAT: u64 = 50_000_000;
/// A member's rate towards the recipient.
pub(crate) const MEMBER_PPM: u32 = 600;
/// The hub's rate towards every business.
pub(crate) const HUB_PPM: u32 = 1_000;
/// Every other rate.
const OTHER_PPM: u32 = 170;
/// A circular payment against the flow passes three businesses and two other members.
pub(crate) const LONE_COST_PPM: u32 = 5 * OTHER_PPM;
/// In a cycle, those members rebate their fees.
pub(crate) const SHARED_COST_PPM: u32 = 3 * OTHER_PPM;

pub(crate) const DURATION_S: f64 = 50.0;
const AMOUNTS_MSAT: RangeInclusive<u64> = 10_000_000..=1_000_000_000;
pub(crate) const AMOUNTS_NAME: &str =
    "fitted to published Lightning amounts, from 10,000 to 1,000,000 sat";

const fn recipient_of(business: usize) -> usize {
    (business + 1) % BUSINESSES.len()
}

pub(crate) fn graph() -> Graph {
    let members = (1..=MEMBERS.len()).map(|number| format!("member {number}"));
    let aliases = BUSINESSES.map(str::to_owned).into_iter().chain(members).chain(["hub".into()]);
    let node = |(index, alias): (usize, String)| Node { pubkey: format!("02{index:064x}"), alias };
    let mut channels = Vec::new();
    let mut open = |ends: [usize; 2], capacity_sat: u64, rates_ppm: [u32; 2]| {
        let policy = |ppm| Policy {
            base_msat: 0,
            ppm,
            min_msat: 1_000,
            max_msat: capacity_sat * 1_000,
            cltv: 80,
            disabled: false,
        };
        channels.push(Channel {
            id: ChannelId(channels.len() as u64 + 1),
            ends,
            capacity_sat,
            policies: rates_ppm.map(policy),
            inbound: [InboundFee::default(); 2],
        });
    };
    for business in 0..BUSINESSES.len() {
        open([business, HUB], HUB_CAPACITY_SAT, [OTHER_PPM, HUB_PPM]);
    }
    for member in MEMBERS {
        let payer = member % BUSINESSES.len();
        open([payer, member], MEMBER_CAPACITY_SAT, [OTHER_PPM, OTHER_PPM]);
        open([member, recipient_of(payer)], MEMBER_CAPACITY_SAT, [MEMBER_PPM, OTHER_PPM]);
    }
    Graph {
        source: "economy, a constructed example".to_owned(),
        nodes: aliases.enumerate().map(node).collect(),
        channels,
        notes: Vec::new(),
    }
}

/// Each payment goes from a random business to the next one.
pub(crate) fn payments(
    per_second: f64,
    duration_ms: u64,
    seed: u64,
) -> Result<Vec<Payment>, String> {
    let mut amounts = Amounts::Fitted.under(*AMOUNTS_MSAT.end(), 1.0, seed)?;
    let amounts = std::iter::repeat_with(|| amounts.next_msat());
    let amounts = amounts.filter(|msat| AMOUNTS_MSAT.contains(msat));
    let mut payers = random::stream(seed, "ends", 0);
    let payment = |(at_ms, amount_msat)| {
        let from = payers.random_range(0..BUSINESSES.len());
        Payment { at_ms, from, to: recipient_of(from), amount_msat }
    };
    Ok(arrivals(per_second, duration_ms, seed).zip(amounts).map(payment).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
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
    fn every_payment_can_go_through_two_members_or_the_hub() {
        let graph = graph();
        let payments = payments(8.0, 50_000, 1).unwrap();
        assert!((340..460).contains(&payments.len()), "{}", payments.len());
        for payment in payments {
            let via =
                |node| rate_ppm(&graph, payment.from, node).and(rate_ppm(&graph, node, payment.to));
            let rates: Vec<u32> = (0..graph.nodes.len()).filter_map(via).collect();
            assert_eq!(rates, [600, 600, 1_000]);
            assert!(AMOUNTS_MSAT.contains(&payment.amount_msat));
        }
    }

    #[test]
    fn the_quoted_costs_are_those_of_the_route_against_the_flow() {
        let graph = graph();
        let route = [3, 0, 5, 2, 4, 1, 3];
        let forwards = || route[1..].windows(2);
        let fee = |hop: &[usize]| rate_ppm(&graph, hop[0], hop[1]).unwrap();
        let external = forwards().filter(|hop| !MEMBERS.contains(&hop[0]));
        assert_eq!(forwards().map(fee).sum::<u32>(), LONE_COST_PPM);
        assert_eq!(external.map(fee).sum::<u32>(), SHARED_COST_PPM);
    }
}
