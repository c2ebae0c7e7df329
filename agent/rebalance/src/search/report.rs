//! The report of a run: the amount moved in each channel, and the reason for any shortfall.
//!
//! [`Report`] is what `debal rebalance` prints, also as JSON. [`RunResult`] adds the typed values
//! that the liquidity manager needs. The module `reason` finds the cause of each shortfall.

mod balances;
mod reason;

pub use balances::FinalReport;
pub(crate) use balances::{FinalBalance, SplicingChannel};
pub(crate) use reason::{Cause, RunOutcome, StopReason};

use crate::engine::Outcome;
use crate::engine::failures::Finding;
use crate::engine::node::FailureReason;
use crate::search::graph::RoutingGraph;
use crate::search::names::Names;
use crate::search::request::Goal;
use crate::search::session::{PaymentAttempt, RunState};
use crate::search::targets::{ChannelAssignment, IndexedSnapshot, Role};
use debal_liquidity::rate_ppm;
use debal_types::{ChannelId, NodeKey};
use reason::Reasons;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The reason that a channel did not move its requested amount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    /// A stable, machine-readable identifier.
    pub code: &'static str,
    /// The explanation for the operator.
    pub text: String,
    /// The fee limit that the next cheapest route requires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needs_ppm: Option<u64>,
}

/// The result of a run for one source or target channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The short channel id.
    pub channel: String,
    /// The peer's public key, in hex.
    pub peer: String,
    /// The peer's alias, or a prefix of its key.
    pub name: String,
    /// `pays` for a source channel, `is paid` for a target channel.
    pub role: &'static str,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The local balance before the run.
    pub local_sat: u64,
    /// The amount that the channel was to send or receive.
    pub wished_sat: u64,
    /// The amount that the channel sent or received, excluding fees.
    pub moved_sat: u64,
    /// The reason for a shortfall, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

/// A payment attempt, as shown to the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Payment {
    /// The amount, excluding fees.
    pub sat: u64,
    /// The routing fee, which is paid only on success.
    pub fee_msat: u64,
    /// The routing fee relative to the amount.
    pub ppm: u64,
    /// The aliases of the route's intermediate nodes.
    pub via: Vec<String>,
    /// The short channel ids of the route.
    pub channels: Vec<String>,
    /// `paid`, or a description of the failure.
    pub outcome: String,
    /// The time from the start of the run to the attempt's result.
    pub at_ms: u64,
}

/// The totals, channels and payments of a rebalance run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Our node's key.
    pub node: String,
    /// Whether the payments were only planned, and none was sent.
    pub dry_run: bool,
    /// The requested total amount.
    pub wished_sat: u64,
    /// The total amount of the successful payments.
    pub moved_sat: u64,
    /// The total routing fees of the successful payments.
    pub fee_msat: u64,
    /// The total fees relative to the amount moved.
    pub ppm: u64,
    /// The number of payment attempts.
    pub htlcs: usize,
    /// The number of an earlier run's pending payments that were resolved first.
    pub ended_before: usize,
    /// The duration of the run.
    pub took_ms: u64,
    /// The source and target channels.
    pub channels: Vec<Row>,
    /// The payment attempts, in order of completion.
    pub payments: Vec<Payment>,
}

/// A run's report, with its attempts and shortfalls in a form that callers can act on.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// The run's totals, channels and payments, as shown to the operator.
    pub report: Report,
    /// The payment attempts, in order of completion.
    pub attempts: Vec<Attempt>,
    /// By channel: the reason that it was unusable, or received less than requested.
    pub shortfalls: BTreeMap<u64, Shortfall>,
    /// Whether concurrent payments moved a source or target channel's balance to its limit, so that
    /// this run could not move more.
    pub was_superseded: bool,
    /// The payments that the run leaves open, also those of earlier runs.
    pub(crate) open_payments: usize,
    /// Whether our node may still hold an open payment, because it did not confirm its
    /// cancellation.
    pub(crate) may_be_held: bool,
    /// By source or target channel: the HTLCs that its peer has failed.
    pub peer_failures: BTreeMap<u64, PeerFailures>,
}

/// The HTLCs of a run that failed at one peer, after the last one that it forwarded.
#[derive(Clone, Debug, Default)]
pub struct PeerFailures {
    /// Whether the peer has forwarded any HTLC of the run.
    pub has_forwarded: bool,
    /// The number of failures.
    pub htlcs: u32,
    /// The nodes from which a target's peer has refused HTLCs.
    pub previous_nodes: BTreeSet<NodeKey>,
}

/// A payment of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The short channel id of the source channel.
    pub source: u64,
    /// The route, amount, fee and outcome.
    pub payment: PaymentAttempt,
}

/// The reason that a channel moved less than its requested amount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The cause of the shortfall, as a code and a text for the operator.
    pub reason: Reason,
    /// The fee rate of the cheapest route, if the fee limit rules out every route.
    pub required_ppm: Option<u64>,
}

impl From<Reason> for Shortfall {
    fn from(reason: Reason) -> Self {
        Self { reason, required_ppm: None }
    }
}

fn outcome_text(graph: &RoutingGraph, names: &Names, attempt: &PaymentAttempt) -> String {
    let (position, reason) = match &attempt.outcome {
        Outcome::Paid(_) => return "paid".to_owned(),
        Outcome::Refused(refusal) => return format!("failed back: {refusal}"),
        Outcome::Stuck => return "stuck; the next run checks its status".to_owned(),
        Outcome::NotSent(error) => return format!("not sent: {error}"),
        Outcome::Failed { at, why } => (*at, why),
    };

    let name = |node: u32| names.of(&graph.key(node));
    let hop = match attempt.arcs.get(position).and_then(|arc_index| graph.arc(*arc_index)) {
        Some(arc) => format!("from {} to {}", name(arc.from), name(arc.to)),
        None => "at the last hop".to_owned(),
    };
    let finding = Finding::of(position, reason, attempt.arcs.len());
    let is_refusal = matches!(finding, Finding::AmountRefused { .. });

    match reason {
        _ if reason.is_unreadable() => "unreadable failure from an unknown hop".to_owned(),
        FailureReason::Balance if is_refusal => format!("refused {hop}"),
        FailureReason::Balance => format!("insufficient liquidity {hop}"),
        FailureReason::Policy(_) => format!("outdated channel policy {hop}"),
        FailureReason::Offline => format!("channel unavailable {hop}"),
        FailureReason::Ours => "failed back by our node".to_owned(),
        FailureReason::Other(code) => format!("{code} {hop}"),
    }
}

/// Describes a payment attempt with node aliases and short channel ids.
pub fn payment(graph: &RoutingGraph, names: &Names, attempt: &PaymentAttempt) -> Payment {
    let arcs = || attempt.arcs.iter().filter_map(|arc_index| graph.arc(*arc_index));
    let other_nodes = arcs().map(|arc| arc.to).filter(|node| *node != graph.me());
    Payment {
        sat: attempt.sat,
        fee_msat: attempt.fee_msat,
        ppm: rate_ppm(attempt.fee_msat, attempt.sat),
        via: other_nodes.map(|node| names.of(&graph.key(node))).collect(),
        channels: arcs().map(|arc| ChannelId(arc.id).to_string()).collect(),
        outcome: outcome_text(graph, names, attempt),
        at_ms: attempt.at_ms,
    }
}

/// Everything that is known about a run after its last payment.
pub(crate) struct FinishedRun<'a> {
    /// The node as it was before the run.
    pub(crate) snapshot: &'a IndexedSnapshot,
    pub(crate) assignments: &'a [ChannelAssignment],
    pub(crate) state: &'a RunState,
    pub(crate) attempts: &'a [PaymentAttempt],
    pub(crate) ending: RunOutcome,
}

impl FinishedRun<'_> {
    pub(crate) fn result(&self, goal: Goal) -> RunResult {
        let Self { snapshot, state, attempts, ending, .. } = self;
        let moved_sat: u64 = self.settled().map(|attempt| attempt.sat).sum();
        let fee_msat: u64 = self.settled().map(|attempt| attempt.fee_msat).sum();
        let is_complete = moved_sat >= ending.requested_sat;
        let needs_reason = !is_complete && (moved_sat == 0 || !ending.explains_only_failure);

        let reasons = Reasons::new(&snapshot.names, state, attempts, ending);
        let mut rows = Vec::new();
        let mut shortfalls = BTreeMap::new();
        for assignment in self.assignments.iter().filter(|assignment| assignment.role != Role::Idle)
        {
            let mut row = self.row(assignment);
            let is_short =
                needs_reason && assignment.role == Role::To && row.moved_sat < row.wished_sat;
            let shortfall = match reason::unusable(snapshot, assignment) {
                Some(reason) => Some(Shortfall::from(reason)),
                None => is_short.then(|| reasons.of(assignment)),
            };
            if let Some(shortfall) = shortfall {
                row.reason = Some(shortfall.reason.clone());
                shortfalls.insert(assignment.channel.id, shortfall);
            }
            rows.push((assignment.role, row));
        }
        if !is_complete {
            reason::explain_sources(&mut rows, goal, ending);
        }

        let describe = |attempt| payment(&state.graph, &snapshot.names, attempt);
        let report = Report {
            node: snapshot.info.key.to_string(),
            wished_sat: ending.requested_sat,
            moved_sat,
            fee_msat,
            ppm: rate_ppm(fee_msat, moved_sat),
            htlcs: attempts.len(),
            channels: rows.into_iter().map(|(_, row)| row).collect(),
            payments: attempts.iter().map(describe).collect(),
            ..Report::default()
        };
        let with_source = |attempt: &PaymentAttempt| {
            Some(Attempt { source: self.source_id(attempt)?, payment: attempt.clone() })
        };
        RunResult {
            report,
            attempts: attempts.iter().filter_map(with_source).collect(),
            shortfalls,
            was_superseded: ending.was_superseded,
            open_payments: 0,
            may_be_held: ending.may_be_held,
            peer_failures: ending.peer_failures.clone(),
        }
    }

    fn settled(&self) -> impl Iterator<Item = &PaymentAttempt> {
        self.attempts.iter().filter(|attempt| matches!(attempt.outcome, Outcome::Paid(_)))
    }

    fn source_id(&self, attempt: &PaymentAttempt) -> Option<u64> {
        Some(self.state.graph.arc(*attempt.arcs.first()?)?.id)
    }

    /// The target channel that a payment counts for. If it has arrived over a parallel channel that
    /// is no target, that is the last channel of its planned route.
    fn target_id(&self, attempt: &PaymentAttempt) -> Option<u64> {
        let is_target = |id| {
            self.assignments
                .iter()
                .any(|assignment| assignment.role == Role::To && assignment.channel.id == id)
        };
        match attempt.outcome {
            Outcome::Paid(id) if is_target(id) => Some(id),
            _ => Some(self.state.graph.arc(*attempt.arcs.last()?)?.id),
        }
    }

    /// The row of a source or target channel, without a reason.
    fn row(&self, assignment: &ChannelAssignment) -> Row {
        let channel = &assignment.channel;
        let is_source = assignment.role == Role::From;
        let payments = self.settled().filter(|attempt| {
            let id = if is_source { self.source_id(attempt) } else { self.target_id(attempt) };
            id == Some(channel.id)
        });
        Row {
            channel: ChannelId(channel.id).to_string(),
            peer: channel.peer.to_string(),
            name: self.snapshot.names.of(&channel.peer),
            role: if is_source { "pays" } else { "is paid" },
            capacity_sat: channel.capacity_sat,
            local_sat: channel.local_sat,
            wished_sat: assignment.wanted_sat,
            moved_sat: payments.map(|attempt| attempt.sat).sum(),
            reason: None,
        }
    }
}
