//! Keeps the newest reading of the node's channels, on which all status output is based.
//!
//! That reading decides which channels exist, which are online, and what they hold. A pass can be
//! ten minutes old, and adds only its reasons and proposals.

use crate::engine::node::LocalChannel;
use crate::manager::approvals::{ApprovalQueue, State};
use crate::manager::survey::{Verdict, held_channels};
use debal_liquidity::capacity::NodeCapacity;
use debal_liquidity::{Method, Proposal, Reason};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Balances {
    channels: Vec<LocalChannel>,
    pub(crate) read_ms: Option<u64>,
    has_failed: bool,
}

/// A channel as the node last listed it, with the decision that still applies to it.
pub(crate) struct CurrentChannel {
    pub(crate) channel: LocalChannel,
    pub(crate) verdict: Verdict,
}

impl State {
    /// The channels of the newest reading, or those of the last pass if no reading has been taken.
    fn listed(&self) -> impl Iterator<Item = &LocalChannel> {
        let pass = self.last_pass.iter().filter(|_| self.balances.read_ms.is_none());
        let of_pass = pass.flat_map(|pass| &pass.channels).map(|(channel, _)| channel);
        self.balances.channels.iter().chain(of_pass)
    }

    /// The channels for which `is_selected` holds, each with the decision that applies to it. Empty
    /// before the first pass, as there are no decisions yet.
    pub(crate) fn current(
        &self,
        is_selected: impl Fn(&LocalChannel) -> bool,
    ) -> Vec<CurrentChannel> {
        let Some(pass) = &self.last_pass else { return Vec::new() };
        let judged: BTreeMap<u64, _> =
            pass.channels.iter().map(|judged| (judged.0.id, judged)).collect();

        let complete = |listed: &LocalChannel| {
            let judged = judged.get(&listed.id);
            let verdict = match judged {
                Some((earlier, verdict))
                    if earlier.usable == listed.usable && earlier.closing == listed.closing =>
                {
                    verdict.clone()
                }
                _ => awaiting_pass(listed, judged.map(|(_, verdict)| verdict)),
            };
            // Only a pass looks up aliases.
            let name = judged.map_or(&listed.name, |(earlier, _)| &earlier.name).clone();
            CurrentChannel { channel: LocalChannel { name, ..listed.clone() }, verdict }
        };
        self.listed().filter(|channel| is_selected(channel)).map(complete).collect()
    }

    pub(crate) fn is_open(&self, id: u64) -> bool {
        self.last_pass.is_none() || self.listed().any(|channel| channel.id == id)
    }

    /// Whether the channels of a proposal are still open and online.
    pub(crate) fn is_feasible(&self, proposal: &Proposal) -> bool {
        let is_usable = |id: u64| self.listed().any(|channel| channel.id == id && channel.usable);
        let has_source =
            proposal.quote.method != Method::Circular || is_usable(proposal.quote.source_id());
        self.last_pass.is_none() || (is_usable(proposal.need.channel) && has_source)
    }

    /// The proposals that await approval, and whose channels can still carry them.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Proposal> {
        self.book.read().waiting().filter(|proposal| self.is_feasible(proposal))
    }
}

/// The decision for a channel that has opened, or gone on or offline, since the last pass.
fn awaiting_pass(channel: &LocalChannel, earlier: Option<&Verdict>) -> Verdict {
    let (code, text) = if channel.usable {
        (Reason::Deferred.code(), "it has just come online, and the next pass decides".to_owned())
    } else {
        let reason = if channel.closing { Reason::Closing } else { Reason::PeerOffline };
        (reason.code(), reason.to_string())
    };

    Verdict {
        code,
        text,
        next: None,
        spare_sat: 0,
        wanted: None,
        demand: earlier.map(|verdict| verdict.demand).unwrap_or_default(),
        fee_ppm: earlier.map(|verdict| verdict.fee_ppm).unwrap_or_default(),
    }
}

impl ApprovalQueue {
    /// Stores a reading that began at `read_ms`, unless a reading that began later is already
    /// stored.
    pub fn note_balances(&self, channels: &[LocalChannel], read_ms: u64, now_ms: u64) {
        let channels = channels.to_vec();
        let mut state = self.state();
        // A reading from the future means that the clock was set back.
        if state.balances.read_ms.is_none_or(|known_ms| known_ms <= read_ms || known_ms > now_ms) {
            state.balances = Balances { channels, read_ms: Some(read_ms), has_failed: false };
        }
    }

    /// Records that the node did not list its channels.
    pub fn note_failed_reading(&self) {
        self.state().balances.has_failed = true;
    }

    /// Whether the last reading or the last pass has failed.
    pub fn is_node_failing(&self) -> bool {
        let state = self.state();
        state.balances.has_failed || state.last_error.is_some()
    }

    /// The time of the newest reading, in Unix milliseconds.
    pub fn balances_read_ms(&self) -> Option<u64> {
        self.state().balances.read_ms
    }

    /// The selected channels of the newest reading.
    pub fn current_channels(
        &self,
        is_selected: impl Fn(&LocalChannel) -> bool,
    ) -> Vec<LocalChannel> {
        let current = self.state().current(is_selected);
        current.into_iter().map(|current| current.channel).collect()
    }

    /// The ids of those `channels` that stuck or expiring HTLCs exclude from rebalancing.
    pub fn held_among(&self, channels: &[LocalChannel]) -> BTreeSet<u64> {
        self.last_pass(|pass| held_channels(channels, pass.info.height, &pass.stuck_htlcs))
            .unwrap_or_default()
    }

    /// The node's total capacity to send and receive, at the newest reading. `limits_sat` has the
    /// announced limits, by channel.
    pub fn current_capacity(&self, limits_sat: &BTreeMap<u64, u64>) -> Option<NodeCapacity> {
        let report = self.capacity()?;
        let state = self.state();
        let open = state.listed().filter(|channel| !channel.closing);
        let channels = open.map(|channel| (channel.id, channel)).collect();
        Some(report.totals_at(&channels, limits_sat))
    }
}
