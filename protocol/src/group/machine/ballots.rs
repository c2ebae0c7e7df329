//! The lottery tickets and votes of the current election, for display.

use super::Group;
use crate::group::certificate::{VerifiedCertificate, verify_tally};
use debal_crypto::NodeId;
use debal_types::NodeKey;

/// The ticket and the vote that one member of the electorate has sent in the current epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// The member.
    pub node: NodeKey,
    /// The member's verified VRF output; the lowest wins.
    pub rank: Option<[u8; 32]>,
    /// The member's vote in the round that elected the leader, or its newest vote until then.
    pub vote: Option<NodeKey>,
}

impl Group {
    /// Verifies the ticket and the votes of the current epoch's certificate, but not its roster.
    #[must_use]
    pub fn verify_election(&self) -> Option<VerifiedCertificate> {
        let (tally, roster) = self.election.result(Some(self.epoch()))?;
        verify_tally(&self.crypto, roster, tally, &self.profile.identity)
    }

    /// One entry for each member that the current election counts.
    pub fn ballots(&self) -> Vec<Ballot> {
        let Some(received) = self.election.ballots(self.epoch()) else { return Vec::new() };
        let node_of = |identity: &NodeId| Some(self.roster.member(identity)?.node());
        let tally = self.election.result(Some(self.epoch())).map(|(tally, _)| tally);
        let electorate = match tally {
            Some(tally) => tally.counted.iter().map(|(voter, _)| *voter).collect(),
            None => self.election.electorate(&self.roster),
        };
        let ballot = |voter: &NodeId| {
            let vote_in = |round| received.votes.get(&(round, *voter));
            let vote = match tally {
                Some(tally) => vote_in(tally.round),
                None => (0..crate::group::limits::ROUNDS).rev().find_map(vote_in),
            };
            Some(Ballot {
                node: node_of(voter)?,
                rank: received.tickets.get(voter).map(|(_, rank)| *rank),
                vote: vote.and_then(|vote| node_of(&vote.leader)),
            })
        };
        electorate.iter().filter_map(ballot).collect()
    }
}
