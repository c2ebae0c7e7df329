//! The control API, a Unix socket in the data directory that only the owner can open.
//!
//! Everything a client can do goes through [`Op`]; nothing here may reach around it.

mod admin;
pub(crate) mod common;
mod daemon;
mod dashboard;
mod extension;
mod groups;
mod history;
mod invitation;
mod op;
mod serve;

pub use crate::compat::api::*;
pub use crate::error::ApiError;
pub use crate::store::SOCKET_NAME;
pub(crate) use admin::{Admin, Term};
pub use common::rss_bytes;
pub(crate) use daemon::{DaemonApi, PAUSED};
pub(crate) use extension::{BanList, Extension, Extensions};
pub(crate) use history::{group_statement, last_days};
pub(crate) use invitation::find_invitation;
pub use op::Request;
pub(crate) use op::channel_id;
pub(crate) use serve::serve_with;
pub use serve::{Answers, LINE_MAX_BYTES, bind, serve};
