//! Stores the node's groups in the data directory: each group's state and flags in files of its
//! own, and their order and rings in `groups.json` (G34).

use super::DataDir;
use crate::config::{RingName, RingSetup};
use debal_text::replace;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// Room for sixteen rings, as many groups whose lists were deleted, and the invited group.
pub(crate) const MAX_GROUPS: u8 = 33;

/// An entry of `groups.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredGroup {
    /// The number that selects the group's [`GroupFiles`].
    pub(crate) number: u8,
    /// The list that the group last followed, which may no longer be configured.
    pub(crate) ring: Option<StoredRing>,
    /// Whether the channels with peers that are on no list belong to this group (M3).
    #[serde(default)]
    pub(crate) takes_unlisted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredRing {
    pub(crate) name: RingName,
    /// The list's node keys. Empty if they were not stored.
    pub(crate) keys: BTreeSet<NodeKey>,
}

#[derive(Clone)]
pub(crate) struct GroupFiles {
    /// The group's state, which exists exactly while the node is in the group.
    pub(crate) state: StateFile,
    /// Exists once the node has been a member of the group that was formed from its configured list
    /// of node keys.
    list_marker: StateFile,
    /// Exists if the last membership ended by a removal.
    pub(crate) removed: Flag,
    /// Exists if the ring was ended while the agent was stopped, until the agent has left.
    pub(crate) ending: Flag,
}

/// A fact that is stored as the existence of a file.
#[derive(Clone)]
pub(crate) struct Flag(StateFile);

impl Flag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.exists()
    }

    pub(crate) fn store(&self, is_set: bool) -> io::Result<()> {
        if is_set { self.0.save(&[]) } else { self.0.remove() }
    }
}

impl GroupFiles {
    /// Whether the node has ever been a member of the group formed from its list. If so, and the
    /// group's state file is missing, the node has left or was removed.
    pub(crate) fn has_followed_list(&self) -> bool {
        self.list_marker.0.try_exists().unwrap_or(true)
    }

    pub(crate) fn store_list_followed(&self, has_followed: bool) -> io::Result<()> {
        if has_followed { self.list_marker.save(&[]) } else { self.list_marker.remove() }
    }
}

impl DataDir {
    /// The files of a membership. Those of number 0 have no number in their names.
    pub(crate) fn group_files(&self, number: u8) -> GroupFiles {
        let stem = if number == 0 { "group".to_owned() } else { format!("group-{number}") };
        let file = |extension| StateFile(self.0.join(&stem).with_extension(extension));
        GroupFiles {
            state: file("state"),
            list_marker: file("listed"),
            removed: Flag(file("removed")),
            ending: Flag(file("ending")),
        }
    }

    /// The files of the membership that has last followed a ring.
    pub(crate) fn ring_files(&self, name: &RingName) -> Option<GroupFiles> {
        let follows = |group: &StoredGroup| group.ring.as_ref().is_some_and(|it| it.name == *name);
        Some(self.group_files(self.groups().into_iter().rfind(follows)?.number))
    }

    fn ring_setup_file(&self) -> PathBuf {
        self.0.join("ring-settings.json")
    }

    /// The values that some settings had before and after the commands that set up rings. If the
    /// file is missing, `debal ring end` suggests returning to the defaults instead of the earlier
    /// values.
    pub(crate) fn ring_setup(&self) -> RingSetup {
        let bytes = std::fs::read(self.ring_setup_file()).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(crate) fn store_ring_setup(&self, setup: &RingSetup) -> io::Result<()> {
        replace(&self.ring_setup_file(), &serde_json::to_vec(setup)?)
    }

    pub(crate) fn has_group(&self) -> bool {
        (0..MAX_GROUPS).any(|number| self.group_files(number).state.exists())
    }

    fn groups_file(&self) -> PathBuf {
        self.0.join("groups.json")
    }

    /// The stored groups, oldest first, and always including number 0. A group that the file lacks
    /// is found by its state, so a damaged file ends no membership.
    pub(crate) fn groups(&self) -> Vec<StoredGroup> {
        let bytes = std::fs::read(self.groups_file()).unwrap_or_default();
        let mut groups: Vec<StoredGroup> = serde_json::from_slice(&bytes).unwrap_or_default();
        let mut not_in_file: BTreeSet<u8> = (0..MAX_GROUPS).collect();
        groups.retain(|group| not_in_file.remove(&group.number));

        for number in not_in_file {
            let files = self.group_files(number);
            if number == 0 || files.state.exists() {
                let ring = files.has_followed_list().then(StoredRing::default);
                groups.push(StoredGroup { number, ring, takes_unlisted: false });
            }
        }
        groups
    }

    pub(crate) fn store_groups(&self, groups: &[StoredGroup]) -> io::Result<()> {
        replace(&self.groups_file(), &serde_json::to_vec(groups)?)
    }
}

fn sync_directory(file: &Path) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// A file that is replaced atomically, such as the snapshot of a membership.
#[derive(Clone)]
pub(crate) struct StateFile(PathBuf);

impl StateFile {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.exists()
    }

    pub(crate) fn load(&self) -> io::Result<Vec<u8>> {
        std::fs::read(&self.0)
    }

    pub(crate) fn save(&self, snapshot: &[u8]) -> io::Result<()> {
        replace(&self.0, snapshot)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory(&self.0)),
        }
    }
}
