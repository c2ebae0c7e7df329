//! Runs the agent beside real lnd nodes, if `tests/lnd/build.sh` has built them.

use super::{fee_changes, start, start_with_rules, wait_for_polls};
use crate::common::Agent;
use debal_lightning::node::permission::{Task, bake_macaroon};
use debal_nodes::lnd::LndProcesses;
use debal_test_support::{needs, wait_for};
use debal_tests::lnd_lab as lab;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// The keys of the `[lightning]` table for a node, whose admin macaroon is then used.
pub fn admin_table(lab: &lab::Lab, node: usize) -> String {
    let (directory, port) = lab.directory_and_port(node);
    format!("grpc = \"127.0.0.1:{port}\"\nnetwork = \"regtest\"\nlnddir = {directory:?}")
}

/// The `[lightning]` table for node 0 of a ring, with exactly the permissions of these tasks.
pub fn restricted_table(lab: &lab::Lab, lnd_dir: &Path, tasks: &[Task]) -> String {
    let file = lnd_dir.join(format!("{}.macaroon", tasks.len()));
    let line = bake_macaroon(tasks);
    let save = format!("--save_to={}", file.display());
    let rights = line.split(' ').filter(|word| word.starts_with("uri:"));
    let bake: Vec<&str> = ["bakemacaroon", &save].into_iter().chain(rights).collect();
    lab.try_cli(0, &bake).expect("lnd bakes the macaroon");
    format!("{}\nmacaroon_path = {file:?}", admin_table(lab, 0))
}

/// A ring of three nodes in which node 0 charges 2,000 ppm.
pub fn ring() -> lab::Lab {
    let lab = lab::Lab::ring(&lab::programs().unwrap(), 3);
    let fees = ["updatechanpolicy", "--base_fee_msat=0", "--fee_rate_ppm=2000"];
    lab.try_cli(0, &[&fees[..], &["--time_lock_delta=80"]].concat()).unwrap();
    lab
}

/// Node 2 pays node 1 through node 0, which drains node 0's channel to node 1.
pub fn forward(lab: &lab::Lab, sat: u64) {
    let info = lab.try_cli(1, &["getinfo"]).unwrap();
    let to = format!("--dest={}", info["identity_pubkey"].as_str().unwrap());
    let amount = format!("--amt={sat}");
    let pay = ["sendpayment", "--keysend", "--force", "--json", "--max_parts=1", "--timeout=30s"];
    let words = [&pay[..], &["--fee_limit=5000", &to, &amount]].concat();
    // Node 2 may not know node 0's fees yet.
    wait_for("a route through node 0", Duration::from_secs(90), || {
        lab.try_cli(2, &words).is_some_and(|paid| paid["status"] == "SUCCEEDED")
    });
}

/// The number of payments that node 0 has tried, plus the invoices that it has created.
fn payments_and_invoices(lab: &lab::Lab) -> usize {
    let count = |words: &[&str], field: &str| {
        lab.try_cli(0, words).unwrap()[field].as_array().map_or(0, Vec::len)
    };
    count(&["listpayments", "--include_incomplete"], "payments")
        + count(&["listinvoices"], "invoices")
}

/// Moves 20,000 sat into node 0's channel with node 1, and returns the fee in msat.
pub fn rebalance_with_lncli(lab: &lab::Lab) -> u64 {
    let invoice = lab.try_cli(0, &["addinvoice", "--amt=20000"]).unwrap();
    let request = invoice["payment_request"].as_str().unwrap();
    let pay = ["payinvoice", "--force", "--json", "--allow_self_payment", "--fee_limit=500"];
    let last_hop = lab.try_cli(1, &["getinfo"]).unwrap()["identity_pubkey"].clone();
    let channels = lab.try_cli(0, &["listchannels"]).unwrap()["channels"].clone();
    let source = channels.as_array().unwrap().iter().find(|one| one["remote_pubkey"] != last_hop);
    let route = [
        format!("--outgoing_chan_id={}", source.unwrap()["scid"].as_str().unwrap()),
        format!("--last_hop={}", last_hop.as_str().unwrap()),
    ];
    // Node 0 may not know the channel between its peers yet.
    let paid = wait_for("a circular route", Duration::from_secs(90), || {
        let paid = lab.try_cli(0, &[&pay[..], &[&route[0], &route[1], request]].concat());
        paid.filter(|paid| paid["status"] == "SUCCEEDED")
    });
    paid["fee_msat"].as_str().unwrap().parse().unwrap()
}

/// Rebalances with `lncli`, after the stopped agent has made a rebalance of its own.
fn profit_counts_another_tools_rebalance(lab: &lab::Lab, agent: &Agent) {
    assert!(agent.text("profit").contains("ListPayments"));
    assert_eq!(agent.json("profit")[0]["other_rebalances_msat"], Value::Null);
    let fee_msat = rebalance_with_lncli(lab);
    agent.edit_config("macaroon_path", "# macaroon_path");
    let profit = agent.json("profit");
    let total = |field: &str| -> u64 {
        profit.as_array().unwrap().iter().map(|row| row[field].as_u64().unwrap()).sum()
    };
    assert!(fee_msat > 0 && total("opening_fee_msat") > 0, "{fee_msat} {profit}");
    assert_eq!(total("other_rebalances_msat"), fee_msat);
    lab.try_cli(0, &["deletepayments", "--all", "--include_non_failed"]);
    assert_eq!(lab.try_cli(0, &["listpayments"]).unwrap()["payments"][0], Value::Null);
    assert_eq!(agent.json("profit --by node")[0]["other_rebalances_msat"], fee_msat);
}

#[needs(lnd)]
#[test]
fn the_agent_observes_a_real_node_with_a_read_only_macaroon_and_acts_when_allowed() {
    let lab = ring();
    let lnd_dir = tempfile::tempdir().unwrap();
    forward(&lab, 350_000);
    forward(&lab, 350_000);
    lab.pay_next(1, 400_000);

    let lightning = restricted_table(&lab, lnd_dir.path(), &[Task::Observe]);
    let watching = start(&lightning, "");
    let approvals = watching.until("approvals", |approvals| !approvals["would"][0].is_null());
    let would = approvals["would"][0].clone();
    wait_for_polls(&watching, 4);
    assert_eq!(payments_and_invoices(&lab), 0, "an observer pays nothing and asks for no payment");
    drop(watching);

    let local = |status: &Value| {
        let channels = status["channels"].as_array().into_iter().flatten();
        let found = channels.into_iter().find(|channel| channel["channel"] == would["to"]);
        found.and_then(|channel| channel["local_msat"].as_u64()).unwrap_or(0)
    };
    let lightning = restricted_table(&lab, lnd_dir.path(), &[Task::Observe, Task::Settle]);
    let mut acting = start(&lightning, "mode = \"act\"");
    let before = local(&acting.until("status", |status| local(status) > 0));
    let after = acting.until("status", |status| local(status) >= before.max(400_000_000));
    println!("refilled: {would}\nspent {} msat", after["fees_day_msat"]);
    assert!(after["fees_day_msat"].as_u64() <= after["budget_hour_msat"].as_u64());
    acting.text("drain");
    acting.stop();
    assert_eq!(acting.json("payments --direction forwarded")[1]["amount_sat"], 350_000);
    profit_counts_another_tools_rebalance(&lab, &acting);

    let lightning = restricted_table(&lab, lnd_dir.path(), &Task::ALL);
    let asking = start_with_rules(&lightning, "mode = \"suggest\"", lnd_dir.path());
    let changed = || {
        let report = lab.try_cli(0, &["feereport"]).unwrap();
        let channels = report["channel_fees"].as_array().unwrap();
        channels.iter().filter(|channel| channel["fee_per_mil"] == "2345").count()
    };
    let waiting = fee_changes(&asking, "approvals");
    assert_eq!((waiting.len(), changed()), (2, 0));
    asking.text(&["approve", waiting[0]["id"].as_str().unwrap()]);
    asking.wait_for_rows("events --kind fee_changed");
    assert_eq!(changed(), 1);
}

/// One node without channels is enough, and starts quickly.
#[needs(lnd)]
#[test]
fn only_one_agent_marks_a_node_that_deletes_cancelled_invoices() {
    let lnd_dir = tempfile::tempdir().unwrap();
    let ports = debal_lightning::ports::reserve_many(LndProcesses::ports(1)).unwrap();
    let options = ["--gc-canceled-invoices-on-the-fly"];
    let processes =
        LndProcesses::start(&lab::programs().unwrap(), lnd_dir.path(), 1, ports, &options).unwrap();
    let lightning = format!(
        "grpc = \"127.0.0.1:{}\"\nnetwork = \"regtest\"\nlnddir = \"{}\"",
        processes.node_ports(0)[0],
        processes.node_directory(0).display()
    );
    // Until then lnd reports no cancellation, and a newcomer would rightly take over.
    wait_for("lnd to start", Duration::from_secs(120), || {
        processes.cli(0, &["state"]).is_ok_and(|answer| answer["state"] == "SERVER_ACTIVE")
    });
    let first = start(&lightning, "mode = \"act\"");
    let has_only_the_first_marker = || {
        let listed = processes.cli(0, &["listinvoices"]).ok()?;
        let [marker] = listed["invoices"].as_array()?.as_slice() else { return None };
        marker["memo"].as_str()?.contains(first.directory().to_str()?).then_some(())
    };
    wait_for("the marker", first.limit, has_only_the_first_marker);
    // Whether the deletion leaves a gap is a race, which the second agent won half of the time.
    for _ in 0..6 {
        let second = start(&lightning, "mode = \"act\"");
        second.until("status", |status| status["warnings"].to_string().contains("another DEBAL"));
        wait_for("the renewed marker", first.limit, has_only_the_first_marker);
    }
    assert_eq!(first.json("status")["warnings"], Value::Array(Vec::new()));
}

#[needs(lnd)]
#[test]
fn beside_a_real_node_the_learned_policy_advises_and_then_decides() {
    let lab = ring();
    let lnd_dir = tempfile::tempdir().unwrap();
    (0..4).for_each(|_| forward(&lab, 175_000));
    lab.pay_next(1, 400_000);

    let lightning = restricted_table(&lab, lnd_dir.path(), &[Task::Observe, Task::Settle]);
    let advised = start(&lightning, "policy = \"rule\"");
    let approvals = advised.until("approvals", |approvals| !approvals["would"][0].is_null());
    let why = ["why", approvals["would"][0]["to"].as_str().unwrap()];
    // The first poll can miss the newest forward, and the advice depends on all four.
    let has_all = |why: &Value| why["fees"]["demand_out_msat_per_day"] == 4 * 175_000_000 / 7;
    let advice = advised.until(&why, has_all)["advice"].clone();
    assert_eq!(advice["decided_by"], "rule");
    assert!(advice["model"].is_string(), "{advice}");
    assert!((1..=2_000).contains(&advice["learned"]["value_ppm"].as_u64().unwrap()), "{advice}");
    let text = advised.text(&[why[0], why[1], "-v"]);
    println!("{text}");
    assert!(text.contains("\nlearned    requests ") && text.contains("(advice only)"), "{text}");
    drop(advised);

    let mut acting = start(&lightning, "mode = \"act\"\npolicy = \"learned\"");
    let paid = acting.wait_for_rows("payments --direction sent");
    println!("{paid}\n{}", acting.text(&why));
    let asked_sat = advice["learned"]["amount_msat"].as_u64().unwrap() / 1_000;
    let mut amounts = paid.as_array().unwrap().iter().map(|it| it["amount_sat"].as_u64());
    assert!(
        amounts.any(|sat| sat.unwrap().abs_diff(asked_sat) <= asked_sat / 100),
        "{advice} {paid}"
    );
    acting.text("drain");
    acting.stop();

    // Without an agent, variables name the node; beside an option they are ignored.
    let (directory, port) = lab.directory_and_port(0);
    let without_agent = Agent::new();
    let rebalance = |grpc: &str, options: &[&str]| {
        let mut command = without_agent.command();
        // A data directory would name an agent.
        command.env_remove("DEBAL_DATA_DIR");
        command.args(["rebalance", "--dry-run", "--to-half", "--max-ppm=1", "--network=regtest"]);
        command.args(options).arg("--state-dir=.").current_dir(lnd_dir.path());
        let done = command.env("LND_DIR", &directory).env("LND_GRPC_HOST", grpc).output().unwrap();
        assert!(matches!(done.status.code(), Some(0 | 4 | 5)), "{done:?}");
    };
    let grpc = format!("127.0.0.1:{port}");
    let lnddir = directory.to_str().unwrap();
    rebalance(&grpc, &[]);
    rebalance("not an address", &["--grpc", &grpc, "--lnddir", lnddir]);
}
