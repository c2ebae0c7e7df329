//! Keeps the manager from paying while another agent spends for the same node, because each would
//! have a budget of its own.
//!
//! An agent claims the node with a [`Marker`], which works as a lock between agents.

use super::Shared;
use super::warnings::Topic;
use crate::node::{Marker, MarkerError};
use debal_rebalance::manager::PassError;
use std::time::{Duration, Instant};

/// The first pause after a refusal. It doubles, because each attempt to take the marker leaves a
/// cancelled invoice on lnd.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// An attempt that has found the marker taken by another agent.
struct Refusal {
    at: Instant,
    pause: Duration,
}

/// The manager's hold on the node's marker, and its back-off while another agent has that.
#[derive(Default)]
pub(super) struct Spender {
    marker: Option<Marker>,
    refusal: Option<Refusal>,
}

impl Spender {
    /// Takes the node's marker if necessary, and returns whether this agent may pay.
    pub(super) async fn claim(&mut self, shared: &Shared) -> Result<bool, PassError> {
        if let Some(marker) = &self.marker {
            let Some(other) = marker.successor() else { return Ok(true) };
            self.marker = None;
            self.refuse(shared, &MarkerError::Taken(other));
        }
        if self.refusal.as_ref().is_some_and(|refusal| refusal.at.elapsed() < refusal.pause) {
            return Ok(false);
        }

        let context = &shared.context;
        match context.node.mark(context.store.directory.path(), &context.supervisor).await {
            Ok(marker) => self.marker = Some(marker),
            Err(taken @ MarkerError::Taken(_)) => {
                self.refuse(shared, &taken);
                return Ok(false);
            }
            // Payments need the same permissions, and report a missing one more clearly.
            Err(MarkerError::Node(debal_lightning::node::Error::Forbidden { .. })) => {}
            Err(MarkerError::Node(error)) => return Err(PassError::Node(error.to_string())),
        }

        self.refusal = None;
        shared.warnings.set(Topic::OtherAgent, None);
        Ok(true)
    }

    fn refuse(&mut self, shared: &Shared, taken: &MarkerError) {
        let pause = self.refusal.as_ref().map_or(FIRST_PAUSE, |last| last.pause * 2);
        self.refusal = Some(Refusal { at: Instant::now(), pause: pause.min(LONGEST_PAUSE) });
        let text = format!("This agent pays nothing, because {taken}. Stop one of the two");
        shared.warnings.set(Topic::OtherAgent, Some(text));
    }

    /// Gives up the manager's hold on the marker. Another agent can then spend, unless this agent's
    /// group membership still holds the marker too.
    pub(super) async fn release(&mut self, shared: &Shared) {
        self.refusal = None;
        shared.warnings.set(Topic::OtherAgent, None);
        if let Some(marker) = self.marker.take() {
            marker.release().await;
        }
    }
}
