//! Reads a graph and its balances, and derives the value of moving each channel's balance.
//!
//! Only channels that are enabled in both directions and have a known balance take part.

use std::collections::BTreeSet;
use std::io::Write;

use crate::solver::circulation::{
    ChannelEnd, ChannelValue, MAX_RATE_PPM, ResidualArc, ValueRules, value_arcs,
};
use crate::topology::{self, Channel, Content, Policy};

use crate::args::{CirculateArgs, Objective};
use crate::balances::{self, Balances, Choice};
use crate::fault::Fault;

/// The objective `skew` weighs every channel as if it had this capacity.
const NORMALIZED_CAPACITY_MSAT: u128 = 1_000_000_000;
const MILLION: u128 = 1_000_000;

/// The circulation problem of a graph file.
pub struct Input {
    /// The number of nodes in the graph.
    pub nodes: u32,
    pub channels_in_graph: usize,
    /// The number of channels that are enabled in both directions.
    pub usable_channels: usize,
    /// Whether `channels` contain a cycle of three or more nodes.
    pub has_cycle: bool,
    /// The usable channels whose balance is known. Each one's `label` is its index in this list.
    pub channels: Vec<ChannelValue>,
    /// The short channel ids of `channels`.
    pub ids: Vec<String>,
    /// Public keys of the nodes.
    pub pubkeys: Vec<String>,
    pub rules: ValueRules,
    /// The name of the distribution or file that gave the balances.
    pub balances: String,
    pub seed: u64,
}

impl Input {
    /// Reads the graph and draws or reads the balances.
    pub fn read(args: &CirculateArgs, err: &mut dyn Write) -> Result<Input, Fault> {
        let mut topology = topology::load_topology(&args.graph)?;
        let unused = [Content::Member, Content::Fee, Content::Timelock];
        topology.note_unused(&unused, "circulate balances all channels, whatever their fees");
        let choice =
            Choice { name: args.balances.as_deref(), seed: args.seed, draws_missing: true };
        let Balances { first_msat, origin, seed } = balances::load(&choice, &mut topology, err)?;
        let graph = topology.graph;

        let channels_in_graph = graph.channels.len();
        let rules =
            ValueRules { horizon_hours: 0, tiers: args.tiers, useful_msat: args.min_amount.max(1) };

        let mut channels = Vec::new();
        let mut ids = Vec::new();
        for (channel, balance_msat) in graph.channels.iter().zip(first_msat) {
            let Some(balance_msat) = balance_msat.filter(|_| channel.enabled_both_ways()) else {
                continue;
            };
            channels.push(channel_value(args, channel, balance_msat, ids.len() as u64));
            ids.push(channel.id.to_string());
        }

        let usable_channels =
            graph.channels.iter().filter(|channel| channel.enabled_both_ways()).count();
        if channels.is_empty() {
            let message = "no channel is enabled in both directions and has a balance";
            return Err(Fault::invalid("invalid_graph", message));
        }

        let nodes = graph.nodes.len() as u32;
        let pubkeys = graph.nodes.into_iter().map(|node| node.pubkey).collect();
        let has_cycle = contains_cycle(nodes, &channels);
        Ok(Input {
            nodes,
            channels_in_graph,
            usable_channels,
            has_cycle,
            channels,
            ids,
            pubkeys,
            rules,
            balances: origin.unwrap_or_default(),
            seed,
        })
    }

    /// The residual arcs of all channels, with the value of sending over each.
    pub fn arcs(&self) -> Vec<ResidualArc> {
        let mut arcs = Vec::with_capacity(self.channels.len() * 3);
        self.channels.iter().for_each(|channel| value_arcs(channel, &self.rules, &mut arcs));
        arcs
    }

    /// The minimum HTLC that the node at the arc's tail has set on the arc's channel.
    pub fn htlc_min_msat(&self, arc: &ResidualArc) -> u64 {
        let channel = &self.channels[arc.label as usize];
        channel.ends[usize::from(channel.near != arc.tail)].htlc_min_msat
    }
}

/// Detects a cycle by union-find. Parallel channels count as one.
fn contains_cycle(nodes: u32, channels: &[ChannelValue]) -> bool {
    fn find_root(parents: &mut [u32], mut node: u32) -> u32 {
        while parents[node as usize] != node {
            parents[node as usize] = parents[parents[node as usize] as usize];
            node = parents[node as usize];
        }
        node
    }

    let mut parents: Vec<u32> = (0..nodes).collect();
    let mut pairs = BTreeSet::new();
    for &ChannelValue { near, far, .. } in channels {
        if !pairs.insert((near.min(far), near.max(far))) {
            continue;
        }
        let near_root = find_root(&mut parents, near);
        let far_root = find_root(&mut parents, far);
        if near_root == far_root {
            return true;
        }
        parents[near_root as usize] = far_root;
    }
    false
}

/// Describes a channel to the solver, with the value of moving it towards its target balance.
fn channel_value(
    args: &CirculateArgs,
    channel: &Channel,
    balance_msat: u64,
    label: u64,
) -> ChannelValue {
    let capacity_msat = channel.capacity_msat();
    let share_msat = |ppm: u32| {
        let amount = u128::from(capacity_msat) * u128::from(ppm.min(1_000_000)) / MILLION;
        u64::try_from(amount).unwrap_or(capacity_msat)
    };

    let weight = match args.weigh {
        Objective::Skew => NORMALIZED_CAPACITY_MSAT * MILLION / u128::from(capacity_msat.max(1)),
        Objective::Coins => MILLION,
    };
    // Both ends of a channel aim at the same balance, so each gets half of the channel's weight.
    let urgency_ppm = u64::try_from(weight / 2).unwrap_or(MAX_RATE_PPM).min(MAX_RATE_PPM);
    let lend_ppm = u128::from(urgency_ppm) * u128::from(args.lend_ppm) / MILLION;

    let near_target = share_msat(args.target_ppm);
    let end = |target_msat: u64, policy: &Policy| ChannelEnd {
        target_msat,
        urgency_ppm,
        drain_msat_per_hour: 0,
        lend_ppm: u64::try_from(lend_ppm).unwrap_or(MAX_RATE_PPM),
        reserve_msat: share_msat(args.reserve_ppm),
        htlc_min_msat: policy.min_msat,
        htlc_max_msat: policy.max_msat,
    };
    let [near, far] = channel.ends.map(|end| end as u32);
    let ends = [
        end(near_target, &channel.policies[0]),
        end(capacity_msat - near_target, &channel.policies[1]),
    ];
    ChannelValue { near, far, capacity_msat, balance_msat, ends, label }
}
