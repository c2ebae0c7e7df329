//! Announces an `htlc_maximum_msat` of the operator's choice, for which LDK has no setting.
//!
//! The node signs these channel updates itself, while LDK keeps sending its own. A newer update
//! from LDK removes the limit, and one with an older timestamp is ignored, along with any new fee
//! in it. So the node repeatedly compares the graph with the wanted policy, and corrects it.

use super::graph::policy;
use super::{Node, lock, refused, unix_time};
use bitcoin::constants::ChainHash;
use bitcoin::secp256k1::PublicKey;
use debal_ldk_parts::Monitors;
use debal_lightning::ldk::wire::Refusal;
use debal_lightning::ldk::wire::routing::ChannelPolicy;
use debal_types::ChannelId;
use lightning::ln::channel_state::ChannelDetails;
use lightning::ln::msgs::{
    BaseMessageHandler, ChannelUpdate, Init, MessageSendEvent, SendOnlyMessageHandler,
    UnsignedChannelUpdate, UnsignedGossipMessage,
};
use lightning::routing::gossip::NodeId;
use lightning::sign::NodeSigner as _;
use lightning::types::features::{InitFeatures, NodeFeatures};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// File of the limits that have been set.
pub(super) const LIMITS: &str = "limits.json";

/// Wraps the chain monitor's message handler, so that the peer manager also sends the channel
/// updates that the node has signed.
pub(super) struct LimitHandler {
    monitors: Arc<Monitors>,
    /// Keyed by channel.
    limits_msat: Mutex<BTreeMap<u64, u64>>,
    outgoing: Mutex<Vec<MessageSendEvent>>,
}

impl LimitHandler {
    pub(super) fn new(monitors: Arc<Monitors>, limits_msat: BTreeMap<u64, u64>) -> Self {
        Self { monitors, limits_msat: Mutex::new(limits_msat), outgoing: Mutex::default() }
    }
}

impl SendOnlyMessageHandler for LimitHandler {}

impl BaseMessageHandler for LimitHandler {
    fn get_and_clear_pending_msg_events(&self) -> Vec<MessageSendEvent> {
        let mut events = self.monitors.get_and_clear_pending_msg_events();
        events.append(&mut lock(&self.outgoing));
        events
    }

    fn peer_connected(&self, peer: PublicKey, init: &Init, is_inbound: bool) -> Result<(), ()> {
        self.monitors.peer_connected(peer, init, is_inbound)
    }

    fn peer_disconnected(&self, peer: PublicKey) {
        self.monitors.peer_disconnected(peer);
    }

    fn provided_node_features(&self) -> NodeFeatures {
        self.monitors.provided_node_features()
    }

    fn provided_init_features(&self, peer: PublicKey) -> InitFeatures {
        self.monitors.provided_init_features(peer)
    }
}

impl Node {
    pub(super) fn set_max_htlc(&self, channel: ChannelId, max_msat: u64) -> Result<(), Refusal> {
        let details = self.channel(channel)?;
        let min_msat = details.counterparty.outbound_htlc_minimum_msat.unwrap_or_default();
        if !(min_msat..=details.channel_value_satoshis.saturating_mul(1_000)).contains(&max_msat) {
            return refused("the largest HTLC must be between the smallest and the capacity");
        }

        let mut limits_msat = lock(&self.limits.limits_msat);
        limits_msat.insert(channel.0, max_msat);
        let text = serde_json::to_vec(&*limits_msat).map_err(std::io::Error::from);
        self.check_write(text.and_then(|text| self.persister.store.write(LIMITS, &text)))?;
        drop(limits_msat);

        self.announce_limits();
        Ok(())
    }

    /// The node's policy of a channel, as it is announced.
    pub(super) fn own_policy(&self, channel: &ChannelDetails) -> Option<ChannelPolicy> {
        let config = channel.config?;
        let peer = &channel.counterparty;

        // Without a limit, LDK announces 90 % of the capacity, or the peer's maximum if that is
        // less (`get_announced_htlc_max_msat`).
        let usual_msat = channel.channel_value_satoshis.saturating_mul(900);
        let usual_msat = usual_msat.min(peer.outbound_htlc_maximum_msat.unwrap_or(u64::MAX));
        let limit_msat = lock(&self.limits.limits_msat).get(&channel.short_channel_id?).copied();

        Some(ChannelPolicy {
            base_msat: config.forwarding_fee_base_msat,
            ppm: config.forwarding_fee_proportional_millionths,
            cltv_delta: config.cltv_expiry_delta,
            min_msat: peer.outbound_htlc_minimum_msat.unwrap_or_default(),
            max_msat: limit_msat.unwrap_or(usual_msat),
            disabled: false,
        })
    }

    /// Sends an update for each channel with a limit whose policy in the graph differs.
    pub(super) fn announce_limits(&self) {
        let limited: Vec<u64> = lock(&self.limits.limits_msat).keys().copied().collect();
        if limited.is_empty() {
            return;
        }

        for channel in self.manager.list_usable_channels() {
            let id = channel.short_channel_id.filter(|id| limited.contains(id));
            let Some(contents) = id.and_then(|id| self.due_update(id, &channel)) else { continue };
            let message = UnsignedGossipMessage::ChannelUpdate(&contents);
            let Ok(signature) = self.keys.sign_gossip_message(message) else { continue };

            // Add the update to our own graph at once, so that the next update gets a later
            // timestamp.
            let msg = ChannelUpdate { signature, contents };
            if self.graph.update_channel(&msg).is_ok() {
                lock(&self.limits.outgoing).push(MessageSendEvent::BroadcastChannelUpdate { msg });
                self.persister.wake.notify_one();
            }
        }
    }

    /// The update that announces the wanted policy, or `None` if the graph has that policy already,
    /// or has none of ours for the channel yet.
    fn due_update(&self, id: u64, channel: &ChannelDetails) -> Option<UnsignedChannelUpdate> {
        let wanted = self.own_policy(channel)?;

        let graph = self.graph.read_only();
        let known = graph.channel(id)?;
        let is_second = known.node_two == NodeId::from_pubkey(&self.key);
        let last = if is_second { &known.two_to_one } else { &known.one_to_two }.as_ref()?;

        let now_s = u32::try_from(unix_time().as_secs()).unwrap_or(u32::MAX);
        (policy(last) != wanted).then(|| UnsignedChannelUpdate {
            chain_hash: ChainHash::REGTEST,
            short_channel_id: id,
            timestamp: now_s.max(last.last_update.saturating_add(1)),
            // BOLT 7 requires this bit to be set.
            message_flags: 1,
            channel_flags: is_second.into(),
            cltv_expiry_delta: wanted.cltv_delta,
            htlc_minimum_msat: wanted.min_msat,
            htlc_maximum_msat: wanted.max_msat,
            fee_base_msat: wanted.base_msat,
            fee_proportional_millionths: wanted.ppm,
            excess_data: Vec::new(),
        })
    }
}
