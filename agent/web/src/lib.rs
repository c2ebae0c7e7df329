//! The dashboard, `debal top`, notifications and the metrics endpoint.
//!
//! Start with [`Web`], which serves the page. The page, the terminal view [`top()`] and the
//! notifications in [`notify`] all read one [`Source`], which answers a [`ControlRequest`] as the
//! agent's control socket does. [`ControlClient`] is the client of that socket. [`words`] formats
//! text for all three, and [`metrics`] serves Prometheus, for the agent and for the fee daemon.
//!
//! This crate depends on neither the agent nor the protocol, and decides nothing about funds. It
//! shows what its source reports, and passes on the decisions of an operator who has a session.
//!
//! ```no_run
//! use debal_web::{ControlClient, Setup, Web};
//! use std::sync::Arc;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! // This source reaches an agent in another process, through its control socket.
//! let source = Arc::new(ControlClient::new("debal-data/control.sock"));
//! let web = Web::open(Setup::default(), source).await?;
//! println!("open {}", web.login_links().link(None)?);
//! web.run().await;
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod access;
mod cache;
mod clock;
mod control;
mod http;
pub mod metrics;
mod money;
pub mod notify;
mod number;
mod secret;
mod serve;
mod source;
mod top;
pub mod words;

pub use access::Access;
pub use clock::date;
pub use control::{
    Activity, AdminAction, ControlClient, ControlError, ControlRequest, InvitationText,
    NEEDS_PASSWORD, Shown,
};
pub use http::serve_unavailable;
pub use secret::Secret;
pub use serve::{LoginLinks, PASSWORD_MIN, Setup, Web, WebError};
pub use source::{Answer, Refusal, Source};
pub use top::top;
