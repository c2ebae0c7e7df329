//! Detects the end of an outage, so that a lender publishes its loans again at once (L10).
//!
//! Loans are normally published once in an epoch. Publishing them again is called a *refresh*, and
//! makes the leader plan again. A member that was away has missed the others' requests, and a plan
//! that failed without it could succeed now. Without a refresh, both would wait for the next epoch.

use super::{Action, Participant, PassReading};
use crate::cycles::epoch::EpochView;
use crate::cycles::member::Member;
use debal_types::{NodeKey, Now};
use std::collections::BTreeSet;

/// The members that are unreachable, and whether a refresh is due because one has returned.
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    /// The epoch of the last tick; `None` before the first one.
    last_epoch: Option<u64>,
    highest_epoch: u64,
    /// The trusted members to whose agents we had no connection at the last tick.
    disconnected_agents: BTreeSet<NodeKey>,
    /// The peers with which our node has an inactive channel now.
    offline_peers: BTreeSet<NodeKey>,
    /// The members that are among `offline_peers`, or were so since the last tick.
    recently_offline: BTreeSet<NodeKey>,
    /// `Some` if a refresh is due. It needs a pass of the liquidity manager that has read the
    /// balances at this Unix millisecond or later.
    earliest_pass_ms: Option<u64>,
}

impl Recovery {
    /// Makes a refresh due. It need not wait for a new pass.
    pub(super) fn require_refresh(&mut self) {
        self.earliest_pass_ms.get_or_insert(0);
    }

    /// Requires a refresh if we have started in the middle of an epoch, or a corrected clock has
    /// taken us back to an earlier one. The leader uses only a member's first summary of an epoch,
    /// so it may then have an outdated one of ours.
    fn update_epoch(&mut self, view: &EpochView) {
        let may_have_published = match self.last_epoch {
            None => view.remaining_ms < view.length_ms,
            Some(last) => last != view.epoch && view.epoch <= self.highest_epoch,
        };
        if may_have_published {
            self.require_refresh();
        }

        self.last_epoch = Some(view.epoch);
        self.highest_epoch = self.highest_epoch.max(view.epoch);
    }

    /// Whether a refresh is due, and the pass made at `pass_ms` is recent enough for it.
    pub(super) fn is_refresh_due(&self, pass_ms: u64) -> bool {
        self.earliest_pass_ms.is_some_and(|earliest_ms| pass_ms >= earliest_ms)
    }

    /// Records that the loans of the pass made at `pass_ms` were published.
    pub(super) fn note_refresh(&mut self, pass_ms: u64) {
        if self.is_refresh_due(pass_ms) {
            self.earliest_pass_ms = None;
        }
    }
}

impl Participant {
    /// Sets the peers with an inactive channel. While our node does not respond, pass all peers.
    pub fn set_offline_peers(&mut self, peers: BTreeSet<NodeKey>) {
        self.recovery.recently_offline.extend(peers.intersection(&self.view.members));
        self.recovery.offline_peers = peers;
    }

    /// Makes a refresh due after our own start, and after the return of a trusted member's agent or
    /// channels.
    pub(super) fn watch_outages(
        &mut self,
        member: &Member,
        pass: Option<PassReading<'_>>,
        now: Now,
    ) {
        let recovery = &mut self.recovery;
        recovery.update_epoch(&self.view);

        // If the clock was set back, do not wait until it reaches the stored time again.
        recovery.earliest_pass_ms = recovery.earliest_pass_ms.map(|ms| ms.min(now.wall_ms));
        let Some(limits) = pass.and_then(|pass| pass.lending) else { return };

        // A trusted member's agent has reconnected.
        let disconnected = member.disconnected().intersection(&limits.trusted).copied().collect();
        if !recovery.disconnected_agents.is_subset(&disconnected) {
            recovery.require_refresh();
            self.changed_ms = now.tick_ms;
            // The outage may have been our own. The liquidity manager then waits before it retries
            // its failed pass, so ask for one now.
            if !recovery.offline_peers.is_empty() {
                self.actions.push(Action::PrepareOffers);
            }
        }
        recovery.disconnected_agents = disconnected;

        // A channel with a trusted member is active again. The last pass has offered no loan on it,
        // so the refresh needs a new pass.
        let mut returned = recovery.recently_offline.difference(&recovery.offline_peers);
        if returned.any(|peer| limits.trusted.contains(peer)) {
            recovery.earliest_pass_ms = Some(now.wall_ms);
            self.changed_ms = now.tick_ms;
            self.actions.push(Action::PrepareOffers);
        }
        recovery.recently_offline.retain(|peer| recovery.offline_peers.contains(peer));
    }
}
