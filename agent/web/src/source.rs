//! What is asked of the agent, and how it answers.
//!
//! The words are those of the control socket, so that an agent passes them on as they are. Whatever
//! it does not know, it refuses as [`Refusal::absent`], and the operator does not see it at all.
//!
//! Answers are the control socket's, too. A field that is missing is left out on the page; amounts
//! are msat, times Unix milliseconds unless they end in `_s`. Beyond what `status` always had,
//! these are shown where they exist:
//!
//! | in | field | meaning |
//! | --- | --- | --- |
//! | `status` | `alias` | what the node calls itself |
//! | `status` | `mode` | `observe`, `suggest` or `act` |
//! | `status` | `budget_hour_msat`, `budget_day_msat` | most that rebalancing may cost |
//! | `status` | `messages` | names of the services that [`crate::notify`] writes to |
//! | `status` | `trouble` | why the Lightning node cannot be looked after |
//! | `status` | `stale`, `warnings` | whether the channels predate that; lasting problems |
//! | `status` | `hanging` | HTLCs that are open for over ten minutes |
//! | `status` | `cluster` | a whole network in place of one node; see `page/cluster.js` |
//! | `status` | `read_only` | nothing can be decided here |
//! | `status` | `requests` | crossed thresholds; `text` has the answer, as in `why.request` |
//! | `why` | `reason`, `next` | stable code; the smallest change that would help |
//! | `status.channels` | `alias` | what the peer calls itself |
//! | `status.channels` | `fee_ppm`, `peer_fee_ppm` | both fee rates; likewise `base_fee_msat` |
//! | `status.channels` | `depletion_ms`, `saturation_ms` | median time until empty, and full |
//! | `status.channels` | `target_msat`, `fee_rule` | target balance; matching fee rule |
//! | `status` | `pending_htlcs` | each with `channel`, `side`, `amount_msat` and `expiry` |
//! | `status` | `fee_max_ppm` | default fee limit; the agent takes manual rebalances |
//! | `status` | `group`, `cycles` | members and leader of a group; what its cycles saved |
//! | an event | `weight` | `info`, `notice`, `warning`, `alarm`, for kinds that are new |

use crate::ControlRequest;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// Stable name.
    pub kind: String,
    /// For people, with the next step.
    pub message: String,
}

impl Refusal {
    /// A refusal of that kind.
    pub fn new(kind: impl Into<String>, message: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into() }
    }

    /// This source has no such thing.
    #[must_use]
    pub fn absent() -> Self {
        Self::new("unsupported", "this agent does not support that")
    }

    /// Whether the source has no such thing. A control socket calls a word it does not know a
    /// `bad_request`, and everything that is asked here is well formed.
    #[must_use]
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.kind.as_str(), "unsupported" | "bad_request")
    }
}

/// An answer in the control socket's JSON.
pub type Answer = Result<Value, Refusal>;

/// Something that can be looked at: an agent, its control socket, or a test.
#[async_trait]
pub trait Source: Send + Sync + 'static {
    /// Answers, or carries out what was decided.
    async fn ask(&self, ask: ControlRequest) -> Answer;

    /// Injects a fault by name. Only a test network has any.
    async fn inject_fault(&self, _name: &str) -> Answer {
        Err(Refusal::absent())
    }

    /// The agents of a whole network, if this is one. The page shows each under `?node=NUMBER`.
    fn members(&self) -> Vec<Arc<dyn Source>> {
        Vec::new()
    }
}
