//! The thread that runs the [`Announcer`], which lowers and raises the channels' announced limits.
//! It is separate from the manager's thread, because a route search can take seconds, and a limit
//! must be raised at once.
//!
//! A *run* reads the node and updates all limits once. To *lift* a limit is to raise it.

use super::RESTORE_WITHIN;
use crate::books::commands::Commands;
use crate::liquidity::warnings::Topic;
use crate::liquidity::{Shared, now_s};
use crate::sync::lock;
use debal_fees::announced::Reason;
use debal_fees::state::Channel;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{Announcer, ChannelLimit, Following, Treatment};
use debal_liquidity::{Mode, Settings};
use debal_types::ChannelId;
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The pause while no balance changes. A run is still needed then, to lower limits that have become
/// due and to notice other tools' changes.
const LONGEST_PAUSE: Duration = Duration::from_secs(20);
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
/// The pause is at least this many times as long as a run that changed nothing.
const PAUSE_FACTOR: u32 = 10;
/// The shortest pause before a run that may lift a limit. It bounds how often tiny payments can
/// make the agent read the node.
const LIFT_PAUSE: Duration = Duration::from_millis(200);
/// After a run that changed nothing, the pause before a lift is at least this many times as long as
/// the run. A larger factor would let a peer delay real lifts with tiny payments.
const LIFT_PAUSE_FACTOR: u32 = 4;
/// The pause before a lost stream of settlements is opened again. Polls raise limits meanwhile.
const RESUBSCRIBE_AFTER: Duration = Duration::from_secs(2);
const MAX_ERRORS_SHOWN: usize = 3;

/// Whether a channel's limit is left alone.
pub(crate) fn is_excluded(settings: &Settings, channel: &Channel) -> bool {
    let Ok(peer) = channel.remote_pubkey.parse() else { return true };
    let id = channel.switches.confirmed_id.unwrap_or(channel.chan_id);
    channel.private || settings.channel(id, &peer).managed == Some(false)
}

/// The outcome of one update of all limits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Run {
    Changed,
    Unchanged,
    Failed,
}

struct LimitTask<'a> {
    shared: &'a Shared,
    stopping: watch::Receiver<bool>,
    announcer: Option<Announcer>,
}

/// Follows the balances until the agent stops, and then restores the operator's limits.
pub(in crate::liquidity) async fn run(shared: &Shared, stopping: watch::Receiver<bool>) {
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

    tokio::select! {
        () = task.follow_and_restore() => {}
        () = watch_settlements(shared) => {}
        () = deadline => {}
    }
    shared.limits.read_records(directory);
    task.warn_of_remaining();
}

/// Wakes the task for each settlement that may lift a limit, while limits follow the balances.
async fn watch_settlements(shared: &Shared) {
    let listen = async || {
        let node = shared.context.node.fees().await.ok()?;
        let mut settlements = node.settlements().await.ok()?;
        while let Some(Ok(channel)) = settlements.next().await {
            shared.limits.note_settlement(channel);
        }
        Some(())
    };

    let mut is_following = shared.limits.is_following.subscribe();
    while is_following.wait_for(|is_following| *is_following).await.is_ok() {
        shared.context.node.wait_for_baking().await;
        tokio::select! {
            _ = listen() => {}
            _ = is_following.wait_for(|is_following| !is_following) => {}
        }
        tokio::time::sleep(RESUBSCRIBE_AFTER).await;
    }
}

impl LimitTask<'_> {
    async fn follow_and_restore(&mut self) {
        let limits = &self.shared.limits;
        let mut stopping = self.stopping.clone();

        while !self.is_stopping() {
            let started = Instant::now();
            let has_changed = self.is_needed() && self.update().await == Run::Changed;
            // A run that has changed nothing is followed by a pause in proportion to its duration.
            let wasted_time = if has_changed { Duration::ZERO } else { started.elapsed() };
            let pause =
                wasted_time.saturating_mul(PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);

            let next_run = async {
                tokio::time::sleep(pause).await;
                // After a change, the next run does not wait to be woken, so that it soon checks
                // that the node has applied the change.
                if !has_changed {
                    let rest = LONGEST_PAUSE.saturating_sub(pause);
                    let _ = tokio::time::timeout(rest, limits.wake.notified()).await;
                }
            };
            let next_lift = async {
                tokio::time::sleep(LIFT_PAUSE.max(wasted_time.saturating_mul(LIFT_PAUSE_FACTOR)))
                    .await;
                limits.lift.notified().await;
            };
            tokio::select! {
                () = next_run => {}
                () = next_lift => {}
                _ = stopping.wait_for(|stop| *stop) => {}
            }
        }
        self.restore().await;
    }

    /// Restores the limits and reads them back. The caller's deadline ends the retries.
    async fn restore(&mut self) {
        let shared = self.shared;
        let may_succeed =
            || shared.limits.needs_restoring() && shared.missing_permissions().fees.is_none();

        while shared.limits.is_in_use() {
            match self.update().await {
                Run::Changed => {}
                Run::Failed if may_succeed() => tokio::time::sleep(SHORTEST_PAUSE).await,
                Run::Failed | Run::Unchanged => return,
            }
        }
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow() || self.stopping.has_changed().is_err()
    }

    fn may_lower(&self) -> bool {
        let is_enabled = self.shared.reloaded.borrow().announces_limits;
        is_enabled && self.shared.approvals.policy().mode != Mode::Observe
    }

    fn treatment(&self, channel: &Channel) -> Treatment {
        let approvals = &self.shared.approvals;
        let policy = approvals.policy();
        if self.is_stopping() {
            return Treatment::Release;
        } else if is_excluded(&policy.settings, channel) {
            return Treatment::Restore(Reason::Excluded);
        } else if !self.may_lower() {
            return Treatment::Restore(Reason::Disabled);
        }

        let basis =
            self.shared.limit_basis(channel.switches.confirmed_id.unwrap_or(channel.chan_id));
        let theta_sat = policy.thresholds.theta_sat(channel.funds.capacity.unsigned_abs());
        Treatment::Follow(Following {
            theta_sat,
            rounding: basis.rounding.rounding(),
            withheld: basis.withheld,
        })
    }

    /// Whether the announcer has anything to do. If not, its last report is dropped.
    fn is_needed(&self) -> bool {
        let limits = &self.shared.limits;
        let may_lower = self.may_lower();
        limits.is_following.send_if_modified(|old| std::mem::replace(old, may_lower) != may_lower);

        // A pass may have seen a limit whose value marks it as lowered by an agent, but of which we
        // have no record. It may be another agent's and stay as it is, so it causes only one run
        // for each pass.
        let mut state = lock(&limits.state);
        let has_unread_mark = std::mem::take(&mut state.has_unread_mark);
        let is_needed = may_lower || !state.records.is_empty() || has_unread_mark;
        if !is_needed && !state.has_seen_mark {
            state.set_channels(Vec::new());
            self.shared.warnings.set(Topic::Limits, None);
        }
        is_needed
    }

    /// Runs the announcer once, and passes its results to the log, the warnings and the views.
    async fn update(&mut self) -> Run {
        let Shared { context, limits, warnings, .. } = self.shared;
        let failed = std::mem::take(&mut lock(&limits.state).failed);
        let result = self.announce(&failed).await;
        limits.read_records(&context.store.directory);

        let channels = match result {
            Ok(channels) => channels,
            // A pass fails for the same reason, and reports it.
            Err(why) => {
                tracing::debug!(why, "limits were not updated");
                return Run::Failed;
            }
        };

        let mut run = Run::Unchanged;
        for limit in channels.iter().filter(|limit| limit.has_changed()) {
            let channel = ChannelId(limit.graph_id());
            // The log has the nearest whole sat.
            let max_htlc_sat = limit.announced_msat.saturating_add(499) / 1_000;
            tracing::info!(%channel, max_htlc_sat, reason = %limit.reason, "limit set");
            run = Run::Changed;
        }
        if run == Run::Unchanged && channels.iter().any(|limit| limit.error.is_some()) {
            run = Run::Failed;
        }

        // A missing permission has a warning of its own.
        let errors = channels.iter().filter_map(|limit| {
            let error = limit.error.as_ref()?;
            let is_permitted = self.shared.missing_permissions().fees.is_none();
            let channel = ChannelId(limit.graph_id());
            is_permitted.then(|| format!("The largest HTLC of {channel} was not updated: {error}"))
        });
        warnings.set(Topic::Limits, errors.take(MAX_ERRORS_SHOWN));

        lock(&limits.state).set_channels(channels);
        if !self.is_stopping() {
            self.find_commands().await;
        }
        run
    }

    /// Updates the limits on the node, and connects to it first if necessary. `failed` has the
    /// channels in which a forward has failed for lack of balance.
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

    /// Prepares the command lines, such as `lncli`'s, that a to-do item suggests for raising the
    /// operator's own limit. That needs a query of the node, so it waits until such a limit has
    /// refused a forward.
    async fn find_commands(&self) {
        let Shared { context, limits, .. } = self.shared;
        let is_needed =
            limits.commands.get().is_none() && !lock(&limits.state).own_refusals.is_empty();
        if is_needed
            && let Ok(records) = context.node.records()
            && let Ok(identity) = records.identity().await
        {
            limits.commands.get_or_init(|| Commands::of(&context.node, &identity));
        }
    }

    fn warn_of_remaining(&self) {
        let state = lock(&self.shared.limits.state);
        let open = state.records.iter().filter(|record| record.missing_since_s.is_none());
        let lowered = open.filter(|record| record.is_lowered());
        let channels: Vec<String> =
            lowered.map(|record| ChannelId(record.channel).to_string()).collect();

        if !channels.is_empty() {
            let channels = channels.join(", ");
            tracing::warn!(channels, "these limits stay lowered; run `debal limits --restore`");
        }
    }
}
