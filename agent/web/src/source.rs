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
//! | `status` | `height`, `legs` | newest block; open legs of cycles with `back_by` |
//! | `status` | `messages` | names of the services that [`crate::tell`] writes to |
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
//! | an event | `path` | a cycle's nodes in order |
//! | an event | `weight` | `info`, `notice`, `warning`, `alarm`, for kinds that are new |

use crate::admin::AdminRequest;
use crate::request::Request;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// What is asked. As JSON each is a request of the control socket: `{"op":"why","channel":"..."}`.
/// There `id` is the request's own number, and what is `id` here is called `which`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Ask {
    /// The node at a glance, with its channels and open legs.
    Status,
    /// What the node would do with a channel, and what stands in the way.
    Why {
        /// The channel.
        channel: String,
    },
    /// What happened after a cursor.
    Events {
        /// The cursor of the last answer; 0 for all that is kept.
        after: u64,
    },
    /// Who may lead and vote.
    Roster,
    /// The certificate of an epoch's leader, as a file; the newest if no epoch is named.
    Certificate {
        /// The epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<u64>,
    },
    /// What `debal verify --json` says of that certificate.
    Verify {
        /// The epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<u64>,
    },
    /// Every local invariant, checked.
    Audit,
    /// Members and their channels, as this node knows them:
    /// `{"nodes":[{"node","alias"}],"channels":[{"a","b"}]}`, `a` and `b` being nodes.
    Network,
    /// What was earned and spent: `{"span_days","earned_msat","spent_msat",
    /// "channels":[{"channel","earned_msat","spent_msat"}],
    /// "days":[{"day","earned_msat","spent_msat"}]}`, days in order. The whole, each channel and
    /// each day also have `income_msat` and `costs_msat`, which add leases, on-chain fees and other
    /// tools' rebalances; `not_counted` names those that could not be read.
    Money {
        /// Over so many days up to now.
        days: u32,
    },
    /// Changes of fees, the newest first: `{"changes":[...]}`, each as the fee rules' history has
    /// it (`id`, `channel`, `origin`, `state`, `decided_s`, `reason`, `undoes`, `old`, `new`).
    FeeChanges,
    /// What waits for the operator's word: `{"approvals":[{"id","what","why","cost_msat",
    /// "about_ppm","gain_msat","expires_unix_ms"}]}`, of which `id` and `what` are needed. `would`
    /// is a list of the same, without `id`, where the agent only watches.
    Approvals,
    /// Take part in rebalancing, or not.
    SetRebalancing {
        /// Whether.
        enabled: bool,
    },
    /// Carry out what waits.
    Approve {
        /// Which.
        id: String,
    },
    /// Drop what waits.
    Decline {
        /// Which.
        id: String,
    },
    /// Take a change of fees back.
    RollBackFee {
        /// Its number.
        id: i64,
    },
    /// Send a test message to every service that is configured.
    TestMessage,
}

impl Ask {
    /// Whether carrying it out changes anything.
    #[must_use]
    pub const fn changes(&self) -> bool {
        matches!(
            self,
            Self::SetRebalancing { .. }
                | Self::Approve { .. }
                | Self::Decline { .. }
                | Self::RollBackFee { .. }
                | Self::TestMessage
        )
    }
}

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
    pub fn is_absent(&self) -> bool {
        matches!(self.kind.as_str(), "unsupported" | "bad_request")
    }
}

/// An answer in the control socket's JSON.
pub type Answer = Result<Value, Refusal>;

/// Something that can be looked at: an agent, its control socket, or a test.
#[async_trait]
pub trait Source: Send + Sync + 'static {
    /// Answers, or carries out what was decided.
    async fn ask(&self, ask: Ask) -> Answer;

    /// The same for a [`Request`]. The dashboard leaves out what a source does not support.
    async fn request(&self, _request: Request) -> Answer {
        Err(Refusal::absent())
    }

    /// The same for a request that needs `web.admin`.
    #[doc(hidden)]
    async fn administer(&self, _request: AdminRequest) -> Answer {
        Err(Refusal::absent())
    }

    /// Injects a fault by name. Only a test network has any.
    #[doc(hidden)]
    async fn inject_fault(&self, _name: &str) -> Answer {
        Err(Refusal::absent())
    }

    /// The agents of a whole network, if this is one. The page shows each under `?node=NUMBER`.
    fn members(&self) -> Vec<Arc<dyn Source>> {
        Vec::new()
    }
}
