//! Step 1 of a plan: the cost of sending each further sat over an arc. A gain is a negative cost.
//!
//! Bids are scored in ppm. Loans are scored by how much they improve the balances, in the units of
//! the `worth` module. No circulation mixes the two.

pub(crate) mod bids;
pub(crate) mod loans;
pub(crate) mod search;

/// A range of amounts in which every sat costs the same. It begins where the previous one ends.
#[derive(Clone, Copy)]
pub(crate) struct Segment {
    pub(crate) end_sat: u64,
    pub(crate) cost: f64,
}

/// One direction of a channel, with its segments in the order of their amounts.
pub(crate) struct ScoredArc {
    pub(crate) arc: u32,
    pub(crate) segments: Vec<Segment>,
}
