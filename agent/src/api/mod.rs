//! The control API: a Unix socket in the data directory that only the owner can open.
//!
//! Everything a client can do goes through [`Op`]; nothing here may reach around it.

mod alone;
mod bans;
mod dashboard;
mod extension;
pub mod kept;
pub mod looks;
mod op;
mod ops;
pub mod render;
mod serve;

pub use crate::v1::ledger::api::{Commands, reserve_msat};
pub use alone::Lone;
pub(crate) use bans::Bans;
pub(crate) use extension::{Extension, Extensions};
pub use op::{ApiError, Op, OpenFields, PolicyFields, Request};
pub use ops::{Service, rss_bytes};
pub(crate) use ops::{channel_id, no_channel, port_error};
pub(crate) use serve::serve_with;
pub use serve::{Answers, LINE_MAX_BYTES, SOCKET_NAME, bind, serve};
