//! The interface through which this crate queries and controls an agent.
//!
//! Requests and answers are those of the control socket. A source refuses a request that it does
//! not support with [`Refusal::absent`], and the page then hides that feature.
//!
//! The page also omits any field that is missing from an answer. Amounts are in msat, and times in
//! Unix milliseconds unless their name ends in `_s`. These optional fields are shown if they exist:
//!
//! | in | field | meaning |
//! | --- | --- | --- |
//! | `status` | `alias` | the node's alias |
//! | `status` | `mode` | `observe`, `suggest` or `act` |
//! | `status` | `budget_hour_msat`, `budget_day_msat` | the budgets for rebalancing |
//! | `status` | `messages` | names of the services that [`crate::notify`] writes to |
//! | `status` | `trouble` | why the Lightning node cannot be managed |
//! | `status` | `stale` | whether the channel data is out of date |
//! | `status` | `warnings` | lasting problems |
//! | `status` | `hanging` | HTLCs that are open for over ten minutes |
//! | `status` | `cluster` | a whole network in place of one node; see `page/cluster.js` |
//! | `status` | `read_only` | whether the page offers no actions |
//! | `status` | `requests` | signals of low liquidity; `text` has the agent's response |
//! | `why` | `request` | such a signal for the channel |
//! | `why` | `reason` | a stable code for why the channel is or is not rebalanced |
//! | `why` | `next` | the smallest change that would help |
//! | `status.channels` | `alias` | the peer's alias |
//! | `status.channels` | `fee_ppm`, `peer_fee_ppm` | both fee rates; likewise `base_fee_msat` |
//! | `status.channels` | `depletion_ms`, `saturation_ms` | median time until empty, and full |
//! | `status.channels` | `target_msat`, `fee_rule` | target balance; matching fee rule |
//! | `status` | `pending_htlcs` | each with `channel`, `side`, `amount_msat` and `expiry` |
//! | `status` | `fee_max_ppm` | default fee limit; set if manual rebalances are supported |
//! | `status` | `group`, `cycles` | members and leader of a group; what its cycles saved |
//! | an event | `weight` | for a kind unknown here: `info`, `notice`, `warning` or `alarm` |

use crate::ControlRequest;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// An error with which a source answers a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// A stable identifier, such as `not_found`. After `unknown`, an action may have taken effect.
    pub kind: String,
    /// A message for the operator, with the next step.
    pub message: String,
    /// The request's field, or the configuration key, whose value is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

impl Refusal {
    /// Creates a refusal.
    pub fn new(kind: impl Into<String>, message: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into(), field: None }
    }

    /// The refusal of a request that the source does not support.
    #[must_use]
    pub fn absent() -> Self {
        Self::new("unsupported", "this agent does not support that")
    }

    /// Whether the source does not support the request. The control socket reports an unknown
    /// request as `bad_request`, which cannot have another cause, because ours are well formed.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.kind.as_str(), "unsupported" | "bad_request")
    }
}

/// An answer in the control socket's JSON.
pub type Answer = Result<Value, Refusal>;

/// An agent, its control socket, or a test double.
#[async_trait]
pub trait Source: Send + Sync + 'static {
    /// Executes a request.
    async fn ask(&self, request: ControlRequest) -> Answer;

    /// Injects a fault by name. Only a test network has any.
    async fn inject_fault(&self, _name: &str) -> Answer {
        Err(Refusal::absent())
    }

    /// The agents of a whole network, if this is one. The page shows each under `?node=NUMBER`.
    fn members(&self) -> Vec<Arc<dyn Source>> {
        Vec::new()
    }
}
