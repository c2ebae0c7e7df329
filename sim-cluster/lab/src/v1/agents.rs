//! CPU time per agent in a cluster run, for any build of the agent or a mix of builds.

use crate::tools::Failure;
use crate::tools::table::{Column, Table};
use sim_cluster::cli::RunOptions;
use sim_cluster::error::ClusterError;
use sim_cluster::launch::{NodeSpec, ProcessStarter, Running, Starter};
use sim_cluster::measure::ratio;
use sim_cluster::run::{CycleOutcome, Progress, RunPlan, run_arm};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tokio::signal::unix::{SignalKind, signal};

const COLUMNS: [Column; 7] = [
    ("rebalancing", 11, false),
    ("wall_s", 6, true),
    ("cpu_s_per_agent", 15, true),
    ("epochs_led", 10, true),
    ("planned", 7, true),
    ("committed", 9, true),
    ("lost_msat", 9, true),
];
/// The unit of CPU times in `/proc`, on every Linux architecture that Rust supports.
const TICKS_PER_S: u64 = 100;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// A `debal` binary; if several are given, they are assigned to nodes round-robin
    #[arg(long, value_name = "FILE", required = true)]
    agent: Vec<PathBuf>,
    /// Skip the arm without rebalancing
    #[arg(long)]
    one_arm: bool,
    #[command(flatten)]
    run: RunOptions,
}

struct RoundRobin(Vec<ProcessStarter>);

impl Starter for RoundRobin {
    fn start(&self, spec: &NodeSpec) -> Result<Box<dyn Running>, ClusterError> {
        self.0[spec.index % self.0.len()].start(spec)
    }
}

pub fn run(options: &Options) -> Result<(), Failure> {
    if options.run.network.backend != "ledger" {
        return Err(ClusterError::Usage("--backend: only `ledger` is measured".to_owned()).into());
    }
    let (plan, _) = sim_cluster::cli::plan(&options.run)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        // Dropping the measurement kills its agents.
        tokio::select! {
            measured = measure(options, &plan) => measured,
            _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
            _ = terminate.recv() => Err("interrupted".into()),
        }
    })?;
    if !options.run.keep {
        std::fs::remove_dir_all(&plan.directory)?;
    }
    Ok(())
}

async fn measure(options: &Options, plan: &RunPlan) -> Result<(), Failure> {
    let starter = |path: &PathBuf| ProcessStarter::new(path.clone(), vec!["agent".to_owned()]);
    let starter: Arc<dyn Starter> =
        Arc::new(RoundRobin(options.agent.iter().map(starter).collect()));
    let (agents, channels) = (plan.graph.nodes.len() as u64, plan.graph.channels.len());
    let title = format!("{agents} agents, {channels} channels, {} payments", plan.payments.len());
    let table = Table::start(options.run.json, "agents", &title, &COLUMNS);
    for rebalancing in [false, true].into_iter().skip(options.one_arm.into()) {
        let (started, ticks_before) = (Instant::now(), children_cpu_ticks()?);
        let arm = run_arm(plan, rebalancing, &starter, &Progress::standard()).await?;
        let (ticks, seen) = (children_cpu_ticks()? - ticks_before, &arm.observations);
        table.row(&[
            if rebalancing { "on" } else { "off" }.to_owned(),
            started.elapsed().as_secs().to_string(),
            format!("{:.2}", ratio(ticks, agents * TICKS_PER_S)),
            seen.epochs.values().filter(|epoch| epoch.leader().is_some()).count().to_string(),
            seen.planned.values().sum::<u64>().to_string(),
            seen.cycles_with(CycleOutcome::Committed).count().to_string(),
            arm.audit.lost_msat.to_string(),
        ]);
    }
    Ok(())
}

/// User and system time of all child processes that have been reaped (`cutime` and `cstime`).
fn children_cpu_ticks() -> Result<u64, Failure> {
    let stat = std::fs::read_to_string("/proc/self/stat")
        .map_err(|error| format!("CPU time is read from /proc, which needs Linux: {error}"))?;
    let (_, fields) = stat.rsplit_once(')').ok_or("unexpected format of /proc/self/stat")?;
    let times = fields.split_whitespace().skip(13).take(2).map(str::parse::<u64>);
    Ok(times.sum::<Result<u64, _>>()?)
}
