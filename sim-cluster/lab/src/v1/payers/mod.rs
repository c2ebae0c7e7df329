//! Experiment B6: what does rebalancing change for payers who look for other routes, as real ones
//! do?
//!
//! The networks, balances and payments are those of `sim-cluster run`, without its processes. All
//! methods get the same; a method rebalances once an epoch and knows every balance.

mod search;

use debal_bench::BenchError;
use debal_bench::b1::state_name;
use debal_bench::experiment::{Experiment, Watch, measure, named};
use debal_bench::method::{Method, check};
use debal_bench::methods::Nothing;
use debal_bench::methods::exact::Exact;
use debal_bench::methods::swaps::Autoloop;
use debal_bench::report::{Column, Report};
use debal_bench::states::{State, TUNING_SEEDS};
use search::Payers;
use sim_cluster::cli::PayersOptions;
use sim_cluster::demand::{Amounts, DemandOptions, Pattern, Payment, schedule};
use sim_cluster::topology::{self, Graph};
use std::ops::Range;

/// Between two rebalancings, as in a cluster.
const EPOCH_MS: u64 = 5_000;
/// Of payments, as in a cluster.
const DURATION_MS: u64 = 75_000;
const PAYMENTS_PER_SECOND: f64 = 8.0;

const METRICS: [&str; 6] = ["delivered", "volume", "at_once", "in_vain", "ppm", "moved_sat"];

/// The table's columns.
pub const COLUMNS: [Column; 6] = [
    Column { metric: "delivered", heading: "delivered", digits: 3, interval: true },
    Column { metric: "volume", heading: "volume", digits: 2, interval: false },
    Column { metric: "at_once", heading: "at once", digits: 3, interval: true },
    Column { metric: "in_vain", heading: "in vain", digits: 2, interval: false },
    Column { metric: "ppm", heading: "ppm", digits: 0, interval: false },
    Column { metric: "moved_sat", heading: "moved sat", digits: 0, interval: false },
];

/// What is drawn: metric and title.
pub const PLOTS: [(&str, &str); 2] = [
    ("delivered", "Payments that eventually succeed"),
    ("at_once", "Payments that succeed at the first attempt"),
];

/// What one seed draws.
struct Setting {
    state: State,
    payments: Vec<Payment>,
    graph: Graph,
}

/// What a method's network did with the payments.
#[derive(Default)]
struct Reached {
    arrived: u32,
    at_once: u32,
    in_vain: u32,
    delivered_msat: u64,
    fees_msat: u64,
    moved_msat: u64,
}

struct Looking<'a>(&'a PayersOptions);

impl Looking<'_> {
    fn graph(&self, seed: u64) -> Result<Graph, BenchError> {
        let whole = match &self.0.graph {
            Some(path) => topology::load(path)?,
            None => topology::embedded()?,
        };
        let mut graph = match self.0.nodes {
            Some(nodes) => topology::cut(&whole, nodes, seed).map_err(BenchError::Usage)?,
            None => whole,
        };
        graph.channels.retain(topology::Channel::enabled_both_ways);
        Ok(graph)
    }
}

impl Experiment for Looking<'_> {
    type Setting = Setting;
    type Reached = Reached;

    fn metrics(&self) -> &'static [&'static str] {
        &METRICS
    }

    fn tuning_seeds(&self) -> Range<u64> {
        TUNING_SEEDS.start..TUNING_SEEDS.start + 1
    }

    fn setting(&self, seed: u64) -> Result<Setting, BenchError> {
        let graph = self.graph(seed)?;
        let demand = DemandOptions {
            pattern: Pattern::Drift,
            dag_share: f64::from(self.0.dag) / 100.0,
            load: self.0.load,
            payments_per_second: PAYMENTS_PER_SECOND,
            duration_ms: DURATION_MS,
            seed,
        };
        let payments = schedule(&graph, &demand, &Amounts::Fitted).map_err(BenchError::Usage)?;
        let state = State::draw(&graph, self.0.balances, seed)?;
        Ok(Setting { state, payments, graph })
    }

    fn reach(
        &self,
        setting: &Setting,
        method: &dyn Method,
        seed: u64,
    ) -> Result<Reached, BenchError> {
        let mut state = setting.state.clone();
        let mut payers = Payers::new(&setting.graph)?;
        let (mut reached, mut epoch) = (Reached::default(), 0);
        for payment in &setting.payments {
            let now = payment.at_ms / EPOCH_MS;
            if now > epoch {
                epoch = now;
                let outcome = method.settle(&state, seed.wrapping_mul(1_000).wrapping_add(now))?;
                check(method, &state, &outcome)?;
                let moved = outcome.cycles.iter().map(|(_, msat)| msat).sum::<u64>();
                reached.moved_msat = reached.moved_msat.saturating_add(moved);
                for (channel, held) in state.channels.iter_mut().zip(outcome.held_msat) {
                    channel.held_msat = held;
                }
            }
            let paid = payers.pay(&mut state, payment);
            reached.in_vain += paid.in_vain;
            if paid.arrived {
                reached.arrived += 1;
                reached.at_once += u32::from(paid.in_vain == 0);
                reached.delivered_msat = reached.delivered_msat.saturating_add(payment.amount_msat);
                reached.fees_msat = reached.fees_msat.saturating_add(paid.fee_msat);
            }
        }
        Ok(reached)
    }

    fn merit(&self, _: &Setting, reached: &Reached) -> f64 {
        f64::from(reached.arrived)
    }

    fn values(
        &self,
        setting: &Setting,
        _: &[&dyn Method],
        reached: &[Reached],
        _: u64,
    ) -> Result<Vec<Vec<f64>>, BenchError> {
        let count = setting.payments.len().max(1) as f64;
        let asked: u64 = setting.payments.iter().map(|payment| payment.amount_msat).sum();
        let values = |one: &Reached| {
            vec![
                f64::from(one.arrived) / count,
                one.delivered_msat as f64 / asked.max(1) as f64,
                f64::from(one.at_once) / count,
                f64::from(one.in_vain) / count,
                one.fees_msat as f64 / one.delivered_msat.max(1) as f64 * 1e6,
                one.moved_msat as f64 / 1e3,
            ]
        };
        Ok(reached.iter().map(values).collect())
    }
}

/// Runs the experiment. `watch` is told what is being done.
///
/// # Errors
/// [`BenchError`] of the graph, the demand or a method.
pub fn run(options: &PayersOptions, watch: &mut Watch<'_>) -> Result<Report, BenchError> {
    let all: Vec<Box<dyn Method>> = vec![
        Box::new(Nothing),
        Box::new(Exact { helpers: false }),
        Box::new(Exact { helpers: true }),
        Box::new(Autoloop { low: 0.3 }),
    ];
    let looking = Looking(options);
    let rows = measure(&looking, &named(all, &options.methods)?, options.seeds, watch)?;
    let graph = looking.graph(1)?;
    Ok(Report {
        experiment: "b6".to_owned(),
        graph: format!("{} nodes", graph.nodes.len()),
        seeds: options.seeds,
        state: state_name(options.balances).to_owned(),
        rows,
    })
}
