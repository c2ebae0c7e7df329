//! The dashboard, `debal top`, notifications and the metrics endpoint.
//!
//! Start with [`Web`], which serves the page. The page, the terminal view and the notifications all
//! read one [`Source`], which has the interface of the agent's control socket. [`metrics`] serves
//! Prometheus, for the agent and for the fee daemon.
//!
//! This crate depends on neither the agent nor the protocol, and decides nothing about funds. It
//! shows what its source reports, and passes on the decisions of an operator who has a session.
//!
//! ```no_run
//! use debal_web::{Setup, Socket, Web};
//! use std::sync::Arc;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! // An agent in another process; inside one, its own type is the source.
//! let source = Arc::new(Socket::new("debal-data/control.sock"));
//! let web = Web::open(Setup::default(), source).await?;
//! println!("open {}", web.door().link(None)?);
//! web.run().await;
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod access;
mod admin;
mod cache;
mod http;
pub mod metrics;
mod money;
mod number;
mod request;
mod secret;
mod serve;
mod socket;
mod source;
pub mod tell;
mod top;
pub mod words;

pub use access::Access;
pub use admin::{AdminAction, AdminRequest, NEEDS_PASSWORD};
pub use http::serve_unavailable;
pub use money::date;
pub use request::{Activity, Request};
pub use secret::Secret;
pub use serve::PASSWORD_MIN;
pub use serve::{Door, Setup, Web, WebError};
pub use socket::Socket;
pub use source::{Answer, Refusal, Source};
pub use top::top;
