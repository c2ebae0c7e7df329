//! Plans and sends the change of each channel in a run, and reports the results.
//!
//! A change is stored in the history before it is sent.

use crate::approval::AWAITING_APPROVAL;
use crate::error::{ManagerError, NodeError};
use crate::history::{Bounds, ChangeId, ChangeState, Decided, Intent, Origin, Policy, RunId};
use crate::limits::LimitRun;
use crate::past_changes::PastChanges;
use crate::policy::wanted;
use crate::recover::{Found, STILL_OLD, resolve};
use crate::{FeeManager, Reading, Target};
use debal_fees::learn::DAY_S;
use debal_fees::state::{Channel, Node, NodeState};
use debal_fees::{Decision, ErrorKind, Evaluation, PolicyUpdate, Rules, Safety, Status, explain};
use serde::Serialize;
use serde_json::{Value, json};

/// The result of a run for one channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", content = "why", rename_all = "snake_case")]
pub enum Outcome {
    /// Nothing to do.
    Unchanged,
    /// A change is due, but has not been sent: this is a plan or a dry run.
    WouldChange,
    /// The change was applied.
    Changed,
    /// The node rejected the change, or a part of it.
    Refused(String),
    /// The response was lost, and the channel does not have the new policy.
    NotInForce(String),
    /// The rules give an error for the channel, so it was skipped.
    Error(String),
    /// A change is due, but is deferred by a rate limit or awaits approval.
    HeldBack(String),
    /// The run ended before it reached the channel.
    NotReached,
}

/// The failure of a change, which consists of a policy update and a status change.
#[derive(Debug)]
pub(crate) struct SendFailure {
    error: NodeError,
    /// Whether the policy was applied, so that only the status change failed.
    policy_applied: bool,
}

/// One channel's decision and result in a run.
#[derive(Debug, Clone, Serialize)]
pub struct ChannelRun {
    /// The channel.
    pub chan_id: u64,
    /// The funding output.
    pub point: String,
    /// The peer's key.
    pub peer: String,
    /// The peer's alias, if the node reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The section of the rule file that applied.
    pub section: Option<String>,
    /// The section's strategy.
    pub strategy: Option<String>,
    /// The policy before; `None` if the node's graph does not have the channel.
    pub old: Option<Policy>,
    /// The intended policy.
    pub new: Policy,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// The strategy's reasoning, for the operator.
    pub notes: Vec<String>,
    /// The requested settings that were left out, because the node does not support them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsupported: Vec<String>,
    /// The settings for learning and automatic rollback.
    pub safety: Safety,
    /// Whether the rate was learned from the history.
    pub learned: bool,
}

impl ChannelRun {
    /// Whether `new` is a real policy. A channel that is not in the node's graph has no known
    /// policy, so `new` is only a placeholder unless the run has a change for that channel.
    pub(crate) const fn is_new_known(&self) -> bool {
        self.old.is_some() || !matches!(self.outcome, Outcome::Unchanged | Outcome::Error(_))
    }

    /// The reason to store with the change: the section, and how a learned rate was derived.
    fn reason(&self) -> Option<String> {
        let section = self.section.clone()?;
        let learned = self.notes.iter().find(|note| self.learned && note.starts_with("learned"));
        Some(learned.map_or_else(|| section.clone(), |note| format!("{section}; {note}")))
    }
}

/// The results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Applied {
    /// The run's id in the history.
    pub run: RunId,
    /// Whether this was a dry run, which sends nothing.
    pub dry_run: bool,
    /// The number of pending changes from an earlier run that are now resolved.
    pub resolved: usize,
    /// The channels that were changed outside DEBAL since the last run.
    pub foreign: Vec<u64>,
    /// Errors of the rule file or the learner that are not tied to one channel's result.
    pub faults: Vec<String>,
    /// The reason if the run ended early.
    pub stopped: Option<String>,
    /// Notes for the operator on data that could not be read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// Every channel, in the node's order.
    pub channels: Vec<ChannelRun>,
    /// The peers whose circuit breaker limit differs from the rules'.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitRun>,
}

impl Applied {
    /// The output of `--json`, in which an unknown policy is null.
    pub(crate) fn to_json(&self) -> Value {
        let mut value = json!(self);
        let rows = value["channels"].as_array_mut().into_iter().flatten();
        for (row, run) in rows.zip(&self.channels) {
            if !run.is_new_known() {
                row["new"] = Value::Null;
            }
        }
        value
    }

    /// Whether the run had no failure. Deferred changes are not failures.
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
    /// Sends the changes one by one, until the node is unavailable or a stop is requested.
    pub(crate) async fn send_changes(
        &self,
        applied: &mut Applied,
        evaluation: &Evaluation,
        state: &NodeState,
        digest: &str,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let run = applied.run;
        let dry_run = applied.dry_run;
        let pairs = evaluation.decisions.iter().zip(&state.channels);
        for (index, (decision, channel)) in pairs.enumerate() {
            let Some(channel_run) = applied.channels.get(index) else { break };
            let outcome = if applied.stopped.is_some() || self.is_stop_requested() {
                applied.stopped.get_or_insert_with(|| "the run was interrupted".to_owned());
                Outcome::NotReached
            } else if channel_run.outcome != Outcome::WouldChange || dry_run {
                continue;
            } else {
                let changed =
                    self.change_channel(run, digest, decision, channel, channel_run, now_s).await;
                changed.unwrap_or_else(|error| {
                    applied.stopped = Some(error.to_string());
                    Outcome::NotReached
                })
            };
            if let Some(channel_run) = applied.channels.get_mut(index) {
                channel_run.outcome = outcome;
            }
        }
        Ok(())
    }

    /// Changes a peer's circuit breaker limit, unless the run has ended early or is a dry run.
    pub(crate) async fn send_limit(&self, applied: &mut Applied, index: usize, now_s: i64) {
        let stopped = applied.stopped.is_some();
        let Some(limit) = applied.limits.get_mut(index).filter(|_| !applied.dry_run) else {
            return;
        };
        if stopped {
            limit.outcome = Outcome::NotReached;
            return;
        }
        // Only policy changes can be approved, so a run that needs approval holds every limit back.
        if self.approved.is_some() {
            limit.outcome = Outcome::HeldBack(AWAITING_APPROVAL.to_owned());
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

    /// Adapts a decision to the node, and applies the rate limits.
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
        self.adjust_to_node(node, decision, channel, past);

        let peer_alias = node.peers.get(&channel.remote_pubkey).map(|peer| peer.alias.clone());
        let alias = peer_alias
            .filter(|alias| !alias.is_empty())
            .or_else(|| self.node.name_of(&channel.remote_pubkey));
        let new_run = |decision: &Decision| ChannelRun {
            alias: alias.clone(),
            ..initial_run(decision, channel)
        };

        let mut channel_run = new_run(decision);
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

        // A dry run sends nothing, so it has to predict the values that the node would refuse.
        if let Some(update) = decision.update.as_ref().filter(|_| reading.dry_run)
            && let Some(why) = debal_fees::invalid_value(update, channel, node)
        {
            return ChannelRun { outcome: Outcome::Refused(why), ..channel_run };
        }

        let Some(why) = self.deferral_reason(&channel_run, past, digest, *now_s) else {
            return channel_run;
        };

        // The rate limit of the fees does not delay a status change.
        if decision.status.is_some()
            && let Some(update) = decision.update.take()
        {
            let mut switched = new_run(decision);
            if self.deferral_reason(&switched, past, digest, *now_s).is_none() {
                switched.notes.push(format!("fees deferred: {why}"));
                return switched;
            }
            decision.update = Some(update);
        }

        channel_run.outcome = Outcome::HeldBack(why);
        channel_run
    }

    /// Stores one channel's change, sends it, and stores the result. An error ends the run; a
    /// change that is still pending is then resolved by the next run.
    async fn change_channel(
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

        let restores_edge = channel.switches.absent_from_graph;
        let target =
            Target { chan_id: channel.chan_id, point: &channel.channel_point, restores_edge };
        let response =
            self.send_change(target, &intent, decision.update.as_ref(), decision.status).await;
        if response.is_ok() && channel.switches.absent_from_graph {
            // The node has chosen the fields that the rules did not set.
            let found = self.actual_policy(channel.chan_id, &intent.new).await?;
            self.history.ended_as(change, &found, now_s, None)?;
            return Ok(Outcome::Changed);
        }
        self.complete_change(change, &intent, response).await
    }

    /// Sends the policy update, and then the status change.
    pub(crate) async fn send_change(
        &self,
        target: Target<'_>,
        intent: &Intent<'_>,
        update: Option<&PolicyUpdate>,
        status: Option<Status>,
    ) -> Result<(), SendFailure> {
        if let Some(update) = update {
            let failure = |error| SendFailure { error, policy_applied: false };
            self.update_under_limit(target, intent, update).await.map_err(failure)?;
        }
        let Some(status) = status else { return Ok(()) };
        let failure = |error| SendFailure { error, policy_applied: update.is_some() };
        self.node.switch(target, status).await.map_err(failure)
    }

    /// Stores the result of a change. If the node's response leaves that open, the policy is read
    /// back.
    pub(crate) async fn complete_change(
        &self,
        change: ChangeId,
        intent: &Intent<'_>,
        response: Result<(), SendFailure>,
    ) -> Result<Outcome, ManagerError> {
        let Intent { channel: chan_id, old, ref new, at_s: now_s, .. } = *intent;
        let end = |state, why: Option<&str>| self.history.ended(change, state, now_s, why);
        let Err(SendFailure { error, policy_applied }) = response else {
            end(ChangeState::Confirmed, None)?;
            return Ok(Outcome::Changed);
        };

        let why = error.to_string();
        if error.ends_run() {
            if !policy_applied {
                // The request did not reach the node.
                end(ChangeState::Abandoned, Some("the node did not apply it"))?;
            }
            return Err(error.into());
        }

        if matches!(error, NodeError::Adjusted(_)) {
            return self.complete_adjusted(change, chan_id, new, why, now_s).await;
        }

        let is_response_lost = matches!(error, NodeError::Unknown(_));
        if !is_response_lost && !policy_applied {
            end(ChangeState::Refused, Some(&why))?;
            return Ok(Outcome::Refused(why));
        }

        match resolve(self, chan_id, old, new).await? {
            Found::InForce => {
                end(ChangeState::Confirmed, Some(&why))?;
                Ok(if is_response_lost { Outcome::Changed } else { Outcome::Refused(why) })
            }
            Found::NotInForce(found) => {
                // A slow node may still apply it, so it stays pending until the next run.
                if !is_response_lost || found != STILL_OLD {
                    end(ChangeState::Abandoned, Some(found))?;
                }
                Ok(Outcome::NotInForce(found.to_owned()))
            }
        }
    }

    /// Reads a channel's policy from the node, and falls back to `wanted` if that gives none.
    async fn actual_policy(&self, chan_id: u64, wanted: &Policy) -> Result<Policy, ManagerError> {
        match self.policy_at_ceiling(chan_id).await {
            Ok(found) => Ok(found.unwrap_or(*wanted)),
            Err(error) if error.ends_run() => Err(error.into()),
            Err(_) => Ok(*wanted),
        }
    }

    /// Completes a change that the node applied with other HTLC limits. The actual policy is
    /// stored, so that neither the next run nor a rollback relies on one that never applied. The
    /// node's limits are stored too, so that the same values are not requested again.
    async fn complete_adjusted(
        &self,
        change: ChangeId,
        chan_id: u64,
        new: &Policy,
        why: String,
        now_s: i64,
    ) -> Result<Outcome, ManagerError> {
        let found = self.actual_policy(chan_id, new).await?;
        self.history.ended_as(change, &found, now_s, Some(&why))?;

        let raised = found.min_htlc_msat > new.min_htlc_msat;
        let lowered = found.max_htlc_msat < new.max_htlc_msat;
        if raised || lowered {
            let bounds = Bounds {
                floor_msat: raised.then_some(found.min_htlc_msat),
                cap_msat: lowered.then_some(found.max_htlc_msat),
            };
            self.history.store_bounds(chan_id, bounds)?;
        }
        Ok(Outcome::Refused(why))
    }

    /// Stores the decisions that lead to a change or have a new section or strategy. Others are
    /// stored once a day.
    pub(crate) fn store_decisions<'d>(
        &mut self,
        run: RunId,
        rules: &Rules,
        decided_channels: impl Iterator<Item = ((&'d Decision, &'d Channel), &'d ChannelRun)>,
        now_s: i64,
    ) -> Result<(), ManagerError> {
        let mut decisions = Vec::new();
        for ((decision, channel), channel_run) in decided_channels {
            let section = channel_run.section.clone();
            let strategy = channel_run.strategy.clone();
            if channel_run.outcome != Outcome::WouldChange
                && let Some(last) = self.history.last_decision(channel.chan_id)?
                && last.section == section
                && last.strategy == strategy
                && now_s.saturating_sub(last.decided_s) < DAY_S
            {
                continue;
            }
            decisions.push(Decided {
                channel: channel.chan_id,
                section,
                strategy,
                inputs_json: serde_json::to_string(channel).unwrap_or_default(),
                reason_json: serde_json::to_string(&explain(rules, decision)).unwrap_or_default(),
            });
        }
        Ok(self.history.store_decisions(run, &decisions)?)
    }
}

/// Whether a change has an inbound fee above zero, which the node is not known to accept.
fn charges_inbound_fee(node: &Node, run: &ChannelRun) -> bool {
    let is_positive =
        |policy: Policy| policy.inbound_fee_ppm > 0 || policy.inbound_base_fee_msat > 0;
    !node.accept_positive_inbound_fees && is_positive(run.new) && !run.old.is_some_and(is_positive)
}

/// A channel's entry in a run, before anything is sent.
fn initial_run(decision: &Decision, channel: &Channel) -> ChannelRun {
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
        // Zero keeps the old limit, but the node lowers one that is above what the channel can
        // carry.
        new.max_htlc_msat = new.max_htlc_msat.min(cap);
    }

    ChannelRun {
        chan_id: channel.chan_id,
        point: channel.channel_point.clone(),
        peer: channel.remote_pubkey.clone(),
        alias: None,
        section: text(&decision.section),
        strategy: text(&decision.strategy),
        old: (!channel.switches.absent_from_graph).then_some(channel.local_policy),
        new,
        outcome,
        notes: decision.notes.clone(),
        unsupported: decision.unsupported.clone(),
        safety: decision.safety,
        learned: decision.learned,
    }
}
