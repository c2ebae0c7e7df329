//! `debal plan circulate`: finds the most valuable circulation of a channel graph, and splits it
//! into cycles.
//!
//! Nothing is printed before two checks have passed: the optimum's certificate, and the check of
//! the cycles that a group member applies to its leader's plan.

mod input;
mod show;

use std::io::Write;
use std::time::{Duration, Instant};

use crate::solver::circulation::{
    Circulation, Claim, ClaimedCycle, Move, ResidualArc, certify, check_claim, dual_bound,
    solve_watched,
};
use crate::solver::cycles::{Capped, Caps, Disjoint, PlannedCycle, plan_capped_from};
use crate::solver::score::Score;

use crate::Output;
use crate::args::{CirculateArgs, Disjointness};
use crate::fault::Fault;
use crate::progress::REPORT_INTERVAL_S;
use input::Input;

struct Solution {
    optimum: Circulation,
    plan: Capped,
    /// The upper bound that the optimum's potentials prove for any plan.
    bound: i128,
    /// The difference between the bound and the plan's value.
    gap: i128,
    stages: Vec<Stage>,
}

/// The duration of one stage of the computation.
struct Stage {
    name: &'static str,
    wall: Duration,
    /// `None` if the system does not report CPU time.
    cpu: Option<Duration>,
}

pub fn circulate(args: &CirculateArgs, json: bool, err: &mut dyn Write) -> Result<Output, Fault> {
    let mut timer = StageTimer::new();
    let input = Input::read(args, err)?;
    timer.end_stage("read");
    if timer.stages.iter().any(|stage| stage.wall.as_secs() >= REPORT_INTERVAL_S) {
        let _ = writeln!(err, "read {} channels", input.channels.len());
    }

    let solution = solve_and_check(&input, args, timer, err)?;
    Ok(if json {
        Output::json(show::json(&input, args, &solution))
    } else {
        Output::text(show::text(&input, args, &solution))
    })
}

fn solve_and_check(
    input: &Input,
    args: &CirculateArgs,
    mut timer: StageTimer,
    err: &mut dyn Write,
) -> Result<Solution, Fault> {
    let arcs = input.arcs();
    // Every arc's score is zero, so only the value of the moved balance counts.
    let scores = vec![Score::ZERO; arcs.len()];
    timer.end_stage("arcs");

    let start = Instant::now();
    let mut last_report_s = 0;
    let optimum = solve_watched(input.nodes, &arcs, &scores, &mut |pivots| {
        let seconds = start.elapsed().as_secs();
        if seconds >= last_report_s + REPORT_INTERVAL_S {
            last_report_s = seconds;
            let _ = writeln!(err, "solving for {seconds} s: {pivots} pivots");
        }
    });
    let optimum = optimum.map_err(|error| Fault::invalid("invalid_graph", error.to_string()))?;
    timer.end_stage("optimum");

    let unproven = |error: &dyn std::fmt::Display| Fault::failed(format!("not proven: {error}"));
    certify(input.nodes, &arcs, &scores, &optimum.flows_msat, &optimum.potentials)
        .map_err(|error| unproven(&error))?;
    timer.end_stage("certificate");

    let caps = Caps {
        max_hops: args.max_hops,
        min_amount_msat: args.min_amount,
        max_cycles: args.max_cycles,
        disjoint: match args.disjoint {
            Disjointness::Nothing => Disjoint::Nothing,
            Disjointness::Channels => Disjoint::Channels,
            Disjointness::Nodes => Disjoint::Nodes,
        },
        effort: args.effort.saturating_mul(1_000_000),
    };
    let htlc_min_msat = |arc: &ResidualArc| input.htlc_min_msat(arc);
    let min_hops = if args.back_and_forth { 2 } else { 3 };
    let plan =
        plan_capped_from(min_hops, input.nodes, &arcs, &scores, &optimum, &caps, htlc_min_msat)
            .map_err(|error| unproven(&error))?;
    timer.end_stage("cycles");

    let bound = dual_bound(input.nodes, &arcs, &scores, &optimum.potentials)
        .map_err(|error| unproven(&error))?;
    let claim = Claim { potentials: optimum.potentials.clone(), value: plan.value, bound };
    let cycles = claimed_cycles(&arcs, &plan);
    let gap = check_claim(input.nodes, &arcs, &scores, &cycles, &claim)
        .map_err(|error| unproven(&error))?;
    timer.end_stage("check of the plan");
    Ok(Solution { optimum, plan, bound, gap, stages: timer.stages })
}

/// Converts the plan's cycles to the form that `check_claim` takes.
fn claimed_cycles(arcs: &[ResidualArc], plan: &Capped) -> Vec<ClaimedCycle> {
    // All arcs of one direction of a channel have the same label and ends, so the first will do.
    let hop = |&direction: &u32| {
        let arc = arcs[plan.directions.arcs(direction)[0] as usize];
        Move { label: arc.label, tail: arc.tail, head: arc.head }
    };
    let claim = |cycle: &PlannedCycle| ClaimedCycle {
        moves: cycle.directions.iter().map(hop).collect(),
        amount_msat: cycle.amount_msat,
    };
    plan.cycles.iter().map(claim).collect()
}

/// Measures consecutive stages.
struct StageTimer {
    started_at: Instant,
    cpu_at_start: Option<Duration>,
    stages: Vec<Stage>,
}

impl StageTimer {
    fn new() -> Self {
        Self { started_at: Instant::now(), cpu_at_start: thread_cpu_time(), stages: Vec::new() }
    }

    /// Records the current stage under `name`, and starts the next.
    fn end_stage(&mut self, name: &'static str) {
        let cpu_now = thread_cpu_time();
        let cpu = cpu_now.zip(self.cpu_at_start).map(|(now, start)| now.saturating_sub(start));
        self.stages.push(Stage { name, wall: self.started_at.elapsed(), cpu });

        self.started_at = Instant::now();
        self.cpu_at_start = cpu_now;
    }
}

/// The CPU time that this thread has used. Only Linux reports it.
fn thread_cpu_time() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
}
