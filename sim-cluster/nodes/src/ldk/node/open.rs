//! Connects to peers, opens and lists channels, sets their policies, and sweeps closed ones.

use super::pay::public_key;
use super::start::{MIN_CLTV_DELTA, PEERS};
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

/// The time that a peer has to accept a channel.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time a connection is reported as failed, but the node keeps retrying.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The fee rate of sweeps, which are not urgent, in sat per 1,000 weight units.
const SWEEP_FEE_RATE: u32 = 253;

/// A request to open a channel that has not been answered yet.
pub(super) struct Opening {
    done: oneshot::Sender<Result<wire::Opening, String>>,
    /// The funding transaction and its fee in sat.
    funding: Option<(Transaction, u64)>,
}

impl Node {
    /// Opens a channel, and returns once its funding transaction is in the mempool.
    pub(super) async fn open(
        &self,
        peer: &NodeKey,
        capacity_sat: u64,
        peer_msat: u64,
    ) -> Result<wire::Opening, Refusal> {
        let peer = public_key(peer)?;
        let user_channel_id = random().or_else(|error| refused(error.to_string()))?;
        let user_channel_id =
            user_channel_id.first_chunk::<16>().map_or(0, |bytes| u128::from_be_bytes(*bytes));
        let (done, opened) = oneshot::channel();
        lock(&self.openings).insert(user_channel_id, Opening { done, funding: None });

        let requested =
            self.manager.create_channel(peer, capacity_sat, peer_msat, user_channel_id, None, None);
        let outcome = match requested {
            Err(error) => Err(format!("{error:?}")),
            Ok(_) => {
                self.persist_and_wake();
                let outcome = tokio::time::timeout(OPEN_TIMEOUT, opened).await;
                let timed_out = || {
                    Err(format!(
                        "the peer did not accept the channel within {} s",
                        OPEN_TIMEOUT.as_secs()
                    ))
                };
                outcome.ok().and_then(Result::ok).unwrap_or_else(timed_out)
            }
        };

        lock(&self.openings).remove(&user_channel_id);
        outcome.or_else(refused)
    }

    /// Creates the funding transaction of a channel that the peer has accepted.
    pub(super) async fn fund(
        self: Arc<Self>,
        channel: LdkChannel,
        peer: PublicKey,
        script: ScriptBuf,
        sat: u64,
        user_channel_id: u128,
    ) {
        let coins = self.chain.coins(self.wallet.script().to_hex_string()).await;
        let coins = coins.map_err(|error| error.to_string());
        let payment = coins.and_then(|coins| self.wallet.pay(&coins, script, sat));
        let funded = payment.and_then(|payment| {
            if let Some(opening) = lock(&self.openings).get_mut(&user_channel_id) {
                opening.funding = Some((payment.transaction.clone(), payment.fee_sat));
            }
            let result =
                self.manager.funding_transaction_generated(channel, peer, payment.transaction);
            result.map_err(|error| format!("{error:?}"))
        });

        if let Err(reason) = funded {
            let _ =
                self.manager.force_close_broadcasting_latest_txn(&channel, &peer, reason.clone());
            self.opening_failed(user_channel_id, reason);
        }
        self.persist_and_wake();
    }

    /// Broadcasts the funding transaction, once both sides have signed the first commitment.
    pub(super) async fn broadcast_funding(self: Arc<Self>, user_channel_id: u128, funding: String) {
        let Some(Opening { done, funding: Some((transaction, chain_fee_sat)) }) =
            lock(&self.openings).remove(&user_channel_id)
        else {
            return;
        };
        let submitted = self.chain.submit(serialize_hex(&transaction)).await;
        let opened = submitted.map(|_| wire::Opening { funding, chain_fee_sat });
        // The client may have disconnected.
        let _ = done.send(opened.map_err(|error| error.to_string()));
    }

    /// Fails the request to open a channel. Returns whether there was one.
    pub(super) fn opening_failed(&self, user_channel_id: u128, reason: String) -> bool {
        let opening = lock(&self.openings).remove(&user_channel_id);
        opening.map(|opening| opening.done.send(Err(reason))).is_some()
    }

    /// Sends the outputs of a closed channel to the node's wallet.
    pub(super) async fn sweep(self: Arc<Self>, outputs: Vec<SpendableOutputDescriptor>) {
        let outputs: Vec<&SpendableOutputDescriptor> = outputs.iter().collect();
        let destination = self.wallet.script();
        let secp = self.wallet.secp();
        let signed = self.keys.spend_spendable_outputs(
            &outputs,
            Vec::new(),
            destination,
            SWEEP_FEE_RATE,
            None,
            secp,
        );
        let Ok(transaction) = signed else {
            eprintln!("warning: the outputs of a closed channel are too small to sweep");
            return;
        };
        if let Err(error) = self.chain.submit(serialize_hex(&transaction)).await {
            eprintln!("warning: cannot sweep the outputs of a closed channel: {error}");
        }
    }

    /// Sets the fees and the CLTV delta that the node announces for a channel.
    pub(super) fn set_policy(
        &self,
        channel: ChannelId,
        base_msat: u32,
        ppm: u32,
        cltv: u16,
    ) -> Result<(), Refusal> {
        let details = self.channel(channel)?;
        let peer = details.counterparty.node_id;
        let cltv = cltv.max(MIN_CLTV_DELTA);

        // LDK announces only changes, and keeps accepting the previous policy for some minutes. Two
        // updates force an announcement, and give the previous policy the new fees too.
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
        self.persist_and_wake();
        Ok(())
    }

    /// Connects to a peer, and keeps reconnecting, also after a restart.
    pub(super) async fn connect(&self, peer: &NodeKey, address: SocketAddr) -> Result<(), Refusal> {
        if !address.ip().is_loopback() {
            return refused(format!(
                "{address} is not a loopback address; peers must be on this machine"
            ));
        }

        let key = public_key(peer)?;
        let written = {
            // The file is written under the lock, so that the newest version is written last.
            let mut addresses = lock(&self.addresses);
            addresses.insert(key, address);
            let entry =
                |(key, address): (&PublicKey, &SocketAddr)| (NodeKey(key.serialize()), *address);
            let entries: Vec<(NodeKey, SocketAddr)> = addresses.iter().map(entry).collect();
            let text = serde_json::to_vec(&entries).map_err(std::io::Error::from);
            text.and_then(|text| self.persister.store.write(PEERS, &text))
        };
        written.or_else(|error| refused(error.to_string()))?;

        self.dial.notify_one();
        let connected = async {
            while self.peers.peer_by_node_id(&key).is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connected).await;
        connected.or_else(|_| refused(format!("{address} is not responding; retrying")))
    }

    pub(super) fn info(&self) -> NodeInfo {
        NodeInfo {
            key: self.key(),
            alias: self.options.alias.clone(),
            implementation: "LDK 0.2".to_owned(),
            chain: "regtest".to_owned(),
            height: Height(self.manager.current_best_block().height),
            synced: self.is_synced.load(std::sync::atomic::Ordering::Relaxed),
            peers_at: self.options.listen,
            wallet_script: self.wallet.script().to_hex_string(),
        }
    }

    /// The open channels, in the order of their ids.
    pub(super) fn channels(&self) -> ChannelList {
        let _guard = lock(&self.height_lock);
        let height = Height(self.manager.current_best_block().height);
        let mut channels: Vec<ChannelFields> =
            self.manager.list_channels().iter().filter_map(fields).collect();
        channels.sort_by_key(|channel| channel.channel);
        ChannelList { height, channels }
    }
}

/// Describes a channel for the control API. LDK reports only what each end can spend, so the
/// reserve is added to get the exact balance.
pub(super) fn fields(details: &ChannelDetails) -> Option<ChannelFields> {
    let channel = ChannelId(details.short_channel_id?);
    let capacity = details.channel_value_satoshis.saturating_mul(1_000);
    let incoming = details.pending_inbound_htlcs.iter().map(|htlc| htlc.amount_msat);
    let outgoing = details.pending_outbound_htlcs.iter().map(|htlc| htlc.amount_msat);
    let locked = incoming.chain(outgoing).fold(0, u64::saturating_add);
    let free = capacity.saturating_sub(locked);

    let balance = |spendable: u64, reserve_sat: u64| {
        // A spendable amount of zero can mean any balance up to the reserve.
        (spendable > 0).then(|| spendable.saturating_add(reserve_sat.saturating_mul(1_000)))
    };
    let own_reserve = details.unspendable_punishment_reserve.unwrap_or_default();
    let local = balance(details.outbound_capacity_msat, own_reserve);
    let remote =
        balance(details.inbound_capacity_msat, details.counterparty.unspendable_punishment_reserve);

    // A balance that is still unknown is the rest of the capacity.
    let local = local.unwrap_or_else(|| free.saturating_sub(remote.unwrap_or_default()));
    let remote = remote.unwrap_or_else(|| free.saturating_sub(local));

    let max_inbound_htlc = details.inbound_htlc_maximum_msat.unwrap_or(u64::MAX);
    let htlcs =
        details.pending_inbound_htlcs.len().saturating_add(details.pending_outbound_htlcs.len());
    Some(ChannelFields {
        channel,
        peer: NodeKey(details.counterparty.node_id.serialize()),
        capacity_msat: Msat(capacity),
        local_msat: Msat(local),
        remote_msat: Msat(remote),
        can_send_msat: Msat(details.next_outbound_htlc_limit_msat),
        can_receive_msat: Msat(details.inbound_capacity_msat.min(max_inbound_htlc)),
        usable: details.is_usable,
        open_htlcs: u32::try_from(htlcs).unwrap_or(u32::MAX),
        funding: details
            .funding_txo
            .map(|outpoint| format!("{}:{}", outpoint.txid, outpoint.index))
            .unwrap_or_default(),
    })
}
