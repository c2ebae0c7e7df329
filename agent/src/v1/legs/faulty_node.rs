//! A model node that falls behind the chain, closes its channels or deletes payments on request.

use async_trait::async_trait;
use debal_htlc::model::ModelNode;
use debal_htlc::{Channels, Hold, HtlcNode, LegState, LightningNode, Outgoing, PayPeer, Result};
use debal_protocol::htlc::PaymentSecret;
use debal_protocol::{LockHash, Secret};
use futures::stream::BoxStream;
use std::sync::{Arc, Mutex};

#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) behind: bool,
    pub(super) closing: bool,
    pub(super) payments_deleted: bool,
}

#[derive(Clone)]
pub(super) struct FaultyNode(ModelNode, Arc<Mutex<Faults>>);

impl FaultyNode {
    pub(super) fn new(node: &ModelNode) -> Self {
        Self(node.clone(), Arc::default())
    }

    pub(super) fn set(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.1.lock().unwrap());
    }

    fn faults(&self) -> Faults {
        *self.1.lock().unwrap()
    }
}

#[async_trait]
impl HtlcNode for FaultyNode {
    async fn info(&self) -> Result<LightningNode> {
        Ok(LightningNode { synced: !self.faults().behind, ..self.0.info().await? })
    }

    async fn channels(&self) -> Result<Channels> {
        let mut read = self.0.channels().await?;
        read.channels.retain(|_| !self.faults().closing);
        Ok(read)
    }

    async fn hold(&self, hold: Hold) -> Result<PaymentSecret> {
        self.0.hold(hold).await
    }

    async fn pay_peer(&self, pay: PayPeer) -> Result<()> {
        self.0.pay_peer(pay).await
    }

    async fn claim(&self, secret: &Secret) -> Result<()> {
        self.0.claim(secret).await
    }

    async fn give_back(&self, hash: LockHash) -> Result<()> {
        self.0.give_back(hash).await
    }

    async fn state(&self, hash: LockHash) -> Result<LegState> {
        let mut state = self.0.state(hash).await?;
        if self.faults().payments_deleted {
            state.outgoing = Outgoing::Unknown;
        }
        Ok(state)
    }

    fn changes(&self) -> BoxStream<'static, LockHash> {
        self.0.changes()
    }
}
