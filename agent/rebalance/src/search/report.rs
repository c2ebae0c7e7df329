//! The report of a run: the amount moved in each channel, and the reason for any shortfall.
//!
//! Every shortfall must have a reason, and every reason must name a value to change.

mod balances;
mod reason;

pub(crate) use balances::{FinalBalance, FinalReport, SplicingChannel};
pub(crate) use reason::{Cause, RunOutcome, StopReason};

use crate::engine::Outcome;
use crate::engine::failures::Finding;
use crate::engine::node::FailureReason;
use crate::search::names::Names;
use crate::search::options::Options;
use crate::search::request::Goal;
use crate::search::session::{PaymentAttempt, RunState};
use crate::search::targets::{ChannelAssignment, IndexedSnapshot, NamedRequest, Role};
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
    /// Whether other payments have left a source or target channel no room.
    pub was_superseded: bool,
    /// The payments that the run leaves open, also those of earlier runs.
    pub(crate) open_payments: usize,
    /// Whether the node did not confirm the cancellation of one of them.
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

/// The fee in ppm of the amount, rounded down.
#[must_use]
pub fn ppm(fee_msat: u64, sat: u64) -> u64 {
    let part = u128::from(fee_msat) * 1_000 / u128::from(sat.max(1));
    u64::try_from(part).unwrap_or(u64::MAX)
}

/// A description of a payment's outcome.
fn outcome(
    map: &crate::search::graph::RoutingGraph,
    names: &Names,
    one: &PaymentAttempt,
) -> String {
    match &one.outcome {
        Outcome::Paid(_) => "paid".to_owned(),
        Outcome::Failed { at, why } => {
            let name = |node: u32| names.of(&map.key(node));
            let place = one.ways.get(*at).and_then(|way| map.arc(*way)).map_or_else(
                || "at the last hop".to_owned(),
                |arc| format!("from {} to {}", name(arc.from), name(arc.to)),
            );
            let is_refusal =
                matches!(Finding::of(*at, why, one.ways.len()), Finding::AmountRefused { .. });
            match why {
                _ if why.is_unreadable() => "unreadable failure from an unknown hop".to_owned(),
                FailureReason::Balance if is_refusal => format!("refused {place}"),
                FailureReason::Balance => format!("insufficient liquidity {place}"),
                FailureReason::Policy(_) => format!("outdated channel policy {place}"),
                FailureReason::Away => format!("channel unavailable {place}"),
                FailureReason::Ours => "failed back by our node".to_owned(),
                FailureReason::Other(code) => format!("{code} {place}"),
            }
        }
        Outcome::Refused(refusal) => format!("failed back: {refusal}"),
        Outcome::Hangs => "stuck; the next run checks its status".to_owned(),
        Outcome::NotSent(why) => format!("not sent: {why}"),
    }
}

/// Describes a payment attempt with node aliases and short channel ids.
#[must_use]
pub fn payment(
    map: &crate::search::graph::RoutingGraph,
    names: &Names,
    one: &PaymentAttempt,
) -> Payment {
    let arcs = || one.ways.iter().filter_map(|way| map.arc(*way));
    let name = |node: u32| names.of(&map.key(node));
    Payment {
        sat: one.sat,
        fee_msat: one.fee_msat,
        ppm: ppm(one.fee_msat, one.sat),
        via: arcs().filter(|arc| arc.to != map.me()).map(|arc| name(arc.to)).collect(),
        channels: arcs().map(|arc| ChannelId(arc.id).to_string()).collect(),
        outcome: outcome(map, names, one),
        at_ms: one.at_ms,
    }
}

/// Builds the report of a run. `broke` is true if a fee budget was exhausted.
#[must_use]
pub fn report(
    (read, ask): (&IndexedSnapshot, &NamedRequest),
    places: &[ChannelAssignment],
    now: &RunState,
    tries: &[PaymentAttempt],
    broke: bool,
) -> Report {
    let requested_sat = ask.goal().requested_sat(places, &Options::default());
    let avoided = read.barred(&ask.avoid).unwrap_or_default();
    let ending = RunOutcome { requested_sat, broke, avoided, ..RunOutcome::default() };
    describe((read, ask.goal()), places, (now, tries), &ending).report
}

fn is_target(places: &[ChannelAssignment], id: u64) -> bool {
    places.iter().any(|place| place.role == Role::To && place.channel.id == id)
}

pub(crate) fn describe(
    (read, goal): (&IndexedSnapshot, Goal),
    places: &[ChannelAssignment],
    (now, tries): (&RunState, &[PaymentAttempt]),
    ending: &RunOutcome,
) -> RunResult {
    let paid = || tries.iter().filter(|one| matches!(one.outcome, Outcome::Paid(_)));
    let moved_sat: u64 = paid().map(|one| one.sat).sum();
    let fee_msat: u64 = paid().map(|one| one.fee_msat).sum();
    let arc_id = |way: Option<&u32>| way.and_then(|way| now.map.arc(*way)).map(|arc| arc.id);
    let complete = moved_sat >= ending.requested_sat;
    let reasons = Reasons::new(&read.names, (now, tries), ending);
    let mut shortfalls = BTreeMap::new();

    // A payment that arrived on a substitute counts for the target of its route.
    let target_of = |one: &PaymentAttempt| match one.outcome {
        Outcome::Paid(id) if is_target(places, id) => Some(id),
        _ => arc_id(one.ways.last()),
    };
    let mut row = |place: &ChannelAssignment| {
        let id = place.channel.id;
        let moved = paid().filter(|one| match place.role {
            Role::From => arc_id(one.ways.first()) == Some(id),
            _ => target_of(one) == Some(id),
        });
        let moved_sat = moved.map(|one| one.sat).sum();
        let short = !complete && place.role == Role::To && moved_sat < place.wish_sat;
        let absence = reason::unusable(read, place).map(Shortfall::from);
        let shortfall = absence.or_else(|| short.then(|| reasons.of(place)));
        let reason = shortfall.map(|found| shortfalls.entry(id).or_insert(found).reason.clone());
        Row {
            channel: ChannelId(id).to_string(),
            peer: place.channel.peer.to_string(),
            name: read.names.of(&place.channel.peer),
            role: if place.role == Role::From { "pays" } else { "is paid" },
            capacity_sat: place.channel.capacity_sat,
            local_sat: place.channel.local_sat,
            wished_sat: place.wish_sat,
            moved_sat,
            reason,
        }
    };

    let active = places.iter().filter(|place| place.role != Role::Idle);
    let mut rows: Vec<(Role, Row)> = active.map(|place| (place.role, row(place))).collect();
    if !complete {
        reason::explain_sources(&mut rows, goal, ending);
    }
    let report = Report {
        node: read.info.key.to_string(),
        wished_sat: ending.requested_sat,
        moved_sat,
        fee_msat,
        ppm: ppm(fee_msat, moved_sat),
        htlcs: tries.len(),
        channels: rows.into_iter().map(|(_, row)| row).collect(),
        payments: tries.iter().map(|one| payment(&now.map, &read.names, one)).collect(),
        ..Report::default()
    };
    let attempt = |one: &PaymentAttempt| {
        Some(Attempt { source: arc_id(one.ways.first())?, payment: one.clone() })
    };
    RunResult {
        report,
        attempts: tries.iter().filter_map(attempt).collect(),
        shortfalls,
        was_superseded: ending.was_superseded,
        open_payments: 0,
        may_be_held: ending.may_be_held,
        peer_failures: ending.peer_failures.clone(),
    }
}
