//! The closing lines of a group's run: what each component did.
//!
//! A component that decided nothing gets no line.

use super::data::Report;
use super::estimates::{mean_loss, sample_size};
use super::group::GroupReport;
use super::table::sat;
use super::timeline::chance;
use crate::group::Outcome;
use crate::run::experiment::Arm;
use crate::run::timeline::{CycleRecord, EpochRecord, LearnedNeed, Timeline};
use debal_cycles::Scorer;
use debal_cycles::demand::Forecaster;

pub(super) struct Contribution {
    pub(super) component: &'static str,
    pub(super) text: String,
}

impl GroupReport {
    pub(super) fn contributions(&self, report: &Report) -> Vec<Contribution> {
        if !self.has(Arm::Together) {
            return Vec::new();
        }

        let timeline = &self.group.timeline;
        let gossip = gossip(timeline, self.group.members.len());
        [policy(timeline), gossip, Some(election(report)), forecast(timeline), estimator(timeline)]
            .into_iter()
            .flatten()
            .collect()
    }
}

fn policy(timeline: &Timeline) -> Option<Contribution> {
    let requests = timeline.epochs.iter().flat_map(|record| &record.requests);
    let needs: Vec<&LearnedNeed> =
        requests.filter_map(|request| request.learned_need.as_ref()).collect();
    let mean_sat = |amount_msat: fn(&LearnedNeed) -> u64| {
        let total_msat: u64 = needs.iter().copied().map(amount_msat).sum();
        total_msat.checked_div(needs.len() as u64).map(sat)
    };

    let text = format!(
        "The learned policy sized {count} requests, at {learned} sat on average. The rule would \
         have chosen {rule} sat.",
        count = needs.len(),
        learned = mean_sat(|need| need.amount_msat)?,
        rule = mean_sat(|need| need.rule_amount_msat)?,
    );
    Some(Contribution { component: "policy", text })
}

fn gossip(timeline: &Timeline, members: usize) -> Option<Contribution> {
    let complete = timeline.epochs.iter().filter(|record| record.summaries >= members).count();
    let text =
        format!("The watched agent held all {members} signed summaries in {complete} epochs.");
    (complete > 0).then_some(Contribution { component: "gossip", text })
}

/// The GNN forecasts nothing until the members have counted a payment.
fn forecast(timeline: &Timeline) -> Option<Contribution> {
    let scores: Vec<_> = timeline.cycles().filter_map(|(_, cycle)| cycle.loan_score).collect();
    let by_gnn = scores.iter().filter(|score| score.forecast == Forecaster::Gnn).count();
    let text =
        format!("{by_gnn} of {} cycles of loans were scored by the GNN's forecast.", scores.len());
    (by_gnn > 0).then_some(Contribution { component: "demand", text })
}

fn election(report: &Report) -> Contribution {
    let text = format!(
        "{} of {} epochs had a leader, and {} of the members led.",
        report.elections.certified,
        report.epochs,
        report.leaders.len(),
    );
    Contribution { component: "election", text }
}

/// The GNN's cycles, or else those of its fallbacks.
fn estimator(timeline: &Timeline) -> Option<Contribution> {
    let cycles = timeline.cycles().map(|(_, cycle)| cycle);
    let mut scored: Vec<&CycleRecord> = cycles.filter(|cycle| cycle.has_hidden_hop()).collect();
    let is_by_gnn = scored.iter().any(|cycle| cycle.scorer == Scorer::Model);
    scored.retain(|cycle| (cycle.scorer == Scorer::Model) == is_by_gnn);

    let factors = scored.iter().filter_map(|cycle| cycle.factors);
    let has_failed = |cycle: &CycleRecord| cycle.outcome == Outcome::RolledBack && !cycle.injected;
    let text = format!(
        "It gave {count} cycles a chance of {liquidity} to pass their hidden balances, and \
         {failed} failed without an injected fault. A fixed allowance for offline nodes multiplies \
         each score by {online}.{losses}",
        count = scored.len(),
        liquidity = range(factors.clone().map(|factors| factors.liquidity_ppm))?,
        failed = scored.iter().filter(|cycle| has_failed(cycle)).count(),
        online = range(factors.map(|factors| factors.online_ppm))?,
        losses = losses(timeline).filter(|_| is_by_gnn).unwrap_or_default(),
    );
    Some(Contribution { component: if is_by_gnn { "GNN" } else { "prior" }, text })
}

fn range(chances_ppm: impl Iterator<Item = u32> + Clone) -> Option<String> {
    let lowest = chance(chances_ppm.clone().min()?);
    let highest = chance(chances_ppm.max()?);
    if lowest == highest {
        return Some(lowest);
    }

    Some(format!("{} to {highest}", lowest.trim_end_matches(" %")))
}

fn losses(timeline: &Timeline) -> Option<String> {
    let epochs: Vec<&EpochRecord> = timeline.epochs.iter().collect();
    Some(format!(
        " On {}, leaving out constructed balances, its log loss was {:.2}, against {:.2} for a \
         one-line rule and {:.2} for the fixed prior; lower is better.",
        sample_size(&epochs),
        mean_loss(&epochs, |losses| losses.gnn)?,
        mean_loss(&epochs, |losses| Some(losses.rule))?,
        mean_loss(&epochs, |losses| Some(losses.fixed))?,
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn timeline(requests: Value, cycles: Value) -> Timeline {
        let epoch = json!({ "epoch": 1, "requests": requests, "cycles": cycles });
        serde_json::from_value(json!({ "epochs": [epoch], "faults": [] })).unwrap()
    }

    #[test]
    fn the_policy_is_credited_only_with_the_requests_that_it_sized() {
        let unsized_request = json!({ "node": 1, "cause": "inbound" });
        let sized = |amount_msat: u64| {
            let need = json!({ "amount_msat": amount_msat, "rule_amount_msat": 5_000 });
            json!({ "node": 1, "cause": "outbound", "learned_need": need })
        };
        assert!(policy(&timeline(json!([unsized_request]), json!([]))).is_none());

        let requests = json!([unsized_request, sized(2_000), sized(4_000)]);
        assert_eq!(
            policy(&timeline(requests, json!([]))).unwrap().text,
            "The learned policy sized 2 requests, at 3 sat on average. The rule would have chosen \
             5 sat."
        );
    }

    #[test]
    fn the_gnn_is_credited_only_with_the_loans_that_it_scored() {
        let scored = |forecast: &str| {
            json!({
                "id": forecast, "round": 0, "amount_msat": 9, "probability_ppm": 1, "route": [],
                "scorer": "bounds", "outcome": "committed", "injected": false,
                "loan_score": { "percent": 150, "forecast": forecast, "best_hop": 0 },
            })
        };
        assert!(forecast(&timeline(json!([]), json!([scored("counts")]))).is_none());

        let both = timeline(json!([]), json!([scored("uniform"), scored("gnn")]));
        assert!(forecast(&both).unwrap().text.starts_with("1 of 2 cycles"));
    }

    #[test]
    fn an_injected_failure_is_not_the_estimators() {
        let rolled_back = |liquidity_ppm: u32, injected: bool| {
            json!({
                "id": "1", "round": 0, "amount_msat": 9, "probability_ppm": 1, "scorer": "bounds",
                "factors": { "liquidity_ppm": liquidity_ppm, "online_ppm": 900_000 },
                "route": [{ "channel": 1, "from": 0, "to": 1, "probability_ppm": 1 }],
                "outcome": "rolled_back", "injected": injected,
            })
        };
        let cycles = json!([rolled_back(400_000, false), rolled_back(990_000, true)]);

        let Contribution { component, text } = estimator(&timeline(json!([]), cycles)).unwrap();
        assert_eq!(component, "prior");
        assert!(text.contains("2 cycles a chance of 40 to 99 %") && text.contains("and 1 failed"));
        assert!(text.ends_with("by 90 %."), "{text}");
    }

    #[test]
    fn constructed_balances_are_not_scored() {
        let hidden = |position: usize, gnn: u32, is_constructed: bool| {
            json!({
                "position": position, "true_sat": 1, "quantiles_sat": [1, 2, 3], "is_by_gnn": true,
                "is_constructed": is_constructed,
                "loss_millinats": { "gnn": gnn, "rule": 500, "fixed": 600 },
            })
        };
        let scores = |balances: Value| {
            let mut timeline = timeline(json!([]), json!([]));
            timeline.epochs[0].hidden_balances = serde_json::from_value(balances).unwrap();
            losses(&timeline)
        };

        let mixed = json!([hidden(0, 200, false), hidden(1, 400, false), hidden(2, 900, true)]);
        let text = scores(mixed).unwrap();
        assert!(text.contains("just 2 channels") && text.contains("was 0.30,"), "{text}");
        assert_eq!(scores(json!([hidden(2, 900, true)])), None);
    }
}
