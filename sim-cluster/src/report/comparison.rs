//! Builds the table that compares the arms of a run, and the sentences that explain it, for both
//! the terminal and the HTML page.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`together`).

use super::contributions::Contribution;
use super::data::{ArmReport, Report};
use super::group::MemberFigures;
use super::table::{dash, failed_htlcs, gini, number, percent, ppm, sat};
use crate::group::Goal;
use crate::nodes::Senders;
use crate::run::experiment::Arm;
use crate::run::imbalance::Imbalance;
use crate::scenario::{Scenario, economy, network, routers};
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};
use debal_text::wrapped;
use std::collections::BTreeMap;
use std::fmt::Display;

pub(super) struct Row {
    pub(super) name: &'static str,
    /// One for each arm that finished.
    pub(super) values: Vec<String>,
    pub(super) description: &'static str,
}

/// An arm's result, and the reason for it.
pub(super) struct Explanation {
    pub(super) arm: &'static str,
    pub(super) text: String,
}

pub(super) fn signed_sat(msat: i64) -> String {
    format!("{}{}", if msat <= -1_000 { "-" } else { "" }, sat(msat.unsigned_abs()))
}

impl Report {
    fn each_arm(&self, value: impl Fn(&MemberFigures) -> String) -> Vec<String> {
        Arm::ALL.into_iter().filter_map(|arm| self.figures(arm)).map(value).collect()
    }

    /// The values of a row that applies only to a group: the text `first / second` for the arm
    /// `together`, and a dash for the other arms.
    fn together_only(&self, first: impl Display, second: impl Display) -> Vec<String> {
        let value =
            |arm| if arm == Arm::Together { format!("{first} / {second}") } else { "-".to_owned() };
        self.finished_arms().map(value).collect()
    }

    /// The figures of the customers' payments in each arm that finished.
    pub(super) fn customers(&self) -> impl Iterator<Item = &ArmReport> {
        self.finished_arms().map(|arm| match arm {
            Arm::Off => &self.arms.off,
            Arm::Alone => &self.arms.alone,
            Arm::Together => &self.arms.on,
        })
    }

    pub(super) fn payments_per_arm(&self) -> u64 {
        self.customers().next().map_or(0, |arm| arm.payments)
    }

    /// Returns caveats that the reader needs to interpret the figures, such as an incomplete run or
    /// an overloaded machine.
    pub(super) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if let Some(cause) = self.failure().and_then(|failure| failure.lines().next()) {
            remarks.push(format!("This report is incomplete: {}.", cause.trim_end_matches(':')));
        }
        if let Some(slowdown @ 2..) =
            self.settings.experiment.as_ref().map(|settings| settings.slowdown)
        {
            remarks.push(format!(
                "Payments and epochs ran {slowdown} times slower than normal, in every arm."
            ));
        }
        for arm in Arm::ALL {
            if self.figures(arm).is_some_and(|figures| figures.was_overloaded) {
                remarks.push(format!(
                    "The machine could not keep up in the arm {}, which distorts its results; \
                     raise --slowdown.",
                    arm.name()
                ));
            }
        }

        let mut reasons = BTreeMap::<&str, usize>::new();
        let epochs = &self.group.timeline.epochs;
        for reason in epochs.iter().filter_map(|epoch| epoch.empty_reason.as_ref()) {
            *reasons.entry(reason).or_default() += 1;
        }
        if self.has(Arm::Together)
            && self.cycles.planned == 0
            && let Some((reason, _)) = reasons.into_iter().max_by_key(|(_, epochs)| *epochs)
        {
            remarks.push(format!("The leaders planned no cycle. Most often, {reason}."));
        }

        let final_imbalance_off =
            self.figures(Arm::Off).and_then(|arm| arm.imbalance_over_time.last());
        if final_imbalance_off.is_some_and(Imbalance::is_mostly_irreducible) {
            remarks.push(
                "Even without rebalancing, cycles could remove under a tenth of the final \
                 imbalance. The rest lies in the nodes' totals, and takes swaps or channels."
                    .to_owned(),
            );
        }
        remarks
    }

    /// Returns sentences that explain the goal and the kind of senders, because the result depends
    /// most on these two settings.
    pub(super) fn conditions(&self) -> Vec<&'static str> {
        let Some(settings) = &self.settings.experiment else { return Vec::new() };
        let mut conditions = Vec::new();
        if settings.agents.goal == Goal::Balance {
            conditions.push(
                "The goal is balance: the members trust each other, and lend free of charge. A \
                 real agent's default is earnings (--goal earnings).",
            );
        }
        conditions.push(match settings.senders {
            Senders::Fixed => {
                "Each payment had one attempt on one fixed route. Senders that retry and split \
                 gain little from rebalancing (--senders retrying)."
            }
            Senders::Retrying => {
                "These senders retry and split, so rebalancing saves attempts, and rarely \
                 payments. For one attempt on one route, see --senders fixed."
            }
            Senders::Fresh => {
                "Each payment came from a new customer, whose router retried and split. Customers \
                 that remember their failures have fewer (--senders retrying)."
            }
        });
        conditions
    }

    /// The rows that both the terminal and the page show.
    pub(super) fn main_rows(&self) -> Vec<Row> {
        let mut rows = self.payment_rows();
        rows.extend(self.network_rows());
        rows.extend(self.member_rows());
        rows
    }

    /// The rows on the customers' payments. A payment without a route sends no HTLC, so the failed
    /// payments are shown beside the failed HTLCs.
    fn payment_rows(&self) -> Vec<Row> {
        let each = |value: fn(&ArmReport) -> String| self.customers().map(value).collect();
        let mut rows = vec![
            Row {
                name: "failed HTLCs",
                values: each(|arm| number(arm.failed_attempts)),
                description: "the customers' routes and parts that failed at a hop",
            },
            Row {
                name: "failed HTLCs for each payment",
                values: each(failed_htlcs),
                description: "the same, over all payments",
            },
            Row {
                name: "first attempts that fail",
                values: each(|arm| percent(1.0 - arm.at_once_ratio)),
                description: "of all payments, those with a failed HTLC or without a route",
            },
            Row {
                name: "payments that fail",
                values: each(|arm| percent(1.0 - arm.success_ratio)),
                description: "of all payments, those that were never delivered",
            },
        ];

        rows.extend(self.gain.as_ref().map(|gain| Row {
            name: "payments no flow could carry",
            values: self.each_arm(|_| percent(1.0 - gain.ideal_ratio)),
            description: "those that would fail even if senders knew every balance, and split \
                          without limit; no cycle changes that",
        }));
        rows
    }

    fn network_rows(&self) -> Vec<Row> {
        let imbalance = |ratio: fn(&[Imbalance]) -> Option<f64>| {
            self.each_arm(|arm| ratio(&arm.imbalance_over_time).map_or("-".to_owned(), percent))
        };
        let mut rows = vec![
            Row {
                name: "imbalance before",
                values: imbalance(|samples| samples.first().map(Imbalance::ratio)),
                description: "of the members' channels, by capacity: 0 % if all are at half, and \
                              100 % if all are one-sided",
            },
            Row {
                name: "imbalance under traffic",
                values: self
                    .each_arm(|arm| arm.mean_imbalance_ratio.map_or("-".to_owned(), percent)),
                description: "the same, averaged while payments ran",
            },
            Row {
                name: "imbalance after",
                values: imbalance(|samples| samples.last().map(Imbalance::ratio)),
                description: "the same once the payments had ended and everything had settled",
            },
            Row {
                name: "imbalance no cycle can remove",
                values: imbalance(|samples| samples.last().map(Imbalance::irreducible_ratio)),
                description: "what the best cycles would leave of that, even without fees, \
                              because none changes a node's total",
            },
        ];

        let between_members = |figure: fn(&[Imbalance]) -> Option<f64>| {
            let ratio = |arm| figure(self.figures(arm)?.between_members()?);
            self.finished_arms().map(|arm| ratio(arm).map(percent)).collect::<Option<Vec<_>>>()
        };
        let before = between_members(|samples| samples.first().map(Imbalance::ratio));
        rows.extend(before.map(|values| Row {
            name: "between members, before",
            values,
            description: "the imbalance of only the channels between two members",
        }));
        let after = between_members(|samples| samples.last().map(Imbalance::ratio));
        rows.extend(after.map(|values| Row {
            name: "between members, after",
            values,
            description: "the same once everything had settled",
        }));
        let irreducible =
            between_members(|samples| samples.last().map(Imbalance::irreducible_ratio));
        rows.extend(irreducible.map(|values| Row {
            name: "between members, at best",
            values,
            description: "what no cycle can remove of that: the thin line of the chart",
        }));
        rows
    }

    fn member_rows(&self) -> Vec<Row> {
        let rebates =
            self.figures(Arm::Together).map(|arm| arm.rebalancing.clone()).unwrap_or_default();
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
                values: self.customers().map(ppm).collect(),
                description: "routing fees that senders paid per million delivered",
            },
            Row {
                name: "rebalanced, sat",
                values: self.each_arm(|arm| sat(arm.rebalancing.rebalanced_msat)),
                description: "the amounts of all circular payments and cycles, each counted once",
            },
            Row {
                name: "cycles committed / rolled back",
                values: self.together_only(self.cycles.committed, self.cycles.rolled_back),
                description: "planned by the leader; a cycle that rolls back moves nothing",
            },
            Row {
                name: "rebates paid / unpaid, sat",
                values: self.together_only(
                    sat(rebates.rebates_paid_msat),
                    sat(rebates.rebates_unpaid_msat),
                ),
                description: "rebates that forwarding members paid to openers, and those still \
                              owed at the end",
            },
            Row {
                name: "funds missing, msat",
                values: self.each_arm(|arm| arm.lost_msat.to_string()),
                description: "missing from the channels at the end; anything but 0 is a bug",
            },
        ]
    }

    /// The rows that only the page shows.
    pub(super) fn detail_rows(&self) -> Vec<Row> {
        let mut rows = vec![
            Row {
                name: "attempts for each payment",
                values: self.each_arm(|arm| {
                    arm.attempts_per_payment.map_or("-".to_owned(), |mean| format!("{mean:.2}"))
                }),
                description: "the delivery and each failed route or part; one if no route was \
                              found",
            },
            Row {
                name: "Gini coefficient after",
                values: self.customers().map(|arm| gini(arm.imbalance_after)).collect(),
                description: "of each node's outbound shares, averaged over members and non-members",
            },
            Row {
                name: "liquidity restored, sat",
                values: self.each_arm(|arm| arm.restored_msat.map_or("-".to_owned(), signed_sat)),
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
                name: "settled rebalancing HTLCs",
                values: self.each_arm(|arm| dash(arm.rebalancing.settled_htlcs)),
                description: "one for each hop of a circular payment or cycle, without rebates",
            },
            Row {
                name: "failed rebalancing HTLCs",
                values: self.each_arm(|arm| dash(arm.rebalancing.failed_htlcs)),
                description: "circular payments and cycles that were failed back",
            },
        ];
        if self.cycles.of_members.scored_by_model > 0 {
            rows.push(Row {
                name: "GNN-scored / via non-members",
                values: self.together_only(
                    self.cycles.of_members.scored_by_model,
                    self.cycles.of_members.through_non_members,
                ),
                description: "committed cycles of two or more members: those with a hop that the \
                              GNN estimated, and those that passed a non-member",
            });
        }
        rows
    }

    /// The scenario in a sentence or two.
    pub(super) fn introduction(&self) -> String {
        match self.group.scenario {
            Scenario::Economy => format!(
                "This is a constructed example, not a forecast for a real node. Businesses \
                 pay each other in a circle, through six members at {} ppm or a hub at {} ppm.",
                economy::MEMBER_PPM,
                number(economy::HUB_PPM),
            ),
            Scenario::Network => format!(
                "This is one run on a generated network, in which payments of {} sat circulate \
                 among triples of nodes. --seed draws another.",
                number(network::AMOUNT_SAT),
            ),
            Scenario::Routers => format!(
                "This is one run on a constructed drain: three customers pay each other in a \
                 circle, through six members, with a median of {} sat. --seed draws another.",
                number(routers::MEDIAN_SAT),
            ),
            Scenario::Mainnet => {
                "This is one run of one workload, so the arms also differ by chance.".to_owned()
            }
        }
    }

    /// Explains why each arm gains or does not. It is empty except for the scenario `economy`,
    /// because only that is simple enough to explain.
    pub(super) fn explanations(&self) -> Vec<Explanation> {
        if self.group.scenario != Scenario::Economy {
            return Vec::new();
        }
        let off = "Payments drain the members' channels, and then go through the hub.".to_owned();

        let sent = match self.figures(Arm::Alone).map_or(0, |arm| arm.rebalancing.circular_payments)
        {
            0 => "so the members sent none".to_owned(),
            count => format!("but the inbound capacity has a value too, and they sent {count}"),
        };
        let alone = format!(
            "A circular payment costs at least {} ppm and would earn {} ppm, {sent}.",
            economy::LONE_COST_PPM,
            economy::MEMBER_PPM,
        );

        let cost_ppm = self.figures(Arm::Together).and_then(|arm| {
            let scaled_fees = arm.rebalancing.external_fees_msat.saturating_mul(1_000_000);
            scaled_fees.checked_div(arm.rebalancing.rebalanced_msat)
        });
        let together = match cost_ppm.filter(|_| self.cycles.committed > 0) {
            Some(ppm) => format!("Rebalancing cost {ppm} ppm, which the members of a cycle share."),
            None => "No cycle committed in this run.".to_owned(),
        };

        let explained =
            Arm::ALL.into_iter().zip([off, alone, together]).filter(|(arm, _)| self.has(*arm));
        explained.map(|(arm, text)| Explanation { arm: arm.name(), text }).collect()
    }

    /// The table at the end of a run, at most 80 columns wide.
    pub(crate) fn table(&self) -> String {
        let faults = self.group.timeline.faults.iter();
        let faults = faults.map(|fault| format!("At {} s: {}", fault.at_s, fault.effect));
        let remarks: String =
            faults.chain(self.remarks()).map(|remark| wrapped(&remark, 2)).collect();
        if self.finished_arms().next().is_none() {
            return remarks.trim_end().to_owned();
        }

        let mut table = Table::new();
        table.load_style(ASCII_MARKDOWN);
        table.set_header([""].into_iter().chain(self.finished_arms().map(Arm::name)));
        for row in self.main_rows() {
            table.add_row([row.name.to_owned()].into_iter().chain(row.values));
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }

        let verdict = self.verdict_text();
        let mut prose = wrapped(&self.introduction(), 0);
        for Explanation { arm, text } in self.explanations() {
            prose += &wrapped(&format!("{arm:<10}{text}"), 10);
        }
        prose.extend(self.conditions().into_iter().map(|condition| wrapped(condition, 0)));

        let contributions = self.contributions();
        if !contributions.is_empty() {
            prose.push('\n');
        }
        for Contribution { component, text } in contributions {
            prose += &wrapped(&format!("{component:<10}{text}"), 10);
        }

        if !remarks.is_empty() {
            prose += &format!("\n{remarks}");
        }
        format!(
            "{verdict}\n{table}\n\n{prose}\n\
             {members} members among {nodes} nodes, {payments} payments per arm, {epochs} epochs, \
             {wall_s:.0} s in total\n\
             {checks} checks, {violations} failed",
            members = self.group.members.len(),
            nodes = self.topology.nodes,
            payments = number(self.payments_per_arm()),
            epochs = self.epochs,
            wall_s = self.wall_s,
            checks = number(self.audit.invariants_checked),
            violations = self.audit.violations,
        )
    }
}
