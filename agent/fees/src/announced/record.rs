//! The stored state of one channel's limit, which tells the operator's limit from our own steps.

use super::{Updates, count_within_a_day, is_step};
use serde::{Deserialize, Serialize};

/// So many changes by others within a day show that a tool manages the limit.
const MAX_REWRITES: usize = 3;
/// An update without a response may still take effect for this long.
const UNCONFIRMED_S: u64 = 60;

/// It is stored before each update, and outlives a lowered limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitRecord {
    /// The id under which the node last listed the channel.
    pub channel: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// The limit that the node last reported or acknowledged.
    pub announced_msat: u64,
    /// Whether an agent may lower the limit. Any step then counts as its own, because other tools
    /// resend policies that they have read earlier.
    pub is_active: bool,
    /// Since when the node has not listed the channel.
    pub missing_since_s: Option<i64>,
    pub updates: Updates,
    unconfirmed: Option<SentUpdate>,
    rewrites_s: Vec<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SentUpdate {
    msat: u64,
    at_s: i64,
}

impl LimitRecord {
    /// The record of a channel that is at the operator's limit.
    #[must_use]
    pub fn new(channel: u64, ceiling_msat: u64) -> Self {
        Self { channel, ceiling_msat, announced_msat: ceiling_msat, ..Self::default() }
    }

    #[must_use]
    pub const fn is_lowered(&self) -> bool {
        self.announced_msat != self.ceiling_msat
    }

    /// Whether the node has yet to be seen at the ceiling.
    #[must_use]
    pub const fn needs_restoring(&self) -> bool {
        self.is_lowered() || self.unconfirmed.is_some()
    }

    /// Whether the limit is lowered, or may be at any moment.
    #[must_use]
    pub const fn is_in_use(&self) -> bool {
        self.is_active || self.needs_restoring()
    }

    /// Whether a limit that the node reports is one of our steps, and hides the ceiling.
    #[must_use]
    pub const fn is_own_step(&self, msat: u64) -> bool {
        is_step(msat) && msat != self.ceiling_msat && self.is_in_use()
    }

    /// Whether another tool keeps rewriting the limit.
    #[must_use]
    pub fn is_contested(&self, now_s: i64) -> bool {
        count_within_a_day(&self.rewrites_s, now_s) >= MAX_REWRITES
    }

    /// Takes in the node's limit. Unless it is one of our steps, it is the new ceiling.
    pub fn observe(&mut self, msat: u64, now_s: i64) {
        let is_own_step = self.is_own_step(msat);
        let is_confirmed = self.unconfirmed.is_some_and(|update| update.msat == msat);
        let is_rewritten = msat != self.announced_msat && !is_confirmed;
        if is_rewritten && (self.is_lowered() || is_own_step) {
            self.rewrites_s.insert(0, now_s);
            self.rewrites_s.truncate(MAX_REWRITES);
        }

        if !is_own_step {
            self.ceiling_msat = msat;
        }
        self.announced_msat = msat;
        self.unconfirmed
            .take_if(|update| is_confirmed || now_s.abs_diff(update.at_s) >= UNCONFIRMED_S);
    }

    /// Notes an update that is about to be sent.
    pub fn begin_update(&mut self, msat: u64, now_s: i64) {
        self.updates.add(self.announced_msat, msat, now_s);
        self.unconfirmed = Some(SentUpdate { msat, at_s: now_s });
    }
}
