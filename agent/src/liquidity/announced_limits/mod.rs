//! The state of the announced HTLC limits, and the events that wake the task which updates them.
//!
//! The agent lowers a depleted channel's `max_htlc` to a step near its balance, and raises it
//! again, at most to the operator's own limit, which is called the ceiling. Passes are too rare for
//! this, so the limits follow settlements and the polls of the balances.
//!
//! A *run* is one update of all limits by the task. The agent stores a *record* of each limit that
//! it lowers, which includes the ceiling. It also adds a few msat to the step, the *mark*, by which
//! a lowered limit can be recognised if the record is lost.

pub(super) mod restore;
mod task;

pub(super) use task::run;

use super::now_s;
use crate::books::commands::Commands;
use crate::store::DataDir;
use crate::sync::lock;
use debal_fees::announced::{LimitRecord, Reason, is_lowered, is_marked};
use debal_fees::state::{Channel, NodeState};
use debal_fees_manager::ChannelLimit;
use debal_liquidity::status::todo::{LimitFindings, RefusingLimit};
use debal_liquidity::status::{ChannelStatus, LimitStatus};
use debal_rebalance::engine::node;
use debal_rebalance::manager::announced_limits::RoundingCause;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// How long a stopping agent may take to restore the ceilings. It must be less than the time that
/// `debal stop` (30 s) and systemd (60 s) wait.
pub(super) const RESTORE_WITHIN: Duration = Duration::from_secs(20);
/// A ceiling is put on the to-do list once it has refused this many forwards that the balance could
/// have carried.
const MIN_REFUSALS_TO_REPORT: u64 = 3;
/// A channel's refusals are forgotten once the last is this old.
const REFUSALS_KEPT_S: u64 = 7 * 86_400;

/// The state that the task shares with the passes and the views.
#[derive(Default)]
pub(super) struct AnnouncedLimits {
    state: Mutex<State>,
    wake: Notify,
    /// Wakes the task to raise a limit. Unlike `wake`, this skips the pause between two runs.
    lift: Notify,
    /// Whether the task may lower limits, and so needs the balances and the failures.
    is_following: watch::Sender<bool>,
    /// Builds the node's own command lines for to-do items. It is set when one is first needed.
    commands: OnceLock<Commands>,
}

#[derive(Default)]
struct State {
    /// The limits, by their channels' ids in the graph; empty while the task has nothing to do.
    channels: BTreeMap<u64, ChannelLimit>,
    /// The lowered channels and all other channels with the same peers, each under the node's id
    /// and under its id in the graph. A change in the balance of any of these can raise a limit.
    lifting: BTreeSet<u64>,
    /// The ceilings that had to be guessed since the agent's start, because a limit was found
    /// lowered without a record. They are kept by channel, for the to-do list.
    assumed_msat: BTreeMap<u64, u64>,
    /// The records of the channels whose limit is or may be lowered.
    records: Vec<LimitRecord>,
    /// Whether the last pass saw a limit whose value marks it as lowered by an agent. A pass sees
    /// such a limit only if it has no record.
    has_seen_mark: bool,
    /// Whether the task has yet to read the limits after that pass.
    has_unread_mark: bool,
    /// The channels in which a forward has failed for lack of balance since the task's last run.
    failed: BTreeSet<u64>,
    balances: BTreeMap<u64, SettledBalance>,
    own_refusals: BTreeMap<u64, OwnRefusals>,
}

/// A channel's local balance, in which the outgoing HTLCs count as local until they settle.
#[derive(Clone, Copy, PartialEq, Eq)]
struct SettledBalance {
    local_sat: u64,
    is_splicing: bool,
}

/// Counts the forwards that a channel's balance could have carried, but that exceeded its ceiling.
struct OwnRefusals {
    ceiling_msat: u64,
    count: u64,
    last_s: u64,
}

impl State {
    /// Stores the limits of a run, and drops the notes about ceilings that have changed since.
    fn set_channels(&mut self, channels: Vec<ChannelLimit>) {
        let lowered = channels.iter().filter(|limit| limit.is_lowered());
        let peers: BTreeSet<&str> = lowered.map(|limit| &*limit.channel.remote_pubkey).collect();
        let lifting = channels.iter().filter(|limit| peers.contains(&*limit.channel.remote_pubkey));
        self.lifting =
            lifting.flat_map(|limit| [limit.channel.chan_id, limit.graph_id()]).collect();

        let assumed = channels.iter().filter(|limit| limit.is_ceiling_assumed);
        self.assumed_msat.extend(assumed.map(|limit| (limit.graph_id(), limit.ceiling_msat)));
        self.channels = channels.into_iter().map(|limit| (limit.graph_id(), limit)).collect();

        let ceiling_msat = |id: &u64| self.channels.get(id).map(|limit| limit.ceiling_msat);
        self.assumed_msat.retain(|id, assumed_msat| ceiling_msat(id) == Some(*assumed_msat));
        self.own_refusals.retain(|id, refusals| {
            ceiling_msat(id) == Some(refusals.ceiling_msat)
                && now_s().abs_diff(refusals.last_s) < REFUSALS_KEPT_S
        });
    }
}

impl AnnouncedLimits {
    pub(super) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(super) fn is_following(&self) -> bool {
        *self.is_following.borrow()
    }

    /// Reloads the records. An error is ignored, because it also fails the passes, which report it.
    pub(super) fn read_records(&self, directory: &DataDir) {
        if let Ok(records) = directory.limit_records() {
            lock(&self.state).records = records.filter(LimitRecord::is_in_use).collect();
        }
    }

    /// Whether any limit is lowered, or may be at any moment.
    pub(super) fn is_in_use(&self) -> bool {
        !lock(&self.state).records.is_empty()
    }

    pub(super) fn needs_restoring(&self) -> bool {
        lock(&self.state).records.iter().any(LimitRecord::needs_restoring)
    }

    fn note_settlement(&self, channel: u64) {
        if lock(&self.state).lifting.contains(&channel) {
            self.lift.notify_one();
        }
    }

    /// Stores a reading of the balances, and wakes the task if a change can affect a limit.
    pub(super) fn note_balances(&self, channels: &[node::LocalChannel]) {
        let settled = |channel: &node::LocalChannel| {
            let outgoing = channel.htlcs.iter().filter(|htlc| !htlc.incoming).map(|htlc| htlc.sat);
            let local_sat = outgoing.fold(channel.local_sat, u64::saturating_add);
            (channel.id, SettledBalance { local_sat, is_splicing: channel.splice.is_some() })
        };
        let balances: BTreeMap<u64, SettledBalance> = channels.iter().map(settled).collect();

        let is_following = self.is_following();
        let mut state = lock(&self.state);
        let earlier = std::mem::replace(&mut state.balances, balances);
        let has_changed = |id: &u64| earlier.get(id) != state.balances.get(id);

        // A splice replaces a channel's id, which the views need at once.
        if state.lifting.iter().any(has_changed) || !earlier.keys().eq(state.balances.keys()) {
            self.lift.notify_one();
        } else if is_following && earlier != state.balances {
            self.wake();
        }
    }

    /// Notes a forward that has failed for lack of balance.
    pub(super) fn note_failure(&self, channel: ChannelId) {
        if self.is_following() {
            lock(&self.state).failed.insert(channel.0);
            self.wake();
        }
    }

    /// Wakes the task if a pass has seen a lowered limit without a record, as after the loss of a
    /// data directory.
    pub(super) fn note_policies(&self, node: &NodeState) {
        let has_mark =
            |channel: &Channel| is_marked(channel.local_policy.max_htlc_msat.unsigned_abs());
        let has_mark = node.channels.iter().any(has_mark);

        let mut state = lock(&self.state);
        if has_mark || state.has_seen_mark {
            self.wake();
        }
        state.has_seen_mark = has_mark;
        state.has_unread_mark = has_mark;
    }

    /// The announced limit of each lowered channel, by the channel's id in the graph.
    pub(super) fn lowered_sat(&self) -> BTreeMap<u64, u64> {
        let state = lock(&self.state);
        let lowered = state.channels.iter().filter(|(_, limit)| limit.is_lowered());
        lowered.map(|(id, limit)| (*id, limit.announced_msat / 1_000)).collect()
    }

    /// A channel's id in the graph and its ceiling, if the last run has read it.
    pub(super) fn ceiling(&self, channel: ChannelId) -> Option<(ChannelId, u64)> {
        let state = lock(&self.state);
        let by_alias = || state.channels.values().find(|limit| limit.channel.is_named(channel.0));
        let limit = state.channels.get(&channel.0).or_else(by_alias)?;
        Some((ChannelId(limit.graph_id()), limit.ceiling_msat))
    }

    /// Notes a forward that the balance could carry, and that the operator's limit has refused.
    pub(super) fn note_own_refusal(&self, channel: ChannelId, ceiling_msat: u64) {
        let first = OwnRefusals { ceiling_msat, count: 0, last_s: 0 };
        let mut state = lock(&self.state);
        let refusals = state.own_refusals.entry(channel.0).or_insert(first);
        refusals.count = refusals.count.saturating_add(1);
        refusals.last_s = now_s();
        if refusals.count == 1 {
            self.wake();
        }
    }

    /// Adds a channel's limit, and the reason for it, to its status.
    pub(super) fn add_to(&self, channel: &mut ChannelStatus, rounding: RoundingCause) {
        let is_following = self.is_following();
        let state = lock(&self.state);
        let Some(limit) = state.channels.get(&channel.channel.0) else {
            // The task has yet to read this channel. The status has its limit from a pass, which
            // sees only the ceiling, so that is removed if the real limit may be lower.
            channel.limit.take_if(|_| is_following);
            return;
        };

        let mut reason = limit.error.clone().unwrap_or_else(|| limit.reason.to_string());
        if is_following && limit.reason != Reason::Excluded {
            reason += &format!(". It {rounding}");
        }
        // While a ceiling is being restored, an interim limit a few msat below it may be announced
        // first. The status shows the ceiling then.
        let is_interim = !limit.is_lowered() && limit.announced_msat < limit.ceiling_msat;
        channel.limit = Some(LimitStatus {
            max_htlc_msat: if is_interim { limit.ceiling_msat } else { limit.announced_msat },
            ceiling_msat: limit.ceiling_msat,
            reason,
        });
    }

    /// The problems with limits that belong on the to-do list.
    pub(super) fn findings(&self, is_enabled: bool) -> LimitFindings {
        let state = lock(&self.state);
        let with_reason = |reason: Reason| {
            let limits = state.channels.values().filter(|limit| limit.reason == reason);
            limits.map(|limit| ChannelId(limit.graph_id())).collect()
        };
        let refusing = |(id, refusals): (&u64, &OwnRefusals)| {
            let limit =
                state.channels.get(id).filter(|_| refusals.count >= MIN_REFUSALS_TO_REPORT)?;
            let largest_msat = limit.largest_msat();
            let command = |commands: &Commands| commands.set_max_htlc(&limit.channel, largest_msat);
            is_lowered(limit.ceiling_msat, largest_msat).then(|| RefusingLimit {
                channel: ChannelId(*id),
                ceiling_msat: limit.ceiling_msat,
                refusals: refusals.count,
                command: self.commands.get().map(command),
            })
        };

        LimitFindings {
            is_enabled,
            unrecorded: with_reason(Reason::Unrecorded),
            assumed: state.assumed_msat.keys().copied().map(ChannelId).collect(),
            contested: with_reason(Reason::Contested),
            refusing: state.own_refusals.iter().filter_map(refusing).collect(),
        }
    }
}
