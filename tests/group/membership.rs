//! Four nodes form a group without a port, lose half of it, and change its roster.

use crate::common::Agent;
use crate::harness::{Harness, ring};
use debal_test_support::needs;
use serde_json::Value;

const ALL: [usize; 4] = [0, 1, 2, 3];
/// An outage usually costs two epochs. A member that has missed the same votes before has a leader
/// sooner (G22), and no warning is due. A restart makes it forget those votes.
const OUTAGE_ATTEMPTS: usize = 5;

fn count(status: &Value, field: &str, value: impl Into<Value>) -> usize {
    let value = value.into();
    status["members"].as_array().into_iter().flatten().filter(|it| it[field] == value).count()
}

/// Waits until `nodes` have one roster of so many voters, see each other and follow one of them.
fn wait_for_agreement(harness: &Harness, nodes: &[usize], voters: usize) -> Value {
    harness.until("one roster and one leader", || {
        let all: Vec<_> = nodes.iter().map(|node| harness.group_status(*node)).collect();
        let first = &all[0];
        let is_agreed = nodes.iter().any(|node| first["leader"] == harness.key(*node))
            && all.iter().all(|status| {
                ["roster", "epoch", "leader"].iter().all(|field| status[field] == first[field])
                    && count(status, "role", "voter") == voters
                    && count(status, "online", true) == nodes.len()
            });
        if is_agreed { Ok(first.clone()) } else { Err(Value::from(all).to_string()) }
    })
}

#[needs(lnd)]
#[test]
fn four_nodes_form_a_group_with_one_command_each_and_outlive_its_founder() {
    let mut harness = Harness::new(4, &ring(4, 100));
    for node in ALL {
        harness.configure(node, if node == 3 { "observe" } else { "group" }, "");
        harness.start(node);
    }
    assert_eq!(harness.group_status(0)["state"], "none");
    // Node 2 has no channel to the founder, and is not its peer.
    harness.form_group(&[0, 1, 2], 3_000);
    assert!(harness.agents[1].refusal("group create second").contains("already in a group"));

    let invitation = harness.invite(0);
    let join = ["group", "join", "--yes", &invitation];
    assert!(harness.agents[3].refusal(&join).contains("SendCustomMessage"));
    harness.kill(3);
    harness.start_member(3, "");
    assert!(String::from_utf8(harness.run(3, &join).stderr).unwrap().contains("bucketed balances"));
    wait_for_agreement(&harness, &ALL, 2);
    // The founder cannot add voters by itself.
    let voted = harness.text(0, "group promote --all");
    println!("{voted}");
    assert_eq!(voted.matches("promotion: 1/2").count(), 2);
    assert!(harness.agents[3].refusal("group promote --all").contains("is a guest"));
    harness.text(1, "group promote --all");
    let status = wait_for_agreement(&harness, &ALL, 4);
    assert_eq!(status["listening"], serde_json::json!([]));
    let shown = harness.text(1, "group status");
    println!("{shown}");
    assert!(shown.lines().all(|line| line.len() <= 80) && shown.contains("this node"));

    let named = format!("{} leads epoch", status["leader_alias"].as_str().unwrap());
    let elections = ["events", "--kind", "epoch_certified"];
    harness.until("the leader's alias", || harness.text(1, &elections).contains(&named));

    a_second_agent_on_the_same_node_is_refused(&harness);

    // The founder and one more are gone. `debal-protocol` tests how many epochs that costs.
    lose_two_voters_for_two_epochs(&mut harness);
    assert!(harness.log(2).contains("has had no leader"));
    the_certificate_names_who_was_counted(&harness, &status);

    // Two of four cannot remove anybody; the vote of a third, which is back, completes it.
    let founder = harness.key(0).to_owned();
    let remove = ["group", "remove", &founder];
    assert!(harness.text(2, &remove).contains("1 of the 3 votes"));
    harness.text(3, &remove);
    harness.start(1);
    wait_for_agreement(&harness, &[1, 2, 3], 4);
    harness.text(1, &remove);
    wait_for_agreement(&harness, &[1, 2, 3], 3);
    harness.start(0);
    harness.until("the founder to learn of it", || harness.group_status(0)["state"] == "none");

    let invitation = harness.invite(1);
    harness.text(0, &["group", "join", "--yes", &invitation]);
    harness.text(2, "group leave --yes");
    assert!(
        harness.agents[2]
            .refusal(&["group", "join", "--yes", &invitation])
            .contains("has been used")
    );
    assert_eq!(count(&wait_for_agreement(&harness, &[0, 1, 3], 2), "role", "guest"), 1);
}

fn lose_two_voters_for_two_epochs(harness: &mut Harness) {
    for attempt in 0..OUTAGE_ATTEMPTS {
        if attempt > 0 {
            harness.kill(2);
            harness.kill(3);
            for node in ALL {
                harness.start(node);
            }
        }
        wait_for_agreement(harness, &ALL, 4);
        harness.kill(0);
        harness.kill(1);
        harness.until("the two to lapse", || count(&harness.group_status(2), "lapsed", true) == 2);
        wait_for_agreement(harness, &[2, 3], 4);
        if skipped_two_epochs_in_a_row(harness, 2) {
            break;
        }
    }
}

/// Also checks that the node has warned exactly in that case.
fn skipped_two_epochs_in_a_row(harness: &Harness, node: usize) -> bool {
    harness.until("a warning exactly after two epochs without a leader", || {
        let events = harness.json(node, "events --kind epoch_skipped");
        let events = events.as_array().unwrap().iter();
        let skipped: Vec<u64> =
            events.map(|event| event["detail"]["epoch"].as_u64().unwrap()).collect();
        let two_in_a_row = skipped.iter().any(|epoch| skipped.contains(&(epoch + 1)));
        let warned = harness.log(node).contains("has had no leader");
        if !skipped.is_empty() && warned == two_in_a_row {
            Ok(two_in_a_row)
        } else {
            Err(format!("skipped epochs {skipped:?}, warned: {warned}"))
        }
    })
}

fn a_second_agent_on_the_same_node_is_refused(harness: &Harness) {
    let mut second = Agent::new();
    for file in ["debal.toml", "debal.macaroon"] {
        std::fs::copy(harness.agents[3].path(file), second.path(file)).unwrap();
    }
    second.start();
    let refused = second.refusal("group create other");
    assert!(refused.contains("another DEBAL agent"), "{refused}");
}

fn the_certificate_names_who_was_counted(harness: &Harness, status: &Value) {
    let file = harness.data_dir(2).join("leader.txt");
    std::fs::write(&file, harness.text(2, "certificate")).unwrap();
    let verified = Agent::new().json(&["verify", file.to_str().unwrap()]);
    assert_eq!(verified["group"], status["id"], "{verified}");
    for (field, nodes) in [("counted", [2, 3]), ("not_counted", [0, 1])] {
        let named = verified[field].as_array().unwrap();
        assert!(
            named.len() == 2 && nodes.iter().all(|it| named.contains(&harness.key(*it).into()))
        );
    }
}
