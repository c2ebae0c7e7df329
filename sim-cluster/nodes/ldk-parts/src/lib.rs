//! Instantiates LDK's generic types, and implements the traits that LDK requires of its user.
//!
//! LDK is generic, so it is compiled in the crate that calls it. A node spends most of its time
//! serialising channels ([`persist`]) and finding routes ([`router`]), so those calls are in this
//! crate, which is optimised. Optimising all of `debal-nodes` would add minutes to the first build.
//! [`store`] is the node's data directory.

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

/// The chain monitor, which watches the chain for every channel.
pub type Monitors = ChainMonitor<
    InMemorySigner,
    Arc<dyn Filter + Send + Sync>,
    Arc<Broadcaster>,
    Arc<Fees>,
    Arc<Log>,
    Arc<Persister>,
    Arc<KeysManager>,
>;
/// The channel manager, which owns all of a node's channels and payments.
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
/// The graph of public channels.
pub type Graph = NetworkGraph<Arc<Log>>;
/// The gossip handler, which updates the graph and checks each announced channel on the chain.
pub type Gossip = P2PGossipSync<Arc<Graph>, Arc<dyn UtxoLookup + Send + Sync>, Arc<Log>>;
/// The peer manager, which owns the connections to other nodes.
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

/// Writes LDK's log records of at least this level to standard error.
pub struct Log(pub Level);

impl Logger for Log {
    fn log(&self, record: Record) {
        if record.level >= self.0 {
            eprintln!("{} {}: {}", record.level, record.module_path, record.args);
        }
    }
}

/// Fixed fee rates, in sat per 1,000 weight units. The test chain's blocks are never full.
pub struct Fees;

impl FeeEstimator for Fees {
    fn get_est_sat_per_1000_weight(&self, target: ConfirmationTarget) -> u32 {
        match target {
            ConfirmationTarget::MaximumFeeEstimate => 2_500,
            ConfirmationTarget::UrgentOnChainSweep => 1_000,
            ConfirmationTarget::NonAnchorChannelFee => 500,
            // LDK's minimum, which is 1 sat/vB.
            _ => 253,
        }
    }
}

/// Queues transactions for the task that submits them to the chain.
pub struct Broadcaster(pub mpsc::UnboundedSender<Transaction>);

impl BroadcasterInterface for Broadcaster {
    fn broadcast_transactions(&self, transactions: &[&Transaction]) {
        for transaction in transactions {
            // This fails only during a shutdown, and LDK broadcasts again after a restart.
            let _ = self.0.send((*transaction).clone());
        }
    }
}
