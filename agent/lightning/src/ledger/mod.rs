//! The embedded ledger: channels as co-signed states between agents, no chain.
//!
//! It translates between the backend's nouns and the core's; it must never keep a balance of its
//! own. What became of a payment is read from the core's durable state, so it survives a restart.

mod port;
mod view;

use crate::caps::{Caps, Gap};
use crate::error::{Error, Result};
use crate::types::{
    Accepted, BackendEvent, Channel, Cursor, Forward, HtlcKey, NodeInfo, OperationId, PaymentState,
    PolicyPatch, Receipt, Receive, SendAlong, Ticket,
};
use crate::{ChannelBackend, types::PathHop};
use async_trait::async_trait;
use debal_protocol::durable::Durable;
use debal_protocol::effect::{Answer, OperatorError};
use debal_protocol::event::Event;
use debal_protocol::input::Operator;
use debal_protocol::limits::PAYMENT_HOPS_MAX;
use debal_protocol::message::Refusal;
use debal_protocol::plan::Hop;
use debal_protocol::{ChannelId, LockHash, Msat, Node, NodeId, Now, Secret, TransferId};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

pub use port::{Condition, Look, Port, PortError, PortEvent};

/// The earlier name of [`PortEvent`].
pub use PortEvent as Seen;

/// Operations remembered, so that a repeated one is recognised; the oldest is forgotten first.
pub const OPERATIONS_MAX: usize = 16_384;

/// The ledger backend over a running core.
pub struct Ledger {
    port: Arc<dyn Port>,
    node: NodeId,
    book: Mutex<Book>,
}

/// What this backend must remember itself: which operations it has seen. Never an amount.
#[derive(Default)]
struct Book {
    operations: BTreeMap<OperationId, LockHash>,
    /// Hashes on their way to the core, so that two callers cannot both find them unused.
    starting: BTreeSet<LockHash>,
}

impl Ledger {
    /// The backend of `node`, whose core is behind `port`.
    #[must_use]
    pub fn new(port: Arc<dyn Port>, node: NodeId) -> Self {
        Self { port, node, book: Mutex::default() }
    }

    /// Reads something out of the core's durable state.
    async fn look<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Durable) -> T + Send + 'static,
    ) -> Result<T> {
        look(&*self.port, read).await
    }

    /// Remembers the operation; `false` if it was known with this hash already.
    fn begin(&self, operation: OperationId, hash: LockHash) -> Result<bool> {
        let mut book = self.book.lock().unwrap_or_else(PoisonError::into_inner);
        match book.operations.get(&operation) {
            Some(before) if *before == hash => return Ok(false),
            Some(_) => {
                return Err(Error::Invalid(
                    "the operation id was already used for another payment hash".to_owned(),
                ));
            }
            None => {}
        }
        if !book.starting.insert(hash) {
            return Err(Error::Duplicate(PaymentState::InFlight));
        }
        if book.operations.len() >= OPERATIONS_MAX {
            book.operations.pop_first();
        }
        book.operations.insert(operation, hash);
        Ok(true)
    }

    /// The core has the payment, or nothing was sent: then the operation is forgotten.
    fn begun(&self, operation: OperationId, hash: LockHash, sent: bool) {
        let mut book = self.book.lock().unwrap_or_else(PoisonError::into_inner);
        book.starting.remove(&hash);
        if !sent {
            book.operations.remove(&operation);
        }
    }

    fn hops(&self, send: &SendAlong) -> Result<Vec<Hop>> {
        let (Some(first), Some(last)) = (send.hops.first(), send.hops.last()) else {
            return Err(Error::Invalid("a route needs at least one hop".to_owned()));
        };
        let fee = first.amount_msat.checked_sub(last.amount_msat);
        if fee.is_none_or(|fee| fee > send.max_fee_msat) {
            let text = format!("the route costs more than {}", send.max_fee_msat);
            return Err(Error::Invalid(text));
        }
        let mut payer = self.node;
        let hops = send.hops.iter().map(|hop: &PathHop| {
            let from = std::mem::replace(&mut payer, hop.to);
            Hop { channel: hop.channel, payer: from, payee: hop.to, amount_msat: hop.amount_msat }
        });
        Ok(hops.collect())
    }

    /// Hands a payment to the core, unless its hash is paid or being paid. The core checks the
    /// first hop itself.
    async fn start(&self, send: &SendAlong) -> Result<Start> {
        let (hops, hash) = (self.hops(send)?, send.hash);
        if !self.begin(send.operation, hash)? {
            return Ok(Start::Repeated);
        }
        let earlier = Arc::new(OnceLock::new());
        let (found, route) = (Arc::clone(&earlier), hops.clone());
        let is_new = Box::new(move |durable: &Durable| {
            found.get_or_init(|| view::earlier_attempt(durable, hash, &route)).is_none()
        });
        let answer = self.port.request_if(is_new, Operator::SendAlong { hops, hash }).await;
        let started = match (answer, earlier.get().cloned().flatten()) {
            (Ok(Some(Answer::Sending(transfer))), _) => Ok(Start::Sent(transfer)),
            (Ok(None), Some(state @ PaymentState::Failed { .. })) => Ok(Start::FailedBefore(state)),
            (Ok(None), Some(state)) => Err(Error::Duplicate(state)),
            (Ok(_), _) => Err(unexpected()),
            (Err(error), _) => Err(not_sent(error, send)),
        };
        self.begun(send.operation, hash, matches!(started, Ok(_) | Err(Error::Ambiguous)));
        started
    }

    /// [`ChannelBackend::send_along`] and the wait for its outcome, with one request to the core.
    /// `after` is a cursor from before this call. Events carry no secret: for that ask
    /// [`ChannelBackend::payment`]. A repeated operation is answered at once with its state.
    ///
    /// # Errors
    /// Why nothing was sent; [`Error::Ambiguous`] if the core stopped before the outcome.
    pub async fn send_and_wait(&self, send: SendAlong, after: Cursor) -> Result<PaymentState> {
        let sent = match self.start(&send).await? {
            Start::Sent(transfer) => transfer,
            Start::FailedBefore(state) => return Ok(state),
            Start::Repeated => return self.payment(send.hash).await,
        };
        let mut events = self.port.events(after.0);
        while let Some((_, event)) = events.next().await {
            match event {
                PortEvent::Event(Event::PaymentEnded {
                    transfer,
                    outcome,
                    fee_msat,
                    reason,
                    hop,
                    ..
                }) if transfer == sent => {
                    return Ok(view::ended(outcome, None, fee_msat, reason, hop));
                }
                PortEvent::Event(_) => {}
                // The outcome may have been among the events that were overwritten.
                PortEvent::Missed(_) => match self.payment(send.hash).await {
                    Ok(PaymentState::InFlight) => {}
                    Ok(state) => return Ok(state),
                    Err(_) => break,
                },
            }
        }
        Err(Error::Ambiguous)
    }
}

/// What came of handing a payment to the core.
enum Start {
    Sent(TransferId),
    /// This operation was made before.
    Repeated,
    /// This hash has failed over this very route.
    FailedBefore(PaymentState),
}

/// [`ChannelBackend::channels`] for a caller that is looking at the node anyway.
#[must_use]
pub fn channels_of(node: &Node, now: Now) -> Vec<Channel> {
    let usable = view::usable_amounts(node.durable());
    node.status(now).channels.iter().map(|channel| view::channel(channel, &usable)).collect()
}

#[async_trait]
impl ChannelBackend for Ledger {
    fn caps(&self) -> Caps {
        Caps {
            explicit_route: true,
            hold: true,
            intercept: false,
            zero_fee_intercept: false,
            inbound_fee: false,
            msat_balances: true,
            chain: false,
            shows_secret: true,
            max_hops: u8::try_from(PAYMENT_HOPS_MAX).unwrap_or(u8::MAX),
        }
    }

    async fn info(&self) -> Result<NodeInfo> {
        let status = self.port.status().await.map_err(refused)?;
        Ok(NodeInfo { node: status.node, implementation: "ledger", height: None, synced: true })
    }

    async fn channels(&self) -> Result<Vec<Channel>> {
        let status = self.port.status().await.map_err(refused)?;
        let usable = self.look(view::usable_amounts).await?;
        let channels = status.channels.iter().map(|channel| view::channel(channel, &usable));
        Ok(channels.collect())
    }

    async fn prepare_receive(&self, receive: Receive) -> Result<Ticket> {
        if let Some(hash) = receive.hash
            && self.look(move |durable| durable.receives.contains_key(&hash)).await?
        {
            return Err(Error::Duplicate(self.payment(hash).await?));
        }
        let request = Operator::PrepareReceive {
            hash: receive.hash,
            amount_msat: receive.amount_msat,
            expires_ms: receive.expires_ms,
            nonce: self.port.nonce(),
        };
        match self.port.request(request).await.map_err(refused)? {
            Answer::Receive(hash) => Ok(Ticket { hash, alias: None }),
            _ => Err(unexpected()),
        }
    }

    async fn send_along(&self, send: SendAlong) -> Result<Accepted> {
        Ok(Accepted { new: matches!(self.start(&send).await?, Start::Sent(_)) })
    }

    async fn settle(&self, secret: Secret) -> Result<()> {
        let hash = secret.lock_hash();
        let request = Operator::Settle(secret);
        self.port.request(request).await.map_err(|error| about(error, hash)).map(|_| ())
    }

    async fn cancel(&self, hash: LockHash) -> Result<()> {
        let request = Operator::Cancel(hash);
        self.port.request(request).await.map_err(|error| about(error, hash)).map(|_| ())
    }

    async fn decide_forward(&self, _key: HtlcKey, _decision: Forward) -> Result<()> {
        Err(Error::Unsupported(Gap::Intercept))
    }

    async fn payment(&self, hash: LockHash) -> Result<PaymentState> {
        self.look(move |durable| view::payment(durable, hash)).await
    }

    async fn receipt(&self, hash: LockHash) -> Result<Receipt> {
        let receipt = self.look(move |durable| view::receipt(durable, hash)).await?;
        receipt.ok_or(Error::UnknownHash(hash))
    }

    async fn set_policy(&self, channel: ChannelId, patch: PolicyPatch) -> Result<()> {
        if patch.cltv_delta.is_some() {
            return Err(Error::Unsupported(Gap::Timelock));
        }
        if patch.inbound_base_msat.is_some() || patch.inbound_ppm.is_some() {
            return Err(Error::Unsupported(Gap::InboundFee));
        }
        let find = move |durable: &Durable| durable.channels.get(&channel).map(|c| c.our_policy);
        let policy = self.look(find).await?.ok_or(Error::UnknownChannel(channel))?;
        let request = Operator::SetPolicy { channel, policy: patch.applied_to(policy) };
        self.port.request(request).await.map_err(refused).map(|_| ())
    }

    fn events(&self, after: Cursor) -> BoxStream<'static, (Cursor, BackendEvent)> {
        let port = Arc::clone(&self.port);
        let translated = self.port.events(after.0).filter_map(move |(cursor, seen)| {
            let port = Arc::clone(&port);
            async move { Some((Cursor(cursor), translate(&*port, seen).await?)) }
        });
        translated.boxed()
    }
}

async fn look<T: Send + 'static>(
    port: &dyn Port,
    read: impl FnOnce(&Durable) -> T + Send + 'static,
) -> Result<T> {
    let slot = Arc::new(Mutex::new(None));
    let filled = Arc::clone(&slot);
    let read = Box::new(move |durable: &Durable| {
        *filled.lock().unwrap_or_else(PoisonError::into_inner) = Some(read(durable));
    });
    port.look(read).await.map_err(refused)?;
    let value = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
    value.ok_or_else(|| Error::Unavailable("the agent has stopped".to_owned()))
}

/// The backend's name of an event, or `None` where the port's caller has no use for it.
async fn translate(port: &dyn Port, seen: PortEvent) -> Option<BackendEvent> {
    let hash_of = |transfer: TransferId| look(port, move |durable| view::hash(durable, transfer));
    match seen {
        PortEvent::Missed(count) => Some(BackendEvent::Missed(count)),
        PortEvent::Event(Event::PaymentEnded {
            transfer, outcome, fee_msat, reason, hop, ..
        }) => {
            let (hash, secret) = hash_of(transfer).await.ok()??;
            let state = view::ended(outcome, secret, fee_msat, reason, hop);
            Some(BackendEvent::PaymentEnded { hash, state })
        }
        PortEvent::Event(Event::PaymentReceived { transfer, amount_msat, .. }) => {
            let (hash, _) = hash_of(transfer).await.ok()??;
            Some(BackendEvent::Received { hash, amount_msat })
        }
        PortEvent::Event(Event::PaymentHeld { transfer, amount_msat, deadline_ms }) => {
            let (hash, _) = hash_of(transfer).await.ok()??;
            Some(BackendEvent::ReceiveHeld { hash, amount_msat, deadline: deadline_ms })
        }
        PortEvent::Event(Event::ChannelOpened { channel, .. }) => {
            Some(BackendEvent::ChannelOpened(channel))
        }
        PortEvent::Event(
            Event::ChannelFrozen { channel, .. } | Event::ChannelClosed { channel, .. },
        ) => Some(BackendEvent::ChannelLost(channel)),
        PortEvent::Event(_) => None,
    }
}

fn unexpected() -> Error {
    Error::Fatal("unexpected response from the core".to_owned())
}

fn about(error: PortError, hash: LockHash) -> Error {
    match error {
        PortError::Refused(OperatorError::Settled) => Error::AlreadySettled,
        PortError::Refused(OperatorError::NoReceive) => Error::UnknownHash(hash),
        other => refused(other),
    }
}

/// The core's refusal does not name the channel; the only one it looks at is the first.
fn not_sent(error: PortError, send: &SendAlong) -> Error {
    match (refused(error), send.hops.first()) {
        (Error::Refused { reason: Refusal::ChannelUnusable, .. }, Some(first)) => {
            Error::ChannelUnusable(first.channel)
        }
        (other, _) => other,
    }
}

fn refused(error: PortError) -> Error {
    match error {
        PortError::Busy | PortError::Stopped => Error::Unavailable(error.to_string()),
        PortError::Lost => Error::Ambiguous,
        PortError::Refused(OperatorError::Refused(reason)) => Error::Refused { by: None, reason },
        PortError::Refused(OperatorError::NoChannel(channel)) => Error::UnknownChannel(channel),
        PortError::Refused(OperatorError::Insufficient { available_msat }) => {
            Error::Insufficient { available_msat }
        }
        PortError::Refused(OperatorError::Full(_)) => Error::TooMuchInFlight,
        PortError::Refused(other) => Error::Invalid(other.to_string()),
    }
}

/// The fee a route pays: what leaves minus what arrives.
#[must_use]
pub fn route_fee_msat(hops: &[PathHop]) -> Option<Msat> {
    hops.first()?.amount_msat.checked_sub(hops.last()?.amount_msat)
}
