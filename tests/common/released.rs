//! Compares an agent's output with the snapshots in `tests/released`.

#[path = "../released/snapshot.rs"]
pub mod snapshot;

use super::Agent;
use serde_json::Value;
use snapshot::{Facts, Snapshot, add_fields, output_facts};

impl Agent {
    /// Runs a command once and checks its output.
    pub fn check(&self, snapshot: &mut Snapshot, line: &str) -> Value {
        self.check_as(snapshot, line, line)
    }

    /// Like [`Self::check`], for a command line with parts that differ from run to run.
    pub fn check_as(&self, snapshot: &mut Snapshot, subject: &str, line: &str) -> Value {
        let output = self.run_json(line);
        snapshot.check(subject, output_facts(&output));
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Checks the output of commands that only read.
    pub fn poll(&self, snapshot: &mut Snapshot, lines: &[&str]) {
        for line in lines {
            snapshot.poll(line, || output_facts(&self.run_json(*line)));
        }
    }

    /// Checks that each CSV column keeps its name and position.
    pub fn check_columns(&self, snapshot: &mut Snapshot, commands: &[&str]) {
        for name in commands {
            let output = self.command().args([name, "--csv"]).output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            let columns = text.lines().next().unwrap_or_default().split(',').zip(1..);
            let facts = columns.map(|(column, at)| format!("{at:02}={}", column.replace(' ', "+")));
            snapshot.check(&format!("{name} --csv"), facts.collect());
        }
    }

    /// Checks the response to a request on the control socket.
    pub fn poll_socket(&self, snapshot: &mut Snapshot, request: Value) {
        snapshot.poll(&format!("socket {}", request["op"].as_str().unwrap()), || {
            let mut facts = Facts::new();
            add_fields("", &self.exchange(request.clone()), &mut facts);
            facts
        });
    }

    pub fn poll_metrics(&self, snapshot: &mut Snapshot) {
        snapshot.poll("metrics", || self.metrics().lines().flat_map(metric_facts).collect());
    }
}

/// `name:type` for a metric, and `name{label}` or `name{label=value}` for each of its labels.
fn metric_facts(line: &str) -> Vec<String> {
    /// Labels whose values do not depend on timing or on the node.
    const FIXED: [&str; 6] = ["end", "kind", "origin", "way", "what", "window"];
    if let Some(declared) = line.strip_prefix("# TYPE ") {
        return vec![declared.replace(' ', ":")];
    }
    let Some((name, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) else {
        return Vec::new();
    };
    let labels = rest.split_once('}').unwrap().0.split(',').filter_map(|pair| pair.split_once('='));
    let fact = |(label, value): (&str, &str)| match FIXED.contains(&label) {
        true => format!("{name}{{{label}={}}}", value.trim_matches('"')),
        false => format!("{name}{{{label}}}"),
    };
    labels.map(fact).collect()
}
