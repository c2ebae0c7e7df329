//! Subscribes to the forwards that fail on our own channels, and stores them in the history.
//!
//! lnd reports each failure once and does not store it. The stream is therefore reopened whenever
//! it is lost, and each gap is logged. A lost stream does not fail a pass.

use crate::error::{ManagerError, NodeError};
use crate::history::{FailedForward, FeeHistory};
use crate::{Cycles, FeeManager, FeeNode};
use debal_fees::learn::DAY_S;
use debal_fees::learn::span::Span;
use futures::StreamExt;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender};

/// The first delay before a lost stream is reopened. It doubles with each attempt.
pub const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);
/// After a stream has lasted this long, the backoff starts again from its first delay.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// The retention of failures, which is as far as rules may look back.
const RETENTION_S: i64 = 90 * DAY_S;

/// An event of the subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailureEvent {
    /// The stream is open.
    Open,
    /// A forward failed.
    Failed(FailedForward),
    /// The stream is closed.
    Lost {
        /// The reason.
        why: String,
        /// The delay until the next attempt; `None` if the node has no such stream.
        again: Option<Duration>,
    },
}

/// Sends the subscription's events to `events`, until its receiver is dropped. A full channel
/// pauses the stream, so no event is lost. A lost stream is reopened after `first_delay`, with
/// exponential backoff.
pub async fn listen(
    node: &dyn FeeNode,
    cycles: &Cycles,
    events: Sender<FailureEvent>,
    first_delay: Duration,
) {
    if node.keeps_failures() {
        return events.closed().await;
    }

    let mut delay = first_delay;
    loop {
        let opened = tokio::time::Instant::now();
        let error = match node.failures().await {
            Err(error) => error,
            Ok(mut failures) => {
                let mut sent = events.send(FailureEvent::Open).await;
                loop {
                    if sent.is_err() {
                        return;
                    }
                    sent = match failures.next().await {
                        // A failed cycle is not demand.
                        Some(Ok(failed)) if cycles.has_failed(failed.amount_msat) => Ok(()),
                        Some(Ok(failed)) => events.send(FailureEvent::Failed(failed)).await,
                        Some(Err(error)) => break error,
                        None => break NodeError::Unavailable("the stream ended".to_owned()),
                    };
                }
            }
        };

        if opened.elapsed() >= STABLE_AFTER {
            delay = first_delay;
        }
        // A refusal means that the node has no such stream, so it is not retried.
        let again = (!matches!(error, NodeError::Refused(_))).then_some(delay);
        if events.send(FailureEvent::Lost { why: error.to_string(), again }).await.is_err() {
            return;
        }
        let Some(retry_in) = again else { return std::future::pending().await };
        tokio::time::sleep(retry_in).await;
        delay = (delay * 2).min(MAX_RETRY_DELAY);
    }
}

/// Stores the subscription's events in the history.
#[derive(Debug)]
pub struct Listener {
    events: Receiver<FailureEvent>,
    /// The time at which the stream opened, in Unix seconds; `None` while it is closed.
    since_s: Option<i64>,
    taken: u64,
}

impl Listener {
    /// Takes the receiver for the events of [`listen`].
    #[must_use]
    pub const fn new(events: Receiver<FailureEvent>) -> Self {
        Self { events, since_s: None, taken: 0 }
    }

    /// Whether the stream is open.
    pub const fn is_open(&self) -> bool {
        self.since_s.is_some()
    }

    /// The number of failed forwards stored so far.
    pub const fn taken(&self) -> u64 {
        self.taken
    }

    /// Drops the queued failures instead of storing them. This is for a fee daemon beside the
    /// node's agent, which records the same failures itself.
    pub fn discard(&mut self, now_s: i64) {
        while let Ok(event) = self.events.try_recv() {
            match event {
                FailureEvent::Failed(_) => {}
                FailureEvent::Open => self.since_s = Some(now_s),
                FailureEvent::Lost { .. } => self.since_s = None,
            }
        }
        // Nothing up to now was stored, so that time must not be recorded as monitored.
        self.since_s = self.since_s.map(|_| now_s);
    }

    /// Stores the queued events, and returns the lines to log. With `is_end_of_pass`, the monitored
    /// time is updated even without a new failure, and expired records are deleted.
    pub fn take(
        &mut self,
        manager: &mut FeeManager<'_>,
        now_s: i64,
        is_end_of_pass: bool,
    ) -> Result<Vec<String>, ManagerError> {
        let mut failed = Vec::new();
        let mut log_lines = Vec::new();
        while let Ok(event) = self.events.try_recv() {
            match event {
                FailureEvent::Failed(forward) => failed.push(forward),
                FailureEvent::Open => {
                    log_lines.push(opened_message(manager.history(), now_s)?);
                    self.since_s = Some(now_s);
                }
                FailureEvent::Lost { why, again } => {
                    self.record_coverage(manager.history(), now_s)?;
                    self.since_s = None;
                    log_lines.push(lost_message(&why, again));
                }
            }
        }

        if !failed.is_empty() {
            let new = manager.history_mut().add_failed(&failed)?;
            self.taken += new as u64;
        }
        if is_end_of_pass || !failed.is_empty() {
            self.record_coverage(manager.history(), now_s)?;
        }
        if is_end_of_pass {
            manager.history().forget_failed(now_s.saturating_sub(RETENTION_S))?;
        }
        Ok(log_lines)
    }

    /// Extends the monitored period in the history up to now.
    fn record_coverage(&self, history: &FeeHistory, now_s: i64) -> Result<(), ManagerError> {
        let Some(from_s) = self.since_s else { return Ok(()) };
        Ok(history.watched(Span { from_s, to_s: now_s })?)
    }
}

fn opened_message(history: &FeeHistory, now_s: i64) -> Result<String, ManagerError> {
    let last =
        history.watched_since(now_s.saturating_sub(RETENTION_S))?.last().map(|span| span.to_s);
    let gap_s = last.map(|to_s| now_s.saturating_sub(to_s));

    let message = match gap_s {
        None => "subscribed to failed forwards; the node does not report earlier ones",
        Some(0) => "resubscribed to failed forwards; nothing was missed",
        Some(missed_s) => {
            let minutes = missed_s.div_euclid(60);
            return Ok(format!(
                "resubscribed to failed forwards; failures during the gap of {minutes} min {} s are lost",
                missed_s.rem_euclid(60)
            ));
        }
    };
    Ok(message.to_owned())
}

fn lost_message(why: &str, again: Option<Duration>) -> String {
    match again {
        Some(delay) => format!(
            "the subscription to failed forwards ended ({why}); retrying in {} s",
            delay.as_secs()
        ),
        None => format!("cannot subscribe to failed forwards ({why}); rules use the recorded ones"),
    }
}
