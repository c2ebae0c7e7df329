//! Swaps under faults and against dishonest peers: the real `Swapper` on model nodes.
//!
//! An honest member that is online in time must never end with less than it had, apart from the
//! sweep fee that it agreed to prepay and the fees of its own transactions. There is one exception,
//! which is counted: see [`PREIMAGE_DELETED`].

mod audit;
mod chain;
mod cheat;
mod member;
mod script;
mod wallet;
mod world;

pub use crate::outcome::{Outcome, Violation};

use crate::outcome::hunt_in;
use debal_htlc::LightningKey;
use debal_protocol::ChannelId;
use debal_swap::mutant::{self, Mutant};
use std::task::{Context, Poll, Waker};

const KEYS: [LightningKey; 2] = [LightningKey([2; 33]), LightningKey([3; 33])];
const CHANNELS: [ChannelId; 2] = [ChannelId(1), ChannelId(2)];

/// The count of sales that were lost, with an alert, because the operator deleted the successful
/// payment while the agent lacked its preimage, had no backup, and the buyer did not send it.
pub const PREIMAGE_DELETED: &str = "lost: operator deleted the only preimage";

/// The planted bugs of swaps, by name.
pub const MUTANTS: [(&str, Mutant); 4] = [
    ("shared-hash", Mutant::SharedHash),
    ("missing-is-failed", Mutant::MissingIsFailed),
    ("reads-invoice", Mutant::ReadsInvoice),
    ("claims-any-amount", Mutant::ClaimsAnyAmount),
];

/// Runs one seed. A planted bug has an effect only with the feature `mutants`.
#[must_use]
pub fn run(seed: u64, planted: Option<Mutant>) -> Outcome {
    mutant::plant(planted);
    let outcome = world::World::new(seed).run();
    mutant::plant(None);
    outcome
}

/// The first seed in which an honest member loses funds with the bug, and all holds without it.
#[must_use]
pub fn hunt(planted: Mutant, seeds_max: u64, threads: usize) -> Option<(u64, Violation)> {
    hunt_in(run, planted, seeds_max, threads)
}

/// Model nodes answer at once, so their futures need no runtime.
fn now<T>(future: impl Future<Output = T>) -> Option<T> {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}
