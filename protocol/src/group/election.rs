//! Elects each epoch's leader by a VRF lottery, which a majority of the present voters confirms.
//!
//! Two leaders in one epoch cost some failed cycles and never funds (G15), so nothing here is
//! stored, and a voter may vote differently in each round. Rule numbers refer to
//! `protocol/spec/group.md`.

use crate::group::announcements::Rules;
use crate::group::council::{Admitted, is_majority};
use crate::group::crypto::{Crypto, Purpose, digest};
use crate::group::limits::{
    CLOCK_TOLERANCE_MS, FAILED_ELECTIONS, LAPSE_EPOCHS, REST_EPOCHS, ROUNDS,
};
use crate::group::roster::{Member, Merged, Roster};
use debal_crypto::{Digest, NodeId, Signature, VrfKey, VrfPreout, VrfProof};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of results that are kept for `debal certificate`.
const RESULTS_KEPT: usize = 16;
/// In the first rounds, recent leaders *rest*: they rank last, so that the role rotates. From this
/// round on they do not, because members may disagree on who they were.
const FIRST_ROUND_WITHOUT_REST: u8 = 2;
const LAST_ROUND: u8 = ROUNDS - 1;

/// A member's lottery ticket for one epoch (G12).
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

    /// The ticket's rank, or `None` if its proof does not verify. The lowest rank wins.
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
    /// Each member's ticket, with its rank.
    pub(crate) tickets: BTreeMap<NodeId, (Ticket, [u8; 32])>,
    /// The votes, by round and voter.
    pub(crate) votes: BTreeMap<(u8, NodeId), Vote>,
}

impl Ballots {
    /// The winner of a round, if a candidate has a majority of the electorate.
    fn tally(
        &self,
        epoch: u64,
        round: u8,
        electorate: &[NodeId],
        barred: &BTreeSet<NodeId>,
    ) -> Option<Tally> {
        if !is_majority(self.votes.len(), electorate.len()) {
            return None;
        }

        let vote = |voter: &NodeId| self.votes.get(&(round, *voter));
        let mut votes = BTreeMap::<NodeId, usize>::new();
        for vote in electorate.iter().filter_map(vote) {
            let count = votes.entry(vote.leader).or_default();
            *count = count.saturating_add(1);
        }

        let (leader, _) =
            votes.into_iter().find(|(_, count)| is_majority(*count, electorate.len()))?;
        let is_candidate = candidates(electorate, barred).contains(&leader);
        let (ticket, _) = self.tickets.get(&leader).filter(|_| is_candidate)?;
        let signature = |voter: &NodeId| {
            vote(voter).filter(|vote| vote.leader == leader).map(|vote| vote.signature)
        };
        let counted = electorate.iter().map(|voter| (*voter, signature(voter))).collect();
        Some(Tally { epoch, round, leader, ticket: *ticket, counted })
    }
}

/// The state of our vote in the last round (G14).
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LastVote {
    /// The vote is cast as soon as the round opens.
    #[default]
    Due,
    /// The vote waits for the tickets of a majority.
    AwaitsMajority,
    /// The vote follows at this time of the monotonic clock.
    Delayed(u64),
}

/// The current epoch's election, and the history that it needs from earlier ones.
#[derive(Default)]
pub(crate) struct Election {
    pub(crate) epoch: u64,
    pub(crate) rules: Rules,
    /// The ballots of the previous, the current and the next epoch.
    ballots: BTreeMap<u64, Ballots>,
    /// The number of epochs that have begun since each member was last seen.
    pub(crate) silence: BTreeMap<NodeId, u8>,
    /// The recent results, oldest first, each with the roster of its time.
    results: VecDeque<(Tally, Arc<Roster>)>,
    /// The lowest rank that we knew one round length before `FIRST_ROUND_WITHOUT_REST`. Voting for
    /// a higher one in that round counts as withholding the vote (G22). Later tickets are left out,
    /// so that no voter is blamed for a ticket that it received too late.
    rank_to_beat: Option<[u8; 32]>,
    last_vote: LastVote,
    /// One bit for each of the last 32 elections, set if it failed and the voter withheld its vote.
    failures: BTreeMap<NodeId, u32>,
    /// The voters who were left out of the count when the last leader was elected, because they had
    /// repeatedly withheld their votes (G22).
    pub(crate) bypassed: Vec<NodeId>,
    /// The voters who may not lead this epoch.
    barred: BTreeSet<NodeId>,
}

/// G26: the voters who may not lead `epoch`, because they have replaced their identity within the
/// week before it, and not for the first time. Each new identity has a new VRF key, which could
/// have been chosen to win the lottery.
pub(crate) fn barred_voters(roster: &Roster, epoch: u64) -> BTreeSet<NodeId> {
    let council = &roster.council;
    let start_ms = council.charter.start_ms(epoch);
    let voters = council.seats.iter().map(Admitted::identity);
    voters.filter(|voter| start_ms < council.lineage.candidate_from_ms(voter)).collect()
}

/// The members of the electorate that can be elected. If all of them are barred, all can.
pub(crate) fn candidates(electorate: &[NodeId], barred: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let allowed: Vec<_> =
        electorate.iter().copied().filter(|voter| !barred.contains(voter)).collect();
    if allowed.is_empty() { electorate.to_vec() } else { allowed }
}

impl Election {
    /// G22: notes who withheld its vote in the epoch that ends, if it took all rounds.
    pub(crate) fn note_failures(&mut self, me: NodeId, roster: &Roster, rounds_passed: u8) {
        let result = self.result(Some(self.epoch));
        let has_failed =
            rounds_passed == ROUNDS && result.is_none_or(|(tally, _)| tally.round == LAST_ROUND);
        let electorate = if has_failed { self.electorate(roster) } else { Vec::new() };

        let record = |member: NodeId| {
            let mut identities = roster.council.lineage.identities(member);
            let earlier = identities.find_map(|identity| self.failures.get(&identity));
            let earlier = earlier.copied().unwrap_or(0);
            let withheld =
                member != me && electorate.contains(&member) && self.withheld(member, &electorate);
            (member, (earlier << 1) | u32::from(withheld))
        };
        self.failures = roster.members().iter().map(Member::identity).map(record).collect();
    }

    /// Whether a voter has withheld its vote (G22): in `FIRST_ROUND_WITHOUT_REST`, it has voted for
    /// no candidate, or for a ticket that ranks above `rank_to_beat`.
    fn withheld(&self, voter: NodeId, electorate: &[NodeId]) -> bool {
        let rank = self.ballots(self.epoch).and_then(|ballots| {
            let vote = ballots.votes.get(&(FIRST_ROUND_WITHOUT_REST, voter))?;
            let (_, rank) = ballots.tickets.get(&vote.leader)?;
            candidates(electorate, &self.barred).contains(&vote.leader).then_some(*rank)
        });
        rank.is_none_or(|rank| self.rank_to_beat.is_some_and(|lowest| rank > lowest))
    }

    /// G22: the electorate of the last round, without those who fail elections again and again.
    fn cooperating(&self, electorate: &[NodeId]) -> Vec<NodeId> {
        let obstructs = |voter: NodeId| {
            let failures = self.failures.get(&voter).map_or(0, |bits| bits.count_ones());
            failures >= FAILED_ELECTIONS && self.withheld(voter, electorate)
        };
        electorate.iter().copied().filter(|voter| !obstructs(*voter)).collect()
    }

    pub(crate) fn begin(&mut self, epoch: u64, rules: Rules, roster: &Roster) {
        // No epoch has passed if the clock was corrected backwards.
        let passed_epochs = u8::from(epoch >= self.epoch);
        let next = |member: &Member| {
            let silence = self.silence.get(&member.identity()).copied().unwrap_or(0);
            (member.identity(), silence.saturating_add(passed_epochs))
        };
        self.silence = roster.members().iter().map(next).collect();

        self.epoch = epoch;
        self.rules = rules;
        self.rank_to_beat = None;
        self.last_vote = LastVote::Due;
        self.ballots.retain(|other, _| other.abs_diff(epoch) <= 1);
        self.results.retain(|(tally, _)| tally.epoch <= epoch);
    }

    pub(crate) fn is_near(&self, epoch: u64) -> bool {
        self.epoch.abs_diff(epoch) <= 1
    }

    /// Notes that a member has been seen in this epoch.
    pub(crate) fn heard(&mut self, member: NodeId) {
        self.silence.insert(member, 0);
    }

    /// Whether a member has been silent for so long that elections no longer wait for it (G13).
    pub(crate) fn has_lapsed(&self, member: &NodeId) -> bool {
        self.silence.get(member).is_some_and(|silence| *silence >= LAPSE_EPOCHS)
    }

    pub(crate) fn ballots(&self, epoch: u64) -> Option<&Ballots> {
        self.ballots.get(&epoch)
    }

    pub(crate) fn has_ticket(&self, epoch: u64, member: &NodeId) -> bool {
        self.ballots(epoch).is_some_and(|ballots| ballots.tickets.contains_key(member))
    }

    /// The result of `epoch`, or the newest result if `epoch` is `None`.
    pub(crate) fn result(&self, epoch: Option<u64>) -> Option<&(Tally, Arc<Roster>)> {
        self.results.iter().rev().find(|(tally, _)| epoch.is_none_or(|epoch| tally.epoch == epoch))
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.result(Some(self.epoch)).map(|(tally, _)| tally.leader)
    }

    /// G43: whether this epoch's leader is no longer a member.
    pub(crate) fn has_lost_leader(&self, roster: &Roster) -> bool {
        let is_gone = |leader: &NodeId| roster.member(leader).is_none();
        if let Some(leader) = self.leader() {
            return is_gone(&leader);
        }

        // If we have started since the leader left, we cannot verify its ticket, and so have no
        // result. A majority's votes for a non-member show the loss instead.
        let Some(ballots) = self.ballots(self.epoch) else { return false };
        let electorate = self.electorate(roster);
        (0..ROUNDS).any(|round| {
            let votes = electorate.iter().filter_map(|voter| ballots.votes.get(&(round, *voter)));
            is_majority(votes.filter(|vote| is_gone(&vote.leader)).count(), electorate.len())
        })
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

    /// Records a member's vote. Only its first vote in a round counts.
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
        let charter = &roster.council.charter;
        let start_ms = charter.start_ms(self.epoch);
        let end_ms = start_ms.saturating_add(charter.epoch_ms).saturating_add(CLOCK_TOLERANCE_MS);
        // The inviter chooses the time of admission, and could keep a voter out for ever with one
        // far in the future. So the revised rules treat a time beyond this epoch as an old one.
        let is_new = |member: &Member| {
            let admitted_ms = member.admitted.admission.admitted_ms;
            admitted_ms > start_ms && (self.rules == Rules::Released || admitted_ms <= end_ms)
        };

        let present =
            || roster.members().iter().filter(|member| !self.has_lapsed(&member.identity()));
        let voters = present().filter(|member| member.voter && !is_new(member));
        let voters: Vec<_> = voters.map(Member::identity).collect();
        if voters.is_empty() { present().map(Member::identity).collect() } else { voters }
    }

    /// G14: whether our vote in the last round must wait.
    ///
    /// While the tickets of a majority are missing, that vote would be wasted, and the epoch could
    /// get no leader when the others return. Once they have arrived, the vote waits one more round.
    /// Voters that return together could otherwise elect a second leader before they learn of the
    /// first.
    pub(crate) fn delays_last_vote(
        &mut self,
        electorate: &[NodeId],
        round_ms: u64,
        tick_ms: u64,
    ) -> bool {
        if self.leader().is_some() {
            return false;
        }

        let voters = self.cooperating(electorate);
        let present = voters.iter().filter(|voter| self.has_ticket(self.epoch, voter)).count();
        self.last_vote = match self.last_vote {
            _ if !is_majority(present, voters.len()) => LastVote::AwaitsMajority,
            LastVote::AwaitsMajority => LastVote::Delayed(tick_ms.saturating_add(round_ms)),
            LastVote::Delayed(due_ms) if tick_ms < due_ms => LastVote::Delayed(due_ms),
            LastVote::Delayed(_) | LastVote::Due => LastVote::Due,
        };
        self.last_vote != LastVote::Due
    }

    /// The time of our delayed vote, if that lies after `tick_ms`.
    pub(crate) const fn last_vote_at(&self, tick_ms: u64) -> Option<u64> {
        match self.last_vote {
            LastVote::Delayed(due_ms) if tick_ms < due_ms => Some(due_ms),
            _ => None,
        }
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
            // We know the leader, but vote for it in the latest round anyway. Members whose
            // electorate is larger than ours, or who missed the deciding round, still need our
            // vote.
            Some((tally, _)) => {
                let (&(latest_round, _), _) = ballots.votes.last_key_value()?;
                (latest_round, tally.leader)
            }
            None if rounds_passed == ROUNDS => {
                let candidates = self.cooperating(electorate);
                (LAST_ROUND, self.best_candidate(ballots, &candidates, LAST_ROUND)?)
            }
            None => {
                let has_all_tickets =
                    electorate.iter().all(|voter| ballots.tickets.contains_key(voter));
                // Round 0 opens early if all tickets have arrived.
                let round = rounds_passed.checked_sub(1).or(has_all_tickets.then_some(0))?;
                (round, self.best_candidate(ballots, electorate, round)?)
            }
        };
        (round < ROUNDS && !self.has_voted(self.epoch, round, me)).then_some((round, leader))
    }

    /// The candidate with the lowest ticket, where resting leaders rank last.
    fn best_candidate(
        &self,
        ballots: &Ballots,
        electorate: &[NodeId],
        round: u8,
    ) -> Option<NodeId> {
        let rest_epochs = if round < FIRST_ROUND_WITHOUT_REST { electorate.len() / 2 } else { 0 };
        let since = self.epoch.saturating_sub(rest_epochs.min(REST_EPOCHS) as u64);

        // Recent leaders rank last, so that the role rotates, unless the early rounds have failed
        // (G14).
        let has_led_recently = |candidate: &NodeId| {
            self.results.iter().any(|(tally, _)| tally.epoch >= since && tally.leader == *candidate)
        };
        let ranked = |candidate: &NodeId| {
            let (_, rank) = ballots.tickets.get(candidate)?;
            Some((has_led_recently(candidate), *rank, *candidate))
        };

        let candidates = candidates(electorate, &self.barred);
        candidates.iter().filter_map(ranked).min().map(|(_, _, candidate)| candidate)
    }

    /// Looks for a majority, and keeps the first that it finds in an epoch.
    pub(crate) fn count(&mut self, roster: &Arc<Roster>, electorate: &[NodeId], rounds_passed: u8) {
        let Some(ballots) = self.ballots.get(&self.epoch).filter(|_| self.leader().is_none())
        else {
            return;
        };
        self.barred = barred_voters(roster, self.epoch);
        if rounds_passed < FIRST_ROUND_WITHOUT_REST {
            let candidates = candidates(electorate, &self.barred);
            let tickets = candidates.iter().filter_map(|voter| ballots.tickets.get(voter));
            self.rank_to_beat = tickets.map(|(_, rank)| *rank).min();
        }

        let tally = |round, electorate| ballots.tally(self.epoch, round, electorate, &self.barred);
        let mut won = (0..ROUNDS).find_map(|round| tally(round, electorate));
        if won.is_none() && rounds_passed == ROUNDS {
            let cooperating = self.cooperating(electorate);
            won = ballots.tally(self.epoch, LAST_ROUND, &cooperating, &self.barred);
        }

        let Some(tally) = won else { return };
        let is_counted = |voter: &NodeId| tally.counted.iter().any(|(counted, _)| counted == voter);
        self.bypassed = electorate.iter().copied().filter(|voter| !is_counted(voter)).collect();
        if self.results.len() >= RESULTS_KEPT {
            self.results.pop_front();
        }
        self.results.push_back((tally, Arc::clone(roster)));
    }
}
