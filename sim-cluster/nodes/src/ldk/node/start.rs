//! Creates a node, or restores it from its directory after a shutdown or a crash.
//!
//! LDK prescribes the order: load the monitors, load the manager with them, replay the missed
//! blocks for each, and connect to peers last. A *leg* is a payment that a client controls step by
//! step. If a client had asked to claim one, the claim is repeated before the manager replays its
//! blocks, because the new height could otherwise make LDK fail the payment back.

use super::announced_limits::{LIMITS, LimitHandler};
use super::books::Books;
use super::frames::{FrameHandler, Peers};
use super::funding::FundingLookup;
use super::invoices::InvoiceStore;
use super::legs::{IncomingState, Legs};
use super::wallet::Wallet;
use super::{Node, NodeError, Options, Store, lock, random};
use crate::ldk::cluster::Chain;
use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::secp256k1::{PublicKey, SecretKey};
use bitcoin::{Block, BlockHash, Network, Transaction};
use debal_ldk_parts::persist::{MANAGER, MONITORS, Persister};
use debal_ldk_parts::router::Routes;
use debal_ldk_parts::{Broadcaster, Fees, Gossip, Graph, Log, Manager, Monitors};
use debal_lightning::ldk::wire::LedgerFields;
use debal_types::NodeKey;
use lightning::chain::channelmonitor::ChannelMonitor;
use lightning::chain::{BestBlock, Listen as _};
use lightning::ln::channelmanager::{ChainParameters, ChannelManagerReadArgs};
use lightning::ln::peer_handler::{IgnoringMessageHandler, MessageHandler};
use lightning::onion_message::messenger::NullMessageRouter;
use lightning::sign::{InMemorySigner, KeysManager, NodeSigner as _, Recipient};
use lightning::types::payment::{PaymentHash, PaymentPreimage};
use lightning::util::config::{MaxDustHTLCExposure, UserConfig};
use lightning::util::logger::Level;
use lightning::util::ser::ReadableArgs as _;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, mpsc, watch};

/// The file that lists the closed channels.
pub(super) const CLOSED: &str = "closed.json";
/// The file that lists the peers to connect to.
pub(super) const PEERS: &str = "peers.json";
/// The file with the seed from which all keys are derived.
const SEED: &str = "seed";
/// The smallest CLTV delta that LDK allows.
pub(super) const MIN_CLTV_DELTA: u16 = 48;

type Monitor = ChannelMonitor<InMemorySigner>;

/// The components that both a new and a restored channel manager need.
struct Components {
    keys: Arc<KeysManager>,
    monitors: Arc<Monitors>,
    broadcaster: Arc<Broadcaster>,
    fees: Arc<Fees>,
    routes: Arc<Routes>,
    log: Arc<Log>,
}

impl Node {
    /// Starts a node from its directory, and catches up with the chain.
    ///
    /// # Errors
    /// The chain is unreachable or not regtest, or the node's files cannot be loaded.
    pub async fn start(
        store: Store,
        chain: Chain,
        options: Options,
    ) -> Result<Arc<Self>, NodeError> {
        require_regtest(&chain).await?;
        let seed = load_or_create_seed(&store)?;
        let store = Arc::new(store);
        let log = Arc::new(Log(log_level()));
        let graph = Arc::new(Graph::new(Network::Regtest, Arc::clone(&log)));
        let (transactions, to_broadcast) = mpsc::unbounded_channel();
        let persister = Arc::new(Persister::new(Arc::clone(&store), Arc::new(Notify::new())));
        let components = Components::new(&seed, &graph, &persister, Broadcaster(transactions), log);

        let legs = Legs::read(&store)?;
        // On the first start, listing the monitors creates their directory.
        let monitor_names = store.list(MONITORS)?;
        let manager = match store.read(MANAGER)? {
            Some(bytes) => {
                components.restore_manager(&store, &chain, &bytes, monitor_names, &legs).await?
            }
            None => components.new_manager(&chain).await?,
        };

        let frames = Arc::default();
        let limits =
            LimitHandler::new(Arc::clone(&components.monitors), read_json(&store, LIMITS)?);
        let limits = Arc::new(limits);
        let (lookups, fundings) = mpsc::unbounded_channel();
        let gossip = components.gossip(&graph, FundingLookup(lookups));
        let peers = components.peers(&manager, &gossip, &frames, &limits)?;

        let key = components.keys.get_node_id(Recipient::Node);
        let key = key.map_err(|()| NodeError::Damaged("no node key".to_owned()))?;
        let ledger = LedgerFields { closed: read_json(&store, CLOSED)?, ..Default::default() };
        let node = Arc::new(Self {
            key,
            options,
            keys: components.keys,
            manager,
            monitors: components.monitors,
            peers,
            frames,
            limits,
            graph,
            routes: components.routes,
            persister,
            wallet: Wallet::new(wallet_key(&seed)?),
            chain,
            legs: Mutex::new(legs),
            height_lock: Mutex::default(),
            openings: Mutex::default(),
            payments: Mutex::default(),
            books: Mutex::new(Books::read(&store, ledger)?),
            failed_forwards: Default::default(),
            invoices: Mutex::new(InvoiceStore::read(&store)?),
            addresses: Mutex::new(peer_addresses(&store)?),
            dial: Notify::new(),
            offline_until: Mutex::default(),
            interceptor: Default::default(),
            is_synced: AtomicBool::new(true),
            ended: watch::Sender::new(None),
        });

        node.reconcile_after_restart();
        tokio::spawn(Arc::clone(&node).resolve_fundings(gossip, fundings));
        node.run(to_broadcast).await?;
        Ok(node)
    }
}

impl Components {
    fn new(
        seed: &[u8; 32],
        graph: &Arc<Graph>,
        persister: &Arc<Persister>,
        broadcaster: Broadcaster,
        log: Arc<Log>,
    ) -> Self {
        let now = super::unix_time();
        let v2_remote_key_derivation = true;
        let keys =
            KeysManager::new(seed, now.as_secs(), now.subsec_nanos(), v2_remote_key_derivation);
        let keys = Arc::new(keys);
        let broadcaster = Arc::new(broadcaster);
        let fees = Arc::new(Fees);

        let monitors = Arc::new(Monitors::new(
            None,
            Arc::clone(&broadcaster),
            Arc::clone(&log),
            Arc::clone(&fees),
            Arc::clone(persister),
            Arc::clone(&keys),
            keys.get_peer_storage_key(),
        ));
        let routes = Arc::new(Routes::new(graph, &log, &keys));
        Self { keys, monitors, broadcaster, fees, routes, log }
    }

    /// Creates a manager without channels.
    async fn new_manager(&self, chain: &Chain) -> Result<Arc<Manager>, NodeError> {
        let height = chain.tip().await?;
        let tip = block(chain, height).await?;
        let best_block = BestBlock::new(tip.block_hash(), height);
        Ok(Arc::new(Manager::new(
            Arc::clone(&self.fees),
            Arc::clone(&self.monitors),
            Arc::clone(&self.broadcaster),
            Arc::clone(&self.routes),
            Arc::new(NullMessageRouter {}),
            Arc::clone(&self.log),
            Arc::clone(&self.keys),
            Arc::clone(&self.keys),
            Arc::clone(&self.keys),
            config(),
            ChainParameters { network: Network::Regtest, best_block },
            tip.header.time,
        )))
    }

    /// Loads the stored manager and the monitors in `names`, and replays the blocks since then.
    async fn restore_manager(
        &self,
        store: &Store,
        chain: &Chain,
        bytes: &[u8],
        names: Vec<String>,
        legs: &Legs,
    ) -> Result<Arc<Manager>, NodeError> {
        let mut monitors = Vec::new();
        for name in names {
            let bytes = store.read(&format!("{MONITORS}/{name}"))?.unwrap_or_default();
            let read = <(BlockHash, Monitor)>::read(&mut &bytes[..], (&*self.keys, &*self.keys));
            let damaged = |error| NodeError::Damaged(format!("{MONITORS}/{name}: {error:?}"));
            monitors.push(read.map_err(damaged)?.1);
        }

        let arguments = ChannelManagerReadArgs::new(
            Arc::clone(&self.keys),
            Arc::clone(&self.keys),
            Arc::clone(&self.keys),
            Arc::clone(&self.fees),
            Arc::clone(&self.monitors),
            Arc::clone(&self.broadcaster),
            Arc::clone(&self.routes),
            Arc::new(NullMessageRouter {}),
            Arc::clone(&self.log),
            config(),
            monitors.iter().collect(),
        );
        let manager = <(BlockHash, Arc<Manager>)>::read(&mut &*bytes, arguments);
        let damaged = |error| NodeError::Damaged(format!("{MANAGER}: {error:?}"));
        let (_, manager) = manager.map_err(damaged)?;

        let tip = chain.tip().await?;
        for monitor in monitors {
            for height in monitor.current_best_block().height.saturating_add(1)..=tip {
                let block = block(chain, height).await?;
                let transactions: Vec<(usize, &Transaction)> =
                    block.txdata.iter().enumerate().collect();
                let broadcaster = Arc::clone(&self.broadcaster);
                let fees = Arc::clone(&self.fees);
                monitor.block_connected(
                    &block.header,
                    &transactions,
                    height,
                    broadcaster,
                    fees,
                    &self.log,
                );
            }
            let loaded = self.monitors.load_existing_monitor(monitor.channel_id(), monitor);
            loaded.map_err(|()| NodeError::Damaged("duplicate channel monitor".to_owned()))?;
        }

        for (_, leg) in legs.iter() {
            let incoming = leg.incoming.as_ref().map(|incoming| &incoming.state);
            if let Some(IncomingState::Claiming { secret, .. }) = incoming {
                manager.claim_funds(PaymentPreimage(*secret.expose()));
            }
        }

        for height in manager.current_best_block().height.saturating_add(1)..=tip {
            manager.block_connected(&block(chain, height).await?, height);
        }
        Ok(manager)
    }

    fn gossip(&self, graph: &Arc<Graph>, lookup: FundingLookup) -> Arc<Gossip> {
        Arc::new(Gossip::new(Arc::clone(graph), Some(Arc::new(lookup)), Arc::clone(&self.log)))
    }

    fn peers(
        &self,
        manager: &Arc<Manager>,
        gossip: &Arc<Gossip>,
        frames: &Arc<FrameHandler>,
        limits: &Arc<LimitHandler>,
    ) -> Result<Arc<Peers>, NodeError> {
        let handler = MessageHandler {
            chan_handler: Arc::clone(manager),
            route_handler: Arc::clone(gossip),
            onion_message_handler: Arc::new(IgnoringMessageHandler {}),
            custom_message_handler: Arc::clone(frames),
            send_only_message_handler: Arc::clone(limits),
        };
        let now_s = u32::try_from(super::unix_time().as_secs()).unwrap_or(u32::MAX);
        let random = random()?;
        let log = Arc::clone(&self.log);
        let keys = Arc::clone(&self.keys);
        Ok(Arc::new(Peers::new(handler, now_s, &random, log, keys)))
    }
}

impl Node {
    /// Reconciles the stored legs and invoices with the payments that LDK still knows. It runs
    /// before the background tasks start.
    fn reconcile_after_restart(&self) {
        use lightning::ln::channelmanager::RecentPaymentDetails as Recent;
        let known_to_ldk: Vec<[u8; 32]> = self
            .manager
            .list_recent_payments()
            .into_iter()
            .map(|payment| match payment {
                Recent::AwaitingInvoice { payment_id }
                | Recent::Pending { payment_id, .. }
                | Recent::Fulfilled { payment_id, .. }
                | Recent::Abandoned { payment_id, .. } => payment_id.0,
            })
            .collect();
        self.resume_invoices(&known_to_ldk);

        let mut legs = lock(&self.legs);
        let mut unsent = Vec::new();
        let mut failed_back = Vec::new();
        for (hash, leg) in legs.iter() {
            if matches!(leg.outgoing, Some(super::legs::Outgoing::Asked))
                && !known_to_ldk.contains(&hash.0)
            {
                unsent.push(hash);
            }
            let incoming_state = leg.incoming.as_ref().map(|incoming| &incoming.state);
            if matches!(incoming_state, Some(IncomingState::GivenBack)) {
                failed_back.push(hash);
            }
        }

        for hash in unsent {
            // LDK persists a payment before its first message, so an unknown one was never sent.
            let reason = "the node ended before the payment left".to_owned();
            let failed = super::legs::Outgoing::Failed { reason };
            if let Err(error) = legs.change(hash, |leg| leg.outgoing = Some(failed)) {
                self.shut_down(format!("disk write failed: {error}"));
            }
        }
        drop(legs);

        // The node may have stopped after storing `GivenBack`, but before telling LDK.
        for hash in failed_back {
            self.manager.fail_htlc_backwards(&PaymentHash(hash.0));
        }
    }
}

/// Fetches and parses a block.
pub(super) async fn block(chain: &Chain, height: u32) -> Result<Block, NodeError> {
    let text = chain.block(height).await?;
    deserialize_hex(&text).map_err(|error| NodeError::Damaged(format!("block {height}: {error}")))
}

async fn require_regtest(chain: &Chain) -> Result<(), NodeError> {
    let first = block(chain, 0).await?.block_hash();
    let regtest = bitcoin::constants::genesis_block(Network::Regtest).block_hash();
    if first == regtest { Ok(()) } else { Err(NodeError::NotRegtest(first.to_string())) }
}

fn load_or_create_seed(store: &Store) -> Result<[u8; 32], NodeError> {
    if let Some(bytes) = store.read(SEED)? {
        let seed = <[u8; 32]>::try_from(bytes);
        return seed.map_err(|_| NodeError::Damaged(format!("{SEED} must be 32 bytes long")));
    }
    let seed = random()?;
    store.write(SEED, &seed)?;
    Ok(seed)
}

fn wallet_key(seed: &[u8; 32]) -> Result<SecretKey, NodeError> {
    let bytes = sha256::Hash::hash(&[b"debal-ldk wallet".as_slice(), seed].concat());
    SecretKey::from_slice(bytes.as_byte_array())
        .map_err(|error| NodeError::Damaged(format!("{SEED}: {error}")))
}

fn peer_addresses(store: &Store) -> Result<HashMap<PublicKey, SocketAddr>, NodeError> {
    let addresses: Vec<(NodeKey, SocketAddr)> = read_json(store, PEERS)?;
    let parse = |(key, address): (NodeKey, SocketAddr)| {
        Some((PublicKey::from_slice(&key.0).ok()?, address))
    };
    Ok(addresses.into_iter().filter_map(parse).collect())
}

fn read_json<T: DeserializeOwned + Default>(store: &Store, name: &str) -> Result<T, NodeError> {
    let Some(bytes) = store.read(name)? else { return Ok(T::default()) };
    serde_json::from_slice(&bytes).map_err(|error| NodeError::Damaged(format!("{name}: {error}")))
}

/// LDK logs errors unless `DEBAL_LDK_LOG` asks for more.
fn log_level() -> Level {
    match std::env::var("DEBAL_LDK_LOG").as_deref() {
        Ok("trace") => Level::Trace,
        Ok("debug") => Level::Debug,
        Ok("info") => Level::Info,
        Ok("warn") => Level::Warn,
        _ => Level::Error,
    }
}

/// The limit on the total of a channel's HTLCs that are too small to have an output.
const MAX_DUST_EXPOSURE_MSAT: u64 = 500_000_000;

fn config() -> UserConfig {
    let mut config = UserConfig::default();
    let handshake = &mut config.channel_handshake_config;
    // There are no reorganisations here.
    handshake.minimum_depth = 1;
    handshake.announce_for_forwarding = true;
    // LDK's default allows only a tenth of the capacity in flight.
    handshake.max_inbound_htlc_value_in_flight_percent_of_channel = 100;
    config.channel_handshake_limits.max_funding_satoshis = u64::MAX;
    // Use the same dust exposure limit as lnd. LDK's default depends on the fee rate, and at this
    // chain's minimal rate allows only two small HTLCs at a time.
    config.channel_config.max_dust_htlc_exposure =
        MaxDustHTLCExposure::FixedLimitMsat(MAX_DUST_EXPOSURE_MSAT);
    config.channel_config.forwarding_fee_base_msat = 0;
    config.channel_config.cltv_expiry_delta = MIN_CLTV_DELTA;
    config
}
