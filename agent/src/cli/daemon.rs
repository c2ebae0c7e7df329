//! `debal agent`: reads the configuration, starts the agent, waits, and says why it ended.
//!
//! The log goes to standard error and never holds a secret.

use super::{DATA_DIR, Failure, Shown};
use crate::alone::{self, Alone};
use crate::config::{AgentConfig, Founding, LiquidityConfig, NodeAccess, Sources};
use crate::init::CONFIG_NAME;
use crate::keeping;
use crate::v1::agent::{Agent, StartError};
use debal_crypto::SeedFile;
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};

/// Threads of the agent's runtime beside the driver's: the network and the control socket.
const WORKERS: usize = 2;

/// The named configuration file or the usual one, with the environment and `--set` on top.
pub(super) fn sources(config: Option<PathBuf>, flags: Vec<String>) -> Sources {
    let usual = ["", DATA_DIR].map(|directory| Path::new(directory).join(CONFIG_NAME));
    let file = config.or_else(|| usual.into_iter().find(|path| path.exists()));
    Sources { file, environment: std::env::vars().collect(), flags }
}

pub(super) fn run(
    config: Option<PathBuf>,
    flags: Vec<String>,
    web: bool,
    check: bool,
) -> Result<Shown, Failure> {
    let mut sources = sources(config, flags);
    if web && !sources.flags.iter().any(|flag| flag.starts_with("web.listen=")) {
        sources.flags.push(format!("web.listen={}", page_address(sources.file.as_deref())));
    }
    if needs_data_dir(&sources) {
        sources.flags.push(format!("data_dir={DATA_DIR}"));
    }
    let config = AgentConfig::load(sources.clone()).map_err(|e| Failure::invalid(e.to_string()))?;
    let liquidity = LiquidityConfig::load(&sources).map_err(|e| Failure::invalid(e.to_string()))?;
    let has_moved = crate::group::has_left_network(&config.data_dir);
    if liquidity.swaps.enabled && alone::is_meant(&config) && !has_moved {
        return Err(Failure::invalid(
            "swaps.enabled: swaps require a version 1 network, and this agent is not in one",
        ));
    }
    if check {
        let changes = sources.changes().map_err(|e| Failure::invalid(e.to_string()))?;
        return checked(&config, &changes);
    }
    start_log(&config.log)?;
    tracing::debug!(?config, "configuration");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the async runtime: {error}")))?;
    if let Some(doctor) = crate::doctor::Doctor::new(&config, liquidity.swaps.enabled) {
        runtime.spawn(doctor.log_findings());
    }
    let outcome = runtime.block_on(async {
        if !alone::is_meant(&config) {
            let agent = Agent::start_with(config.clone(), liquidity.clone());
            agent.await.map_err(start_failure)?.run().await.map_err(|fatal| {
                tracing::error!(%fatal, "stopped");
                Failure::failed(format!("stopped: {fatal}"))
            })?;
            // It goes on in this process if it was stopped to move to a group.
            if !alone::is_meant(&config) {
                return Ok(());
            }
        }
        let agent = Alone::start_with(config, liquidity).await.map_err(start_failure)?;
        agent.run().await.map_err(|error| Failure::failed(error.to_string()))
    });
    // Whatever still hangs must not keep a stopped agent alive.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome?;
    Ok(Shown::new(json!({ "stopped": true }), String::new()))
}

/// Whether nothing names a data directory. The working directory is then left alone, unless an
/// agent already lives in it.
fn needs_data_dir(sources: &Sources) -> bool {
    let named = sources.written().map_or(true, |values| values.contains_key("data_dir"));
    let in_use =
        [crate::history::FILE_NAME, SeedFile::NAME].iter().any(|it| Path::new(it).exists());
    sources.file.is_none() && !named && !in_use
}

/// Where the configuration serves the page, or the usual place.
fn page_address(file: Option<&Path>) -> String {
    let environment = std::env::vars().collect();
    let sources = Sources { file: file.map(Path::to_owned), environment, flags: Vec::new() };
    let named = AgentConfig::load(sources).ok().and_then(|config| config.web);
    named.map_or_else(|| "127.0.0.1:8088".to_owned(), |web| web.listen.to_string())
}

fn start_failure(error: StartError) -> Failure {
    let message = error.to_string();
    if error.is_input() { Failure::invalid(message) } else { Failure::failed(message) }
}

fn checked(config: &AgentConfig, changes: &str) -> Result<Shown, Failure> {
    if alone::is_meant(config) {
        let lightning = config.lightning.as_ref().map(|lightning| &lightning.node);
        if let Some(NodeAccess::Lnd(place)) = lightning {
            keeping::access(place).map_err(|error| Failure::invalid(error.to_string()))?;
        }
        let mode = config.keeping.map_or(debal_keeper::Mode::Observe, |it| it.terms.mode).name();
        let json = json!({ "network": null, "mode": mode, "data_dir": config.data_dir });
        let text =
            format!("{changes}configuration is valid: standalone Lightning node, {mode} mode\n");
        return Ok(Shown::new(json, text));
    }
    let founding = Founding::load(&config.genesis).map_err(|e| Failure::invalid(e.to_string()))?;
    let json = json!({
        "network": founding.name,
        "network_id": founding.network.to_string(),
        "members": founding.members.len(),
        "epoch_ms": founding.timetable.epoch_ms,
        "data_dir": config.data_dir,
    });
    let text = format!(
        "{changes}configuration is valid: network {} with {} members\n",
        founding.name,
        founding.members.len()
    );
    Ok(Shown::new(json, text))
}

fn start_log(filter: &str) -> Result<(), Failure> {
    // A bare word that is no level would be taken for a module's name, and silence everything else.
    let mut bare = filter.split(',').map(str::trim).filter(|word| !word.contains(['=', '[']));
    let is_module = |word: &str| word.starts_with("debal") || word.starts_with("libp2p");
    if let Some(word) = bare.find(|word| word.parse::<LevelFilter>().is_err() && !is_module(word)) {
        let text = format!("log: {word:?} is not a level; use error, warn, info, debug or trace");
        return Err(Failure::invalid(text));
    }
    // What the network library says of itself is no news to an operator.
    let plain = !filter.contains([',', '=']);
    let quiet =
        if plain { ",libp2p_swarm=warn,libp2p_kad=error,libp2p_gossipsub=error" } else { "" };
    let filter = EnvFilter::try_new(format!("{filter}{quiet}")).map_err(|error| {
        Failure::invalid(format!("log: {filter:?} is not a valid filter: {error}"))
    })?;
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(colour);
    // In tests of several commands in one process the first log stays.
    let _ = log.with_writer(std::io::stderr).try_init();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_log_level_is_refused() {
        for word in ["verbose", "warning"] {
            assert!(start_log(word).unwrap_err().message.contains("warn, info"), "{word}");
        }
    }
}
