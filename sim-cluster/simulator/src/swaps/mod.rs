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

use crate::parallel;
use debal_htlc::LightningKey;
use debal_protocol::ChannelId;
use debal_swap::mutant::{self, Mutant};
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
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

/// A rule that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Violation {
    /// `funds`, `fee`, `stuck` or `defect`.
    pub rule: &'static str,
    /// The member and the amount.
    pub detail: String,
}

/// The result of one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// Empty if everything held.
    pub violations: Vec<Violation>,
    /// The count of each fault and each outcome.
    pub counts: BTreeMap<String, u64>,
    /// Faults and messages in their order.
    pub story: Vec<String>,
}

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

/// The same in the worlds of `run`.
pub(crate) fn hunt_in<M: Copy + Sync>(
    run: fn(u64, Option<M>) -> Outcome,
    planted: M,
    seeds_max: u64,
    threads: usize,
) -> Option<(u64, Violation)> {
    let shows = |seed| {
        let loss = run(seed, Some(planted)).violations.into_iter().find(|it| it.rule == "funds");
        loss.filter(|_| run(seed, None).violations.is_empty())
    };
    let mut found = None;
    parallel::in_order(0..seeds_max, threads, shows, |seed, loss| {
        found = loss.map(|loss| (seed, loss));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found
}

/// Model nodes answer at once, so their futures need no runtime.
fn now<T>(future: impl Future<Output = T>) -> Option<T> {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}
