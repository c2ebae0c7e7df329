//! The defaults neither spend nor leak more than the operator has chosen.

use super::{ScriptedLnd, wait_for_polls};
use crate::common::Agent;
use debal_test_support::node_key;
use debal_tests::lnd_fake::PEERS;
use std::os::unix::fs::PermissionsExt as _;

/// A scripted lnd with one full and one depleted channel, and its agent with these settings.
async fn configured(settings: &str) -> (ScriptedLnd, Agent) {
    let lnd = ScriptedLnd::start().await;
    let common = "[caps]\nfee_max_ppm = 5000\n[rebalancing]\ninterval_s = 1";
    let agent = lnd.configure_agent(&format!("{common}\n{settings}"));
    (lnd, agent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_option_does_not_bypass_the_exclusions_of_that_nodes_agent() {
    let (lnd, mut agent) = configured(&format!("[peers.{}]\nnever_source = true", PEERS[0])).await;
    let command = format!(
        "rebalance --to-half --max-ppm 5000 --lnddir {} --macaroon {} --grpc {}",
        lnd.directory.path().display(),
        lnd.path("debal.macaroon").display(),
        lnd.grpc()
    );

    assert_eq!(agent.run(&command).status.code(), Some(5));
    let state = std::fs::metadata(agent.path("rebalance")).unwrap();
    assert_eq!(state.permissions().mode() & 0o077, 0, "only its owner reads the payments");

    agent.start();
    wait_for_polls(&agent, 1);
    assert_eq!(agent.run(&command).status.code(), Some(5));
    assert_eq!(lnd.payments(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_goal_buys_nothing_for_a_strangers_channel_without_sales() {
    let (lnd, mut agent) = configured("goal = 'balance'\nmode = 'act'").await;
    lnd.with(|node| node.forwards.clear());

    agent.start();
    wait_for_polls(&agent, 2);
    assert_eq!(agent.json("why alias-peer2")["reason"], "no_demand");
    assert_eq!(lnd.payments(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ring_needs_a_yes_and_does_not_apply_rules_that_were_only_previewed() {
    let (lnd, agent) = configured("[fees]\nrules = 'rules.conf'").await;
    agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 1\n");
    let own = lnd.with(|node| node.key.clone());
    agent.write("ring.txt", &[own, node_key(1), node_key(2)].join("\n"));
    let before = agent.read("debal.toml");

    let terms = agent.text("ring keep ring.txt --dry-run");
    assert!(terms.contains("peers.KEY.fee_max_ppm"), "{terms}");
    assert_eq!(agent.run("ring keep ring.txt --write").status.code(), Some(2));
    assert_eq!(agent.read("debal.toml"), before);
    agent.text("ring keep ring.txt --write --yes");
    assert_eq!(agent.json("set")["values"]["rebalancing.mode"], "suggest");
}

#[test]
fn the_starter_rules_spare_private_channels() {
    let agent = Agent::new();
    agent.text("fees generate-config rules.conf");

    let rules = agent.read("rules.conf");
    assert_eq!(rules.lines().find(|line| line.starts_with('[')), Some("[private]"));
}
