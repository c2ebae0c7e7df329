//! Writes the first lines of a run's result: how many payments and HTLCs failed in each arm, and
//! the cost of rebalancing. It also lists the failed payments.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`together`).

use super::data::{ArmReport, Report};
use super::group::MemberFigures;
use super::ideal;
use super::svg::escape;
use super::table::{number, sat};
use crate::run::experiment::Arm;
use crate::run::{PaymentResult, RunPlan};
use debal_text::wrapped;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

/// The limit on the failed payments that a report lists for one arm. `up` can run for days.
const MAX_LISTED: usize = 2_000;
/// The terminal shows at most this many failed payments of one arm. The page collapses a longer
/// list.
const MAX_SHOWN: usize = 4;
const FLOW_DEFINITION: &str = "A payment fits no flow if it would also fail with every balance \
                               known, and split without limit. No rebalancing can save it.";

/// The customers' payments that one arm did not deliver.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct FailedPayments {
    /// The number of payments that would have failed even if the sender knew every balance, and
    /// could split without limit.
    infeasible: u64,
    /// At most [`MAX_LISTED`], the earliest first.
    listed: Vec<FailedPayment>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct FailedPayment {
    /// The position in the schedule, from 1.
    number: u64,
    at_ms: u64,
    /// The sender's node number.
    from: usize,
    to: usize,
    amount_msat: u64,
    failed_htlcs: u64,
    /// The failure reason as the sender's node reported it.
    reason: Option<String>,
    /// Whether a sender that knew every balance, and split without limit, would have delivered it.
    is_feasible: bool,
}

impl FailedPayments {
    pub(super) fn new(plan: &RunPlan, results: &[PaymentResult]) -> Self {
        let feasible =
            ideal::feasibility(&plan.graph, &plan.first_msat, results, ideal::RESERVE_PERCENT);
        let infeasible = feasible.iter().filter(|is_feasible| !**is_feasible).count() as u64;

        let numbered = results.iter().zip(feasible).zip(1..);
        let failed = numbered.filter(|((result, _), _)| !result.succeeded);
        let listed = failed.map(|((result, is_feasible), number)| FailedPayment {
            number,
            at_ms: result.payment.at_ms,
            from: result.payment.from,
            to: result.payment.to,
            amount_msat: result.payment.amount_msat,
            failed_htlcs: result.failed_attempts,
            reason: result.reason.clone(),
            is_feasible,
        });
        Self { infeasible, listed: listed.take(MAX_LISTED).collect() }
    }
}

impl FailedPayment {
    fn sentence(&self, report: &Report) -> String {
        let alias = |node: usize| report.detail.nodes.get(node).map_or("?", |node| &node.alias);
        let reason = match self.reason.as_deref().unwrap_or("unknown") {
            "no_route" if self.failed_htlcs == 0 => "the sender found no route",
            "no_route" | "no_more_routes" => "the sender ran out of routes",
            "out_of_time" | "timeout" => "the sender ran out of time",
            "insufficient_balance" => "the sender lacked the balance",
            "hop_failed" => "its only route failed at a hop",
            other => other,
        };
        let flow = if self.is_feasible { "although it fit a flow" } else { "and it fit no flow" };

        format!(
            "Payment {} ({} sat from {} to {}): {reason}, {flow}.",
            self.number,
            sat(self.amount_msat),
            alias(self.from),
            alias(self.to),
        )
    }
}

fn describe_failures(arm: Arm, customers: &ArmReport, infeasible: Option<u64>) -> String {
    let setup = match arm {
        Arm::Off => "Without DEBAL",
        Arm::Alone => "With lone agents",
        Arm::Together => "With a group",
    };
    let htlcs = match customers.failed_attempts {
        1 => "1 HTLC".to_owned(),
        count => format!("{} HTLCs", number(count)),
    };
    let failed = customers.payments.saturating_sub(customers.succeeded);
    let flow = match infeasible.filter(|_| failed > 0) {
        Some(count) => format!(", of which {} fit no flow", number(count)),
        None => String::new(),
    };

    format!(
        "{setup}, {htlcs} failed, and {} of {} payments{flow}.",
        number(failed),
        number(customers.payments)
    )
}

/// A sentence on the cost of rebalancing. `None` for the arm `off`, and for a report that lacks the
/// fees of the routes.
fn describe_cost(arm: Arm, members: &MemberFigures) -> Option<String> {
    let figures = &members.rebalancing;
    let route_fees = sat(figures.route_fees_msat?);
    let external_fees = sat(figures.external_fees_msat);

    match arm {
        Arm::Off => None,
        _ if figures.circular_payments == 0 => Some("Nothing was rebalanced.".to_owned()),
        Arm::Alone => Some(format!(
            "Members paid {route_fees} sat for rebalancing, {external_fees} of them to other nodes."
        )),
        Arm::Together => Some(format!(
            "Rebalancing cost the group {external_fees} sat, on routes that charged {route_fees} \
             sat."
        )),
    }
}

/// One arm's result in words.
struct Verdict {
    arm: &'static str,
    summary: String,
    failed_payments: Vec<String>,
}

impl Report {
    fn verdicts(&self) -> Vec<Verdict> {
        let verdict = |(arm, customers): (Arm, &ArmReport)| {
            let members = self.figures(arm)?;
            let failed = members.failed_payments.as_ref();
            let mut summary =
                describe_failures(arm, customers, failed.map(|failed| failed.infeasible));
            summary.extend(describe_cost(arm, members).map(|cost| format!(" {cost}")));

            let listed = failed.into_iter().flat_map(|failed| &failed.listed);
            let failed_payments = listed.map(|payment| payment.sentence(self)).collect();
            Some(Verdict { arm: arm.name(), summary, failed_payments })
        };
        self.finished_arms().zip(self.customers()).filter_map(verdict).collect()
    }

    /// The verdict and the first failed payments, for the terminal.
    pub(super) fn verdict_text(&self) -> String {
        let verdicts = self.verdicts();
        let line = |arm: &str, text: &str| wrapped(&format!("{arm:<10}{text}"), 10);
        let mut text: String =
            verdicts.iter().map(|verdict| line(verdict.arm, &verdict.summary)).collect();

        if verdicts.iter().any(|verdict| !verdict.failed_payments.is_empty()) {
            text += &format!("\n{}", wrapped(FLOW_DEFINITION, 0));
        }
        for Verdict { arm, failed_payments, .. } in &verdicts {
            text.extend(failed_payments.iter().take(MAX_SHOWN).map(|payment| line(arm, payment)));
            if failed_payments.len() > MAX_SHOWN {
                text += &line(arm, "report.html lists the others.");
            }
        }
        text
    }

    pub(super) fn write_verdict(&self, page: &mut String) -> std::fmt::Result {
        for Verdict { arm, summary, .. } in self.verdicts() {
            write!(page, "<p class=\"verdict\"><strong>{arm}:</strong> {summary}</p>")?;
        }
        Ok(())
    }

    pub(super) fn write_failed_payments(&self, page: &mut String) -> std::fmt::Result {
        let mut verdicts = self.verdicts();
        verdicts.retain(|verdict| !verdict.failed_payments.is_empty());
        if !verdicts.is_empty() {
            write!(page, "<h2>Failed payments</h2><p>{FLOW_DEFINITION}</p>")?;
        }

        for Verdict { arm, failed_payments, .. } in verdicts {
            let open = if failed_payments.len() <= MAX_SHOWN { " open" } else { "" };
            write!(page, "<details{open}><summary>{arm}</summary><ul>")?;
            for payment in failed_payments {
                write!(page, "<li>{}</li>", escape(&payment))?;
            }
            page.push_str("</ul></details>");
        }
        Ok(())
    }
}
