//! The configuration keys, their sources, and the values in force.
//!
//! `knobs` lists every key. `raw` and `value` parse the file, the variables and the flags, and
//! `reader` merges them with the defaults. [`AgentConfig`] and `LiquidityConfig` give the values
//! their meaning, and `edit` changes the file.
//!
//! An unknown key is an error, because a misspelt limit that is ignored can cost money.

mod agent;
mod baking;
pub(crate) mod channels;
mod document;
mod edit;
mod effects;
mod group;
pub mod keeping;
mod knobs;
pub mod lightning;
mod liquidity;
mod member;
mod models;
pub mod notifications;
pub mod raw;
mod reader;
mod remainder;
mod retired;
mod rings;
pub(crate) mod services;
mod sources;
pub mod table;
mod truncation;
mod value;
mod variables;
pub(crate) mod volume;

pub use agent::AgentConfig;
pub(crate) use baking::{BAKED_NAME, Baking};
pub(crate) use edit::{Changes, EditError, SettingsFile, channel_changes};
pub(crate) use effects::{ANNOUNCE_LIMITS, BUDGET, GOAL, Ineffective, MODE};
pub(crate) use group::{
    EPOCH, GroupConfig, ListedNode, MEMBERS, OWN_NODES, is_node_address, read_members,
};
pub use keeping::KeepingConfig;
pub use lightning::NodeAccess;
pub(crate) use liquidity::LiquidityConfig;
pub use member::{MemberSettings, OwnModels};
pub(crate) use models::ModelFiles;
pub use raw::ConfigError;
pub(crate) use reader::Reader;
pub(crate) use remainder::RingSetup;
pub(crate) use rings::overlap::Overlap;
pub(crate) use rings::placement::{NewList, Placement, PlacementError, SavedRing};
pub(crate) use rings::{Ring, RingName};
pub(crate) use services::FeeOptions;
pub use services::WebConfig;
pub use sources::Sources;
pub(crate) use truncation::ConfigText;
pub(crate) use variables::IgnoredSetting;

#[cfg(test)]
mod tests;
