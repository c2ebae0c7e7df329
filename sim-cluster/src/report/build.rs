//! Computes the report's counts, ratios and quantiles from the measurements of a run. The module
//! `data` explains each figure.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`on`, also called `together`).

use super::data::{
    ArmReport, Arms, AuditReport, ChannelDetail, CycleReport, Detail, ElectionReport, GainReport,
    GossipReport, LightningReport, NodeDetail, Report, SettingsReport, TopologyReport,
};
use super::group::{Members, SharedCycles};
use super::ideal;
use crate::measure::{drained, quantile};
use crate::run::{ArmOutcome, CycleOutcome, CycleSeen, Observations, RunOutcome, RunPlan};
use std::collections::BTreeMap;

/// The number of intervals into which a curve divides the run.
const POINTS: u64 = 60;
/// Each point of the success curve averages over a window, whose length is the run's duration
/// divided by this.
const WINDOW_DIVISOR: u64 = 5;
/// The most failed checks that a report describes.
const MAX_FINDINGS: usize = 100;

pub(super) fn build(
    plan: &RunPlan,
    outcome: &RunOutcome,
    settings: SettingsReport,
    group: Members,
    wall_s: f64,
) -> Report {
    let seen = &outcome.on.observations;
    let elections = elections(seen);
    let epochs = elections.certified.saturating_add(elections.skipped);
    let arms = Arms {
        off: arm(plan, &outcome.off),
        alone: arm(plan, &outcome.alone),
        on: arm(plan, &outcome.on),
    };
    Report {
        topology: TopologyReport {
            source: plan.graph.source.clone(),
            nodes: count(plan.graph.nodes.len()),
            channels: count(plan.graph.channels.len()),
            capacity_msat: plan
                .graph
                .channels
                .iter()
                .fold(0, |sum, channel| sum.saturating_add(channel.capacity_msat())),
        },
        seed: plan.seed,
        epochs,
        epoch_ms: plan.epoch_ms,
        leaders: leaders(seen),
        elections,
        gossip: gossip(&outcome.on, epochs),
        cycles: cycles(seen),
        gain: Some(gain(plan, outcome, &arms)),
        arms,
        audit: audit(outcome),
        memory_mib_per_agent: mean_mib(&outcome.on.rss_bytes),
        wall_s: rounded(wall_s),
        lightning: lightning(outcome),
        settings,
        group,
        detail: detail(plan, outcome),
        provenance: None,
    }
}

/// Compares the success of the payments without rebalancing to that with it, and to that of ideal
/// senders that know every balance.
fn gain(plan: &RunPlan, outcome: &RunOutcome, Arms { off, on, .. }: &Arms) -> GainReport {
    let ideal =
        ideal::delivered(&plan.graph, &plan.first_msat, &plan.payments, ideal::RESERVE_PERCENT);
    let ideal_ratio = ratio(count(ideal), count(plan.payments.len()));
    GainReport {
        ideal_ratio,
        knowing_points: rounded((ideal_ratio - off.success_ratio) * 100.0),
        rebalancing_points: rounded((on.success_ratio - off.success_ratio) * 100.0),
        drained_off: count(drained(&plan.graph, &outcome.off.final_msat)),
        drained_on: count(drained(&plan.graph, &outcome.on.final_msat)),
    }
}

/// Rounds to six decimals, so that a report reads back exactly as it was written.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}

fn ratio(part: u64, whole: u64) -> f64 {
    rounded(crate::measure::ratio(part, whole))
}

fn count(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

fn leaders(seen: &Observations) -> BTreeMap<String, u64> {
    let mut leaders = BTreeMap::new();
    for leader in seen.epochs.values().filter_map(|epoch| epoch.leader()) {
        *leaders.entry(leader.to_owned()).or_default() += 1;
    }
    leaders
}

fn elections(seen: &Observations) -> ElectionReport {
    let times: Vec<u64> =
        seen.epochs.values().flat_map(|epoch| epoch.elapsed_ms.iter().copied()).collect();
    let certified = seen.epochs.values().filter(|epoch| epoch.leader().is_some()).count();
    let split = seen.epochs.values().filter(|epoch| epoch.leaders.len() > 1).count();
    ElectionReport {
        certified: count(certified),
        skipped: count(seen.epochs.len().saturating_sub(certified)),
        p50_ms: quantile(&times, 0.5),
        p99_ms: quantile(&times, 0.99),
        split: count(split),
    }
}

fn gossip(arm: &ArmOutcome, epochs: u64) -> GossipReport {
    let node_epochs = arm.counters.len() as f64 * epochs as f64;
    let per_node_and_epoch = |name: &str| {
        (node_epochs > 0.0).then(|| {
            let total = counter_values(arm, name).iter().fold(0.0, |sum, each| sum + each);
            rounded(total / node_epochs)
        })
    };
    GossipReport { bytes_per_node_per_epoch: per_node_and_epoch("gossip_bytes_out") }
}

fn counter_values(arm: &ArmOutcome, name: &str) -> Vec<f64> {
    arm.counters.iter().filter_map(|counters| counters.get(name).copied()).collect()
}

/// The figures of the Lightning nodes in the arms `off` and `on`, if both have run.
fn lightning(outcome: &RunOutcome) -> Option<LightningReport> {
    let off = outcome.off.lightning.as_ref()?;
    let on = outcome.on.lightning.as_ref()?;
    let rss_bytes = [off.rss_bytes.as_slice(), on.rss_bytes.as_slice()].concat();
    Some(LightningReport {
        opened_s: rounded(f64::midpoint(off.opened_s, on.opened_s)),
        fees_msat: off.fees_msat.saturating_add(on.fees_msat),
        chain_fees_sat: off.chain_fees_sat.saturating_add(on.chain_fees_sat),
        forced_closes: off.forced_closes.saturating_add(on.forced_closes),
        memory_mib_per_node: (!rss_bytes.is_empty()).then(|| mean_mib(&rss_bytes)),
    })
}

/// Counts each reason. A missing one counts as `unnamed`.
fn by_reason<'a>(reasons: impl Iterator<Item = &'a Option<String>>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for reason in reasons {
        *counts.entry(reason.clone().unwrap_or_else(|| "unnamed".to_owned())).or_default() += 1;
    }
    counts
}

fn cycles(seen: &Observations) -> CycleReport {
    let committed: Vec<&CycleSeen> = seen.cycles_with(CycleOutcome::Committed).collect();
    let times: Vec<u64> = committed.iter().filter_map(|cycle| cycle.duration_ms).collect();
    let refused: Vec<&CycleSeen> = seen.cycles_with(CycleOutcome::Refused).collect();
    CycleReport {
        planned: seen.planned.values().fold(0, |sum, cycles| sum.saturating_add(*cycles)),
        committed: count(committed.len()),
        rolled_back: count(seen.cycles_with(CycleOutcome::RolledBack).count()),
        refused: count(refused.len()),
        refusals: by_reason(refused.iter().map(|cycle| &cycle.reason)),
        commit_p50_ms: quantile(&times, 0.5),
        commit_p99_ms: quantile(&times, 0.99),
        moved_msat: committed.iter().fold(0, |sum, cycle| sum.saturating_add(cycle.amount_msat)),
        of_members: SharedCycles::default(),
    }
}

pub(super) fn arm(plan: &RunPlan, outcome: &ArmOutcome) -> ArmReport {
    let succeeded = outcome.payments.iter().filter(|result| result.succeeded);
    let payments = count(outcome.payments.len());
    let delivered = count(succeeded.clone().count());
    let at_once = count(succeeded.clone().filter(|result| result.failed_attempts == 0).count());
    let failed = outcome.payments.iter().filter(|result| !result.succeeded);
    let failures = by_reason(failed.map(|result| &result.reason));
    let add = |sum: u64, amount: u64| sum.saturating_add(amount);
    let chances_ppm = outcome.payments.iter().map(|result| result.chance_ppm).fold(0, add);

    ArmReport {
        payments,
        succeeded: delivered,
        success_ratio: ratio(delivered, payments),
        at_once_ratio: ratio(at_once, payments),
        failed_attempts: outcome.payments.iter().map(|result| result.failed_attempts).fold(0, add),
        expected_ratio: ratio(chances_ppm, payments.saturating_mul(1_000_000)),
        volume_msat: succeeded.clone().map(|result| result.payment.amount_msat).fold(0, add),
        imbalance_before: outcome.samples.first().map_or(0.0, |sample| rounded(sample.imbalance)),
        imbalance_after: outcome.samples.last().map_or(0.0, |sample| rounded(sample.imbalance)),
        demand_msat: outcome.payments.iter().map(|result| result.payment.amount_msat).fold(0, add),
        fees_msat: succeeded.map(|result| result.fee_msat).fold(0, add),
        failures,
        success_over_time: success_over_time(plan.duration_ms, outcome),
        imbalance_over_time: outcome
            .samples
            .iter()
            .map(|sample| (seconds(sample.at_ms), rounded(sample.imbalance)))
            .collect(),
    }
}

/// The share delivered in a window around each point. Points without payments are left out.
fn success_over_time(duration_ms: u64, outcome: &ArmOutcome) -> Vec<(f64, f64)> {
    let half_window_ms = (duration_ms / WINDOW_DIVISOR / 2).max(1);
    let point = |number: u64| {
        let middle_ms = duration_ms.saturating_mul(number) / POINTS;
        let results = outcome.payments.iter();
        let inside =
            results.filter(|result| result.payment.at_ms.abs_diff(middle_ms) <= half_window_ms);
        let sent = count(inside.clone().count());
        let delivered = count(inside.filter(|result| result.succeeded).count());
        (sent > 0).then(|| (seconds(middle_ms), ratio(delivered, sent)))
    };
    (0..=POINTS).filter_map(point).collect()
}

/// For each point of the curve, its time in seconds and the failed HTLCs of the payments that had
/// been sent by then.
pub(super) fn failed_htlcs_over_time(duration_ms: u64, outcome: &ArmOutcome) -> Vec<(f64, u64)> {
    let point = |number: u64| {
        let at_ms = duration_ms.saturating_mul(number) / POINTS;
        let sent = outcome.payments.iter().filter(|result| result.payment.at_ms <= at_ms);
        (seconds(at_ms), sent.map(|result| result.failed_attempts).sum())
    };
    (0..=POINTS).map(point).collect()
}

fn seconds(ms: u64) -> f64 {
    ratio(ms, 1_000)
}

pub(super) fn audit(outcome: &RunOutcome) -> AuditReport {
    let arms =
        [("off", &outcome.off.audit), ("on", &outcome.on.audit), ("alone", &outcome.alone.audit)];
    let sum = |get: fn(&crate::run::ClusterAudit) -> u64| {
        arms.iter().fold(0u64, |sum, (_, audit)| sum.saturating_add(get(audit)))
    };
    let findings = arms.iter().flat_map(|(arm, audit)| {
        audit.violations.iter().map(move |text| format!("rebalancing {arm}: {text}"))
    });

    AuditReport {
        lost_msat: sum(|audit| audit.lost_msat.unsigned_abs()),
        open_locks: sum(|audit| audit.open_locks),
        invariants_checked: sum(|audit| audit.invariants_checked),
        violations: sum(|audit| count(audit.violations.len())),
        findings: findings.take(MAX_FINDINGS).collect(),
    }
}

fn mean_mib(bytes: &[u64]) -> f64 {
    let sum: f64 = bytes.iter().map(|bytes| *bytes as f64 / f64::from(1 << 20)).sum();
    if bytes.is_empty() { 0.0 } else { rounded(sum / bytes.len() as f64) }
}

fn detail(plan: &RunPlan, outcome: &RunOutcome) -> Detail {
    let nodes = plan.graph.nodes.iter().zip(plan.graph.node_capacities_sat()).enumerate();
    let node =
        |(index, (node, capacity_sat)): (usize, (&debal_plan::topology::Node, u64))| NodeDetail {
            alias: node.alias.clone(),
            pubkey: node.pubkey.clone(),
            node: outcome.on.nodes.get(index).cloned().unwrap_or_default(),
            capacity_sat,
        };
    let balance = |list: &[u64], index: usize| list.get(index).copied().unwrap_or(0);
    let channel = |(index, channel): (usize, &debal_plan::topology::Channel)| ChannelDetail {
        channel: channel.id.to_string(),
        ends: channel.ends,
        capacity_msat: channel.capacity_msat(),
        before_msat: balance(&plan.first_msat, index),
        after_off_msat: balance(&outcome.off.final_msat, index),
        after_alone_msat: outcome.alone.final_msat.get(index).copied(),
        after_on_msat: balance(&outcome.on.final_msat, index),
    };
    let channels = plan.graph.channels.iter().enumerate().map(channel).collect();
    Detail { nodes: nodes.map(node).collect(), channels }
}
