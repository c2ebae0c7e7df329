//! Gives the protocol's `Member` state machine its inputs, journals its decisions, and then
//! executes their effects.

use super::node::UNKNOWN_FAILURE;
use super::outbox::{Outbox, is_billing};
use super::refusals::Call;
use super::service::{Done, Result, Service};
use crate::clock;
use debal_crypto::Digest;
use debal_protocol::cycles::{
    CycleId, Effect, Event, FeePolicy, HopFailure, Input, Message, Outcome, PaymentHash, Refusal,
};
use debal_rebalance::Stop;
use debal_rebalance::engine::node::FailureReason;
use debal_rebalance::engine::pay::{PayOptions, pay};
use debal_rebalance::engine::{self, recovery};
use debal_rebalance::manager::payback::cycle_mark;
use debal_rebalance::search::GraphSource;
use debal_types::NodeKey;
use std::time::Duration;
use tokio::time::timeout;

/// A payment is stopped this long before the consents lapse; stopping takes a few seconds.
const STOP_MARGIN_MS: u64 = 5_000;

impl Service<'_> {
    /// Gives the member an input that concerns the whole node.
    pub(super) fn apply(&mut self, input: Input) -> Result {
        self.apply_in(None, input)
    }

    /// Gives the member an input. `source` is the group from which it came, if any. No effect is
    /// executed before the step's records are on disk.
    pub(super) fn apply_in(&mut self, source: Option<Digest>, input: Input) -> Result {
        self.log_rebate(&input);

        let is_failed_rebate = matches!(input, Input::RebateFailed(_));
        let step = self.policy.handle(source, input);
        self.journal.write(&step.records, || self.policy.state().member.snapshot())?;

        let mut outbox = Outbox::default();
        for effect in step.effects {
            let group = self.group_of(effect.cycle(), source);
            let _span = effect.cycle().map(|id| self.cycle_span(id).entered());
            log_effect(&effect);

            match effect {
                Effect::Send(to, message) if is_billing(&message) => {
                    if is_failed_rebate {
                        self.policy.state().unroutable.insert(to);
                    }
                    self.send_billing(to, message);
                }
                Effect::Send(to, message) => outbox.push(group, Some(to), message),
                Effect::Publish(message) => outbox.push(group, None, message),
                Effect::Pay(id, deadline_ms) => self.pay(id, deadline_ms),
                Effect::Event(event) => self.on_event(&event, group),
            }
        }
        self.send(outbox);
        Ok(())
    }

    /// The group to which messages about a cycle may be sent: the group of the cycle itself, or
    /// else the one that gave the input, or else the oldest.
    fn group_of(&self, cycle: Option<CycleId>, source: Option<Digest>) -> Option<Digest> {
        let own = cycle.and_then(|cycle| self.policy.state().member.group_of(cycle));
        own.or(source).or_else(|| self.group_at(self.policy.groups.oldest_slot()?))
    }

    pub(super) fn me(&self) -> Option<NodeKey> {
        self.groups.values().next().map(|service| service.group.view.me)
    }

    /// Sends the payment of a cycle that we open. The payment is failed back unless it returns by
    /// `deadline_ms` and before a shutdown. If the cycle's prepared payment (its `Order`) is
    /// missing, nothing is sent, and the result is looked up on the node, as after a restart. The
    /// service calls [`Self::finish_payment`] with the result.
    fn pay(&mut self, id: CycleId, deadline_ms: u64) {
        let order = self.groups.values_mut().find_map(|group| group.orders.remove(&id));
        let Some((order, me)) = order.zip(self.me()) else { return };
        self.paying.insert(id, order.preimage.hash());

        let policy = self.policy.approvals.policy();
        let label = self
            .policy
            .state()
            .member
            .in_flight()
            .find(|attempt| attempt.id == id)
            .map(|attempt| cycle_mark(attempt, &policy).to_string());

        let node = self.node;
        let graph = self.graph;
        let mut shutdown = self.policy.stop.subscribe();
        self.spawn(async move {
            let left_ms = deadline_ms.saturating_sub(clock::unix_ms() + STOP_MARGIN_MS);
            let stop = Stop::new();
            // This future never completes, so the payment always runs to its result.
            let stop_at_deadline = async {
                let is_stopping = async { shutdown.wait_for(|stop| *stop).await.is_ok() };
                let _ = timeout(Duration::from_millis(left_ms), is_stopping).await;
                stop.request();
                std::future::pending().await
            };

            let options = PayOptions { stop: stop.clone(), label, limits: None };
            let resolution = tokio::select! {
                resolution = pay(node.payer, &order, &options) => resolution,
                never = stop_at_deadline => never,
            };
            graph.note_result(&order.hops, &resolution);

            let ended = engine::Outcome::from(resolution);
            match &ended {
                engine::Outcome::NotSent(reason) => node.refusals.refused(Call::SendCycle, reason),
                _ => node.refusals.succeeded(Call::SendCycle),
            }
            Done::PaymentEnded { id, input: Input::CycleEnded(id, outcome(ended, me)) }
        });
    }

    /// Gives the member the result of a cycle that [`Self::pay`] has sent.
    pub(super) fn finish_payment(&mut self, id: CycleId, input: Input) -> Result {
        match self.paying.remove(&id) {
            Some(hash) => self.end_payment(hash, input),
            None => self.apply(input),
        }
    }

    /// Journals the end of a payment, and then deletes a failed one from the node.
    pub(super) fn end_payment(&mut self, hash: PaymentHash, input: Input) -> Result {
        let failed = matches!(
            input,
            Input::CycleEnded(_, Outcome::RolledBack { .. }) | Input::RebateFailed(_)
        );
        self.apply(input)?;

        if failed {
            let payer = self.node.payer;
            self.spawn(async move {
                recovery::delete_failed(payer, engine::PaymentHash(hash)).await;
                Done::Nothing
            });
        }
        Ok(())
    }

    /// Logs the result of a rebate invoice once for each cycle that it bills. This must run before
    /// the member handles `input`, after which it no longer knows those cycles.
    fn log_rebate(&self, input: &Input) {
        let (hash, result) = match *input {
            Input::InvoicePaid(hash) => (hash, "received"),
            Input::RebatePaid(hash, _) => (hash, "paid"),
            Input::RebateFailed(hash) => (hash, "failed"),
            _ => return,
        };

        let cycles = self.policy.state().member.billed_cycles(hash);
        for id in cycles {
            self.cycle_span(id).in_scope(|| tracing::debug!("rebate {result}"));
        }
    }

    /// Passes an event to its group's participant, and to the status.
    fn on_event(&mut self, event: &Event, group: Option<Digest>) {
        if let Some(group) = group.and_then(|id| self.groups.get_mut(&id)) {
            group.drive(|participant, member, now| participant.on_event(member, event, now));
        }
        self.report_event(event);
    }
}

/// Converts the result of a payment into the outcome that its opener, `me`, reports.
fn outcome(ended: engine::Outcome, me: NodeKey) -> Outcome {
    match ended {
        engine::Outcome::Paid(_) => Outcome::Committed,
        engine::Outcome::Stuck => Outcome::Stuck,
        engine::Outcome::Failed { why, .. } if why == FailureReason::unreadable() => {
            debal_rebalance::group::UNREADABLE_FAILURE
        }
        // Reported unchanged, this failure would be mistaken for `UNREADABLE_FAILURE`.
        engine::Outcome::Failed { at: 0, why: FailureReason::Policy(None) } => UNKNOWN_FAILURE,
        engine::Outcome::Failed { at, why } => {
            Outcome::RolledBack { hop: u8::try_from(at).unwrap_or(u8::MAX), failure: failure(&why) }
        }
        engine::Outcome::Refused(refusal) => {
            tracing::warn!(%refusal, "a cycle's HTLC was altered and was failed back");
            UNKNOWN_FAILURE
        }
        engine::Outcome::NotSent(why) => {
            tracing::warn!(why, "failed to send a cycle's payment");
            Outcome::Refused { node: me, reason: Refusal::Unavailable }
        }
    }
}

fn failure(why: &FailureReason) -> HopFailure {
    match why {
        FailureReason::Balance => HopFailure::Liquidity,
        FailureReason::Offline => HopFailure::Offline,
        FailureReason::Policy(policy) => HopFailure::Policy(policy.map(|reported| FeePolicy {
            base_msat: reported.base_msat,
            ppm: reported.ppm,
            cltv_delta: reported.delta,
            min_msat: reported.min_msat,
            max_msat: reported.max_msat,
            disabled: reported.disabled,
        })),
        FailureReason::Ours | FailureReason::Other(_) => HopFailure::Other,
    }
}

/// Logs a step of a cycle, within the cycle's span.
fn log_effect(effect: &Effect) {
    match effect {
        Effect::Send(to, Message::Request(_)) => tracing::debug!(?to, "consent requested"),
        Effect::Send(to, Message::Consent(_)) => tracing::debug!(?to, "consent given"),
        Effect::Send(_, Message::Refuse(_, reason))
        | Effect::Publish(Message::Refuse(_, reason)) => {
            tracing::debug!(?reason, "consent refused");
        }
        Effect::Pay(..) => tracing::debug!("sending the payment"),
        Effect::Event(Event::Reported(_, _, outcome)) => {
            tracing::debug!(?outcome, "cycle reported")
        }
        Effect::Event(Event::Committed(_)) => tracing::debug!("cycle booked"),
        Effect::Event(Event::Released(_)) => tracing::debug!("cycle released"),
        _ => {}
    }
}
