//! `debal ring`: groups whose channels form a circle, checked and balanced from one of its nodes.
//!
//! One payment leaves this node, passes every member and comes back: it moves the same amount on
//! all channels of the circle or on none. No other member needs to run anything of ours.
//!
//! | module | answers |
//! | --- | --- |
//! | [`file`] | who the members are: `igniter.conf`, or a list of keys and names |
//! | [`circle`] | which channels connect them, which way round, how much reaches the middle |
//! | [`step`] | what each member has to do first |
//! | [`around`] | what the circle carries, and the payment itself |
//! | [`keep`] | how the members' agents go on by themselves |

pub mod around;
pub mod circle;
mod cli;
mod commands;
pub mod file;
pub mod keep;
pub(crate) mod limits;
mod listed;
mod show;
pub mod step;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use cli::listed_members;
pub use cli::run;
#[doc(hidden)]
pub use listed::ListedMember;
