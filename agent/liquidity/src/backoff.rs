//! Pauses the agent's own payments through a peer that keeps failing them.
//!
//! A circular payment leaves through the peer of its source channel, and returns through the peer
//! of its target channel. A *run* is one rebalance with all its attempts.
//!
//! A failure at a target's peer begins a period in which only a fixed number of HTLCs may fail
//! there. Each period is twice as long as the last, until the peer forwards again.
//!
//! A source's peer may lack balance towards only one target, so its failures pause just that *pair*
//! of source and target. All its pairs share one *budget* of failed HTLCs, which refills over time.
//! A part of it, the *reserve*, may be used only for targets towards which that peer has not
//! failed.
//!
//! A peer that fails everything thus gets at most 30 HTLCs in the first hour, and 100 in a day.

use crate::reason::Reason;
use crate::record_time::RecordTime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of failures at a target's peer that ends a run. After so many in one period, no
/// further run starts until the period is over.
pub const TARGET_HTLCS: u32 = 8;
/// The most failures at a source's peer in one run. It is higher, because that peer's other
/// channels may just lack the balance.
pub const SOURCE_HTLCS: u32 = 15;
/// The part of a source's budget that only targets without a failure may use.
const RESERVED_HTLCS: u32 = 12;
const BUDGET_HTLCS: u32 = SOURCE_HTLCS + RESERVED_HTLCS;
/// One target may use the remaining reserve divided by this number, rounded up.
const RESERVE_PARTS: u32 = 8;
/// The budget regains one HTLC in this time.
const REFILL_S: u64 = 1_200;
/// The failures that pause a pair. Each further multiple of this number doubles the pause.
const PAIR_HTLCS: u32 = 8;

const FIRST_PERIOD_S: u64 = 1_800;
/// The longest period is 16 hours.
const MAX_DOUBLINGS: u32 = 5;
/// A peer starts afresh this long after its record was begun or renewed.
const FORGOTTEN_AFTER_S: u64 = 2 * 86_400;

/// The end of a route at which a peer has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PeerRole {
    /// The peer of the source channel, through which the payment leaves.
    Source,
    /// The peer of the target channel, through which the payment returns.
    Target,
}

/// HTLCs that one peer has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedHtlcs {
    /// The number of failed HTLCs.
    pub count: u32,
    /// The keys, in hex, of the nodes that came just before the peer on the failed routes.
    pub previous_nodes: BTreeSet<String>,
    /// Why the latest run has failed, as a text for the operator.
    pub cause: String,
    /// Whether that run's payment got stuck.
    pub is_stuck: bool,
}

impl FailedHtlcs {
    /// The explanation for a payment that has to wait for `left_s` seconds.
    pub fn reason(&self, left_s: u64) -> Reason {
        Reason::PeerFails { cause: self.cause.clone(), is_stuck: self.is_stuck, left_s }
    }
}

/// A record of failures. It has one of three meanings: the latest period of a target's peer, the
/// used budget of a source's peer, or, if `towards` is set, the failures of one pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    peer: String,
    role: PeerRole,
    /// The target's peer, in the record of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    towards: Option<String>,
    /// The start of the period or, for a source, the time of the last failure.
    #[serde(flatten)]
    began: RecordTime,
    /// The number of times that the length of the period has doubled.
    doublings: u32,
    /// The failures that this record counts towards its limit.
    pub failed: FailedHtlcs,
}

impl Backoff {
    /// The explanation for a payment that has to wait for the end of the period.
    pub fn reason(&self, now_s: u64) -> Reason {
        self.failed.reason(self.left_s(now_s))
    }

    fn left_s(&self, now_s: u64) -> u64 {
        self.began.remaining_s(FIRST_PERIOD_S << self.doublings.min(MAX_DOUBLINGS), now_s)
    }

    /// The time until at most `htlcs` of a source's budget are used.
    fn refill_left_s(&self, htlcs: u32, now_s: u64) -> u64 {
        let excess = self.failed.count.saturating_sub(htlcs);
        if excess == 0 { 0 } else { self.began.remaining_s(u64::from(excess) * REFILL_S, now_s) }
    }

    /// The part of a source's budget that is still used, after the refill since the last failure.
    fn used_htlcs(&self, now_s: u64) -> u32 {
        let used = self.refill_left_s(0, now_s).div_ceil(REFILL_S);
        u32::try_from(used).unwrap_or(u32::MAX).min(self.failed.count)
    }

    fn is_for(&self, peer: &str, role: PeerRole, towards: Option<&str>) -> bool {
        self.peer == peer && self.role == role && self.towards.as_deref() == towards
    }
}

/// The records of all peers, whose keys are in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoffs(Vec<Backoff>);

impl Backoffs {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn find(&self, peer: &str, role: PeerRole, towards: Option<&str>) -> Option<&Backoff> {
        self.0.iter().find(|backoff| backoff.is_for(peer, role, towards))
    }

    /// The period of a target's peer, while it lasts.
    pub fn target_period(&self, target: &str, now_s: u64) -> Option<&Backoff> {
        self.find(target, PeerRole::Target, None).filter(|period| period.left_s(now_s) > 0)
    }

    /// Why no payment may return through a target's peer now, because its period allows no further
    /// failure; `None` if payments may.
    pub fn target_pause(&self, target: &str, now_s: u64) -> Option<Reason> {
        let period = self.target_period(target, now_s)?;
        (period.failed.count >= TARGET_HTLCS).then(|| period.reason(now_s))
    }

    /// Why no payment may leave through the peer `source` and return through the peer `target` now;
    /// `None` if the pair is not paused.
    pub fn pair_pause(&self, source: &str, target: &str, now_s: u64) -> Option<Reason> {
        let budget = self.find(source, PeerRole::Source, None);
        let pair = self.find(source, PeerRole::Source, Some(target));

        // A pair that has failed may not use the reserve.
        let usable_htlcs = if pair.is_some() { SOURCE_HTLCS } else { BUDGET_HTLCS };
        // Wait until the budget has room for at least one more failure.
        let refill_s = budget.map_or(0, |budget| budget.refill_left_s(usable_htlcs - 1, now_s));

        let paused = pair.filter(|pair| pair.failed.count >= PAIR_HTLCS);
        let left_s = refill_s.max(paused.map_or(0, |pair| pair.left_s(now_s)));
        pair.or(budget).filter(|_| left_s > 0).map(|record| record.failed.reason(left_s))
    }

    /// The number of HTLCs that may fail at `source` in a run towards `target`, provided that the
    /// pair is not paused.
    pub fn source_htlcs(&self, source: &str, target: &str, now_s: u64) -> u32 {
        let budget = self.find(source, PeerRole::Source, None);
        let used = budget.map_or(0, |budget| budget.used_htlcs(now_s));

        let has_failed = self.find(source, PeerRole::Source, Some(target)).is_some();
        let reserve = if has_failed { 0 } else { BUDGET_HTLCS.saturating_sub(used) };
        SOURCE_HTLCS.saturating_sub(used).max(reserve.div_ceil(RESERVE_PARTS))
    }

    /// Forgets the failures of a target's peer that has forwarded a payment.
    pub fn clear_target(&mut self, target: &str) {
        self.0.retain(|backoff| !backoff.is_for(target, PeerRole::Target, None));
    }

    /// Forgets the failures of a pair whose source's peer has forwarded a payment, and restores
    /// that peer's budget. Its other pairs may try again, but keep their records with a count of
    /// zero, so they still cannot use the reserve.
    pub fn clear_source(&mut self, source: &str, target: &str) {
        self.0.retain_mut(|backoff| {
            if backoff.peer != source || backoff.role != PeerRole::Source {
                return true;
            }
            backoff.failed.count = 0;
            backoff.towards.as_ref().is_some_and(|other| other != target)
        });
    }

    /// Adds the failures of a run at its target's peer.
    pub fn record_target(&mut self, target: &str, failed: FailedHtlcs, now_s: u64) {
        let mut period = self.take(target, PeerRole::Target, None, now_s);
        if period.left_s(now_s) == 0 {
            period.began = RecordTime::new(now_s);
            period.doublings = period.doublings.saturating_add(1);
            period.failed = FailedHtlcs::default();
        }

        let count = period.failed.count.saturating_add(failed.count);
        let previous_nodes = &period.failed.previous_nodes | &failed.previous_nodes;
        period.failed = FailedHtlcs { count, previous_nodes, ..failed };
        self.0.push(period);
    }

    /// Adds the failures of a run at its source's peer.
    pub fn record_source(&mut self, source: &str, target: &str, failed: FailedHtlcs, now_s: u64) {
        let mut budget = self.take(source, PeerRole::Source, None, now_s);
        let count = budget.used_htlcs(now_s).saturating_add(failed.count);
        budget.began = RecordTime::new(now_s);
        budget.failed = FailedHtlcs { count, ..failed.clone() };

        let mut pair = self.take(source, PeerRole::Source, Some(target), now_s);
        let count = pair.failed.count.saturating_add(failed.count);
        pair.began = RecordTime::new(now_s);
        pair.doublings = (count / PAIR_HTLCS).saturating_sub(1);
        pair.failed = FailedHtlcs { count, ..failed };
        self.0.extend([budget, pair]);
    }

    /// Takes a record out of the list, or creates a new one. Drops expired records first.
    fn take(&mut self, peer: &str, role: PeerRole, towards: Option<&str>, now_s: u64) -> Backoff {
        self.0.retain(|backoff| backoff.began.is_within(FORGOTTEN_AFTER_S, now_s));

        match self.0.iter().position(|backoff| backoff.is_for(peer, role, towards)) {
            Some(index) => self.0.remove(index),
            None => Backoff {
                peer: peer.to_owned(),
                role,
                towards: towards.map(str::to_owned),
                began: RecordTime::new(now_s),
                doublings: 0,
                failed: FailedHtlcs::default(),
            },
        }
    }

    pub(crate) fn follow_clock(&mut self, now_s: u64) {
        self.0.iter_mut().for_each(|backoff| backoff.began.follow_clock(now_s));
    }
}
