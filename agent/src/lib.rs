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
//! let channels = daemon.request_rebalance().await?.channels;
//! for channel in &channels {
//!     println!("{}: {}", channel.id, channel.explanation);
//! }
//!
//! if let Some(emptiest) = channels.iter().min_by_key(|channel| channel.local_sat) {
//!     let done = daemon.rebalance(None, emptiest.id, 100_000, 500).await?;
//!     println!("moved {} sat for {} msat", done.moved_sat, done.fee_msat);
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
//! | leader election | `protocol/src/group/election.rs` |
//! | graph neural network (GNN) | `agent/learning/src/gnn` |
//! | engine | `agent/rebalance/src/{group,engine}`, `protocol/src/cycles/member` |
//! | scheduler | `protocol/src/cycles/epoch`, `agent/liquidity/src/trigger.rs` |
//!
//! Thresholds and a policy from deep reinforcement learning (DRL) decide which channels need
//! liquidity, and members gossip their rounded balances. The elected leader estimates hidden
//! balances with the GNN. The engine plans cycles, checks each member's part and pays them, and the
//! scheduler decides when.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod api;
mod books;
pub mod cli;
pub mod clock;
pub mod config;
pub mod daemon;
mod disk;
mod doctor;
mod error;
mod events;
mod fees;
mod group;
pub mod import;
pub mod init;
mod journal;
mod liquidity;
mod metrics;
mod migration;
mod node;
mod shutdown;
mod store;
mod supervisor;
mod sync;
mod task;
mod web;

pub use daemon::Daemon;
// These two are exported for the test cluster, which simulates a dishonest member, and for the
// benchmarks. They are not part of the API.
pub use {group::cycles::intercept_messages, liquidity::Forecasts};

// `heck` is otherwise unused, and Cargo would warn of that at each install. `Cargo.toml` says why
// the dependency is kept.
use heck as _;
