//! Released commands and flags. Only help is ever requested, so no command runs.
//!
//! Facts: `--switch`, `--option=`, `--option=choice`, `--option:default=VALUE` and
//! `--option:env=NAME`. A flag that the help does not list is tried on the parser, so it may become
//! a hidden alias.

use super::snapshot::{Facts, Snapshot, recording};

/// Runs the program with arguments; returns whether it succeeded, and all its output.
pub type Run<'a> = &'a dyn Fn(&[&str]) -> (bool, String);

/// Checks each command of the snapshot by its own help, so its parent's help may hide it. The
/// subjects are command lines, with the program's name first.
pub fn check(program: &str, run: Run<'_>) {
    let mut snapshot = Snapshot::open(&format!("commands-{program}"));
    let mut pending: Facts = snapshot.released.keys().cloned().collect();
    pending.insert(program.to_owned());
    while let Some(subject) = pending.pop_first() {
        let command: Vec<&str> = subject.split(' ').skip(1).collect();
        let (exists, help) = run(&[&command[..], &["-h"]].concat());
        assert!(exists, "`{subject}` was released: {help}");
        let mut observed: Facts = entries(&help).iter().flat_map(|entry| flag(entry)).collect();
        let released = snapshot.released.get(&subject).cloned().unwrap_or_default();
        for fact in &released - &observed {
            if holds_unlisted(&fact, &observed, &command, run) {
                observed.insert(fact);
            }
        }
        if recording() {
            pending.extend(subcommands(&help).map(|name| format!("{subject} {name}")));
            // These start another program, which has a snapshot of its own.
            pending.retain(|subject| subject != "debal learn");
        }
        snapshot.check(&subject, observed);
    }
    snapshot.finish();
}

fn holds_unlisted(fact: &str, listed: &Facts, command: &[&str], run: Run<'_>) -> bool {
    if let Some((flag, rest)) = fact.split_once(':') {
        // Only the help shows these. It need not show a default, but must not show another one.
        let default = format!("{flag}:default=");
        return match rest.strip_prefix("env=") {
            Some(name) => listed.iter().any(|other| other.ends_with(&format!(":env={name}"))),
            None => !listed.iter().any(|other| other.starts_with(&default)),
        };
    }
    let takes_value = fact.ends_with('=');
    let argument = if takes_value { format!("{fact}1") } else { fact.to_owned() };
    // An option might take the first `-h` as its value.
    let (accepted, output) = run(&[command, &[&argument, "-h", "-h"]].concat());
    accepted || (takes_value && output.contains("invalid value"))
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let rows = help.lines().filter_map(|line| line.strip_prefix("  "));
    let rows = rows.filter(|row| row.starts_with(|c: char| c.is_ascii_lowercase()));
    let has_commands = help.contains("<COMMAND>") || help.contains("[COMMAND]");
    let names = rows.filter_map(|row| row.split(' ').next());
    names.filter(move |name| has_commands && *name != "help")
}

/// The help of each flag, unwrapped.
fn entries(help: &str) -> Vec<String> {
    let mut entries = Vec::<String>::new();
    let mut open = false;
    for line in help.lines() {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if (2..=6).contains(&indent) && text.starts_with('-') {
            entries.push(format!("{text}  "));
            open = true;
        } else if open && indent > 6 {
            let entry = entries.last_mut().unwrap();
            *entry = format!("{entry} {text}");
        } else {
            open = false;
        }
    }
    entries
}

fn flag(entry: &str) -> Facts {
    let (head, rest) = entry.split_once("  ").unwrap();
    let rest = rest.split_whitespace().collect::<Vec<_>>().join(" ");
    let note = |name: &str| {
        let text =
            rest.split_once(&format!("[{name}: ")).and_then(|(_, text)| text.split_once(']'));
        text.map(|(text, _)| text)
    };
    let words = head.split([' ', ',']).map(|word| word.trim_end_matches('.'));
    let names: Vec<&str> = words.clone().filter(|word| word.starts_with('-')).collect();
    let is_value = |word: &str| word.starts_with(|c: char| c == '<' || c.is_ascii_uppercase());
    let suffix = if words.clone().any(is_value) { "=" } else { "" };
    let long = names.last().unwrap();
    let aliases = note("aliases").or(note("alias")).into_iter().flat_map(|all| all.split(", "));
    let mut facts: Facts =
        names.iter().copied().chain(aliases).map(|name| format!("{name}{suffix}")).collect();
    let choices = note("possible values").into_iter().flat_map(|all| all.split(", "));
    facts.extend(choices.map(|choice| format!("{long}={choice}")));
    // A default of several words is help text.
    let default = note("default").filter(|value| !value.contains(' '));
    facts.extend(default.map(|value| format!("{long}:default={value}")));
    let variable = note("env").and_then(|setting| setting.split('=').next());
    facts.extend(variable.map(|name| format!("{long}:env={name}")));
    facts.retain(|fact| fact != "-h" && fact != "--help");
    facts
}
