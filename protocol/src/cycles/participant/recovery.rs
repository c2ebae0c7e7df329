//! Notices the end of an outage, after which a lender refreshes and asks its circle (L10).
//!
//! A member that was absent does not know the others' requests, and they do not know that their
//! last plan could succeed now. Without this refresh, both would wait for the next epoch.

use super::{Action, Participant, PassReading};
use crate::cycles::epoch::EpochView;
use crate::cycles::member::Member;
use debal_types::{NodeKey, Now};
use std::collections::BTreeSet;

/// The outages that a participant knows of, and the refresh that their end requires.
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    /// The epoch of the last tick.
    epoch: Option<u64>,
    highest_epoch: u64,
    /// The trusted members to which the agent had no connection at the last tick.
    disconnected: BTreeSet<NodeKey>,
    /// The argument of the last call of [`Participant::set_offline_peers`].
    offline_peers: BTreeSet<NodeKey>,
    /// The members that have been offline peers, and whose return has not been handled.
    awaited_peers: BTreeSet<NodeKey>,
    /// A refresh is due from the first pass since this time, in Unix milliseconds.
    refresh_from_ms: Option<u64>,
}

impl Recovery {
    /// Makes a refresh due, for which the present pass will do.
    pub(super) fn require_refresh(&mut self) {
        self.refresh_from_ms.get_or_insert(0);
    }

    /// Requires a refresh if the leader may have an outdated summary of ours. It keeps the first of
    /// an epoch, which can be from an earlier process, or from before the clock was corrected.
    fn follow_epoch(&mut self, view: &EpochView) {
        let may_have_summary = match self.epoch.replace(view.epoch) {
            None => view.remaining_ms < view.length_ms,
            Some(last) => last != view.epoch && view.epoch <= self.highest_epoch,
        };
        if may_have_summary {
            self.require_refresh();
        }
        self.highest_epoch = self.highest_epoch.max(view.epoch);
    }

    pub(super) fn is_refresh_due(&self, pass_ms: u64) -> bool {
        self.refresh_from_ms.is_some_and(|from_ms| pass_ms >= from_ms)
    }

    pub(super) fn note_refresh(&mut self, pass_ms: u64) {
        self.refresh_from_ms.take_if(|from_ms| pass_ms >= *from_ms);
    }
}

impl Participant {
    /// Takes the peers with an inactive channel. While the node does not respond, all are offline.
    pub fn set_offline_peers(&mut self, peers: BTreeSet<NodeKey>) {
        self.recovery.awaited_peers.extend(peers.intersection(&self.view.members));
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
        recovery.follow_epoch(&self.view);

        // The clock may have gone back.
        recovery.refresh_from_ms = recovery.refresh_from_ms.map(|from_ms| from_ms.min(now.wall_ms));
        let Some(limits) = pass.and_then(|pass| pass.lending) else { return };

        let disconnected = member.disconnected().intersection(&limits.trusted).copied().collect();
        if !recovery.disconnected.is_subset(&disconnected) {
            recovery.require_refresh();
            self.changed_ms = now.tick_ms;
            // Our own node may be back, while the manager still pauses after its failed passes.
            let is_any_offline = !recovery.offline_peers.is_empty();
            self.actions.extend(is_any_offline.then_some(Action::PrepareOffers));
        }
        recovery.disconnected = disconnected;

        // A pass lends nothing on an inactive channel, so the refresh needs a new one.
        let mut returned = recovery.awaited_peers.difference(&recovery.offline_peers);
        if returned.any(|peer| limits.trusted.contains(peer)) {
            recovery.refresh_from_ms = Some(now.wall_ms);
            self.changed_ms = now.tick_ms;
            self.actions.push(Action::PrepareOffers);
        }
        recovery.awaited_peers.retain(|peer| recovery.offline_peers.contains(peer));
    }
}
