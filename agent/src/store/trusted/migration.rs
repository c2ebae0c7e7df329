//! The earlier formats of `trusted.json`, as a chain of migrations.

use crate::store::DataDir;
use debal_crypto::{RealSuite, SeedFile};
use debal_protocol::group::{Crypto, Group};
use debal_text::state::Chain;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(super) const CHAIN: Chain = Chain(&[key_groups_by_id]);

/// Node keys in hex.
type Keys = BTreeSet<String>;

#[derive(Serialize, Deserialize)]
struct GroupRecord {
    /// The group's id. Release 0.1.4 stored it only once the group was running.
    #[serde(skip_serializing)]
    group: Option<String>,
    members: Keys,
    #[serde(default)]
    profiles: BTreeMap<String, String>,
    #[serde(default)]
    listed: Keys,
    #[serde(default)]
    delisted: Keys,
}

/// The file of releases 0.1.4 to 0.2.0.
#[derive(Deserialize)]
struct Unnumbered {
    goal: Option<String>,
    #[serde(flatten)]
    first_group: GroupRecord,
    #[serde(default)]
    other_groups: Vec<GroupRecord>,
    #[serde(default)]
    revoked: Keys,
    reported: Option<Keys>,
    #[serde(default)]
    has_left_goal: bool,
}

impl Unnumbered {
    /// The nodes that were trusted by the early releases, which supported only one group. They
    /// count as already reported, so that the upgrade does not tell the operator of a change in
    /// trust.
    fn trusted_in_first_group(&self) -> Keys {
        let GroupRecord { members, listed, .. } = &self.first_group;
        let follows_list = self.goal.as_deref() == Some("balance");
        if follows_list { members | &(listed - &self.revoked) } else { members.clone() }
    }
}

/// Migrates to format 1, which keeps all groups in a map by their id. Before that, the first
/// group's record stood at the top level, and the others in a list.
fn key_groups_by_id(content: Value, directory: &Path) -> io::Result<Value> {
    let mut file: Unnumbered = serde_json::from_value(content)?;
    let reported = file.reported.take().unwrap_or_else(|| file.trusted_in_first_group());
    if file.first_group.group.is_none() {
        file.first_group.group = first_group_id(directory);
    }

    // A record whose group id is unknown is dropped, so its members are no longer trusted.
    let records = file.other_groups.iter().chain([&file.first_group]);
    let groups: BTreeMap<&String, &GroupRecord> =
        records.filter_map(|record| Some((record.group.as_ref()?, record))).collect();
    Ok(json!({
        "goal": file.goal,
        "groups": groups,
        "revoked": file.revoked,
        "reported": reported,
        "has_left_goal": file.has_left_goal,
    }))
}

/// Reads the id of the first group from that group's state file.
fn first_group_id(directory: &Path) -> Option<String> {
    let snapshot = DataDir::new(directory).group_files(0).state.load().ok()?;
    let identity = SeedFile::in_directory(directory).open().ok()?;
    // The closure would check that a member's identity belongs to its node key. It can refuse them
    // all, because only the group's id is read.
    let crypto = Crypto::new(Arc::new(RealSuite::new(identity)), |_, _| false);
    Some(Group::restore(crypto, &snapshot).ok()?.group_id().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Trusted;
    use debal_types::NodeKey;

    const BOB: NodeKey = NodeKey([2; 33]);
    const CAROL: NodeKey = NodeKey([3; 33]);

    /// Reads a file, and checks that its content survives a write in the newest format.
    fn migrated(content: &Value) -> Trusted {
        let path = tempfile::tempdir().unwrap();
        let directory = DataDir::new(path.path());
        std::fs::write(directory.trusted_file(), content.to_string()).unwrap();
        let trusted = directory.trusted().unwrap();

        directory.store_trusted(&trusted).unwrap();
        assert_eq!(directory.trusted().unwrap(), trusted);
        trusted
    }

    #[test]
    fn the_file_of_e91a2a40_keeps_the_members_of_its_group() {
        let trusted = migrated(&json!({ "goal": "balance", "group": "aa", "members": [BOB] }));
        assert_eq!(trusted.groups["aa"].members, [BOB].into());
        assert_eq!(trusted.reported, [BOB].into());

        let alone = migrated(&json!({ "goal": "balance", "group": null, "members": [BOB] }));
        assert!(alone.groups.is_empty());
    }

    #[test]
    fn the_file_of_54c1c316_keeps_its_list_and_revocations_and_has_nothing_to_report() {
        let trusted = migrated(&json!({ "goal": "balance", "group": "aa", "members": [],
            "profiles": {}, "revoked": [CAROL], "listed": [BOB, CAROL], "has_left_goal": true }));
        assert_eq!(trusted.groups["aa"].listed, [BOB, CAROL].into());
        assert_eq!((trusted.revoked, trusted.reported), ([CAROL].into(), [BOB].into()));
        assert!(trusted.has_left_goal);
    }

    #[test]
    fn the_file_of_3ff64df9_keeps_every_group_and_an_unreported_change() {
        let other = json!({ "group": "bb", "members": [CAROL],
            "profiles": { CAROL.to_string(): "cc" }, "listed": [], "delisted": [BOB] });
        let trusted = migrated(&json!({ "goal": "balance", "group": "aa", "members": [BOB],
            "other_groups": [other], "revoked": [], "reported": [BOB] }));
        assert_eq!(trusted.groups["aa"].members, [BOB].into());
        assert_eq!(trusted.groups["bb"].profiles[&CAROL], "cc");
        assert_eq!(trusted.groups["bb"].delisted, [BOB].into());
        assert_eq!(trusted.reported, [BOB].into());
    }
}
