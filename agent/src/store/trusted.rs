//! The members that the operator trusts, and the goal under which that was last decided.

use super::DataDir;
use debal_liquidity::Goal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trusted {
    /// The goal that was last in force; `None` if there is no record of it.
    pub(crate) goal: Option<Goal>,
    /// The id of the group that the members were trusted in, once it is known.
    pub(crate) group: Option<String>,
    /// Their keys, in hex.
    pub(crate) members: BTreeSet<String>,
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
