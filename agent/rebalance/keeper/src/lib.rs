//! Runs the liquidity manager's decisions against one Lightning node.
//!
//! A pass reads the node, values each channel's need by its forwards and fee rules, collects quotes
//! and lets [`debal_liquidity`] choose. This crate quotes and pays circular payments itself; the
//! agent supplies group cycles and swaps through [`StateSource`]. Nothing is paid before its
//! reservation is on disk.
//!
//! | module | holds |
//! | --- | --- |
//! | [`terms`] | the basic configuration |
//! | [`book`] | the book's file, and HTLCs that are stuck |
//! | [`look`] | a snapshot of the node, and a node that cannot pay |
//! | [`judge`] | the value of each channel's need |
//! | [`quote`] | quotes for circular payments |
//! | [`keeper`] | the reading of the node for a pass, and one circular payment |
//! | [`desk`] | the state that the operator reads and approves |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod advice;
pub mod book;
#[doc(hidden)]
pub mod capacity;
mod circular;
mod compat;
mod demand;
pub mod desk;
#[doc(hidden)]
pub mod graph;
mod group;
mod identity;
pub mod judge;
pub mod keeper;
#[doc(hidden)]
pub mod lending;
pub mod look;
mod need;
mod outages;
mod parallel;
#[doc(hidden)]
pub mod pass;
#[doc(hidden)]
pub mod payback;
#[doc(hidden)]
pub mod preview;
pub mod quote;
mod report;
mod requests;
pub mod terms;
mod value;

pub use advice::Advisor;
pub use book::{Book, BookError, Refill};
pub use desk::{ApprovalQueue, Desk, NotOpen};
pub use group::{GroupOffers, GroupTerms, note_cycle_purchases};
pub use identity::ChannelIds;
pub use keeper::{Eyes, Keeper, KeeperError, StateSource, Trouble};
pub use requests::AnsweredRequest;
pub use terms::{Mode, Terms};
#[doc(hidden)]
pub use {desk::Picture as PassSummary, keeper::News as Event, look::Look as NodeSnapshot};
