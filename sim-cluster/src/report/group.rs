//! The additional report fields of a group's run. In `report.json`, `arms.on` is the group.
//!
//! The released types cannot gain fields, so these mirror their place in the JSON.

use super::build;
use super::data::{ArmReport, Report, SettingsReport};
use super::epoch::ExampleEpoch;
use super::table::{number, percent, ppm, sat};
use crate::group::{CycleRow, RebalancingFigures};
use crate::run::group::{ARM_NAMES, GroupArm};
use crate::run::{RunOutcome, RunPlan};
use crate::scenario::{GroupPlan, Scenario, economy};
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};
use debal_text::wrapped;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt::Display;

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
    #[serde(default)]
    pub(super) scenario: Scenario,
    pub(super) example_epoch: Option<ExampleEpoch>,
    off: MemberFigures,
    alone: MemberFigures,
    together: MemberFigures,
}

/// All members in one arm.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct MemberFigures {
    /// Their channels' shortfall below half their capacity, averaged over the run.
    shortfall_msat: u64,
    /// The share of their channels below a tenth of their capacity, averaged over the run.
    depleted_ratio: Option<f64>,
    /// The reduction of the shortfall by circular payments and cycles, each at its time.
    restored_msat: i64,
    /// Routing fees earned, less all costs of rebalancing.
    net_earnings_msat: i64,
    lost_msat: i64,
    #[serde(flatten)]
    rebalancing: RebalancingFigures,
}

/// A row of the comparison.
pub(super) struct Row {
    pub(super) name: &'static str,
    /// Off, alone and together.
    pub(super) values: [String; 3],
    pub(super) description: &'static str,
}

/// What happened in one arm, and why.
pub(super) struct Explanation {
    pub(super) arm: &'static str,
    pub(super) text: String,
}

/// Builds the report from the arms off, alone and together.
pub(crate) fn of_arms(
    plan: &RunPlan,
    group: GroupPlan,
    arms: [GroupArm; 3],
    settings: SettingsReport,
    wall_s: f64,
) -> (Report, GroupReport) {
    let figures = arms.each_ref().map(|arm| MemberFigures {
        shortfall_msat: arm.shortfall_msat,
        depleted_ratio: Some(build::rounded(arm.depleted_ratio)),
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
    let example_epoch = ExampleEpoch::choose(&together);
    let outcome = RunOutcome { off: off.outcome, on: together.outcome };
    let audit = build::audit(&outcome, Some(("alone", &alone.outcome)));
    let report = Report { audit, ..build::build(plan, &outcome, settings, wall_s) };
    let arms = MoreArms { alone: build::arm(plan, &alone.outcome) };
    let [off, alone, together] = figures;
    let GroupPlan { scenario, members } = group;
    let group = Members { members, scenario, example_epoch, off, alone, together };
    (report, GroupReport { arms, cycles, group })
}

pub(super) fn signed_sat(msat: i64) -> String {
    format!("{}{}", if msat <= -1_000 { "-" } else { "" }, sat(msat.unsigned_abs()))
}

fn together_only(first: impl Display, second: impl Display) -> [String; 3] {
    ["-".to_owned(), "-".to_owned(), format!("{first} / {second}")]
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

    fn each_arm(&self, value: fn(&MemberFigures) -> String) -> [String; 3] {
        [&self.group.off, &self.group.alone, &self.group.together].map(value)
    }

    /// The rows that both the terminal and the page show.
    pub(super) fn main_rows(&self, report: &Report) -> Vec<Row> {
        let rebates = &self.group.together.rebalancing;
        vec![
            Row {
                name: "members' net earnings, sat",
                values: self.each_arm(|arm| signed_sat(arm.net_earnings_msat)),
                description: "routing fees earned less all costs of rebalancing, from the nodes' \
                              balances",
            },
            Row {
                name: "depleted channels",
                values: self.each_arm(|arm| arm.depleted_ratio.map_or("-".to_owned(), percent)),
                description: "members' channels below 10 % local balance, averaged over the run",
            },
            Row {
                name: "customers' fees, ppm",
                values: [&report.arms.off, &self.arms.alone, &report.arms.on].map(ppm),
                description: "routing fees that senders paid per million delivered",
            },
            Row {
                name: "rebalanced, sat",
                values: self.each_arm(|arm| sat(arm.rebalancing.rebalanced_msat)),
                description: "the amounts of all circular payments and cycles, each counted once",
            },
            Row {
                name: "cycles committed / rolled back",
                values: together_only(report.cycles.committed, report.cycles.rolled_back),
                description: "planned by the leader; a cycle that rolls back moves nothing",
            },
            Row {
                name: "rebates paid / unpaid, sat",
                values: together_only(
                    sat(rebates.rebates_paid_msat),
                    sat(rebates.rebates_unpaid_msat),
                ),
                description: "rebates that forwarding members paid to openers, and those still \
                              owed at the end",
            },
            Row {
                name: "lost, msat",
                values: self.each_arm(|arm| arm.lost_msat.to_string()),
                description: "missing from the channels at the end; anything but 0 is a bug",
            },
        ]
    }

    /// The rows that only the page shows.
    pub(super) fn detail_rows(&self, report: &Report) -> Vec<Row> {
        let arms = [&report.arms.off, &self.arms.alone, &report.arms.on];
        vec![
            Row {
                name: "payments delivered",
                values: arms.map(|arm| percent(arm.success_ratio)),
                description: "of all payments; rebalancing cannot change which are feasible",
            },
            Row {
                name: "liquidity restored, sat",
                values: self.each_arm(|arm| signed_sat(arm.restored_msat)),
                description: "reduction by circular payments and cycles of the members' shortfall \
                              below 50 % local balance, summed over the run",
            },
            Row {
                name: "fees that left the group, sat",
                values: self.each_arm(|arm| sat(arm.rebalancing.external_fees_msat)),
                description: "rebalancing fees paid to non-members, and the routing fees of \
                              rebates",
            },
            Row {
                name: "failed rebalancing HTLCs",
                values: self.each_arm(|arm| number(arm.rebalancing.failed_htlcs)),
                description: "circular payments and cycles that were failed back",
            },
            Row {
                name: "GNN-scored / via non-members",
                values: together_only(self.cycles.scored_by_model, self.cycles.through_non_members),
                description: "of the committed cycles with at least two members",
            },
        ]
    }

    /// The scenario in a sentence or two.
    pub(super) fn introduction(&self) -> String {
        match self.group.scenario {
            Scenario::Economy => format!(
                "This is a constructed example, not a forecast for a real node. Three businesses \
                 pay each other in a circle, through six members at {} ppm or a hub at {} ppm.",
                economy::MEMBER_PPM,
                number(economy::HUB_PPM),
            ),
            Scenario::Mainnet => {
                "This is one run with an assumed workload. Differences of a tenth \
                                  or more between the arms occur by chance."
                    .to_owned()
            }
        }
    }

    /// Why each arm gains or does not. Only the economy is simple enough to say.
    pub(super) fn explanations(&self, report: &Report) -> Vec<Explanation> {
        if self.group.scenario != Scenario::Economy {
            return Vec::new();
        }
        let off = "Payments drain the members' channels, and then go through the hub.".to_owned();
        let sent = match self.group.alone.rebalancing.circular_payments {
            0 => "so the members sent none".to_owned(),
            count => format!("but the inbound capacity has a value too, and they sent {count}"),
        };
        let alone = format!(
            "A circular payment costs {} ppm and would earn {} ppm, {sent}.",
            economy::LONE_COST_PPM,
            economy::MEMBER_PPM,
        );
        let effect = match report.cycles.committed {
            0 => "No cycle committed in this run",
            _ => "They keep forwarding payments that would go through the hub",
        };
        let together = format!(
            "A shared cycle costs {} ppm and serves three members. {effect}.",
            economy::SHARED_COST_PPM,
        );
        let explained = ARM_NAMES.into_iter().zip([off, alone, together]);
        explained.map(|(arm, text)| Explanation { arm, text }).collect()
    }

    /// The table at the end of a run, at most 80 columns wide.
    pub(super) fn table(&self, report: &Report) -> String {
        let mut table = Table::new();
        table.load_style(ASCII_MARKDOWN);
        table.set_header([""].into_iter().chain(ARM_NAMES));
        for row in self.main_rows(report) {
            table.add_row([row.name.to_owned()].into_iter().chain(row.values));
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        let mut prose = wrapped(&self.introduction(), 0);
        for Explanation { arm, text } in self.explanations(report) {
            prose += &wrapped(&format!("{arm:<10}{text}"), 10);
        }
        format!(
            "{table}\n\n{prose}\n\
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
