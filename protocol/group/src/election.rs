//! The leader of each epoch: a lottery by VRF, confirmed by a majority of those who are present.
//!
//! Two leaders in one epoch cost some failed cycles and never funds (G15), so nothing here is
//! stored and no vote is locked.

use crate::council::is_majority;
use crate::crypto::{Crypto, Purpose, digest};
use crate::limits::{LAPSE_EPOCHS, REST_EPOCHS, ROUNDS};
use crate::roster::{Member, Merged, Roster};
use debal_crypto::{Digest, NodeId, Signature, VrfKey, VrfPreout, VrfProof};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Results kept for `debal certificate`.
const RESULTS_KEPT: usize = 16;
/// From this round on recent leaders do not yield: members may disagree on who they were.
const FIRST_ROUND_WITHOUT_REST: u8 = 2;

/// A member's lot for one epoch (G12).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    preout: VrfPreout,
    proof: VrfProof,
}

impl Ticket {
    pub(crate) fn draw(crypto: &Crypto, group: &Digest, epoch: u64) -> Self {
        let (preout, proof, _) =
            crypto.suite.vrf_prove(&digest(Purpose::Seed, &(group, epoch)), group);
        Self { preout, proof }
    }

    /// Its rank, if it is genuine; the lowest wins.
    pub(crate) fn rank(
        &self,
        crypto: &Crypto,
        (group, epoch): (&Digest, u64),
        key: &VrfKey,
    ) -> Option<[u8; 32]> {
        let seed = digest(Purpose::Seed, &(group, epoch));
        let output = crypto.suite.vrf_verify(key, &seed, group, &self.preout, &self.proof);
        output.ok().map(|output| output.rank)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) round: u8,
    pub(crate) leader: NodeId,
    pub(crate) signature: Signature,
}

impl Vote {
    pub(crate) fn new(
        crypto: &Crypto,
        (group, epoch): (&Digest, u64),
        round: u8,
        leader: NodeId,
    ) -> Self {
        Self {
            round,
            leader,
            signature: crypto.sign(Purpose::Vote, &(group, epoch, round, leader)),
        }
    }

    pub(crate) fn verify(
        &self,
        crypto: &Crypto,
        (group, epoch): (&Digest, u64),
        voter: &NodeId,
    ) -> bool {
        let signed = (group, epoch, self.round, self.leader);
        self.round < ROUNDS && crypto.verify(voter, Purpose::Vote, &signed, &self.signature)
    }
}

/// A won election, as one member counted it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) epoch: u64,
    pub(crate) round: u8,
    pub(crate) leader: NodeId,
    pub(crate) ticket: Ticket,
    /// Everybody who was counted, with its signature if it voted for the leader.
    pub(crate) counted: Vec<(NodeId, Option<Signature>)>,
}

/// The election messages received for one epoch.
#[derive(Default)]
pub(crate) struct Ballots {
    pub(crate) tickets: BTreeMap<NodeId, (Ticket, [u8; 32])>,
    pub(crate) votes: BTreeMap<(u8, NodeId), Vote>,
}

#[derive(Default)]
pub(crate) struct Election {
    pub(crate) epoch: u64,
    /// Of the previous, the current and the next epoch.
    ballots: BTreeMap<u64, Ballots>,
    /// Epochs begun since each member was last seen.
    pub(crate) silence: BTreeMap<NodeId, u8>,
    results: VecDeque<(Tally, Arc<Roster>)>,
}

impl Election {
    pub(crate) fn begin(&mut self, epoch: u64, roster: &Roster) {
        let next = |member: &Member| {
            let silence = self.silence.get(&member.identity()).copied().unwrap_or(0);
            (member.identity(), silence.saturating_add(1))
        };
        self.silence = roster.members().iter().map(next).collect();
        self.epoch = epoch;
        self.ballots.retain(|other, _| other.abs_diff(epoch) <= 1);
        self.results.retain(|(tally, _)| tally.epoch <= epoch);
    }

    pub(crate) fn is_near(&self, epoch: u64) -> bool {
        self.epoch.abs_diff(epoch) <= 1
    }

    pub(crate) fn heard(&mut self, member: NodeId) {
        self.silence.insert(member, 0);
    }

    pub(crate) fn has_lapsed(&self, member: &NodeId) -> bool {
        self.silence.get(member).is_some_and(|silence| *silence >= LAPSE_EPOCHS)
    }

    pub(crate) fn ballots(&self, epoch: u64) -> Option<&Ballots> {
        self.ballots.get(&epoch)
    }

    pub(crate) fn has_ticket(&self, epoch: u64, member: &NodeId) -> bool {
        self.ballots(epoch).is_some_and(|ballots| ballots.tickets.contains_key(member))
    }

    pub(crate) fn result(&self, epoch: Option<u64>) -> Option<&(Tally, Arc<Roster>)> {
        self.results.iter().rev().find(|(tally, _)| epoch.is_none_or(|epoch| tally.epoch == epoch))
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.result(Some(self.epoch)).map(|(tally, _)| tally.leader)
    }

    pub(crate) fn add_ticket(
        &mut self,
        crypto: &Crypto,
        (group, epoch): (&Digest, u64),
        member: &Member,
        ticket: Ticket,
    ) -> Merged {
        if !self.is_near(epoch) || self.has_ticket(epoch, &member.identity()) {
            return Merged::Unused;
        }
        let key = &member.admitted.admission.profile.vrf;
        let Some(rank) = ticket.rank(crypto, (group, epoch), key) else { return Merged::Forged };
        self.ballots.entry(epoch).or_default().tickets.insert(member.identity(), (ticket, rank));
        self.heard(member.identity());
        Merged::New
    }

    /// Only a member's first vote in a round counts.
    pub(crate) fn add_vote(
        &mut self,
        crypto: &Crypto,
        (group, epoch): (&Digest, u64),
        voter: NodeId,
        vote: Vote,
    ) -> Merged {
        if !self.is_near(epoch) || self.has_voted(epoch, vote.round, voter) {
            return Merged::Unused;
        }
        if !vote.verify(crypto, (group, epoch), &voter) {
            return Merged::Forged;
        }
        self.ballots.entry(epoch).or_default().votes.insert((vote.round, voter), vote);
        self.heard(voter);
        Merged::New
    }

    fn has_voted(&self, epoch: u64, round: u8, voter: NodeId) -> bool {
        self.ballots(epoch).is_some_and(|ballots| ballots.votes.contains_key(&(round, voter)))
    }

    /// G13: the voters who are present and were admitted before this epoch; if there is none, all
    /// members who are present.
    pub(crate) fn electorate(&self, roster: &Roster) -> Vec<NodeId> {
        let start_ms = roster.council.charter.start_ms(self.epoch);
        let present = || roster.members().iter().filter(|it| !self.has_lapsed(&it.identity()));
        let voters =
            present().filter(|it| it.voter && it.admitted.admission.admitted_ms <= start_ms);
        let voters: Vec<_> = voters.map(Member::identity).collect();
        if voters.is_empty() { present().map(Member::identity).collect() } else { voters }
    }

    /// G14: the round and the candidate that `me` should vote for now, `rounds_passed` round
    /// lengths into the epoch.
    pub(crate) fn due_vote(
        &self,
        me: NodeId,
        electorate: &[NodeId],
        rounds_passed: u8,
    ) -> Option<(u8, NodeId)> {
        let ballots = self.ballots(self.epoch).filter(|_| electorate.contains(&me))?;
        let (round, leader) = match self.result(Some(self.epoch)) {
            // Members who count more voters, or who missed the round, still need our vote.
            Some((tally, _)) => (ballots.votes.last_key_value()?.0.0, tally.leader),
            None => {
                let complete = electorate.iter().all(|it| ballots.tickets.contains_key(it));
                let round = rounds_passed.checked_sub(1).or(complete.then_some(0))?;
                (round, self.best_candidate(ballots, electorate, round)?)
            }
        };
        (round < ROUNDS && !self.has_voted(self.epoch, round, me)).then_some((round, leader))
    }

    fn best_candidate(
        &self,
        ballots: &Ballots,
        electorate: &[NodeId],
        round: u8,
    ) -> Option<NodeId> {
        let rest = if round < FIRST_ROUND_WITHOUT_REST { electorate.len() / 2 } else { 0 };
        let since = self.epoch.saturating_sub(rest.min(REST_EPOCHS) as u64);
        let rests = |candidate: &NodeId| {
            self.results.iter().any(|(tally, _)| tally.epoch >= since && tally.leader == *candidate)
        };
        let ranked = |it: &NodeId| Some((rests(it), ballots.tickets.get(it)?.1, *it));
        electorate.iter().filter_map(ranked).min().map(|(_, _, candidate)| candidate)
    }

    /// Looks for a majority, and keeps the first that it finds in an epoch.
    pub(crate) fn count(&mut self, roster: &Arc<Roster>, electorate: &[NodeId]) {
        let Some(ballots) = self.ballots(self.epoch).filter(|_| self.leader().is_none()) else {
            return;
        };
        if !is_majority(ballots.votes.len(), electorate.len()) {
            return;
        }
        let won = (0..ROUNDS).find_map(|round| {
            let vote = |voter: &NodeId| ballots.votes.get(&(round, *voter));
            let mut votes = BTreeMap::<NodeId, usize>::new();
            for vote in electorate.iter().filter_map(vote) {
                let count = votes.entry(vote.leader).or_default();
                *count = count.saturating_add(1);
            }
            let (leader, _) = votes.into_iter().find(|(_, n)| is_majority(*n, electorate.len()))?;
            let (ticket, _) =
                ballots.tickets.get(&leader).filter(|_| electorate.contains(&leader))?;
            let signature =
                |it: &NodeId| vote(it).filter(|it| it.leader == leader).map(|it| it.signature);
            let counted = electorate.iter().map(|voter| (*voter, signature(voter))).collect();
            Some(Tally { epoch: self.epoch, round, leader, ticket: *ticket, counted })
        });
        if let Some(tally) = won {
            if self.results.len() >= RESULTS_KEPT {
                self.results.pop_front();
            }
            self.results.push_back((tally, Arc::clone(roster)));
        }
    }
}
