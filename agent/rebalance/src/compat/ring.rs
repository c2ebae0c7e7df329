//! The probes and the payment around a ring, on a [`Node`].

use super::PayerRef;
use super::node::Node;
use crate::Options;
use crate::engine::journal::Journal;
use crate::failure::Failure;
use crate::ring::around::{Found, move_within, probe_within, widest_within};
use crate::ring::circle::Circle;
use crate::ring::limits::Limits;
use crate::search::targets::Read;

/// Whether so much gets around. Corrects what members ask on the way.
///
/// # Errors
/// The node's, or the price is over the limit.
pub async fn probe(
    node: &dyn Node,
    read: &mut Read,
    circle: &Circle,
    (sat, max_ppm): (u64, u64),
) -> Result<Found, Failure> {
    probe_within(&*PayerRef::from_node(node), (read, circle), sat, Limits::of_ppm(max_ppm)).await
}

/// The largest amount that gets around now, below one that did not; 0 if none is worth a payment.
///
/// # Errors
/// Those of [`probe`].
pub async fn widest(
    node: &dyn Node,
    read: &mut Read,
    circle: &Circle,
    (sat, max_ppm): (u64, u64),
) -> Result<u64, Failure> {
    widest_within(&*PayerRef::from_node(node), (read, circle), sat, Limits::of_ppm(max_ppm)).await
}

/// Pays around: everything moves, or nothing.
///
/// # Errors
/// The journal's, the node's, or the price is over the limit.
pub async fn move_around(
    node: &dyn Node,
    journal: &mut Journal,
    (read, circle): (&mut Read, &Circle),
    (sat, max_ppm): (u64, u64),
) -> Result<(Found, u64), Failure> {
    let terms = (sat, Limits::of_ppm(max_ppm));
    move_within(&*PayerRef::from_node(node), journal, (read, circle), terms, &Options::default())
        .await
}
