//! What the fee manager asks of a node.
//!
//! It must stay small: whatever a node lacks is an error by name, never a silent nothing.

use crate::error::NodeError;
use crate::history::{FailedForward, ForwardRow};
use async_trait::async_trait;
use debal_fees::ids::Fundings;
use debal_fees::state::{Channel, NodeState, Policy};
use debal_fees::{Needs, PolicyUpdate, Status};
use futures::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};

/// A channel as writes name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target<'a> {
    /// Its number.
    pub chan_id: u64,
    /// Its funding output, `txid:index`.
    pub point: &'a str,
}

/// From where settled forwards are read on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// From this unix second on, where nothing better is known.
    pub from_s: i64,
    /// After the forward with this number, in the node's own counting.
    pub after: Option<u64>,
}

/// Some settled forwards, and where the next ones are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The forwards.
    pub forwards: Vec<ForwardRow>,
    /// Where to read on, now or the next time.
    pub next: Place,
    /// Whether there may be more now.
    pub more: bool,
}

/// Forwards that fail on the node's own links, as they fail. It ends with its first error.
pub type Failures = BoxStream<'static, Result<FailedForward, NodeError>>;

/// The channel of each incoming HTLC that settles. The stream ends with its first error.
pub type Settlements = BoxStream<'static, Result<u64, NodeError>>;

/// A node whose fees are managed.
#[async_trait]
pub trait FeeNode: Send + Sync {
    /// The node and its channels as they are now, without settled forwards; besides these only
    /// what is needed.
    ///
    /// # Errors
    /// [`NodeError`]: nothing is known then.
    async fn state(&self, now_s: i64, needs: &Needs) -> Result<NodeState, NodeError>;

    /// Forwards settled in a span, both seconds included, oldest first.
    ///
    /// # Errors
    /// [`NodeError`]: none of them may be believed complete.
    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError>;

    /// The next forwards settled up to a second, oldest first: as many as the node tells at once.
    ///
    /// # Errors
    /// [`NodeError`]; the same page can be asked for again.
    async fn forwards_page(&self, from: Place, to_s: i64) -> Result<Page, NodeError> {
        let forwards = self.forwards(from.from_s, to_s).await?;
        Ok(Page { forwards, next: from, more: false })
    }

    /// What our wallet paid for the transaction that opened a channel, sat; nothing where it does
    /// not know it.
    ///
    /// # Errors
    /// [`NodeError`]: what it paid is not known now.
    async fn opening_fee(&self, _channel: &Channel) -> Result<Option<i64>, NodeError> {
        Ok(None)
    }

    /// Looks again at what a node says of itself for moments only. To be called every few seconds
    /// between passes.
    async fn look_again(&self) {}

    /// The node's key, where it is known without asking.
    fn key(&self) -> Option<String> {
        None
    }

    /// The name of a peer, if the node told it with the channels.
    fn name_of(&self, _peer: &str) -> Option<String> {
        None
    }

    /// By channel of the last [`state`](FeeNode::state): the id that a splice keeps. A node that
    /// cannot splice has none.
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

    /// The fundings in the node's records; `None` if they cannot be read now.
    async fn fundings(&self) -> Result<Option<Fundings>, NodeError> {
        Ok(None)
    }

    /// Whether [`update`](FeeNode::update) puts a channel back that the node's graph has lost.
    fn renews(&self, _chan_id: u64) -> bool {
        false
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

    /// How many times faster than real time its network runs. Only a test network's does.
    async fn clock_scale(&self) -> Result<u32, NodeError> {
        Ok(1)
    }

    /// Gives a node that keeps its failures the operator's limit of each channel whose announced
    /// one may be lower. An HTLC between the two has failed for lack of balance.
    async fn set_ceilings(&self, _ceilings_msat: BTreeMap<u64, u64>) {}

    /// Switches a channel on or off. On means: on, or left to the node where it refuses that.
    ///
    /// # Errors
    /// [`NodeError::Unknown`] if it may or may not be in force.
    async fn switch(&self, target: Target<'_>, status: Status) -> Result<(), NodeError>;

    /// Our policy of a channel as the node announces it; nothing if it has none.
    ///
    /// # Errors
    /// [`NodeError::Missing`] for a channel that is gone.
    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError>;

    /// What happened on the way to the node since the last time this was asked, for people.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether its failed forwards show that it is set to forward nothing.
    fn rejects_forwards(&self) -> bool {
        false
    }

    /// Whether the node keeps failed forwards itself, so that nobody has to listen for them.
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
