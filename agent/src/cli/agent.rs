//! `debal agent`: reads the configuration, and runs the agent until it stops.
//!
//! The log goes to standard error, and never contains a secret.

use super::log::Log;
use super::{CommandOutput, Failure, locate};
use crate::api::PAUSED;
use crate::config::volume;
use crate::config::{AgentConfig, IgnoredSetting, LiquidityConfig, NodeAccess, Sources};
use crate::daemon::{Daemon, configured_node};
use crate::error::StartError;
use crate::fees::keys_not_in_force;
use crate::liquidity::full_disk;
use crate::store::DEFAULT_DIRECTORY;
use crate::store::{CONFIG_NAME, DataDir};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The number of runtime threads, which serve the network and the control socket.
const WORKER_THREADS: usize = 2;
const DISK_POLL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The configuration file [default: debal.toml here or in the data directory].
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = super::args::home_path())]
    config: Option<PathBuf>,
    /// The agent's data directory, which has its configuration file.
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: Option<PathBuf>,
    /// Override one key of the configuration; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Serve the dashboard, on 127.0.0.1:8088 unless web.listen is set.
    #[arg(long)]
    web: bool,
    /// Check the configuration, print non-default values, and exit.
    #[arg(long)]
    check: bool,
    /// At the first start, create the identity and a configuration that bakes a macaroon.
    #[arg(long, conflicts_with = "check")]
    init: bool,
    /// While the configuration is invalid, show a notice at DEBAL_WEB_LISTEN instead of exiting.
    #[arg(long, conflicts_with = "check")]
    wait_for_config: bool,
}

/// The named configuration file or the usual one, with the environment and `--set` on top.
pub(super) fn sources(config: Option<PathBuf>, flags: Vec<String>) -> Sources {
    // With `--set`, a command can describe an agent that has no file, so the search does not fall
    // back to an installed agent's file.
    let file = config.or_else(if flags.is_empty() { locate::config } else { locate::agent_config });
    Sources { file, environment: std::env::vars().collect(), flags }
}

/// The configuration file of a data directory. It need not exist.
pub(super) fn config_of(directory: PathBuf) -> PathBuf {
    locate::config_in(directory.clone()).unwrap_or_else(|| directory.join(CONFIG_NAME))
}

/// Adds the unknown `DEBAL_` environment variables to a failure's message, because a misspelt one
/// may be its cause.
pub(super) fn with_unknown_variables(mut failure: Failure) -> Failure {
    let unknown =
        std::env::vars().filter_map(|(name, value)| IgnoredSetting::unknown(&name, &value));
    failure.message.extend(unknown.map(|variable| format!("\n{variable}")));
    failure
}

/// The configuration file of a command that changes it.
pub(super) fn existing_config(
    config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
) -> Result<PathBuf, Failure> {
    let in_directory = |directory: PathBuf| {
        // Only a directory from `DEBAL_DATA_DIR` may have its file in the usual places.
        let is_inherited = super::args::data_dir_from_environment().as_ref() == Some(&directory);
        let found = locate::config_in(directory.clone())
            .or_else(|| locate::agent_config().filter(|_| is_inherited));
        found.unwrap_or_else(|| directory.join(CONFIG_NAME))
    };
    let found = config.or_else(|| data_dir.map(in_directory)).or_else(locate::config);
    let text = "there is no debal.toml here; pass --config FILE, or run `debal init`";
    found.ok_or_else(|| Failure::usage(text))
}

/// Prepares a first start, and returns the configuration file.
fn initialize(args: &Args) -> Result<PathBuf, Failure> {
    let flag = args.set.iter().rev().find_map(|flag| flag.strip_prefix("data_dir="));
    let named_directory = flag.map(PathBuf::from).or_else(super::args::data_dir_from_environment);
    let config = args
        .config
        .clone()
        .or_else(locate::agent_config)
        .or_else(|| locate::config_in(named_directory.clone()?));

    let mut directory = match &config {
        Some(file) if file.exists() => {
            AgentConfig::load(sources(config.clone(), args.set.clone()))?.data_dir
        }
        Some(file) => named_directory.unwrap_or_else(|| file.with_file_name("")),
        None => named_directory.unwrap_or_else(|| DEFAULT_DIRECTORY.into()),
    };

    // In a new volume that belongs to another user, the agent uses a subdirectory of its own.
    if volume::is_foreign(&directory) && !DataDir::new(&directory).has_identity() {
        directory.push(volume::SUBDIRECTORY);
    }
    if volume::is_foreign(&directory) {
        return Err(Failure::invalid(format!(
            "{} belongs to another user; run the agent as that user, or change the owner",
            directory.display()
        )));
    }

    let config = config.unwrap_or_else(|| directory.join(CONFIG_NAME));
    crate::init::create_if_new(&directory, &config).map_err(Failure::failed)?;
    Ok(config)
}

/// The configuration of `debal agent`, read and validated.
pub(crate) struct Launch {
    pub(crate) config: AgentConfig,
    pub(crate) liquidity: LiquidityConfig,
    pub(super) check_only: bool,
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        if error.is_input() { Self::invalid(error) } else { Self::failed(error) }
    }
}

impl Launch {
    pub(super) fn load(mut args: Args) -> Result<Self, Failure> {
        if let Some(directory) = args.data_dir.take() {
            // `DEBAL_DATA_DIR` would override the file's directory, but this option takes
            // precedence.
            if super::args::data_dir_from_environment().is_some() {
                args.set.push(format!("data_dir={}", directory.display()));
            }
            args.config = Some(config_of(directory));
        }

        match Self::read(args.clone()) {
            Err(failure) if args.wait_for_config => {
                super::config_wait::until_valid(failure, || Self::read(args.clone()))
            }
            read => read,
        }
    }

    fn read(args: Args) -> Result<Self, Failure> {
        let file = if args.init { Some(initialize(&args)?) } else { args.config };
        let mut sources = sources(file.clone(), args.set);
        // `--check` falls back to an installed agent's file, unless variables describe an agent.
        if !args.check || locate::variables_describe_agent() {
            sources.file = file.clone().or_else(locate::agent_config);
        }
        if file.is_none() {
            warn_of_second_config(sources.file.as_deref());
        }

        if args.web && !sources.flags.iter().any(|flag| flag.starts_with("web.listen=")) {
            sources
                .flags
                .push(format!("web.listen={}", dashboard_address(sources.file.as_deref())));
        }
        if needs_data_dir(&sources) {
            sources.flags.push(format!("data_dir={DEFAULT_DIRECTORY}"));
        }

        let config = AgentConfig::load(sources.clone())?;
        DataDir::new(&config.data_dir).check_config(&sources)?;
        let liquidity = LiquidityConfig::load(&sources)?;
        Ok(Self { config, liquidity, check_only: args.check })
    }

    pub(super) fn check(&self) -> Result<CommandOutput, Failure> {
        let config = &self.config;
        super::log::log_filter(&config.log)?;
        let changes = self.liquidity.sources.changes()?;
        let node = configured_node(config)?;
        // If the agent has yet to bake its own macaroon, check the one that it will bake from.
        match self.liquidity.baking().filter(|baking| baking.is_pending()) {
            Some(baking) => drop(crate::node::lnd_config(&baking.admin_place())?),
            None => node.check_files()?,
        }

        let mut warnings = self.fee_warnings(&node.access);
        for error in self.liquidity.model_files().errors() {
            if error.is_missing_file() {
                return Err(Failure::invalid(error.describe()));
            }
            warnings.push(error.describe());
        }
        warnings.extend(self.liquidity.sources.ignored_settings().iter().map(ToString::to_string));

        let is_paused = !config.rebalancing || DataDir::new(&config.data_dir).is_paused();
        let mode = self.liquidity.mode();
        let name = mode.unwrap_or_default().name();
        let json = json!({
            "network": null,
            "mode": name,
            "data_dir": config.data_dir,
            "rebalancing": !is_paused,
            "warnings": warnings,
        });

        let is_member = DataDir::new(&config.data_dir).has_group();
        let role = if is_member { "group member" } else { "standalone Lightning node" };
        let warning = |text: &String| debal_text::wrapped(&format!("warning: {text}"), 2);
        let warnings: String = warnings.iter().map(warning).collect();
        let paused = if is_paused { format!("{PAUSED}\n") } else { String::new() };
        let text =
            format!("{changes}{warnings}configuration is valid: {role}, {name} mode\n{paused}");
        Ok(CommandOutput::new(json, text))
    }

    /// The parts of the rule file that this configuration leaves without effect.
    fn fee_warnings(&self, node: &NodeAccess) -> Vec<String> {
        let Some(rules) = &self.config.fee_rules else { return Vec::new() };
        let mode = self.liquidity.mode().unwrap_or_default();
        match debal_fees_manager::cli::read_rule_file(rules) {
            Ok(file) => keys_not_in_force(&file.rules, &self.liquidity.fee_options, mode, node),
            Err(why) => vec![format!("Fee rules: none is in force: {why}")],
        }
    }

    /// Starts the log and the runtime, and runs `agent` to its end.
    pub(super) fn run(
        &self,
        agent: impl AsyncFnOnce() -> Result<(), Failure>,
    ) -> Result<CommandOutput, Failure> {
        let log = Log::start(&self.config.log)?;
        tracing::debug!(config = ?self.config, "configuration");

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(WORKER_THREADS)
            .enable_all()
            .build()
            .map_err(|error| Failure::failed(format!("cannot start the async runtime: {error}")))?;
        if let Some(doctor) = crate::doctor::Doctor::new(&self.config, &self.liquidity) {
            runtime.spawn(doctor.log_findings());
        }

        let outcome = runtime.block_on(agent());
        // A task that still hangs must not keep a stopped agent alive.
        runtime.shutdown_timeout(Duration::from_secs(1));
        if !log.drain()
            && let Err(failure) = &outcome
        {
            // The log is blocked. Printing the error would block too, and the service manager must
            // see the exit.
            std::process::exit(failure.code.into());
        }
        outcome?;
        Ok(CommandOutput::new(json!({ "stopped": true }), String::new()))
    }

    pub(super) async fn run_daemon(&self) -> Result<(), Failure> {
        // Without an identity, a missing node is reported as a failure (exit code 1), and not as
        // invalid input.
        if !DataDir::new(&self.config.data_dir).has_identity() {
            configured_node(&self.config).map_err(Failure::failed)?;
        }

        let directory = DataDir::new(&self.config.data_dir);
        let started = Daemon::start(self.config.clone(), self.liquidity.clone()).await;
        if started.is_ok() {
            // The marker usually does not exist.
            let _ = std::fs::remove_file(directory.full_disk_marker());
        } else if let Some(fault) = full_disk(directory.path()) {
            self.report_full_disk(&directory, &fault.text).await;
        }
        started?.run().await.map_err(Failure::failed)
    }

    /// Sends an alarm about a full disk, but only once, although a service manager restarts the
    /// agent every few seconds.
    async fn report_full_disk(&self, directory: &DataDir, cause: &str) {
        let file = self.liquidity.sources.file.as_deref();
        let Ok(Some(notifier)) = crate::web::notifier(file, directory) else { return };
        if directory.full_disk_marker().exists() {
            return;
        }
        notifier.send_alarm(format!("The agent cannot start: {cause}")).await;

        // The marker keeps the next start from repeating the alarm. An empty file fits on most full
        // disks. If it does not, the process waits instead of exiting and being restarted.
        while std::fs::write(directory.full_disk_marker(), "").is_err()
            && full_disk(directory.path()).is_some()
        {
            tokio::time::sleep(DISK_POLL).await;
        }
    }
}

/// Warns if the data directory has another configuration file than the one in use. `debal set`
/// would change that file, without any effect.
fn warn_of_second_config(used: Option<&Path>) {
    let other = super::args::data_dir_from_environment().and_then(locate::config_in);
    if let Some((used, other)) = used.zip(other)
        && used.canonicalize().ok() != other.canonicalize().ok()
    {
        let text =
            format!("using {}, not {}; choose one with --config", used.display(), other.display());
        let _ = writeln!(debal_text::stderr(), "warning: {text}");
    }
}

/// Whether the default data directory applies: nothing names one, and the working directory has no
/// agent's files.
fn needs_data_dir(sources: &Sources) -> bool {
    let named = sources.written().map_or(true, |values| values.contains_key("data_dir"));
    let here = DataDir::new("");
    let in_use = here.history().exists() || here.has_identity();
    sources.file.is_none() && !named && !in_use
}

/// The dashboard's configured address, or else the default.
fn dashboard_address(file: Option<&Path>) -> String {
    let sources = Sources::with_environment(file.map(Path::to_owned));
    let named = AgentConfig::load(sources).ok().and_then(|config| config.web);
    named.map_or_else(|| "127.0.0.1:8088".to_owned(), |web| web.listen.to_string())
}
