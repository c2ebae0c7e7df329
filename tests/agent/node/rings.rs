//! The commands that add, change, show and end the rings of a node.

use super::ScriptedLnd;
use crate::common::{Agent, assert_fits_80_columns, one_line};
use debal_test_support::node_key as key;
use serde_json::{Value, json};

/// A mode needs a node, but these commands work while it is offline.
const NODE: &str = "[lightning]\ncln_rpc = \"rpc\"\n";

fn list(own: &str, partners: &[u8]) -> String {
    partners.iter().fold(own.to_owned(), |text, partner| format!("{text}\n{}", key(*partner)))
}

/// Writes a ring's file, and returns the command that keeps it.
fn keep(agent: &Agent, name: &str, list: &str) -> String {
    let file = format!("{name}.txt");
    agent.write(&file, list);
    format!("ring keep {} --yes --write", agent.path(&file).display())
}

fn notice(agent: &Agent, command: &str) -> String {
    let output = agent.run(command);
    assert!(output.status.success(), "{output:?}");

    let text = String::from_utf8(output.stderr).unwrap();
    assert_fits_80_columns(&text);
    one_line(&text)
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
    assert_eq!(agent.json(&keep("north", &[1, 2]))["ring"], "default");

    agent.text("set goal earnings group.private_channels false");
    assert!(agent.refusal(&keep("south", &[3, 4, 5])).contains("other lists"));
    agent.text("set goal balance");
    let added = agent.json(&keep("south", &[3, 4, 5]));
    assert_eq!(Vec::from_iter(added["saved"].as_object().unwrap().keys()), ["group.rings.south"]);

    let text = notice(&agent, &keep("edited", &[3, 4, 6]));
    assert!(text.contains("replaces the list of the ring south"), "{text}");
    assert!(text.contains(&format!("It drops these keys: {}", key(5))), "{text}");

    let before = agent.read("debal.toml");
    let doubtful = keep("east", &[1, 7]);
    assert!(agent.refusal(&doubtful).contains("--ring"));
    assert!(agent.refusal("ring end").contains("default, south"));
    assert_eq!(agent.read("debal.toml"), before);

    assert_eq!(agent.json(&format!("{doubtful} --ring east"))["replaced"], false);
    agent.text("ring end east --yes");
    assert_eq!(agent.read("debal.toml"), before);
}

#[test]
fn a_dry_run_shows_the_terms_and_writes_nothing() {
    let agent = Agent::new();
    agent.write("debal.toml", NODE);
    let members = list(&key(0), &[1, 2]);
    let write = keep(&agent, "ring", &members);

    for dry_run in [write.replace("--write", "--dry-run"), format!("{write} --dry-run")] {
        let text = one_line(&agent.text(&dry_run));
        assert!(text.contains("down to 20 %") && text.contains("500 sat for one peer"), "{text}");
        assert_eq!(agent.read("debal.toml"), NODE);
    }
    assert!(agent.text(&write).contains(&members));
}

#[test]
fn a_first_ring_announces_shared_counts_unless_the_operator_has_refused_them() {
    for (written, is_shared) in [("", true), ("[group]\nshare_demand = false\n", false)] {
        let agent = Agent::new();
        agent.write("debal.toml", &format!("{NODE}{written}"));
        let text = notice(&agent, &keep(&agent, "ring", &list(&key(0), &[1, 2])));

        assert_eq!(text.contains("how many payments you forward"), is_shared, "{text}");
        assert_eq!(agent.read("debal.toml").contains("share_demand = true"), is_shared);
    }
}

#[test]
fn set_announces_no_vote_for_a_ring_without_a_group() {
    let agent = Agent::new();
    agent.write("debal.toml", NODE);
    let set = |partners: &[u8]| {
        let value = list(&key(0), partners).replace('\n', ",");
        agent.json(&format!("set group.members {value}"))["notes"].to_string()
    };

    assert!(set(&[1, 2, 3]).contains("will form a group"));
    assert!(!set(&[1, 2]).contains("votes"));
}

#[test]
fn an_edit_of_the_only_list_keeps_the_restrictions_and_needs_half_of_the_partners() {
    let agent = Agent::new();
    let keep = |partners: &[u8]| keep(&agent, "ring", &list(&key(0), partners));
    agent.write("debal.toml", NODE);
    agent.text(&keep(&[1, 2]));
    agent.text("set group.private_channels false group.trusted_band 0.1");
    agent.text("set rebalancing.goal_scope all");
    let mut expected = agent.json("set")["values"].take();
    agent.text("set goal earnings mode observe");

    let text = notice(&agent, &keep(&[1, 3]));
    for part in ["goal: earnings -> balance", "mode: observe -> act", "not of private ones"] {
        assert!(text.contains(part), "{text}");
    }
    let values = agent.json("set")["values"].take();
    expected["group.members"] = values["group.members"].clone();
    assert_eq!(values, expected);
    assert!(!agent.read("debal.toml").contains(&key(2)));

    agent.text(&keep(&[1, 3, 4]));
    let replacement = format!("{} --ring default", keep(&[1, 5]));
    assert_eq!(agent.run(&replacement).status.code(), Some(3));
    assert!(agent.refusal(&replacement).contains("too few partners"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_warns_of_lists_that_can_fill_the_inbound_slots() {
    let agent = Agent::new();
    let lnd = ScriptedLnd::start().await;
    let node = &lnd.table;
    let command = format!("doctor --lnd-conf {}", agent.path("lnd.conf").display());

    for (partners, conf, warns) in
        [(74, "", false), (75, "", true), (75, "num-restricted-slots=175", false)]
    {
        let keys: Vec<String> = (0..=partners).map(key).collect();
        agent.write("debal.toml", &format!("group.members = {keys:?}\n[lightning]\n{node}\n"));
        agent.write("lnd.conf", conf);
        let text = String::from_utf8(agent.run(&command).stdout).unwrap();
        assert_eq!(text.contains("num-restricted-slots=175"), warns, "{text}");
    }
}

#[test]
fn one_owner_saves_the_nodes_and_no_limit() {
    let agent = Agent::new();
    agent.write("debal.toml", &format!("{NODE}[group]\ncredit_total_sat = 900_000\n"));
    let command = keep(&agent, "ours", &list(&key(0), &[1, 2]));
    agent.text(&command);
    assert!(!agent.read("debal.toml").contains("exposure"));

    let text = notice(&agent, &format!("{command} --one-owner"));
    for part in ["no other nodes", "50,000 sat for one member and 900,000", "lock 500,000,000"] {
        assert!(text.contains(part), "{text}");
    }

    let file = agent.read("debal.toml");
    assert!(file.contains("own_nodes") && !file.contains("exposure"), "{file}");
    assert_eq!(agent.json("set")["values"]["group.credit_total_sat"], "900000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_agent_shows_all_rings_and_ends_the_named_one() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = lnd.configure_agent("");
    agent.start();
    let status = agent.until("status", |status| status["node"].is_string());
    let own = status["node"].as_str().unwrap();

    agent.text(&keep(&agent, "north", &list(own, &[1, 2])));
    assert_eq!(labels(&agent.json("status")), ["default"], "the command returned too early");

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
    let preview = json!({ "op": "preview_departure", "group": "default", "ends_ring": true });
    let effects = agent.request(administer(preview, false))["effects"].take();
    assert!(effects.to_string().contains("The group ring-2 will now see"), "{effects}");
    assert_eq!(agent.json("ring end default --yes")["effects"], effects);
    agent.until("group status", |status| labels(status) == ["ring-2"]);
    assert!(!agent.read("debal.toml").contains(&key(1)));
}

fn with_digit_changed(key: &str, place: usize) -> impl Iterator<Item = String> {
    let changed = move |digit| format!("{}{digit:x}{}", &key[..place], &key[place + 1..]);
    (0..16_u8).map(changed).filter(move |changed| changed != key)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_saves_a_mistyped_key_or_a_list_without_this_node() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = lnd.configure_agent("");
    agent.start();
    let status = agent.until("status", |status| status["channels"][0].is_object());
    let own = status["node"].as_str().unwrap();
    let peer = status["channels"][0]["peer"].as_str().unwrap();
    let before = agent.read("debal.toml");

    let is_point = |key: &String| debal_lightning::node::is_curve_point(key.parse().unwrap());
    let off_curve = with_digit_changed(&key(2), 40).find(|key| !is_point(key)).unwrap();
    let near_peer = with_digit_changed(peer, 40).find(is_point).unwrap();
    for (keys, cause) in [
        ([own, &key(1), &off_curve], "no node can have the key"),
        ([own, &key(1), &near_peer], "has a wrong digit"),
        ([&key(3), &key(1), &key(2)], "this node"),
    ] {
        let write = keep(&agent, "ring", &keys.join("\n"));
        let join = format!("ring join {} --yes", keys.join(" "));
        let set = format!("set group.members {}", keys.join(","));
        for command in [&write.replace("--write", "--dry-run"), &write, &join, &set] {
            assert!(one_line(&agent.refusal(command)).contains(cause), "{command}");
        }

        let save = json!({ "op": "save_settings", "changes": { "group.members": keys.join(",") } });
        let request = json!({ "op": "administer", "action": save, "has_password": false });
        assert!(agent.exchange(request)["error"]["message"].to_string().contains(cause));
    }
    assert_eq!(agent.read("debal.toml"), before);
}

#[test]
fn the_dashboard_saves_no_list_that_it_cannot_check_for_the_own_key() {
    let mut agent = Agent::new();
    agent.write("debal.toml", NODE);
    agent.start();

    let save =
        json!({ "op": "save_settings", "changes": { "group.members": list(&key(0), &[1]) } });
    let request = json!({ "op": "administer", "action": save, "has_password": true });
    assert_eq!(agent.exchange(request)["error"]["kind"], "unavailable");
    assert_eq!(agent.read("debal.toml"), NODE);
}

#[test]
fn the_end_of_a_ring_prints_the_command_that_restores_the_earlier_settings() {
    let agent = Agent::new();
    agent.write("debal.toml", NODE);
    agent.text("set mode act group.trusted_band 0.1");
    let before = agent.json("set")["values"].take();
    agent.text(&format!("ring join {} {} --announce-limits --yes", key(0), key(1)));
    agent.text(&keep(&agent, "ring", &list(&key(0), &[1, 2])));

    let undo = agent.json("ring end --yes")["remainder"]["command"].take();
    agent.text(undo.as_str().unwrap().strip_prefix("debal ").unwrap());
    assert_eq!(agent.json("set")["values"], before, "{undo}");
}
