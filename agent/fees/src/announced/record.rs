//! The stored state of one channel's `max_htlc` limit, which distinguishes the operator's own
//! limit, the *ceiling*, from one that we have lowered.
//!
//! Our limits have a *mark* of a few msat. It is added to a step, or subtracted from the ceiling
//! for the *interim* limit that can precede a return to the ceiling.

use super::steps::{is_lowered, is_mark, is_marked, whole_sat};
use super::updates::{Updates, count_within_a_day};
use serde::{Deserialize, Serialize};

/// This many changes by others within a day show that another tool manages the limit.
const MAX_REWRITES: usize = 3;
/// An update without a response may still take effect for this long.
const UNCONFIRMED_S: u64 = 60;

/// One channel's record. It is stored before each update is sent, and is kept after a lowered limit
/// has been restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitRecord {
    /// The id under which the node last listed the channel.
    pub channel: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// The limit that the node last reported or acknowledged.
    pub announced_msat: u64,
    /// Whether an agent may lower the limit.
    pub is_active: bool,
    /// The time since which the node has not listed the channel.
    pub missing_since_s: Option<i64>,
    /// The channel's recent updates, of which only a limited number may be sent in a day.
    pub updates: Updates,
    /// The update that was sent last, until the node reports its limit or `UNCONFIRMED_S` is over.
    unconfirmed: Option<SentUpdate>,
    /// The last times at which another tool replaced a lowered limit or set one of our steps.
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

    /// Whether the limit is below the operator's own.
    pub fn is_lowered(&self) -> bool {
        // A marked ceiling is one of our own steps, which was taken for the operator's limit.
        is_lowered(self.announced_msat, self.ceiling_msat) || is_marked(self.ceiling_msat)
    }

    /// Whether the node has not yet confirmed that the limit is back at the ceiling.
    pub fn needs_restoring(&self) -> bool {
        self.is_lowered() || self.announced_msat != self.ceiling_msat || self.unconfirmed.is_some()
    }

    /// Whether the limit is lowered, or may be at any moment.
    pub fn is_in_use(&self) -> bool {
        self.is_active || self.needs_restoring()
    }

    /// Whether a limit that the node reports is ours, and hides the ceiling.
    ///
    /// Our limits have a mark, unless an agent that did not use marks has set them, or another tool
    /// has read one and sent it back cut to whole sat. Such a tool must have read the limit
    /// recently, so only the current limit and those of the last hour are compared.
    pub fn is_own(&self, msat: u64, now_s: i64) -> bool {
        if msat == self.ceiling_msat {
            return false;
        }

        let unconfirmed_msat = self.unconfirmed.map(|update| update.msat);
        let is_recorded = msat == self.announced_msat || unconfirmed_msat == Some(msat);

        let recent_msat = unconfirmed_msat.into_iter().chain(self.updates.replaced_msat(now_s));
        let mut recent_msat = recent_msat.chain([self.announced_msat]);
        let is_resent = msat < self.ceiling_msat
            && recent_msat.any(|own_msat| self.has_mark(own_msat) && whole_sat(own_msat) == msat);

        self.has_mark(msat) || is_recorded || is_resent
    }

    /// Whether a limit is a marked step, or the interim one below this ceiling.
    fn has_mark(&self, msat: u64) -> bool {
        is_marked(msat) || is_mark(self.ceiling_msat.saturating_sub(msat))
    }

    /// Whether another tool keeps rewriting the limit.
    pub fn is_contested(&self, now_s: i64) -> bool {
        count_within_a_day(&self.rewrites_s, now_s) >= MAX_REWRITES
    }

    /// Records the limit that the node reports. Unless it is ours, it becomes the new ceiling.
    pub fn observe(&mut self, msat: u64, now_s: i64) {
        let is_own = self.is_own(msat, now_s);
        let is_confirmed = self.unconfirmed.is_some_and(|update| update.msat == msat);
        if msat != self.announced_msat && !is_confirmed {
            let is_resent = whole_sat(msat) == whole_sat(self.announced_msat) && is_own;
            let is_step = is_own && is_lowered(msat, self.ceiling_msat);
            if !is_resent && (self.is_lowered() || is_step) {
                self.rewrites_s.insert(0, now_s);
                self.rewrites_s.truncate(MAX_REWRITES);
            }
            // `u64::MAX` keeps a new ceiling from counting as a reduction even if it is lower, so
            // it causes no interim limit.
            let new_msat = if is_own { msat } else { u64::MAX };
            self.updates.note_change(self.announced_msat, new_msat, now_s);
        }

        if !is_own {
            self.ceiling_msat = msat;
        }
        self.announced_msat = msat;
        self.unconfirmed
            .take_if(|update| is_confirmed || now_s.abs_diff(update.at_s) >= UNCONFIRMED_S);
    }

    /// Records an update that is about to be sent.
    pub fn begin_update(&mut self, msat: u64, now_s: i64) {
        self.updates.add(self.announced_msat, msat, now_s);
        self.unconfirmed = Some(SentUpdate { msat, at_s: now_s });
    }
}
