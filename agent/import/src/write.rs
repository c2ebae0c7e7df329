//! What was found, as `debal.toml` and as a report for people and programs.
//!
//! A limit that is missing is written as a word, so that no command runs without it.

use crate::commands::{self, Command, node};
use crate::config;
use crate::found::{Fate, Found, Setting};
use crate::order::HOLD;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Columns of a terminal.
const WIDTH: usize = 80;
/// Columns for a setting's name and value.
const NAMES: usize = 30;

/// A file with what it held.
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) found: Vec<Found>,
}

/// Breaks a text into lines of at most `width` characters; a longer word has a line of its own.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// A text as comment lines of TOML.
pub(crate) fn comment(text: &str) -> String {
    wrap(&debal_text::visible(text), WIDTH - 2).iter().map(|line| format!("# {line}\n")).collect()
}

/// A command over several lines, ready to be pasted.
fn command(command: &Command, start: &str) -> String {
    let mut text = String::new();
    let mut line = start.to_owned();
    for word in command.words() {
        if line.len() + word.len() + 3 > WIDTH && line.len() > start.len() {
            text += &format!("{line} \\\n");
            line = format!("{start}  {word}");
        } else {
            line += if line.len() == start.len() { "" } else { " " };
            line += &word;
        }
    }
    text + &line + "\n"
}

/// `debal.toml`, with the commands as comments at its end.
pub(crate) fn config(files: &[File], known: &dyn Fn(&str) -> bool) -> String {
    let commands = commands::all(files);
    let names: Vec<&str> = files.iter().map(|file| file.name.as_str()).collect();
    let mut text = comment(&format!("Made by `debal import` from {}.", names.join(", ")));
    text += "# Every other key has its default: docs/configuration.md.\n";
    text += &config::settings(files, &commands, known);
    if !commands.is_empty() {
        text += "\n# The same rebalances as commands. Add --dry-run to see what one would do.\n";
    }
    for one in &commands {
        let when = one.order.when.as_ref();
        let when = when.map(|when| format!(", by cron at `{when}` (on one line in a crontab)"));
        text += &format!("#\n{}", comment(&format!("{}{}:", one.tool, when.unwrap_or_default())));
        if !one.order.lacks.is_empty() {
            text += &comment(&format!("Not carried over: {}.", one.order.lacks.join(", ")));
        }
        text += &command(one, "#   ");
    }
    text
}

fn rows(
    text: &mut String,
    head: &str,
    settings: &[&Setting],
    fate: impl Fn(&Fate) -> Option<String>,
) {
    let told: Vec<_> = settings.iter().filter_map(|one| Some((one, fate(&one.fate)?))).collect();
    if told.is_empty() {
        return;
    }
    *text += &format!("  {head}\n");
    for (one, what) in told {
        let value = if one.value.is_empty() { String::new() } else { format!(" = {}", one.value) };
        let name = format!("{}{value}", if one.name.is_empty() { "(a word)" } else { &one.name });
        // Long lists are in the file: their beginning says which.
        let name: String = if name.chars().count() > NAMES {
            name.chars().take(NAMES - 3).chain("...".chars()).collect()
        } else {
            name
        };
        let mut lines = wrap(&what, WIDTH - NAMES - 6).into_iter();
        *text += format!("    {name:<NAMES$}  {}", lines.next().unwrap_or_default()).trim_end();
        text.push('\n');
        for line in lines {
            *text += &format!("    {:<NAMES$}  {line}\n", "");
        }
    }
}

/// What became of every setting, for people.
pub(crate) fn report(files: &[File], known: &dyn Fn(&str) -> bool) -> String {
    let mut text = String::new();
    for file in files {
        for found in &file.found {
            let all: Vec<&Setting> = found.settings.iter().collect();
            text += &format!("{}: {}\n", file.name, found.tool);
            rows(&mut text, "kept as", &all, |fate| match fate {
                Fate::Kept(becomes) => Some(becomes.clone()),
                _ => None,
            });
            rows(&mut text, "handled differently", &all, |fate| match fate {
                Fate::Instead(what) => Some(what.clone()),
                _ => None,
            });
            rows(&mut text, "not carried over", &all, |fate| match fate {
                Fate::Lost(why) => Some(why.clone()),
                _ => None,
            });
            let unknown = format!("{} has no such setting", found.tool);
            rows(&mut text, "left out", &all, |fate| {
                (*fate == Fate::Unknown).then(|| unknown.clone())
            });
        }
    }
    let commands = commands::all(files);
    let nodes: BTreeSet<_> = commands.iter().map(|one| node(&one.order.place)).collect();
    let notes = [
        (nodes.len() > 1).then(|| {
            "The commands have different connection options; debal.toml has the first.".to_owned()
        }),
        commands.iter().any(|one| one.order.max_ppm.is_none()).then(|| {
            "Replace PPM in the commands with a fee limit: the source had no fixed one.".to_owned()
        }),
        commands.iter().any(|one| !one.order.lacks.is_empty()).then(|| {
            format!(
                "A command with {HOLD} does not run. Add what was not carried over, then remove \
                 that word."
            )
        }),
        config::held(&commands, known),
    ];
    for line in notes.into_iter().flatten().flat_map(|note| wrap(&note, WIDTH)) {
        text += &format!("{line}\n");
    }
    text
}

/// The same as data.
pub(crate) fn data(files: &[File], config: &str) -> Value {
    let setting = |one: &Setting| {
        let (fate, what) = match &one.fate {
            Fate::Kept(becomes) => ("kept", Some(becomes)),
            Fate::Instead(what) | Fate::Lost(what) => ("instead", Some(what)),
            Fate::Unknown => ("unknown", None),
        };
        json!({
            "line": one.line, "name": one.name, "value": one.value, "fate": fate, "what": what,
            "holds_command": matches!(one.fate, Fate::Lost(_)),
        })
    };
    let of = |file: &File| -> Vec<Value> {
        let each = file.found.iter().map(|found| {
            let settings: Vec<Value> = found.settings.iter().map(setting).collect();
            json!({"file": file.name, "tool": found.tool, "settings": settings})
        });
        each.collect()
    };
    let command = |one: &Command| {
        let (when, lacks) = (&one.order.when, &one.order.lacks);
        json!({"tool": one.tool, "when": when, "command": one.words().join(" "), "lacks": lacks})
    };
    let commands: Vec<Value> = commands::all(files).iter().map(command).collect();
    let found: Vec<Value> = files.iter().flat_map(of).collect();
    json!({"config": config, "commands": commands, "found": found})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::found::Place;
    use crate::order::{Aim, Order};

    #[test]
    fn a_command_can_be_pasted_and_fits_the_terminal() {
        let order = Order {
            to: (0..5).map(|n| format!("757806x673x{n}")).collect(),
            aim: Some(Aim::Share(5)),
            ..Order::default()
        };
        let place = Place { lnddir: Some("/data/my lnd".into()), ..Place::default() };
        let text = command(&Command { tool: "regolancer", order: Order { place, ..order } }, "");
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        let plain = text.replace(" \\\n", "");
        assert!(
            plain.starts_with("debal rebalance --until 0.05 --max-ppm PPM --to 757806x673x0"),
            "{plain}"
        );
        assert!(plain.trim_end().ends_with("--lnddir '/data/my lnd'"), "{plain}");
    }

    #[test]
    fn long_texts_are_broken_and_long_words_are_not() {
        assert_eq!(wrap("one two three", 7), ["one two", "three"]);
        assert_eq!(wrap("averylongword x", 4), ["averylongword", "x"]);
    }
}
