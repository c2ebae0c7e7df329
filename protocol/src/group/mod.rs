//! Membership, invitations and leader election of a group. `protocol/spec` is normative.
//!
//! [`Group`] is one member's state machine. The caller passes in the time and incoming messages,
//! stores [`Group::snapshot`] on request, and carries out the [`Effect`]s. Like `cycles`,
//! it reads no clock, draws no randomness and does no IO.
//!
//! A node in several groups runs one machine for each. The caller must route each incoming stream
//! (G35), and each message about forming a ring (G36), to the group that it belongs to.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects
    )
)]

mod announcements;
mod budgets;
pub mod certificate;
mod clock;
mod council;
mod crypto;
mod election;
mod error;
mod finality;
mod invitation;
pub mod limits;
pub mod list;
mod machine;
mod message;
mod motions;
pub mod proposals;
mod records;
mod replacement;
mod roster;
#[cfg(test)]
mod tests;

pub use crate::cycles::{Capabilities, Capability};
pub use crypto::{Crypto, VerifyBinding};
pub use error::{GroupError, JoinRefusal, ProposalError};
pub use invitation::{Invitation, InvitationError};
pub use machine::ballots::Ballot;
pub use machine::proposing::{DueEdit, Proposal, ProposalState};
pub use machine::{Effect, Group, MemberStatus, Standing, Verdict};
pub use records::{Charter, Profile};
pub use replacement::ReplacementRefusal;
