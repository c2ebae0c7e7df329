//! Membership in groups, and their cycles.
//!
//! [`Memberships`] answers the operator, and has a [`Membership`] for each ring and for the invited
//! group. While that is in a group, a `Session` runs the protocol's state machine on libp2p, and
//! the rest of the agent sees it through a [`GroupLink`].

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
pub(crate) mod rebalancing;
mod requests;
mod session;
mod settings;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use change::{RingChange, RingState};
pub(crate) use link::GroupLinks;
pub(crate) use membership::Membership;
pub(crate) use memberships::{Memberships, WHICH_GROUP};
pub(crate) use node::verify_certificate;
pub(crate) use requests::{DEFAULT_EPOCH_MS, DEFAULT_INVITATION_S};
pub(crate) use settings::Settings;
pub(crate) use status::stored_members;
