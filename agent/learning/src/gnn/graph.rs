//! The input graph of a GNN: channels with their capacities and known fees.
//!
//! An *arc* is one direction of a channel. Arc `2 * i + end` leaves end 0 or 1 of channel `i`, so
//! the reverse of an arc `a` is `a ^ 1`.

use crate::net::ShapeError;

/// The fee that one end charges for forwarding over a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fee {
    /// The base fee.
    pub base_msat: u32,
    /// The fee rate.
    pub ppm: u32,
}

/// One channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// The nodes at its ends.
    pub ends: [u32; 2],
    /// Capacity.
    pub capacity_msat: u64,
    /// The fee of each end, if it is known.
    pub fees: [Option<Fee>; 2],
}

/// A list of channels, with each node's outgoing arcs in compressed sparse row form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Graph {
    channels: Vec<Channel>,
    /// The offset of each node's arcs in `leaving`, followed by the total.
    starts: Vec<usize>,
    leaving: Vec<u32>,
}

impl Graph {
    /// Builds a graph of `nodes` nodes. Fails if a channel refers to any other node.
    pub fn new(nodes: u32, channels: Vec<Channel>) -> Result<Self, ShapeError> {
        let mut starts = vec![0_usize; nodes as usize + 1];
        if u32::try_from(channels.len()).map_or(true, |count| count > u32::MAX / 2) {
            return Err(ShapeError::Graph(channels.len()));
        }
        for (index, channel) in channels.iter().enumerate() {
            for end in channel.ends {
                match starts.get_mut(end as usize + 1) {
                    Some(count) => *count += 1,
                    None => return Err(ShapeError::Graph(index)),
                }
            }
        }

        // Turn the degrees into offsets.
        let mut sum = 0;
        for start in &mut starts {
            sum += *start;
            *start = sum;
        }

        let mut next = starts.clone();
        let mut leaving = vec![0; 2 * channels.len()];
        for (index, channel) in (0_u32..).zip(&channels) {
            for (side, end) in (0_u32..).zip(channel.ends) {
                let slot = &mut next[end as usize];
                leaving[*slot] = 2 * index + side;
                *slot += 1;
            }
        }
        Ok(Self { channels, starts, leaving })
    }

    /// The number of nodes.
    pub fn nodes(&self) -> usize {
        self.starts.len() - 1
    }

    /// The number of arcs, which is two per channel.
    pub fn arcs(&self) -> usize {
        2 * self.channels.len()
    }

    /// The channels.
    pub fn channels(&self) -> &[Channel] {
        &self.channels
    }

    /// The arcs that leave a node.
    pub fn leaving(&self, node: usize) -> &[u32] {
        &self.leaving[self.starts[node]..self.starts[node + 1]]
    }

    /// The node that an arc leaves.
    pub fn tail(&self, arc: usize) -> usize {
        self.channels[arc / 2].ends[arc % 2] as usize
    }

    /// The node that an arc reaches.
    pub fn head(&self, arc: usize) -> usize {
        self.channels[arc / 2].ends[1 - arc % 2] as usize
    }

    /// The capacity of an arc's channel.
    pub fn capacity_msat(&self, arc: usize) -> u64 {
        self.channels[arc / 2].capacity_msat
    }

    /// The fee of an arc's tail, if it is known.
    pub fn fee(&self, arc: usize) -> Option<Fee> {
        self.channels[arc / 2].fees[arc % 2]
    }
}
