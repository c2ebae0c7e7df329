//! Configuration: one table of knobs, what the operator wrote, and what the agent runs with.
//!
//! A key nobody knows must never be ignored: it is a slip, and a slip in a cap costs money.

mod channels;
mod edit;
pub mod genesis;
mod group;
pub mod keeping;
mod knobs;
pub mod lightning;
mod liquidity;
pub mod raw;
mod reader;
pub mod resolved;
pub mod table;
pub mod telling;

pub(crate) use edit::{Changes, EditError, SettingsFile};
pub use genesis::{Founding, GenesisError};
pub(crate) use group::GroupConfig;
pub use keeping::KeepingConfig;
pub use lightning::{LightningConfig, NodeAccess};
pub(crate) use liquidity::LiquidityConfig;
pub use raw::{ConfigError, Peer};
pub use resolved::{
    AgentConfig, Decides, FeesConfig, Learning, PlannerLimits, Scores, Sources, WebConfig,
};

#[cfg(test)]
mod tests;
