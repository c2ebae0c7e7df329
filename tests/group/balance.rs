//! The goal `balance` on real lnd nodes.

use crate::cycles::{cycles, total};
use crate::harness::{Harness, channel};
use crate::listed::percents;
use debal_test_support::needs;
use serde_json::Value;

const MEMBERS: [usize; 3] = [0, 1, 2];
const LATECOMER: usize = 2;

fn trust_commands(harness: &Harness, node: usize) -> Vec<Value> {
    let status = harness.status(node);
    let items = status["todo"].as_array().unwrap().iter();
    let untrusted = items.filter(|item| item["kind"] == "untrusted_member");
    untrusted.map(|item| item["command"].clone()).collect()
}

fn wait_for_empty_plan(harness: &Harness, reason: &str) {
    harness.agents[0].until("group plan", |plan| {
        plan["empty_reason"].as_str().is_some_and(|text| text.contains(reason))
    });
}

#[needs(lnd)]
#[test]
fn a_balanced_channel_is_lent_only_once_the_latecomer_is_trusted() {
    let channels =
        [channel(0, 1, 500_000, 100), channel(1, 2, 900_000, 100), channel(2, 0, 900_000, 100)];
    let mut harness = Harness::new(MEMBERS.len(), &channels);
    for node in MEMBERS {
        // A member without a summary is a hop like any other, and a request would pay its fee.
        harness.start_member(node, "[caps]\nfee_max_ppm = 0\n[rebalancing]\nmode = \"act\"\n");
    }
    let before = percents(&harness, MEMBERS.len());
    let choose_goal = |node: usize| {
        harness.text(node, "set goal balance rebalancing.goal_scope all");
        harness.until("the present members to be trusted", || {
            harness.json(node, "group trust")["members"][0]["trusted"] == true
        });
    };

    harness.form_group(&[0, 1], 3_000);
    choose_goal(0);
    choose_goal(1);
    harness.text(LATECOMER, &["group", "join", "--yes", &harness.invite(0)]);
    choose_goal(LATECOMER);

    // A restart must not count as choosing the goal again.
    let command = format!("debal group trust {}", harness.key(LATECOMER));
    let is_asked = |harness: &Harness, node| trust_commands(harness, node) == [command.as_str()];
    harness.until("the to-do items", || is_asked(&harness, 0) && is_asked(&harness, 1));
    harness.kill(1);
    harness.start(1);
    harness.until("the item after a restart", || is_asked(&harness, 1));
    wait_for_empty_plan(&harness, "debal group trust");
    assert_eq!(percents(&harness, MEMBERS.len()), before);

    for node in [0, 1] {
        harness.text(node, &["group", "trust", harness.key(LATECOMER)]);
        assert!(trust_commands(&harness, node).is_empty());
    }
    harness
        .until("the cycle", || MEMBERS.iter().all(|node| total(&harness, *node, "committed") > 0));
    wait_for_empty_plan(&harness, "no member has a request");

    let [lent, second, third] = percents(&harness, MEMBERS.len()).try_into().unwrap();
    assert!((30..=32).contains(&lent) && second <= 72 && third <= 72, "{lent} {second} {third}");
    for cycle in MEMBERS.into_iter().flat_map(|node| cycles(&harness, node)) {
        assert!(cycle["outcome"] != "committed" || cycle["cost_msat"] == 0, "{cycle}");
    }

    harness.kill(1);
    std::fs::remove_file(harness.data_dir(1).join("trusted.json")).unwrap();
    harness.start(1);
    harness.until("a lost file to trust nobody", || trust_commands(&harness, 1).len() == 2);

    for command in [&["group", "trust"][..], &["group", "status"], &["privacy"]] {
        println!("{}", harness.text(0, command));
    }
}
