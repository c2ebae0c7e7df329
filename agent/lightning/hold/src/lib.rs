//! A Core Lightning plugin that holds incoming HTLCs until DEBAL's agent settles or fails them.
//!
//! lightningd fails an HTLC back as soon as the plugin that holds it exits. If the node has already
//! paid onward, the amount is then lost. The plugin is therefore small and separate from the agent,
//! and runs twice under two names, so that the second instance takes over the first one's HTLCs.
//!
//! Start with [`Program`], which maps each message from lightningd to the messages to send back.
//! `main.rs` connects it to standard input and output. A *leg* is an expected HTLC that the agent
//! has registered. `htlc` compares an HTLC with a leg's terms, `legs` has the decisions, and
//! `store` persists them. `frames` queues the peers' custom messages for the agent.
//!
//! # Guarantees
//!
//! * An HTLC is held or settled only if it meets the agreed terms. lightningd checks neither the
//!   amount nor the expiry of an HTLC that a plugin settles.
//! * A leg is on disk before its registration is confirmed.
//! * An HTLC is failed back before it expires, because the peer would otherwise close the channel.
//! * If this node has paid for the preimage, the HTLC is settled at once and never failed back,
//!   even while the agent is offline.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod frames;
mod htlc;
mod legs;
mod program;
mod store;

pub use program::{Fatal, Program};

/// An undecided HTLC is failed back this many blocks before it expires. That is ahead of
/// lightningd's own deadline: it goes on chain for a settled HTLC 17 blocks before the expiry.
pub const GIVES_BACK_BEFORE: u32 = 20;
