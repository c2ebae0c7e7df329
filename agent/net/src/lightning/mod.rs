//! A libp2p transport over the Lightning node's own connections, as custom peer messages.
//!
//! The node takes care of Tor and NAT, and no port is opened. This module does not know the node:
//! its user passes received messages to [`LightningLink::receive`] and supplies the sending.

mod frame;
mod stream;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hasher, RandomState},
    io::{self, ErrorKind},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Instant,
};

use futures::future::{self, BoxFuture, Ready};
use libp2p::{
    Multiaddr, Transport,
    core::transport::{DialOpts, ListenerId, TransportError, TransportEvent},
    multiaddr::Protocol,
};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    limits::{LIGHTNING_LOSS_DEADLINE, LIGHTNING_OPEN_RATE, LIGHTNING_STREAMS},
    rate::RateTable,
};
pub use frame::Opening;
use frame::{Frame, Kind};
use stream::{Shared, Stream};

/// Multiaddr has no protocol for Lightning nodes, so the key is written as a socket name.
const ADDRESS_PREFIX: &str = "lightning-";

/// Our role in a stream: we have either dialled the peer, or accepted its stream.
const DIALER: bool = true;
const LISTENER: bool = false;

/// A Lightning node's public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LightningPeer([u8; 33]);

impl LightningPeer {
    /// The node with this compressed key.
    pub const fn new(key: [u8; 33]) -> Self {
        Self(key)
    }

    /// The node's compressed key.
    #[must_use]
    pub const fn key(self) -> [u8; 33] {
        self.0
    }

    /// The address at which the agent beside this node is dialled.
    #[must_use]
    pub fn address(self) -> Multiaddr {
        let name = format!("{ADDRESS_PREFIX}{}", hex::encode(self.0));
        Protocol::Unix(name.into()).into()
    }

    pub(crate) fn from_address(address: &Multiaddr) -> Option<Self> {
        let Protocol::Unix(name) = address.iter().next()? else { return None };
        let mut key = [0; 33];
        hex::decode_to_slice(name.strip_prefix(ADDRESS_PREFIX)?, &mut key).ok()?;
        Some(Self(key))
    }
}

/// Sends one custom message, and resolves when the node has taken or refused it.
type SendMessage =
    dyn Fn(LightningPeer, Vec<u8>) -> BoxFuture<'static, io::Result<()>> + Send + Sync;

struct Streams {
    /// The key is the peer, and whether we dialled it. There is at most one stream in each
    /// direction.
    open: HashMap<(LightningPeer, bool), Arc<Shared>>,
    /// Limits the streams that a peer opens, and the resets that it provokes.
    rates: RateTable<LightningPeer>,
}

struct Inner {
    send: Box<SendMessage>,
    streams: Mutex<Streams>,
    accepted: mpsc::Sender<(LightningPeer, Stream)>,
}

/// The Lightning node's side of the transport. Clones share the same state.
#[derive(Clone)]
pub struct LightningLink(Arc<Inner>);

/// The network's side of the transport, for [`crate::NetConfig`].
pub struct LightningTransport {
    link: LightningLink,
    accepted: mpsc::Receiver<(LightningPeer, Stream)>,
    listener: ListenerId,
}

impl LightningLink {
    /// Creates both sides of a transport that sends each message with `send`. The node must deliver
    /// a peer's messages in order, but may lose some.
    pub fn new(
        send: impl Fn(LightningPeer, Vec<u8>) -> BoxFuture<'static, io::Result<()>>
        + Send
        + Sync
        + 'static,
    ) -> (Self, LightningTransport) {
        let (accept, accepted) = mpsc::channel(LIGHTNING_STREAMS);
        let rates = RateTable::new(LIGHTNING_OPEN_RATE, Instant::now());
        let streams = Mutex::new(Streams { open: HashMap::new(), rates });
        let link = Self(Arc::new(Inner { send: Box::new(send), streams, accepted: accept }));
        (link.clone(), LightningTransport { link, accepted, listener: ListenerId::next() })
    }

    /// Processes a peer's message, or drops it if it is malformed. This never blocks, and must be
    /// called within a tokio runtime.
    pub fn receive(&self, peer: LightningPeer, message: &[u8]) {
        let Some(frame) = Frame::decode(message) else { return };
        let mut streams = self.streams();
        let is_dialer = !frame.from_dialer;
        let known = streams.open.get(&(peer, is_dialer));
        if let Some(stream) = known.filter(|stream| stream.id == frame.stream) {
            return stream.receive(&frame);
        }

        // The frame belongs to no known stream. Unless it is dropped here, it either opens a stream
        // or is answered with a reset.
        if frame.kind == Kind::Reset || !streams.rates.take(peer, Instant::now()) {
            return;
        }

        if frame.kind == Kind::Open && frame.from_dialer {
            // A peer that dials has usually restarted, and forgotten the stream that we dialled.
            // Probe that stream, so that the peer resets it if so.
            streams.open.get(&(peer, DIALER)).into_iter().for_each(|stream| stream.probe());
            drop(streams);
            if let Ok(stream) = self.start(peer, Shared::new(frame.stream, LISTENER), LISTENER) {
                // If the queue is full the stream is dropped, which resets it.
                let _ = self.0.accepted.try_send((peer, stream));
            }
        } else {
            let reset = Frame { kind: Kind::Reset, from_dialer: is_dialer, payload: &[], ..frame };
            tokio::spawn(timeout(LIGHTNING_LOSS_DEADLINE, (self.0.send)(peer, reset.encode())));
        }
    }

    /// Whether a peer's message belongs to one of this link's streams.
    pub fn has_stream_of(&self, peer: LightningPeer, message: &[u8]) -> bool {
        let Some(frame) = Frame::decode(message) else { return false };
        let streams = self.streams();
        streams.open.get(&(peer, !frame.from_dialer)).is_some_and(|open| open.id == frame.stream)
    }

    /// Ends all streams, because messages may have been missed.
    pub fn reset(&self) {
        self.streams().open.values().for_each(|stream| stream.end(ErrorKind::NotConnected));
    }

    fn streams(&self) -> MutexGuard<'_, Streams> {
        self.0.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a stream and spawns its sending task. It replaces any stream with that peer in the
    /// same direction.
    fn start(&self, peer: LightningPeer, shared: Arc<Shared>, dialer: bool) -> io::Result<Stream> {
        let key = (peer, dialer);
        let mut streams = self.streams();
        if streams.open.len() >= LIGHTNING_STREAMS && !streams.open.contains_key(&key) {
            return Err(io::Error::other("too many streams over the Lightning node"));
        }
        if let Some(replaced) = streams.open.insert(key, Arc::clone(&shared)) {
            replaced.end(ErrorKind::ConnectionReset);
        }

        let link = self.clone();
        let stream = Stream(Arc::clone(&shared));
        tokio::spawn(async move {
            shared.run(peer, &*link.0.send).await;
            link.streams().open.retain(|_, open| !Arc::ptr_eq(open, &shared));
        });
        Ok(stream)
    }

    async fn dial(self, peer: LightningPeer) -> io::Result<Stream> {
        // Random, so that frames of a stream from before a restart do not match a new one.
        let id = RandomState::new().build_hasher().finish() as u32;
        let shared = Shared::new(id, DIALER);
        let stream = self.start(peer, Arc::clone(&shared), DIALER)?;
        (self.0.send)(peer, shared.open_frame()).await?;
        Ok(stream)
    }
}

/// Implements libp2p's `Transport` in a separate type, so that [`Stream`] can stay private.
pub(crate) struct Adapter(pub(crate) LightningTransport);

impl Transport for Adapter {
    type Output = Stream;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<Stream>>;
    type Dial = BoxFuture<'static, io::Result<Stream>>;

    /// This transport always accepts streams, and has no address to listen on.
    fn listen_on(
        &mut self,
        _: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        _: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        match LightningPeer::from_address(&address) {
            Some(peer) => Ok(Box::pin(self.0.link.clone().dial(peer))),
            None => Err(TransportError::MultiaddrNotSupported(address)),
        }
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        // The link in this transport holds a sender, so the queue never closes.
        let Poll::Ready(Some((peer, stream))) = self.0.accepted.poll_recv(cx) else {
            return Poll::Pending;
        };
        Poll::Ready(TransportEvent::Incoming {
            listener_id: self.0.listener,
            upgrade: future::ok(stream),
            local_addr: Multiaddr::empty(),
            send_back_addr: peer.address(),
        })
    }
}
