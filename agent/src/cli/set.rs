//! `debal set`: checks settings, and saves them in the configuration file.

use super::{Failure, Shown, agent};
use crate::config::{AgentConfig, Changes, EditError, LiquidityConfig, SettingsFile, table};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A key of docs/configuration.md and its value. Several pairs are saved together or not at
    /// all. The value - is read from standard input.
    #[arg(value_name = "KEY VALUE", required_unless_present = "unset")]
    #[arg(allow_negative_numbers = true)]
    pairs: Vec<String>,
    /// Remove a key, so that its default applies; may be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// The configuration file [default: debal.toml in the data directory].
    #[arg(long, value_name = "FILE", value_parser = super::args::home_path())]
    config: Option<PathBuf>,
    /// The agent's data directory.
    #[arg(long, value_name = "DIR", env = "DEBAL_DATA_DIR")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: Option<PathBuf>,
}

impl From<EditError> for Failure {
    fn from(error: EditError) -> Self {
        match error {
            EditError::Write { .. } => Self::failed(error.to_string()),
            _ => Self::invalid(error.to_string()),
        }
    }
}

fn changes(args: &Args) -> Result<Changes, Failure> {
    let mut changes: Changes = args.unset.iter().map(|key| (key.clone(), None)).collect();
    for pair in args.pairs.chunks(2) {
        let [key, value] = pair else {
            return Err(Failure::usage("a key has no value; write `debal set KEY VALUE`"));
        };
        let mut value = value.clone();
        if value == "-" {
            let line = std::io::stdin().lines().next().and_then(Result::ok);
            value = line.ok_or_else(|| Failure::invalid("standard input has no value"))?;
        }
        changes.insert(key.clone(), Some(value));
    }
    Ok(changes)
}

pub(super) fn run(args: Args) -> Result<Shown, Failure> {
    let changes = changes(&args)?;
    let path = agent::existing_config(args.config, args.data_dir)?;
    let sources = agent::sources(Some(path.clone()), Vec::new());
    // A file with a wrong value can be repaired here, but an edit would hide a damaged one.
    if let Ok(config) = AgentConfig::load(sources.clone()) {
        DataDir::new(&config.data_dir).check_config(&sources)?;
    }
    if let Some(Some(filter)) = changes.get("log") {
        agent::log_filter(filter)?;
    }
    if let Some(Some(rules)) = changes.get("fees.rules") {
        let rules = path.with_file_name(".").join(super::args::expand_home(rules));
        debal_fees_cli::read_rule_file(&rules).map_err(Failure::invalid)?;
    }
    SettingsFile::new(sources.clone()).set(&changes)?;

    let config = AgentConfig::load(sources.clone())?;
    let liquidity = LiquidityConfig::load(&sources)?;
    let is_version_1 = config.is_version_1();
    let needs_restart = |key: &&String| match table::find(key) {
        Some(_) => table::needs_restart(key, is_version_1),
        None => is_version_1 && key.starts_with("tell."),
    };
    let restart: Vec<&String> = changes.keys().filter(needs_restart).collect();
    let mut notes = Vec::new();
    if let Some(lightning) = &config.lightning {
        let node = NodeClient::new(lightning.node.clone());
        let missing = MissingPermissions::of(&node, &Requirements::of(&config, &liquidity));
        let text = "lnd's macaroon does not allow this yet; run `debal permissions --bake`";
        notes.extend(missing.warnings().next().map(|_| text.to_owned()));
    }
    let budget = changes.get("rebalancing.budget_day_sat").and_then(Option::as_deref);
    let cap_sat = config.caps.fees_day_msat.0 / 1_000;
    if budget.and_then(|text| debal_text::amount::sat(text).ok()) > Some(cap_sat) {
        notes.push(format!("caps.fees_day_sat still limits routing fees to {cap_sat} sat a day"));
    }
    let keys: Vec<&str> = changes.keys().map(String::as_str).collect();
    let effect = if restart.is_empty() { "within seconds" } else { "after a restart" };
    let saved = format!("Saved {} in {}; in force {effect}", keys.join(", "), path.display());
    let lines = [&saved].into_iter().chain(&notes);
    let text = lines.map(|line| debal_text::wrapped(line, 2)).collect();
    let json = json!({ "config": path, "saved": keys, "needs_restart": restart, "notes": notes });
    Ok(Shown::new(json, text))
}
