//! Encodes and restores a member's persistent state (G18), as a version byte, the content and a
//! checksum.
//!
//! The encoding of [`Snapshot`] must not change, so further state is stored in an [`Appendix`]. Its
//! bytes are cut into pieces of the size of a `NodeId`, and appended to the snapshot's list of
//! *lapsed* members, those that have long been silent.

use super::{Group, Issued, ListState, OwnInvitation};
use crate::group::announcements::Known;
use crate::group::crypto::{Crypto, checksum};
use crate::group::error::GroupError;
use crate::group::limits::LAPSE_EPOCHS;
use crate::group::proposals::Proposals;
use crate::group::records::{Change, Motion, Profile};
use crate::group::roster::{Member, Roster, StoredRoster};
use debal_crypto::NodeId;
use debal_types::codec;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// Ends the list of lapsed members. The entries after it hold the sections of an [`Appendix`], each
/// as a length of four bytes and its encoding, padded with zeros to a whole entry. A new field
/// becomes a new section at the end, so that a stored state without it still opens.
const APPENDIX_MARKER: NodeId = NodeId([0xff; 32]);

#[derive(Serialize, Deserialize)]
struct Snapshot {
    version: u8,
    profile: Profile,
    roster: StoredRoster,
    motions: Vec<Motion>,
    /// The operator's votes.
    wishes: Vec<Change>,
    invitations: Vec<Issued>,
    /// The lapsed members, so that a restart does not wait again for those who are long gone.
    lapsed: Vec<NodeId>,
}

/// The state for which [`Snapshot`] has no field.
#[derive(Default)]
struct Appendix {
    /// The members' capabilities and their start epochs.
    known: Known,
    own_invitation: Option<OwnInvitation>,
    list: ListState,
    proposals: Proposals,
}

fn write_section(bytes: &mut Vec<u8>, section: &impl Serialize) {
    let content = codec::encode(section).unwrap_or_default();
    bytes.extend(u32::try_from(content.len()).unwrap_or(0).to_be_bytes());
    bytes.extend(content);
}

/// Takes the next section off `bytes`. It is empty at their end, and `None` if it is cut short.
fn read_section<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let Some((length, rest)) = bytes.split_first_chunk() else { return Some(&[]) };
    let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
    let (section, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some(section)
}

impl Appendix {
    /// Encodes the marker and the sections as entries of the list of lapsed members. An empty
    /// appendix has no entries.
    fn write(&self) -> Vec<NodeId> {
        let has_list = self.list != ListState::default();
        if self.known == Known::default() && self.own_invitation.is_none() && !has_list {
            return Vec::new();
        }

        let mut bytes = Vec::new();
        write_section(&mut bytes, &self.known);
        if let Some(invitation) = &self.own_invitation {
            write_section(&mut bytes, invitation);
        } else if has_list {
            // An empty section keeps the later ones in their places.
            write_section(&mut bytes, &());
        }
        if has_list {
            write_section(&mut bytes, &self.list);
            // Only a group with a list has proposals.
            if self.proposals != Proposals::default() {
                write_section(&mut bytes, &self.proposals);
            }
        }

        bytes.resize(bytes.len().next_multiple_of(APPENDIX_MARKER.0.len()), 0);
        let entries = bytes.as_chunks().0.iter().copied().map(NodeId);
        std::iter::once(APPENDIX_MARKER).chain(entries).collect()
    }

    /// Decodes the entries after the marker; `None` if they are damaged. A missing section gets its
    /// default.
    fn read(entries: &[NodeId]) -> Option<Self> {
        if entries.is_empty() {
            return Some(Self::default());
        }

        let bytes: Vec<u8> = entries.iter().flat_map(|entry| entry.0).collect();
        let mut rest = bytes.as_slice();
        let known = codec::decode_record(read_section(&mut rest)?).ok()?;
        let own_invitation = match read_section(&mut rest)? {
            [] => None,
            section => Some(codec::decode_record(section).ok()?),
        };
        let list = match read_section(&mut rest)? {
            [] => ListState::default(),
            section => codec::decode_record(section).ok()?,
        };
        let proposals = match read_section(&mut rest)? {
            [] => Proposals::default(),
            section => codec::decode_record(section).ok()?,
        };
        Some(Self { known, own_invitation, list, proposals })
    }
}

impl Group {
    /// Whether the snapshot has changed since this was last asked.
    pub fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.unsaved)
    }

    /// The durable state of a member.
    pub fn snapshot(&self) -> Vec<u8> {
        let members = self.roster.members().iter().map(Member::identity);
        let lapsed = members.filter(|member| self.election.has_lapsed(member));
        let appendix = Appendix {
            known: self.announcements.known.clone(),
            own_invitation: self.own_invitation.clone(),
            list: self.list.clone(),
            proposals: self.proposals.clone(),
        };

        let snapshot = Snapshot {
            version: VERSION,
            profile: self.profile.clone(),
            roster: self.roster.store(),
            motions: self.motions.on(self.roster.council.head()).copied().collect(),
            wishes: self.wishes.clone(),
            invitations: self.invitations.clone(),
            lapsed: lapsed.chain(appendix.write()).collect(),
        };

        let mut bytes = codec::encode(&snapshot).unwrap_or_default();
        bytes.extend(checksum(&bytes).0);
        bytes
    }

    /// Restores a member's state from the bytes of its snapshot.
    ///
    /// # Errors
    /// [`GroupError::Damaged`] if any byte has changed, or the identity is another.
    pub fn restore(crypto: Crypto, bytes: &[u8]) -> Result<Self, GroupError> {
        let snapshot = bytes
            .split_last_chunk()
            .filter(|(content, sum)| checksum(content).0 == **sum)
            .and_then(|(content, _)| codec::decode_record::<Snapshot>(content).ok())
            .filter(|stored| {
                stored.version == VERSION && stored.profile.identity == crypto.suite.node()
            })
            .ok_or(GroupError::Damaged)?;

        let Snapshot { profile, roster, motions, wishes, invitations, lapsed, .. } = snapshot;
        let mut group =
            Self { wishes, invitations, ..Self::new(crypto, profile, Roster::restore(roster)) };
        motions.into_iter().for_each(|motion| group.motions.insert(motion));

        let mut parts = lapsed.splitn(2, |entry| *entry == APPENDIX_MARKER);
        let lapsed = parts.next().unwrap_or_default();
        group.election.silence = lapsed.iter().map(|member| (*member, LAPSE_EPOCHS)).collect();

        let appendix = Appendix::read(parts.next().unwrap_or_default());
        let appendix = appendix.ok_or(GroupError::Damaged)?;
        group.announcements.known = appendix.known;
        group.own_invitation = appendix.own_invitation;
        group.list = appendix.list;
        group.proposals = appendix.proposals;
        Ok(group)
    }
}
