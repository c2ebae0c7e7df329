//! The core of version 1 networks: `Node::handle(input, now) -> effects`, a deterministic value.
//!
//! This protocol gets fixes only. Groups replace it: see `debal-group` and `debal-cycles`.
//!
//! # What it is for
//!
//! A payment channel holds a fixed amount that two nodes share. Payments push it to one side, and
//! an empty side cannot pay. Say Alice has too much towards Bob, Bob towards Carol, and Carol
//! towards Alice. One payment around this ring puts all three right: each pays one neighbour, is
//! paid the same by the other, and owns what it owned before. But none of them sees the ring, and
//! none may lose money if another one crashes or lies half-way around.
//!
//! # One epoch
//!
//! Time is cut into epochs, usually of ten minutes ([`time`]).
//!
//! 1. Each member publishes a *summary* of its channels ([`summary`]): how much it would send or
//!    receive on each, how badly it needs that, and at what price. Amounts are rounded.
//! 2. The members elect a leader by a lottery that nobody can steer ([`election`]).
//! 3. The leader looks for rings in the summaries and publishes them as a *plan*, with a proof of
//!    how good it is ([`plan`]).
//! 4. A plan is only advice. Each party of a cycle checks it against its own balances, limits and
//!    prices, reserves the amount and consents, or refuses. All consents together are the *Go*.
//! 5. The cycle settles: on all its hops or on none.
//!
//! # Why a cycle cannot settle by half
//!
//! Alice pays Bob, Bob pays Carol, Carol pays Alice. All three hops are hash-locked (HTLCs) under
//! one hash. Alice, the *opener*, made the hash and alone knows its preimage, here called secret.
//!
//! - **Locks run forwards.** Alice locks her hop, then Bob, then Carol; each only once the lock
//!   that pays it stands (T1). So whoever pays on has been promised the same amount.
//! - **The last payer decides.** With Carol's lock Alice is promised her money back, so she shows
//!   Carol the secret. Carol writes one record to her disk: *committed*, or *aborted* if her
//!   deadline passed first. This record decides for all (T4).
//! - **Claims run backwards.** Carol pays Alice and shows Bob the secret, who has to pay her; Bob
//!   shows it to Alice. Deadlines fall from hop to hop, so each has time left to claim (T2).
//! - **After an abort** the locks go back the same way: Carol's, then Bob's, then Alice's. Nobody
//!   gives back what pays it while its own lock can still be claimed.
//!
//! A payment is the same thing, but ends at somebody else than its sender ([`transfer`]). A lock is
//! a line in a channel state that both ends have signed ([`channel`]) or, where members settle over
//! their Lightning nodes, an HTLC between these ([`htlc`]). `node/rail.rs` is the seam between the
//! two.
//!
//! # Why a crash loses nothing
//!
//! The core does nothing itself. It is given facts ([`input::Input`]) and says what is to be done
//! ([`effect::Effect`]); these two enums are the story of the system. What must not be forgotten is
//! a record of the [`journal`], and an effect that relies on a record waits until that is on the
//! disk. A node that starts again reads its journal, looks at what is true, and does what is
//! missing. This is also all it does when it has not crashed.
//!
//! # Rules
//!
//! `SPEC.md` is normative. Its numbers (T1, P2, ...) stand beside the code that keeps the rule.
//!
//! This crate must never read a clock, draw randomness, touch a file or a socket, use floats, or
//! iterate a hash map: the same inputs give the same effects on every machine.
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

pub mod channel;
pub mod config;
pub mod durable;
pub mod effect;
pub mod election;
pub mod event;
pub mod evidence;
pub mod flow;
pub mod htlc;
pub mod input;
pub mod invariants;
pub mod journal;
pub mod limits;
pub mod market;
pub mod message;
pub mod mutant;
pub mod node;
pub mod plan;
pub mod planner;
pub mod refusal;
pub mod roster;
pub mod status;
pub mod steer;
pub mod summary;
pub mod time;
pub mod transfer;
pub mod wire;

pub use amount::Msat;
pub use bounded::Bounded;
pub use debal_crypto::{Digest, LockHash, NodeId, Secret, Signature};
pub use debal_types::{amount, bounded, ids, reject};
pub use ids::{ChannelId, Epoch, TransferId};
pub use message::Message;
pub use node::{Node, Step, Verdict};
pub use planner::Planner;
pub use reject::Reject;
pub use time::Now;
