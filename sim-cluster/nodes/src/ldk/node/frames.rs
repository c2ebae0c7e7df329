//! Carries frames, the opaque messages that agents send each other, as Lightning custom messages
//! over the node's existing peer connections.

use super::announced_limits::LimitHandler;
use super::pay::public_key;
use super::{Node, lock, refused};
use bitcoin::secp256k1::PublicKey;
use debal_ldk_parts::{Gossip, Log, Manager};
use debal_lightning::ldk::wire::Refusal;
use debal_lightning::ldk::wire::peers::{FRAME_TYPE, Frame};
use debal_types::NodeKey;
use lightning::ln::msgs::{DecodeError, Init, LightningError};
use lightning::ln::peer_handler::{CustomMessageHandler, IgnoringMessageHandler, PeerManager};
use lightning::ln::wire::{CustomMessageReader, Type};
use lightning::sign::KeysManager;
use lightning::types::features::{InitFeatures, NodeFeatures};
use lightning::util::ser::{LengthLimitedRead, Writeable, Writer};
use lightning_net_tokio::SocketDescriptor;
use serde_json::json;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// A message has at most 65,535 bytes, including its type (BOLT 1).
const MAX_PAYLOAD_BYTES: usize = 65_533;
/// The number of frames that can be queued for one subscriber.
const SUBSCRIBER_QUEUE: usize = 1_024;

pub(super) type Peers = PeerManager<
    SocketDescriptor,
    Arc<Manager>,
    Arc<Gossip>,
    Arc<IgnoringMessageHandler>,
    Arc<Log>,
    Arc<FrameHandler>,
    Arc<KeysManager>,
    Arc<LimitHandler>,
>;

#[derive(Debug)]
pub(super) struct Payload(Vec<u8>);

impl Type for Payload {
    fn type_id(&self) -> u16 {
        FRAME_TYPE
    }
}

impl Writeable for Payload {
    fn write<W: Writer>(&self, writer: &mut W) -> Result<(), lightning::io::Error> {
        writer.write_all(&self.0)
    }
}

#[derive(Default)]
pub(super) struct FrameHandler {
    outgoing: Mutex<Vec<(PublicKey, Payload)>>,
    subscribers: Mutex<Vec<mpsc::Sender<String>>>,
}

impl FrameHandler {
    /// Subscribes to the frames that arrive from now on, each as a line of JSON. If the queue fills
    /// up, the subscription ends, so that no frame is skipped unnoticed.
    pub(super) fn subscribe(&self) -> mpsc::Receiver<String> {
        let (subscriber, lines) = mpsc::channel(SUBSCRIBER_QUEUE);
        lock(&self.subscribers).push(subscriber);
        lines
    }
}

impl CustomMessageReader for FrameHandler {
    type CustomMessage = Payload;

    fn read<R: LengthLimitedRead>(
        &self,
        message_type: u16,
        buffer: &mut R,
    ) -> Result<Option<Payload>, DecodeError> {
        if message_type != FRAME_TYPE {
            return Ok(None);
        }

        let mut payload = Vec::new();
        buffer.read_to_limit(&mut payload, MAX_PAYLOAD_BYTES as u64)?;
        Ok(Some(Payload(payload)))
    }
}

impl CustomMessageHandler for FrameHandler {
    fn handle_custom_message(
        &self,
        Payload(payload): Payload,
        sender: PublicKey,
    ) -> Result<(), LightningError> {
        let line = json!(Frame { peer: NodeKey(sender.serialize()), payload }).to_string();
        lock(&self.subscribers).retain(|subscriber| subscriber.try_send(line.clone()).is_ok());
        Ok(())
    }

    fn get_and_clear_pending_msg(&self) -> Vec<(PublicKey, Payload)> {
        std::mem::take(&mut lock(&self.outgoing))
    }

    fn peer_disconnected(&self, _: PublicKey) {}

    fn peer_connected(&self, _: PublicKey, _: &Init, _: bool) -> Result<(), ()> {
        Ok(())
    }

    fn provided_node_features(&self) -> NodeFeatures {
        NodeFeatures::empty()
    }

    fn provided_init_features(&self, _: PublicKey) -> InitFeatures {
        InitFeatures::empty()
    }
}

impl Node {
    pub(super) fn connected_peers(&self) -> Vec<NodeKey> {
        let peers = self.peers.list_peers();
        peers.iter().map(|peer| NodeKey(peer.counterparty_node_id.serialize())).collect()
    }

    pub(super) fn send_frame(&self, Frame { peer, payload }: Frame) -> Result<(), Refusal> {
        let key = public_key(&peer)?;
        if payload.len() > MAX_PAYLOAD_BYTES {
            return refused(format!("a frame has at most {MAX_PAYLOAD_BYTES} bytes"));
        }
        if self.peers.peer_by_node_id(&key).is_none() {
            return refused(format!("peer {peer} is not connected"));
        }

        lock(&self.frames.outgoing).push((key, Payload(payload)));
        self.persister.wake.notify_one();
        Ok(())
    }
}
