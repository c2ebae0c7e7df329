//! A simulated network that is paid over: graphs, starts, demand, routes, payments.
//!
//! Experiments B2 and B4 measure in it and the arcs' network learns in it, so both mean the same
//! world. It must never draw but by seed, nor let a payment depend on what is measured.

pub mod search;

use debal_plan::topology::InputError;

/// Why there is no such network.
#[derive(Debug, thiserror::Error)]
pub enum WorldError {
    /// A graph file is not what it should be.
    #[error("{0}")]
    Input(#[from] InputError),
    /// The options ask for something that cannot be.
    #[error("{0}")]
    Usage(String),
}

/// One channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// The nodes at its ends.
    pub ends: [u32; 2],
    /// Capacity.
    pub capacity_msat: u64,
    /// What end 0 holds; end 1 holds the rest.
    pub held_msat: u64,
}

impl Channel {
    /// What end `which` holds.
    #[must_use]
    pub const fn holds(&self, which: usize) -> u64 {
        if which == 0 { self.held_msat } else { self.capacity_msat - self.held_msat }
    }
}

/// Channels and what their ends hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// How many nodes there are.
    pub nodes: u32,
    /// The channels.
    pub channels: Vec<Channel>,
}

impl State {
    /// The channels of every node.
    #[must_use]
    pub fn channels_of(&self) -> Vec<Vec<u32>> {
        let mut lists = vec![Vec::new(); self.nodes as usize];
        for (index, channel) in (0u32..).zip(&self.channels) {
            for end in channel.ends {
                lists[end as usize].push(index);
            }
        }
        lists
    }
}
