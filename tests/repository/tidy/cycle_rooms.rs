//! The three parts of `agent/src/group/cycles`: the driver calls the policy, and reports to the
//! status through one module.

use super::{assert_none, files, named_below};
use std::collections::BTreeSet;

const DIRECTORY: &str = "agent/src/group/cycles/";
/// Each may import only those before it.
const ROOMS: [&str; 3] = ["policy", "status", "driver"];
const REPORTS: &str = "driver/reports.rs";

/// A source file of one of the [`ROOMS`].
struct Source {
    /// The path below [`DIRECTORY`].
    path: String,
    /// The index in [`ROOMS`].
    room: usize,
    /// Without comments.
    code: String,
}

fn sources() -> Vec<Source> {
    let mut sources = Vec::new();
    for (name, text) in files("rs") {
        let Some(path) = name.strip_prefix(DIRECTORY) else { continue };
        let Some(room) = ROOMS.iter().position(|room| path.starts_with(room)) else { continue };
        let code: Vec<&str> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
        sources.push(Source { path: path.to_owned(), room, code: code.join("\n") });
    }
    assert!(sources.len() > 40, "found only {} files", sources.len());
    sources
}

fn words(code: &str) -> impl DoubleEndedIterator<Item = &str> {
    let is_boundary = |character: char| !character.is_alphanumeric() && character != '_';
    code.split(is_boundary).filter(|word| !word.is_empty())
}

/// The structs and enums that a room declares.
fn types_of(sources: &[Source], room: usize) -> BTreeSet<&str> {
    let mut types = BTreeSet::new();
    for source in sources.iter().filter(|source| source.room == room) {
        let pairs = words(&source.code).zip(words(&source.code).skip(1));
        let declared = pairs.filter(|(keyword, _)| ["struct", "enum"].contains(keyword));
        types.extend(declared.map(|(_, name)| name));
    }
    types
}

#[test]
fn the_driver_calls_the_policy_and_reports_to_the_status_through_one_module() {
    let mut offenders = Vec::new();
    for Source { path, room, code } in sources() {
        let mut forbidden = ROOMS[room + 1..].to_vec();
        forbidden.push("Handle");
        if ROOMS[room] == "driver" && path != REPORTS {
            forbidden.push("status");
        }

        for prefix in ["cycles", "super"] {
            let found = named_below(&code, prefix).into_iter();
            let found = found.filter(|name| forbidden.contains(name));
            offenders.extend(found.map(|name| format!("{path} imports {name}")));
        }
    }
    assert_none("imports against the order of the cycles' rooms", &offenders);
}

#[test]
fn no_room_adds_methods_to_the_types_of_another() {
    let sources = sources();
    let types = [0, 1, 2].map(|room| types_of(&sources, room));
    assert!(types[2].contains("Service") && types[2].contains("GroupService"));

    let mut offenders = Vec::new();
    for Source { path, room, code } in &sources {
        for line in code.lines().filter(|line| line.starts_with("impl")) {
            let is_type = |word: &&str| word.starts_with(char::is_uppercase);
            let Some(name) = words(line).rfind(is_type) else { continue };
            if !types[*room].contains(name) && types.iter().any(|other| other.contains(name)) {
                offenders.push(format!("{path}: {line}"));
            }
        }
    }
    assert_none("methods of another room's type", &offenders);
}
