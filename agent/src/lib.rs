//! DEBAL's agents keep the channels of a Lightning network balanced. Each also works alone.
//!
//! [`Daemon`] is the agent of `debal agent` as a library. It runs beside lnd or Core Lightning:
//!
//! ```no_run
//! use debal::Daemon;
//! use debal::daemon::Mode;
//! use std::time::Duration;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), debal::daemon::Error> {
//! let daemon = Daemon::builder()
//!     .lnd("/var/lib/lnd")
//!     .mode(Mode::Act)
//!     .theta(0.2)
//!     .start()
//!     .await?;
//!
//! daemon.create_group("ring").await?;
//! println!("{}", daemon.invite(Duration::from_secs(3_600)).await?.encode());
//!
//! for channel in daemon.request_rebalance().await?.channels {
//!     println!("{}: {}", channel.id, channel.explanation);
//! }
//! daemon.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! The module [`daemon`] has its builder, status and events, and `examples/group.rs` is a complete
//! program. [`cli`] is the `debal` command.
//!
//! # Components
//!
//! The daemon connects six components. The paths are those of the repository.
//!
//! | component | code |
//! | --- | --- |
//! | node state and DRL | `agent/liquidity/src/request.rs`, `agent/learning/src/needs.rs` |
//! | gossip | `agent/net/src/gossip.rs` |
//! | leader election | `protocol/group/src/election.rs` |
//! | graph neural network (GNN) | `agent/learning/src/gnn` |
//! | engine | `agent/rebalance/joint`, `protocol/cycles/src/member`, `agent/rebalance/src/engine` |
//! | scheduler | `protocol/cycles/src/epoch`, `agent/liquidity/src/trigger.rs` |
//!
//! Thresholds and a policy from deep reinforcement learning (DRL) decide which channels need
//! liquidity, and members gossip their rounded balances. The elected leader estimates hidden
//! balances with the GNN. The engine plans cycles, checks each member's part and pays them, and the
//! scheduler decides when.
//!
//! # Other modules
//!
//! New programs need only [`daemon`] and [`cli`]. The other modules are public for programs that
//! were written for earlier releases. *Legacy* in a summary marks an earlier name, and *Version 1*
//! a module that serves only networks of the protocol that preceded groups.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod api;
mod books;
pub mod cli;
pub mod clock;
mod compat;
pub mod config;
pub mod daemon;
mod discovery;
mod doctor;
mod error;
mod events;
pub mod fees;
mod group;
pub mod init;
mod keys;
mod liquidity;
pub mod metrics;
mod node;
mod shutdown;
mod store;
mod supervisor;
mod task;
mod v1;
pub mod web;

pub use compat::{alone, keeping, ring};
pub use daemon::Daemon;
#[doc(hidden)]
pub use group::cycles::intercept_messages;
#[doc(hidden)]
pub use liquidity::Forecasts;
pub use v1::ledger::payments;
pub use v1::{agent, driver, legs, lightning, manager, steering};
