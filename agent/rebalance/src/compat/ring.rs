//! The probes and the payment around a ring, on a [`Node`].

use super::PayerRef;
use super::node::Node;
use crate::Options;
use crate::command::ring::around::{Found, move_within, probe_within, widest_within};
use crate::command::ring::circle::Circle;
use crate::command::ring::limits::Limits;
use crate::engine::journal::Journal;
use crate::failure::Failure;
use crate::search::targets::Read;

/// Probes whether the ring can carry `sat`. Applies channel updates from failures to `read`.
///
/// # Errors
/// The node fails, the probe is stuck, or the route exceeds a fee, CLTV or HTLC limit.
pub async fn probe(
    node: &dyn Node,
    read: &mut Read,
    circle: &Circle,
    (sat, max_ppm): (u64, u64),
) -> Result<Found, Failure> {
    probe_within(&*PayerRef::from_node(node), (read, circle), sat, Limits::of_ppm(max_ppm)).await
}

/// Probes for the largest amount that the ring carries below `sat`, an amount that has failed.
/// Returns 0 if none is worth a payment.
///
/// # Errors
/// See [`probe`].
pub async fn widest(
    node: &dyn Node,
    read: &mut Read,
    circle: &Circle,
    (sat, max_ppm): (u64, u64),
) -> Result<u64, Failure> {
    widest_within(&*PayerRef::from_node(node), (read, circle), sat, Limits::of_ppm(max_ppm)).await
}

/// Sends `sat` around the ring atomically. Returns the result and the route's fee in msat.
///
/// # Errors
/// The journal or the node fails, the payment is stuck, or the route exceeds a fee, CLTV or HTLC
/// limit.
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
