//! What an operator looks at: a page in the browser, the same in a terminal, and messages.
//!
//! All of it comes from one [`Source`], which answers as the agent's control socket does. This
//! crate knows no agent and no protocol, and must never decide anything about money: it shows what
//! it is told, leaves out what it is not told, and passes on what an operator decided.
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
mod desk;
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
pub use money::date;
pub use request::{Activity, Request};
pub use secret::Secret;
pub use serve::PASSWORD_MIN;
pub use serve::{Door, Setup, Web, WebError};
pub use socket::Socket;
pub use source::{Answer, Refusal, Source};
pub use top::top;
