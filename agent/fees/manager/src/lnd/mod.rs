//! The [`FeeNode`] implementation for lnd.
//!
//! A lost response is reported as unknown, never as a rejection. A channel that is missing from the
//! graph is still listed, and a failed query about one channel or peer does not end the pass.

mod convert;
mod max_htlc;

use crate::behind::SyncTracker;
use crate::error::NodeError;
use crate::history::ForwardRow;
use crate::node::{Failures, FeeNode, ForwardsCursor, Page, Settlements, Target};
use crate::signed;
use async_trait::async_trait;
use convert::{
    constraints, funds, graph_id, is_rejected_forward, missed, policy, row, stream_error,
    time_lock_range,
};
use debal_fees::state::{Alternative, Channel, Node, NodeState, Peer, Policy, Switches};
use debal_fees::{Needs, PolicyUpdate, Status};
use debal_lightning::lnd::{
    Edge, Error, Feature, HistoryQuery, Identity, InboundFee, Lnd, StatusAction, Version,
};
use debal_types::{ChannelId, NodeKey};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The page size for forwards, which is the most that lnd allows.
const PAGE_SIZE: u32 = 50_000;
/// With more public channels than this, one `GetNodeInfo` replaces a `GetChanInfo` for each.
const FEW_CHANNELS: usize = 4;
/// The lowest block height in an alias id.
const ALIAS_BLOCK: i64 = 16_000_000;
/// The depth at which lnd acts on the close of a large channel (`CloseConfsForCapacity`).
const MAX_CLOSE_CONFIRMATIONS: i64 = 6;
/// The maximum number of notes that are queued for [`FeeNode::remarks`].
const REMARKS_MAX: usize = 100;

/// An LND node.
#[derive(Debug)]
pub struct LndNode {
    lnd: Lnd,
    own: NodeKey,
    /// Whether the operator says that lnd runs with `accept-positive-inbound-fees`. No RPC reports
    /// it.
    accepts_positive_inbound: bool,
    sync: SyncTracker,
    cache: Mutex<Cache>,
    rejects_forwards: Arc<AtomicBool>,
}

/// Data from the last reading, for later calls about a channel or a peer.
#[derive(Debug, Default)]
struct Cache {
    version: Option<Version>,
    channels: BTreeMap<u64, GraphEntry>,
    /// The peers' aliases, by their keys.
    names: BTreeMap<String, String>,
    remarks: Vec<String>,
    /// Whether a channel carries Taproot Assets, where that has been checked.
    has_assets: BTreeMap<u64, bool>,
}

#[derive(Debug, Clone, Copy)]
struct GraphEntry {
    graph_id: u64,
    /// Whether the graph lacks the channel although the node lists it.
    is_lost: bool,
}

impl LndNode {
    /// Connects, and reads the node's identity.
    pub async fn connect(lnd: Lnd, accepts_positive_inbound: bool) -> Result<Self, NodeError> {
        let own = lnd.get_info().await?.node;
        Ok(Self {
            lnd,
            own,
            accepts_positive_inbound,
            sync: SyncTracker::default(),
            cache: Mutex::default(),
            rejects_forwards: Arc::default(),
        })
    }

    /// Configures a single pass. If the rules use `synced_to_chain` and the node is not synced, it
    /// is polled until it is, or until `grace_period` is over. Without this, the node counts as
    /// unsynced once [`FeeNode::poll_sync_status`] has found it so for five minutes.
    #[must_use]
    pub fn with_sync_timeout(mut self, grace_period: Duration) -> Self {
        self.sync.grace_period = grace_period;
        self.sync.polls = true;
        self
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        // No panic can leave the data inconsistent, so poisoning is ignored.
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remark(&self, text: String) {
        let remarks = &mut self.cache().remarks;
        if remarks.len() < REMARKS_MAX && !remarks.contains(&text) {
            remarks.push(text);
        }
    }

    /// Turns the failure of a query about one channel or peer into a note and `None`. It is an
    /// error only if the node is unavailable or denies access.
    async fn optional<T>(
        &self,
        what: &str,
        response: debal_lightning::lnd::Result<T>,
    ) -> Result<Option<T>, NodeError> {
        let error = match response {
            Ok(found) => return Ok(Some(found)),
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => self.classify_error(error).await,
        };
        if error.ends_run() {
            return Err(error);
        }
        self.remark(format!("{what} is skipped: {error}"));
        Ok(None)
    }

    /// A timeout or an internal error of one query looks like an unavailable node. A `GetInfo` call
    /// distinguishes the two.
    async fn classify_error(&self, error: Error) -> NodeError {
        match error {
            Error::Unavailable { reason } if self.lnd.get_info().await.is_ok() => {
                NodeError::Broken(reason)
            }
            error => error.into(),
        }
    }

    /// The node's identity, and whether the rules see it as synced to the chain.
    async fn identity(&self, needs: &Needs) -> Result<(Identity, bool), NodeError> {
        loop {
            let identity = self.lnd.get_info().await?;
            let cut_off = self.sync.is_cut_off(identity.synced_to_chain);
            if cut_off || identity.synced_to_chain || !needs.synced || !self.sync.polls {
                return Ok((identity, !cut_off));
            }
            tokio::time::sleep(self.sync.poll_interval()).await;
        }
    }

    async fn node(
        &self,
        identity: &Identity,
        needs: &Needs,
        now_s: i64,
    ) -> Result<Node, NodeError> {
        let version = identity.version;
        let mut estimates = BTreeMap::new();
        for &target in &needs.fee_targets {
            let what = format!("the fee estimate for {target} blocks");
            if let Some(found) = self.optional(&what, self.lnd.estimate_fee(target).await).await? {
                estimates.insert(target, signed(found.sat_per_kw));
            }
        }

        // `needs` lists a target of one block as two, because older nodes use that estimate
        // instead. A node that can estimate for one block is asked for that as well.
        if needs.fee_targets.contains(&2) && version.has(Feature::OneBlockTargets) {
            let found = self.lnd.estimate_next_block().await;
            if let Some(found) = self.optional("the fee estimate for the next block", found).await?
            {
                estimates.insert(1, signed(found.sat_per_kw));
            }
        }

        Ok(Node {
            pubkey: identity.node.to_string(),
            alias: identity.alias.clone(),
            version: identity.version_text.clone(),
            supports_inbound_fees: version.has(Feature::InboundFees),
            accept_positive_inbound_fees: self.accepts_positive_inbound,
            time_lock_delta_range: time_lock_range(version),
            block_height: i64::from(identity.block_height),
            now: now_s,
            synced_to_chain: identity.synced_to_chain,
            fee_estimates_sat_per_kw: estimates,
            transactions: Vec::new(),
            peers: BTreeMap::new(),
            forwards: Vec::new(),
            failed_forwards: Vec::new(),
            lacks: BTreeSet::new(),
        })
    }

    /// Our announced channels by id, in one call. lnd leaves out private, unconfirmed and zombie
    /// channels; those, and all of them if the call fails, are requested one by one.
    async fn announced_edges(
        &self,
        listed: &[debal_lightning::lnd::Channel],
    ) -> BTreeMap<u64, Edge> {
        if listed.iter().filter(|channel| !channel.private).count() <= FEW_CHANNELS {
            return BTreeMap::new();
        }
        let with_channels = true;
        let edges = self.lnd.get_node_info(&self.own, with_channels).await.map(|node| node.edges);
        edges.unwrap_or_default().into_iter().map(|edge| (edge.channel_id, edge)).collect()
    }

    /// A channel's edge in the graph, and whether the graph has lost it.
    async fn edge(
        &self,
        channel: &debal_lightning::lnd::Channel,
    ) -> Result<(Option<Edge>, bool), NodeError> {
        let response = self.lnd.get_chan_info(graph_id(channel)).await;
        // A "zombie" edge still exists, and cannot be added again.
        let is_lost =
            matches!(&response, Err(Error::NotFound { reason }) if !reason.contains("zombie"));
        let what = format!("the channel {}", ChannelId(channel.channel_id));
        Ok((self.optional(&what, response).await?, is_lost))
    }

    async fn peer(&self, key: &NodeKey, needs: &Needs) -> Result<Option<Peer>, NodeError> {
        let response = self.lnd.get_node_info(key, needs.alternatives).await;
        let node = self.optional(&format!("the peer {key}"), response).await?;
        Ok(node.map(|node| Peer {
            alternatives: needs.alternatives.then(|| self.alternatives(key, &node.edges)),
            alias: node.alias,
            num_channels: i64::from(node.channels),
            total_capacity: signed(node.capacity_sat),
        }))
    }

    /// The other nodes' channels to a peer. Those without an announced policy cannot be used.
    fn alternatives(&self, peer: &NodeKey, edges: &[Edge]) -> Vec<Alternative> {
        let others = edges.iter().filter(|edge| edge.other(peer) != Some(self.own));
        let to_alternative = |edge: &Edge| {
            let policy = edge.policy_of_peer(peer)?;
            Some(Alternative {
                capacity: signed(edge.capacity_sat),
                fee_ppm: signed(policy.fee_rate_ppm),
                disabled: policy.disabled,
            })
        };
        others.filter_map(to_alternative).collect()
    }

    fn channel(&self, channel: &debal_lightning::lnd::Channel, edge: Option<&Edge>) -> Channel {
        let ours = edge.and_then(|edge| edge.policy_of(&self.own));
        Channel {
            chan_id: channel.channel_id,
            channel_point: channel.point.to_string(),
            remote_pubkey: channel.peer.to_string(),
            active: channel.active,
            private: channel.private,
            initiator: channel.initiator,
            funds: funds(channel),
            local_constraints: constraints(&channel.local_limits),
            remote_constraints: constraints(&channel.remote_limits),
            local_policy: ours.map(policy).unwrap_or_default(),
            remote_policy: edge.and_then(|edge| edge.policy_of_peer(&self.own)).map(policy),
            switches: Switches {
                confirmed_id: channel.confirmed_id,
                absent_from_graph: ours.is_none(),
                ..Switches::default()
            },
            fee_trials: Vec::new(),
        }
    }

    /// The forwards, without a fee for those that have sold Taproot Assets.
    async fn rows(
        &self,
        forwards: &[debal_lightning::lnd::Forward],
    ) -> Result<Vec<ForwardRow>, NodeError> {
        let mut rows: Vec<ForwardRow> = forwards.iter().map(row).collect();
        // Such a sale has a tiny outgoing HTLC, so only channels with a fee of over a tenth of the
        // amount are checked. A node without assets is then hardly ever queried.
        let suspects = rows.iter().filter(|row| row.fee_msat > row.out_msat / 10);
        let mut unchecked: BTreeSet<u64> = suspects.map(|row| row.channel_out).collect();
        unchecked.retain(|id| !self.cache().has_assets.contains_key(id));
        if !unchecked.is_empty() {
            let assets = self.lnd.asset_channels().await?;
            let checked = unchecked.union(&assets).map(|id| (*id, assets.contains(id)));
            self.cache().has_assets.extend(checked);
        }

        let cache = self.cache();
        for row in &mut rows {
            if cache.has_assets.get(&row.channel_out) == Some(&true) {
                row.fee_msat = 0;
            }
        }
        Ok(rows)
    }

    fn cache_channels(
        &self,
        version: Version,
        entries: BTreeMap<u64, GraphEntry>,
        listed: &[debal_lightning::lnd::Channel],
    ) {
        let alias = |channel: &debal_lightning::lnd::Channel| {
            Some((channel.peer.to_string(), channel.peer_alias.clone()?))
        };
        let mut cache = self.cache();
        cache.version = Some(version);
        cache.channels = entries;
        cache.names = listed.iter().filter_map(alias).collect();
    }

    /// A channel's entry in the graph. The node's channels are listed first if none is cached.
    async fn graph_entry(&self, chan_id: u64) -> Result<Option<GraphEntry>, NodeError> {
        let known = {
            let cache = self.cache();
            (!cache.channels.is_empty()).then(|| cache.channels.get(&chan_id).copied())
        };
        if let Some(known) = known {
            return Ok(known);
        }

        let listed = self.lnd.list_channels().await?;
        let to_entry = |channel: &debal_lightning::lnd::Channel| {
            (channel.channel_id, GraphEntry { graph_id: graph_id(channel), is_lost: false })
        };
        let mut cache = self.cache();
        cache.channels = listed.iter().map(to_entry).collect();
        Ok(cache.channels.get(&chan_id).copied())
    }
}

#[async_trait]
impl FeeNode for LndNode {
    async fn state(&self, now_s: i64, needs: &Needs) -> Result<NodeState, NodeError> {
        let (identity, synced_to_chain) = self.identity(needs).await?;
        let node = self.node(&identity, needs, now_s).await?;
        let mut node = Node { synced_to_chain, ..node };

        let mut channels = Vec::new();
        let mut known = BTreeMap::new();
        let listed = self.lnd.list_channels().await?;
        let announced = self.announced_edges(&listed).await;
        for channel in &listed {
            let (edge, is_lost) = match announced.get(&graph_id(channel)) {
                Some(edge) => (Some(*edge), false),
                None => self.edge(channel).await?,
            };
            known.insert(channel.channel_id, GraphEntry { graph_id: graph_id(channel), is_lost });
            channels.push(self.channel(channel, edge.as_ref()));

            let key = channel.peer.to_string();
            if (needs.peers || needs.alternatives)
                && let std::collections::btree_map::Entry::Vacant(slot) = node.peers.entry(key)
                && let Some(peer) = self.peer(&channel.peer, needs).await?
            {
                slot.insert(peer);
            }
        }
        self.cache_channels(identity.version, known, &listed);

        let state = NodeState { node, channels, circuitbreaker: None };
        state.check().map_err(|error| NodeError::Broken(error.to_string()))?;
        Ok(state)
    }

    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError> {
        let query = HistoryQuery::between(from_s.unsigned_abs(), to_s.unsigned_abs());
        let forwards = self.lnd.forwarding_history(query).collect().await?;
        self.rows(&forwards).await
    }

    /// Pages by time, because lnd would walk over every record that an offset skips. The last
    /// second of a page is returned again in the next.
    async fn forwards_page(&self, from: ForwardsCursor, to_s: i64) -> Result<Page, NodeError> {
        let start_s = from.from_s.max(0).unsigned_abs();
        let query = HistoryQuery::between(start_s, to_s.max(0).unsigned_abs());
        let query = HistoryQuery { page_size: PAGE_SIZE, ..query };
        let page = self.lnd.forwarding_history(query).next_page().await?;
        let page = page.unwrap_or_default();

        let more = page.len() >= PAGE_SIZE as usize;
        let last_s = page.last().map_or(start_s, |last| last.settled_ns / 1_000_000_000);
        // Skip a second that fills a whole page, or the reading would never end.
        let next_s = if more && last_s <= start_s { start_s + 1 } else { last_s };
        let next = ForwardsCursor { from_s: signed(next_s), after: None };
        Ok(Page { forwards: self.rows(&page).await?, next, more })
    }

    /// Queries only the block of the opening, because an old wallet has many transactions.
    async fn opening_fee(&self, channel: &Channel) -> Result<Option<i64>, NodeError> {
        let block = channel.opening_block();
        let height = i32::try_from(block).ok().filter(|_| block < ALIAS_BLOCK);
        let height = height.ok_or_else(|| {
            NodeError::Refused("its funding transaction is not confirmed yet".to_owned())
        })?;
        let found = self.lnd.get_transactions(height, height).await?;
        let txid = crate::policy::opening(channel);
        let ours = found.iter().find(|transaction| transaction.txid.to_string() == txid);
        Ok(ours.map(|transaction| signed(transaction.fee_sat)))
    }

    /// Polls only while the node is unsynced, to notice when it has caught up.
    async fn poll_sync_status(&self) {
        // An unavailable node is noticed by the next pass.
        if self.sync.is_unsynced()
            && let Ok(identity) = self.lnd.get_info().await
        {
            self.sync.is_cut_off(identity.synced_to_chain);
        }
    }

    fn key(&self) -> Option<String> {
        Some(self.own.to_string())
    }

    fn name_of(&self, peer: &str) -> Option<String> {
        self.cache().names.get(peer).cloned()
    }

    fn renews(&self, chan_id: u64) -> bool {
        let cache = self.cache();
        cache.version.is_some_and(|version| version.has(Feature::MissingEdges))
            && cache.channels.get(&chan_id).is_some_and(|listed| listed.is_lost)
    }

    fn close_delay_blocks(&self) -> i64 {
        let is_delayed = |version: Version| version.has(Feature::DelayedCloses);
        if self.cache().version.is_some_and(is_delayed) { MAX_CLOSE_CONFIRMATIONS } else { 0 }
    }

    async fn update(&self, target: Target<'_>, update: &PolicyUpdate) -> Result<(), NodeError> {
        let out_of_range = |what: &str| NodeError::Refused(format!("{what} is out of range"));
        let inbound = InboundFee {
            base_msat: i32::try_from(update.inbound_base_fee_msat)
                .map_err(|_| out_of_range("inbound_base_fee_msat"))?,
            rate_ppm: i32::try_from(update.inbound_fee_ppm)
                .map_err(|_| out_of_range("inbound_fee_ppm"))?,
        };
        let min_htlc_msat = update.min_htlc_msat.map(u64::try_from).transpose();
        let update = debal_lightning::lnd::PolicyUpdate {
            point: target.point.parse().map_err(|_| out_of_range("the channel point"))?,
            base_fee_msat: u32::try_from(update.base_fee_msat)
                .map_err(|_| out_of_range("base_fee_msat"))?,
            fee_rate_ppm: u32::try_from(update.fee_ppm).map_err(|_| out_of_range("fee_ppm"))?,
            time_lock_delta: u16::try_from(update.time_lock_delta)
                .map_err(|_| out_of_range("time_lock_delta"))?,
            min_htlc_msat: min_htlc_msat.map_err(|_| out_of_range("min_htlc_msat"))?,
            max_htlc_msat: Some(
                u64::try_from(update.max_htlc_msat).map_err(|_| out_of_range("max_htlc_msat"))?,
            ),
            inbound: Some(inbound),
        };

        if target.restores_edge && self.renews(target.chan_id) {
            return self.lnd.renew_channel_policy(&update).await.map_err(NodeError::from);
        }
        self.lnd.update_channel_policy(&update).await?;
        let version = self.cache().version;
        if version.is_some_and(|version| version < Version::new(0, 14, 0)) {
            return Err(NodeError::Unknown(
                "before 0.14, lnd does not report rejected updates".to_owned(),
            ));
        }
        Ok(())
    }

    async fn replace_max_htlc(
        &self,
        target: Target<'_>,
        old_msat: u64,
        new_msat: u64,
    ) -> Result<(), NodeError> {
        let update =
            max_htlc::update(target, self.policy(target.chan_id).await?, old_msat, new_msat)?;
        Ok(self.lnd.update_channel_policy(&update).await?)
    }

    async fn switch(&self, target: Target<'_>, status: Status) -> Result<(), NodeError> {
        let refused = |_| NodeError::Refused("the channel point cannot be read".to_owned());
        let point = target.point.parse().map_err(refused)?;
        let action = match status {
            Status::Enable => StatusAction::Enable,
            Status::Disable => StatusAction::Disable,
        };
        match self.lnd.update_chan_status(&point, action).await {
            // If lnd refuses to enable the channel now, hand its status back to lnd's automatic
            // management.
            Err(Error::Refused { .. }) if status == Status::Enable => {
                self.lnd.update_chan_status(&point, StatusAction::Auto).await?;
                let note =
                    "no action needed: the node enables the channel when the peer reconnects";
                Err(NodeError::Adjusted(note.to_owned()))
            }
            response => response.map_err(NodeError::from),
        }
    }

    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError> {
        let listed = self.graph_entry(chan_id).await?;
        let graph_id = listed.map_or(chan_id, |listed| listed.graph_id);
        match self.lnd.get_chan_info(graph_id).await {
            Ok(edge) => Ok(edge.policy_of(&self.own).map(policy)),
            // The channel is open, but missing from the graph.
            Err(Error::NotFound { .. }) if listed.is_some() => Ok(None),
            Err(error) => Err(self.classify_error(error).await),
        }
    }

    fn remarks(&self) -> Vec<String> {
        // A switch is the client's change from one transport to another, such as gRPC to REST.
        let switches = self.lnd.take_switches().into_iter();
        let describe = |switch: debal_lightning::lnd::Switch| {
            format!("{} failed ({}), now {}", switch.from, switch.reason, switch.to)
        };
        let skipped = std::mem::take(&mut self.cache().remarks);
        switches.map(describe).chain(skipped).collect()
    }

    fn rejects_forwards(&self) -> bool {
        self.rejects_forwards.load(Ordering::Relaxed)
    }

    async fn settlements(&self) -> Result<Settlements, NodeError> {
        max_htlc::settlements(&self.lnd).await
    }

    async fn failures(&self) -> Result<Failures, NodeError> {
        let events = self.lnd.subscribe_htlc_events().await.map_err(stream_error)?;
        // Whether lnd rejects all forwards can only change with a restart, which ends the stream.
        let rejects_forwards = Arc::clone(&self.rejects_forwards);
        rejects_forwards.store(false, Ordering::Relaxed);

        let failed = events.filter_map(move |event| {
            if event.as_ref().is_ok_and(is_rejected_forward) {
                rejects_forwards.store(true, Ordering::Relaxed);
            }
            let failed = event.map(missed).map_err(stream_error).transpose();
            std::future::ready(failed)
        });
        Ok(failed.boxed())
    }
}
