//! `debal set`: lists settings, or checks them and saves them in the configuration file.

use super::args::Target;
use super::{CommandOutput, Failure, agent, reload};
use crate::config::{
    AgentConfig, Changes, EditError, GOAL, LiquidityConfig, RingName, SettingsFile, Sources,
    read_members, table,
};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use debal_liquidity::Goal;
use debal_text::amount;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::{Map, json};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

/// The width of the column of keys in the list of settings.
const KEY_WIDTH: usize = 28;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// `mode`, `goal`, `role`, `budget` or a key of docs/configuration.md, and its value. Several
    /// pairs are saved together or not at all. The value - is read from standard input, and is not
    /// shown. Without arguments, the values are listed.
    #[arg(value_name = "KEY VALUE")]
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
            EditError::Write { .. } => Self::failed(error),
            _ => Self::invalid(error),
        }
    }
}

/// Reads a line of standard input. On a terminal, echo is turned off, and the dashboard's password
/// is asked for twice.
fn read_secret(key: &str) -> Result<String, Failure> {
    let input = std::io::stdin();
    let read_line = || {
        let line = std::io::stdin().lines().next().and_then(Result::ok);
        line.ok_or_else(|| Failure::invalid("standard input has no value"))
    };
    let Ok(original) = tcgetattr(&input) else { return read_line() };

    let mut hidden = original.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    let set_modes = |modes| {
        tcsetattr(&input, OptionalActions::Now, modes)
            .map_err(|error| Failure::failed(format!("cannot set the terminal's echo: {error}")))
    };

    set_modes(&hidden)?;
    eprint!("{key}: ");
    let value = read_line().and_then(|value| {
        if key == "web.password" {
            eprint!("again: ");
            if read_line()? != value {
                return Err(Failure::invalid("the two passwords differ; nothing was saved"));
            }
        }
        Ok(value)
    });
    set_modes(&original)?;
    value
}

fn read_remaining_input() -> Result<String, Failure> {
    let text = std::io::read_to_string(std::io::stdin()).ok().filter(|text| !text.is_empty());
    text.ok_or_else(|| Failure::invalid("standard input has no value"))
}

/// Lists the most common settings, and all others that the operator has set.
fn list(file: &SettingsFile) -> Result<CommandOutput, Failure> {
    let written = file.written_keys()?;
    let others =
        written.iter().map(String::as_str).filter(|key| !table::STARTER_KEYS.contains(key));
    let mut values = Map::new();
    let mut text = String::new();
    for key in table::STARTER_KEYS.into_iter().chain(others) {
        let value = file.shown(key);
        let shown = match (&value, written.iter().any(|written| written == key)) {
            (Some(value), true) => debal_text::visible(value).into_owned(),
            (Some(value), false) => format!("{value} (default)"),
            (None, true) => "(not shown)".to_owned(),
            (None, false) => "(not set)".to_owned(),
        };
        text += &super::show::indented(KEY_WIDTH, key, &shown);
        values.insert(key.to_owned(), json!(value));
    }

    let notes = ineffective_notes(file)?;
    text.extend(notes.iter().map(|note| debal_text::wrapped(note, 2)));
    text += "\nChange one with `debal set mode MODE`, `set budget SAT` or `set KEY VALUE`.\n";
    let json = json!({ "config": file.sources().file, "values": values, "notes": notes });
    Ok(CommandOutput::new(json, text))
}

/// One note for each setting that the operator has set, but that has no effect.
fn ineffective_notes(file: &SettingsFile) -> Result<Vec<String>, Failure> {
    let settings = file.sources().ineffective()?;
    Ok(settings.iter().filter(|setting| setting.is_set).map(ToString::to_string).collect())
}

/// Formats a key's old and new value. Returns `None` if neither can be shown, as for a secret.
fn change_line(key: &str, old: Option<&str>, new: Option<&str>) -> Option<String> {
    old.or(new)?;

    let number = |text: Option<&str>| amount::share_ppm(text?).ok();
    let is_cut =
        number(old).zip(number(new)).is_some_and(|(old, new)| amount::is_large_cut(old, new));
    let warning = if is_cut { " (a large cut, to less than half)" } else { "" };
    Some(format!("{key}: {} -> {}{warning}", old.unwrap_or("not set"), new.unwrap_or("not set")))
}

/// Checks the changed member lists of rings, and describes their consequences. Returns `None` while
/// the configuration file is invalid.
fn ring_notes(config: &Path, settings: &Changes) -> Result<Option<Vec<String>>, Failure> {
    if settings.keys().all(|key| RingName::of_key(key).is_none()) {
        return Ok(Some(Vec::new()));
    }
    super::ring::preview(config, settings)
}

/// Collects the changes of the command line. The value `-` is read from standard input: one line,
/// or all remaining input if it is the last such value, is a list, and is piped in.
fn read_changes(args: &Args) -> Result<Changes, Failure> {
    let mut changes: Changes = args.unset.iter().map(|key| (key.clone(), None)).collect();
    let last_input =
        args.pairs.chunks(2).rposition(|pair| matches!(pair, [_, value] if value == "-"));
    for (index, pair) in args.pairs.chunks(2).enumerate() {
        let [key, value] = pair else {
            return Err(Failure::usage("a key has no value; write `debal set KEY VALUE`"));
        };
        let mut value = value.clone();
        let is_list = RingName::of_key(key).is_some()
            || table::find(key).is_some_and(|knob| knob.kind == table::Kind::List);
        if is_list && last_input == Some(index) && !std::io::stdin().is_terminal() {
            value = read_remaining_input()?;
        } else if value == "-" {
            value = read_secret(key)?;
        }
        changes.insert(key.clone(), Some(value));
    }
    Ok(changes)
}

fn check_before_saving(path: &Path, sources: &Sources, changes: &Changes) -> Result<(), Failure> {
    // A file with a wrong value may be repaired by this command, so a failure to load it is
    // ignored. A truncated file is refused, because an edit would hide the damage.
    if let Ok(config) = AgentConfig::load(sources.clone()) {
        DataDir::new(&config.data_dir).check_config(sources)?;
    }
    if let Some(Some(filter)) = changes.get("log") {
        super::log::log_filter(filter.trim())?;
    }
    if let Some(Some(rules)) = changes.get("fees.rules") {
        let rules = path.with_file_name(".").join(super::args::expand_home(rules.trim()));
        debal_fees_manager::cli::read_rule_file(&rules).map_err(Failure::invalid)?;
    }
    Ok(())
}

pub(super) fn run(args: Args) -> Result<CommandOutput, Failure> {
    let changes = read_changes(&args)?;
    let path = agent::existing_config(args.config, args.data_dir)?;
    let sources = agent::sources(Some(path.clone()), Vec::new());
    let file = SettingsFile::new(sources.clone());
    if changes.is_empty() {
        return list(&file);
    }

    let changes = file.expand(changes)?;
    check_before_saving(&path, &sources, &changes)?;

    let old: Vec<Option<String>> = changes.keys().map(|key| file.shown(key)).collect();
    let effects = ring_notes(&path, &changes)?;
    file.set(&changes)?;

    let changed = changes.keys().zip(&old);
    let changed: Vec<String> = changed
        .filter_map(|(key, old)| change_line(key, old.as_deref(), file.shown(key).as_deref()))
        .collect();

    let config = AgentConfig::load(sources.clone())?;
    let liquidity = LiquidityConfig::load(&sources)?;
    let needs_restart = |key: &&String| table::find(key).is_some() && table::needs_restart(key);
    let target = Target { data_dir: Some(config.data_dir.clone()), ..Target::default() };
    let restart: Vec<&String> = changes.keys().filter(needs_restart).collect();

    let mut notes = ineffective_notes(&file)?;
    notes.extend(reload::warning(&target).map(str::to_owned));
    for (key, pasted) in changes.iter().filter(|(key, _)| RingName::of_key(key).is_some()) {
        notes.extend(read_members(key, pasted.as_deref().unwrap_or_default())?.notes);
    }
    // If the file was invalid before this edit, the consequences can only be determined now.
    notes.extend(effects.or_else(|| ring_notes(&path, &changes).ok()?).unwrap_or_default());
    if changes.contains_key(GOAL) && liquidity.goal == Goal::Balance {
        notes.extend(super::goal::notes(&config, &liquidity));
    }
    if let Some(access) = &config.node {
        let node = NodeClient::new(access.clone());
        let missing = MissingPermissions::of(&node, &Requirements::of(&config, &liquidity));
        let text = "lnd's macaroon does not allow this yet; run `debal permissions --bake`";
        notes.extend(missing.warnings().next().map(|_| text.to_owned()));
    }

    let keys: Vec<&str> = changes.keys().map(String::as_str).collect();
    let effect = if restart.is_empty() { "within seconds" } else { "after a restart" };
    let saved = format!("Saved {} in {}; in force {effect}", keys.join(", "), path.display());
    let lines = changed.iter().chain([&saved]).chain(&notes);
    let text = lines.map(|line| debal_text::wrapped(line, 2)).collect();
    let json = json!({ "config": path, "saved": keys, "needs_restart": restart, "notes": notes });
    Ok(CommandOutput::new(json, text))
}
