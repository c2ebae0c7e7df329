//! The requests of the control socket.

use crate::config::{Changes, RingName};
use crate::group;
use crate::liquidity::manual::Order;
use debal_web::{Activity, AdminAction};
use serde::{Deserialize, Serialize};

/// A request. It has no `Debug` form, because some hold an invitation or a notification token.
#[derive(Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Op {
    /// The node at a glance.
    Status,
    /// Explains why a channel is or is not being rebalanced.
    Why { channel: String },
    /// The same for each channel whose rebalance is held back.
    HeldBack {},
    /// The events after a cursor, or all that are kept after 0. It waits up to a second for one.
    Events {
        #[serde(default)]
        after: u64,
    },
    /// The payments and cycles that are under way.
    Audit,
    /// The facts that this node publishes about itself.
    Privacy,
    /// Pauses or resumes rebalancing.
    SetRebalancing { enabled: bool },
    /// Begins no more cycles and payments until the process ends, or begins them again.
    Drain { on: bool },
    /// Stops the agent gracefully.
    Stop,
    /// Sends a test message to every service that is configured.
    TestMessage,
    /// Makes a login link. `at` is the dashboard's URL behind a proxy.
    WebLink {
        #[serde(default)]
        at: Option<String>,
    },

    /// The proposals that wait for approval, and those that the mode holds back.
    Approvals,
    /// Executes a proposal. The field is not named `id`, which is the request's own number.
    Approve { which: String },
    /// Drops a proposal, or dismisses advice.
    Decline { which: String },
    /// The fee changes, the newest first.
    FeeChanges,
    /// Reverts a fee change.
    RollBackFee { which: i64 },

    /// Reserves budget for `debal rebalance`, and returns the node's connection options.
    BeginRebalance { max_fee_msat: u64, dry_run: bool },
    /// Releases that reservation.
    FinishRebalance { reservation: u64 },
    /// Has the agent itself execute a manual rebalance.
    #[serde(skip_serializing)]
    RunRebalance(Order),
    /// Sends the manual payment that a ring's verdict suggests.
    BalanceRing { ring: String, amount_sat: u64, max_fee_sat: u64 },

    /// The earnings and costs of the last days.
    Money { days: u32 },
    /// Capital, yield and payback over the last days.
    Returns { days: u32 },
    /// The newest rows of a list in the books.
    Activity { kind: Activity, channel: Option<String>, limit: usize },
    /// A channel's balance, fee rate and sales over the last days.
    ChannelTimeline { channel: String, days: u32 },

    /// The node-wide settings, without secrets.
    Settings {},
    /// A channel's own and inherited settings.
    ChannelSettings { channel: String },
    /// Saves changes to a channel's settings.
    SetChannelSettings { channel: String, changes: Changes },
    /// An action of the dashboard that needs `web.admin`.
    Administer { action: AdminAction, has_password: bool },

    /// The certificate of an epoch's leader, or the newest one.
    Certificate {
        #[serde(default)]
        epoch: Option<u64>,
    },
    /// The newest cycles.
    GroupCycles { last: Option<usize> },
    /// The offers and cycles of the current epoch.
    GroupPlan {},
    /// The statement of the cycles of the last days.
    GroupStatement { days: u32 },
    /// Trusts one member or all present ones, or revokes that trust.
    GroupTrust {
        member: Option<String>,
        #[serde(default)]
        revoke: bool,
    },
    /// The rebate accounts, after settling them or clearing one.
    Rebates {
        #[serde(default)]
        settle: bool,
        clear: Option<String>,
    },
    /// Settles the rebates. The dashboard needs its own name for this, because it caches reads.
    SettleRebates {},
    /// Deletes a ring's list, and leaves its group.
    EndRing { ring: RingName },
    /// The consequences of leaving a group. It changes nothing.
    PreviewDeparture {},
    /// A request about membership, which has its own tags.
    #[serde(skip)]
    Membership(group::Request),
}

impl Op {
    /// Whether the request may name one of the node's groups.
    pub(super) const fn takes_group(&self) -> bool {
        matches!(
            self,
            Self::Membership(_)
                | Self::Certificate { .. }
                | Self::GroupPlan {}
                | Self::GroupTrust { .. }
                | Self::PreviewDeparture {}
        )
    }

    /// Whether the request is answered even while the liquidity manager hangs.
    pub(super) const fn is_urgent(&self) -> bool {
        matches!(self, Self::Events { .. } | Self::SetRebalancing { .. } | Self::Stop)
    }
}
