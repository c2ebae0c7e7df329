//! The options of `run` and `up`, and the plan and the experiment that follow from them.
//!
//! An experiment sends the same payments once in each *arm*: without rebalancing (`off`), with each
//! member rebalancing by itself (`alone`), and with the members in a group (`together`).

use super::options::{RunOptions, fraction};
use super::run::plan_on;
use super::topology::{self, Overrides};
use crate::balances::StartingBalances;
use crate::error::ClusterError;
use crate::fault::{Fault, ScheduledFault, find_member};
use crate::group::{AgentSettings, Goal, RouteScorer, Tuning};
use crate::nodes::Senders;
use crate::report::SettingsReport;
use crate::results::ResultFiles;
use crate::run::RunPlan;
use crate::run::experiment::{Arm, Experiment};
use crate::run::pace::{MAX_SLOWDOWN, Pace};
use crate::scenario::{Scenario, economy, network, routers};
use clap::Args;
use std::path::PathBuf;

/// The payments of `up` without `--duration` repeat after this time.
const LAP_S: f64 = 600.0;
/// The longest epoch, which is that of a real group.
const MAX_EPOCH_S: u64 = 600;

// A doc comment would replace the command's help.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Experiments on a group")]
pub(super) struct ExperimentOptions {
    /// What the members rebalance for (rebalancing.goal) [default: balance; earnings in the
    /// economy, or with rebalancing.policy or enforce_target]
    #[arg(long, value_enum)]
    goal: Option<Goal>,
    /// How customers route payments [default: retrying; fixed in the scenario network, and fresh in
    /// routers]
    #[arg(long, value_enum)]
    senders: Option<Senders>,
    /// Inject a fault: kill-leader, kill:NAME, restart:NAME, partition, heal or fail-hop; may be
    /// repeated
    #[arg(long, value_name = "NAME@SECONDS")]
    fault: Vec<ScheduledFault>,
    /// Set a key of docs/configuration.md for all agents; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    pub(super) set: Vec<(String, String)>,
    /// A node requests liquidity below this outbound share (policy.kappa)
    #[arg(long, value_name = "SHARE", value_parser = fraction)]
    kappa: Option<f64>,
    /// A channel requests liquidity when either side is below this share (policy.theta)
    #[arg(long, value_name = "SHARE", value_parser = fraction)]
    theta: Option<f64>,
    /// A channel requests liquidity this long before its forecast depletion, such as 600 or 2h
    /// (policy.tau_s)
    #[arg(long, value_name = "SECONDS", value_parser = tau)]
    tau: Option<Tau>,
    /// Length of an epoch, such as 5 or 10min; the same as --epoch-ms
    #[arg(long, value_name = "SECONDS", value_parser = epoch_seconds, conflicts_with = "epoch_ms")]
    delta_t: Option<u64>,
    /// Score cycles with the GNN, or with one fixed prior (group.gnn) [default: gnn]
    #[arg(long, value_enum)]
    scorer: Option<RouteScorer>,
    /// Run payments and epochs N times slower [default: as this machine needs; 1 with --epoch-ms]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_SLOWDOWN)))]
    slowdown: Option<u32>,
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Experiments on a group")]
pub(super) struct ComparisonOptions {
    /// The arms to run, separated by commas [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(super) arms: Vec<Arm>,
    /// Do not fail a hop on purpose, as the economy and the routers do unless --fault is given
    #[arg(long, conflicts_with = "fault")]
    pub(super) no_fault: bool,
    /// Repeat the run with this many seeds from --seed on, and print means with 95 % intervals
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub(super) seeds: u32,
    /// Run the arms alone and together once more, with this key set; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    pub(super) variant: Vec<(String, String)>,
    #[command(flatten)]
    pub(super) files: ResultFiles,
}

#[derive(Clone, Debug, Args)]
pub(super) struct UpOptions {
    /// Leave one member's node without an agent, and print the command that joins the library's
    /// example to the group
    #[arg(long)]
    spare: bool,
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

fn seconds(text: &str) -> Result<u64, String> {
    debal_text::amount::in_unit(text, "s")
        .map_err(|error| format!("{error}; write a time as 600, 10min or 2h"))
}

fn epoch_seconds(text: &str) -> Result<u64, String> {
    let length_s = Some(seconds(text)?).filter(|length_s| (1..=MAX_EPOCH_S).contains(length_s));
    length_s.ok_or_else(|| "an epoch lasts from one second to ten minutes".to_owned())
}

/// The value of `--tau`. A small number without a unit gets a warning, as hours may be meant.
#[derive(Clone, Copy, Debug)]
struct Tau {
    seconds: u64,
    has_unit: bool,
}

fn tau(text: &str) -> Result<Tau, String> {
    Ok(Tau { seconds: seconds(text)?, has_unit: text.contains(char::is_alphabetic) })
}

#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Run(ComparisonOptions),
    Up(UpOptions),
}

/// A command line that starts a group.
#[derive(Clone, Debug)]
pub(super) struct GroupCommand {
    pub(super) purpose: Purpose,
    pub(super) scenario: Scenario,
    pub(super) run: RunOptions,
    pub(super) overrides: Overrides,
    pub(super) options: ExperimentOptions,
}

/// A checked command, ready to run.
pub(super) struct Prepared {
    pub(super) plan: RunPlan,
    pub(super) settings: SettingsReport,
    pub(super) experiment: Experiment,
    /// Options that probably do not do what the user expects.
    pub(super) warnings: Vec<String>,
}

impl ExperimentOptions {
    /// The configuration keys and values that `--set`, the other options and the scenario give to
    /// all agents. Fails if `--set` and another option set the same key.
    pub(super) fn assignments(
        &self,
        scenario: Scenario,
    ) -> Result<Vec<(String, String)>, ClusterError> {
        let mut all = self.set.clone();
        for (key, value) in [
            (Goal::KEY, self.goal.map(|goal| goal.name().to_owned())),
            ("policy.kappa", self.kappa.map(|share| share.to_string())),
            ("policy.theta", self.theta.map(|share| share.to_string())),
            ("policy.tau_s", self.tau.map(|tau| tau.seconds.to_string())),
            ("group.gnn", self.scorer.map(|scorer| (scorer == RouteScorer::Gnn).to_string())),
        ] {
            let Some(value) = value else { continue };
            if all.iter().any(|(given, _)| given == key) {
                return Err(ClusterError::Usage(format!(
                    "--set {key}: another option sets it too"
                )));
            }
            all.push((key.to_owned(), value));
        }

        // The scenario's value goes first, so that a later one from the user overrides it.
        if scenario == Scenario::Routers {
            all.insert(0, ("policy.announce_limits".to_owned(), "true".to_owned()));
        }
        Ok(all)
    }
}

impl GroupCommand {
    /// Checks everything that can be checked before a process starts.
    pub(super) fn prepare(&self) -> Result<Prepared, ClusterError> {
        let is_interactive = matches!(self.purpose, Purpose::Up(_));
        let is_endless = is_interactive && self.run.duration.is_none();
        let mut given = self.run.clone();
        let delta_t_ms = self.options.delta_t.map(|seconds| seconds * 1_000);
        given.network.epoch_ms = given.network.epoch_ms.or(delta_t_ms);
        let duration = if is_endless { Some(LAP_S) } else { given.duration };
        let run = RunOptions { duration, ..given.clone() };

        let ((plan, settings), mut members) = match self.scenario {
            Scenario::Economy => (economy_plan(run, is_interactive)?, economy::MEMBERS.collect()),
            Scenario::Network => (network_plan(run)?, (0..network::NODES).collect()),
            Scenario::Routers => (routers_plan(run)?, routers::MEMBERS.collect()),
            Scenario::Mainnet => {
                let network = topology::for_group(&run.network, self.overrides)?;
                // A replayed trace repeats after its own length.
                given.workload.lap_ms = is_endless.then_some(LAP_S as u64 * 1_000);
                let (plan, settings) = plan_on(&given, network.graph)?;
                ((RunPlan { first_msat: network.first_msat, ..plan }, settings), network.members)
            }
        };

        let spare = match self.purpose {
            Purpose::Up(UpOptions { spare: true }) => members.pop(),
            _ => None,
        };

        let tuning = if is_interactive { Tuning::Interactive } else { Tuning::Defaults };
        let experiment = Experiment {
            scenario: self.scenario,
            members,
            spare,
            arms: self.arms(),
            faults: self.faults(settings.duration_s),
            agents: AgentSettings::new(
                self.options.assignments(self.scenario)?,
                tuning,
                self.scenario.default_goal(),
            )?,
            senders: self.options.senders.unwrap_or(self.scenario.default_senders()),
            // If the user gives the epoch length but no `--slowdown`, the run is not slowed down.
            pace: match self.options.slowdown.or(given.network.epoch_ms.and(Some(1))) {
                Some(slowdown) => Pace::Fixed { slowdown },
                None => Pace::Automatic,
            },
            is_interactive,
            is_endless,
        };

        let warnings = self.warnings(&plan, &experiment)?;
        let prepared = Prepared { plan, settings, experiment, warnings };
        prepared.check_faults()?;
        Ok(prepared)
    }

    /// The files that a run reads.
    pub(super) fn input_files(&self, prepared: &Prepared) -> Vec<PathBuf> {
        let given = self.run.network.topology.iter().chain(&self.run.trace).cloned();
        given.chain(prepared.experiment.agents.model_files()).collect()
    }

    fn warnings(
        &self,
        plan: &RunPlan,
        experiment: &Experiment,
    ) -> Result<Vec<String>, ClusterError> {
        let mut warnings = experiment.agents.unused_models(experiment, &plan.graph)?;

        if let Some(Tau { seconds: seconds @ 1..60, has_unit: false }) = self.options.tau {
            warnings.push(format!("--tau is {seconds} seconds; for hours, write --tau {seconds}h"));
        }
        if !experiment.is_endless && plan.duration_ms < 2 * plan.epoch_ms {
            warnings.push("the payments end within two epochs; raise --duration".to_owned());
        }
        Ok(warnings)
    }

    pub(super) fn arms(&self) -> Vec<Arm> {
        let is_chosen = |arm: &Arm| match &self.purpose {
            Purpose::Run(run) => run.arms.is_empty() || run.arms.contains(arm),
            Purpose::Up(_) => *arm == Arm::Together,
        };
        Arm::ALL.into_iter().filter(is_chosen).collect()
    }

    /// Whether the run fails a hop without `--fault`, so that the user sees a rollback.
    pub(super) fn demonstrates_rollback(&self) -> bool {
        matches!(self.purpose, Purpose::Run(ComparisonOptions { no_fault: false, .. }))
            && self.scenario.rollback_at().is_some()
            && self.options.fault.is_empty()
            && self.arms().contains(&Arm::Together)
    }

    fn faults(&self, duration_s: f64) -> Vec<ScheduledFault> {
        if let Some(share) = self.scenario.rollback_at().filter(|_| self.demonstrates_rollback()) {
            return vec![ScheduledFault {
                fault: Fault::FailHop,
                at_s: (duration_s * share).floor(),
            }];
        }
        let mut faults = self.options.fault.clone();
        faults.sort_by(|one, other| one.at_s.total_cmp(&other.at_s));
        faults
    }
}

impl Prepared {
    fn check_faults(&self) -> Result<(), ClusterError> {
        let Self { plan, settings, experiment, .. } = self;
        for scheduled in &experiment.faults {
            let refuse = |reason| ClusterError::Usage(format!("--fault {scheduled}: {reason}"));
            if !experiment.arms.contains(&Arm::Together) {
                return Err(refuse("faults strike the arm together; add it to --arms".to_owned()));
            }
            if !experiment.is_endless && scheduled.at_s >= settings.duration_s {
                return Err(refuse(format!(
                    "the payments end at {} s; raise --duration",
                    settings.duration_s
                )));
            }
            if let Fault::Kill(name) | Fault::Restart(name) = &scheduled.fault {
                find_member(&plan.graph, &experiment.members, name)
                    .map_err(|error| refuse(error.to_string()))?;
            }
        }
        Ok(())
    }
}

fn network_plan(mut options: RunOptions) -> Result<(RunPlan, SettingsReport), ClusterError> {
    options.network.balances = StartingBalances::OneSided;
    options.dag_share = 0.0;
    options.payments_per_second = network::PAYMENTS_PER_SECOND.into();
    options.duration = options.duration.or(Some(network::DURATION_S));

    let (mut plan, mut settings) = plan_on(&options, network::graph(options.network.seed))?;
    plan.first_msat = network::first_msat(&plan.graph, plan.seed);
    plan.payments = network::payments(plan.duration_ms, plan.seed);
    settings.amounts = format!("{} sat each", network::AMOUNT_SAT);
    Ok((plan, settings))
}

fn routers_plan(mut options: RunOptions) -> Result<(RunPlan, SettingsReport), ClusterError> {
    options.dag_share = 0.2;
    options.payments_per_second = routers::PAYMENTS_PER_SECOND.into();
    options.duration = options.duration.or(Some(routers::DURATION_S));

    let (mut plan, mut settings) = plan_on(&options, routers::graph(options.network.seed))?;
    plan.first_msat = routers::first_msat(&plan.graph, plan.seed);
    plan.payments = routers::payments(plan.duration_ms, plan.seed);
    settings.amounts = format!("log-normal, with a median of {} sat", routers::MEDIAN_SAT);
    Ok((plan, settings))
}

fn economy_plan(
    mut options: RunOptions,
    is_interactive: bool,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    options.network.balances = StartingBalances::Half;
    options.dag_share = 0.0;
    options.duration = options.duration.or(Some(economy::DURATION_S));

    let graph = if is_interactive { economy::lasting_graph() } else { economy::graph() };
    let (mut plan, mut settings) = plan_on(&options, graph)?;
    plan.first_msat = economy::first_balances_msat(&plan.graph, plan.seed);
    plan.payments = economy::payments(options.payments_per_second, plan.duration_ms, plan.seed)
        .map_err(ClusterError::Usage)?;
    economy::AMOUNTS_NAME.clone_into(&mut settings.amounts);
    Ok((plan, settings))
}
