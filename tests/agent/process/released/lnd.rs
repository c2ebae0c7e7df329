//! The output of an agent, and of the commands that work without one, beside the scripted lnd.

use super::snapshot::Snapshot;
use crate::common::{Agent, now_s};
use debal_tests::lnd_fake::{Fake, OWN_KEY, PEERS, chan_id, lopsided};
use serde_json::{Value, json};

/// A scripted lnd with one full and one drained channel, and a directory with its credentials.
pub async fn beside_lnd() -> (Fake, Agent) {
    let lnd = Fake::start(lopsided(now_s())).await;
    let node = Agent::new();
    node.write("tls.cert", lnd.certificate_pem());
    std::fs::write(node.path("debal.macaroon"), lnd.admin_macaroon()).unwrap();
    node.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 2345\n");
    (lnd, node)
}

pub fn lightning_table(lnd: &Fake) -> String {
    let address = lnd.grpc();
    format!(
        "[lightning]\ngrpc = \"{address}\"\nlnddir = \".\"\nmacaroon_path = \"debal.macaroon\"\n"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_alone_beside_lnd_keeps_its_output() {
    let mut released = Snapshot::open("output-alone");
    let (lnd, mut node) = beside_lnd().await;
    let snapshot = &mut released;
    let settings = "[fees]\nmargin = 0.1\nrules = \"rules.conf\"\n[caps]\nfee_max_ppm = 5000\n\
                    [rebalancing]\ninterval_s = 1\nmode = \"suggest\"\n";
    node.write("debal.toml", &(lightning_table(&lnd) + settings));
    node.check(snapshot, "agent --config debal.toml --check");
    node.start();

    // The first approval of a fee change, or of anything else.
    let id = |list: &Value, fee: bool| {
        let found = list["approvals"].as_array()?.iter().find(|it| (it["kind"] == "fee") == fee);
        Some(found?["id"].as_str()?.to_owned())
    };
    let waiting = |fee| id(&node.until("approvals", |list| id(list, fee).is_some()), fee).unwrap();
    let fee = waiting(true);
    let rebalance = waiting(false);
    // The status has its times only while a channel is about to be depleted or full.
    node.poll(snapshot, &["approvals", "status", &format!("why {}", chan_id(2))]);
    node.check_as(snapshot, "approve REBALANCE", &format!("approve {rebalance}"));
    node.wait_for_rows("cycles");
    node.check_as(snapshot, "approve FEE", &format!("approve {fee}"));
    node.wait_for_rows("events --kind fee_changed");
    node.check_as(snapshot, "decline FEE", &format!("decline {}", waiting(true)));

    node.poll(snapshot, &["payments", "forwards", "cycles", "events", "profit"]);
    node.poll_metrics(snapshot);
    node.poll_socket(snapshot, json!({ "op": "audit" }));
    node.poll_socket(snapshot, json!({ "op": "fee_changes" }));
    node.poll_socket(snapshot, json!({ "op": "money", "days": 7 }));
    node.poll_socket(snapshot, json!({ "op": "activity", "kind": "forwards", "limit": 5 }));
    let channel = chan_id(2).to_string();
    node.poll_socket(snapshot, json!({ "op": "channel_settings", "channel": channel }));
    node.check_columns(snapshot, &["payments", "forwards", "cycles", "events", "profit", "advise"]);
    node.poll(snapshot, &["doctor --config debal.toml", "group status", "rebates"]);
    for line in [
        "advise",
        "set policy.theta 0.25",
        "set no.such key",
        "pause",
        "pause --off",
        "approve r999",
        "drain",
        "stop",
    ] {
        node.check(snapshot, line);
    }
    released.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_connect_to_lnd_keep_their_output() {
    let mut snapshot = Snapshot::open("output-lnd");
    let (lnd, node) = beside_lnd().await;
    node.write("ring.txt", &[OWN_KEY, PEERS[0], PEERS[1]].join("\n"));
    let access = format!("--grpc {} --cert-path tls.cert --macaroon debal.macaroon", lnd.grpc());
    for line in [
        "ring check ring.txt --no-probe LND",
        "ring balance ring.txt --max-ppm 5000 --dry-run LND",
        "rebalance --to-half --max-ppm 0 LND",
        "rebalance --to-half --max-ppm 5000 --dry-run LND",
        "rebalance --amount 100000 --max-ppm 5000 LND",
        "profit LND",
        "advise LND",
        "fees snapshot -o state.json LND",
        "fees evaluate -c rules.conf --state state.json",
        &format!("fees test-channel {} -c rules.conf --state state.json", chan_id(2)),
        "charge-lnd -c rules.conf --dry-run LND",
        "fees apply -c rules.conf LND",
        "fees status",
        "fees report",
        "fees rollback --last-run --execute LND",
    ] {
        let subject = line.split(" -c ").next().unwrap().trim_end_matches(" LND");
        node.check_as(&mut snapshot, subject, &line.replace("LND", &access));
    }
    snapshot.finish();
}
