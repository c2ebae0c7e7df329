//! The members that the operator trusts, and the goal under which that was last decided.

use super::DataDir;
use debal_liquidity::Goal;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

/// The members that the operator has confirmed in one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupTrust {
    /// The group's id. A stored one may be missing until the group is running.
    pub(crate) group: Option<String>,
    pub(crate) members: BTreeSet<NodeKey>,
    /// The ids of their profiles and of ours. A node that leaves and returns has another.
    #[serde(default)]
    pub(crate) profiles: BTreeMap<NodeKey, String>,
    /// The keys of the group's list as it was last in force.
    #[serde(default)]
    pub(crate) listed: BTreeSet<NodeKey>,
    /// The members whose keys the operator has deleted from that list.
    #[serde(default)]
    pub(crate) delisted: BTreeSet<NodeKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trusted {
    /// The goal that was last in force; `None` if there is no record of it.
    pub(crate) goal: Option<Goal>,
    /// The first group's trust, in the place where releases with a single group read it.
    #[serde(flatten)]
    pub(crate) first_group: GroupTrust,
    #[serde(default)]
    pub(crate) other_groups: Vec<GroupTrust>,
    /// The nodes whose trust the operator has ended. Only `debal group trust` renews it.
    #[serde(default)]
    pub(crate) revoked: BTreeSet<NodeKey>,
    /// The trusted nodes as the operator was last told of them; `None` if that was not stored.
    #[serde(default)]
    pub(crate) reported: Option<BTreeSet<NodeKey>>,
    /// The keys of all lists. They come from the configuration alone.
    #[serde(skip)]
    pub(crate) all_listed: BTreeSet<NodeKey>,
    /// Whether the goal has been `balance` and was then left.
    #[serde(default)]
    pub(crate) has_left_goal: bool,
}

impl DataDir {
    pub(crate) fn trusted_file(&self) -> PathBuf {
        self.0.join("trusted.json")
    }

    pub(crate) fn trusted(&self) -> io::Result<Trusted> {
        match std::fs::read(self.trusted_file()) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Trusted::default()),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn store_trusted(&self, trusted: &Trusted) -> io::Result<()> {
        debal_text::replace(&self.trusted_file(), &serde_json::to_vec(trusted)?)
    }
}
