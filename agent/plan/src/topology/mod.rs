//! Network graphs: nodes, channels and the policies their owners announced.
//!
//! The one reader of graph files: `debal plan circulate` and `sim-cluster` share it, and with it
//! the ways to cut a piece and to draw starting balances.
//!
//! A [`Graph`] is checked when it is built: every channel joins two different known nodes, has a
//! capacity and a unique id. Code above this crate may rely on that and must not re-check it.

pub mod balances;
mod builder;
mod cut;
mod describegraph;
mod error;
pub mod generate;
mod json;
mod listchannels;
pub mod lngraph;
mod names;
mod node_link;
pub mod random;
mod simln;
mod source;
mod table;

pub use builder::{GraphBuilder, RawPolicy};
pub use cut::cut;
pub use error::InputError;
pub use names::NodeNames;
pub use source::load_topology;
pub use source::{embedded, load, read_bounded, unpack};
pub(crate) use table::{FREE, numbered_id, numbered_key};

use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};

/// Most nodes a topology file may have.
pub const MAX_NODES: usize = 200_000;
/// Most channels a topology file may have.
pub const MAX_CHANNELS: usize = 1_000_000;

/// One node of a graph. Its public key and alias are labels here: the agents of a cluster make
/// their own keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// 33-byte compressed secp256k1 point in hex.
    pub pubkey: String,
    /// Announced name with control and direction characters removed; the start of the key if none.
    pub alias: String,
}

/// What the owner of one end asks for a payment that leaves it over the channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Fixed part of the fee.
    pub base_msat: u32,
    /// Proportional part, millionths of the amount.
    pub ppm: u32,
    /// Smallest payment.
    pub min_msat: u64,
    /// Largest payment; never above the capacity.
    pub max_msat: u64,
    /// Blocks added to the time lock.
    pub cltv: u16,
    /// Announced as disabled, or no policy is known at all.
    pub disabled: bool,
}

/// What the owner of one end asks, beside its fee, for a payment that comes in over the channel; a
/// discount below zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InboundFee {
    /// Fixed part.
    pub base_msat: i32,
    /// Proportional part, millionths of what is sent on and the fee for it.
    pub ppm: i32,
}

/// One channel. Index 0 of every pair is the end of `ends[0]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// Short channel id.
    pub id: ChannelId,
    /// Node numbers of the two ends, different.
    pub ends: [usize; 2],
    /// Capacity in sat, above 0.
    pub capacity_sat: u64,
    /// Policy of each end; a missing one is present as disabled.
    pub policies: [Policy; 2],
    /// What each end asks for what comes in.
    pub inbound: [InboundFee; 2],
}

impl Channel {
    /// Capacity in msat (a checked graph fits 2^60).
    #[must_use]
    pub const fn capacity_msat(&self) -> u64 {
        self.capacity_sat.saturating_mul(1_000)
    }

    /// Whether both directions can be used.
    #[must_use]
    pub const fn enabled_both_ways(&self) -> bool {
        !self.policies[0].disabled && !self.policies[1].disabled
    }
}

/// A checked graph: every node has a channel, every channel two different known ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Graph {
    /// Where it comes from, for the report.
    pub source: String,
    /// The nodes; channels name them by position.
    pub nodes: Vec<Node>,
    /// The channels.
    pub channels: Vec<Channel>,
    /// What was read otherwise than it stands in the file, a sentence each.
    pub notes: Vec<String>,
}

/// A graph with the private facts that a table can add. They stay valid for any piece of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The nodes and their channels.
    pub graph: Graph,
    /// The balance of the first end, for the channels that have one.
    pub first_sat: BTreeMap<ChannelId, u64>,
    /// The public keys of the nodes that run an agent; `None` if the file does not say.
    pub members: Option<BTreeSet<String>>,
}

impl From<Graph> for Topology {
    fn from(graph: Graph) -> Self {
        Self { graph, first_sat: BTreeMap::new(), members: None }
    }
}

impl Graph {
    /// Sum of the capacities of each node's channels, in sat.
    #[must_use]
    pub fn node_capacities_sat(&self) -> Vec<u64> {
        let mut capacities = vec![0u64; self.nodes.len()];
        for channel in &self.channels {
            for end in channel.ends {
                capacities[end] = capacities[end].saturating_add(channel.capacity_sat);
            }
        }
        capacities
    }

    /// The neighbours of each node, sorted, without repeats, over channels that `keep` admits.
    #[must_use]
    pub fn neighbours(&self, keep: impl Fn(&Channel) -> bool) -> Vec<Vec<usize>> {
        let mut neighbours = vec![Vec::new(); self.nodes.len()];
        for channel in self.channels.iter().filter(|channel| keep(channel)) {
            let [a, b] = channel.ends;
            neighbours[a].push(b);
            neighbours[b].push(a);
        }
        for list in &mut neighbours {
            list.sort_unstable();
            list.dedup();
        }
        neighbours
    }

    /// Median capacity of the channels in sat (the lower one of an even number).
    #[must_use]
    pub fn median_capacity_sat(&self) -> u64 {
        let mut capacities: Vec<u64> = self.channels.iter().map(|c| c.capacity_sat).collect();
        capacities.sort_unstable();
        capacities.get(capacities.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    }
}
