//! A client of the circuit breaker, the companion service that limits HTLCs by peer.
//!
//! Start with [`Breaker`]. The service speaks plain-text gRPC without authentication, so it should
//! run on this machine ([`Breaker::is_local`]) or in a private network.
//!
//! The client calls four methods, leaves the default limit alone, and never repeats a write. If the
//! response to a write is lost, the error is [`Error::Ambiguous`], and [`Breaker::list_limits`]
//! shows whether the write took effect.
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

mod client;
mod transport;

/// The message types of `proto/`, as tests/repository/protos.rs writes them.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
mod proto {
    include!("../../generated/breaker/circuitbreaker.rs");
}

pub use client::{Breaker, Limit, Limits};

/// The reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The service is unreachable. Nothing was changed.
    #[error("the circuit breaker at {address} is not responding: {reason}")]
    Unavailable {
        /// The service's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The service returned an error. Nothing was changed.
    #[error("the circuit breaker returned an error (status {code}): {reason}")]
    Refused {
        /// gRPC's status code.
        code: u32,
        /// The service's error message.
        reason: String,
    },
    /// A write was sent, but its response was lost. List the limits to find the result.
    #[error("no response from the circuit breaker: {reason}")]
    Ambiguous {
        /// The cause.
        reason: String,
    },
    /// The response cannot be decoded.
    #[error("invalid response from the circuit breaker: {0}")]
    Protocol(String),
    /// The request is invalid, and was not sent.
    #[error("{0}")]
    Invalid(String),
}
