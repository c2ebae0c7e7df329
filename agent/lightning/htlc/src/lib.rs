//! The port to a Lightning node that settles members' cycles by legs.
//!
//! A leg is one HTLC between two direct peers, held by its payee until the payee's own leg is
//! claimed. Eight calls, and a signature once, are all a node must offer; a node either has them or
//! is not supported. The others help an agent that lost its journal, and keep a second one away: a
//! node that cannot do them does less. The port must never decide: which legs to hold, pay, claim
//! or give back is the protocol core's word.
//!
//! Five rules hold for every implementation, and [`conformance`] checks them:
//!
//! 1. **Nothing is paid twice.** [`HtlcNode::pay_peer`] hands a hash over once. A lost answer is
//!    [`Error::Ambiguous`]; the truth is [`HtlcNode::state`].
//! 2. **"Unknown" is not "failed".** A node may not know a payment that is on its way to its disk.
//!    Only [`Outgoing::Failed`] says that an outgoing leg is back.
//! 3. **A mismatched HTLC is not reported as held.** One on another channel, of another amount or
//!    with too early an expiry is rejected on arrival, or reads as [`Incoming::Waiting`].
//! 4. **Reading never cancels.** Only [`HtlcNode::give_back`] and the node's own expiry handling
//!    fail an accepted HTLC back. The caller may have paid for it already.
//! 5. **A claim needs only the preimage.** [`HtlcNode::claim`] settles whatever is held, without
//!    reading anything that the payer can change.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod binding;
pub mod conformance;
mod error;
pub mod model;
mod terms;
mod types;

use async_trait::async_trait;
use debal_protocol::htlc::{FoundLegs, PaymentSecret};
use debal_protocol::{LockHash, Secret, TransferId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

pub use binding::{BindingError, KeyBinding};
pub use error::{Error, Result};
pub use terms::{AcceptedHtlc, ExpectedHtlc};
pub use types::{
    Channels, HashOwner, Hold, Incoming, LegState, LightningChannel, LightningKey, LightningNode,
    Outgoing, PayPeer,
};

/// Whether an agent is the only one beside a node.
pub enum Occupied {
    /// It is. The future ends if another one takes the node over, with what is known of it.
    Ours(BoxFuture<'static, String>),
    /// Another one lives there: what is known of it.
    Taken(String),
}

/// A Lightning node as settlement by legs sees it.
#[async_trait]
pub trait HtlcNode: Send + Sync {
    /// Who the node is and how far it follows the chain.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when it does not answer.
    async fn info(&self) -> Result<LightningNode>;

    /// Its open channels, with the height they are true at.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when it does not answer.
    async fn channels(&self) -> Result<Channels>;

    /// Gets ready to take and hold one leg. Repeatable: the same leg answers with the same secret.
    ///
    /// # Errors
    /// [`Error::HashUsed`] if another leg, or one that ended, has the hash.
    async fn hold(&self, hold: Hold) -> Result<PaymentSecret>;

    /// Pays a direct peer over exactly this channel. `Ok` means that the node has the payment on
    /// disk, not that it is paid.
    ///
    /// # Errors
    /// [`Error::NotSent`] if the node certainly sent nothing; [`Error::Ambiguous`] if that is not
    /// known; [`Error::HashUsed`] if this node has paid, or tried to, under the hash.
    async fn pay_peer(&self, pay: PayPeer) -> Result<()>;

    /// Claims the held leg that this secret opens. Repeatable.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if nothing is held, [`Error::GivenBack`] if it went back.
    async fn claim(&self, secret: &Secret) -> Result<()>;

    /// Gives a held leg back, or refuses it in advance. Repeatable. An invoice that DEBAL did not
    /// create is left untouched.
    ///
    /// # Errors
    /// [`Error::Claimed`] once claimed.
    async fn give_back(&self, hash: LockHash) -> Result<()>;

    /// What the node knows of both legs under this hash. This is the truth, also after a restart.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when it does not answer.
    async fn state(&self, hash: LockHash) -> Result<LegState>;

    /// The incoming half of [`HtlcNode::state`].
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the node does not answer.
    async fn incoming(&self, hash: LockHash) -> Result<Incoming> {
        Ok(self.state(hash).await?.incoming)
    }

    /// The outgoing half of [`HtlcNode::state`]. A payer must use this: its peer can make the
    /// invoice under the same hash unreadable.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the node does not answer.
    async fn outgoing(&self, hash: LockHash) -> Result<Outgoing> {
        Ok(self.state(hash).await?.outgoing)
    }

    /// The creator of the invoice with this hash. The peer chooses the hash of a cycle, so it may
    /// name an invoice that belongs to something else.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the node does not answer.
    async fn owner(&self, hash: LockHash) -> Result<HashOwner> {
        let _ = hash;
        Ok(HashOwner::Unlabelled)
    }

    /// The node key's signature of a text, as lnd, Core Lightning and LDK make it for people: with
    /// [`KeyBinding`] it shows whose node this is.
    ///
    /// # Errors
    /// [`Error::Refused`] from a node that signs no texts.
    async fn sign(&self, text: &str) -> Result<String> {
        let _ = text;
        Err(Error::Refused("message signing is not supported".to_owned()))
    }

    /// As [`HtlcNode::hold`]. A node that keeps notes writes down the cycle: its owner finds the
    /// leg in the books, and an agent without a journal knows whose it is.
    ///
    /// # Errors
    /// Those of [`HtlcNode::hold`].
    async fn hold_for(&self, cycle: TransferId, hold: Hold) -> Result<PaymentSecret> {
        let _ = cycle;
        self.hold(hold).await
    }

    /// As [`HtlcNode::pay_peer`], with the cycle as a label where the node keeps one.
    ///
    /// # Errors
    /// Those of [`HtlcNode::pay_peer`].
    async fn pay_peer_for(&self, cycle: TransferId, pay: PayPeer) -> Result<()> {
        let _ = cycle;
        self.pay_peer(pay).await
    }

    /// Legs of this agent, or of one before it, that are open in the node's channels; none from a
    /// node that cannot tell them from other payments.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when it does not answer.
    async fn open_legs(&self) -> Result<Vec<FoundLegs>> {
        Ok(Vec::new())
    }

    /// Makes the agent of this name the only one that takes legs here, if no other one lives. It
    /// stays so until [`HtlcNode::vacate`], and no longer than its process.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the node does not answer.
    async fn occupy(&self, agent: &str) -> Result<Occupied> {
        let _ = agent;
        Ok(Occupied::Ours(Box::pin(std::future::pending::<String>())))
    }

    /// What a transaction pays to confirm within six blocks, sat per 1,000 weight units; nothing
    /// from a node that does not estimate.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when it does not answer.
    async fn fee_rate(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    /// Lets another agent in at once.
    async fn vacate(&self) {}

    /// Hashes under which something may have changed. It may lose some and name some for nothing:
    /// [`HtlcNode::state`] decides. It ends when the node is gone; ask for another one then.
    fn changes(&self) -> BoxStream<'static, LockHash>;
}
