//! The trait through which the fee manager reads and changes a node.
//!
//! Optional capabilities have default methods. A write that a node does not support is an error,
//! and is never ignored silently.

use crate::error::NodeError;
use crate::history::{FailedForward, ForwardRow};
use async_trait::async_trait;
use debal_fees::ids::Fundings;
use debal_fees::state::{Channel, NodeState, Policy};
use debal_fees::{Needs, PolicyUpdate, Status};
use futures::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};

/// The channel that a write applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target<'a> {
    /// The short channel id.
    pub chan_id: u64,
    /// The funding output, `txid:index`.
    pub point: &'a str,
    /// Whether the write may add the channel to the node's graph. Only the fee rules do that, once
    /// they have ruled out a close.
    pub restores_edge: bool,
}

impl<'a> Target<'a> {
    /// A channel that is in the node's graph.
    #[must_use]
    pub const fn new(chan_id: u64, point: &'a str) -> Self {
        Self { chan_id, point, restores_edge: false }
    }
}

/// A position in the node's list of settled forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForwardsCursor {
    /// The Unix second from which to read, if `after` is `None`.
    pub from_s: i64,
    /// The node's index of the last forward that was read.
    pub after: Option<u64>,
}

/// A page of settled forwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The forwards.
    pub forwards: Vec<ForwardRow>,
    /// The position from which to continue, now or in the next pass.
    pub next: ForwardsCursor,
    /// Whether more forwards may be available now.
    pub more: bool,
}

/// The stream of forwards that fail on the node's own channels. It ends with its first error.
pub type Failures = BoxStream<'static, Result<FailedForward, NodeError>>;

/// The channel of each incoming HTLC that settles. The stream ends with its first error.
pub type Settlements = BoxStream<'static, Result<u64, NodeError>>;

/// A node whose fees are managed.
#[async_trait]
pub trait FeeNode: Send + Sync {
    /// Reads the node, its channels, and the further data that `needs` lists, except for settled
    /// forwards.
    async fn state(&self, now_s: i64, needs: &Needs) -> Result<NodeState, NodeError>;

    /// Forwards settled in a span, both seconds included, oldest first.
    ///
    /// # Errors
    /// [`NodeError`] if the list cannot be read in full.
    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError>;

    /// The next page of the forwards settled up to `to_s`, oldest first.
    ///
    /// # Errors
    /// [`NodeError`]; the same page can be asked for again.
    async fn forwards_page(&self, from: ForwardsCursor, to_s: i64) -> Result<Page, NodeError> {
        let forwards = self.forwards(from.from_s, to_s).await?;
        Ok(Page { forwards, next: from, more: false })
    }

    /// The fee in sat that our wallet paid for a channel's funding transaction; `None` if the
    /// wallet does not know it.
    async fn opening_fee(&self, _channel: &Channel) -> Result<Option<i64>, NodeError> {
        Ok(None)
    }

    /// Polls transient conditions, such as not being synced to the chain. Call it every few seconds
    /// between passes.
    async fn poll_sync_status(&self) {}

    /// The node's key, if it is known without a call.
    fn key(&self) -> Option<String> {
        None
    }

    /// A peer's alias, if the node reported it with the channels.
    fn name_of(&self, _peer: &str) -> Option<String> {
        None
    }

    /// For each channel of the last [`state`](FeeNode::state), an id that stays the same across
    /// splices. Empty for a node that cannot splice.
    fn permanent_ids(&self) -> BTreeMap<u64, String> {
        BTreeMap::new()
    }

    /// The channels of the last [`state`](FeeNode::state) that have a pending splice.
    fn splicing(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// Opens the stream of settlements, each of which is already in its channel's balance. It stays
    /// silent on a node that reports none.
    async fn settlements(&self) -> Result<Settlements, NodeError> {
        Ok(Box::pin(futures::stream::pending()))
    }

    /// The funding outputs that each channel has had, from the node's records; `None` if they
    /// cannot be read now.
    async fn fundings(&self) -> Result<Option<Fundings>, NodeError> {
        Ok(None)
    }

    /// Whether [`update`](FeeNode::update) can re-create a channel that the node's graph has lost.
    fn renews(&self, _chan_id: u64) -> bool {
        false
    }

    /// The number of blocks for which the node may still list a channel whose close has confirmed.
    fn close_delay_blocks(&self) -> i64 {
        0
    }

    /// Sets a channel's policy.
    ///
    /// # Errors
    /// [`NodeError::Unknown`] if it may or may not be in force.
    async fn update(&self, target: Target<'_>, update: &PolicyUpdate) -> Result<(), NodeError>;

    /// Replaces a channel's largest HTLC, and keeps the rest of its policy.
    ///
    /// # Errors
    /// [`NodeError::Unknown`] if it may or may not be in force.
    async fn replace_max_htlc(
        &self,
        _target: Target<'_>,
        _old_msat: u64,
        _new_msat: u64,
    ) -> Result<(), NodeError> {
        Err(NodeError::Refused("this node cannot set the largest HTLC".to_owned()))
    }

    /// The factor by which the node's network runs faster than real time. It is 1 except in tests.
    async fn clock_scale(&self) -> Result<u32, NodeError> {
        Ok(1)
    }

    /// Tells the node's client the operator's own `max_htlc` for each channel whose limit the agent
    /// may have lowered. A node that stores its failures needs this to classify them: an HTLC above
    /// the lowered limit but within the operator's has really failed for lack of balance.
    async fn set_ceilings(&self, _ceilings_msat: BTreeMap<u64, u64>) {}

    /// Enables or disables a channel. If the node rejects enabling, the status is left to the node.
    ///
    /// # Errors
    /// [`NodeError::Unknown`] if it may or may not be in force.
    async fn switch(&self, target: Target<'_>, status: Status) -> Result<(), NodeError>;

    /// Our announced policy of a channel; `None` if the graph has none.
    ///
    /// # Errors
    /// [`NodeError::Missing`] for a channel that is gone.
    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError>;

    /// Takes the notes for the operator since the last call, such as skipped queries.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the node's failed forwards show that it is configured to forward nothing.
    fn rejects_forwards(&self) -> bool {
        false
    }

    /// Whether the node stores failed forwards itself, so that no subscription is needed.
    fn keeps_failures(&self) -> bool {
        false
    }

    /// Opens the stream of forwards that fail on our own links, from now on.
    ///
    /// # Errors
    /// [`NodeError`]; [`NodeError::Refused`] from a node that has no such stream.
    async fn failures(&self) -> Result<Failures, NodeError> {
        Err(NodeError::Refused("the node does not report failed forwards".to_owned()))
    }
}
