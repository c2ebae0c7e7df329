//! The control API, a Unix socket in the data directory that only the owner can open.
//!
//! Everything a client can do goes through [`Op`]; nothing here may reach around it.

mod admin;
mod answer;
pub(crate) mod common;
mod daemon;
mod dashboard;
mod groups;
mod history;
mod invitation;
mod op;
mod request;
mod serve;

pub use crate::error::ApiError;
pub use crate::store::SOCKET_NAME;
pub(crate) use admin::{Admin, Term};
pub(crate) use daemon::{DaemonApi, PAUSED};
pub(crate) use history::{group_statement, last_days};
pub(crate) use invitation::find_invitation;
pub(crate) use op::channel_id;
pub(crate) use request::Op;
pub(crate) use serve::bind;
