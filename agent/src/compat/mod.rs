//! Released types that name both generations, and the released paths of items that have moved.
//!
//! The daemon may use `AgentConfig`, `Op`, `FeedEvent` and `StartError`. Everything else here is a
//! re-export or a thin wrapper for other programs.

pub mod alone;
pub mod config;
pub(crate) mod event;
pub mod keeping;
pub mod kept;
mod op;
pub(crate) mod start_error;

/// Legacy: a bounded log that many readers follow at their own pace, each with a cursor.
pub mod ring {
    pub use crate::events::{Page, Ring};
}

pub(crate) mod api {
    pub use super::alone::Lone;
    pub use super::kept;
    pub use super::op::{Op, OpenFields, PolicyFields};
    pub use crate::v1::api::{Service, looks, render};
    pub use crate::v1::ledger::api::{Commands, reserve_msat};
}

pub(crate) mod config_paths {
    pub use super::config as resolved;
    pub use super::config::{Decides, Learning, PlannerLimits, Scores};
    pub use crate::v1::genesis::{self, Founding, GenesisError};
}

pub(crate) mod fees {
    pub use crate::v1::judge::judge;
    pub use crate::v1::ledger::fees::{
        Fees, OwnNode, PassError, Passed, PassedOn, is_forward, start,
    };
    pub use crate::v1::worth::LiquidityWorth;

    /// What the fee rules make a channel's liquidity worth.
    #[deprecated(note = "renamed to `LiquidityWorth`")]
    pub type Judgement = LiquidityWorth;
}

pub(crate) mod init {
    pub use crate::v1::init::{create, journal_options};
}

pub(crate) mod metrics {
    pub use crate::v1::metrics::{Budgets, outcome_name};
}
