//! The commands that add, change, show and end the rings of a node.

use super::{found, now_s};
use crate::common::Agent;
use debal_lnd_fake::{Fake, lopsided};
use debal_settle::permission::Task;
use serde_json::{Value, json};

/// A mode needs a node, but these commands never call it.
const NODE: &str = "[lightning]\ncln_rpc = \"rpc\"\n";

fn key(node: u8) -> String {
    format!("02{node:064x}")
}

fn list(own: &str, partners: &[u8]) -> String {
    partners.iter().fold(own.to_owned(), |text, partner| format!("{text}\n{}", key(*partner)))
}

/// Writes a ring's file, and returns the command that keeps it.
fn keep(agent: &Agent, name: &str, list: &str) -> String {
    let file = format!("{name}.txt");
    agent.write(&file, list);
    format!("ring keep {} --write", agent.path(&file).display())
}

fn notice(agent: &Agent, command: &str) -> String {
    let output = agent.run(command);
    assert!(output.status.success(), "{output:?}");

    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn labels(status: &Value) -> Vec<&str> {
    let groups = status["groups"].as_array().unwrap();
    groups.iter().map(|group| group["label"].as_str().unwrap()).collect()
}

#[test]
fn a_file_adds_a_ring_replaces_one_or_writes_nothing() {
    let agent = Agent::new();
    let keep = |name, partners: &[u8]| keep(&agent, name, &list(&key(0), partners));
    agent.write("debal.toml", NODE);
    assert_eq!(agent.json(&*keep("north", &[1, 2]))["ring"], "default");

    agent.text("set goal earnings group.private_channels false");
    assert!(agent.refusal(&*keep("south", &[3, 4, 5])).contains("other lists"));
    agent.text("set goal balance");
    let added = agent.json(&*keep("south", &[3, 4, 5]));
    assert_eq!(Vec::from_iter(added["saved"].as_object().unwrap().keys()), ["group.rings.south"]);

    let text = notice(&agent, &keep("edited", &[3, 4, 6]));
    assert!(text.contains("replaces the list of the ring south"), "{text}");
    assert!(text.ends_with(&format!("remove their nodes from the ring's group: {}", key(5))));

    let before = agent.read("debal.toml");
    let doubtful = keep("east", &[1, 7]);
    assert!(agent.refusal(&*doubtful).contains("--ring"));
    assert!(agent.refusal("ring end").contains("default, south"));
    assert_eq!(agent.read("debal.toml"), before);

    assert_eq!(agent.json(&*format!("{doubtful} --ring east"))["replaced"], false);
    agent.text("ring end east");
    assert_eq!(agent.read("debal.toml"), before);
}

#[test]
fn set_warns_of_the_vote_that_a_deleted_key_casts() {
    let agent = Agent::new();
    agent.write("debal.toml", NODE);
    let set = |partners: &[u8]| {
        let value = list(&key(0), partners).replace('\n', ",");
        agent.json(&*format!("set group.members {value}"))["notes"].to_string()
    };

    assert!(!set(&[1, 2, 3]).contains("votes"));
    assert!(set(&[1, 2]).contains(&format!("votes to remove its node: {}", key(3))));
    assert!(!set(&[4, 5]).contains("votes"));
}

#[test]
fn one_owner_raises_the_limits_and_lowers_none() {
    let agent = Agent::new();
    agent.write("debal.toml", &format!("{NODE}[group]\ncredit_total_sat = 900_000\n"));
    let command = keep(&agent, "ours", &list(&key(0), &[1, 2]));
    agent.text(&*command);
    assert!(!agent.read("debal.toml").contains("exposure"));

    let text = notice(&agent, &format!("{command} --one-owner"));
    for part in ["at most 50,000 sat, and all together 900,000", "node-wide", "lock 500,000,000"] {
        assert!(text.contains(part), "{text}");
    }

    let values = &agent.json("set")["values"];
    assert_eq!(values["group.credit_member_sat"], "50000");
    assert_eq!(values["group.credit_total_sat"], "900000");
    assert_eq!(values["caps.exposure_sat"], "500000000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_agent_shows_all_rings_and_ends_the_named_one() {
    let mut agent = Agent::new();
    let fake = Fake::start(lopsided(now_s())).await;
    let node = found(&fake, agent.directory(), &Task::ALL);
    agent.write("debal.toml", &format!("[lightning]\n{node}\n"));
    agent.start();
    let status = agent.until("status", |status| status["node"].is_string());
    let own = status["node"].as_str().unwrap();

    agent.text(&*keep(&agent, "north", &list(own, &[1, 2])));
    let administer = |action: Value, has_password: bool| json!({ "op": "administer", "action": action, "has_password": has_password });
    let pasted = list(own, &[3, 4]);
    let placed = agent.request(administer(json!({ "op": "place_ring", "text": pasted }), false));
    assert_eq!(placed["key"], "group.rings.ring-2");

    let save = json!({ "op": "save_settings", "changes": { "group.rings.ring-2": pasted } });
    assert_eq!(agent.exchange(administer(save.clone(), false))["error"]["kind"], "needs_password");
    agent.request(administer(save, true));

    let status = agent.until("status", |status| labels(status) == ["default", "ring-2"]);
    assert_eq!(status["group"]["label"], "default");
    assert_eq!(agent.json("group status --group ring-2")["label"], "ring-2");
    assert_eq!(agent.metric("debal_ring_members{group=\"ring-2\"}"), Some(0));
    for command in ["group leave", "group promote --all", "group trust --all"] {
        assert!(agent.refusal(command).contains("--group"), "{command}");
    }

    assert!(agent.refusal("ring end west").contains("west"));
    agent.text("ring end default");
    agent.until("group status", |status| labels(status) == ["ring-2"]);
    assert!(!agent.read("debal.toml").contains(&key(1)));
}
