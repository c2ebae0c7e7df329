//! Writes the closing lines of a run's report, which tell what each component of DEBAL has done.
//!
//! If a component had nothing to decide in this run, its line says why, and suggests a command that
//! would exercise it.

use super::data::{CycleReport, Report};
use super::estimates::{mean_loss, sample_size};
use super::table::sat;
use super::timeline::chance;
use crate::group::{Goal, Outcome, RouteScorer};
use crate::run::experiment::Arm;
use crate::run::timeline::{CycleRecord, EpochRecord, LearnedNeed, Timeline};
use debal_protocol::cycles::Scorer;
use debal_protocol::cycles::demand::Forecaster;

/// The command for a scenario in which the learned policy and the estimator make decisions.
const ECONOMY: &str = "`sim-cluster run --scenario economy`";

pub(super) struct Contribution {
    pub(super) component: &'static str,
    pub(super) text: String,
}

impl Report {
    pub(super) fn contributions(&self) -> Vec<Contribution> {
        if !self.has(Arm::Together) {
            return Vec::new();
        }

        let timeline = &self.group.timeline;
        let agents = self.settings.experiment.as_ref().map(|settings| &settings.agents);
        let has_goal_balance = agents.is_some_and(|agents| agents.goal == Goal::Balance);
        let is_gnn_off = agents.is_some_and(|agents| agents.scorer == RouteScorer::Prior);

        let line = |component, text| Contribution { component, text };
        let mut lines = vec![
            line("requests", requests(timeline, has_goal_balance)),
            line("gossip", gossip(timeline, self.group.members.len())),
            line("election", election(self)),
            line("GNN", gnn(timeline, is_gnn_off)),
            line("engine", engine(self)),
        ];
        lines.extend(limits(timeline).map(|text| line("limits", text)));
        lines
    }
}

fn requests(timeline: &Timeline, has_goal_balance: bool) -> String {
    let most = timeline.epochs.iter().map(|record| record.requests.len()).max().unwrap_or(0);
    if most == 0 {
        return "No member ran low enough to ask for liquidity; for that, add --theta 0.4."
            .to_owned();
    }

    let policy = policy(timeline).unwrap_or_else(|| {
        let cause = match has_goal_balance {
            true => "these members lend free of charge",
            false => "rebalancing.policy is not learned, or no channel was below its target",
        };
        format!("Reinforcement learning chose no amount, because {cause}; see {ECONOMY}.")
    });
    format!(
        "Members ask for liquidity when a channel is low or draining, and had up to {most} such \
         requests at a time. {policy}"
    )
}

/// Compares the amounts that the learned policy chose to rebalance with those that an agent's fixed
/// rule would have chosen. `None` if the learned policy chose no amount.
fn policy(timeline: &Timeline) -> Option<String> {
    let requests = timeline.epochs.iter().flat_map(|record| &record.requests);
    let needs: Vec<&LearnedNeed> =
        requests.filter_map(|request| request.learned_need.as_ref()).collect();
    let mean_sat = |amount_msat: fn(&LearnedNeed) -> u64| {
        let total_msat: u64 = needs.iter().copied().map(amount_msat).sum();
        total_msat.checked_div(needs.len() as u64).map(sat)
    };

    Some(format!(
        "Reinforcement learning chose the amount of {count}, {learned} sat on average. A fixed \
         rule would have chosen {rule} sat.",
        count = needs.len(),
        learned = mean_sat(|need| need.amount_msat)?,
        rule = mean_sat(|need| need.rule_amount_msat)?,
    ))
}

fn gossip(timeline: &Timeline, members: usize) -> String {
    let complete = timeline.epochs.iter().filter(|record| record.summaries >= members).count();
    let advice = if complete == 0 { "; try a longer --duration without faults" } else { "" };
    format!(
        "Members share their rounded balances in each epoch, which is a round of planning. Those \
         of all {members} arrived in {complete} epochs{advice}."
    )
}

fn election(report: &Report) -> String {
    format!(
        "A lottery that every member can verify (VRF) picks the leader, who plans. {} of {} epochs \
         had a leader, and {} of the members had a turn.",
        report.elections.certified,
        report.epochs,
        report.leaders.len(),
    )
}

fn engine(report: &Report) -> String {
    let CycleReport { committed, rolled_back, refused, .. } = report.cycles;
    if committed + rolled_back + refused == 0 {
        return "No cycle was planned; see `sim-cluster run --scenario routers`.".to_owned();
    }

    format!(
        "A cycle is one circular payment that rebalances several members: {committed} settled, \
         {rolled_back} failed and moved nothing, and {refused} lacked a member's consent."
    )
}

/// Describes the lowered `max_htlc` limits, or is `None` if no channel had one.
fn limits(timeline: &Timeline) -> Option<String> {
    let most = timeline.epochs.iter().map(|record| record.lowered_limits).max()?;
    let last = timeline.epochs.last()?.lowered_limits;
    (most > 0).then(|| {
        format!(
            "Up to {most} depleted channels warned senders by announcing a smaller largest payment \
             (max_htlc), and {last} still did at the end."
        )
    })
}

fn gnn(timeline: &Timeline, is_off: bool) -> String {
    let mut sentences = Vec::from_iter(forecast(timeline));
    match estimator(timeline) {
        Some(text) => sentences.push(text),
        None if is_off => {}
        None => sentences.push(format!(
            "No cycle needed an estimate of other nodes' balances; for that, see {ECONOMY}."
        )),
    }

    if is_off {
        sentences.push("The neural network was disabled; see --scorer gnn.".to_owned());
    }
    sentences.join(" ")
}

/// Describes the use of the GNN's demand forecast. `None` if it ranked no cycle, as happens until
/// the members have counted a payment.
fn forecast(timeline: &Timeline) -> Option<String> {
    let scores: Vec<_> = timeline.cycles().filter_map(|(_, cycle)| cycle.loan_score).collect();
    let by_gnn = scores.iter().filter(|score| score.forecast == Forecaster::Gnn).count();

    (by_gnn > 0).then(|| {
        format!(
            "A graph neural network predicted where customers would pay next, and the leader \
             ranked {by_gnn} of {} free cycles by that.",
            scores.len()
        )
    })
}

/// Describes the cycles that needed an estimate of a hidden balance, which is that of a channel
/// between two non-members. If the graph neural network (GNN) scored any of them, only those are
/// described, and otherwise those that a simpler method scored. `None` if no cycle needed an
/// estimate.
fn estimator(timeline: &Timeline) -> Option<String> {
    let cycles = timeline.cycles().map(|(_, cycle)| cycle);
    let mut scored: Vec<&CycleRecord> = cycles.filter(|cycle| cycle.has_hidden_hop()).collect();
    let is_by_gnn = scored.iter().any(|cycle| cycle.scorer == Scorer::Model);
    scored.retain(|cycle| (cycle.scorer == Scorer::Model) == is_by_gnn);

    let factors = scored.iter().filter_map(|cycle| cycle.factors);
    let has_failed = |cycle: &CycleRecord| cycle.outcome == Outcome::RolledBack && !cycle.injected;
    Some(format!(
        "{scorer} estimated other nodes' balances, and gave {count} cycles a chance of {liquidity} \
         to pass them; {failed} failed without an injected fault. Nodes may also be offline, so \
         the leader multiplies each chance by {online}.{losses}",
        scorer = if is_by_gnn { "The neural network" } else { "A simple rule" },
        count = scored.len(),
        liquidity = range(factors.clone().map(|factors| factors.liquidity_ppm))?,
        failed = scored.iter().filter(|cycle| has_failed(cycle)).count(),
        online = range(factors.map(|factors| factors.online_ppm))?,
        losses = losses(timeline).filter(|_| is_by_gnn).unwrap_or_default(),
    ))
}

/// Formats the lowest and the highest chance, as in `40 to 90 %`.
fn range(chances_ppm: impl Iterator<Item = u32> + Clone) -> Option<String> {
    let lowest = chance(chances_ppm.clone().min()?);
    let highest = chance(chances_ppm.max()?);
    if lowest == highest {
        return Some(lowest);
    }

    Some(format!("{} to {highest}", lowest.trim_end_matches(" %")))
}

/// A sentence that compares the GNN's log loss with those of the simpler methods.
fn losses(timeline: &Timeline) -> Option<String> {
    let epochs: Vec<&EpochRecord> = timeline.epochs.iter().collect();
    Some(format!(
        " On {} with random balances, its error (log loss) was {:.2}, against {:.2} for a one-line \
         rule and {:.2} for a guess that ignores fees; lower is better.",
        sample_size(&epochs),
        mean_loss(&epochs, |losses| losses.gnn)?,
        mean_loss(&epochs, |losses| Some(losses.rule))?,
        mean_loss(&epochs, |losses| Some(losses.fixed))?,
    ))
}

#[cfg(test)]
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
            policy(&timeline(requests, json!([]))).unwrap(),
            "Reinforcement learning chose the amount of 2, 3 sat on average. A fixed rule would \
             have chosen 5 sat."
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
        assert!(forecast(&both).unwrap().contains("1 of 2 free cycles"));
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

        let text = estimator(&timeline(json!([]), cycles)).unwrap();
        assert!(text.starts_with("A simple rule"), "{text}");
        assert!(text.contains("2 cycles a chance of 40 to 99 %") && text.contains("; 1 failed"));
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
