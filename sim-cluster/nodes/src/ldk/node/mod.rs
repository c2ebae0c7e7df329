//! One LDK node on the regtest chain.
//!
//! A *leg* is a payment of a single part that a client controls step by step: an incoming one that
//! the node holds until it is claimed or failed back, or an outgoing one over a given route.
//!
//! | module | purpose |
//! |---|---|
//! | `start` | loads a node from its directory, or creates one |
//! | `run` | the background tasks |
//! | `service` | the control API |
//! | `events` | handles LDK's events |
//! | `legs` | stores the state of legs |
//! | `settle` | holds, sends, claims and fails back legs |
//! | `route` | payments over a given route, and where they fail |
//! | `intercept` | delays such payments for a test |
//! | `pay` | payments with LDK's own router |
//! | `invoices` | the BOLT 11 invoices that it issues and pays |
//! | `books` | the record of its payments and forwards |
//! | `failed_forwards` | the forwards that lacked local balance |
//! | `graph` | the public graph and its own policies |
//! | `funding` | the capacities of announced channels |
//! | `announced_limits` | the largest HTLC that it announces |
//! | `open`, `wallet` | channels and on-chain funds |
//! | `frames` | custom messages between agents |

mod announced_limits;
mod books;
mod events;
mod failed_forwards;
mod frames;
mod funding;
mod graph;
mod intercept;
mod invoices;
mod legs;
mod open;
mod pay;
mod route;
mod run;
mod service;
mod settle;
mod start;
mod wallet;

pub use debal_ldk_parts::store::Store;
pub(crate) use service::NodeService;

use crate::ldk::token;
use bitcoin::secp256k1::PublicKey;
use books::Books;
use debal_crypto::LockHash;
use debal_ldk_parts::persist::Persister;
use debal_ldk_parts::router::Routes;
use debal_ldk_parts::{Graph, Manager, Monitors};
use debal_lightning::ldk::wire::{Closed, Refusal};
use debal_types::NodeKey;
use frames::{FrameHandler, Peers};
use legs::Legs;
use lightning::sign::KeysManager;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, watch};
use wallet::Wallet;

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// The alias that the node announces.
    pub alias: String,
    /// The address for peer connections.
    pub listen: SocketAddr,
    /// Whether files are synced to disk, so that they also survive a power loss.
    pub flush: bool,
}

/// The reason why a node cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The node's directory cannot be read or written.
    #[error("cannot use the node's directory: {0}")]
    Disk(#[from] io::Error),
    /// A request to the chain has failed.
    #[error("request to the chain failed: {0}")]
    Chain(#[from] debal_lightning::ldk::CallError),
    /// The chain is not regtest, so its coins might have value.
    #[error("the genesis block {0} is not regtest's; this test node supports only regtest")]
    NotRegtest(String),
    /// The node's files are inconsistent or cannot be parsed.
    #[error("cannot load the node's files: {0}")]
    Damaged(String),
}

/// A running node.
pub struct Node {
    key: PublicKey,
    options: Options,
    keys: Arc<KeysManager>,
    manager: Arc<Manager>,
    monitors: Arc<Monitors>,
    peers: Arc<Peers>,
    frames: Arc<FrameHandler>,
    limits: Arc<announced_limits::LimitHandler>,
    graph: Arc<Graph>,
    routes: Arc<Routes>,
    persister: Arc<Persister>,
    wallet: Wallet,
    chain: crate::ldk::cluster::Chain,
    legs: Mutex<Legs>,
    /// Held while blocks are connected, and during decisions that depend on the height.
    height_lock: Mutex<()>,
    openings: Mutex<HashMap<u128, open::Opening>>,
    payments: Mutex<HashMap<LockHash, pay::Payment>>,
    books: Mutex<Books>,
    failed_forwards: failed_forwards::FailedForwards,
    invoices: Mutex<invoices::InvoiceStore>,
    addresses: Mutex<HashMap<PublicKey, SocketAddr>>,
    /// Wakes the task that connects to the peers in `addresses`.
    dial: Notify,
    /// The Unix time until which the node refuses all peer connections, to simulate an outage.
    offline_until: Mutex<Duration>,
    interceptor: intercept::Interceptor,
    /// Whether the last request to the chain has succeeded.
    is_synced: AtomicBool,
    /// The reason for a shutdown, once there is one.
    ended: watch::Sender<Option<String>>,
}

impl Node {
    /// The node's public key.
    pub fn key(&self) -> NodeKey {
        NodeKey(self.key.serialize())
    }

    /// Persists the channels, and returns whether that has released peer messages that were waiting
    /// for the write. A failed write shuts the node down, because its channels must not advance
    /// beyond their stored state.
    fn flush(&self) -> bool {
        match self.persister.flush(&self.manager, &self.monitors) {
            Ok(written) => written,
            Err(error) => {
                self.shut_down(format!("disk write failed: {error}"));
                false
            }
        }
    }

    fn shut_down(&self, reason: String) {
        self.ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            if is_first {
                *ended = Some(reason);
            }
            is_first
        });
    }

    /// Waits for a shutdown, and returns its reason.
    pub async fn ended(&self) -> Option<String> {
        let mut ended = self.ended.subscribe();
        // The sender lives as long as `self`.
        ended.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone())
    }

    /// Changes the stored legs. A failed write shuts the node down.
    fn update_legs<T>(
        &self,
        change: impl FnOnce(&mut Legs) -> io::Result<T>,
    ) -> Result<T, Refusal> {
        self.check_write(change(&mut lock(&self.legs)))
    }

    /// Shuts the node down if a write has failed.
    fn check_write<T>(&self, result: io::Result<T>) -> Result<T, Refusal> {
        result.map_err(|error| {
            self.shut_down(format!("disk write failed: {error}"));
            Refusal::Refused { message: "disk write failed; the node is shutting down".to_owned() }
        })
    }

    fn remember_closed(&self, closed: Closed) -> io::Result<()> {
        let closed_before = &mut lock(&self.books).ledger.closed;
        closed_before.push(closed);
        self.persister.store.write(start::CLOSED, &serde_json::to_vec(closed_before)?)
    }

    /// Adds a finished payment to the books. A failed write shuts the node down.
    fn count(&self, entry: &books::Entry) {
        if let Err(error) = lock(&self.books).add(entry) {
            self.shut_down(format!("disk write failed: {error}"));
        }
    }
}

/// Ignores poisoning, since a panic ends the whole process.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn random() -> io::Result<[u8; 32]> {
    token::random()
}

fn refused<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Refused { message: message.into() })
}
