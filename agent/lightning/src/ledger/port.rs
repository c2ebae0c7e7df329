//! The one thing the ledger backend needs: a running DEBAL core.
//!
//! The agent's driver implements it. The port must never be used to change state other than by an
//! operator's request.

use debal_protocol::durable::Durable;
use debal_protocol::effect::{Answer, OperatorError};
use debal_protocol::event::Event;
use debal_protocol::input::Operator;
use debal_protocol::status::Status;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// Reads something out of the durable state, on the core's own thread: keep it short.
pub type Look = Box<dyn FnOnce(&Durable) + Send>;

/// Says by the durable state whether a request is to be made; as short as a [`Look`].
pub type Condition = Box<dyn FnOnce(&Durable) -> bool + Send>;

/// A running core.
pub trait Port: Send + Sync + 'static {
    /// Asks the core to do something; the answer comes when it is durable.
    fn request(&self, request: Operator) -> BoxFuture<'_, Result<Answer, PortError>>;

    /// Runs `look` on the durable state.
    fn look(&self, look: Look) -> BoxFuture<'_, Result<(), PortError>>;

    /// As [`Port::request`] if `condition` holds, else `None`. A port that can do both in one turn
    /// of the core should: it saves a wait, and nothing can come between the two.
    fn request_if(
        &self,
        condition: Condition,
        request: Operator,
    ) -> BoxFuture<'_, Result<Option<Answer>, PortError>> {
        Box::pin(async move {
            let (reply, holds) = oneshot::channel();
            self.look(Box::new(move |durable| {
                // The caller may be gone already.
                let _ = reply.send(condition(durable));
            }))
            .await?;
            if !holds.await.map_err(|_| PortError::Stopped)? {
                return Ok(None);
            }
            self.request(request).await.map(Some)
        })
    }

    /// The node at a glance.
    fn status(&self) -> BoxFuture<'_, Result<Status, PortError>>;

    /// Events after a cursor, in order; waits for new ones, ends when the core stops.
    fn events(&self, after: u64) -> BoxStream<'static, (u64, PortEvent)>;

    /// A number never given before, also not before a restart.
    fn nonce(&self) -> u64;
}

/// One step of the event stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortEvent {
    /// An event.
    Event(Event),
    /// So many events were overwritten before they were read.
    Missed(u64),
}

/// Why the core did not do it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// Too many requests wait already; nothing was done.
    #[error("too many pending requests; try again")]
    Busy,
    /// The core has stopped before it took the request.
    #[error("the agent has stopped")]
    Stopped,
    /// The core stopped after it took the request: whether it was done is not known.
    #[error("the agent stopped before it responded")]
    Lost,
    /// The core refused.
    #[error(transparent)]
    Refused(#[from] OperatorError),
}
