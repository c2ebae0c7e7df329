//! Renders the faults, one rollback and the epochs of a group's run as HTML.

use super::data::Report;
use super::svg::escape;
use super::table::{number, sat};
use crate::group::Outcome;
use crate::run::timeline::{CycleRecord, EpochRecord, RequestRecord, Rollback, Timeline};
use debal_liquidity::status::ElectionStatus;
use debal_protocol::cycles::Scorer;
use debal_protocol::cycles::demand::Forecaster;
use std::fmt::{Result, Write as _};

pub(super) struct TimelineWriter<'a> {
    pub(super) page: &'a mut String,
    pub(super) report: &'a Report,
}

pub(super) fn chance(ppm: u32) -> String {
    format!("{:.0} %", f64::from(ppm) / 1e4)
}

/// Describes a cycle's probability of success. It is estimated only if the route has a hidden
/// balance, which is that of a channel between two non-members.
fn describe_score(cycle: &CycleRecord) -> String {
    if !cycle.has_hidden_hop() {
        return "all balances known".to_owned();
    }

    let estimate =
        chance(cycle.factors.map_or(cycle.probability_ppm, |factors| factors.liquidity_ppm));
    let allowance = cycle.factors.map_or_else(String::new, |factors| {
        format!(", times {} that all non-members are online", chance(factors.online_ppm))
    });
    match cycle.scorer {
        Scorer::Model => format!("GNN score {estimate}{allowance}"),
        _ => format!("score {estimate} from observations or a prior{allowance}"),
    }
}

fn candidate_alias(election: &ElectionStatus, key: Option<&String>) -> Option<String> {
    election.claims.iter().find(|claim| Some(&claim.key) == key).map(|claim| escape(&claim.alias))
}

impl TimelineWriter<'_> {
    pub(super) fn write(&mut self, timeline: &Timeline) -> Result {
        if !timeline.faults.is_empty() {
            self.page.push_str("<h2>Faults</h2><ul>");
            for fault in &timeline.faults {
                write!(
                    self.page,
                    "<li>At {} s, in epoch {}: {}</li>",
                    fault.at_s,
                    fault.epoch,
                    escape(&fault.effect)
                )?;
            }
            self.page.push_str("</ul>");
        }
        if let Some(rollback) = timeline.featured_rollback() {
            self.write_rollback(&rollback)?;
        }
        if !timeline.epochs.is_empty() {
            self.page.push_str("<h2>Timeline</h2>");
        }
        timeline.epochs.iter().try_for_each(|record| self.write_epoch(record))
    }

    fn alias(&self, node: usize) -> String {
        self.report.detail.nodes.get(node).map_or_else(String::new, |node| escape(&node.alias))
    }

    fn describe_loan_score(&self, cycle: &CycleRecord) -> Option<String> {
        let score = cycle.loan_score?;
        let best = cycle.route.get(score.best_hop)?.hop;
        let forecast = match score.forecast {
            Forecaster::Gnn => "by the GNN's forecast",
            Forecaster::Counts => "by the members' counts",
            Forecaster::Uniform => "without a forecast",
        };
        Some(format!(
            ", loan score {:.1} {forecast}; it most helps {}'s channel with {}",
            f64::from(score.percent) / 100.0,
            self.alias(best.to),
            self.alias(best.from)
        ))
    }

    fn write_rollback(&mut self, Rollback { epoch, cycle, next_plan }: &Rollback<'_>) -> Result {
        write!(
            self.page,
            "<h2>A rollback</h2><p>A cycle settles on every hop or on none. In epoch {epoch}:</p>"
        )?;
        self.write_cycle(cycle)?;
        let Some(plan) = next_plan else {
            return self.page.write_str("<p>No cycle was planned afterwards.</p>");
        };
        write!(self.page, "<p>The new plan, in epoch {}:</p>", plan.epoch)?;
        plan.cycles.iter().try_for_each(|cycle| self.write_cycle(cycle))
    }

    fn write_epoch(&mut self, record: &EpochRecord) -> Result {
        let count = |outcome| record.cycles.iter().filter(|cycle| cycle.outcome == outcome).count();
        let leader = record
            .election
            .as_ref()
            .and_then(|election| candidate_alias(election, election.leader.as_ref()));
        let requests: Vec<_> =
            record.requests.iter().map(|request| self.describe_request(request)).collect();
        write!(
            self.page,
            "<details><summary>Epoch {}: {}; {} committed, {} rolled back</summary>\
             <p><strong>Requests:</strong> {}.</p>",
            record.epoch,
            leader.map_or_else(|| "no leader".to_owned(), |leader| format!("led by {leader}")),
            count(Outcome::Committed),
            count(Outcome::RolledBack),
            if requests.is_empty() { "none".to_owned() } else { requests.join("; ") },
        )?;

        if let Some(election) = &record.election {
            self.write_election("Election", election)?;
        }
        if let Some(election) = &record.minority_election {
            self.write_election("On the side that was cut off", election)?;
        }
        if let Some(reason) = record.empty_reason.as_ref().filter(|_| record.cycles.is_empty()) {
            write!(self.page, "<p><strong>The plan was empty:</strong> {}.</p>", escape(reason))?;
        }
        record.cycles.iter().try_for_each(|cycle| self.write_cycle(cycle))?;
        self.page.write_str("</details>")
    }

    fn describe_request(&self, request: &RequestRecord) -> String {
        let peer =
            request.peer.map(|peer| format!(" with {}", self.alias(peer))).unwrap_or_default();
        format!("{}{peer} ({})", self.alias(request.node), escape(&request.cause.replace('_', " ")))
    }

    fn write_election(&mut self, title: &str, election: &ElectionStatus) -> Result {
        let result = match &election.certificate {
            Some(check) if check.valid => "The certificate was verified",
            Some(_) => "The certificate was invalid",
            None => "Nobody had them",
        };
        write!(
            self.page,
            "<p><strong>{title}:</strong> a leader needed {}. {result}.</p><table><thead>\
             <tr><th></th><th>VRF output</th><th>voted for</th></tr></thead><tbody>",
            debal_web::words::counted(election.quorum as u64, "vote")
        )?;
        for claim in &election.claims {
            write!(
                self.page,
                "<tr><th>{}</th><td>{}</td><td>{}</td></tr>",
                escape(&claim.alias),
                escape(claim.rank.as_deref().unwrap_or("no claim")),
                candidate_alias(election, claim.voted_for.as_ref()).as_deref().unwrap_or("-"),
            )?;
        }
        self.page.write_str("</tbody></table>")
    }

    fn write_cycle(&mut self, cycle: &CycleRecord) -> Result {
        let mut route =
            cycle.route.first().map(|first| self.alias(first.hop.from)).unwrap_or_default();
        for (index, record) in cycle.route.iter().enumerate() {
            let arrow = if cycle.failed_hop == Some(index) { '✕' } else { '→' };
            let score =
                record.probability_ppm.map(|ppm| format!(" ({})", chance(ppm))).unwrap_or_default();
            write!(route, " {arrow}{score} {}", self.alias(record.hop.to))?;
        }

        let outcome = match cycle.outcome {
            Outcome::Pending => "Pending",
            Outcome::Committed => "Committed",
            Outcome::RolledBack => "Rolled back",
            Outcome::Refused => "Refused",
            Outcome::Stuck => "Stuck",
        };
        let cause = if cycle.injected {
            Some("a hop was failed on purpose")
        } else {
            cycle.reason.as_deref()
        };
        write!(
            self.page,
            "<p><strong>{outcome}</strong>{}: {} sat in plan {}, {}. {route}.</p>",
            cause.map(|cause| format!(" ({})", escape(cause))).unwrap_or_default(),
            sat(cycle.amount_msat),
            u32::from(cycle.round) + 1,
            describe_score(cycle) + &self.describe_loan_score(cycle).unwrap_or_default(),
        )?;
        if cycle.outcome == Outcome::RolledBack { self.write_balances(cycle) } else { Ok(()) }
    }

    /// Writes the balances before and after a rollback, if the two readings are equal.
    fn write_balances(&mut self, cycle: &CycleRecord) -> Result {
        if !cycle.is_unchanged() {
            return self.page.write_str(
                "<p>Its channels were not at rest between the two readings, so their balances \
                 cannot show this rollback.</p>",
            );
        }

        self.page.push_str(
            "<table><thead><tr><th></th><th>before</th><th>after</th></tr></thead><tbody>",
        );
        for (index, record) in cycle.route.iter().enumerate() {
            let [from, to] = [record.hop.from, record.hop.to].map(|node| self.alias(node));
            let [before, after] = [record.before_msat, record.after_msat]
                .map(|msat| msat.map_or("-".to_owned(), number));
            let mark =
                if cycle.failed_hop == Some(index) { " <strong>✕ failed</strong>" } else { "" };
            write!(
                self.page,
                "<tr><th>{from} → {to}{mark}</th><td>{before}</td><td>{after}</td></tr>"
            )?;
        }
        write!(
            self.page,
            "</tbody></table><p>Each sender's balance in msat, read from the Lightning nodes. \
             Other payments {} meanwhile. Every balance is unchanged.</p>",
            if cycle.injected { "waited" } else { "continued" },
        )
    }
}
