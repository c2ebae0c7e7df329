//! The handle through which the agent uses the network task.
//!
//! Sending never blocks: if a queue is full, the request is refused, counted or logged. A message
//! is processed after any dials and gossip validation results (*verdicts*) that the same caller
//! submitted before it.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use libp2p::Multiaddr;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use crate::{
    counters::{self, Counters, NetCounters},
    event::{GossipToken, SendRefused, Verdict},
    key::PeerKey,
    limits::{DIRECT_MAX_BYTES, NetLimits},
    outbox::QueuedMessage,
    rate::{Rate, TokenBucket},
    topic::Topic,
};

/// A message for the network task.
#[derive(Debug)]
pub(crate) enum Outgoing {
    Direct {
        to: PeerKey,
        message: QueuedMessage,
    },
    /// A direct message that is also relayed as gossip if there is no connection.
    Public {
        to: PeerKey,
        message: QueuedMessage,
    },
    Publish {
        topic: Topic,
        message: QueuedMessage,
    },
}

/// A request to change how the network task treats peers.
#[derive(Debug)]
pub(crate) enum Control {
    /// Replaces the peer's addresses, and dials them.
    Dial {
        peer: PeerKey,
        addresses: Vec<Multiaddr>,
    },
    Disconnect(PeerKey),
    AppScore(PeerKey, f64),
}

/// The state that all clones of a handle share.
pub(crate) struct Shared {
    pub(crate) local_key: PeerKey,
    pub(crate) limits: NetLimits,
    pub(crate) outgoing: mpsc::Sender<Outgoing>,
    pub(crate) control: mpsc::Sender<Control>,
    pub(crate) verdicts: mpsc::Sender<(GossipToken, Verdict)>,
    /// One permit for each byte that may be queued or in flight.
    pub(crate) budget: Arc<Semaphore>,
    pub(crate) publish_rates: Mutex<[TokenBucket; 4]>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) stopped: watch::Receiver<bool>,
    pub(crate) addresses: watch::Receiver<Vec<Multiaddr>>,
}

/// A handle to the network task, which is cheap to clone. The task stops when
/// [`NetHandle::shutdown`] is called, or the last clone is dropped.
#[derive(Clone)]
pub struct NetHandle {
    shared: Arc<Shared>,
}

impl NetHandle {
    pub(crate) fn new(shared: Shared) -> Self {
        Self { shared: Arc::new(shared) }
    }

    /// This node's own key.
    pub fn local_key(&self) -> PeerKey {
        self.shared.local_key
    }

    /// Sends a direct message, and dials the peer first if necessary. Messages to one peer are sent
    /// in order, but may arrive in any order. A later failure is reported as
    /// [`crate::NetEvent::SendFailed`]; success is not reported.
    ///
    /// # Errors
    /// The message exceeds a limit, or the network has stopped. It is then dropped.
    pub fn send(&self, to: PeerKey, bytes: Vec<u8>) -> Result<(), SendRefused> {
        self.enqueue(Outgoing::Direct { to, message: self.prepare(to, bytes)? })
    }

    /// Sends a small message that all peers may read. If there is no connection to `to`, other
    /// peers relay it, and it may then arrive twice.
    ///
    /// # Errors
    /// The errors of [`Self::send`].
    pub fn send_public(&self, to: PeerKey, bytes: Vec<u8>) -> Result<(), SendRefused> {
        self.enqueue(Outgoing::Public { to, message: self.prepare(to, bytes)? })
    }

    fn prepare(&self, to: PeerKey, bytes: Vec<u8>) -> Result<QueuedMessage, SendRefused> {
        if to == self.shared.local_key {
            return Err(SendRefused::ToSelf);
        }
        if bytes.len() > DIRECT_MAX_BYTES {
            return Err(SendRefused::TooLarge { bytes: bytes.len(), cap: DIRECT_MAX_BYTES });
        }
        let budget = self.reserve(bytes.len())?;
        Ok(QueuedMessage { bytes, budget })
    }

    /// Publishes a message on a topic. The same bytes are sent only once in two minutes. A later
    /// failure is reported as [`crate::Warning::PublishFailed`].
    ///
    /// # Errors
    /// The message exceeds a limit, or the network has stopped. It is then dropped.
    pub fn publish(&self, topic: Topic, bytes: Vec<u8>) -> Result<(), SendRefused> {
        let limits = self.shared.limits.topic(topic);
        if bytes.len() > limits.max_bytes {
            return Err(SendRefused::TooLarge { bytes: bytes.len(), cap: limits.max_bytes });
        }
        let budget = self.reserve(bytes.len())?;

        let rate = Rate { per_second: limits.per_second, burst: limits.burst };
        let mut rates = self.shared.publish_rates.lock().unwrap_or_else(PoisonError::into_inner);
        if !rates[topic.index()].take(rate, Instant::now()) {
            return Err(SendRefused::OverRate(topic));
        }
        drop(rates);
        self.enqueue(Outgoing::Publish { topic, message: QueuedMessage { bytes, budget } })
    }

    /// Reports the validation of a [`crate::NetEvent::Gossip`], which is not forwarded before that.
    /// A late verdict is counted, and has no effect.
    pub fn verdict(&self, token: GossipToken, verdict: Verdict) {
        if self.shared.verdicts.try_send((token, verdict)).is_err() {
            counters::increment(&self.shared.counters.verdicts_late);
        }
    }

    /// Replaces the addresses of a peer and connects to it.
    pub fn dial(&self, peer: PeerKey, addresses: Vec<Multiaddr>) {
        self.send_control(Control::Dial { peer, addresses });
    }

    /// Closes the connections to a peer, which may connect again.
    pub fn disconnect(&self, peer: PeerKey) {
        self.send_control(Control::Disconnect(peer));
    }

    /// Sets the application's part of a peer's gossipsub score. At -1000, which is the default, the
    /// peer's gossip is ignored. At 50, the score outweighs one invalid message. Other values are
    /// clamped to this range, and NaN counts as 0.
    pub fn set_app_score(&self, peer: PeerKey, score: f64) {
        self.send_control(Control::AppScore(peer, score));
    }

    /// The addresses this node listens on now.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        self.shared.addresses.borrow().clone()
    }

    /// A snapshot of the counters.
    pub fn counters(&self) -> NetCounters {
        self.shared.counters.snapshot()
    }

    /// Stops the network: waits briefly for direct messages on the wire, closes all connections
    /// and listeners, and returns when they are gone.
    pub async fn shutdown(&self) {
        self.shared.stop.send_replace(true);
        let mut stopped = self.shared.stopped.clone();
        // An error means that the task is already gone.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }

    /// Whether every queued message has been sent or has failed.
    pub fn is_flushed(&self) -> bool {
        self.shared.budget.available_permits() == crate::limits::OUTBOUND_BYTES
    }

    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, SendRefused> {
        let bytes = u32::try_from(bytes).map_err(|_| SendRefused::QueueFull)?;
        Arc::clone(&self.shared.budget)
            .try_acquire_many_owned(bytes)
            .map_err(|_| SendRefused::QueueFull)
    }

    fn enqueue(&self, outgoing: Outgoing) -> Result<(), SendRefused> {
        self.shared.outgoing.try_send(outgoing).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => SendRefused::QueueFull,
            mpsc::error::TrySendError::Closed(_) => SendRefused::Closed,
        })
    }

    fn send_control(&self, control: Control) {
        if let Err(refused) = self.shared.control.try_send(control) {
            tracing::warn!(%refused, "peer command dropped: the network task is overloaded");
        }
    }
}

impl std::fmt::Debug for NetHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NetHandle").field("me", &self.shared.local_key).finish_non_exhaustive()
    }
}
