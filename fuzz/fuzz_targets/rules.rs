//! Fee rule files: linted, compiled, applied to a node and explained.
#![no_main]

use debal_fees::state::Policy;
use debal_fees::{NodeState, Options, Rules, evaluate, explain, lint_state};
use serde_json::json;
use std::sync::LazyLock;

const EXAMPLES: [&str; 4] = [
    include_str!("../../agent/fees/examples/advanced.conf"),
    include_str!("../../agent/fees/examples/charge-lnd.conf"),
    include_str!("../../agent/fees/examples/learned.conf"),
    include_str!("../../agent/fees/examples/starter.conf"),
];

static STATE: LazyLock<NodeState> = LazyLock::new(|| {
    let limits = json!({ "chan_reserve_sat": 50_000, "min_htlc_msat": 1,
        "max_pending_amt_msat": 1_000_000_000 });
    let channels = [0_u64, 2_000_000, 5_000_000].map(|local_sat| {
        json!({ "chan_id": (800_000_u64 << 40) + local_sat, "remote_pubkey": "02".repeat(33),
            "active": true, "capacity": 5_000_000, "local_balance": local_sat,
            "remote_balance": 5_000_000 - local_sat,
            "local_constraints": limits, "remote_constraints": limits,
            "local_policy": Policy { fee_ppm: 300, ..Policy::default() } })
    });
    let node = json!({ "pubkey": "me", "version": "0.20.1", "block_height": 900_000,
        "now": 1_800_000_000 });
    serde_json::from_value(json!({ "node": node, "channels": channels })).unwrap()
});

fn seeds() -> Vec<String> {
    let without_comments = |example: &str| {
        let lines = example.lines().filter(|line| !line.starts_with('#'));
        lines.collect::<Vec<_>>().join("\n")
    };
    let files = EXAMPLES.map(without_comments);
    let sections = files.iter().flat_map(|file| file.split("\n\n")).map(str::to_owned);
    sections.chain(files.clone()).collect()
}

fn run(text: &str) {
    // Every file that the rules name has the input's own last line.
    let read = &mut |_: &str| Ok(text.lines().last().unwrap_or_default().to_owned());
    lint_state(text, "rules", read, Options::default(), &STATE);
    if let Ok(rules) = Rules::compile(text, "rules", read, Options::default()) {
        for decision in evaluate(&rules, &STATE).decisions {
            explain(&rules, &decision);
        }
    }
}

libfuzzer_sys::fuzz_target!(init: debal_fuzz::seed("rules", seeds()), |input: &[u8]| {
    run(&String::from_utf8_lossy(input));
});
