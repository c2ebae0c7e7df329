//! The state machine that one member runs for one group: its state, its timers and its status.
//!
//! It performs no I/O. The caller passes in messages and the time, and carries out the queued
//! [`Effect`]s. Fields whose names end in `_at` are deadlines on the monotonic clock.

pub(crate) mod ballots;
mod capabilities;
mod introductions;
mod list_votes;
mod listed;
mod membership;
pub(crate) mod proposing;
mod receive;
mod replacing;
mod storage;
mod sync;
mod voting;

use crate::cycles::{Capabilities, Capability};
use crate::group::announcements::Announcements;
use crate::group::budgets::Budgets;
use crate::group::certificate;
use crate::group::clock::{Clock, Timekeepers};
use crate::group::crypto::Crypto;
use crate::group::election::{Election, Ticket, Vote, barred_voters, candidates};
use crate::group::error::JoinRefusal;
use crate::group::finality::Finality;
use crate::group::limits::{LAPSE_EPOCHS, ROUNDS};
use crate::group::message::Message;
use crate::group::motions::Motions;
use crate::group::proposals::Proposals;
use crate::group::records::{Change, Charter, Profile};
use crate::group::roster::{Member, Roster};
use debal_crypto::{Digest, NodeId};
use debal_types::{NodeKey, Now};
use introductions::Introduction;
use list_votes::ListState;
use membership::{Issued, OwnInvitation};
use replacing::Rejoining;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use sync::ChangeNotice;
use voting::PromotionTimer;

/// Longest wait before neighbours are notified of the last change, and before a first ticket is
/// repeated for a neighbour that had not yet subscribed.
const SETTLE_MS: u64 = 2_000;

/// An action for the caller of a [`Group`], to run after storing the snapshot if requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Gossip these bytes.
    Publish(Vec<u8>),
    /// Send these bytes to a connected peer.
    Send(NodeId, Vec<u8>),
    /// Hand this member's payload to the layer above.
    Deliver(NodeKey, Vec<u8>),
}

/// Whether a gossip message is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Forward the message.
    Accept,
    /// Drop the message.
    Ignore,
    /// Drop the message; no honest member would have forwarded it.
    Reject,
}

/// This node's membership state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// This node waits for its inviter.
    Joining,
    /// The inviter did not admit this node.
    Refused(JoinRefusal),
    /// This node is on the roster.
    Member,
    /// This node was a guest, and its inviter has lost its seat or has withdrawn the admission.
    Unlisted,
    /// This node has left or was removed.
    Ended,
}

/// One member as this one sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's Lightning node.
    pub node: NodeKey,
    /// The identity of the member's agent.
    pub identity: NodeId,
    /// The member's alias: untrusted text, and empty until announced.
    pub alias: String,
    /// Whether the member has announced its alias and addresses.
    pub has_contact: bool,
    /// The member's announced addresses.
    pub addresses: Vec<String>,
    /// The voter that admitted the member.
    pub inviter: NodeId,
    /// Whether the member has a seat; otherwise it is a guest.
    pub voter: bool,
    /// Whether the member has been seen in this epoch, or in the last one while this one has only
    /// just begun.
    pub online: bool,
    /// Whether the member has been silent for so long that elections no longer wait for it.
    pub lapsed: bool,
    /// Whether the last leader was elected without the member, because it keeps elections from
    /// succeeding.
    pub bypassed: bool,
    /// The number of voters who approve the member's promotion. It omits the votes that other
    /// voters have queued and not yet signed (G28).
    pub promotion_votes: usize,
    /// Voters who approve the member's removal.
    pub removal_votes: usize,
    /// The capabilities that the member announces; `None` until they are known.
    pub capabilities: Option<Capabilities>,
    /// Whether the member cannot be elected, because its identity was replaced again within a week.
    pub barred: bool,
    /// The id of the member's profile. A node that leaves and joins again gets another.
    pub profile: Digest,
    /// The profile of the lost identity that the member has succeeded without leaving (G23).
    pub replaced_profile: Option<Digest>,
}

impl MemberStatus {
    /// Whether the member is known to run a release before 0.1.9; false if its release is unknown.
    pub fn is_older(&self) -> bool {
        self.capabilities.is_some_and(|theirs| !theirs.contains(Capability::RollCall))
    }
}

/// One node's part in one group.
pub struct Group {
    crypto: Crypto,
    profile: Profile,
    /// The id of `profile`.
    id: Digest,
    /// The current roster, which is shared with the results of past elections.
    roster: Arc<Roster>,
    finality: Finality,
    motions: Motions,
    promotion_timer: PromotionTimer,
    election: Election,
    clock: Clock,
    announcements: Announcements,
    /// The operator's votes. They are kept after a decision, in case it is rolled back.
    wishes: Vec<Change>,
    invitations: Vec<Issued>,
    list: ListState,
    proposals: Proposals,
    /// When our statements on proposals are repeated (G40); `None` if they are due now.
    statements_at: Option<u64>,
    /// The inviter and the secret, until this node is admitted.
    joining: Option<(NodeId, [u8; 16])>,
    refusal: Option<JoinRefusal>,
    /// The progress of this node's replacement, once the inviter has found the node on the roster
    /// under another identity.
    rejoining: Option<Rejoining>,
    own_invitation: Option<OwnInvitation>,
    /// The connected peers, whether or not they are members.
    neighbours: BTreeSet<NodeId>,
    /// By node, the proof with which a neighbour that is not on the roster has shown that it is the
    /// node's new identity (G38).
    introductions: BTreeMap<NodeKey, Introduction>,
    budgets: Budgets,
    /// The cached ids of all decisions and records; see `sync`.
    inventory: Option<Arc<[Digest]>>,
    /// The cached result of [`Roster::former`].
    former: Option<Arc<BTreeMap<NodeId, (NodeKey, usize)>>>,
    /// Whether the motions, the voters' signed approvals of changes to the membership, must be
    /// evaluated again.
    motions_changed: bool,
    /// Whether the first epoch has begun.
    started: bool,
    /// Whole round lengths since the epoch began.
    rounds_passed: u8,
    /// When all neighbours are greeted, which makes them compare their records with ours.
    hello_at: Option<u64>,
    change_notice: Option<ChangeNotice>,
    /// When our ticket is repeated, for a first neighbour that had not yet subscribed.
    ticket_at: Option<u64>,
    /// When our capabilities are announced again, for a member that has come online.
    announcement_at: Option<u64>,
    /// When we introduce ourselves to neighbours that may not know our identity (G38).
    introduction_at: Option<u64>,
    /// The nonce of the last payload that we have wrapped.
    nonce: u64,
    /// Whether the snapshot must be stored again.
    unsaved: bool,
    effects: Vec<Effect>,
}

impl Group {
    fn new(crypto: Crypto, profile: Profile, roster: impl Into<Arc<Roster>>) -> Self {
        let roster: Arc<Roster> = roster.into();
        Self {
            crypto,
            id: profile.id(),
            announcements: Announcements::new(profile.identity),
            profile,
            finality: Finality::new(roster.council.ids.len()),
            promotion_timer: PromotionTimer::new(roster.council.head()),
            roster,
            motions: Motions::default(),
            election: Election::default(),
            clock: Clock::default(),
            wishes: Vec::new(),
            invitations: Vec::new(),
            list: ListState::default(),
            proposals: Proposals::default(),
            statements_at: None,
            joining: None,
            refusal: None,
            rejoining: None,
            own_invitation: None,
            neighbours: BTreeSet::new(),
            introductions: BTreeMap::new(),
            budgets: Budgets::default(),
            inventory: None,
            former: None,
            motions_changed: true,
            started: false,
            rounds_passed: 0,
            hello_at: None,
            change_notice: None,
            ticket_at: None,
            announcement_at: None,
            introduction_at: None,
            nonce: 0,
            unsaved: false,
            effects: Vec::new(),
        }
    }

    /// Runs the timers that are due. Call it once at the start, and again after
    /// [`Group::next_tick_ms`].
    pub fn tick(&mut self, now: Now) {
        self.correct_clock(now);
        self.motions_changed |= self.promotion_timer.tick(now);
        self.advance(now);

        if self.ticket_at.take_if(|at| *at <= now.tick_ms).is_some() {
            self.publish_ticket(now);
        }
        if self.announcement_at.is_some_and(|at| at <= now.tick_ms) {
            self.announce_capabilities(now);
        }
        if self.introduction_at.take_if(|at| *at <= now.tick_ms).is_some() {
            self.introduce(now);
        }
        if self.greeting_at().is_some_and(|at| at <= now.tick_ms) {
            self.hello_at = None;
            self.change_notice = None;
            self.neighbours.clone().into_iter().for_each(|peer| self.greet(peer, now));
        }
    }

    /// The time until the next timer is due.
    pub fn next_tick_ms(&self, now: Now) -> u64 {
        let next_round = u64::from(self.rounds_passed).saturating_add(1);
        let next_round_ms = next_round.saturating_mul(self.charter().round_ms());
        let until_round_ms = (self.rounds_passed < ROUNDS)
            .then(|| next_round_ms.saturating_sub(self.elapsed_ms(now)));

        let timers = [
            self.greeting_at(),
            self.ticket_at,
            self.announcement_at,
            self.introduction_at,
            self.promotion_timer.due_at,
            self.election.last_vote_at(now.tick_ms),
        ];
        let timers = timers.into_iter().flatten().map(|at| at.saturating_sub(now.tick_ms));
        timers.chain(until_round_ms).fold(self.epoch_remaining_ms(now), u64::min)
    }

    fn correct_clock(&mut self, now: Now) {
        let members = || self.roster.members().iter();
        // As in elections, guests stand in when no voter is present.
        let has_voters =
            members().any(|member| member.voter && !self.election.has_lapsed(&member.identity()));
        let voters = members().filter(|member| member.voter || !has_voters);
        let voters: Vec<_> = voters.map(Member::identity).collect();

        let keepers = Timekeepers {
            me: self.profile.identity,
            roster: &self.roster,
            present: voters.iter().filter(|voter| !self.election.has_lapsed(voter)).count(),
            voters,
            rules: self.election.rules,
        };
        let max_age_ms = self.charter().epoch_ms.saturating_mul(LAPSE_EPOCHS.into());
        self.clock.update(&keepers, max_age_ms, now);
    }

    /// The time since the current epoch began.
    fn elapsed_ms(&self, now: Now) -> u64 {
        self.clock.time_ms(now).saturating_sub(self.charter().start_ms(self.epoch()))
    }

    /// The earlier of the two deadlines for greeting all neighbours.
    fn greeting_at(&self) -> Option<u64> {
        let after_changes = self.change_notice.as_ref().map(|notice| notice.due_at);
        self.hello_at.into_iter().chain(after_changes).min()
    }

    fn settle_ms(&self) -> u64 {
        (self.charter().round_ms() / 2).min(SETTLE_MS)
    }

    /// The deadline for an action that should wait until the gossip in flight has arrived.
    fn soon(&self, now: Now) -> u64 {
        now.tick_ms.saturating_add(self.settle_ms())
    }

    /// Follows the clock into the current epoch and round.
    fn follow_clock(&mut self, now: Now) {
        let epoch = self.charter().epoch_at(self.clock.time_ms(now));
        if !self.started || epoch != self.epoch() {
            self.review_announcements(epoch);
            // An epoch that a corrected clock leaves early has not failed.
            if epoch >= self.epoch() && self.announcements.own.contains(Capability::Elections) {
                self.election.note_failures(
                    self.profile.identity,
                    &self.roster,
                    self.rounds_passed,
                );
            }

            self.election.begin(epoch, self.announcements.rules(epoch), &self.roster);
            self.budgets.begin(epoch);
            self.started = true;
            self.rounds_passed = 0;
            self.motions_changed = true;
        }

        let passed = self.elapsed_ms(now).checked_div(self.charter().round_ms()).unwrap_or(0);
        let passed = u8::try_from(passed).unwrap_or(ROUNDS).min(ROUNDS);
        if passed > self.rounds_passed {
            self.rounds_passed = passed;
            self.introduce_soon(now);
            // Without a leader, gossip may have been lost. Greeting the neighbours makes them send
            // the missing tickets and votes.
            if self.election.leader().is_none() {
                self.hello_at = Some(now.tick_ms);
            }
        }
    }

    /// Takes every step that the present state allows: our ticket, motions, the count and our vote.
    fn advance(&mut self, now: Now) {
        self.follow_clock(now);
        if self.standing() != Standing::Member {
            return;
        }

        let me = self.profile.identity;
        if !self.election.has_ticket(self.epoch(), &me) {
            self.publish_ticket(now);
        }
        self.advance_motions(now);
        self.election.heard(me);

        let electorate = self.election.electorate(&self.roster);
        self.election.count(&self.roster, &electorate, self.rounds_passed);

        let round_ms = self.charter().round_ms();
        if self.rounds_passed == ROUNDS
            && self.election.delays_last_vote(&electorate, round_ms, now.tick_ms)
        {
            return;
        }
        if let Some((round, leader)) = self.election.due_vote(me, &electorate, self.rounds_passed) {
            let group = self.group_id();
            let epoch = self.epoch();
            let vote = Vote::new(&self.crypto, (&group, epoch), round, leader);
            self.election.add_vote(&self.crypto, (&group, epoch), me, vote);
            self.publish(&Message::Vote { epoch, vote });
            self.election.count(&self.roster, &electorate, self.rounds_passed);
        }
    }

    fn publish_ticket(&mut self, now: Now) {
        let Some(me) = self.roster.member(&self.profile.identity) else { return };
        let group = self.group_id();
        let epoch = self.epoch();
        let ticket = Ticket::draw(&self.crypto, &group, epoch);
        self.election.add_ticket(&self.crypto, (&group, epoch), me, ticket);
        self.announce_capabilities(now);
        let state = self.state();
        self.publish(&Message::Ticket { epoch, ticket, clock_ms: now.wall_ms, state });
    }

    fn publish(&mut self, message: &Message) {
        self.effects.push(Effect::Publish(message.encode()));
    }

    /// The effects queued since the last call.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// The bytes to gossip or send for a payload of the layer above.
    pub fn wrap(&mut self, bytes: Vec<u8>, now: Now) -> Vec<u8> {
        self.nonce = self.nonce.saturating_add(1).max(now.wall_ms);
        Message::Payload { epoch: self.epoch(), nonce: self.nonce, bytes }.encode()
    }

    /// The group's fixed parameters.
    pub fn charter(&self) -> &Charter {
        &self.roster.council.charter
    }

    /// The group's id.
    pub fn group_id(&self) -> Digest {
        self.roster.council.group
    }

    #[cfg(test)]
    pub(crate) fn decisions(&self) -> &[crate::group::records::Decision] {
        &self.roster.council.decisions
    }

    /// This node's own profile.
    pub const fn profile(&self) -> &Profile {
        &self.profile
    }

    /// The roster's digest, which is equal at two members if they have the same voters and guests.
    pub fn roster_digest(&self) -> Digest {
        self.roster.digest()
    }

    /// This node's membership state.
    pub fn standing(&self) -> Standing {
        let roster = &self.roster;
        if self.joining.is_some() {
            // An inviter that asks us to replace our earlier identity also sends `AlreadyMember`,
            // for older releases that cannot decode the request. That refusal is not final.
            let is_final = |refusal: &JoinRefusal| {
                *refusal != JoinRefusal::AlreadyMember || !self.is_replacing()
            };
            self.refusal.filter(is_final).map_or(Standing::Joining, Standing::Refused)
        } else if roster.member(&self.profile.identity).is_some_and(|me| me.admitted.id == self.id)
        {
            Standing::Member
        } else if roster.council.ended.contains_key(&self.id) || self.has_left() {
            Standing::Ended
        } else {
            Standing::Unlisted
        }
    }

    /// The current epoch.
    pub const fn epoch(&self) -> u64 {
        self.election.epoch
    }

    /// The remaining time of the current epoch.
    pub fn epoch_remaining_ms(&self, now: Now) -> u64 {
        let end_ms = self.charter().start_ms(self.epoch().saturating_add(1));
        end_ms.saturating_sub(self.clock.time_ms(now))
    }

    /// The offset from this machine's clock to the group's time; 0 if they agree.
    pub const fn clock_correction_ms(&self) -> i64 {
        self.clock.correction_ms()
    }

    /// The offset to the time of some voters that this member does not follow, because it is over
    /// an hour and they are no majority of all voters; 0 if there is none.
    pub const fn clock_dispute_ms(&self) -> i64 {
        self.clock.refused_ms()
    }

    /// The leader of the current epoch.
    pub fn leader(&self) -> Option<NodeKey> {
        let (tally, roster) = self.election.result(Some(self.epoch()))?;
        roster.member(&tally.leader).map(Member::node)
    }

    /// The member that plans now: the leader, or its stand-in once it is no longer a member (G43).
    pub fn acting_leader(&self) -> Option<NodeKey> {
        if !self.election.has_lost_leader(&self.roster) {
            return self.leader();
        }

        let barred = barred_voters(&self.roster, self.epoch());
        let candidates = candidates(&self.election.electorate(&self.roster), &barred);
        let can_stand_in = |member: &NodeId| {
            candidates.contains(member)
                && self.election.has_ticket(self.epoch(), member)
                && !self.lacks_proposals(member)
        };
        let mut by_seniority = self.roster.members().iter();
        by_seniority.find(|member| can_stand_in(&member.identity())).map(Member::node)
    }

    /// The round that elected the leader of the current epoch.
    pub fn leader_round(&self) -> Option<u8> {
        self.election.result(Some(self.epoch())).map(|(tally, _)| tally.round)
    }

    /// Whether this node has left of its own accord.
    pub fn has_left(&self) -> bool {
        self.roster.departure(&self.id).is_some()
    }

    /// The certificate of a recent epoch, or of the last one that had a leader, with that epoch.
    pub fn certificate(&self, epoch: Option<u64>) -> Option<(u64, String)> {
        let (tally, roster) = self.election.result(epoch)?;
        Some((tally.epoch, certificate::write(&self.crypto, roster, tally)))
    }

    /// The number of approvals that a promotion or a removal needs.
    pub fn majority(&self) -> usize {
        (self.roster.council.seats.len() / 2).saturating_add(1)
    }

    /// Whether a member has been seen in this epoch. During the epoch's first round length, its
    /// ticket of the previous epoch also counts.
    fn is_online(&self, member: &NodeId) -> bool {
        let previous = self.epoch().saturating_sub(u64::from(self.rounds_passed == 0));
        self.election.silence.get(member) == Some(&0)
            || (previous..=self.epoch()).any(|epoch| self.election.has_ticket(epoch, member))
    }

    /// The status of every member: the voters by seniority, then the guests.
    pub fn members(&self) -> Vec<MemberStatus> {
        let pending = self.motions.on(self.roster.council.head());
        let pending: BTreeSet<Change> = pending.map(|motion| motion.change).collect();
        let votes = |change| {
            pending.get(&change).map_or(0, |_| self.motions.approvals(&self.roster, change).len())
        };
        let barred = barred_voters(&self.roster, self.epoch());

        let status = |member: &Member| {
            let contact = self.roster.contact(&member.admitted.id);
            let promotion = member.admitted.promotion();
            let is_queued = !member.voter && self.is_queued(promotion);
            MemberStatus {
                node: member.node(),
                identity: member.identity(),
                alias: contact.map(|contact| contact.alias.clone()).unwrap_or_default(),
                has_contact: contact.is_some(),
                addresses: contact.map(|contact| contact.addresses.to_vec()).unwrap_or_default(),
                inviter: self.roster.inviter_of(member),
                voter: member.voter,
                online: self.is_online(&member.identity()),
                lapsed: self.election.has_lapsed(&member.identity()),
                bypassed: self.election.bypassed.contains(&member.identity()),
                promotion_votes: votes(promotion).saturating_add(is_queued.into()),
                removal_votes: votes(Change::Remove(member.admitted.id)),
                capabilities: self.announcements.capabilities(&member.identity()),
                barred: barred.contains(&member.identity()),
                profile: member.admitted.id,
                replaced_profile: (self.roster.replacement(member.node()))
                    .filter(|replacement| replacement.successor() == member.admitted.id)
                    .and_then(|replacement| replacement.replaced()),
            }
        };
        self.roster.members().iter().map(status).collect()
    }
}
