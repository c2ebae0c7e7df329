//! A member's persistent state (G18): a version byte, the content and its digest.

use super::{Group, Issued};
use crate::crypto::{Crypto, checksum};
use crate::error::GroupError;
use crate::limits::LAPSE_EPOCHS;
use crate::records::{Change, Motion, Profile};
use crate::roster::{Member, Roster, StoredRoster};
use debal_crypto::NodeId;
use debal_types::codec;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Snapshot {
    version: u8,
    profile: Profile,
    roster: StoredRoster,
    motions: Vec<Motion>,
    wishes: Vec<Change>,
    invitations: Vec<Issued>,
    /// So that a restart does not wait again for members who are long gone.
    lapsed: Vec<NodeId>,
}

impl Group {
    /// Whether the snapshot has changed since this was last asked.
    pub fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.unsaved)
    }

    /// The durable state of a member.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        let members = self.roster.members().iter().map(Member::identity);
        let snapshot = Snapshot {
            version: VERSION,
            profile: self.profile.clone(),
            roster: self.roster.store(),
            motions: self.motions.on(self.roster.council.head()).copied().collect(),
            wishes: self.wishes.clone(),
            invitations: self.invitations.clone(),
            lapsed: members.filter(|member| self.election.has_lapsed(member)).collect(),
        };
        let mut bytes = codec::encode(&snapshot).unwrap_or_default();
        bytes.extend(checksum(&bytes).0);
        bytes
    }

    /// The member that made this snapshot.
    ///
    /// # Errors
    /// [`GroupError::Damaged`] if any byte has changed, or the identity is another.
    pub fn restore(crypto: Crypto, bytes: &[u8]) -> Result<Self, GroupError> {
        let snapshot = bytes
            .split_last_chunk()
            .filter(|(content, sum)| checksum(content).0 == **sum)
            .and_then(|(content, _)| codec::decode_record::<Snapshot>(content).ok())
            .filter(|it| it.version == VERSION && it.profile.identity == crypto.suite.node())
            .ok_or(GroupError::Damaged)?;
        let Snapshot { profile, roster, motions, wishes, invitations, lapsed, .. } = snapshot;
        let mut group =
            Self { wishes, invitations, ..Self::new(crypto, profile, Roster::restore(roster)) };
        motions.into_iter().for_each(|motion| group.motions.insert(motion));
        group.election.silence = lapsed.into_iter().map(|it| (it, LAPSE_EPOCHS)).collect();
        Ok(group)
    }
}
