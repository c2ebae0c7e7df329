//! A group that forms from `group.members`, at the default epoch, on real lnd nodes.

use crate::common::{Agent, faketime_library};
use crate::cycles::number;
use crate::harness::{CAPACITY_SAT, Harness, channel, ring};
use debal_test_support::{needs, wait_for};
use serde_json::Value;
use std::time::Duration;

/// The longest wait for a cycle at the default epoch, which is four spacings (L15). The members'
/// refreshes need not be in step with the leader's turns.
const FOUR_SPACINGS: Duration = Duration::from_secs(240);

/// Writes a ring's file with the keys and addresses of `members`, and returns its path.
pub fn ring_file(harness: &Harness, members: &[usize]) -> String {
    let line = |node: &usize| {
        let port = harness.peer_port(*node);
        format!("{}@127.0.0.1:{port}\n", harness.key(*node))
    };
    let path = harness.lnd_dir(0).join("ring.txt");
    std::fs::write(&path, members.iter().map(line).collect::<String>()).unwrap();
    path.display().to_string()
}

/// The share that each node of a ring holds of its channel with the next.
pub fn percents(harness: &Harness, nodes: usize) -> Vec<i64> {
    (0..nodes).map(|node| harness.percent(node, (node + 1) % nodes)).collect()
}

#[track_caller]
pub fn wait_for_balance(harness: &Harness, nodes: usize) {
    let pairs: Vec<[usize; 2]> = (0..nodes).map(|node| [node, (node + 1) % nodes]).collect();
    harness.wait_for_balance(&pairs);
}

fn wait_for_voters(harness: &Harness, node: usize, count: usize) -> Value {
    harness.agents[node].until("group status", |status| {
        let members = status["members"].as_array().into_iter().flatten();
        members.filter(|member| member["role"] == "voter").count() == count
    })
}

#[needs(lnd)]
#[test]
fn one_command_on_each_agent_balances_a_ring_and_only_the_operator_ends_a_membership() {
    let mut harness = Harness::new(3, &ring(3, 100));
    let file = ring_file(&harness, &[0, 1, 2]);
    let write = ["ring", "keep", &file, "--write", "--yes"];
    for node in 0..3 {
        harness.start_member(node, "");
    }

    for node in [0, 1] {
        harness.text(node, &write);
    }
    let verdict = harness.wait_for_group_text(0, "/verdict", "2 of 3 agents");
    let alias = harness.lncli(2, &["getinfo"])["alias"].as_str().unwrap().to_owned();
    assert!(verdict.contains(&format!("Waiting for {alias} to")), "{verdict}");
    assert!(verdict.contains("debal group create"), "{verdict}");
    assert_eq!(harness.group_status(1)["state"], "waiting");

    harness.text(2, &write);
    wait_for_balance(&harness, 3);
    let group = wait_for_voters(&harness, 0, 3);
    assert_eq!(group["epoch"], 0);
    harness.wait_for_group_text(0, "/verdict", "is working");
    harness.agents[0].until("group status", |status| {
        let network = &status["cycles"]["network"];
        network["channels"][2].is_object() && number(&network["imbalance_ppm"]) < 100_000
    });

    harness.agents[2].stop();
    harness.agents[2] = Agent::new();
    harness.configure(2, "group", "");
    harness.text(2, &write);
    harness.start(2);
    assert_eq!(wait_for_voters(&harness, 2, 3)["id"], group["id"]);

    assert!(harness.text(2, "group leave --yes").contains("debal group rejoin"));
    harness.kill(2);
    harness.start(2);
    harness.wait_for_group_text(2, "/problems", "debal group rejoin");
    harness.wait_for_group_text(0, "/problems", "left the group");
    harness.text(2, "group rejoin");
    let returned = harness.agents[2].until("group status", |status| {
        status["state"] == "member" && status["members"][2]["role"] == "guest"
    });
    assert_eq!(returned["id"], group["id"]);
}

#[needs(lnd)]
#[test]
fn an_alias_or_another_list_forms_nothing_and_a_later_drain_is_answered_within_the_epoch() {
    let channels = [ring(3, 100), vec![channel(3, 2, 500_000, 100)]].concat();
    let mut harness = Harness::new(4, &channels);
    for node in 0..4 {
        harness.start_member(node, "");
    }

    let alias = harness.lncli(1, &["getinfo"])["alias"].as_str().unwrap().to_owned();
    harness.agents[0].write("ring.txt", &format!("{}\n{alias}\n", harness.key(0)));
    let file = harness.agents[0].path("ring.txt").display().to_string();
    let refusal = harness.agents[0].refusal(&["ring", "keep", &file, "--write", "--yes"]);
    assert!(refusal.contains(harness.key(1)), "{refusal}");
    assert!(!harness.agents[0].read("debal.toml").contains("members"));

    for node in [2, 3] {
        harness
            .text(node, &["ring", "keep", &ring_file(&harness, &[0, 1, 2, 3]), "--write", "--yes"]);
    }
    let file = ring_file(&harness, &[0, 1, 2]);
    for node in [0, 1] {
        harness.text(node, &["ring", "keep", &file, "--write", "--yes"]);
    }
    harness.wait_for_group_text(0, "/problems", "has other keys");

    // An epoch of two minutes has a refresh every twelve seconds.
    harness.text(1, "group create ring --epoch-ms 120000");
    wait_for_voters(&harness, 0, 2);
    assert_eq!(harness.group_status(2)["state"], "waiting");
    harness.text(2, &["ring", "keep", &file, "--write", "--yes"]);
    wait_for_balance(&harness, 3);

    for node in 0..3 {
        harness.pay(node, (node + 2) % 3, 400_000);
    }
    wait_for_balance(&harness, 3);
    assert_eq!(wait_for_voters(&harness, 1, 3)["members"].as_array().unwrap().len(), 3);
    assert_eq!(harness.group_status(3)["state"], "waiting");
}

/// Two agents are too few for the group of a ring of four.
#[needs(lnd, faketime)]
#[test]
fn two_agents_without_a_group_end_a_shortage_with_one_payment_at_zero_fees() {
    const AGENTS: [usize; 2] = [0, 2];
    let hop = |(from, sat)| channel(from, (from + 1) % 4, sat, 0);
    let channels: Vec<_> = (0..).zip([850_000, 450_000, 450_000, 850_000]).map(hop).collect();
    let mut harness = Harness::new(4, &channels);
    let file = ring_file(&harness, &[0, 1, 2, 3]);

    // The agents' clocks skip the 20 minutes in which they wait for a group.
    let clock = harness.agents[0].path("clock");
    std::fs::write(&clock, "+0").unwrap();
    for node in AGENTS {
        harness.agents[node].environment = vec![
            ("LD_PRELOAD", faketime_library()),
            ("FAKETIME_TIMESTAMP_FILE", clock.display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "0".to_owned()),
            ("FAKETIME_DISABLE_SHM", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ];
        harness.configure(node, "group", "");
        harness.text(node, &["ring", "keep", &file, "--write", "--yes"]);
        harness.start(node);
    }
    for node in AGENTS {
        harness.wait_for_group_text(node, "/verdict", "2 of 4");
        // Otherwise the jump could release a payment that was sized before the agents knew each
        // other.
        harness.text(node, "set mode observe");
        harness.wait_for_group_text(node, "/verdict", "observe mode");
        // A jump during the first pass would time out its reading of the node's payments.
        harness.agents[node].until("status", |status| status["looked_unix_ms"].is_u64());
    }
    debal_text::replace(&clock, b"+1260").unwrap();
    for node in AGENTS {
        harness.until("the mode to be set", || harness.run(node, "set mode act").status.success());
    }

    harness.until("no channel to be below theta", || {
        let percents = percents(&harness, 4);
        let is_usable = percents.iter().all(|percent| (25..=75).contains(percent));
        if is_usable { Ok(()) } else { Err(format!("{percents:?}")) }
    });
    // The search may split the payment into parts.
    harness.until("one agent to have paid, and only for the shortage", || {
        let paid_sat = AGENTS.map(|node| {
            let listed = harness.lncli(node, &["listpayments"]);
            let payments = listed["payments"].as_array().unwrap().iter();
            payments.map(|payment| number(&payment["value_sat"])).sum::<i64>()
        });
        match paid_sat {
            [140_000..=160_000, 0] => Ok(()),
            _ => Err(format!("{paid_sat:?}")),
        }
    });
}

/// The to-do item of `node` whose command is `debal ring VERB`, without the program's name.
fn asked(harness: &Harness, node: usize, verb: &str) -> String {
    let prefix = format!("debal ring {verb} ");
    harness.until("a proposal", || {
        let status = harness.status(node);
        let mut commands =
            status["todo"].as_array()?.iter().filter_map(|it| it["command"].as_str());
        let command = commands.find(|command| command.starts_with(&prefix))?;
        Some(format!("{} --yes", command.strip_prefix("debal ")?))
    })
}

#[needs(lnd)]
#[test]
fn a_fourth_joins_by_a_proposal_and_the_ring_goes_on_when_its_leader_leaves() {
    let channels = [ring(4, 100), vec![channel(0, 2, 500_000, 100), channel(1, 3, 500_000, 100)]];
    let mut harness = Harness::new(4, &channels.concat());
    let keys: Vec<String> = (0..4).map(|node| harness.key(node).to_owned()).collect();
    (0..4).for_each(|node| harness.start_member(node, ""));
    for node in 0..3 {
        harness.text(node, &format!("ring join {} --yes", keys[..3].join(" ")));
    }
    (0..3).for_each(|node| _ = wait_for_voters(&harness, node, 3));

    let proposed = harness.json(0, &format!("ring add {} --yes", keys[3]));
    let join = proposed["proposal"]["join_command"].as_str().unwrap().replace("\\\n", "");
    harness.text(3, &format!("{} --yes", join.strip_prefix("debal ").unwrap()));
    let answer = harness.json(1, &asked(&harness, 1, "add"));
    assert_eq!(answer["proposal"]["missing"], serde_json::json!([keys[2]]));
    assert!(!harness.json(0, "set")["values"].to_string().contains(&keys[3]));

    harness.text(2, &asked(&harness, 2, "add"));
    let group = wait_for_voters(&harness, 3, 4);
    let leader = harness.until("a leader", || {
        keys.iter().position(|key| harness.group_status(3)["leader"] == *key)
    });

    harness.text(leader, "ring end --yes");
    assert_eq!(harness.group_status(leader)["state"], "none");
    let rest: Vec<usize> = (0..4).filter(|node| *node != leader).collect();
    let percent = |place: usize| harness.percent(rest[place], rest[(place + 1) % 3]);
    let cycles = || crate::cycles::total(&harness, rest[0], "committed");
    wait_for("the first corrections to end", FOUR_SPACINGS, || {
        (0..3).all(|place| (20..=80).contains(&percent(place)))
    });
    let before = cycles();
    for place in 0..3 {
        let surplus_sat = (percent(place) - 8).unsigned_abs() * CAPACITY_SAT / 100;
        harness.pay(rest[place], rest[(place + 1) % 3], surplus_sat);
    }
    wait_for("a free cycle", FOUR_SPACINGS, || {
        cycles() > before && (0..3).all(|place| percent(place) >= 20)
    });

    let status = harness.group_status(rest[0]);
    assert_eq!([&status["id"], &status["epoch"]], [&group["id"], &group["epoch"]]);
    assert!(asked(&harness, rest[0], "remove").contains(&keys[leader][..20]));
}
