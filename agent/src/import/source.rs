//! Reads a file, and detects from its content which tool it belongs to.
//!
//! The file's name is ignored. A file that no importer recognises is refused, with a list of the
//! supported formats.

use crate::import::found::{BaseDirs, Found, RawSetting};
use crate::import::{lndg, rebalance_lnd, regolancer, shell, sling};
use debal_text::TextError;
use serde_json::Value;
use std::collections::HashSet;
use std::io::Read as _;
use std::path::Path;
use toml::de::{DeTable, DeValue};

/// The largest input file. It is this large because an export of LNDg lists every channel.
const MAX_BYTES: u64 = 32 << 20;
/// TOML has a lower limit, because its parser needs many times the text's size in memory.
const TOML_MAX_BYTES: usize = 1 << 20;

/// Reads a file, or standard input for `-`, and imports the settings of each tool in it.
pub(crate) fn file(path: &Path) -> Result<Vec<Found>, TextError> {
    let text =
        if path == Path::new("-") { read_stdin()? } else { debal_text::read(path, MAX_BYTES)? };

    let mut all = import_text(&text, &base_dirs(path))?;
    for found in &mut all {
        found
            .rebalances
            .iter_mut()
            .for_each(|rebalance| rebalance.connection = found.connection.clone());
    }
    Ok(merge_by_tool(all))
}

fn read_stdin() -> Result<String, TextError> {
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(MAX_BYTES + 1).read_to_end(&mut bytes);
    read.map_err(|error| TextError::whole(error.to_string(), "pass a file"))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(TextError::whole("it is larger than 32 MiB", "use a smaller file"));
    }
    debal_text::decode(&bytes)
}

/// The directories against which the paths in a file are resolved.
fn base_dirs(path: &Path) -> BaseDirs {
    let parent = path.parent().filter(|_| path != Path::new("-")).unwrap_or(Path::new(""));
    let here = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    let directory = std::fs::canonicalize(here).unwrap_or_else(|_| parent.to_owned());
    BaseDirs { directory, home: std::env::var_os("HOME").map(Into::into) }
}

/// regolancer's settings in a file that its command line names.
pub(crate) fn regolancer_file(path: &Path) -> Option<Vec<RawSetting>> {
    let text = debal_text::read(path, 1 << 20).ok()?;
    match json(&text).ok()? {
        Some(Value::Object(object)) => Some(json_settings(&text, &object)),
        Some(_) => None,
        None => toml_settings(&text).ok(),
    }
}

/// Parses a text as JSON, or returns `None` if it is not. Invalid JSON after a `{` is an error.
fn json(text: &str) -> Result<Option<Value>, TextError> {
    if !text.trim_start().starts_with(['{', '[']) {
        return Ok(None);
    }
    debal_text::check_json_size(text)?;
    serde_json::from_str(text).map(Some).or_else(|error| {
        if text.trim_start().starts_with('[') {
            // A TOML file can begin with `[` too.
            return Ok(None);
        }
        Err(TextError::at(error.line(), error.to_string(), "correct the line"))
    })
}

/// The number of the first line that assigns a value to `name`.
fn line_of(text: &str, name: &str) -> Option<usize> {
    let assigns = |line: &str| {
        let rest = line.trim_start().trim_start_matches(['"', '\'']).strip_prefix(name);
        let rest = rest.map(|rest| rest.trim_start_matches(['"', '\'']).trim_start());
        rest.is_some_and(|rest| rest.starts_with(['=', ':']))
    };
    text.lines().position(assigns).map(|at| at + 1)
}

fn json_settings(text: &str, object: &serde_json::Map<String, Value>) -> Vec<RawSetting> {
    let to_setting = |(name, value): (&String, &Value)| RawSetting {
        line: line_of(text, name),
        ..sling::raw(name, value)
    };
    object.iter().filter(|(_, value)| !value.is_null()).map(to_setting).collect()
}

fn toml_settings(text: &str) -> Result<Vec<RawSetting>, TextError> {
    if text.len() > TOML_MAX_BYTES {
        return Err(TextError::whole(
            "it is too large for a file of settings",
            "pass another file",
        ));
    }

    let lines = debal_text::LineIndex::new(text);
    let parsed = DeTable::parse(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = lines.line(start);
        let lookalike = text.lines().nth(line - 1).and_then(debal_text::find_lookalike);
        let problem = lookalike.unwrap_or_else(|| error.message().to_owned());
        TextError::at(line, problem, "correct the line")
    })?;

    let to_text = |value: &DeValue<'_>| match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        DeValue::Boolean(on) => on.to_string(),
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(_) | DeValue::Table(_) => "a table".to_owned(),
    };
    let to_setting = |(name, value): (
        &toml::Spanned<std::borrow::Cow<'_, str>>,
        &toml::Spanned<DeValue<'_>>,
    )| {
        let line = lines.line(name.span().start);
        let values = match value.get_ref() {
            DeValue::Array(items) => items.iter().map(|item| to_text(item.get_ref())).collect(),
            other => vec![to_text(other)],
        };
        RawSetting { line: Some(line), name: name.get_ref().to_string(), values }
    };
    let mut settings: Vec<RawSetting> = parsed.get_ref().iter().map(to_setting).collect();
    settings.sort_by_key(|raw| raw.line);
    Ok(settings)
}

/// The `NAME=VALUE` lines whose name starts with `prefix`.
fn prefixed_lines(text: &str, prefix: &str) -> Vec<RawSetting> {
    let to_setting = |(line, row): (usize, &str)| {
        let (name, value) = row.split_once('=').unwrap_or((row, ""));
        let name = name.trim();
        name.starts_with(prefix).then(|| RawSetting::new(Some(line), name, value.trim()))
    };
    (1..).zip(text.lines()).filter_map(to_setting).collect()
}

/// Reads a table of LNDg's settings, which has a name and a value in each row.
fn lndg_table(text: &str) -> Vec<RawSetting> {
    let rows = debal_text::rows(text).unwrap_or_default();
    let to_setting = |row: debal_text::Row<'_>| {
        let known =
            ["AR-", "AF-", "GUI-", "LND-"].iter().any(|start| row.cell(0).starts_with(start));
        known.then(|| RawSetting::new(Some(row.line), row.cell(0), row.cell(1)))
    };
    rows.into_iter().filter_map(to_setting).collect()
}

const SUPPORTED_FORMATS: &str = "supported are regolancer's TOML and JSON, LNDg's exports, \
    sling's JSON, and scripts or crontabs that call one of these or rebalance-lnd";

fn import_json(text: &str, value: &Value, base: &BaseDirs) -> Option<Found> {
    match value {
        Value::Object(object) if sling::is_jobs(object) => Some(sling::jobs(object)),
        Value::Object(object) if !object.contains_key("results") => {
            let names: Vec<&str> = object.keys().map(String::as_str).collect();
            let settings = || regolancer::import_file(&json_settings(text, object), base);
            regolancer::recognises(&names).then(settings)
        }
        Value::Array(items) => lndg::exported(value).or_else(|| sling::exceptions(items)),
        _ => lndg::exported(value),
    }
}

/// Tries the formats in turn: JSON, TOML, a script, sling's options, and LNDg's other files.
fn import_text(text: &str, base: &BaseDirs) -> Result<Vec<Found>, TextError> {
    if text.trim().is_empty() {
        return Err(TextError::whole("the file is empty", "pass another file"));
    }

    if let Some(value) = json(text)? {
        let found = import_json(text, &value, base);
        let unsupported =
            || TextError::whole("this JSON is not from a supported rebalancer", SUPPORTED_FORMATS);
        return found.map(|found| vec![found]).ok_or_else(unsupported);
    }

    let settings = toml_settings(text);
    if let Ok(settings) = &settings
        && regolancer::recognises(&settings.iter().map(|raw| raw.name.as_str()).collect::<Vec<_>>())
    {
        return Ok(vec![regolancer::import_file(settings, base)]);
    }

    let calls = shell::calls(text)?;
    let imported = calls.iter().filter_map(|call| {
        rebalance_lnd::import_call(call, base)
            .or_else(|| regolancer::import_call(call, base))
            .or_else(|| sling::import_call(call, base))
    });
    let mut found: Vec<Found> = imported.collect();

    let options = prefixed_lines(text, "sling-");
    if found.is_empty() && !options.is_empty() {
        found.push(sling::options(&options));
    }
    if found.is_empty() {
        found.extend(lndg::python(text, base));
    }
    let rows = if found.is_empty() { lndg_table(text) } else { Vec::new() };
    if !rows.is_empty() {
        found.push(lndg::settings_of(&rows));
    }
    if !found.is_empty() {
        return Ok(found);
    }

    if text.lines().any(|line| line.trim_start().starts_with("strategy")) {
        let fix = "use them unchanged with `debal charge-lnd -c FILE`";
        return Err(TextError::whole("these are charge-lnd's rules", fix));
    }
    match settings {
        // For a regolancer file with a syntax error, that error is the more helpful one.
        Err(error) if regolancer::recognises(&assigned_names(text)) => Err(error),
        _ => Err(TextError::whole(
            "it contains no settings of a supported rebalancer",
            SUPPORTED_FORMATS,
        )),
    }
}

/// Merges the calls of each tool, and lists a setting that several of them share only once.
fn merge_by_tool(all: Vec<Found>) -> Vec<Found> {
    let mut tools: Vec<Found> = Vec::new();
    let mut listed = HashSet::new();
    for mut found in all {
        let tool = found.tool;
        found.settings.retain(|entry| {
            listed.insert((tool, entry.name.clone(), entry.value.clone(), entry.outcome.clone()))
        });
        let Some(same) = tools.iter_mut().find(|entry| entry.tool == tool) else {
            tools.push(found);
            continue;
        };
        same.connection.fill_from(found.connection);
        same.rebalances.extend(found.rebalances);
        same.shared.merge(found.shared);
        same.settings.extend(found.settings);
    }
    tools
}

/// The names before `=` on each line.
fn assigned_names(text: &str) -> Vec<&str> {
    text.lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, _)| name.trim().trim_matches(['"', '\'']))
        .collect()
}
