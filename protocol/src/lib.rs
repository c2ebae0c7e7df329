//! The protocol between the members of a group, as state machines without IO.
//!
//! [`group`] keeps the roster, and elects a leader in each epoch by VRF. Start with
//! [`group::Group`]. [`cycles`] runs on top of it: members publish their balances and offers, the
//! leader plans cycles, and every party checks its part before it consents. Start with
//! [`cycles::participant`].
//!
//! Both take messages and the time as arguments, and return effects for the caller to execute.
//! The agent and the simulator therefore run the same code. The rules that the comments cite, such
//! as G17 or F4, are in `protocol/spec`. The group decides nothing about funds, and no member ever
//! holds the principal of a cycle.

pub mod cycles;
pub mod group;
