//! Watches the node between passes, for changed channels and requests, and for forwards.
//!
//! It only reads balances and events, so no customer's HTLC ever waits for it.

use super::changes::{ChannelChanges, running_out};
use super::failed_forwards::{FailureJudge, HTLC_EXCEEDS_MAX};
use super::forecasts::median_time_to_depletion;
use super::forwards::ForwardCopier;
use super::{LiquidityService, Shared};
use crate::clock::{self, Latency};
use crate::sync::lock;
use debal_fees_manager::history::{FailedForward, INSUFFICIENT_BALANCE};
use debal_fees_manager::{FailureEvent, FeeNode};
use debal_liquidity::{ChannelState, PassCause, PassTrigger, Request};
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::survey::channel_state;
use debal_types::ChannelId;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const READ_EVERY: Duration = Duration::from_secs(3);
const LIMITS_READ_EVERY: Duration = Duration::from_secs(15);
/// The pause between readings for each channel, so that a large node spends the same share of its
/// CPU time on them as a small one.
const PAUSE_PER_CHANNEL: Duration = Duration::from_millis(20);
/// The pause is at least this many times as long as the node took to list its channels.
const PAUSE_FACTOR: u32 = 20;
/// The maximum number of failed forwards that are judged by one reading.
const MAX_FAILURES_PER_READ: usize = 10_000;

pub(super) struct RequestWatcher<'a> {
    shared: &'a Shared,
    node: &'a dyn Payer,
    forwards: ForwardCopier<'a>,
    trigger: RefCell<PassTrigger>,
    started: Instant,
}

/// The differences between the newest reading and the last pass.
#[derive(Default)]
struct Differences {
    requests: Vec<Request>,
    /// Whether the total that the node can send or receive has changed enough to outdate the last
    /// pass's figures, or a swap's HTLC has ended.
    has_total_moved: bool,
    /// Whether a channel has opened or closed, or a request has ended.
    has_changed: bool,
    running_out: Option<ChannelId>,
    offline: Option<ChannelId>,
}

impl Differences {
    /// The first difference for which the trigger starts a pass now.
    fn cause(&self, trigger: &mut PassTrigger, now_ms: u64) -> Option<PassCause> {
        let cause = trigger.poll(&self.requests, now_ms);
        cause
            .or_else(|| self.has_total_moved.then(|| trigger.total_moved(now_ms))?)
            .or_else(|| self.has_changed.then(|| trigger.changed(now_ms))?)
            .or_else(|| trigger.running_out(self.running_out?, now_ms))
            .or_else(|| trigger.peer_offline(self.offline?, now_ms))
    }
}

impl<'a> RequestWatcher<'a> {
    pub(super) fn new(shared: &'a Shared, node: &'a dyn Payer, fees: &'a dyn FeeNode) -> Self {
        let forwards = ForwardCopier::new(shared, fees);
        Self { shared, node, forwards, trigger: RefCell::default(), started: Instant::now() }
    }

    /// Relays the node's failed forwards to the history, and notes those that should start a pass.
    pub(super) async fn relay(
        &self,
        mut from: mpsc::Receiver<FailureEvent>,
        to: mpsc::Sender<FailureEvent>,
    ) {
        let limits = &self.shared.limits;
        // A forward that exceeds `max_htlc` may really lack balance, if the agent has lowered that
        // limit. Only the channel's present balance can tell.
        let is_ambiguous = |forward: &FailedForward| {
            forward.reason == HTLC_EXCEEDS_MAX
                && limits.ceiling(ChannelId(forward.channel_out)).is_some()
        };

        let mut batch = Vec::new();
        while from.recv_many(&mut batch, MAX_FAILURES_PER_READ).await > 0 {
            let started = Instant::now();
            let needs_reading = batch.iter().any(
                |event| matches!(event, FailureEvent::Failed(forward) if is_ambiguous(forward)),
            );
            let channels = if needs_reading { self.present_channels().await } else { Vec::new() };
            let pause = started.elapsed().saturating_mul(PAUSE_FACTOR).min(READ_EVERY);

            let judge = FailureJudge { limits, channels: &channels };
            for mut event in batch.drain(..) {
                if let FailureEvent::Failed(forward) = &mut event {
                    let id = ChannelId(forward.channel_out);
                    if needs_reading
                        && is_ambiguous(forward)
                        && judge.lacks_balance(id, forward.amount_msat.unsigned_abs())
                    {
                        INSUFFICIENT_BALANCE.clone_into(&mut forward.reason);
                    }
                    if forward.reason == INSUFFICIENT_BALANCE {
                        self.forward_failed(id);
                    }
                }
                if to.send(event).await.is_err() {
                    return;
                }
            }

            // Anyone can cause failed forwards at no cost, so a pause keeps the readings that they
            // trigger from keeping the node busy.
            if needs_reading {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// The node's channels. They are read anew only if the announced limits follow the balances.
    async fn present_channels(&self) -> Vec<LocalChannel> {
        let is_following = self.shared.limits.is_following();
        let read = if is_following { self.read_channels().await } else { None };
        read.unwrap_or_else(|| self.shared.approvals.current_channels(|_| true))
    }

    /// Like [`Self::relay`], notes the failed forwards, but for a node that must be polled for
    /// them.
    pub(super) async fn poll_failures(&self) {
        let failures = self.shared.context.node.failed_forwards(super::now_s());
        let Some(mut failures) = failures else {
            return;
        };
        let mut latency = Latency::default();
        loop {
            let started = Instant::now();
            // The next pass reports a node that does not respond.
            let failed = failures.poll().await.unwrap_or_default();
            let channels =
                if failed.is_empty() { Vec::new() } else { self.present_channels().await };
            let judge = FailureJudge { limits: &self.shared.limits, channels: &channels };
            for forward in failed {
                if judge.lacks_balance(forward.channel, forward.amount_msat) {
                    self.forward_failed(forward.channel);
                }
            }
            tokio::time::sleep(read_pause(0, latency.usual(started.elapsed()))).await;
        }
    }

    /// Starts a pass when another member of the group has raised a `max_htlc` that it had lowered.
    /// Only a pass renews the cached graph, so plans would otherwise keep to the old limit.
    pub(super) async fn poll_lifted_limits(&self) {
        let mut latency = Latency::default();
        let mut pause = LIMITS_READ_EVERY;
        loop {
            tokio::time::sleep(pause).await;
            let started = Instant::now();
            if self.shared.context.node.graph.has_lifted_limit(self.node).await {
                self.shared.approvals.wake();
            }
            pause = LIMITS_READ_EVERY.max(read_pause(0, latency.usual(started.elapsed())));
        }
    }

    fn forward_failed(&self, channel: ChannelId) {
        self.trigger.borrow_mut().forward_failed(channel);
        self.shared.limits.note_failure(channel);
    }

    /// Reads the channels, and gives them to the views.
    async fn read_channels(&self) -> Option<Vec<LocalChannel>> {
        let approvals = &self.shared.approvals;
        let read_ms = clock::unix_ms();
        let read = self.node.channels().await;
        let mut channels = read.inspect_err(|_| approvals.note_failed_reading()).ok()?;
        self.shared.fee_rates.mark_closing(&mut channels);

        self.shared.note_channels(&channels, read_ms);
        self.forwards.follow(&channels).await;
        Some(channels)
    }

    /// Keeps the views current during a round, whose payments can take minutes.
    pub(super) async fn read_during<T>(&self, round: impl Future<Output = T>) -> T {
        let read = async {
            let channels = self.shared.approvals.last_pass(|picture| picture.channels.len());
            let mut latency = Latency::default();
            let mut took = Duration::ZERO;
            loop {
                tokio::time::sleep(read_pause(channels.unwrap_or(0), latency.usual(took))).await;
                let started = Instant::now();
                self.read_channels().await;
                took = started.elapsed();
            }
        };
        tokio::select! {
            outcome = round => outcome,
            never = read => never,
        }
    }

    /// Waits for a reason to start the next pass. Call this after each pass.
    pub(super) async fn next_cause(&self) -> PassCause {
        let approvals = &self.shared.approvals;
        let pass_requests: Vec<Request> =
            approvals.requests().iter().map(|status| status.request).collect();
        self.trigger.borrow_mut().pass_ended(&pass_requests);

        let pass_channels: Option<Vec<LocalChannel>> = approvals
            .last_pass(|pass| pass.channels.iter().map(|(channel, _)| channel.clone()).collect());
        let mut differences =
            Differences { requests: pass_requests.clone(), ..Differences::default() };
        let mut pause = read_pause(pass_channels.as_ref().map_or(0, Vec::len), Duration::ZERO);
        let mut next_read = Instant::now() + pause;
        let mut latency = Latency::default();

        loop {
            // The loop wakes at least every `READ_EVERY`, even on a large node whose channels are
            // read less often, so that a failed forward starts a pass promptly.
            tokio::time::sleep_until(next_read.min(Instant::now() + READ_EVERY)).await;
            let started = Instant::now();
            if started >= next_read {
                let read = self.read_channels().await;
                if let Some(channels) = &read {
                    pause = read_pause(channels.len(), latency.usual(started.elapsed()));
                }
                next_read = Instant::now() + pause;
                // The next pass reports a node that does not respond.
                let Some(channels) = read else { continue };
                differences = self.compare(pass_channels.as_deref(), &pass_requests, &channels);
            }

            let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
            if let Some(cause) = differences.cause(&mut self.trigger.borrow_mut(), now_ms) {
                return cause;
            }
        }
    }

    /// Compares the `channels` of a reading with the channels and requests of the last pass.
    fn compare(
        &self,
        pass_channels: Option<&[LocalChannel]>,
        pass_requests: &[Request],
        channels: &[LocalChannel],
    ) -> Differences {
        let Shared { approvals, htlcs, .. } = self.shared;
        let requests = self.requests(channels);
        let Some(pass_channels) = pass_channels else {
            return Differences { requests, ..Differences::default() };
        };

        // A pass has more data than a reading, so it can have a request that no reading shows. A
        // request has therefore ended only if the pass's balances alone raised it, and the present
        // ones do not.
        let has_ended =
            |request: &Request| pass_requests.contains(request) && !requests.contains(request);
        let changes = ChannelChanges::between(pass_channels, channels);
        let has_changed =
            changes.has_opened_or_closed() || self.requests(pass_channels).iter().any(has_ended);

        // The end of a swap counts, because its failure is to be reported at once.
        let has_total_moved =
            approvals.capacity().is_some_and(|last| last.is_outdated_by(channels))
                || htlcs.count_swap_htlcs(channels.iter())
                    < htlcs.count_swap_htlcs(pass_channels.iter());

        Differences {
            // A pass that fails is retried on its own schedule.
            has_changed: has_changed && !approvals.is_node_failing(),
            running_out: running_out(pass_requests, pass_channels, channels)
                .filter(|_| !approvals.is_node_failing()),
            offline: changes.offline,
            has_total_moved,
            requests,
        }
    }

    /// The requests that these balances raise under the thresholds.
    fn requests(&self, channels: &[LocalChannel]) -> Vec<Request> {
        let approvals = &self.shared.approvals;
        let earlier_sat: Option<BTreeMap<u64, u64>> = approvals.last_pass(|picture| {
            picture.channels.iter().map(|(channel, _)| (channel.id, channel.local_sat)).collect()
        });
        let earlier_sat = earlier_sat.unwrap_or_default();
        let forecast = lock(&self.shared.forecasts).times_to_depletion();
        // Only a pass reads forwards, so the last forecast is scaled by the change of the balance.
        let time_to_depletion = |channel: &ChannelState| {
            let local_sat = channel.local_sat.saturating_add(channel.pending_sat);
            let scaled_s = forecast.get(&channel.id)?.as_secs().saturating_mul(local_sat);
            scaled_s.checked_div(*earlier_sat.get(&channel.id)?).map(Duration::from_secs)
        };

        let no_height = 0;
        let none_stuck = BTreeSet::new();
        let states: Vec<ChannelState> =
            channels.iter().map(|channel| channel_state(channel, no_height, &none_stuck)).collect();
        approvals.policy().thresholds.requests(&states, time_to_depletion)
    }
}

/// The pause between two readings of a node with this many channels, if the last took `latency`.
fn read_pause(channels: usize, latency: Duration) -> Duration {
    let by_size = PAUSE_PER_CHANNEL.saturating_mul(u32::try_from(channels).unwrap_or(u32::MAX));
    READ_EVERY.max(by_size).max(latency.saturating_mul(PAUSE_FACTOR))
}

impl LiquidityService {
    /// The median of the forecast; `None` if that is over a week, or if there is no forecast.
    pub(crate) fn time_to_depletion(&self, channel: ChannelId) -> Option<Duration> {
        median_time_to_depletion(&self.forecast(channel)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_and_slow_nodes_are_read_less_often() {
        let pause_s = |channels, ms| read_pause(channels, Duration::from_millis(ms)).as_secs();
        assert_eq!([pause_s(0, 0), pause_s(150, 150)], [3, 3]);
        assert_eq!([pause_s(2_000, 100), pause_s(10, 500)], [40, 10]);
    }

    #[test]
    fn one_stall_of_the_node_does_not_slow_the_readings() {
        let mut latency = Latency::default();
        let pause_s = |ms| read_pause(2, latency.usual(Duration::from_millis(ms))).as_secs();
        assert_eq!([5, 9_000, 5, 500, 500].map(pause_s), [3, 3, 3, 3, 10]);
    }
}
