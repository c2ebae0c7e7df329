//! Lets `debal-lab` accept the options and input files of `sim-cluster run`.
//!
//! A simulation passes its command-line arguments to the cluster's own parser and readers. The same
//! options thus give both programs the same network, payments and settings.

use super::Arguments;
use super::experiment::{GroupCommand, Prepared};
use super::invocation::{self, Invocation};
use super::workload::LONG_REPLAY_MS;
use crate::demand::replay::{ReplayOptions, replay};
use crate::demand::trace::{self, Trace};
use crate::error::ClusterError;
use crate::group::{AgentSettings, Goal, Preset, RecordedSettings, Tuning};
use crate::run::experiment::Arm;
use crate::scenario::{REAL_EPOCH_MS, Scenario};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory as _};
use debal::config::MemberSettings;
use debal_plan::topology::{Graph, NodeNames};
use debal_text::RowNotes;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use crate::demand::Payment;
pub use crate::nodes::{Senders, max_fee_msat};

/// The ids of the options that describe a network, and of those that describe its payments.
const NETWORK_OPTIONS: [&str; 3] = ["scenario", "topology", "balances"];
const WORKLOAD_OPTIONS: [&str; 10] = [
    "trace",
    "trace_mode",
    "trace_speed",
    "duration",
    "payments_per_second",
    "load",
    "demand",
    "dag_share",
    "epoch_ms",
    "delta_t",
];
const SETTINGS_OPTIONS: [&str; 6] = ["set", "goal", "kappa", "theta", "tau", "scorer"];
/// The simulation defines options with these names itself, because they take more values there.
const SIMULATION_OPTIONS: [&str; 10] =
    ["nodes", "members", "senders", "arms", "seed", "seeds", "json", "csv", "svg", "html"];

/// The options of `run` on the command line of a simulation. Those that it does not support are
/// hidden, and [`Self::check`] refuses them.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The values of the given options of `run`, by id.
    values: BTreeMap<String, Vec<OsString>>,
    /// The ids of all given options, with the simulation's own.
    given: BTreeSet<String>,
}

/// The network, the payments and the settings of one seed.
#[derive(Clone, Debug)]
pub struct RunInputs {
    /// The nodes and channels.
    pub graph: Graph,
    /// The initial balance of each channel's first end.
    pub first_msat: Vec<u64>,
    /// The nodes that run an agent.
    pub members: Vec<usize>,
    /// The payments, in the order of their times.
    pub payments: Vec<Payment>,
    /// A description of the payments' origin.
    pub source: String,
    /// The duration of the payments.
    pub duration_ms: u64,
    /// The length of an epoch, on the clock of the payments.
    pub epoch_ms: u64,
    /// The scenario's senders.
    pub senders: Senders,
    /// The agents' settings.
    pub agents: AgentInputs,
}

/// The settings of the agents.
#[derive(Clone, Debug)]
pub struct AgentInputs {
    /// The settings of a group's members.
    pub together: MemberSettings,
    /// The settings of lone agents.
    pub alone: MemberSettings,
    /// The value of `policy.theta`.
    pub theta: f64,
    /// Every key that an option or a `DEBAL_*` variable has set.
    pub set: BTreeMap<String, String>,
    /// The model files that the keys in `set` name, which replace the built-in models.
    pub model_files: Vec<PathBuf>,
}

fn option_name(id: &str) -> String {
    format!("--{}", id.replace('_', "-"))
}

fn is_supported(id: &str) -> bool {
    NETWORK_OPTIONS.contains(&id)
        || WORKLOAD_OPTIONS.contains(&id)
        || SETTINGS_OPTIONS.contains(&id)
}

/// The options of `run` that the simulation does not define itself.
fn options_of_run() -> Vec<clap::Arg> {
    let program = Arguments::command();
    let options = program.find_subcommand("run").into_iter().flat_map(Command::get_arguments);
    let shared = options.filter(|option| !SIMULATION_OPTIONS.contains(&option.get_id().as_str()));
    shared.cloned().collect()
}

impl clap::Args for ClusterOptions {
    fn augment_args(command: Command) -> Command {
        command.args(options_of_run().into_iter().map(|option| {
            let is_hidden = !is_supported(option.get_id().as_str());
            option.hide(is_hidden).help_heading("As in `sim-cluster run`").display_order(0)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for ClusterOptions {
    /// `ClusterOptions` must be the first field of the struct that contains it, because clap's
    /// derived parser removes the values of earlier fields from `matches`.
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let ids = matches.ids().map(clap::Id::as_str);
        let given = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        let given: BTreeSet<String> = given.map(str::to_owned).collect();

        let mut values = BTreeMap::new();
        for option in options_of_run() {
            let Some(id) = given.get(option.get_id().as_str()) else { continue };
            let arguments = matches.get_raw(id).into_iter().flatten().map(ToOwned::to_owned);
            values.insert(id.clone(), arguments.collect());
        }
        Ok(Self { values, given })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl ClusterOptions {
    /// Whether the command line has the option with this id, which may be the simulation's own.
    #[must_use]
    pub fn is_given(&self, id: &str) -> bool {
        self.given.contains(id)
    }

    fn first_given(&self, ids: &[&str]) -> Option<String> {
        ids.iter().find(|id| self.is_given(id)).map(|id| option_name(id))
    }

    /// The name of a given option that describes the payments.
    #[must_use]
    pub fn workload_option(&self) -> Option<String> {
        self.first_given(&WORKLOAD_OPTIONS)
    }

    /// The name of a given option that describes the network or its payments.
    #[must_use]
    pub fn scenario_option(&self) -> Option<String> {
        self.first_given(&NETWORK_OPTIONS).or_else(|| self.workload_option())
    }

    /// The topology and the trace, if they are given.
    pub fn input_files(&self) -> impl Iterator<Item = PathBuf> {
        let files = ["topology", "trace"].into_iter().filter_map(|id| self.values.get(id));
        files.flatten().map(PathBuf::from)
    }

    /// Refuses the options that only real nodes support.
    ///
    /// # Errors
    /// One of them is given.
    pub fn check(&self) -> Result<(), ClusterError> {
        match self.values.keys().find(|id| !is_supported(id)) {
            Some(id) => Err(ClusterError::Usage(format!(
                "the simulation cannot honour {}; remove it, or use `sim-cluster run`",
                option_name(id)
            ))),
            None => Ok(()),
        }
    }

    /// Parses the given options and `extra_arguments` as the command line of `sim-cluster run`.
    fn command(&self, extra_arguments: Vec<OsString>) -> Result<GroupCommand, ClusterError> {
        let mut arguments: Vec<OsString> = vec!["sim-cluster".into(), "run".into()];
        for (id, values) in &self.values {
            let option = OsString::from(format!("{}=", option_name(id)));
            for value in values {
                let mut argument = option.clone();
                argument.push(value);
                arguments.push(argument);
            }
        }

        match invocation::parse(arguments.into_iter().chain(extra_arguments)) {
            Ok(Invocation::Group(mut command)) => {
                command.run.network.is_simulated = true;
                Ok(command)
            }
            Ok(_) => Err(ClusterError::Usage("these are not options of `run`".to_owned())),
            Err(error) => {
                // The usage that follows the first line is that of the other program.
                let text = error.to_string();
                let problem = text.lines().next().unwrap_or_default();
                Err(ClusterError::Usage(problem.trim_start_matches("error: ").to_owned()))
            }
        }
    }

    /// Reads the files, and draws the rest from the seed. `extra_arguments` are passed to `run`,
    /// and `preset` has settings as `KEY=VALUE`, which the user's own replace.
    ///
    /// # Errors
    /// An option or a file is invalid.
    pub fn inputs(
        &self,
        seed: u64,
        mut extra_arguments: Vec<OsString>,
        preset: &[&str],
    ) -> Result<RunInputs, ClusterError> {
        extra_arguments.push(format!("--seed={seed}").into());
        let Prepared { plan, settings, experiment, warnings } =
            self.command(extra_arguments)?.prepare()?;

        let goal = experiment.agents.recorded.goal;
        let load = |arm| {
            let mut flags =
                experiment.scenario.preset(goal, arm).map(Preset::flags).unwrap_or_default();
            flags.extend(preset.iter().copied().map(str::to_owned));
            experiment.agents.member_settings(flags, goal)
        };
        let agents = AgentInputs::new(&experiment.agents, load(Arm::Together)?, load(Arm::Alone)?)?;
        warnings.iter().for_each(|warning| super::warn(warning));

        // A simulation does not run in real time, so a long trace can use a real group's epoch
        // length instead of the cluster's short one.
        let has_real_times = settings.is_replay()
            && plan.duration_ms > LONG_REPLAY_MS
            && self.first_given(&["epoch_ms", "delta_t"]).is_none();
        Ok(RunInputs {
            graph: plan.graph,
            first_msat: plan.first_msat,
            members: experiment.members,
            payments: plan.payments,
            source: settings.amounts,
            duration_ms: plan.duration_ms,
            epoch_ms: if has_real_times { REAL_EPOCH_MS } else { plan.epoch_ms },
            senders: experiment.senders,
            agents,
        })
    }

    /// Only the agents' settings, for a simulation that has its own network. The goal is `balance`
    /// unless an option names another.
    ///
    /// # Errors
    /// A setting or a model file is invalid.
    pub fn agents(&self, preset: &[&str]) -> Result<AgentInputs, ClusterError> {
        let given = self.command(Vec::new())?.options.assignments(Scenario::Mainnet)?;
        let settings = AgentSettings::new(given, Tuning::Defaults, Goal::Balance)?;

        let flags: Vec<String> = preset.iter().copied().map(str::to_owned).collect();
        let together = settings.member_settings(flags.clone(), Goal::Balance)?;
        let alone = [flags.clone(), Preset::AllChannels.flags()].concat();
        let alone = settings.member_settings(alone, Goal::Balance)?;
        let agents = AgentInputs::new(&settings, together, alone)?;

        let unused = settings.models_without_effect(flags, Goal::Balance)?;
        unused.iter().for_each(|warning| super::warn(warning));
        Ok(agents)
    }
}

impl AgentInputs {
    /// Fails if a model file cannot be used. An agent would fall back to its built-in model
    /// instead.
    fn new(
        settings: &AgentSettings,
        together: MemberSettings,
        alone: MemberSettings,
    ) -> Result<Self, ClusterError> {
        together.own_models().map_err(|error| ClusterError::Usage(error.to_string()))?;
        let model_files = settings.model_files().collect();
        let RecordedSettings { theta, set, .. } = settings.recorded.clone();
        Ok(Self { together, alone, theta, set, model_files })
    }
}

/// Reads the payments of a trace of any length, in the order of their times. A row is skipped with
/// a warning unless its sender and recipient are two nodes of the graph.
///
/// # Errors
/// The file is invalid, or no payment is left.
pub fn read_trace(path: &Path, graph: &Graph) -> Result<Vec<Payment>, ClusterError> {
    let file = path.display().to_string();
    let text = trace::read_text(path)?;
    let trace = Trace::new(&file, &text)?;

    let mut notes = RowNotes::default();
    let rows = trace.payments(&NodeNames::new(graph), &mut notes)?;
    let options = ReplayOptions {
        load: 1.0,
        payments_per_second: 1.0,
        speed: 1.0,
        duration_ms: None,
        max_hours: u64::MAX,
    };
    let replayed = replay(&rows, &options, &mut notes);

    let unused = trace.unused_columns().join(", ");
    if !unused.is_empty() {
        super::warn(&format!("{file}: ignored columns: {unused}"));
    }
    notes.sentences("line").for_each(|note| super::warn(&format!("{file}, {note}")));
    Ok(replayed.map_err(|error| ClusterError::Usage(format!("{file}: {error}")))?.payments)
}
