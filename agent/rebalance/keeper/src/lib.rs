//! Runs the liquidity manager's decisions against one Lightning node.
//!
//! A pass reads the node, values each channel's need by its forwards and fee rules, collects quotes
//! and lets [`debal_liquidity`] choose. This crate quotes and pays circular payments itself; the
//! agent supplies group cycles and swaps through [`StateSource`]. Nothing is paid before its
//! reservation is on disk.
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
//! | `compat` | released interfaces that the agent no longer uses |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod advice;
#[doc(hidden)]
pub mod announced_limits;
mod approvals;
mod balances;
pub mod book;
#[doc(hidden)]
pub mod capacity;
mod channel_ids;
mod circular;
mod compat;
mod config;
mod demand;
mod failing_peers;
#[doc(hidden)]
pub mod graph;
#[doc(hidden)]
pub mod lending;
mod limits;
mod need;
mod offers;
mod outages;
mod parallel;
mod partner_hops;
#[doc(hidden)]
pub mod pass;
#[doc(hidden)]
pub mod payback;
#[doc(hidden)]
pub mod preview;
pub mod quote;
mod report;
mod requests;
mod runner;
mod snapshot;
mod survey;
mod value;

pub use advice::Advisor;
pub use approvals::{ApprovalQueue, Desk, NotOpen};
pub use book::{Book, BookError, Refill};
pub use channel_ids::ChannelIds;
pub use compat::{desk, judge, keeper, look, terms};
pub use config::{Mode, Terms};
pub use offers::{GroupOffers, GroupTerms, note_cycle_purchases};
pub use requests::AnsweredRequest;
pub use runner::{Eyes, Keeper, KeeperError, StateSource, Trouble};
#[doc(hidden)]
pub use {approvals::Picture as PassSummary, runner::News as Event, snapshot::NodeSnapshot};
