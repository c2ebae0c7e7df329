//! The manager's loop. Each round pays the approved proposals, runs passes, and pays the new
//! proposals that the mode allows.

use super::heartbeat::PAYMENT_TIME;
use super::history::RebalanceHistory;
use super::pass::Passes;
use super::requests::RequestWatcher;
use super::spender::Spender;
use super::warnings::Topic;
use super::{RoundEnd, Shared, now_s, outage};
use crate::node::Probe;
use async_trait::async_trait;
use debal_liquidity::{FailureStreak, Method, Mode, Origin, Proposal, Reason};
use debal_rebalance::engine::moves;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::PassError;
use debal_rebalance::manager::pass::{Round, run_round};
use debal_rebalance::manager::runner::Event;
use debal_types::ChannelId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// An exhausted budget is reported again once it has blocked no rebalance for this long.
const SHORTAGE_GAP_S: u64 = 3_600;
/// A failed approval stays in the status for this long, unless another succeeds.
const FAILURE_SHOWN_S: u64 = 3_600;
/// The node's refusals to send become a warning once they have lasted this long, which is the time
/// until a refused payment is first retried.
const REFUSED_FOR_S: u64 = 1_800;
/// A refusal is forgotten if no payment has been tried for this long.
const REFUSAL_KEPT_S: u64 = 7_200;
/// A public channel is announced once it has this many confirmations (BOLT 7).
const ANNOUNCED_AFTER_BLOCKS: u64 = 6;
/// lnd reports a payment as settled a moment before it credits the incoming channel.
const CREDITED_WITHIN: Duration = Duration::from_secs(2);
/// The first pause after a round that failed or left a payment open. It doubles.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The longest random delay before a payment towards a target balance.
const STAGGER: Duration = Duration::from_secs(3);
/// The longest such delay for a channel of a ring. There, one member's payment around the ring
/// meets the needs of all the others.
const RING_STAGGER: Duration = Duration::from_secs(15);
/// The delay before freed memory is returned to the system. The work that follows a pass, such as
/// its notifications, has usually ended by then.
const PURGE_AFTER: Duration = Duration::from_millis(1_500);

/// Sleeps, and meanwhile returns the memory that the pass has freed to the system. By itself,
/// mimalloc only does that when it frees a further page, which an idle agent seldom does.
async fn idle(pause: Duration) {
    // The deadline is fixed first, so that a stall before the purge does not delay the next pass.
    let whole_pause = tokio::time::sleep(pause);

    tokio::time::sleep(pause.min(PURGE_AFTER)).await;
    let force = true;
    mimalloc::collect(force);
    whole_pause.await;
}

pub(super) struct Rounds<'a> {
    passes: Passes<'a>,
    history: RebalanceHistory,
    shared: &'a Shared,
    stopping: watch::Receiver<bool>,
    /// The proposals of the last pass.
    last_proposals: Vec<Proposal>,
    /// When a budget last blocked a rebalance, in Unix seconds.
    budget_exhausted_s: Option<u64>,
    /// When the last approved payment ended, in Unix seconds.
    approval_ended_s: u64,
    spender: Spender,
    /// The current series of payments that the node has refused to send.
    refusals: FailureStreak<String>,
    /// Whether a payment may have ended during this pass, or just before it.
    may_have_paid: bool,
    /// Whether the last payment of this round has succeeded, so that the next needs no delay.
    skips_stagger: bool,
    /// Whether a payment of this round had to wait for a manual rebalance, which holds the journal.
    awaits_journal: bool,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(
        passes: Passes<'a>,
        shared: &'a Shared,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            passes,
            history: RebalanceHistory::new(shared.context.store.history.clone()),
            shared,
            stopping,
            last_proposals: Vec::new(),
            budget_exhausted_s: None,
            approval_ended_s: 0,
            spender: Spender::default(),
            refusals: FailureStreak::default(),
            may_have_paid: false,
            skips_stagger: false,
            awaits_journal: false,
        }
    }

    pub(super) async fn run(
        &mut self,
        every: Duration,
        watcher: &RequestWatcher<'_>,
        probe: &Probe,
    ) {
        let mut retry_after = RETRY_AFTER;
        let approvals = Arc::clone(&self.shared.approvals);
        while !self.is_stopping() {
            let started = Instant::now();
            self.shared.heartbeat.next_pass_in(Duration::ZERO);
            let outcome = watcher.read_during(Box::pin(self.round())).await;
            self.report_outcome(&outcome, probe).await;

            let is_unfinished =
                outcome.is_err() || self.awaits_journal || self.shared.manual.open_payments() > 0;
            let error = outcome.err().map(|error| error.to_string());
            self.shared.last_round.send_replace(Some(RoundEnd { started, error }));
            self.shared.note_change();

            let mut pause = if self.awaits_credit() { every.min(CREDITED_WITHIN) } else { every };
            if is_unfinished {
                pause = pause.min(retry_after);
                retry_after = every.min(retry_after.saturating_mul(2));
            } else {
                retry_after = RETRY_AFTER;
            }

            self.shared.heartbeat.next_pass_in(pause);
            // A manual payment wakes this loop when it has ended.
            self.may_have_paid = tokio::select! {
                () = idle(pause) => false,
                () = approvals.wait_for_wake() => true,
                cause = watcher.next_cause() => {
                    tracing::info!(?cause, "a pass starts before the next poll");
                    false
                }
                _ = self.stopping.wait_for(|stop| *stop) => false,
            };
        }
        self.spender.release(self.shared).await;
    }

    async fn report_outcome(&self, outcome: &Result<(), PassError>, probe: &Probe) {
        if let Err(error) = outcome {
            let why = error.to_string();
            let is_from_node = matches!(error, PassError::Node(_));
            if is_from_node {
                self.shared.fee_metrics.pass_failed(is_from_node);
            }
            tracing::debug!(why, "the pass ended early");
            if !self.is_stopping() {
                outage::pass_failed(self.shared, probe, &why).await;
            }
        } else {
            self.shared.heartbeat.pass_succeeded();
            self.shared.outage.pass_succeeded();
        }
    }

    /// Whether the manager was stopped or dropped. A dropped one has given up its data directory.
    fn is_stopping(&self) -> bool {
        *self.stopping.borrow() || self.stopping.has_changed().is_err()
    }

    /// Whether the last pass may have read the balances too soon after a payment.
    fn awaits_credit(&self) -> bool {
        let pending = self.shared.approvals.last_pass(|picture| {
            picture
                .channels
                .iter()
                .flat_map(|(channel, _)| channel.htlcs.iter())
                .any(|htlc| htlc.incoming)
        });
        self.may_have_paid && pending.unwrap_or(false)
    }

    async fn round(&mut self) -> Result<(), PassError> {
        self.skips_stagger = false;
        self.awaits_journal = false;
        let identified = self.shared.manual.identify(self.passes.manager.node).await;
        identified.map_err(|error| PassError::Node(error.to_string()))?;

        if let (Some(state), Some(key)) = (&self.passes.manager.state, self.shared.manual.key.get())
        {
            self.history.recover_payments(state, key);
        }
        self.resolve_open_payments().await;
        self.shared.manual.refresh();
        self.shared.warn_of_permissions();

        match self.shared.approvals.policy().mode {
            Mode::Observe => self.spender.release(self.shared).await,
            // Claiming the node keeps other agents from spending for it. In this mode, that waits
            // for the first approved payment.
            Mode::Suggest => {}
            Mode::Act => _ = self.spender.claim(self.shared).await?,
        }

        self.passes.planned = self.shared.cycles.take_planned();
        self.passes.manager.last.graph.set_group(self.shared.cycles.planning_group());
        let approved: Vec<_> =
            self.shared.approvals.book(|book| book.read().approved().cloned().collect());
        // A payment must leave enough balance for the expected forwards, which only a pass
        // estimates. So after a start, a pass runs before any approved payment.
        if !approved.is_empty() && self.shared.approvals.last_pass(|_| ()).is_none() {
            self.plan().await?;
        }
        for proposal in &approved {
            self.execute(proposal).await?;
        }
        run_round(self).await
    }

    /// Resolves the payments that a crash or an outage of the node has interrupted.
    async fn resolve_open_payments(&mut self) {
        if self.shared.manual.open_payments() > 0
            && let Err(error) = self.passes.manager.end_open().await
        {
            // A manual rebalance holds the journal while its payments are open.
            tracing::debug!(%error, "open payments were not resolved");
        }
    }

    /// Runs one pass, updates the records and warnings that depend on it, and returns its
    /// proposals.
    async fn plan(&mut self) -> Result<Vec<Proposal>, PassError> {
        let chosen = self.passes.run().await?;

        let channels =
            self.shared.approvals.last_pass(|pass| pass.channels.clone()).unwrap_or_default();
        self.history.record_peers(channels.iter().map(|(channel, _)| channel));
        let context = &self.shared.context;
        self.history.record_closed_peers(&context.node, context.store.directory.path()).await;

        self.shared.note_change();
        self.log_proposals(&chosen);
        self.warn_of_budget();
        self.warn_of_unknown_channels();
        self.warn_of_lost_channels();
        self.warn_of_estimates();
        self.warn_of_history();
        self.warn_of_refusals();
        if now_s().saturating_sub(self.approval_ended_s) > FAILURE_SHOWN_S {
            self.shared.warnings.set(Topic::FailedApproval, None);
        }
        Ok(chosen)
    }

    /// Waits for a random time before a payment towards a target. Nodes with a common target see
    /// the same need at the same moment. After the delay one of them pays, and the others find the
    /// need gone.
    async fn stagger(&mut self, proposal: &Proposal) {
        let approvals = &self.shared.approvals;
        let is_automatic = approvals.policy().mode == Mode::Act && !approvals.is_paused();
        let is_for_target =
            proposal.quote.method == Method::Circular && proposal.need.origin == Origin::Target;
        if self.skips_stagger || !is_automatic || !is_for_target {
            return;
        }

        let random_share = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
        let longest =
            if self.is_with_listed_node(proposal.need.channel) { RING_STAGGER } else { STAGGER };
        let delay = longest.min(self.shared.config.keeping.every / 2).mul_f64(random_share);
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            _ = self.stopping.wait_for(|stop| *stop) => {}
        }
    }

    fn is_with_listed_node(&self, channel: u64) -> bool {
        let config = self.shared.cycles.group_config();
        let peer = self.shared.approvals.last_pass(|pass| {
            pass.channels.iter().find(|(own, _)| own.id == channel).map(|(own, _)| own.peer)
        });

        let mut listed = config.rings.iter().flat_map(|ring| ring.members.iter());
        listed.any(|node| Some(node.key) == peer.flatten())
    }

    /// Pays a circular rebalance, or reserves the budget for one that a cycle will make.
    async fn start(&mut self, proposal: &Proposal) -> Result<(), PassError> {
        if proposal.quote.method == Method::Circular {
            return self.pay_circular(proposal).await;
        }

        // A leader plans the cycles, so their approved price only has to be set aside.
        let approvals = &self.shared.approvals;
        let policy = approvals.policy();
        let Err(reason) = approvals.update(|book| book.reserve(proposal, &policy, now_s()))? else {
            return Ok(());
        };

        self.shared.approvals.update(|book| book.withdraw(&proposal.id))?;
        self.report("refill_failed", format!("{}: failed, {reason}", proposal.what()));
        Ok(())
    }

    async fn pay_circular(&mut self, proposal: &Proposal) -> Result<(), PassError> {
        let state = self.passes.manager.state.clone();
        let paid_hashes = || state.as_deref().map(moves::paid_hashes).unwrap_or_default();
        let earlier = paid_hashes();
        let done = self.passes.manager.pay_circular(proposal, now_s()).await?;
        let hashes: Vec<String> = paid_hashes().difference(&earlier).cloned().collect();

        if self.shared.approvals.policy().mode == Mode::Suggest {
            let text = |why| format!("{}, which you approved, has failed: {why}", proposal.what());
            self.shared.warnings.set(Topic::FailedApproval, done.why.as_ref().map(text));
            self.approval_ended_s = now_s();
        }

        match &done.why {
            Some(why) if done.is_refused_by_node => self.refusals.fail(why.clone(), now_s()),
            // Without a route, the node has not been asked.
            Some(_) => {}
            None => self.refusals.succeed(),
        }
        self.warn_of_refusals();

        self.may_have_paid = true;
        self.skips_stagger = done.moved_msat > 0;
        self.history.record_payment(proposal, &done, &hashes);
        self.shared.cycles.observe_payment(proposal, done.moved_msat / 1_000);
        let metrics = &self.shared.context.metrics;
        metrics.circular(done.moved_msat > 0, done.moved_msat, done.fee_msat);
        Ok(())
    }

    fn report(&mut self, kind: &'static str, text: String) {
        (self.passes.manager.on_event)(Event { kind, text });
    }

    /// Logs each proposal that is not executed at once, when it first appears.
    fn log_proposals(&mut self, chosen: &[Proposal]) {
        let policy = self.shared.approvals.policy();
        for new in chosen.iter().filter(|_| policy.mode != Mode::Act) {
            if !self.last_proposals.iter().any(|old| old.is_like(new)) {
                tracing::info!("proposed: {}. {}", new.summary(), new.why);
            }
        }
        chosen.clone_into(&mut self.last_proposals);
    }

    fn warn_of_budget(&mut self) {
        let Some(remaining) = self.shared.approvals.exhausted_budget() else { return };
        // In a group, the manager pays by itself only between the group's cycles, so the budget
        // blocks it only now and then. A short gap therefore does not count as a new shortage.
        let last_s = self.budget_exhausted_s.replace(now_s());
        if last_s.is_none_or(|at_s| now_s() > at_s + SHORTAGE_GAP_S) {
            self.report(
                "budget_spent",
                format!("A rebalance is on hold: {}", Reason::Budget(remaining)),
            );
        }
    }

    fn warn_of_history(&self) {
        let failure = self.shared.context.store.history.lasting_failure();
        let warning = |error| format!("Rebalances and events are not being recorded: {error}");
        self.shared.warnings.set(Topic::History, failure.map(warning));
    }

    fn warn_of_refusals(&mut self) {
        if self.refusals.age_s(now_s()).is_some_and(|age_s| age_s > REFUSAL_KEPT_S) {
            self.refusals.succeed();
        }

        let warning = |error| format!("The node keeps refusing to send rebalances: {error}");
        let lasting = self.refusals.lasting(REFUSED_FOR_S);
        self.shared.warnings.set(Topic::PaymentsRefused, lasting.map(warning));
    }

    fn warn_of_estimates(&self) {
        let reason = debal_liquidity::Reason::NotFinite;
        let channel = self.shared.approvals.last_pass(|pass| {
            let found = pass.channels.iter().find(|(_, verdict)| verdict.code == reason.code());
            found.map(|(channel, _)| ChannelId(channel.id))
        });
        let warning = |id| format!("{id} is not rebalanced: {reason}. Please report this bug");
        self.shared.warnings.set(Topic::NotFinite, channel.flatten().map(warning));
    }

    /// Warns of open channels that are missing from the graph, as after a reorganisation of the
    /// chain.
    fn warn_of_lost_channels(&self) {
        let approvals = &self.shared.approvals;
        let height = approvals.last_pass(|pass| u64::from(pass.info.height)).unwrap_or(0);
        let is_syncing = self.passes.manager.node.is_graph_syncing();
        let due = approvals.current_channels(|channel| {
            let confirmations = height.saturating_sub(ChannelId(channel.id).block());
            channel.usable
                && channel.splice.is_none()
                && confirmations > ANNOUNCED_AFTER_BLOCKS
                && !is_syncing
        });

        let lost = due.iter().filter(|channel| self.shared.fee_rates.is_outside_graph(channel.id));
        let warning = |channel: &LocalChannel| {
            format!(
                "Channel {} is open, but missing from the node's graph, so senders cannot find it. \
                 Fee rules with a base fee and a rate restore its fees. Only reopening it makes it \
                 public again",
                ChannelId(channel.id)
            )
        };
        self.shared.warnings.set(Topic::LostChannels, lost.map(warning));
    }

    /// Warns of settings for unknown channels. A mistyped id leaves the real channel without its
    /// restrictions.
    fn warn_of_unknown_channels(&self) {
        let mut unknown: BTreeSet<u64> =
            self.shared.approvals.policy().settings.channel_ids().collect();
        self.shared.approvals.last_pass(|picture| {
            picture.channels.iter().for_each(|(channel, _)| _ = unknown.remove(&channel.id));
        });
        let warning = |id| {
            let id = ChannelId(id);
            format!(
                "[channels.{id}]: the node has no such channel, so these settings apply to none"
            )
        };
        self.shared.warnings.set(Topic::UnknownChannels, unknown.into_iter().map(warning));
    }
}

#[async_trait(?Send)]
impl Round for Rounds<'_> {
    type Error = PassError;

    async fn pass(&mut self) -> Result<Vec<Proposal>, PassError> {
        let mut proposals = self.plan().await?;
        let policy = self.shared.approvals.policy();
        proposals.retain(|proposal| {
            policy.mode == Mode::Act && proposal.quote.method == Method::Circular
        });
        self.shared.cycles.limit_payments(&mut proposals);
        Ok(proposals)
    }

    async fn execute(&mut self, proposal: &Proposal) -> Result<bool, PassError> {
        self.stagger(proposal).await;

        let approvals = &self.shared.approvals;
        let channel = proposal.need.channel;
        let is_served = approvals.book(|book| book.read().serving(channel, now_s()).is_some());
        // The mode may have been lowered since the proposal was approved.
        let observes = approvals.policy().mode == Mode::Observe;
        if is_served || observes || approvals.is_paused() || self.is_stopping() {
            return Ok(false);
        }
        if !self.spender.claim(self.shared).await? {
            return Ok(false);
        }
        // While a manual rebalance holds the journal, the payment is postponed instead of failing.
        // A failed round would be reported as an outage, and stop the node's cycles.
        if proposal.quote.method == Method::Circular && self.shared.manual.is_journal_locked() {
            self.awaits_journal = true;
            return Ok(false);
        }

        let held = self.shared.cycles.hold(channel);
        self.shared.heartbeat.next_pass_in(PAYMENT_TIME);
        let started =
            if held.is_ok() { self.start(proposal).await.map(|()| true) } else { Ok(false) };
        self.shared.heartbeat.next_pass_in(Duration::ZERO);
        self.shared.cycles.release(channel);
        started
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stall_at_the_start_of_a_pause_does_not_lengthen_it() {
        let started = tokio::time::Instant::now();
        let stall = tokio::time::advance(Duration::from_secs(590));

        tokio::join!(biased; idle(Duration::from_secs(600)), stall);

        assert_eq!(started.elapsed().as_secs(), 600);
    }
}
