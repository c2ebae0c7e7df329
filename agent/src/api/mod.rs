//! The control API, a Unix socket in the data directory that only the owner can open.
//!
//! `serve` reads lines from the socket, `line` parses each as a [`debal_web::ControlRequest`], and
//! `answer` passes it to the part of the daemon that handles it.

mod admin;
mod answer;
mod approvals;
mod daemon;
mod dashboard;
mod groups;
mod history;
mod invitation;
mod line;
mod serve;
mod status_mark;

pub use crate::error::ApiError;
pub use crate::store::SOCKET_NAME;
pub(crate) use admin::{Admin, Term};
pub(crate) use daemon::{DaemonApi, PAUSED};
pub(crate) use history::{group_statement, last_days};
pub(crate) use invitation::find_invitation;
pub(crate) use line::{JOB_PREFIX, channel_id};
pub(crate) use serve::{MAX_JOB_BYTES, bind};
