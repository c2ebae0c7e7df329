//! Announced limits in the running agent: when the [`Announcer`] runs, and what it last reported.
//!
//! Passes are too rare for it, so it follows the readings of the balances.

use super::warnings::Topic;
use super::{FeeAccess, Shared, now_s};
use crate::keys::LightningKey;
use crate::store::DataDir;
use debal_fees::announced::{LimitRecord, Reason, is_step};
use debal_fees::state::{Channel, NodeState};
use debal_fees_history::{FailedForward, FeeHistory, INSUFFICIENT_BALANCE};
use debal_fees_manager::{Announcer, ChannelLimit, Treatment};
use debal_liquidity::status::todo::LimitFindings;
use debal_liquidity::status::{ChannelStatus, LimitStatus, Scid};
use debal_liquidity::{Mode, Settings};
use debal_rebalance::node;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The pause while no balance changes, for falls that become due and for other tools' changes.
const LONGEST_PAUSE: Duration = Duration::from_secs(20);
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
/// The pause is at least this many times as long as a run that changed nothing.
const PAUSE_PER_RUN: u32 = 10;
/// The time that a stop allows for restoring. `debal stop` waits for 30 s, and systemd for 60.
pub(super) const RESTORE_WITHIN: Duration = Duration::from_secs(20);
const ERRORS_SHOWN: usize = 3;
/// lnd's failure detail for an HTLC above the limit, which it checks before the balance.
const HTLC_EXCEEDS_MAX: &str = "HTLC_EXCEEDS_MAX";

/// The state that the task shares with the passes and the views.
#[derive(Default)]
pub(super) struct Limits {
    state: Mutex<State>,
    wake: Notify,
    /// Set once a stop has restored the limits, or has given up.
    pub(super) has_ended: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    /// By their ids in the graph; empty while the task has nothing to do.
    channels: BTreeMap<u64, ChannelLimit>,
    /// The records of the channels whose limit is or may be lowered, by their listed ids.
    records: BTreeMap<u64, LimitRecord>,
    /// Whether the last pass saw a limit that looks like one of our steps.
    has_seen_step: bool,
    /// Whether the task has yet to read the limits after that pass.
    has_unread_step: bool,
    /// Whether the task may lower limits, and so needs the balances and the failures.
    is_following: bool,
    failed: BTreeSet<u64>,
    balances_sat: Vec<u64>,
}

impl Limits {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn wake(&self) {
        self.wake.notify_one();
    }

    /// A history that cannot be read fails the passes, which report it.
    pub(super) fn read_records(&self, directory: &DataDir) {
        if let Ok(records) = directory.limit_records() {
            let records = records.filter(LimitRecord::is_in_use);
            self.state().records = records.map(|record| (record.channel, record)).collect();
        }
    }

    pub(super) fn is_in_use(&self) -> bool {
        !self.state().records.is_empty()
    }

    pub(super) fn needs_restoring(&self) -> bool {
        self.state().records.values().any(LimitRecord::needs_restoring)
    }

    pub(super) fn note_balances(&self, channels: &[node::Channel]) {
        let balances_sat: Vec<u64> =
            channels.iter().map(node::Channel::highest_local_sat).collect();
        let mut state = self.state();
        if state.is_following && state.balances_sat != balances_sat {
            self.wake();
        }
        state.balances_sat = balances_sat;
    }

    /// Notes a forward that has failed for lack of balance.
    pub(super) fn note_failure(&self, channel: ChannelId) {
        let mut state = self.state();
        if state.is_following {
            state.failed.insert(channel.0);
            self.wake();
        }
    }

    /// Has the task look for the limits that a lost data directory has left behind.
    pub(super) fn note_policies(&self, node: &NodeState) {
        let is_at_step =
            |channel: &Channel| is_step(channel.local_policy.max_htlc_msat.unsigned_abs());
        let has_step = node.channels.iter().any(is_at_step);

        let mut state = self.state();
        if has_step || state.has_seen_step {
            self.wake();
        }
        state.has_seen_step = has_step;
        state.has_unread_step = has_step;
    }

    /// An HTLC that only our own limit has refused would have lacked the balance.
    pub(super) fn correct_reason(&self, forward: &mut FailedForward) {
        let state = self.state();
        let is_below_ceiling =
            |record: &LimitRecord| forward.amount_msat.unsigned_abs() <= record.ceiling_msat;
        if forward.reason == HTLC_EXCEEDS_MAX
            && state.records.get(&forward.channel_out).is_some_and(is_below_ceiling)
        {
            INSUFFICIENT_BALANCE.clone_into(&mut forward.reason);
        }
    }

    pub(super) fn add_to(&self, channel: &mut ChannelStatus) {
        if let Some(limit) = self.state().channels.get(&channel.channel.0) {
            channel.limit = Some(LimitStatus {
                max_htlc_msat: limit.announced_msat,
                ceiling_msat: limit.ceiling_msat,
                reason: limit.error.clone().unwrap_or_else(|| limit.reason.to_string()),
            });
        }
    }

    pub(super) fn findings(&self, is_enabled: bool) -> LimitFindings {
        let state = self.state();
        let with_reason = |reason: Reason| {
            let limits = state.channels.values().filter(|limit| limit.reason == reason);
            limits.map(|limit| Scid(limit.graph_id)).collect()
        };
        LimitFindings {
            is_enabled,
            unrecorded: with_reason(Reason::Unrecorded),
            contested: with_reason(Reason::Contested),
        }
    }
}

/// Whether a channel's limit is left alone.
pub(crate) fn is_excluded(settings: &Settings, channel: &Channel) -> bool {
    let Ok(LightningKey(peer)) = channel.remote_pubkey.parse() else { return true };
    let id = channel.switches.confirmed_id.unwrap_or(channel.chan_id);
    channel.private || settings.channel(id, &peer).managed == Some(false)
}

struct LimitTask<'a> {
    shared: &'a Shared,
    stopping: watch::Receiver<bool>,
    announcer: Option<Announcer>,
}

/// Follows the balances until the agent stops, and then restores the operator's limits.
pub(super) async fn run(shared: &Shared, stopping: watch::Receiver<bool>) {
    let mut task = LimitTask { shared, stopping: stopping.clone(), announcer: None };
    let directory = &shared.context.store.directory;
    let deadline = async {
        let _ = stopping.clone().wait_for(|stop| *stop).await;
        // With nothing lowered, a node that hangs must not delay the stop.
        shared.limits.read_records(directory);
        if shared.limits.is_in_use() {
            tokio::time::sleep(RESTORE_WITHIN).await;
        }
    };

    if shared.config.fee_access != FeeAccess::Absent {
        tokio::select! {
            () = task.follow_and_restore() => {}
            () = deadline => {}
        }
        shared.limits.read_records(directory);
        task.warn_of_remaining();
    }
    shared.limits.has_ended.send_replace(true);
}

impl LimitTask<'_> {
    async fn follow_and_restore(&mut self) {
        let shared = self.shared;
        let mut stopping = self.stopping.clone();

        while !self.is_stopping() {
            let started = Instant::now();
            let has_changed = self.update_if_needed().await;
            let by_load = if has_changed { Duration::ZERO } else { started.elapsed() };
            let pause = by_load.saturating_mul(PAUSE_PER_RUN).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);

            let next_run = async {
                tokio::time::sleep(pause).await;
                // A change is read back at once.
                if !has_changed {
                    let rest = LONGEST_PAUSE.saturating_sub(pause);
                    let _ = tokio::time::timeout(rest, shared.limits.wake.notified()).await;
                }
            };
            tokio::select! {
                () = next_run => {}
                _ = stopping.wait_for(|stop| *stop) => {}
            }
        }

        while shared.limits.is_in_use() && self.update().await {}
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow() || self.stopping.has_changed().is_err()
    }

    fn may_lower(&self) -> bool {
        let is_enabled = self.shared.reloaded.borrow().announces_limits;
        is_enabled && self.shared.approvals.policy().mode != Mode::Observe && !self.is_stopping()
    }

    fn treatment(&self, channel: &Channel) -> Treatment {
        let policy = self.shared.approvals.policy();
        if is_excluded(&policy.settings, channel) {
            Treatment::Restore(Reason::Excluded)
        } else if self.may_lower() {
            let theta_sat = policy.thresholds.theta_sat(channel.funds.capacity.unsigned_abs());
            Treatment::Follow { theta_sat }
        } else {
            Treatment::Restore(Reason::Disabled)
        }
    }

    /// Returns whether a limit has changed.
    async fn update_if_needed(&mut self) -> bool {
        let may_lower = self.may_lower();
        {
            let mut state = self.shared.limits.state();
            state.is_following = may_lower;
            let has_unread_step = std::mem::take(&mut state.has_unread_step);

            // A step may be the operator's own limit, so it costs only one reading for each pass.
            if !may_lower && state.records.is_empty() && !has_unread_step {
                if !state.has_seen_step {
                    state.channels.clear();
                    self.shared.warnings.set(Topic::Limits, None);
                }
                return false;
            }
        }
        self.update().await
    }

    async fn update(&mut self) -> bool {
        let Shared { context, limits, warnings, .. } = self.shared;
        let failed = std::mem::take(&mut limits.state().failed);
        let result = self.announce(&failed).await;
        limits.read_records(&context.store.directory);

        let channels = match result {
            Ok(channels) => channels,
            // A pass fails for the same reason, and reports it.
            Err(why) => {
                tracing::debug!(why, "limits were not updated");
                return false;
            }
        };

        let changed: Vec<_> = channels.iter().filter(|limit| limit.has_changed()).collect();
        for ChannelLimit { graph_id, announced_msat, reason, .. } in &changed {
            let channel = ChannelId(*graph_id);
            tracing::info!(%channel, max_htlc_sat = announced_msat / 1_000, %reason, "limit set");
        }
        let has_changed = !changed.is_empty();

        // A missing permission has a warning of its own.
        let errors = channels.iter().filter_map(|limit| {
            let error = limit.error.as_ref()?;
            let is_permitted = self.shared.missing_permissions().fees.is_none();
            let channel = ChannelId(limit.graph_id);
            is_permitted.then(|| format!("The largest HTLC of {channel} was not updated: {error}"))
        });
        warnings.set(Topic::Limits, errors.take(ERRORS_SHOWN));

        limits.state().channels =
            channels.into_iter().map(|limit| (limit.graph_id, limit)).collect();
        has_changed
    }

    async fn announce(&mut self, failed: &BTreeSet<u64>) -> Result<Vec<ChannelLimit>, String> {
        let context = &self.shared.context;
        let mut announcer = match self.announcer.take() {
            Some(announcer) => announcer,
            None => {
                context.node.wait_for_baking().await;
                let node = context.node.fees().await?;
                let history = FeeHistory::open(&context.store.directory.fee_history());
                Announcer::new(node, history.map_err(|error| error.to_string())?)
            }
        };

        let _sending = context.store.held_fees.lock().await;
        let treatment = |channel: &Channel| self.treatment(channel);
        let result = announcer.update(treatment, failed, now_s().cast_signed()).await;

        self.announcer = Some(announcer);
        result.map_err(|error| error.to_string())
    }

    fn warn_of_remaining(&self) {
        let state = self.shared.limits.state();
        let open = state.records.values().filter(|record| record.missing_since_s.is_none());
        let lowered = open.filter(|record| record.is_lowered());
        let channels: Vec<String> =
            lowered.map(|record| ChannelId(record.channel).to_string()).collect();

        if !channels.is_empty() {
            let channels = channels.join(", ");
            tracing::warn!(channels, "these limits stay lowered; run `debal limits --restore`");
        }
    }
}
