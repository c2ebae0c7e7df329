//! A member's persistent state (G18): a version byte, the content and its digest.

use super::{Group, Issued};
use crate::announcements::Known;
use crate::crypto::{Crypto, checksum};
use crate::error::GroupError;
use crate::limits::LAPSE_EPOCHS;
use crate::records::{Change, Motion, Profile};
use crate::roster::{Member, Roster, StoredRoster};
use debal_crypto::NodeId;
use debal_types::codec;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// Ends the list of lapsed members. The entries after it hold the [`Known`] capabilities: a length
/// of four bytes, their encoding and zeros. Release 4d07068 refuses any other addition to the
/// format but ignores entries that are not members, so an operator can go back to it.
const APPENDIX: NodeId = NodeId([0xff; 32]);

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

fn write_appendix(known: &Known) -> Vec<NodeId> {
    if *known == Known::default() {
        return Vec::new();
    }
    let content = codec::encode(known).unwrap_or_default();
    let mut bytes = u32::try_from(content.len()).unwrap_or(0).to_be_bytes().to_vec();
    bytes.extend(content);
    bytes.resize(bytes.len().next_multiple_of(APPENDIX.0.len()), 0);
    let entries = bytes.as_chunks().0.iter().copied().map(NodeId);
    std::iter::once(APPENDIX).chain(entries).collect()
}

fn read_appendix(entries: &[NodeId]) -> Option<Known> {
    if entries.is_empty() {
        return Some(Known::default());
    }
    let bytes: Vec<u8> = entries.iter().flat_map(|entry| entry.0).collect();
    let (length, rest) = bytes.split_first_chunk()?;
    let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
    codec::decode_record(rest.get(..length)?).ok()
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
        let lapsed = members.filter(|member| self.election.has_lapsed(member));
        let snapshot = Snapshot {
            version: VERSION,
            profile: self.profile.clone(),
            roster: self.roster.store(),
            motions: self.motions.on(self.roster.council.head()).copied().collect(),
            wishes: self.wishes.clone(),
            invitations: self.invitations.clone(),
            lapsed: lapsed.chain(write_appendix(&self.announcements.known)).collect(),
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
        let mut parts = lapsed.splitn(2, |entry| *entry == APPENDIX);
        let lapsed = parts.next().unwrap_or_default();
        group.election.silence = lapsed.iter().map(|member| (*member, LAPSE_EPOCHS)).collect();
        let appendix = parts.next().unwrap_or_default();
        group.announcements.known = read_appendix(appendix).ok_or(GroupError::Damaged)?;
        Ok(group)
    }
}
