//! `debal ring`: checks and balances a ring, a set of nodes whose channels form a circle.
//!
//! One payment leaves this node, passes every member and comes back, so it moves the same amount on
//! all channels of the ring or on none. The other members need not run DEBAL.
//!
//! | module | job |
//! | --- | --- |
//! | [`file`] | parses the members from `igniter.conf`, or a list of keys and names |
//! | [`circle`] | chooses the channels, the direction and the amount |
//! | [`step`] | finds the action that each member must take first |
//! | [`around`] | sends the probes and the payment |
//! | [`keep`] | explains how to set up agents that keep the ring balanced |

pub mod around;
pub mod circle;
mod cli;
mod commands;
pub mod file;
pub mod keep;
pub(crate) mod limits;
mod listed;
mod pasted;
mod quote;
mod run;
mod show;
pub mod step;
#[cfg(test)]
mod tests;
mod titles;

pub use cli::{ABOUT, Args, ChangeOptions, EndOptions, JoinOptions, SetupOptions};
pub use commands::OVER_BUDGET;
pub use listed::{ListedMember, MemberList};
pub use quote::{AcceptedQuote, RingPaid, RingQuote, RingSnapshot};
pub use run::{BalanceOrder, Prepared, ReadList, listed_members, read_ring};
