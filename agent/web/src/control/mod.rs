//! The requests of an agent's control socket, and its client.
//!
//! The socket carries one JSON object per line. A request is a [`ControlRequest`] with a numeric
//! `id`. Its response repeats the `id`, and has either `ok` or `error`.

mod admin;
mod client;
mod request;

pub use admin::{AdminAction, NEEDS_PASSWORD, Shown};
pub use client::{ControlClient, ControlError};
pub use request::{Activity, ControlRequest, InvitationText};
