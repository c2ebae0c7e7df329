//! How the rest of the agent speaks to the driver's thread.
//!
//! Requests wait in one bounded queue; a caller waits for its turn and never gets an answer that is
//! not durable.

use crate::v1::driver::feed::{Entry, FUNDS_AT_RISK, Feed, FeedEvent};
use debal_backends::ledger::{Condition, Look, Port, PortError, PortEvent};
use debal_protocol::effect::{Answer, OperatorError};
use debal_protocol::input::{Input, Operator};
use debal_protocol::node::Step;
use debal_protocol::status::Status;
use debal_protocol::{Node, Now};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Requests that wait for the driver. Four batches; further callers wait, so a slow disk slows them
/// and does not fill memory.
pub const QUEUE: usize = 1_024;

/// Events a reader of the port takes at once. They are copied under a lock that the driver needs
/// too.
const PAGE: usize = 1_024;

/// Reads the node, on the driver's thread.
pub type LookAtNode = Box<dyn FnOnce(&Node, Now) + Send>;

/// Changes the node on the driver's thread; the step's effects are handled like those of an input.
type Change = Box<dyn FnOnce(&mut Node, Now) -> Step + Send>;

/// Changes that wait for the driver. [`Request`] is released and cannot gain a variant, so they
/// queue here, and the driver applies them before each [`Request::Look`].
#[derive(Clone, Default)]
pub(super) struct Changes(Arc<Mutex<Vec<Change>>>);

impl Changes {
    fn push(&self, change: Change) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(change);
    }

    pub(super) fn take(&self) -> Vec<Change> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// One request to the driver.
pub enum Request {
    /// An operator's request.
    Operator {
        /// What is asked.
        request: Operator,
        /// Where the answer goes.
        reply: oneshot::Sender<Result<Answer, OperatorError>>,
    },
    /// An operator's request that is made only if a condition holds at that very moment.
    OperatorIf {
        /// The condition.
        condition: Condition,
        /// What is asked.
        request: Operator,
        /// Where the answer goes; dropped if the condition does not hold.
        reply: oneshot::Sender<Result<Answer, OperatorError>>,
    },
    /// A view of the node.
    Look(LookAtNode),
    /// A fact from another thread of the agent.
    Input(Input),
    /// Take no new work, let open transfers end for at most `patience`, then stop.
    Stop {
        /// The longest wait.
        patience: Duration,
    },
}

/// The driver as others see it. Clones are cheap.
#[derive(Clone)]
pub struct DriverHandle {
    requests: mpsc::Sender<Request>,
    feed: Feed,
    pub(super) changes: Changes,
}

impl DriverHandle {
    pub(crate) fn new(requests: mpsc::Sender<Request>, feed: Feed) -> Self {
        Self { requests, feed, changes: Changes::default() }
    }

    /// A handle to the same driver, and the number of requests made through it.
    #[cfg(test)]
    pub(crate) fn counted(&self) -> (Self, tokio::sync::watch::Receiver<usize>) {
        let (requests, mut made) = mpsc::channel(QUEUE);
        let (count, counted) = tokio::sync::watch::channel(0);
        let driver = self.requests.clone();
        tokio::spawn(async move {
            while let Some(request) = made.recv().await {
                count.send_modify(|count| *count += 1);
                let _ = driver.send(request).await;
            }
        });
        (Self { requests, ..self.clone() }, counted)
    }

    /// What happened.
    #[must_use]
    pub const fn feed(&self) -> &Feed {
        &self.feed
    }

    /// Alerts the operator, in the log and on every notification channel, that funds are at risk.
    pub(crate) fn alert(&self, text: String) {
        tracing::error!("{text}");
        self.feed.push(Entry::now(FeedEvent::Agent { kind: FUNDS_AT_RISK, text }));
    }

    /// Asks the core for something.
    ///
    /// # Errors
    /// [`PortError`]: refused by name, stopped before, or lost after the request was taken.
    pub async fn operator(&self, request: Operator) -> Result<Answer, PortError> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Operator { request, reply };
        self.requests.send(request).await.map_err(|_| PortError::Stopped)?;
        Ok(answer.await.map_err(|_| PortError::Lost)??)
    }

    /// Hands the core a fact.
    ///
    /// # Errors
    /// [`PortError::Stopped`] when the driver is gone.
    pub async fn input(&self, input: Input) -> Result<(), PortError> {
        self.requests.send(Request::Input(input)).await.map_err(|_| PortError::Stopped)
    }

    /// Reads something out of the node.
    ///
    /// # Errors
    /// [`PortError::Stopped`] when the driver is gone.
    pub async fn look<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Node, Now) -> T + Send + 'static,
    ) -> Result<T, PortError> {
        let (reply, answer) = oneshot::channel();
        let look: LookAtNode = Box::new(move |node, now| {
            // The caller may be gone already.
            let _ = reply.send(read(node, now));
        });
        self.requests.send(Request::Look(look)).await.map_err(|_| PortError::Stopped)?;
        answer.await.map_err(|_| PortError::Stopped)
    }

    /// Changes the node in a way that no [`Input`] expresses. Returns once its records are flushed.
    pub(crate) async fn change(
        &self,
        change: impl FnOnce(&mut Node, Now) -> Step + Send + 'static,
    ) -> Result<(), PortError> {
        self.changes.push(Box::new(change));
        self.look(|_, _| ()).await
    }

    /// Stops the driver; see [`Request::Stop`].
    pub async fn stop(&self, patience: Duration) {
        // A driver that is gone has stopped already.
        let _ = self.requests.send(Request::Stop { patience }).await;
    }
}

impl Port for DriverHandle {
    fn request(&self, request: Operator) -> BoxFuture<'_, Result<Answer, PortError>> {
        Box::pin(self.operator(request))
    }

    fn request_if(
        &self,
        condition: Condition,
        request: Operator,
    ) -> BoxFuture<'_, Result<Option<Answer>, PortError>> {
        let ((checked, holds), (reply, answer)) = (oneshot::channel(), oneshot::channel());
        let condition: Condition = Box::new(move |durable| {
            let holds = condition(durable);
            // The caller may be gone already.
            let _ = checked.send(holds);
            holds
        });
        Box::pin(async move {
            let request = Request::OperatorIf { condition, request, reply };
            self.requests.send(request).await.map_err(|_| PortError::Stopped)?;
            if !holds.await.map_err(|_| PortError::Stopped)? {
                return Ok(None);
            }
            Ok(Some(answer.await.map_err(|_| PortError::Lost)??))
        })
    }

    fn look(&self, look: Look) -> BoxFuture<'_, Result<(), PortError>> {
        Box::pin(Self::look(self, move |node, _| look(node.durable())))
    }

    fn status(&self) -> BoxFuture<'_, Result<Status, PortError>> {
        Box::pin(Self::look(self, |node, now| node.status(now)))
    }

    fn events(&self, after: u64) -> BoxStream<'static, (u64, PortEvent)> {
        let feed = self.feed.clone();
        let pages = stream::unfold((after, false), move |(cursor, ended)| {
            let feed = feed.clone();
            async move {
                if ended {
                    return None;
                }
                let page = feed.follow(cursor, PAGE).await;
                let missed = (page.missed > 0).then_some((cursor, PortEvent::Missed(page.missed)));
                let events =
                    page.entries.into_iter().filter_map(|(number, entry)| match entry.what {
                        FeedEvent::Core(event) => Some((number, PortEvent::Event(event))),
                        FeedEvent::Agent { .. } => None,
                    });
                let seen: Vec<_> = missed.into_iter().chain(events).collect();
                Some((stream::iter(seen), (page.cursor, page.closed)))
            }
        });
        pages.flatten().boxed()
    }

    fn nonce(&self) -> u64 {
        // 64 random bits: a repeat would only make the core refuse the receive.
        getrandom::u64().unwrap_or_else(|_| crate::clock::unix_us())
    }
}
