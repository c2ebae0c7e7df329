//! The rings' lists as the configuration reads them.

use super::*;
use crate::config::{LiquidityConfig, SettingsFile, table};
use tempfile::TempDir;

fn list(nodes: &[u8]) -> String {
    nodes.iter().map(|node| format!("02{node:064x}")).collect::<Vec<_>>().join(",")
}

fn with_file(directory: &TempDir, text: &str) -> Sources {
    let path = directory.path().join("debal.toml");
    std::fs::write(&path, text).unwrap();
    Sources { file: Some(path), ..Sources::default() }
}

fn sizes(sources: &Sources) -> Vec<String> {
    let rings = LiquidityConfig::load(sources).unwrap().rings;
    rings.iter().map(|ring| format!("{} {}", ring.name, ring.members.len())).collect()
}

#[test]
fn each_list_comes_from_its_strongest_place() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second, third] = [1, 2, 3].map(|partner| list(&[0, partner]));
    let text =
        format!("[group]\nmembers = '{first}'\nrings = {{ a-1 = '{second}', b = '{third}' }}");
    let mut sources = with_file(&directory, &text);
    assert_eq!(sizes(&sources), ["default 2", "a-1 2", "b 2"]);

    sources.environment = vec![
        ("DEBAL_GROUP_RINGS_A_1".to_owned(), list(&[0, 4, 5])),
        ("DEBAL_GROUP_RINGS_B".to_owned(), ",".to_owned()),
    ];
    assert_eq!(sizes(&sources), ["default 2", "a-1 3", "b 2"]);
    assert_eq!(sources.ignored_settings().len(), 1);

    sources.flags = vec![format!("group.rings.a-1={}", list(&[0, 4, 5, 6]))];
    assert_eq!(sizes(&sources), ["default 2", "a-1 4", "b 2"]);
}

#[test]
fn a_named_list_is_saved_shown_reloaded_and_removed() {
    const KEY: &str = "group.rings.2nd";
    let directory = tempfile::tempdir().unwrap();
    let mut sources = with_file(&directory, "[group]\ngnn = true\n");
    let before = LiquidityConfig::load(&sources).unwrap();
    let file = SettingsFile::new(sources.clone());

    file.set(&[(KEY.to_owned(), Some(list(&[0, 1])))].into()).unwrap();
    assert_eq!(sizes(&sources), ["2nd 2"]);
    assert_eq!(file.written_keys().unwrap(), ["group.gnn", KEY]);
    assert!(file.shown(KEY).unwrap().contains(&list(&[1])));
    assert!(sources.changes().unwrap().contains(KEY));
    assert_eq!(LiquidityConfig::load(&sources).unwrap().differences(&before), [TABLE]);
    assert!(!table::needs_restart(TABLE));

    let removal = [(KEY.to_owned(), None)].into();
    file.set(&removal).unwrap();
    assert!(sizes(&sources).is_empty());

    sources.environment.push(("DEBAL_GROUP_RINGS_2ND".to_owned(), list(&[0, 1])));
    let refusal = SettingsFile::new(sources).set(&removal).unwrap_err().to_string();
    assert!(refusal.starts_with("group.rings.2nd is set by the environment variable"), "{refusal}");
}

#[test]
fn a_refusal_names_its_cause() {
    let directory = tempfile::tempdir().unwrap();
    let line = |name: &str, nodes: &[u8]| format!("group.rings.{name:?} = '{}'\n", list(nodes));
    let many = |count: u8| -> String {
        (1..=count).map(|partner| line(&partner.to_string(), &[0, partner])).collect()
    };
    assert_eq!(sizes(&with_file(&directory, &many(16))).len(), 16);

    for (text, cause) in [
        (many(17), "can keep 16 rings"),
        (line("a", &[0]), "group.rings.a must have 2 to"),
        (line("a", &[0, 1]) + &line("b", &[1, 0]), "group.rings.a and group.rings.b list the same"),
        (line("../a", &[0, 1]), "debal.toml:1:13: a ring's name"),
        (line("default", &[0, 1]), "is that of group.members"),
        ("group.rings.a = ['bob']".to_owned(), "group.rings.a must list full node keys"),
        ("group.rings = []".to_owned(), "must be a table"),
    ] {
        let refusal = Ring::read_all(&with_file(&directory, &text)).unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn a_name_cannot_be_a_path_an_option_or_another_spelling() {
    for name in ["", ".", "a/b", "a.b", "-a", "A", "a_b", "a b", "é", "invited", &"a".repeat(33)] {
        assert!(name.parse::<RingName>().is_err(), "{name:?}");
    }
}

#[test]
fn only_the_last_ring_leaves_a_remainder() {
    let directory = tempfile::tempdir().unwrap();
    let text = "[lightning]\ncln_rpc = 'a'\n[rebalancing]\nmode = 'act'\ngoal = 'balance'\n\
                [group]\nprivate_channels = true\nshare_demand = false\n";
    let file = SettingsFile::new(with_file(&directory, text));
    file.set(&[("group.rings.east".to_owned(), Some(list(&[0, 1])))].into()).unwrap();

    let remainder = |ended: &str| {
        file.remainder_after(&ended.parse().unwrap(), &crate::config::RingSetup::default()).unwrap()
    };
    assert!(remainder("west").is_none());
    assert_eq!(
        remainder("east").unwrap().command,
        "debal set mode observe --unset rebalancing.goal --unset group.private_channels"
    );
}
