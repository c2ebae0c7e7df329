//! LDK's types put together, and the small pieces it wants from its user.
//!
//! LDK is generic, so it is compiled where it is called. A node spends its time on writing channels
//! and finding routes: those are called here, in a crate that is optimised. Optimising all the
//! rest, which `debal-ldk` calls, would add minutes to the first build.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod persist;
pub mod router;
pub mod store;

use crate::persist::Persister;
use crate::router::Routes;
use bitcoin::Transaction;
use lightning::chain::Filter;
use lightning::chain::chaininterface::{BroadcasterInterface, ConfirmationTarget, FeeEstimator};
use lightning::chain::chainmonitor::ChainMonitor;
use lightning::ln::channelmanager::ChannelManager;
use lightning::ln::peer_handler::{IgnoringMessageHandler, PeerManager};
use lightning::onion_message::messenger::NullMessageRouter;
use lightning::routing::gossip::{NetworkGraph, P2PGossipSync};
use lightning::routing::utxo::UtxoLookup;
use lightning::sign::{InMemorySigner, KeysManager};
use lightning::util::logger::{Level, Logger, Record};
use lightning_net_tokio::SocketDescriptor;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Watches the chain for every channel.
pub type Monitors = ChainMonitor<
    InMemorySigner,
    Arc<dyn Filter + Send + Sync>,
    Arc<Broadcaster>,
    Arc<Fees>,
    Arc<Log>,
    Arc<Persister>,
    Arc<KeysManager>,
>;
/// All channels and payments of a node.
pub type Manager = ChannelManager<
    Arc<Monitors>,
    Arc<Broadcaster>,
    Arc<KeysManager>,
    Arc<KeysManager>,
    Arc<KeysManager>,
    Arc<Fees>,
    Arc<Routes>,
    Arc<NullMessageRouter>,
    Arc<Log>,
>;
/// The public channels.
pub type Graph = NetworkGraph<Arc<Log>>;
/// Keeps the graph, and checks each announced channel against the chain.
pub type Gossip = P2PGossipSync<Arc<Graph>, Arc<dyn UtxoLookup + Send + Sync>, Arc<Log>>;
/// Connections with other nodes.
pub type Peers = PeerManager<
    SocketDescriptor,
    Arc<Manager>,
    Arc<Gossip>,
    Arc<IgnoringMessageHandler>,
    Arc<Log>,
    Arc<IgnoringMessageHandler>,
    Arc<KeysManager>,
    Arc<Monitors>,
>;

/// LDK's log on standard error, from a level on.
pub struct Log(pub Level);

impl Logger for Log {
    fn log(&self, record: Record) {
        if record.level >= self.0 {
            eprintln!("{} {}: {}", record.level, record.module_path, record.args);
        }
    }
}

/// Fee rates in satoshi for 1,000 weight units. Blocks here are never full.
pub struct Fees;

impl FeeEstimator for Fees {
    fn get_est_sat_per_1000_weight(&self, target: ConfirmationTarget) -> u32 {
        match target {
            ConfirmationTarget::MaximumFeeEstimate => 2_500,
            ConfirmationTarget::UrgentOnChainSweep => 1_000,
            ConfirmationTarget::NonAnchorChannelFee => 500,
            _ => 253,
        }
    }
}

/// Hands transactions to the task that talks to the chain.
pub struct Broadcaster(pub mpsc::UnboundedSender<Transaction>);

impl BroadcasterInterface for Broadcaster {
    fn broadcast_transactions(&self, transactions: &[&Transaction]) {
        for transaction in transactions {
            // A node that ends broadcasts the same again after its restart.
            let _ = self.0.send((*transaction).clone());
        }
    }
}
