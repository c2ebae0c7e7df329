//! The output of members that settle on the embedded ledger.

use super::snapshot::Snapshot;
use crate::common::Agent;
use crate::common::v1::found_over_tcp;
use serde_json::{Value, json};

const SETTINGS: &str = "[learning]\npolicy = \"thresholds\"\nwatch_epochs = 1\n\
                        [caps]\npair_cooldown_s = 0\n[web]\nlisten = \"127.0.0.1:0\"\n";

/// Starts the nodes as a ring: channel `Nx1x0` leads from the Nth to the next, and is 90 % full.
pub fn unbalanced_ring(nodes: &mut [Agent]) -> Vec<String> {
    let identities = found_over_tcp(nodes, "--epoch-ms 2000", |_| SETTINGS.to_owned());
    nodes.iter_mut().for_each(Agent::start);
    for node in nodes.iter() {
        node.until("status", |status| status["peers"] == nodes.len() - 1);
    }
    for at in 0..nodes.len() {
        let next = (at + 1) % nodes.len();
        let channel = format!("{}x1x0 --capacity 1000000 --peer", at + 1);
        nodes[next].json(&format!("channel expect {channel} {} --local 100000", identities[at]));
        nodes[at].json(&format!("channel open {channel} {} --local 900000", identities[next]));
    }
    identities
}

/// Waits until each node has a cycle in its books.
pub fn wait_for_cycle(nodes: &[Agent]) {
    for node in nodes {
        node.until("cycles --kind cycle", |rows| !rows[0].is_null());
    }
}

pub fn pay(from: &Agent, to: &Agent, sat: u64) -> Value {
    let invoice = to.json(&format!("invoice --amount {sat}"));
    from.until(&format!("pay {invoice}"), |_| true)
}

#[test]
fn members_on_the_ledger_keep_their_output() {
    let mut released = Snapshot::open("output-ledger");
    let snapshot = &mut released;
    let mut nodes = [Agent::new(), Agent::new(), Agent::new()];
    let identities = unbalanced_ring(&mut nodes);
    wait_for_cycle(&nodes);
    let [a, b, c] = &nodes;

    let invoice = b.check(snapshot, "invoice --amount 1000");
    a.check_as(snapshot, "pay INVOICE", &format!("pay {invoice}"));
    pay(b, a, 1_000);
    // Routes are known once the summaries of the new channels have arrived.
    let rebalance = "rebalance --from 1x1x0 --to 3x1x0 --amount 20000";
    c.until("rebalance --from 3x1x0 --to 2x1x0 --amount 20000", |_| true);
    a.until(rebalance, |_| true);
    a.poll(snapshot, &[rebalance]);
    a.check(snapshot, "rebalance --from 1x1x0 --to 9x9x9 --amount 1000");
    a.until("forwards", |rows| !rows[0].is_null());

    a.poll(snapshot, &["status", "why 1x1x0", "privacy", "roster", "channel list"]);
    a.poll(snapshot, &["payments", "forwards", "cycles", "profit", "swaps"]);
    a.poll(snapshot, &["events --kind channel"]);
    a.check_columns(snapshot, &["payments", "forwards", "cycles", "events", "profit", "swaps"]);
    a.poll_metrics(snapshot);
    for op in ["audit", "network", "verify"] {
        a.poll_socket(snapshot, json!({ "op": op }));
    }
    a.poll_socket(snapshot, json!({ "op": "money", "days": 7 }));
    let certificate = a.check(snapshot, "certificate");
    a.write("leader.cert", certificate["file"].as_str().unwrap());
    let expect = format!("channel expect 7x1x0 --capacity 9000 --local 0 --peer {}", identities[1]);
    a.check_as(snapshot, "channel expect CHANNEL", &expect);
    for line in [
        "channel cancel 7x1x0",
        "verify leader.cert",
        "member --network other --genesis-unix-ms 1",
        "agent --config debal.toml --check",
        "web-link",
        "why 9x9x9",
        "drain",
        "drain --off",
        "leave",
        "stop",
    ] {
        a.check(snapshot, line);
    }
    released.finish();
}
