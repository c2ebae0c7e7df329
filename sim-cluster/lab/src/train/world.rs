//! A network of channels and balances, for the rebalancing methods that benchmark B12 compares with
//! ours.

pub mod search;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    pub ends: [u32; 2],
    pub capacity_msat: u64,
    /// The balance of the first end. The second end holds the rest.
    pub held_msat: u64,
}

impl Channel {
    /// The balance of end 0 or 1.
    pub const fn holds(&self, end: usize) -> u64 {
        if end == 0 { self.held_msat } else { self.capacity_msat - self.held_msat }
    }
}

/// The channels between nodes that are numbered `0..nodes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    pub nodes: u32,
    pub channels: Vec<Channel>,
}
