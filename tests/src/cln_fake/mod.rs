//! A scripted Core Lightning for tests. It serves JSON-RPC on a Unix socket from a [`Node`], and
//! shares no code with the client under test.
//!
//! Like lightningd, it refuses unknown parameters, ids that name no channel, numbers over 32 bits,
//! and contradictory limits. A test can inject faults ([`Fault`], [`SocketState`]), and read the
//! name of every call ([`Fake::calls`]).

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod answer;
mod circular;
mod fault;
mod model;
mod moves;
mod pay;
mod server;
mod setchannel;

pub use circular::{BETWEEN, circle};
pub use fault::{Fault, SocketState};
pub use model::{Node, OWN_KEY, OpenChannel, PEERS, chan_id, sample};
pub use moves::Accounts;
pub use pay::{Network, Plugin, pair};

use crate::gate::Gate;
use fault::Faults;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Sees a call's method and parameters, and may return its result.
type Interceptor = Arc<dyn Fn(&str, &Value) -> Option<Value> + Send + Sync>;

/// The state that the server shares with the test.
pub(crate) struct Inner {
    node: Mutex<Node>,
    faults: Mutex<Faults>,
    gate: Gate<Fault>,
    calls: Mutex<Vec<String>>,
    interceptor: Mutex<Option<Interceptor>>,
    network: Network,
    layers: Mutex<Vec<serde_json::Value>>,
    accounts: Mutex<Option<Accounts>>,
    /// Further fields of `listpeerchannels`, by short id.
    channel_fields: Mutex<Value>,
}

/// A running scripted node. It stops when dropped.
pub struct Fake {
    inner: Arc<Inner>,
    directory: tempfile::TempDir,
    listener_task: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl Fake {
    /// Starts a node on the current tokio runtime.
    pub fn start(node: Node) -> Self {
        Self::start_in(&Network::default(), node)
    }

    /// Starts a node that can pay the others of this network, and be paid by them.
    pub fn start_in(network: &Network, node: Node) -> Self {
        let inner = Inner {
            node: Mutex::new(node),
            faults: Mutex::default(),
            gate: Gate::default(),
            calls: Mutex::default(),
            interceptor: Mutex::default(),
            network: network.clone(),
            layers: Mutex::default(),
            accounts: Mutex::default(),
            channel_fields: Mutex::default(),
        };
        let directory = tempfile::tempdir().unwrap();
        let fake = Self { inner: Arc::new(inner), directory, listener_task: Mutex::new(None) };
        network.join(&fake.inner);
        fake.set_socket(SocketState::Open);
        fake
    }

    /// Adds a layer to the answer of `askrene-listlayers`.
    pub fn add_layer(&self, layer: serde_json::Value) {
        self.inner.layers.lock().unwrap().push(layer);
    }

    /// Reads or changes the records of balance changes, which then replace [`Node::income`].
    pub fn accounts<T>(&self, change: impl FnOnce(&mut Accounts) -> T) -> T {
        change(self.inner.accounts.lock().unwrap().get_or_insert_default())
    }

    /// Adds fields to a channel in `listpeerchannels`, such as `inflight` during a splice.
    pub fn set_channel_fields(&self, scid: &str, fields: Value) {
        self.inner.channel_fields.lock().unwrap()[scid] = fields;
    }

    /// Begins a splice that changes each side's balance by so many sat. Like lightningd, the node
    /// goes on reporting and sending the amounts of the current funding.
    pub fn begin_splice(&self, index: usize, local_sat: i64, remote_sat: i64) {
        let channel = self.with(|node| {
            node.channels[index].state = "CHANNELD_AWAITING_SPLICE";
            node.channels[index].clone()
        });
        let total_msat = channel.total_msat.saturating_add_signed((local_sat + remote_sat) * 1_000);
        let funding = serde_json::json!({
            "funding_txid": "5c".repeat(32), "funding_outnum": 0, "feerate": "2000perkw",
            "total_funding_msat": total_msat, "our_funding_msat": channel.to_us_msat,
            "splice_amount": local_sat,
        });
        self.set_channel_fields(&channel.scid, serde_json::json!({ "inflight": [funding] }));
    }

    /// The path of the node's socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("lightning-rpc")
    }

    /// The node's directory, as plugins see it.
    pub fn directory(&self) -> &std::path::Path {
        self.directory.path()
    }

    /// Reads or changes the node.
    pub fn with<T>(&self, change: impl FnOnce(&mut Node) -> T) -> T {
        change(&mut self.inner.node.lock().unwrap())
    }

    /// Injects a fault into the `nth` call of `method`, where 1 is the next call. An empty name
    /// matches any method.
    pub fn fail(&self, method: &'static str, nth: u32, fault: Fault) {
        self.inner.faults.lock().unwrap().add(method, nth, fault);
    }

    /// The place where a call with [`Fault::Held`] waits.
    pub fn gate(&self) -> &Gate<Fault> {
        &self.inner.gate
    }

    /// Removes the faults that have not occurred.
    pub fn clear_faults(&self) {
        *self.inner.faults.lock().unwrap() = Faults::default();
    }

    /// Shows each call to `interceptor`, which may block. The node answers if that returns `None`.
    /// A test uses this to have a real node sign and pay in this one's place.
    pub fn intercept(
        &self,
        interceptor: impl Fn(&str, &Value) -> Option<Value> + Send + Sync + 'static,
    ) {
        *self.inner.interceptor.lock().unwrap() = Some(Arc::new(interceptor));
    }

    /// Opens or closes the socket, to simulate a node that is down or starting.
    pub fn set_socket(&self, state: SocketState) {
        let mut listener_task = self.listener_task.lock().unwrap();
        if let Some(task) = listener_task.take() {
            task.abort();
        }
        let _ = std::fs::remove_file(self.socket());
        match state {
            SocketState::Open => {
                *listener_task = Some(server::listen(Arc::clone(&self.inner), &self.socket()))
            }
            SocketState::Absent => {}
            // The socket file remains after the listener is dropped.
            SocketState::Stale => {
                drop(std::os::unix::net::UnixListener::bind(self.socket()).unwrap())
            }
        }
    }

    /// Every call so far, in order, refused ones included.
    pub fn calls(&self) -> Vec<String> {
        self.inner.calls.lock().unwrap().clone()
    }

    /// How often a method was called so far.
    pub fn count(&self, method: &str) -> usize {
        self.calls().iter().filter(|call| *call == method).count()
    }

    /// Forgets the recorded calls.
    pub fn forget_calls(&self) {
        self.inner.calls.lock().unwrap().clear();
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        if let Some(task) = self.listener_task.lock().unwrap().take() {
            task.abort();
        }
    }
}
