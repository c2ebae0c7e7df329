//! Membership in a group of protocol version 2, inside the lone agent.

#[allow(dead_code)]
pub(crate) mod link;

pub(crate) use link::{GroupLink, LinkEnd};
