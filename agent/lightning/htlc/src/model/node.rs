//! One node of the model behind the port.
//!
//! It must add nothing to what [`Lightning`] does: only a lock around it and a stream of changes.

use super::{GIVES_BACK_BEFORE, Lightning};
use crate::{
    Channels, Error, Hold, HtlcNode, LegState, LightningKey, LightningNode, Outgoing, PayPeer,
    Result,
};
use async_trait::async_trait;
use debal_protocol::htlc::{FoundLegs, PaymentSecret};
use debal_protocol::{LockHash, Secret, TransferId};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::broadcast;

/// Changes kept for a reader that is slow; it asks for the state anyway.
const CHANGES_KEPT: usize = 1_024;

/// A node of a shared model.
#[derive(Clone, Debug)]
pub struct ModelNode {
    pub(super) key: LightningKey,
    model: Arc<Mutex<Lightning>>,
    changes: broadcast::Sender<(LightningKey, LockHash)>,
}

impl ModelNode {
    /// All nodes of a model, in the order of their keys.
    #[must_use]
    pub fn all(model: Lightning) -> Vec<Self> {
        let keys: Vec<LightningKey> = model.nodes.keys().copied().collect();
        let model = Arc::new(Mutex::new(model));
        let (changes, _) = broadcast::channel(CHANGES_KEPT);
        let node = |key| Self { key, model: Arc::clone(&model), changes: changes.clone() };
        keys.into_iter().map(node).collect()
    }

    /// Changes or reads the model itself, and tells the readers what changed.
    pub fn with<T>(&self, act: impl FnOnce(&mut Lightning) -> T) -> T {
        let mut model = self.lock();
        let answer = act(&mut model);
        for change in model.take_touched() {
            // Nobody may be listening.
            let _ = self.changes.send(change);
        }
        answer
    }

    fn lock(&self) -> MutexGuard<'_, Lightning> {
        // The model is plain data: what a panicking test left is still readable.
        self.model.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn up<T>(&self, act: impl FnOnce(&mut Lightning) -> Result<T>) -> Result<T> {
        self.with(|model| {
            if model.is_down(self.key) {
                return Err(Error::Unavailable("the node is down".to_owned()));
            }
            act(model)
        })
    }
}

#[async_trait]
impl HtlcNode for ModelNode {
    async fn info(&self) -> Result<LightningNode> {
        self.up(|model| {
            Ok(LightningNode {
                key: self.key,
                alias: self.key.short(),
                implementation: "model".to_owned(),
                chain: "model".to_owned(),
                height: model.height,
                synced: model.is_synced(self.key),
                gives_back_before: GIVES_BACK_BEFORE,
            })
        })
    }

    async fn channels(&self) -> Result<Channels> {
        self.up(|model| Ok(model.channels(self.key)))
    }

    async fn hold(&self, hold: Hold) -> Result<PaymentSecret> {
        self.up(|model| model.hold(self.key, hold))
    }

    async fn pay_peer(&self, pay: PayPeer) -> Result<()> {
        let hash = pay.hash;
        self.up(|model| {
            model.ask(self.key, pay)?;
            model.land(self.key, hash);
            Ok(())
        })
    }

    async fn claim(&self, secret: &Secret) -> Result<()> {
        self.up(|model| model.claim(self.key, secret))
    }

    async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.up(|model| model.give_back(self.key, hash))
    }

    async fn state(&self, hash: LockHash) -> Result<LegState> {
        self.up(|model| model.read_invoice(self.key, hash).map(|_| model.state(self.key, hash)))
    }

    async fn outgoing(&self, hash: LockHash) -> Result<Outgoing> {
        self.up(|model| Ok(model.state(self.key, hash).outgoing))
    }

    async fn hold_for(&self, cycle: TransferId, hold: Hold) -> Result<PaymentSecret> {
        self.up(|model| {
            model.label(self.key, hold.hash, cycle);
            model.hold(self.key, hold)
        })
    }

    async fn pay_peer_for(&self, cycle: TransferId, pay: PayPeer) -> Result<()> {
        self.up(|model| {
            model.label(self.key, pay.hash, cycle);
            Ok(())
        })?;
        self.pay_peer(pay).await
    }

    async fn open_legs(&self) -> Result<Vec<FoundLegs>> {
        self.up(|model| Ok(model.open_legs(self.key)))
    }

    fn changes(&self) -> BoxStream<'static, LockHash> {
        let (key, receiver) = (self.key, self.changes.subscribe());
        let next = |mut receiver: broadcast::Receiver<_>| async move {
            loop {
                match receiver.recv().await {
                    Ok(change) => return Some((change, receiver)),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return None,
                }
            }
        };
        let own = move |(node, hash): (LightningKey, LockHash)| async move {
            (node == key).then_some(hash)
        };
        stream::unfold(receiver, next).filter_map(own).boxed()
    }
}
