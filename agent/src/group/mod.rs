//! Membership in groups, and their cycles.
//!
//! [`Memberships`] answers the operator's commands. It has a [`Membership`] for each ring and one
//! for the invited group. While a membership is in a group, a `Session` runs the protocol's state
//! machine on libp2p, and the rest of the agent sees that group through a `GroupLink`.
//!
//! A *ring* is a list of nodes in the configuration, whose agents form a group by themselves. The
//! *invited group* is one that the operator has created or joined by hand. Labels such as G34 and
//! M3 cite the rules in `protocol/spec`.

mod addresses;
mod alerts;
mod assignment;
mod change;
mod connections;
pub(crate) mod cycles;
mod direct;
mod election;
mod frames;
mod joining;
pub(crate) mod link;
mod list;
mod list_link;
mod list_status;
mod membership;
mod memberships;
mod node;
mod node_dial;
mod proposal_status;
mod proposals;
pub(crate) mod rebalancing;
mod requests;
mod session;
mod settings;
pub(crate) mod setup;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use change::{Outcome, RingChange, RingState};
pub(crate) use link::GroupLinks;
pub(crate) use list::is_ring_charter;
pub(crate) use membership::Membership;
pub(crate) use memberships::{Memberships, WHICH_GROUP};
pub(crate) use node::verify_certificate;
pub(crate) use proposal_status::JOIN_COMMAND;
pub(crate) use proposals::Decision;
pub(crate) use requests::{DEFAULT_EPOCH_MS, DEFAULT_INVITATION_S};
pub(crate) use settings::Settings;
pub(crate) use status::stored_members;
