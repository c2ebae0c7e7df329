//! Points `debal fees` at the agent's node and history, unless its command line names others.

use super::args::Target;
use super::group::print_stderr;
use super::{client, rebalance};
use crate::api::Extension;
use crate::config::{AgentConfig, Sources};
use crate::daemon::configured_node;
use crate::liquidity::manual::Grant;
use crate::store::{CONFIG_NAME, DataDir};
use std::path::{Path, PathBuf};

/// The history of `debal fees` without an agent.
const OWN_HISTORY: &str = "debal-fees.db";

/// The arguments of `debal fees` without `--data-dir`, and with the options that it stands for.
pub(super) fn with_agent(mut words: Vec<String>) -> Vec<String> {
    let named = rebalance::take(&mut words, "--data-dir").map(super::args::expand_home);
    let has = |flag| rebalance::has(&words, &[flag]);
    let names_node = debal_access::names_node(words.iter().map(String::as_str))
        || (named.is_none() && debal_access::environment_names_node());
    let names_history = has("--history") || std::env::var_os("DEBAL_FEES_HISTORY").is_some();
    let needs_node = match subcommand(&words) {
        Some("status" | "report" | "replay") => false,
        Some("rollback" | "snapshot" | "test-channel") => true,
        // These may be a cron job that has always run beside an agent, with its own settings.
        Some("apply" | "daemon") if named.is_some() || has("--dry-run") => true,
        _ => return words,
    };
    if named.is_none() && (names_node || names_history || Path::new(OWN_HISTORY).exists()) {
        return words;
    }
    let is_named = named.is_some();
    let data_dir = named.or_else(super::args::data_dir_from_environment);
    let target = Target { data_dir, ..Target::default() };
    let Ok(directory) = client::directory_of(&target) else { return words };
    let history = DataDir::new(&directory).fee_history();
    let adds_history = !names_history && history.exists();
    let has_network = has("--network");
    if needs_node && !names_node {
        let options = node_options(&target, &directory);
        // Not an error, because a script may name a directory only for its history.
        if options.is_none() && is_named {
            warn(&format!("{}. Using the default node.", unknown_node(&directory)));
        }
        let options = options.into_iter().flatten();
        words.extend(options.filter(|word| !(has_network && word.starts_with("--network="))));
    }
    if adds_history && subcommand(&words) == Some("rollback") && !names_rules(&words) {
        if let Some(file) = configured_rules(&directory) {
            words.push(format!("--config={}", file.display()));
        } else if !rebalance::has(&words, &["--last-run", "--threshold"]) {
            warn(&format!(
                "cannot read fees.rules from {}, so the default threshold applies to every \
                 channel. Pass your rule file with -c.",
                directory.join(CONFIG_NAME).display()
            ));
        }
    }
    words.extend(adds_history.then(|| format!("--history={}", history.display())));
    words
}

fn warn(text: &str) {
    print_stderr(&debal_text::wrapped(&format!("warning: {text}"), 2));
}

/// The message for a data directory that has no [`node_options`].
pub(super) fn unknown_node(directory: &Path) -> String {
    format!(
        "cannot find the node of the agent in {}; check that path, its permissions and its \
         {CONFIG_NAME}",
        directory.display()
    )
}

fn subcommand(words: &[String]) -> Option<&str> {
    let mut words = words.iter().map(String::as_str);
    loop {
        match words.next()? {
            "-c" | "--config" => _ = words.next(),
            option if option.starts_with('-') => {}
            name => return Some(name),
        }
    }
}

fn names_rules(words: &[String]) -> bool {
    words.iter().any(|word| {
        let short_options = word.strip_prefix('-').unwrap_or_default();
        word.starts_with("--config") || short_options.trim_start_matches('v').starts_with('c')
    })
}

fn configuration(directory: &Path) -> Option<AgentConfig> {
    let file = Some(directory.join(CONFIG_NAME));
    let sources = Sources { file, environment: std::env::vars().collect(), flags: Vec::new() };
    AgentConfig::load(sources).ok()
}

/// The agent's `fees.rules`.
fn configured_rules(directory: &Path) -> Option<PathBuf> {
    Some(configuration(directory)?.fees.as_ref()?.rules.clone())
}

/// The connection options of the running agent, or else of its configuration file.
pub(super) fn node_options(target: &Target, directory: &Path) -> Option<Vec<String>> {
    if let Some(options) = running_node_options(target) {
        return Some(options);
    }
    configured_node(&configuration(directory)?).ok()?.options()
}

pub(super) fn running_node_options(target: &Target) -> Option<Vec<String>> {
    let request = Extension::BeginRebalance { max_fee_msat: 0, dry_run: true };
    let grant: Grant = serde_json::from_value(client::ask(target, &request).ok()?).ok()?;
    Some(grant.options)
}
