//! Pauses the agent's own payments through a peer that keeps failing them.
//!
//! A peer's first failure begins a period with a fixed allowance of HTLCs. Each period is twice as
//! long as the last, until the peer forwards again. A peer that fails everything thus gets at most
//! 30 HTLCs in the first hour, and 90 in the first day.

use crate::reason::Reason;
use crate::record_time::RecordTime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The failures at a target's peer that end a run, and after which a period starts no further run.
pub const TARGET_HTLCS: u32 = 8;
/// The failures at a source's peer in one period. It is higher, because that peer's other channels
/// may just lack the balance.
pub const SOURCE_HTLCS: u32 = 15;

const FIRST_PERIOD_S: u64 = 1_800;
/// The longest period is 16 hours.
const MAX_DOUBLINGS: u32 = 5;
/// A peer starts afresh this long after its last period began.
const FORGOTTEN_AFTER_S: u64 = 2 * 86_400;

/// The end of a route at which a peer has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerRole {
    /// The first node.
    Source,
    /// The last node.
    Target,
}

/// HTLCs that one peer has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedHtlcs {
    /// Their number.
    pub count: u32,
    /// The keys, in hex, of the nodes from which the peer has refused them.
    pub previous_nodes: BTreeSet<String>,
    /// The explanation of the latest run.
    pub cause: String,
    /// Whether that run's payment got stuck.
    pub is_stuck: bool,
}

impl FailedHtlcs {
    /// The explanation for a payment that has to wait for `left_s` seconds.
    #[must_use]
    pub fn reason(&self, left_s: u64) -> Reason {
        Reason::PeerFails { cause: self.cause.clone(), is_stuck: self.is_stuck, left_s }
    }
}

/// A peer's latest period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    peer: String,
    role: PeerRole,
    #[serde(flatten)]
    began: RecordTime,
    doublings: u32,
    /// The failures of this period.
    pub failed: FailedHtlcs,
}

impl Backoff {
    /// The failures that the period still allows.
    #[must_use]
    pub const fn htlcs_left(&self) -> u32 {
        let allowance = match self.role {
            PeerRole::Source => SOURCE_HTLCS,
            PeerRole::Target => TARGET_HTLCS,
        };
        allowance.saturating_sub(self.failed.count)
    }

    /// The explanation for a payment that has to wait for the end of the period.
    #[must_use]
    pub fn reason(&self, now_s: u64) -> Reason {
        self.failed.reason(self.left_s(now_s))
    }

    fn left_s(&self, now_s: u64) -> u64 {
        self.began.remaining_s(FIRST_PERIOD_S << self.doublings.min(MAX_DOUBLINGS), now_s)
    }

    fn is_for(&self, peer: &str, role: PeerRole) -> bool {
        self.peer == peer && self.role == role
    }
}

/// The periods of all peers, whose keys are in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoffs(Vec<Backoff>);

impl Backoffs {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A peer's period, while it lasts.
    #[must_use]
    pub fn current(&self, peer: &str, role: PeerRole, now_s: u64) -> Option<&Backoff> {
        self.0.iter().find(|backoff| backoff.is_for(peer, role) && backoff.left_s(now_s) > 0)
    }

    /// The reason to send a peer nothing, if its period allows no further failure.
    #[must_use]
    pub fn pause(&self, peer: &str, role: PeerRole, now_s: u64) -> Option<Reason> {
        let backoff = self.current(peer, role, now_s)?;
        (backoff.htlcs_left() == 0).then(|| backoff.reason(now_s))
    }

    /// Forgets the failures of a peer that has forwarded a payment.
    pub fn clear(&mut self, peer: &str, role: PeerRole) {
        self.0.retain(|backoff| !backoff.is_for(peer, role));
    }

    /// Adds the failures of a run.
    pub fn record(&mut self, peer: &str, role: PeerRole, failed: FailedHtlcs, now_s: u64) {
        self.0.retain(|backoff| backoff.began.is_within(FORGOTTEN_AFTER_S, now_s));
        let began = RecordTime::new(now_s);

        match self.0.iter_mut().find(|backoff| backoff.is_for(peer, role)) {
            None => {
                self.0.push(Backoff { peer: peer.to_owned(), role, began, doublings: 0, failed })
            }
            Some(ended) if ended.left_s(now_s) == 0 => {
                ended.began = began;
                ended.doublings = ended.doublings.saturating_add(1);
                ended.failed = failed;
            }
            Some(current) => {
                current.failed.count = current.failed.count.saturating_add(failed.count);
                current.failed.previous_nodes.extend(failed.previous_nodes);
                current.failed.cause = failed.cause;
                current.failed.is_stuck = failed.is_stuck;
            }
        }
    }

    pub(crate) fn follow_clock(&mut self, now_s: u64) {
        self.0.iter_mut().for_each(|backoff| backoff.began.follow_clock(now_s));
    }
}
