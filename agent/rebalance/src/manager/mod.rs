//! Runs the liquidity manager's decisions against one Lightning node.
//!
//! A pass reads the node, values each channel's need by its forwards and fee rules, collects quotes
//! and lets [`debal_liquidity`] choose. [`pass`] has its steps, which the agent calls in
//! turn. Nothing is paid before its reservation is on disk.
//!
//! | module | holds |
//! | --- | --- |
//! | `runner`, `snapshot`, `graph` | the reading of the node for a pass |
//! | `pass` | the decision of a pass, without IO |
//! | `survey`, `value`, `need` | the value of each channel's liquidity, and its need |
//! | `offers`, `lending` | the offers and loans for a group |
//! | [`quote`], `circular` | the price and the execution of a circular payment |
//! | `limits`, `failing_peers` | the balances and the peers that such a payment must spare |
//! | [`book`], `payback`, `approvals` | the budget file, payback limit and approval queue |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod advice;
pub mod announced_limits;
mod approvals;
mod balances;
pub mod book;
pub mod capacity;
mod channel_ids;
mod circular;
mod config;
mod demand;
mod failing_peers;
pub mod graph;
pub mod lending;
mod limits;
mod need;
mod offers;
mod outages;
mod parallel;
mod partner_hops;
pub mod pass;
pub mod payback;
pub mod preview;
pub mod quote;
mod report;
mod requests;
mod room;
pub mod runner;
mod snapshot;
mod sources;
mod stalls;
pub mod survey;
mod value;

pub use advice::Advisor;
pub use approvals::{ApprovalQueue, PassSummary, ResolveError};
pub use book::{BookError, SpendingFile};
pub use channel_ids::ChannelIds;
pub use config::{Mode, Terms};
pub use offers::{GroupOffers, GroupTerms, note_cycle_purchases};
pub use requests::AnsweredRequest;
pub use runner::{Event, LiquidityManager, PassError};
pub use snapshot::NodeSnapshot;
