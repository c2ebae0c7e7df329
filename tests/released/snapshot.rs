//! Snapshots of released behaviour, checked as subsets: additions pass, removals and changes fail.
//!
//! A snapshot file has lines of `subject | fact fact ...`. With `DEBAL_RECORD=1` the tests add
//! their observations to it. That is done when a release is made, never to make a test pass.

// Each crate that includes this module uses a part of it.
#![allow(dead_code)]

use debal_test_support::try_wait_for;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub type Facts = BTreeSet<String>;

/// Longest wait for a running agent, on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);

pub fn recording() -> bool {
    std::env::var_os("DEBAL_RECORD").is_some()
}

pub struct Snapshot {
    path: PathBuf,
    pub released: BTreeMap<String, Facts>,
    checked: BTreeSet<String>,
    failures: Vec<String>,
}

impl Snapshot {
    pub fn open(name: &str) -> Self {
        let mut parents = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
        let root = parents.find(|parent| parent.join("Cargo.lock").exists()).unwrap();
        let path = root.join(format!("tests/released/{name}.txt"));
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let mut released = BTreeMap::<String, Facts>::new();
        for line in text.lines() {
            let (subject, facts) = line.split_once(" |").expect("subject | facts");
            let facts = facts.split_whitespace().map(str::to_owned);
            released.entry(subject.to_owned()).or_default().extend(facts);
        }
        assert!(recording() || !released.is_empty(), "{} is missing", path.display());
        Self { path, released, checked: BTreeSet::new(), failures: Vec::new() }
    }

    fn missing(&self, subject: &str, observed: &Facts) -> Vec<String> {
        let released = self.released.get(subject).into_iter().flatten();
        released.filter(|fact| !observed.contains(*fact)).cloned().collect()
    }

    /// Checks that every released fact about `subject` was observed.
    pub fn check(&mut self, subject: &str, observed: Facts) {
        self.checked.insert(subject.to_owned());
        let missing = self.missing(subject, &observed);
        if !missing.is_empty() {
            self.failures.push(format!("{subject}: {}", missing.join(" ")));
        }
        if recording() {
            self.released.entry(subject.to_owned()).or_default().extend(observed);
        }
    }

    /// Like [`Self::check`], but polls until every released fact was observed.
    pub fn poll(&mut self, subject: &str, observe: impl Fn() -> Facts) {
        let mut observed = observe();
        // Facts that come and go are not recorded.
        for _ in 0..if recording() { 3 } else { 0 } {
            std::thread::sleep(Duration::from_millis(300));
            observed = &observed & &observe();
        }
        // After one failure the test is lost, and further waits would only delay its report.
        if self.failures.is_empty() && !self.missing(subject, &observed).is_empty() {
            // `check` reports the facts that are still missing after a timeout.
            let _ = try_wait_for(TIMEOUT, || {
                observed.extend(observe());
                self.missing(subject, &observed).is_empty()
            });
        }
        self.check(subject, observed);
    }

    pub fn finish(mut self) {
        let unchecked = self.released.keys().filter(|subject| !self.checked.contains(*subject));
        self.failures.extend(unchecked.map(|subject| format!("{subject}: not checked")));
        let path = self.path.display();
        let failures = self.failures.join("\n  ");
        assert!(failures.is_empty(), "released, but removed or changed ({path}):\n  {failures}");
        if recording() {
            let lines = self.released.iter().map(|(subject, facts)| lines(subject, facts));
            std::fs::write(&self.path, lines.collect::<String>()).unwrap();
        }
    }
}

fn lines(subject: &str, facts: &Facts) -> String {
    // `a.b:text` already says that `a` and `a.b` exist.
    let implied = |fact: &str| {
        let mut rests = facts.iter().filter_map(|other| other.strip_prefix(fact));
        !fact.starts_with('-') && rests.any(|rest| rest.starts_with([':', '=', '.', '[']))
    };
    let mut text = String::new();
    let mut line = format!("{subject} |");
    for fact in facts.iter().filter(|fact| !implied(fact)) {
        if line.len() + fact.len() >= 120 && !line.ends_with('|') {
            text += &std::mem::replace(&mut line, format!("\n{subject} |"));
        }
        line += &format!(" {fact}");
    }
    text + &line + "\n"
}

/// The exit code, and the path and type of each field in the JSON output.
pub fn output_facts(output: &std::process::Output) -> Facts {
    let mut facts = Facts::from([format!("exit={}", output.status.code().unwrap_or(-1))]);
    if let Ok(json) = serde_json::from_slice(&output.stdout) {
        add_fields("", &json, &mut facts);
    }
    facts
}

pub fn add_fields(path: &str, json: &Value, facts: &mut Facts) {
    if !path.is_empty() {
        facts.insert(path.to_owned());
    }
    match json {
        Value::Null => {}
        Value::Bool(_) => _ = facts.insert(format!("{path}:bool")),
        Value::Number(_) => _ = facts.insert(format!("{path}:number")),
        // Scripts branch on these values.
        Value::String(code) if ["error.kind", "outcome", "mode"].contains(&path) => {
            facts.insert(format!("{path}={code}"));
        }
        Value::String(_) => _ = facts.insert(format!("{path}:text")),
        Value::Array(items) => {
            items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, facts));
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                // Maps are keyed by channel, node or free text.
                let is_data = key.starts_with(|c: char| c.is_ascii_digit())
                    || key.len() >= 64
                    || key.contains(' ');
                let path = format!("{path}.{}", if is_data { "*" } else { key });
                add_fields(path.trim_start_matches('.'), value, facts);
            }
        }
    }
}
