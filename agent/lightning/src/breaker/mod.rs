//! A client of the circuit breaker, the companion service that limits HTLCs by peer.
//!
//! The service speaks gRPC in plain text and asks nobody who they are: it belongs on this machine
//! or in a private network ([`Breaker::is_local`]). What this client must never do: call anything
//! but the four methods it needs, touch the default limit, or send a write twice. A write whose
//! answer is lost is [`Error::Ambiguous`], and [`Breaker::list_limits`] tells what became of it.
//!
//! ```no_run
//! use debal_lightning::breaker::Breaker;
//!
//! # async fn example() -> Result<(), debal_lightning::breaker::Error> {
//! let breaker = Breaker::new("127.0.0.1:9234")?;
//! println!("it guards {}", breaker.guarded_node().await?);
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod client;
mod transport;

/// The message types of `proto/`, as tests/repository/protos.rs writes them.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
mod proto {
    include!("../../generated/breaker/circuitbreaker.rs");
}

pub use client::{Breaker, Limit, Limits};

/// Why a call did not give what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The service does not answer; nothing was changed.
    #[error("the circuit breaker at {address} is not responding: {reason}")]
    Unavailable {
        /// Where it should be.
        address: String,
        /// What happened.
        reason: String,
    },
    /// The service said no; nothing changed.
    #[error("the circuit breaker returned an error (status {code}): {reason}")]
    Refused {
        /// gRPC's status code.
        code: u32,
        /// Its words.
        reason: String,
    },
    /// A write was sent and its answer was lost: list the limits.
    #[error("no response from the circuit breaker: {reason}")]
    Ambiguous {
        /// What happened.
        reason: String,
    },
    /// The answer cannot be understood.
    #[error("invalid response from the circuit breaker: {0}")]
    Protocol(String),
    /// The request cannot be sent.
    #[error("{0}")]
    Invalid(String),
}
