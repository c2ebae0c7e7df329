//! Which tool a file belongs to: its content tells, never its name.
//!
//! It must never take a file for something on a guess: what no reader knows is refused, with what
//! is looked for.

use crate::import::found::{Base, Found, Raw};
use crate::import::{lndg, rebalance_lnd, regolancer, shell, sling};
use debal_text::TextError;
use serde_json::Value;
use std::collections::HashSet;
use std::path::Path;
use toml::de::{DeTable, DeValue};

/// Settings are small; an export of LNDg has all channels in it.
const MAX_BYTES: u64 = 32 << 20;
/// The TOML parser needs many times the size of its text.
const TOML_MAX_BYTES: usize = 1 << 20;

/// Reads a file.
///
/// # Errors
/// It cannot be read, or no tool's settings are in it.
pub(crate) fn file(path: &Path) -> Result<Vec<Found>, TextError> {
    let text = if path == Path::new("-") {
        let mut bytes = Vec::new();
        let read = std::io::Read::take(std::io::stdin(), MAX_BYTES + 1);
        let read = std::io::Read::read_to_end(&mut { read }, &mut bytes);
        read.map_err(|error| TextError::whole(error.to_string(), "pass a file"))?;
        if bytes.len() as u64 > MAX_BYTES {
            return Err(TextError::whole("it is larger than 32 MiB", "use a smaller file"));
        }
        debal_text::decode(&bytes)?
    } else {
        debal_text::read(path, MAX_BYTES)?
    };
    let mut all = text_of(&text, &base(path))?;
    for found in &mut all {
        found.orders.iter_mut().for_each(|order| order.place = found.place.clone());
    }
    Ok(together(all))
}

fn base(path: &Path) -> Base {
    let beside = path.parent().filter(|_| path != Path::new("-")).unwrap_or(Path::new(""));
    let here = if beside.as_os_str().is_empty() { Path::new(".") } else { beside };
    let directory = std::fs::canonicalize(here).unwrap_or_else(|_| beside.to_owned());
    Base { directory, home: std::env::var_os("HOME").map(Into::into) }
}

/// regolancer's settings in a file that its command line names.
pub(crate) fn regolancer_file(path: &Path) -> Option<Vec<Raw>> {
    let text = debal_text::read(path, 1 << 20).ok()?;
    match json(&text).ok()? {
        Some(Value::Object(object)) => Some(of_object(&text, &object)),
        Some(_) => None,
        None => toml_settings(&text).ok(),
    }
}

/// The JSON in a text; nothing if it is none. A text that begins with a brace was meant to be one.
fn json(text: &str) -> Result<Option<Value>, TextError> {
    if !text.trim_start().starts_with(['{', '[']) {
        return Ok(None);
    }
    debal_text::check_json_size(text)?;
    serde_json::from_str(text).map(Some).or_else(|error| {
        if text.trim_start().starts_with('[') {
            // A table of TOML begins so, too.
            return Ok(None);
        }
        Err(TextError::at(error.line(), error.to_string(), "correct the line"))
    })
}

/// The first line that gives this name a value.
fn line_of(text: &str, name: &str) -> Option<usize> {
    let gives = |line: &str| {
        let rest = line.trim_start().trim_start_matches(['"', '\'']).strip_prefix(name);
        let rest = rest.map(|rest| rest.trim_start_matches(['"', '\'']).trim_start());
        rest.is_some_and(|rest| rest.starts_with(['=', ':']))
    };
    text.lines().position(gives).map(|at| at + 1)
}

fn of_object(text: &str, object: &serde_json::Map<String, Value>) -> Vec<Raw> {
    let one = |(name, value): (&String, &Value)| Raw {
        line: line_of(text, name),
        ..sling::raw(name, value)
    };
    object.iter().filter(|(_, value)| !value.is_null()).map(one).collect()
}

fn toml_settings(text: &str) -> Result<Vec<Raw>, TextError> {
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
        let odd = text.lines().nth(line - 1).and_then(debal_text::find_lookalike);
        let problem = odd.unwrap_or_else(|| error.message().to_owned());
        TextError::at(line, problem, "correct the line")
    })?;
    let plain = |value: &DeValue<'_>| match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        DeValue::Boolean(on) => on.to_string(),
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(_) | DeValue::Table(_) => "a table".to_owned(),
    };
    let one = |(name, value): (
        &toml::Spanned<std::borrow::Cow<'_, str>>,
        &toml::Spanned<DeValue<'_>>,
    )| {
        let line = lines.line(name.span().start);
        let values = match value.get_ref() {
            DeValue::Array(items) => items.iter().map(|item| plain(item.get_ref())).collect(),
            other => vec![plain(other)],
        };
        Raw { line: Some(line), name: name.get_ref().to_string(), values }
    };
    let mut settings: Vec<Raw> = parsed.get_ref().iter().map(one).collect();
    settings.sort_by_key(|raw| raw.line);
    Ok(settings)
}

/// `NAME=VALUE` lines whose names begin so.
fn lines(text: &str, start: &str) -> Vec<Raw> {
    let one = |(line, row): (usize, &str)| {
        let (name, value) = row.split_once('=').unwrap_or((row, ""));
        let name = name.trim();
        name.starts_with(start).then(|| Raw::new(Some(line), name, value.trim()))
    };
    (1..).zip(text.lines()).filter_map(one).collect()
}

/// A table of LNDg's settings: a name and a value in each row.
fn table(text: &str) -> Vec<Raw> {
    let rows = debal_text::rows(text).unwrap_or_default();
    let one = |row: debal_text::Row<'_>| {
        let known =
            ["AR-", "AF-", "GUI-", "LND-"].iter().any(|start| row.cell(0).starts_with(start));
        known.then(|| Raw::new(Some(row.line), row.cell(0), row.cell(1)))
    };
    rows.into_iter().filter_map(one).collect()
}

const LOOKED_FOR: &str = "supported are regolancer's TOML and JSON, LNDg's exports, sling's JSON, \
                          and scripts or crontabs that call one of these or rebalance-lnd";

fn text_of(text: &str, base: &Base) -> Result<Vec<Found>, TextError> {
    if text.trim().is_empty() {
        return Err(TextError::whole("the file is empty", "pass another file"));
    }
    if let Some(value) = json(text)? {
        let found = match &value {
            Value::Object(object) if sling::is_jobs(object) => Some(sling::jobs(object)),
            Value::Object(object) if !object.contains_key("results") => {
                let names: Vec<&str> = object.keys().map(String::as_str).collect();
                let settings = || regolancer::found(&of_object(text, object), base);
                regolancer::knows(&names).then(settings)
            }
            Value::Array(items) => lndg::exported(&value).or_else(|| sling::exceptions(items)),
            _ => lndg::exported(&value),
        };
        let none = || TextError::whole("this JSON is not from a supported rebalancer", LOOKED_FOR);
        return found.map(|found| vec![found]).ok_or_else(none);
    }
    let settings = toml_settings(text);
    if let Ok(settings) = &settings
        && regolancer::knows(&settings.iter().map(|raw| raw.name.as_str()).collect::<Vec<_>>())
    {
        return Ok(vec![regolancer::found(settings, base)]);
    }
    let calls = shell::calls(text)?;
    let called = calls.iter().filter_map(|call| {
        rebalance_lnd::found(call, base)
            .or_else(|| regolancer::called(call, base))
            .or_else(|| sling::called(call, base))
    });
    let mut found: Vec<Found> = called.collect();
    let options = lines(text, "sling-");
    if found.is_empty() && !options.is_empty() {
        found.push(sling::options(&options));
    }
    if found.is_empty() {
        found.extend(lndg::python(text, base));
    }
    let rows = if found.is_empty() { table(text) } else { Vec::new() };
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
        // A line that is nearly TOML: its own error says more than a list of tools.
        Err(error) if regolancer::knows(&first_names(text)) => Err(error),
        _ => Err(TextError::whole("it contains no settings of a supported rebalancer", LOOKED_FOR)),
    }
}

/// Calls of one tool as one: what several of them say is said once.
fn together(all: Vec<Found>) -> Vec<Found> {
    let (mut tools, mut listed): (Vec<Found>, _) = (Vec::new(), HashSet::new());
    for mut found in all {
        let tool = found.tool;
        found.settings.retain(|one| {
            listed.insert((tool, one.name.clone(), one.value.clone(), one.fate.clone()))
        });
        let Some(same) = tools.iter_mut().find(|one| one.tool == tool) else {
            tools.push(found);
            continue;
        };
        same.place.or(found.place);
        same.orders.extend(found.orders);
        same.shared.merge(found.shared);
        same.settings.extend(found.settings);
    }
    tools
}

/// The names before `=` on each line.
fn first_names(text: &str) -> Vec<&str> {
    text.lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, _)| name.trim().trim_matches(['"', '\'']))
        .collect()
}
