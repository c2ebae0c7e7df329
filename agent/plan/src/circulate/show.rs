//! Formats a circulation as a summary of at most 80 columns, or as JSON with exact amounts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::solver::circulation::{ResidualArc, end_worth, split_fees};
use crate::solver::cycles::PlannedCycle;
use crate::solver::document::Value;

use super::Solution;
use super::input::Input;
use crate::args::{CirculateArgs, Objective};

const MSAT_PER_BTC: f64 = 1e11;
const PPM_PER_PERCENT: f64 = 1e4;

/// The channels' total distance from their target balances.
#[derive(Default)]
struct Distance {
    msat: u128,
    /// The sum of each channel's distance relative to its capacity.
    skew_ppm: u128,
}

impl Distance {
    /// The distance after `outflows_msat[i]` has left the near (first) end of channel `i`.
    fn after(input: &Input, outflows_msat: &[i128]) -> Distance {
        let mut sum = Distance::default();
        for (channel, outflow_msat) in input.channels.iter().zip(outflows_msat) {
            let balance_msat = i128::from(channel.balance_msat) - outflow_msat;
            let distance_msat = balance_msat.abs_diff(i128::from(channel.ends[0].target_msat));
            sum.msat += distance_msat;
            sum.skew_ppm += distance_msat * 1_000_000 / u128::from(channel.capacity_msat.max(1));
        }
        sum
    }

    /// Formats both measures, each with its reduction since `before`.
    fn row(&self, name: &str, before: &Distance, channels: usize) -> String {
        let reduction =
            |now: u128, before: u128| 100.0 - 100.0 * now as f64 / (before.max(1)) as f64;
        let btc = self.msat as f64 / MSAT_PER_BTC;
        let mean = self.skew_ppm as f64 / channels.max(1) as f64 / PPM_PER_PERCENT;
        let coins = reduction(self.msat, before.msat);
        let skew = reduction(self.skew_ppm, before.skew_ppm);
        format!("  {name:<24}{btc:>11.3} BTC{coins:>8.2} %{mean:>11.2} %{skew:>9.2} %\n")
    }
}

/// The net amount that leaves each channel's near end, in msat: in the optimum, and in the plan.
fn net_outflows(input: &Input, solution: &Solution) -> [Vec<i128>; 2] {
    let arcs = input.arcs();
    let mut optimum = vec![0i128; input.channels.len()];
    let mut plan = optimum.clone();
    let add = |outflows: &mut Vec<i128>, arc: usize, amount: u64| {
        let arc = &arcs[arc];
        let is_from_near = input.channels[arc.label as usize].near == arc.tail;
        outflows[arc.label as usize] +=
            if is_from_near { i128::from(amount) } else { -i128::from(amount) };
    };

    for (arc, &flow) in solution.optimum.flows_msat.iter().enumerate() {
        add(&mut optimum, arc, flow);
    }
    for cycle in &solution.plan.cycles {
        for &direction in &cycle.directions {
            let arc = solution.plan.directions.arcs(direction)[0];
            add(&mut plan, arc as usize, cycle.amount_msat);
        }
    }
    [optimum, plan]
}

pub fn text(input: &Input, args: &CirculateArgs, solution: &Solution) -> String {
    let channels = input.channels.len();
    let objective = match args.weigh {
        Objective::Skew => "objective: skew; each channel's capacity is normalized to 10^9 msat",
        Objective::Coins => "objective: coins; each msat closer to a target counts as one",
    };
    let mut text = format!(
        "{} nodes, {} of {} channels usable in both directions\nbalances {}, seed {}\n",
        input.nodes, input.usable_channels, input.channels_in_graph, input.balances, input.seed
    );
    text += &participation_notes(input);
    text += &format!("{objective}\n\n");
    text += &stage_table(solution);
    text += &format!(
        "\n  {:<24}{:>15}{:>10}{:>13}{:>11}\n",
        "off target", "coins", "gone", "mean skew", "gone"
    );

    let [optimum, plan] = net_outflows(input, solution);
    let before = Distance::after(input, &vec![0; channels]);
    text += &before.row("before", &before, channels);
    text += &Distance::after(input, &optimum).row("optimum", &before, channels);
    let name = format!("plan, at most {} hops", args.max_hops);
    text += &Distance::after(input, &plan).row(&name, &before, channels);

    text += &totals(args, solution);
    match peak_memory_kib() {
        Some(kib) => text + &format!("  {:<24}{:>12.1} MiB\n", "peak memory", kib as f64 / 1024.0),
        None => text + &format!("  {:<24}{:>12}\n", "peak memory", "unavailable"),
    }
}

/// Notes how many channels are excluded, and warns if the others contain no cycle.
fn participation_notes(input: &Input) -> String {
    let usable = input.usable_channels;
    let excluded = input.usable_channels - input.channels.len();
    let mut text = String::new();
    if excluded > 0 {
        text +=
            &format!("{excluded} of these {usable} have no balance in the file and are excluded\n");
    }
    if !input.has_cycle {
        let subject = if excluded > 0 { "the others" } else { "they" };
        text += &format!("no cycle is possible: {subject} form no loop of three or more nodes\n");
    }
    text
}

fn stage_table(solution: &Solution) -> String {
    let mut text = format!("  {:<24}{:>12}{:>14}\n", "stage, seconds", "clock", "CPU");
    let mut wall = 0.0;
    let mut cpu = Some(0.0);
    let format_cpu = |cpu: Option<f64>| cpu.map_or("-".to_owned(), |cpu| format!("{cpu:.3}"));

    for stage in &solution.stages {
        let stage_wall = stage.wall.as_secs_f64();
        let stage_cpu = stage.cpu.map(|cpu| cpu.as_secs_f64());
        text += &format!("  {:<24}{stage_wall:>12.3}{:>14}\n", stage.name, format_cpu(stage_cpu));
        if stage.name != "read" {
            wall += stage_wall;
            cpu = cpu.zip(stage_cpu).map(|(sum, stage_cpu)| sum + stage_cpu);
        }
    }
    text + &format!("  {:<24}{wall:>12.3}{:>14}\n", "total without reading", format_cpu(cpu))
}

fn totals(args: &CirculateArgs, solution: &Solution) -> String {
    let plan = &solution.plan;
    // The solver's values are in millionths of an msat.
    let to_msat = |micro: i128| micro / 1_000_000;
    let percent = |value: i128| 100.0 * value as f64 / plan.optimum.max(1) as f64;
    let mut text = format!(
        "\n  {:<24}{:>26} msat  proven, {} pivots\n",
        "value of the optimum",
        to_msat(plan.optimum),
        solution.optimum.pivots
    );

    let mut row = |name: &str, value: i128| {
        text += &format!("  {name:<24}{:>26} msat  {:>8.4} %\n", to_msat(value), percent(value));
    };
    row("split from the optimum", plan.cut_value);
    row("plan", plan.value);
    row("lost to the limits", plan.loss());
    row("gap to the bound", solution.gap);

    let hops: usize = plan.cycles.iter().map(|cycle| cycle.directions.len()).sum();
    let amount: u128 = plan.cycles.iter().map(|cycle| u128::from(cycle.amount_msat)).sum();
    let mean = hops as f64 / plan.cycles.len().max(1) as f64;
    text += &format!(
        "\n  {:<24}{:>12}\n  {:<24}{mean:>12.2}\n  {:<24}{:>12} msat\n",
        "cycles",
        plan.cycles.len(),
        "hops on average",
        "minimum amount",
        args.min_amount
    );
    text += &format!("  {:<24}{:>12.3} BTC\n", "total cycle amount", amount as f64 / MSAT_PER_BTC);
    let cycles_left =
        if plan.exhausted { "none" } else { "possibly: the effort or cycle limit was reached" };
    text + &format!("  {:<24}{cycles_left:>12}\n", "short cycles left")
}

/// The result as JSON. Unlike the summary, it lists every cycle with its hops and fees.
pub fn json(input: &Input, args: &CirculateArgs, solution: &Solution) -> Value {
    let plan = &solution.plan;
    let mut fees = CycleFees { input, arcs: input.arcs(), moved: BTreeMap::new() };
    let cycles = plan.cycles.iter().map(|cycle| fees.cycle(solution, cycle)).collect();
    let to_seconds = |duration: Duration| Value::number(format!("{:.6}", duration.as_secs_f64()));
    let stages = solution.stages.iter().map(|stage| {
        Value::table([
            ("stage", Value::text(stage.name)),
            ("seconds", to_seconds(stage.wall)),
            ("seconds_on_core", stage.cpu.map_or(Value::Null, to_seconds)),
        ])
    });
    let stages = Value::List(stages.collect());

    let peak = peak_memory_kib().map_or(Value::Null, Value::number);
    Value::table([
        ("nodes", Value::number(input.nodes)),
        ("channels", Value::number(input.channels.len())),
        ("channels_in_graph", Value::number(input.channels_in_graph)),
        ("channels_usable", Value::number(input.usable_channels)),
        ("closes_circle", Value::Bool(input.has_cycle)),
        ("balances", Value::text(&input.balances)),
        ("seed", Value::number(input.seed)),
        ("max_hops", Value::number(args.max_hops)),
        ("min_amount_msat", Value::text(args.min_amount)),
        ("optimum_exact", Value::text(plan.optimum)),
        ("bound_exact", Value::text(solution.bound)),
        ("value_exact", Value::text(plan.value)),
        ("cut_value_exact", Value::text(plan.cut_value)),
        ("loss_exact", Value::text(plan.loss())),
        ("loss_ppm", Value::number(plan.loss_ppm())),
        ("gap_exact", Value::text(solution.gap)),
        ("exhausted", Value::Bool(plan.exhausted)),
        ("pivots", Value::number(solution.optimum.pivots)),
        ("stages", stages),
        ("peak_memory_kib", peak),
        ("cycles", Value::List(cycles)),
    ])
}

/// Computes the fees of successive cycles. They depend on a cycle's marginal value, and so on the
/// amounts that earlier cycles have moved.
struct CycleFees<'a> {
    input: &'a Input,
    arcs: Vec<ResidualArc>,
    /// The amount moved so far in each direction of a channel, in msat.
    moved: BTreeMap<u32, u64>,
}

impl CycleFees<'_> {
    /// The JSON of the next cycle, with each payer's fee.
    fn cycle(&mut self, solution: &Solution, cycle: &PlannedCycle) -> Value {
        let first_arc =
            |&direction: &u32| self.arcs[solution.plan.directions.arcs(direction)[0] as usize];
        let arcs: Vec<ResidualArc> = cycle.directions.iter().map(first_arc).collect();

        // Each node's value is what it gains on its outgoing and on its incoming channel.
        let mut node_values = vec![0i128; arcs.len()];
        for (position, (&direction, arc)) in cycle.directions.iter().zip(&arcs).enumerate() {
            let before = self.moved.get(&direction).copied().unwrap_or_default();
            let after = before + cycle.amount_msat;
            let channel = &self.input.channels[arc.label as usize];
            let payer = usize::from(channel.near != arc.tail);
            let added_value = |end: usize| {
                let worth =
                    |amount| end_worth(channel, &self.input.rules, end, end != payer, amount);
                worth(after) - worth(before)
            };
            node_values[position] += added_value(payer);
            let next = (position + 1) % arcs.len();
            node_values[next] += added_value(1 - payer);
            self.moved.insert(direction, after);
        }

        let fees = split_fees(&node_values);
        let hop = |position: usize| {
            let arc = &arcs[position];
            let fee = fees.as_ref().and_then(|fees| fees.get(position));
            Value::table([
                ("channel", Value::text(&self.input.ids[arc.label as usize])),
                ("payer", Value::text(&self.input.pubkeys[arc.tail as usize])),
                ("payer_receives_msat", fee.map_or(Value::Null, Value::text)),
            ])
        };
        Value::table([
            ("amount_msat", Value::text(cycle.amount_msat)),
            ("value_exact", Value::text(cycle.value)),
            ("straight_back", Value::Bool(arcs.len() == 2)),
            ("hops", Value::List((0..arcs.len()).map(hop).collect())),
        ])
    }
}

/// The peak resident memory of this process. Only Linux reports it.
fn peak_memory_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
    line.split_whitespace().nth(1)?.parse().ok()
}
