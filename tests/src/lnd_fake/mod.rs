//! A scripted LND for tests. It serves gRPC and REST over TLS on loopback from a [`Node`], and
//! shares no code with the client under test.
//!
//! Like LND, it checks the macaroon of each method, refuses unknown JSON fields, and validates a
//! policy update by the rules of its version. A test can inject faults ([`Fault`],
//! [`ListenerState`]), and read the full name of every call ([`Fake::calls`]).

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod answer;
mod certificate;
mod fault;
mod grpc;
mod json;
mod lists;
mod macaroon;
mod model;
mod pay;
mod policy;
mod rest;
mod sample;
mod server;
mod stream;

/// LND's protobuf messages, of which a [`Node`] consists.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod proto {
    pub mod lnrpc {
        include!("../../../agent/lightning/generated/lnd/lnrpc.rs");
    }
    pub mod routerrpc {
        include!("../../../agent/lightning/generated/lnd/routerrpc.rs");
    }
    pub mod invoicesrpc {
        include!("../../../agent/lightning/generated/lnd/invoicesrpc.rs");
    }
    pub mod records {
        include!("../../../agent/lightning/generated/lnd/records.rs");
    }
    pub mod walletrpc {
        include!("../../../agent/lightning/generated/lnd/walletrpc.rs");
    }
}

pub use certificate::CertificateOptions;
pub use fault::{Fault, Interface, ListenerState, RecordedCall};
pub use lists::Lists;
pub use macaroon::LEAST_PRIVILEGE_METHODS;
pub use model::{Node, OpenChannel, Wallet};
pub use pay::{Network, pair};
pub use sample::{OWN_KEY, PEERS, Sample, chan_id, channel_point, lopsided, sample};

use crate::gate::Gate;
use fault::Faults;
use macaroon::Credentials;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::sync::{broadcast, watch};

/// The state that the servers share with the test.
pub(crate) struct Inner {
    node: Mutex<Node>,
    credentials: Mutex<Credentials>,
    faults: Mutex<Faults>,
    gate: Gate<Fault>,
    closed_asset_channel: Mutex<Option<u64>>,
    lists: Mutex<Option<Lists>>,
    calls: Mutex<Vec<RecordedCall>>,
    /// The state of each interface's listener, indexed by [`Interface`].
    listeners: [watch::Sender<ListenerState>; 2],
    emitted_events: broadcast::Sender<proto::routerrpc::HtlcEvent>,
    network: Network,
}

/// A running scripted node. It stops when dropped.
pub struct Fake {
    inner: Arc<Inner>,
    grpc_address: SocketAddr,
    rest_address: SocketAddr,
    certificate_pem: String,
    tasks: [tokio::task::JoinHandle<()>; 2],
}

impl Fake {
    /// Starts a node with LND's usual certificate for `localhost` and `127.0.0.1`.
    pub async fn start(node: Node) -> Self {
        Self::start_with(node, CertificateOptions::default()).await
    }

    /// Starts a node that can pay the others of this network, and be paid by them.
    pub async fn start_in(network: &Network, node: Node) -> Self {
        Self::start_in_with(network, node, CertificateOptions::default()).await
    }

    /// Starts a node whose certificate has these properties.
    pub async fn start_with(node: Node, options: CertificateOptions) -> Self {
        Self::start_in_with(&Network::default(), node, options).await
    }

    async fn start_in_with(network: &Network, node: Node, options: CertificateOptions) -> Self {
        let (certificate_pem, acceptors) = certificate::generate(&options);
        let inner = Arc::new(Inner {
            node: Mutex::new(node),
            credentials: Mutex::default(),
            faults: Mutex::default(),
            gate: Gate::default(),
            calls: Mutex::default(),
            lists: Mutex::default(),
            closed_asset_channel: Mutex::default(),
            listeners: [
                watch::Sender::new(ListenerState::Open),
                watch::Sender::new(ListenerState::Open),
            ],
            emitted_events: broadcast::Sender::new(1_000),
            network: network.clone(),
        });
        network.join(&inner);

        let [grpc_tls, rest_tls] = acceptors;
        let (grpc_address, grpc_task) = server::listen(&inner, Interface::Grpc, grpc_tls).await;
        let (rest_address, rest_task) = server::listen(&inner, Interface::Rest, rest_tls).await;
        let tasks = [grpc_task, rest_task];
        Self { inner, grpc_address, rest_address, certificate_pem, tasks }
    }

    /// The gRPC address, as `host:port`.
    pub fn grpc(&self) -> String {
        self.grpc_address.to_string()
    }

    /// The REST address, as `host:port`.
    pub fn rest(&self) -> String {
        self.rest_address.to_string()
    }

    /// The node's `tls.cert`.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Bakes a macaroon that grants `(entity, action)` pairs.
    pub fn bake(&self, grants: &[(&str, &str)]) -> Vec<u8> {
        self.inner.credentials.lock().unwrap().bake(grants)
    }

    /// A macaroon that grants everything, as `admin.macaroon` does.
    pub fn admin_macaroon(&self) -> Vec<u8> {
        self.bake(macaroon::ADMIN)
    }

    /// A macaroon that grants exactly the methods that fee management needs.
    pub fn least_privilege_macaroon(&self) -> Vec<u8> {
        let uris: Vec<(&str, &str)> =
            LEAST_PRIVILEGE_METHODS.iter().map(|name| ("uri", *name)).collect();
        self.bake(&uris)
    }

    /// Makes a macaroon expire.
    pub fn expire(&self, macaroon: &[u8]) {
        self.inner.credentials.lock().unwrap().expire(macaroon);
    }

    /// Reads or changes the node.
    pub fn with<T>(&self, change: impl FnOnce(&mut Node) -> T) -> T {
        change(&mut self.inner.node.lock().unwrap())
    }

    /// Reads or changes the payments and invoices. The first call enables their gRPC methods.
    pub fn lists<T>(&self, change: impl FnOnce(&mut Lists) -> T) -> T {
        change(self.inner.lists.lock().unwrap().get_or_insert_default())
    }

    /// Lists a Taproot Assets channel with this id as the only closed one, over gRPC.
    pub fn close_asset_channel(&self, id: u64) {
        *self.inner.closed_asset_channel.lock().unwrap() = Some(id);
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

    /// Sets how an interface treats new connections, and closes its existing ones.
    pub fn set_listener(&self, interface: Interface, state: ListenerState) {
        self.inner.listeners[interface as usize].send_replace(state);
    }

    /// The network that the node belongs to.
    pub fn network(&self) -> &Network {
        &self.inner.network
    }

    /// Sends an HTLC event to every subscriber.
    pub fn emit(&self, event: proto::routerrpc::HtlcEvent) {
        // Sending fails only if there is no subscriber.
        let _ = self.inner.emitted_events.send(event);
    }

    /// Every call so far, in order, refused ones included.
    pub fn calls(&self) -> Vec<RecordedCall> {
        self.inner.calls.lock().unwrap().clone()
    }

    /// How often a method was called so far.
    pub fn count(&self, method: &str) -> usize {
        self.calls().iter().filter(|call| call.method == method).count()
    }

    /// Forgets the recorded calls.
    pub fn forget_calls(&self) {
        self.inner.calls.lock().unwrap().clear();
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.tasks.iter().for_each(tokio::task::JoinHandle::abort);
        for listener in &self.inner.listeners {
            listener.send_replace(ListenerState::Refuse);
        }
    }
}
