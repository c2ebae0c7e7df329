//! The calls with which an agent identifies its node, and keeps a second agent away from it.

use crate::node::{Channels, LightningNode, Result};
use async_trait::async_trait;
use futures::future::BoxFuture;

/// Whether an agent is the only one beside a node.
pub enum Occupied {
    /// It is. The future ends if another one takes the node over, with what is known of it.
    Ours(BoxFuture<'static, String>),
    /// Another one lives there: what is known of it.
    Taken(String),
}

/// A Lightning node that can sign for a member, and be marked as in use.
#[async_trait]
pub trait MemberNode: Send + Sync {
    /// Who the node is and how far it follows the chain.
    ///
    /// # Errors
    /// [`crate::node::Error::Unavailable`] when it does not answer.
    async fn info(&self) -> Result<LightningNode>;

    /// Its open channels, with the height they are true at.
    ///
    /// # Errors
    /// [`crate::node::Error::Unavailable`] when it does not answer.
    async fn channels(&self) -> Result<Channels>;

    /// Signs a text with the node's key, as `signmessage` does. A [`crate::node::KeyBinding`] holds
    /// such a signature.
    ///
    /// # Errors
    /// The node does not respond, or the credentials do not allow signing.
    async fn sign(&self, text: &str) -> Result<String>;

    /// Makes the agent of this name the only one that spends for this node, if no other one lives.
    /// It stays so until [`MemberNode::vacate`], and no longer than its process.
    ///
    /// # Errors
    /// [`crate::node::Error::Unavailable`] when the node does not answer.
    async fn occupy(&self, agent: &str) -> Result<Occupied> {
        let _ = agent;
        Ok(Occupied::Ours(Box::pin(std::future::pending::<String>())))
    }

    /// Lets another agent in at once.
    async fn vacate(&self) {}
}
