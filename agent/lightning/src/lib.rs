//! Clients for the programs that an agent runs beside.
//!
//! [`lnd`] and [`cln`] speak to one node each, in that node's own terms. [`access`] finds a node
//! and its credentials from options, variables and `lnd.conf`, so a command starts there. [`node`]
//! has what both have in common for a group: peers, signatures and permissions. [`ldk`] drives the
//! nodes of a test cluster, on the addresses that [`ports`] reserves, and [`breaker`] reads and
//! sets the limits of the circuit breaker.
//!
//! No client repeats a write that the node may have executed. An error says whether the request may
//! have left this machine, and the caller decides what that means for its funds.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod access;
pub mod breaker;
pub mod cln;
mod grpc;
pub mod ldk;
pub mod lnd;
pub mod node;
pub mod ports;
