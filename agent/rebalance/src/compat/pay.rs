//! The atomic payment on a [`Node`]: one HTLC that leaves the node and returns to it.

pub use crate::engine::Outcome;
pub use crate::engine::pay::{Order, STUCK_AFTER as HANGS};
pub use crate::engine::payer::Preimage;

use super::PayerRef;
use super::node::Node;
use crate::Stop;
use crate::engine::pay::PayOptions;
use crate::engine::{self, PaymentHash};

/// Sends a circular payment, and waits until it has settled, failed or become stuck.
pub async fn pay(node: &dyn Node, order: &Order) -> Outcome {
    pay_with(node, order, &Stop::new()).await
}

/// As [`pay`], but returns within seconds once `stop` is requested, and leaves no HTLC held.
pub async fn pay_with(node: &dyn Node, order: &Order, stop: &Stop) -> Outcome {
    let options = PayOptions { stop: stop.clone(), ..PayOptions::default() };
    engine::pay::pay(&*PayerRef::from_node(node), order, &options).await.into()
}

/// Deletes the node's records of a payment whose failure is journaled, if the node permits it.
pub async fn delete_failed(node: &dyn Node, hash: [u8; 32]) {
    engine::recovery::delete_failed(&*PayerRef::from_node(node), PaymentHash(hash)).await;
}
