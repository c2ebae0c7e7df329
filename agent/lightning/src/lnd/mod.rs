//! A least-privilege client of lnd, over gRPC and REST.
//!
//! Start with [`Lnd`], which reads channels, policies and forwards, and sets fees. It cannot pay.
//! [`payments`], [`peers`] and [`records`] have clients of their own, each with its own allow-list
//! of methods.
//!
//! A client starts with the preferred transport. It fails over to the other one if the first is
//! unreachable, fails the TLS checks or lacks a method, and reports that in the log and in
//! [`Lnd::take_switches`].
//!
//! # Guarantees
//!
//! * Both transports refuse a method that is not on the client's allow-list ([`allow_list`]).
//! * A write that may have been executed is never repeated. If its response is lost, the error is
//!   [`Error::Ambiguous`], and [`Lnd::read_back`] shows whether it took effect.
//! * The node's certificate is always verified: it must be the pinned one or be signed by a trusted
//!   CA, be valid now, and name the host.
//! * The macaroon is never printed, logged or put into an error.
//! * Responses, histories and texts from the node are limited in size, and control characters are
//!   removed from texts.
//!
//! # Errors
//!
//! Any call can fail because the node is unreachable, locked or starting, because it refuses the
//! macaroon, or because its response is invalid. A method's documentation lists only its other
//! errors.
//!
//! # Example
//!
//! ```no_run
//! use debal_lightning::lnd::{Certificate, Config, Lnd, Macaroon, Prefer};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let lnd = Lnd::new(Config {
//!     grpc: Some("localhost:10009".parse()?),
//!     rest: Some("localhost:8080".parse()?),
//!     ..Config::new(
//!         Certificate::read("lnd/tls.cert".as_ref())?,
//!         Macaroon::read("lnd/debal.macaroon".as_ref())?,
//!         Prefer::Grpc,
//!     )
//! })?;
//! let identity = lnd.get_info().await?;
//! println!("{} runs lnd {}", identity.node, identity.version);
//! # Ok(())
//! # }
//! ```

pub mod bakery;
mod body;
mod certificate;
pub mod choice;
pub mod circular;
mod client;
mod config;
mod convert;
mod encoded;
mod error;
mod failure;
pub mod files;
mod graph;
mod grpc;
mod history;
mod htlc;
mod json;
mod macaroon;
pub mod onchain;
pub mod payments;
pub mod peers;
mod permission;
mod place;
mod reads;
pub mod records;
mod rest;
#[cfg(test)]
mod samples;
pub mod services;
mod tls;
mod types;
mod version;
mod writes;

/// The message types of `proto/`, as tests/repository/protos.rs writes them.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
mod proto {
    // The generated `PayReq` is unused, because the client decodes invoices as `DecodedPayReq`.
    #[allow(dead_code)]
    pub(crate) mod lnrpc {
        include!("../../generated/lnd/lnrpc.rs");
    }
    pub(crate) mod records {
        include!("../../generated/lnd/records.rs");
    }
    pub(crate) mod routerrpc {
        include!("../../generated/lnd/routerrpc.rs");
    }
    pub(crate) mod invoicesrpc {
        include!("../../generated/lnd/invoicesrpc.rs");
    }
    pub(crate) mod walletrpc {
        include!("../../generated/lnd/walletrpc.rs");
    }
}

pub use certificate::Certificate;
pub use client::{Lnd, Switch};
pub use config::{Address, Config, Prefer, Timeouts, Transport};
pub use encoded::redacted;
pub use error::{CertificateProblem, Error, Refusal, Result};
pub use graph::{Edge, Graph, GraphNode, InboundFee, Policy};
pub use history::{Forward, ForwardPages, HistoryQuery};
pub use htlc::{HtlcEvent, HtlcEventKind, HtlcKind, LinkFailure};
pub use macaroon::{Grant, Macaroon};
pub use permission::{Audit, Permission, Permissions, allow_list, audit, covers, permissions};
pub use place::{LndConfig, LndConfigError};
pub use types::{
    Balance, Channel, ChannelPoint, ClosedChannel, FeeEstimate, HtlcLimits, Identity, PendingHtlc,
    Transaction, TxId,
};
pub use version::{Feature, Version};
pub use writes::{PolicyUpdate, ReadBack, StatusAction};
