//! One LDK node on the regtest chain.
//!
//! | file | holds |
//! |---|---|
//! | `start` | a node from its directory, for the first time or after a crash |
//! | `legs` | promises about legs, kept over restarts |
//! | `books` | what it paid, was paid and earned |
//! | `settle` | the port to Lightning nodes: hold, pay a peer, claim, give back |
//! | `pay` | payments of many hops |
//! | `route` | payments over a given route, and where they fail |
//! | `invoices` | BOLT 11 invoices that it issues and pays |
//! | `graph` | the public graph and its own policies |
//! | `funding` | the capacities of announced channels |
//! | `announced_limits` | the largest HTLC that it announces |
//! | `failed_forwards` | the forwards that lacked local balance |
//! | `open`, `wallet` | channels and coins |
//! | `frames` | custom messages between agents |
//! | `events` | what LDK tells |
//! | `run` | the tasks that keep it going |
//! | `service` | the node behind its port |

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
use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, broadcast, watch};
use wallet::Wallet;

/// Hashes of changed legs kept for a reader that is slow; it may miss some.
const CHANGES_KEPT: usize = 4_096;
/// Changes that a new reader is told first.
const RECENT_KEPT: usize = 64;

/// How a node is started.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name it gives itself.
    pub alias: String,
    /// Where peers reach it.
    pub listen: SocketAddr,
    /// Survive power cuts, not only the end of the process.
    pub flush: bool,
}

/// Why a node cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its files.
    #[error("cannot use the node's directory: {0}")]
    Disk(#[from] io::Error),
    /// The chain does not answer.
    #[error("request to the chain failed: {0}")]
    Chain(#[from] debal_lightning::ldk::CallError),
    /// A chain where coins may be worth something.
    #[error("the genesis block {0} is not regtest's; this test node supports only regtest")]
    NotRegtest(String),
    /// What is on disk does not fit together.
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
    chain: debal_lightning::ldk::Chain,
    legs: Mutex<Legs>,
    /// Held while blocks are taken in, and by whoever decides by the height.
    blocks: Mutex<()>,
    openings: Mutex<HashMap<u128, open::Opening>>,
    payments: Mutex<HashMap<LockHash, pay::Payment>>,
    books: Mutex<Books>,
    failed_forwards: failed_forwards::FailedForwards,
    invoices: Mutex<invoices::InvoiceStore>,
    addresses: Mutex<HashMap<PublicKey, SocketAddr>>,
    changes: broadcast::Sender<LockHash>,
    /// The last of them, for a reader that comes a moment too late.
    recent: Mutex<VecDeque<LockHash>>,
    dial: Notify,
    /// Until this time since the Unix epoch, no peer is connected.
    offline_until: Mutex<Duration>,
    interceptor: intercept::Interceptor,
    /// Whether the chain answered last time.
    follows: AtomicBool,
    /// Why the node has to end, once it has to.
    ended: watch::Sender<Option<String>>,
}

impl Node {
    /// Its key.
    #[must_use]
    pub fn key(&self) -> NodeKey {
        NodeKey(self.key.serialize())
    }

    /// Writes what changed and sends what may leave then. Ends the node if the disk refuses: its
    /// channels must not go on from what is not written.
    fn flush(&self) -> bool {
        match self.persister.flush(&self.manager, &self.monitors) {
            Ok(written) => written,
            Err(error) => {
                self.end(format!("disk write failed: {error}"));
                false
            }
        }
    }

    fn end(&self, why: String) {
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            if first {
                *ended = Some(why);
            }
            first
        });
    }

    /// Returns once the node has to end, with the reason; nothing for a node that was asked to.
    pub async fn ended(&self) -> Option<String> {
        let mut ended = self.ended.subscribe();
        // The sender lives as long as `self`.
        let why = ended.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        why.filter(|why| !why.is_empty())
    }

    fn changed(&self, hash: LockHash) {
        let mut recent = lock(&self.recent);
        if recent.len() >= RECENT_KEPT {
            recent.pop_front();
        }
        recent.push_back(hash);
        drop(recent);
        // Nobody may be listening.
        let _ = self.changes.send(hash);
    }

    /// Changes legs on disk; a disk that refuses ends the node.
    fn record<T>(&self, change: impl FnOnce(&mut Legs) -> io::Result<T>) -> Result<T, Refusal> {
        self.written(change(&mut lock(&self.legs)))
    }

    /// Ends the node if a write has failed.
    fn written<T>(&self, result: io::Result<T>) -> Result<T, Refusal> {
        result.map_err(|error| {
            self.end(format!("disk write failed: {error}"));
            Refusal::Refused { message: "disk write failed; the node is shutting down".to_owned() }
        })
    }

    fn remember_closed(&self, closed: Closed) -> io::Result<()> {
        let closed_before = &mut lock(&self.books).ledger.closed;
        closed_before.push(closed);
        self.persister.store.write(start::CLOSED, &serde_json::to_vec(closed_before)?)
    }

    /// Counts a payment that has ended; a disk that refuses ends the node.
    fn count(&self, entry: &books::Entry) {
        if let Err(error) = lock(&self.books).add(entry) {
            self.end(format!("disk write failed: {error}"));
        }
    }
}

/// Data that a panic in another thread cannot leave half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn random() -> io::Result<[u8; 32]> {
    token::random()
}

fn refused<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Refused { message: message.into() })
}
