//! Runs our whole planner and the solver HiGHS on the same problem, which is called a *contest*,
//! and summarises many contests. Times are CPU times.
//!
//! The planner's time includes finding the fewest steps among equally good plans, which HiGHS is
//! not asked for.

use debal_plan::solver::plan::verify::verify;
use debal_plan::solver::plan::{Problem, charge_problem, solve};

use super::Failure;
use super::clock::Deadline;
use super::peers::{Answer, Peers, write_charged};

/// The answers to one problem.
pub struct Contest {
    pub ours: Answer,
    /// `None` if HiGHS is not installed, or gives no answer.
    pub highs: Option<Answer>,
}

impl Contest {
    /// Fails if the planner finds no valid plan.
    pub fn run(
        problem: &Problem,
        peers: &Peers,
        our_limit_s: f64,
        highs_limit_s: u64,
    ) -> Result<Contest, Failure> {
        let (charged, places) = charge_problem(problem).ok_or("fees overflow")?;
        let mut deadline = Deadline::after(our_limit_s);
        let plan = solve(problem, &mut |_| deadline.has_time_left())?;
        let ours = Answer {
            seconds: deadline.elapsed_s(),
            objective: plan.objective.scaled(places).map(|cost| cost as f64),
            bound: plan.bound.scaled(places).map(|cost| cost as f64),
            is_optimal: plan.proven_optimal,
            has_cycle: false,
        };
        verify(problem, &plan.steps, Some(&plan.after), Some(plan.objective))
            .map_err(|refusal| format!("our plan is invalid: {refusal}"))?;

        let file = peers.file("contest.txt");
        write_charged(&file, &charged, places)?;
        let highs = peers.found.iter().find(|peer| peer.name == "HiGHS");
        let highs = highs.and_then(|highs| highs.solve("charge", &file, highs_limit_s));
        Ok(Contest { ours, highs })
    }

    /// The percentage by which our plan costs more than that of HiGHS.
    pub fn excess_percent(&self) -> Option<f64> {
        let theirs = self.highs.as_ref()?.plan_cost()?;
        Some((self.ours.objective? - theirs) / theirs.max(1.0) * 100.0)
    }

    /// Our time divided by that of HiGHS, if HiGHS has proved its plan optimal.
    fn time_ratio(&self) -> Option<f64> {
        let highs = self.highs.as_ref().filter(|highs| highs.is_optimal)?;
        Some(self.ours.seconds / highs.seconds)
    }
}

/// The four table cells that summarise `contests`. The first two are the number of problems for
/// which both solvers have a plan, and the largest percentage by which ours costs more. The last
/// two are the number of problems that HiGHS has solved to proven optimality, and for those the
/// geometric mean of our time divided by its time.
pub fn summary(contests: &[Contest]) -> [String; 4] {
    let excesses: Vec<f64> = contests.iter().filter_map(Contest::excess_percent).collect();
    let logarithms: Vec<f64> =
        contests.iter().filter_map(Contest::time_ratio).map(f64::ln).collect();
    [
        excesses.len().to_string(),
        cell(excesses.iter().copied().reduce(f64::max)),
        logarithms.len().to_string(),
        cell(mean(&logarithms).map(f64::exp)),
    ]
}

pub fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

/// The gap between a plan and the bound that its own solver has proved.
pub fn gap_percent(answer: &Answer) -> Option<f64> {
    let cost = answer.plan_cost()?;
    Some((cost - answer.bound?).max(0.0) / cost.max(1.0) * 100.0)
}

pub fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.4}"))
}
