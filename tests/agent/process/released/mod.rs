//! The released interface of `debal`: commands, flags, exit codes, JSON fields, CSV columns,
//! configuration keys and metrics. The snapshots are in `tests/released`.

#[path = "../../../released/commands.rs"]
mod commands;

mod dashboard;
pub mod lnd;

use crate::common::Agent;
use crate::common::released::snapshot;
use debal::config::table::{self, KNOBS, Kind};
use snapshot::{Facts, Snapshot, recording};

#[test]
fn commands_and_flags_are_kept() {
    let node = Agent::new();
    commands::check("debal", &|arguments| {
        let output = node.command().args(arguments).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    });
}

#[test]
fn configuration_keys_keep_their_defaults_and_ranges() {
    let mut snapshot = Snapshot::open("configuration");
    let mut keys: Facts = snapshot.released.keys().cloned().collect();
    keys.extend(KNOBS.iter().filter(|_| recording()).map(|knob| knob.key.to_owned()));
    for key in keys {
        let knob = table::find(&key).unwrap_or_else(|| panic!("the key {key} was released"));
        let (kind, range) = match knob.kind {
            Kind::Whole { min, max } => ("whole".to_owned(), Some(min..=max)),
            Kind::Share { min_ppm, max_ppm } => {
                ("share".to_owned(), Some(min_ppm.into()..=max_ppm.into()))
            }
            other => (format!("{other:?}").to_lowercase(), None),
        };
        let default = format!("default={}", knob.default.replace(' ', ""));
        let mut observed = Facts::from([kind, default]);
        if let Some(range) = range {
            // A range may grow.
            let released = snapshot.released.get(&key).into_iter().flatten();
            let released = released.filter_map(|fact| fact.strip_prefix("accepts=")?.parse().ok());
            let values = released.chain([*range.start(), *range.end()]);
            let accepted = values.filter(|value| range.contains(value));
            observed.extend(accepted.map(|value| format!("accepts={value}")));
        }
        snapshot.check(&key, observed);
    }
    snapshot.finish();
}

/// The tables that have no entry in the table of keys.
#[test]
fn channel_peer_and_notification_settings_are_accepted() {
    let agent = Agent::new();
    agent.write("debal.toml", include_str!("../../../released/tables.toml"));
    agent.text("agent --config debal.toml --check");
    assert!(debal::config::notifications::read(&agent.path("debal.toml")).unwrap().is_some());
}

#[test]
fn commands_that_need_no_node_keep_their_output() {
    let mut snapshot = Snapshot::open("output-offline");
    let node = Agent::new();
    let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    for (from, to) in [
        ("plan/tests/problem.json", "problem.json"),
        ("plan/data/ln-2026-02-03-0012.jsonl.gz", "graph.gz"),
    ] {
        std::fs::copy(source.join(from), node.path(to)).unwrap();
    }
    node.write("line.csv", "node1,node2,capacity_sat\n0,1,1000000\n1,2,1000000\n");
    node.write("regolancer.toml", "amount = 100000\necon_ratio = 0.5\npfrom = 20\npto = 30\n");
    node.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 5\nfee_pmm = 1\n");
    node.write("plan.json", &node.json("plan solve problem.json").to_string());
    for line in [
        "no-such-command",
        "status --no-such-flag",
        "status",
        "verify absent",
        "agent --check --set no.such=key",
        "init",
        "init --full --data-dir full",
        "permissions group",
        "permissions rebalance",
        "group join debal1invalid",
        "permissions observe fees settle join",
        "completions bash",
        "import regolancer.toml",
        "import absent",
        "fees lint rules.conf",
        "fees lint absent",
        "fees permissions",
        "plan solve problem.json",
        "plan solve absent",
        "plan verify plan.json problem.json",
        "plan circulate graph.gz --max-hops 4",
        "plan paths line.csv --from 0 --to 2 --amount-msat 1000000",
    ] {
        node.check(&mut snapshot, line);
    }
    snapshot.finish();
}
