//! The steps of a pass for one channel, and their results.
//!
//! It must never send a change that is not on disk as decided.

use crate::approval::WAITS;
use crate::error::{ManagerError, NodeError};
use crate::history::{Bounds, ChangeId, ChangeState, Decided, Intent, Origin, Policy, RunId};
use crate::limits::LimitRun;
use crate::past_changes::PastChanges;
use crate::policy::wanted;
use crate::recover::{Found, resolve};
use crate::{FeeManager, Reading, Target};
use debal_fees::learn::DAY_S;
use debal_fees::state::{Channel, Node, NodeState};
use debal_fees::{Decision, ErrorKind, Evaluation, PolicyUpdate, Rules, Safety, Status, explain};
use serde::Serialize;

/// What became of a channel in a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", content = "why", rename_all = "snake_case")]
pub enum Outcome {
    /// Nothing to do.
    Unchanged,
    /// It would be changed; this was a dry run.
    WouldChange,
    /// It was changed.
    Changed,
    /// The node refused; nothing of the channel changed.
    Refused(String),
    /// The answer was lost and the channel is not at the new policy.
    NotInForce(String),
    /// The rules are in error for it: it was left alone.
    Error(String),
    /// It would be changed, but not now.
    HeldBack(String),
    /// The run ended before it.
    NotReached,
}

/// Why a change was not taken whole.
#[derive(Debug)]
pub(crate) struct Shortfall {
    error: NodeError,
    /// The policy is in force, and only the switch is missing.
    fees_taken: bool,
}

/// A channel in a run.
#[derive(Debug, Clone, Serialize)]
pub struct ChannelRun {
    /// The channel.
    pub chan_id: u64,
    /// Its funding output.
    pub point: String,
    /// The peer's key.
    pub peer: String,
    /// The peer's name, where the node told it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The section that applied.
    pub section: Option<String>,
    /// Its strategy.
    pub strategy: Option<String>,
    /// The policy before.
    pub old: Policy,
    /// The policy wanted.
    pub new: Policy,
    /// What became of it.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// How the strategy came to its result.
    pub notes: Vec<String>,
    /// What the rules ask for and this kind of node does not have: it was left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsupported: Vec<String>,
    /// How a change is to be watched.
    pub safety: Safety,
    /// The rate is learned from the history.
    pub learned: bool,
}

impl ChannelRun {
    /// Why it changes, for people: the section, and how a learned rate was found.
    fn reason(&self) -> Option<String> {
        let section = self.section.clone()?;
        let learned = self.notes.iter().find(|note| self.learned && note.starts_with("learned"));
        Some(learned.map_or_else(|| section.clone(), |note| format!("{section}; {note}")))
    }
}

/// A run.
#[derive(Debug, Clone, Serialize)]
pub struct Applied {
    /// Its number in the history.
    pub run: RunId,
    /// Nothing was sent, on purpose.
    pub dry_run: bool,
    /// Changes that an earlier run had left open, and are resolved now.
    pub resolved: usize,
    /// Channels that somebody else changed since the last run.
    pub foreign: Vec<u64>,
    /// Faults for which nothing was sent at all.
    pub faults: Vec<String>,
    /// Why the run ended early, if it did.
    pub stopped: Option<String>,
    /// What was passed over on the way, for people.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// Every channel, in the node's order.
    pub channels: Vec<ChannelRun>,
    /// Peers whose limit at the circuit breaker is not what the rules want.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitRun>,
}

impl Applied {
    /// Whether everything that was to be done was done.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let failed = |outcome: &Outcome| match outcome {
            Outcome::Unchanged | Outcome::WouldChange | Outcome::Changed | Outcome::HeldBack(_) => {
                false
            }
            Outcome::Refused(_)
            | Outcome::NotInForce(_)
            | Outcome::Error(_)
            | Outcome::NotReached => true,
        };
        let mut outcomes = self
            .channels
            .iter()
            .map(|channel| &channel.outcome)
            .chain(self.limits.iter().map(|limit| &limit.outcome));
        self.stopped.is_none() && self.faults.is_empty() && !outcomes.any(failed)
    }
}

impl FeeManager<'_> {
    /// Changes channel by channel, until the node goes away or somebody asks to end.
    pub(crate) async fn go_through(
        &self,
        applied: &mut Applied,
        evaluation: &Evaluation,
        state: &NodeState,
        digest: &str,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let (run, dry_run) = (applied.run, applied.dry_run);
        let pairs = evaluation.decisions.iter().zip(&state.channels);
        for (place, (decision, channel)) in pairs.enumerate() {
            let Some(channel_run) = applied.channels.get(place) else { break };
            let outcome = if applied.stopped.is_some() || self.is_to_stop() {
                applied.stopped.get_or_insert_with(|| "the run was interrupted".to_owned());
                Outcome::NotReached
            } else if channel_run.outcome != Outcome::WouldChange || dry_run {
                continue;
            } else {
                let changed = self.change(run, digest, decision, channel, channel_run, now_s).await;
                changed.unwrap_or_else(|error| {
                    applied.stopped = Some(error.to_string());
                    Outcome::NotReached
                })
            };
            if let Some(channel_run) = applied.channels.get_mut(place) {
                channel_run.outcome = outcome;
            }
        }
        Ok(())
    }

    /// Changes a peer's limit, unless the run has ended early or changes nothing.
    pub(crate) async fn go_on_with_limit(&self, applied: &mut Applied, index: usize, now_s: i64) {
        let stopped = applied.stopped.is_some();
        let Some(limit) = applied.limits.get_mut(index).filter(|_| !applied.dry_run) else {
            return;
        };
        if stopped {
            limit.outcome = Outcome::NotReached;
            return;
        }
        if self.approved.is_some() {
            limit.outcome = Outcome::HeldBack(WAITS.to_owned());
            return;
        }
        match self.change_limit(applied.run, limit, now_s).await {
            Ok(outcome) => limit.outcome = outcome,
            Err(error) => {
                limit.outcome = Outcome::NotReached;
                applied.stopped = Some(error.to_string());
            }
        }
    }

    /// What is to become of a channel, unless the run ends before it.
    pub(crate) fn plan_channel(
        &self,
        node: &Node,
        decision: &mut Decision,
        channel: &Channel,
        reading: &Reading,
    ) -> ChannelRun {
        let Reading { past_changes, digest, now_s, .. } = reading;
        let no_changes = PastChanges::default();
        let past = past_changes.get(&channel.chan_id).unwrap_or(&no_changes);
        self.mend(node, decision, channel, past);
        let begun = |decision: &Decision| {
            let peer = node.peers.get(&channel.remote_pubkey).map(|peer| peer.alias.clone());
            let peer = peer.filter(|alias| !alias.is_empty());
            let alias = peer.or_else(|| self.node.name_of(&channel.remote_pubkey));
            ChannelRun { alias, ..begun(decision, channel) }
        };
        let mut channel_run = begun(decision);
        if let Some(why) = self.unpriced(decision, channel) {
            return ChannelRun { outcome: Outcome::Error(why), ..channel_run };
        }
        if channel_run.outcome != Outcome::WouldChange {
            return channel_run;
        }
        if reading.dry_run && charges_inbound_fee(node, &channel_run) {
            let why = "lnd refuses a positive inbound fee, unless it runs with \
                       accept-positive-inbound-fees; if it does, pass --accept-positive-inbound";
            return ChannelRun { outcome: Outcome::Refused(why.to_owned()), ..channel_run };
        }
        let Some(why) = self.held_back(&channel_run, past, digest, *now_s) else {
            return channel_run;
        };
        // What the terms wait for does not hold up the switch.
        if decision.status.is_some()
            && let Some(update) = decision.update.take()
        {
            let mut switched = begun(decision);
            if self.held_back(&switched, past, digest, *now_s).is_none() {
                switched.notes.push(format!("fees deferred: {why}"));
                return switched;
            }
            decision.update = Some(update);
        }
        channel_run.outcome = Outcome::HeldBack(why);
        channel_run
    }

    /// Changes one channel: decided, sent, ended. An error means that the run cannot go on; the
    /// change then stays open and the next run resolves it.
    async fn change(
        &self,
        run: RunId,
        digest: &str,
        decision: &Decision,
        channel: &Channel,
        channel_run: &ChannelRun,
        now_s: i64,
    ) -> Result<Outcome, ManagerError> {
        let origin = if channel_run.learned { Origin::Learning } else { Origin::Rules };
        let reason = channel_run.reason();
        let intent = Intent {
            run: Some(run),
            channel: channel.chan_id,
            origin,
            at_s: now_s,
            reason: reason.as_deref(),
            undoes: None,
            rules_digest: digest,
            old: channel_run.old,
            new: channel_run.new,
        };
        let change = self.history.decide(&intent)?;
        self.history.sent(change)?;
        let target = Target { chan_id: channel.chan_id, point: &channel.channel_point };
        let answer =
            self.hand_over(target, &intent, decision.update.as_ref(), decision.status).await;
        if answer.is_ok() && channel.switches.absent_from_graph {
            // The node filled in what the rules left open.
            let found = self.in_force(channel.chan_id, &intent.new).await?;
            self.history.ended_as(change, &found, now_s, None)?;
            return Ok(Outcome::Changed);
        }
        self.conclude(change, channel.chan_id, (&intent.old, &intent.new), answer, now_s).await
    }

    /// Hands a change to the node: the policy, then the switch.
    pub(crate) async fn hand_over(
        &self,
        target: Target<'_>,
        intent: &Intent<'_>,
        update: Option<&PolicyUpdate>,
        status: Option<Status>,
    ) -> Result<(), Shortfall> {
        if let Some(update) = update {
            let short = |error| Shortfall { error, fees_taken: false };
            self.update_under_limit(target, intent, update).await.map_err(short)?;
        }
        let Some(status) = status else { return Ok(()) };
        let short = |error| Shortfall { error, fees_taken: update.is_some() };
        self.node.switch(target, status).await.map_err(short)
    }

    /// Ends a change by the node's answer.
    pub(crate) async fn conclude(
        &self,
        change: ChangeId,
        chan_id: u64,
        (old, new): (&Policy, &Policy),
        answer: Result<(), Shortfall>,
        now_s: i64,
    ) -> Result<Outcome, ManagerError> {
        let end = |state, why: Option<&str>| self.history.ended(change, state, now_s, why);
        let Err(Shortfall { error, fees_taken }) = answer else {
            end(ChangeState::Confirmed, None)?;
            return Ok(Outcome::Changed);
        };
        let why = error.to_string();
        if error.ends_run() {
            if !fees_taken {
                // Nothing was sent: that is known, and written down.
                end(ChangeState::Abandoned, Some("the node did not apply it"))?;
            }
            return Err(error.into());
        }
        if matches!(error, NodeError::Adjusted(_)) {
            return self.adjusted(change, chan_id, new, why, now_s).await;
        }
        let lost = matches!(error, NodeError::Unknown(_));
        if !lost && !fees_taken {
            end(ChangeState::Refused, Some(&why))?;
            return Ok(Outcome::Refused(why));
        }
        match resolve(self, chan_id, old, new).await? {
            Found::InForce => {
                end(ChangeState::Confirmed, Some(&why))?;
                Ok(if lost { Outcome::Changed } else { Outcome::Refused(why) })
            }
            Found::NotInForce(found) => {
                end(ChangeState::Abandoned, Some(found))?;
                Ok(Outcome::NotInForce(found.to_owned()))
            }
        }
    }

    /// A channel's policy as the node has it; `wanted` where it does not tell.
    async fn in_force(&self, chan_id: u64, wanted: &Policy) -> Result<Policy, ManagerError> {
        match self.policy_at_ceiling(chan_id).await {
            Ok(found) => Ok(found.unwrap_or(*wanted)),
            Err(error) if error.ends_run() => Err(error.into()),
            Err(_) => Ok(*wanted),
        }
    }

    /// Ends a change that the node took with other limits. What is in force is written down: the
    /// next run is not surprised, and no rollback is built on a policy that was never there. The
    /// node's own limits are remembered, so that the same is not asked again.
    async fn adjusted(
        &self,
        change: ChangeId,
        chan_id: u64,
        new: &Policy,
        why: String,
        now_s: i64,
    ) -> Result<Outcome, ManagerError> {
        let found = self.in_force(chan_id, new).await?;
        self.history.ended_as(change, &found, now_s, Some(&why))?;
        let raised = found.min_htlc_msat > new.min_htlc_msat;
        let lowered = found.max_htlc_msat < new.max_htlc_msat;
        if raised || lowered {
            let bounds = Bounds {
                floor_msat: raised.then_some(found.min_htlc_msat),
                cap_msat: lowered.then_some(found.max_htlc_msat),
            };
            self.history.keep_bounds(chan_id, bounds)?;
        }
        Ok(Outcome::Refused(why))
    }

    /// Keeps what leads to a change, and what is new or a day old: the rest was decided before.
    pub(crate) fn keep_decisions<'d>(
        &mut self,
        run: RunId,
        rules: &Rules,
        all: impl Iterator<Item = ((&'d Decision, &'d Channel), &'d ChannelRun)>,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let mut kept = Vec::new();
        for ((decision, channel), channel_run) in all {
            let (section, strategy) = (channel_run.section.clone(), channel_run.strategy.clone());
            if channel_run.outcome != Outcome::WouldChange
                && let Some(last) = self.history.decided_last(channel.chan_id)?
                && (&last.0, &last.1) == (&section, &strategy)
                && now_s.saturating_sub(last.2) < DAY_S
            {
                continue;
            }
            kept.push(Decided {
                channel: channel.chan_id,
                section,
                strategy,
                inputs_json: serde_json::to_string(channel).unwrap_or_default(),
                reason_json: serde_json::to_string(&explain(rules, decision)).unwrap_or_default(),
            });
        }
        Ok(self.history.keep_decisions(run, &kept)?)
    }
}

/// Whether a change has an inbound fee above zero, which the node is not known to accept.
fn charges_inbound_fee(node: &Node, run: &ChannelRun) -> bool {
    let is_positive =
        |policy: &Policy| policy.inbound_fee_ppm > 0 || policy.inbound_base_fee_msat > 0;
    !node.accept_positive_inbound_fees && is_positive(&run.new) && !is_positive(&run.old)
}

fn begun(decision: &Decision, channel: &Channel) -> ChannelRun {
    let text = |name: &Option<std::sync::Arc<str>>| name.as_ref().map(|name| name.to_string());
    let outcome = match &decision.error {
        Some(error) if error.kind == ErrorKind::NoChannelInfo => Outcome::Error(
            "the channel is not in the node's graph, so its fees are unknown".to_owned(),
        ),
        Some(error) => Outcome::Error(error.fault.to_string()),
        None if decision.is_change() => Outcome::WouldChange,
        None => Outcome::Unchanged,
    };
    let mut new = wanted(decision, &channel.local_policy);
    let cap = channel.local_constraints.max_pending_amt_msat;
    if decision.update.as_ref().is_some_and(|update| update.max_htlc_msat == 0) && cap > 0 {
        // An old limit above what the channel can carry is put right by the node.
        new.max_htlc_msat = new.max_htlc_msat.min(cap);
    }
    let unknown = channel.switches.absent_from_graph;
    ChannelRun {
        chan_id: channel.chan_id,
        point: channel.channel_point.clone(),
        peer: channel.remote_pubkey.clone(),
        alias: None,
        section: text(&decision.section),
        strategy: text(&decision.strategy),
        // What was never known cannot be brought back.
        old: if unknown { new } else { channel.local_policy },
        new,
        outcome,
        notes: decision.notes.clone(),
        unsupported: decision.unsupported.clone(),
        safety: decision.safety,
        learned: decision.learned,
    }
}
