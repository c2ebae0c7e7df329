//! The additional report fields of a group's run. In `report.json`, `arms.on` is the group.
//!
//! The released types cannot gain fields, so these mirror their place in the JSON.

use super::build;
use super::data::{ArmReport, Report, SettingsReport};
use super::table::{number, percent, sat};
use crate::group::{CycleRow, RebalancingFigures};
use crate::run::group::{ARM_NAMES, GroupArm};
use crate::run::{RunOutcome, RunPlan};
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupReport {
    pub(super) arms: MoreArms,
    cycles: MoreCycles,
    pub(super) group: Members,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct MoreArms {
    /// Each member rebalances by itself.
    pub(super) alone: ArmReport,
}

/// Counts of committed cycles with at least two members.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct MoreCycles {
    shared: u64,
    through_non_members: u64,
    scored_by_model: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Members {
    /// Their node numbers, the founder first.
    pub(super) members: Vec<usize>,
    off: MemberFigures,
    alone: MemberFigures,
    together: MemberFigures,
}

/// All members in one arm.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct MemberFigures {
    /// Their channels' shortfall below half their capacity, averaged over the run.
    shortfall_msat: u64,
    /// The reduction of that shortfall by circular payments and cycles, each at its time.
    restored_msat: i64,
    /// Routing fees earned, less all costs of rebalancing.
    net_earnings_msat: i64,
    lost_msat: i64,
    #[serde(flatten)]
    rebalancing: RebalancingFigures,
}

/// A row of the comparison: its name, its value in each arm, and its description.
pub(super) type Row = (&'static str, [String; 3], &'static str);

/// Builds the report from the arms off, alone and together.
pub(crate) fn of_arms(
    plan: &RunPlan,
    members: Vec<usize>,
    arms: [GroupArm; 3],
    settings: SettingsReport,
    wall_s: f64,
) -> (Report, GroupReport) {
    let figures = arms.each_ref().map(|arm| MemberFigures {
        shortfall_msat: arm.shortfall_msat,
        restored_msat: arm.restored_msat,
        net_earnings_msat: arm.net_earnings_msat,
        lost_msat: arm.outcome.audit.lost_msat,
        rebalancing: arm.rebalancing.clone(),
    });
    let [off, alone, together] = arms;
    let count = |counts: fn(&CycleRow) -> bool| {
        let shared = together.cycles.iter().filter(|it| it.is_committed() && it.members >= 2);
        shared.filter(|cycle| counts(cycle)).count() as u64
    };
    let cycles = MoreCycles {
        shared: count(|_| true),
        through_non_members: count(|cycle| cycle.through_non_members),
        scored_by_model: count(|cycle| cycle.scorer == "model"),
    };
    let outcome = RunOutcome { off: off.outcome, on: together.outcome };
    let audit = build::audit(&outcome, Some(("alone", &alone.outcome)));
    let report = Report { audit, ..build::build(plan, &outcome, settings, wall_s) };
    let arms = MoreArms { alone: build::arm(plan, &alone.outcome) };
    let [off, alone, together] = figures;
    (report, GroupReport { arms, cycles, group: Members { members, off, alone, together } })
}

fn signed_sat(msat: i64) -> String {
    format!("{}{}", if msat <= -1_000 { "-" } else { "" }, sat(msat.unsigned_abs()))
}

impl GroupReport {
    /// The whole of `report.json`.
    pub(super) fn merged(&self, report: &Report) -> serde_json::Result<Value> {
        let (mut whole, more) = (serde_json::to_value(report)?, serde_json::to_value(self)?);
        for (section, fields) in more.as_object().into_iter().flatten() {
            for (name, value) in fields.as_object().into_iter().flatten() {
                whole[section][name] = value.clone();
            }
        }
        Ok(whole)
    }

    pub(super) fn rows(&self, report: &Report) -> Vec<Row> {
        let Members { off, alone, together, .. } = &self.group;
        let each = |get: fn(&MemberFigures) -> String| [off, alone, together].map(get);
        let group_only = |text: String| ["-".to_owned(), "-".to_owned(), text];
        let pair = |first: u64, second: u64| group_only(format!("{first} / {second}"));
        let arms = [&report.arms.off, &self.arms.alone, &report.arms.on];
        vec![
            (
                "liquidity restored, sat",
                each(|it| signed_sat(it.restored_msat)),
                "reduction by circular payments and cycles of the members' shortfall below 50 % \
                 local balance, summed over the run",
            ),
            (
                "rebalanced, sat",
                each(|it| sat(it.rebalancing.rebalanced_msat)),
                "the amounts of all circular payments and cycles, each counted once",
            ),
            (
                "fees that left the group, sat",
                each(|it| sat(it.rebalancing.external_fees_msat)),
                "rebalancing fees paid to non-members, and the routing fees of rebates",
            ),
            (
                "failed rebalancing HTLCs",
                each(|it| number(it.rebalancing.failed_htlcs)),
                "circular payments and cycles that were failed back",
            ),
            (
                "members' net earnings, sat",
                each(|it| signed_sat(it.net_earnings_msat)),
                "routing fees earned less all costs of rebalancing, from the nodes' balances",
            ),
            (
                "payments delivered",
                arms.map(|arm| percent(arm.success_ratio)),
                "of all payments; rebalancing cannot change which are feasible",
            ),
            (
                "cycles committed / rolled back",
                pair(report.cycles.committed, report.cycles.rolled_back),
                "planned by the leader; a cycle that rolls back moves nothing",
            ),
            (
                "GNN-scored / via non-members",
                pair(self.cycles.scored_by_model, self.cycles.through_non_members),
                "of the committed cycles with at least two members",
            ),
            (
                "rebates paid / unpaid, sat",
                group_only({
                    let it = &together.rebalancing;
                    format!("{} / {}", sat(it.rebates_paid_msat), sat(it.rebates_unpaid_msat))
                }),
                "rebates that forwarding members paid to openers, and those still owed at the end",
            ),
            (
                "lost, msat",
                each(|it| it.lost_msat.to_string()),
                "missing from the channels at the end; anything but 0 is a bug",
            ),
        ]
    }

    /// The table at the end of a run, at most 80 columns wide.
    pub(super) fn table(&self, report: &Report) -> String {
        let mut table = Table::new();
        table.load_style(ASCII_MARKDOWN);
        table.set_header([""].into_iter().chain(ARM_NAMES));
        for (name, values, _) in self.rows(report) {
            table.add_row([name.to_owned()].into_iter().chain(values));
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        format!(
            "{table}\n\n\
             {members} members among {nodes} nodes, {payments} payments per arm, {epochs} epochs, \
             {wall_s:.0} s in total\n\
             {checks} checks, {violations} failed",
            members = self.group.members.len(),
            nodes = report.topology.nodes,
            payments = number(report.arms.on.payments),
            epochs = report.epochs,
            wall_s = report.wall_s,
            checks = number(report.audit.invariants_checked),
            violations = report.audit.violations,
        )
    }
}
