//! The calls with which an agent identifies its node, and keeps a second agent away from it.

use crate::node::{Channels, LightningNode, Result};
use async_trait::async_trait;
use futures::future::BoxFuture;

/// The result of an attempt to become a node's only agent.
pub enum Occupied {
    /// This agent has the node. If another one takes it over, the future returns a description of
    /// that agent.
    Ours(BoxFuture<'static, String>),
    /// Another agent has the node, and this describes it.
    Taken(String),
}

/// A Lightning node that can sign for a member, and be marked as in use.
#[async_trait]
pub trait MemberNode: Send + Sync {
    /// The node's identity and block height.
    async fn info(&self) -> Result<LightningNode>;

    /// The node's open channels, with the height at which they were read.
    async fn channels(&self) -> Result<Channels>;

    /// Signs a text with the node's key, as `signmessage` does. A [`crate::node::KeyBinding`] holds
    /// such a signature.
    ///
    /// # Errors
    /// The node does not respond, or the credentials do not allow signing.
    async fn sign(&self, text: &str) -> Result<String>;

    /// Locks the node for the named agent, unless another agent is running. The lock lasts until
    /// [`MemberNode::vacate`] or the end of the process.
    async fn occupy(&self, agent: &str) -> Result<Occupied> {
        let _ = agent;
        Ok(Occupied::Ours(Box::pin(std::future::pending::<String>())))
    }

    /// Releases the lock, so that another agent can start without a delay.
    async fn vacate(&self) {}
}
