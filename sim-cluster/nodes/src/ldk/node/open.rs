//! Channels and the coins that fund them.

use super::pay::public_key;
use super::start::{CLTV_MIN, PEERS};
use super::{Node, lock, random, refused};
use bitcoin::consensus::encode::serialize_hex;
use bitcoin::secp256k1::PublicKey;
use bitcoin::{ScriptBuf, Transaction};
use debal_lightning::ldk::wire::{self, ChannelFields, ChannelList, NodeInfo, Refusal};
use debal_types::Height;
use debal_types::{ChannelId, Msat, NodeKey};
use lightning::ln::channel_state::ChannelDetails;
use lightning::ln::types::ChannelId as LdkChannel;
use lightning::sign::{OutputSpender as _, SpendableOutputDescriptor};
use lightning::util::config::ChannelConfigUpdate;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Time a peer has to agree to a channel.
const OPEN_LIMIT: Duration = Duration::from_secs(30);
/// Time a connection to a peer may take before it is reported; the node goes on dialling.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// Satoshi for 1,000 weight units of a transaction that nobody waits for.
const SWEEP_RATE: u32 = 253;

/// A channel that somebody waits for.
pub(super) struct Opening {
    done: oneshot::Sender<Result<wire::Opening, String>>,
    funding: Option<(Transaction, u64)>,
}

impl Node {
    /// Opens a channel; returns once its transaction waits for a block.
    pub(super) async fn open(
        &self,
        peer: &NodeKey,
        capacity_sat: u64,
        peer_msat: u64,
    ) -> Result<wire::Opening, Refusal> {
        let peer = public_key(peer)?;
        let number = random().or_else(|error| refused(error.to_string()))?;
        let number = number.first_chunk::<16>().map_or(0, |bytes| u128::from_be_bytes(*bytes));
        let (done, opened) = oneshot::channel();
        lock(&self.openings).insert(number, Opening { done, funding: None });
        let asked = self.manager.create_channel(peer, capacity_sat, peer_msat, number, None, None);
        let outcome = match asked {
            Err(error) => Err(format!("{error:?}")),
            Ok(_) => {
                self.send_out();
                let outcome = tokio::time::timeout(OPEN_LIMIT, opened).await;
                let late = || {
                    Err(format!(
                        "the peer did not accept the channel within {} s",
                        OPEN_LIMIT.as_secs()
                    ))
                };
                outcome.ok().and_then(Result::ok).unwrap_or_else(late)
            }
        };
        lock(&self.openings).remove(&number);
        outcome.or_else(refused)
    }

    /// The peer agrees: pay into the channel.
    pub(super) async fn fund(
        self: Arc<Self>,
        channel: LdkChannel,
        peer: PublicKey,
        script: ScriptBuf,
        sat: u64,
        number: u128,
    ) {
        let coins = self.chain.coins(self.wallet.script().to_hex_string()).await;
        let paid = coins.map_err(|error| error.to_string());
        let paid = paid.and_then(|coins| self.wallet.pay(&coins, script, sat));
        let funded = paid.and_then(|payment| {
            if let Some(opening) = lock(&self.openings).get_mut(&number) {
                opening.funding = Some((payment.transaction.clone(), payment.fee_sat));
            }
            let given =
                self.manager.funding_transaction_generated(channel, peer, payment.transaction);
            given.map_err(|error| format!("{error:?}"))
        });
        if let Err(why) = funded {
            let _ = self.manager.force_close_broadcasting_latest_txn(&channel, &peer, why.clone());
            self.opening_failed(number, why);
        }
        self.send_out();
    }

    /// Both have signed: the channel lacks nothing but a block.
    pub(super) async fn signed(self: Arc<Self>, number: u128, funding: String) {
        let Some(Opening { done, funding: Some((transaction, chain_fee_sat)) }) =
            lock(&self.openings).remove(&number)
        else {
            return;
        };
        let taken = self.chain.submit(serialize_hex(&transaction)).await;
        let opened = taken.map(|_| wire::Opening { funding, chain_fee_sat });
        // Whoever asked may have gone.
        let _ = done.send(opened.map_err(|error| error.to_string()));
    }

    /// Returns whether somebody waited for the channel.
    pub(super) fn opening_failed(&self, number: u128, why: String) -> bool {
        let opening = lock(&self.openings).remove(&number);
        // Whoever asked may have gone.
        opening.map(|opening| opening.done.send(Err(why))).is_some()
    }

    /// Coins from a closed channel come home.
    pub(super) async fn sweep(self: Arc<Self>, outputs: Vec<SpendableOutputDescriptor>) {
        let outputs: Vec<&SpendableOutputDescriptor> = outputs.iter().collect();
        let (home, secp) = (self.wallet.script(), self.wallet.secp());
        let signed =
            self.keys.spend_spendable_outputs(&outputs, Vec::new(), home, SWEEP_RATE, None, secp);
        let Ok(transaction) = signed else {
            eprintln!("warning: the outputs of a closed channel are too small to sweep");
            return;
        };
        if let Err(error) = self.chain.submit(serialize_hex(&transaction)).await {
            eprintln!("warning: cannot sweep the outputs of a closed channel: {error}");
        }
    }

    /// Sets the public fee of one direction.
    pub(super) fn set_policy(
        &self,
        channel: ChannelId,
        (base_msat, ppm): (u32, u32),
        cltv: u16,
    ) -> Result<(), Refusal> {
        let details = self.channel(channel)?;
        let (peer, cltv) = (details.counterparty.node_id, cltv.max(CLTV_MIN));
        // LDK announces changes only, and honours the policy before the last change for minutes.
        // The first step makes the second one a change, and nobody pays by the fees of before.
        for cltv in [cltv.saturating_add(1), cltv] {
            let update = ChannelConfigUpdate {
                forwarding_fee_base_msat: Some(base_msat),
                forwarding_fee_proportional_millionths: Some(ppm),
                cltv_expiry_delta: Some(cltv),
                ..ChannelConfigUpdate::default()
            };
            let channels = [details.channel_id];
            let set = self.manager.update_partial_channel_config(&peer, &channels, &update);
            set.or_else(|error| refused(format!("{error:?}")))?;
        }
        self.send_out();
        Ok(())
    }

    /// Connects to a peer and goes on doing so, after a restart too.
    pub(super) async fn connect(&self, peer: &NodeKey, address: SocketAddr) -> Result<(), Refusal> {
        if !address.ip().is_loopback() {
            return refused(format!(
                "{address} is not a loopback address; peers must be on this machine"
            ));
        }
        let key = public_key(peer)?;
        let written = {
            // Written while it is held, so that the newest is what stays.
            let mut addresses = lock(&self.addresses);
            addresses.insert(key, address);
            let known =
                |(key, address): (&PublicKey, &SocketAddr)| (NodeKey(key.serialize()), *address);
            let known: Vec<(NodeKey, SocketAddr)> = addresses.iter().map(known).collect();
            let text = serde_json::to_vec(&known).map_err(std::io::Error::from);
            text.and_then(|text| self.persister.store.write(PEERS, &text))
        };
        written.or_else(|error| refused(error.to_string()))?;
        self.dial.notify_one();
        let connected = async {
            while self.peers.peer_by_node_id(&key).is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let connected = tokio::time::timeout(CONNECT_LIMIT, connected).await;
        connected.or_else(|_| refused(format!("{address} is not responding; retrying")))
    }

    /// Who the node is.
    pub(super) fn about(&self) -> NodeInfo {
        NodeInfo {
            key: self.key(),
            alias: self.options.alias.clone(),
            implementation: "LDK 0.2".to_owned(),
            chain: "regtest".to_owned(),
            height: Height(self.manager.current_best_block().height),
            synced: self.follows.load(std::sync::atomic::Ordering::Relaxed),
            peers_at: self.options.listen,
            wallet_script: self.wallet.script().to_hex_string(),
        }
    }

    /// Its open channels.
    pub(super) fn channels(&self) -> ChannelList {
        let _still = lock(&self.blocks);
        let height = Height(self.manager.current_best_block().height);
        let mut channels: Vec<ChannelFields> =
            self.manager.list_channels().iter().filter_map(fields).collect();
        channels.sort_by_key(|channel| channel.channel);
        ChannelList { height, channels }
    }
}

/// A channel as its owner can use it. LDK tells what can be spent, without what each end has to
/// keep: the exact balance is the sum of both.
pub(super) fn fields(details: &ChannelDetails) -> Option<ChannelFields> {
    let channel = ChannelId(details.short_channel_id?);
    let capacity = details.channel_value_satoshis.saturating_mul(1_000);
    let incoming = details.pending_inbound_htlcs.iter().map(|htlc| htlc.amount_msat);
    let outgoing = details.pending_outbound_htlcs.iter().map(|htlc| htlc.amount_msat);
    let locked = incoming.chain(outgoing).fold(0, u64::saturating_add);
    let free = capacity.saturating_sub(locked);
    let with = |capacity: u64, reserve_sat: u64| {
        // Nothing to spend may mean any balance below the reserve.
        (capacity > 0).then(|| capacity.saturating_add(reserve_sat.saturating_mul(1_000)))
    };
    let own_reserve = details.unspendable_punishment_reserve.unwrap_or_default();
    let local = with(details.outbound_capacity_msat, own_reserve);
    let remote =
        with(details.inbound_capacity_msat, details.counterparty.unspendable_punishment_reserve);
    let local = local.unwrap_or_else(|| free.saturating_sub(remote.unwrap_or_default()));
    let remote = remote.unwrap_or_else(|| free.saturating_sub(local));
    let receive = details.inbound_htlc_maximum_msat.unwrap_or(u64::MAX);
    let htlcs =
        details.pending_inbound_htlcs.len().saturating_add(details.pending_outbound_htlcs.len());
    Some(ChannelFields {
        channel,
        peer: NodeKey(details.counterparty.node_id.serialize()),
        capacity_msat: Msat(capacity),
        local_msat: Msat(local),
        remote_msat: Msat(remote),
        can_send_msat: Msat(details.next_outbound_htlc_limit_msat),
        can_receive_msat: Msat(details.inbound_capacity_msat.min(receive)),
        usable: details.is_usable,
        open_htlcs: u32::try_from(htlcs).unwrap_or(u32::MAX),
        funding: details
            .funding_txo
            .map(|at| format!("{}:{}", at.txid, at.index))
            .unwrap_or_default(),
    })
}
