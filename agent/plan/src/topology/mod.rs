//! Lightning channel graphs: nodes, channels, and the policies that their owners have announced.
//!
//! [`load`] reads a graph file in any supported format, and [`generate`] makes up a graph.
//! [`cut()`] extracts a subgraph, and [`balances`] draws starting balances. `debal plan` and
//! `sim-cluster` share this code.
//!
//! [`GraphBuilder`] validates every [`Graph`]: each channel joins two different known nodes, and
//! has a capacity and a unique id. Other code can rely on that.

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
pub use source::{embedded, load, load_topology, read_bounded, unpack};
pub(crate) use table::{FREE_POLICY, numbered_id, numbered_key};

use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of nodes in a topology file.
pub const MAX_NODES: usize = 200_000;
/// The maximum number of channels in a topology file.
pub const MAX_CHANNELS: usize = 1_000_000;

/// A node of a graph. Its public key and alias are only labels: the agents of a simulated cluster
/// generate their own keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The compressed secp256k1 public key, in hex.
    pub pubkey: String,
    /// The announced alias without control characters, or the start of the key if there is none.
    pub alias: String,
}

/// The fees and limits of one end, for payments that it forwards over the channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The base fee.
    pub base_msat: u32,
    /// The fee rate.
    pub ppm: u32,
    /// The minimum HTLC.
    pub min_msat: u64,
    /// The maximum HTLC, which is at most the capacity.
    pub max_msat: u64,
    /// The CLTV delta, in blocks.
    pub cltv: u16,
    /// Whether the direction is announced as disabled, or has no known policy.
    pub disabled: bool,
}

/// The additional fee of one end for payments that arrive over the channel. A negative fee is a
/// discount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InboundFee {
    /// The base fee.
    pub base_msat: i32,
    /// The fee rate, which applies to the forwarded amount plus the outbound fee.
    pub ppm: i32,
}

/// A channel. In each array, index 0 belongs to the node `ends[0]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// Short channel id.
    pub id: ChannelId,
    /// The indices of the two nodes, which are different.
    pub ends: [usize; 2],
    /// Capacity in sat, above 0.
    pub capacity_sat: u64,
    /// The policy of each end. An end that has announced none gets a disabled policy.
    pub policies: [Policy; 2],
    /// The inbound fee of each end.
    pub inbound: [InboundFee; 2],
}

impl Channel {
    /// The capacity in msat, which is at most 2^60 in a validated graph.
    pub const fn capacity_msat(&self) -> u64 {
        self.capacity_sat.saturating_mul(1_000)
    }

    /// Whether both directions can be used.
    pub const fn enabled_both_ways(&self) -> bool {
        !self.policies[0].disabled && !self.policies[1].disabled
    }
}

/// A validated graph. Every node has at least one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Graph {
    /// The graph's origin, for reports.
    pub source: String,
    /// The nodes. Channels refer to them by index.
    pub nodes: Vec<Node>,
    /// The channels.
    pub channels: Vec<Channel>,
    /// Warnings about entries of the file that were skipped or changed.
    pub notes: Vec<String>,
}

/// A graph with the balances and members that some files provide. These are keyed by channel id and
/// public key instead of by index, so they stay valid for any subgraph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The nodes and their channels.
    pub graph: Graph,
    /// The balance of each channel's first end, where the file gives one.
    pub first_sat: BTreeMap<ChannelId, u64>,
    /// The public keys of the nodes that run an agent; `None` if the file does not say.
    pub members: Option<BTreeSet<String>>,
    /// The optional columns that were read from a table.
    pub columns: Vec<Column>,
}

/// The meaning of an optional column that not every command uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The balance of an end.
    Balance,
    /// Whether an end runs an agent.
    Member,
    /// A base fee or a fee rate.
    Fee,
    /// The minimum HTLC.
    MinHtlc,
    /// The CLTV delta.
    Timelock,
}

/// An optional column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name in the file.
    pub name: String,
    /// Its meaning.
    pub content: Content,
}

impl Topology {
    /// Adds a note that names the columns with these contents, if the file has any. `reason` says
    /// why the command does not use them.
    pub fn note_unused(&mut self, contents: &[Content], reason: &str) {
        let unused = self.columns.iter().filter(|column| contents.contains(&column.content));
        let names: Vec<String> = unused.map(|column| format!("{:?}", column.name)).collect();
        if !names.is_empty() {
            self.graph.notes.push(format!("ignored columns: {}; {reason}", names.join(", ")));
        }
    }
}

impl From<Graph> for Topology {
    fn from(graph: Graph) -> Self {
        Self { graph, first_sat: BTreeMap::new(), members: None, columns: Vec::new() }
    }
}

impl Graph {
    /// Sum of the capacities of each node's channels, in sat.
    pub fn node_capacities_sat(&self) -> Vec<u64> {
        let mut capacities = vec![0u64; self.nodes.len()];
        for channel in &self.channels {
            for end in channel.ends {
                capacities[end] = capacities[end].saturating_add(channel.capacity_sat);
            }
        }
        capacities
    }

    /// The distinct neighbours of each node in ascending order, over the channels that satisfy
    /// `keep`.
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

    /// The median capacity of the channels. Of two middle values, it is the lower one.
    pub fn median_capacity_sat(&self) -> u64 {
        let mut capacities: Vec<u64> =
            self.channels.iter().map(|channel| channel.capacity_sat).collect();
        capacities.sort_unstable();
        capacities.get(capacities.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    }
}
