//! The commands' spelling of a [`debal_web::ControlRequest`], into which `cli::client` converts it.

use crate::config::RingName;
use serde::Serialize;

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub(crate) enum Op {
    Status,
    Why { channel: String },
    Audit,
    Privacy,
    SetRebalancing { enabled: bool },
    Drain { on: bool },
    Stop,
    TestMessage,
    WebLink { at: Option<String> },
    Approvals,
    Approve { which: String },
    Decline { which: String },
    BeginRebalance { max_fee_msat: u64, dry_run: bool },
    FinishRebalance { reservation: u64 },
    Certificate { epoch: Option<u64> },
    GroupCycles { last: Option<usize> },
    GroupPlan {},
    GroupTrust { member: Option<String>, revoke: bool },
    Rebates { settle: bool, clear: Option<String> },
    EndRing { ring: RingName },
    PreviewDeparture {},
}
