//! Stores in `trusted.json` which members the operator trusts with loans, and the goal that was in
//! force when that was decided.

mod migration;

use super::DataDir;
use debal_liquidity::Goal;
use debal_types::NodeKey;
use migration::CHAIN;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

/// The members that the operator has confirmed in one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupTrust {
    pub(crate) members: BTreeSet<NodeKey>,
    /// The id of the roster profile of each of these members, and of our own node. A node that
    /// leaves and joins again has a new id, which ends the trust.
    pub(crate) profiles: BTreeMap<NodeKey, String>,
    /// The keys of the group's list as it was last in force.
    pub(crate) listed: BTreeSet<NodeKey>,
    /// The members whose keys the operator has deleted from that list.
    pub(crate) delisted: BTreeSet<NodeKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trusted {
    /// The goal that was last in force; `None` if there is no record of it.
    pub(crate) goal: Option<Goal>,
    /// The trust in each group, by the group's id.
    pub(crate) groups: BTreeMap<String, GroupTrust>,
    /// The nodes whose trust the operator has ended. Only `debal group trust` renews it.
    pub(crate) revoked: BTreeSet<NodeKey>,
    /// The trusted nodes at the time of the last report to the operator, from which changes are
    /// detected.
    pub(crate) reported: BTreeSet<NodeKey>,
    /// The keys of all lists. They come from the configuration alone.
    #[serde(skip)]
    pub(crate) all_listed: BTreeSet<NodeKey>,
    /// Whether the operator has ever changed the goal from `balance` to another one.
    pub(crate) has_left_goal: bool,
}

impl DataDir {
    pub(crate) fn trusted_file(&self) -> PathBuf {
        self.0.join("trusted.json")
    }

    pub(crate) fn trusted(&self) -> io::Result<Trusted> {
        match std::fs::read(self.trusted_file()) {
            Ok(bytes) => CHAIN.parse(&bytes, self.path()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Trusted::default()),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn store_trusted(&self, trusted: &Trusted) -> io::Result<()> {
        debal_text::replace(&self.trusted_file(), CHAIN.to_json(trusted)?.as_bytes())
    }
}
