//! A member's part in the proposals of its ring: it answers them, and learns when its own list is
//! to be edited (G40, G41).
//!
//! A *proposal* asks all members to add a node to their lists, or to remove one. Each member
//! gossips one *statement* per node concerned, which proposes, accepts or declines that edit.

use super::{Effect, Group};
use crate::cycles::{Capability, Extension as _};
use crate::group::error::ProposalError;
use crate::group::limits::{MEMBERS, PROPOSAL_MS};
use crate::group::proposals::{
    Answer, EditKind, ListEdit, OwnAnswer, Progress, Statement, Statements,
};
use debal_crypto::NodeId;
use debal_types::{NodeKey, Now};
use std::collections::BTreeMap;

/// The least time between two repetitions of unchanged statements.
const REPEAT_MS: u64 = 30_000;
/// The most repetitions in an epoch, which keeps them well within a member's gossip budget (G17).
const REPEATS_PER_EPOCH: u64 = 20;

/// The state of a proposal at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalState {
    /// Our operator has not answered.
    Unanswered,
    /// Our operator has declined.
    Declined,
    /// Our operator has accepted, and other answers are missing.
    Accepted,
    /// Our list has the edit.
    Applied,
}

/// An open proposal, as this member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The proposed edit.
    pub edit: ListEdit,
    /// The member that has proposed it last.
    pub proposer: NodeKey,
    /// The state at this node.
    pub state: ProposalState,
    /// The members that have not answered, including this one.
    pub missing: Vec<NodeKey>,
    /// The members that have declined, including this one.
    pub declined: Vec<NodeKey>,
    /// The members whose release knows no proposals. Their operators edit their lists by hand.
    pub older: Vec<NodeKey>,
    /// The time until the proposal expires.
    pub remaining_ms: u64,
    /// The address that our own operator has given for the node.
    pub address: Option<String>,
}

/// An edit that the caller must now make in the operator's list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueEdit {
    /// The edit.
    pub edit: ListEdit,
    /// The address that our own operator has given for the node.
    pub address: Option<String>,
}

/// The time to pass to `open_proposals` if the proposals' `remaining_ms` is not needed.
const ANY_TIME_MS: u64 = 0;

/// The newest proposal of one edit.
#[derive(Clone, Copy)]
struct NewestProposal {
    proposer: NodeKey,
    at_ms: u64,
}

impl Group {
    fn is_listed_member(&self, node: NodeKey) -> bool {
        self.list.keys.contains(&node) && self.roster.member_of_node(node).is_some()
    }

    /// Whether a member is known to run a release that has no proposals (G40 to G43).
    pub(super) fn lacks_proposals(&self, member: &NodeId) -> bool {
        let capabilities = self.announcements.capabilities(member);
        capabilities.is_some_and(|theirs| !theirs.contains(Capability::Proposals))
    }

    /// Whether our list and our votes already are as the edit would leave them.
    fn has_edit(&self, ListEdit { node, kind }: ListEdit) -> bool {
        let is_listed = self.list.keys.contains(&node);
        match kind {
            EditKind::Add => is_listed && !self.keeps_out(node),
            EditKind::Remove => !is_listed,
        }
    }

    fn newest_proposals(&self) -> BTreeMap<ListEdit, NewestProposal> {
        let mut newest = BTreeMap::<ListEdit, NewestProposal>::new();
        for (proposer, Statement { edit, answer, at_ms }) in self.proposals.all(self.profile.node) {
            let is_newer = newest.get(&edit).is_none_or(|known| known.at_ms < at_ms);
            if answer == Answer::Proposed && is_newer {
                newest.insert(edit, NewestProposal { proposer, at_ms });
            }
        }
        newest
    }

    /// Takes the statements that a member has published.
    pub(super) fn take_statements(&mut self, member: NodeKey, statements: &Statements, now: Now) {
        if !self.announcements.own.contains(Capability::Proposals) || !self.is_listed_member(member)
        {
            return;
        }

        let time_ms = self.clock.time_ms(now);
        for statement in statements.0.iter().filter(|new| new.edit.node != self.profile.node) {
            self.unsaved |= self.proposals.receive(member, *statement, time_ms);
        }
    }

    /// Whether [`Self::agree`] would only take back our vote to remove a present member.
    pub fn takes_back(&self, ListEdit { node, kind }: ListEdit) -> bool {
        let member = self.roster.member_of_node(node).filter(|_| kind == EditKind::Add);
        member.is_some_and(|member| self.votes_against(member.admitted.id))
    }

    /// Checks that our operator could agree to an edit now.
    ///
    /// # Errors
    /// The edit is impossible, or is made already.
    pub fn check_edit(&self, edit: ListEdit) -> Result<(), ProposalError> {
        let keys = &self.list.keys;
        let is_listed = keys.contains(&edit.node);
        let is_member = self.roster.member_of_node(edit.node).is_some();
        if !self.is_listed_member(self.profile.node) {
            return Err(ProposalError::NoList);
        }
        if edit.node == self.profile.node {
            return Err(ProposalError::OwnNode);
        }

        match edit.kind {
            EditKind::Remove if !is_listed && !self.list.is_deleted(edit.node) => {
                Err(ProposalError::NotListed)
            }
            EditKind::Remove if is_listed && keys.len() <= 2 => Err(ProposalError::LastPartner),
            EditKind::Remove => Ok(()),
            EditKind::Add if self.takes_back(edit) => Ok(()),
            EditKind::Add if !is_listed && keys.len() >= MEMBERS => Err(ProposalError::Full),
            // The node has joined already, but a new proposal reaches members that missed the
            // first.
            EditKind::Add if is_listed && is_member => Ok(()),
            EditKind::Add => {
                // Only one addition can be open at a time. With two, each newcomer would get a list
                // that lacks the other, and neither could join.
                let mut open = self.open_proposals(ANY_TIME_MS).into_iter();
                let other = open.find(|open| {
                    open.edit.kind == EditKind::Add
                        && open.edit != edit
                        && open.state == ProposalState::Accepted
                });
                other.map_or(Ok(()), |other| Err(ProposalError::OtherAddition(other.edit.node)))
            }
        }
    }

    /// Records our operator's consent to an edit. This accepts the open proposal of that edit, or
    /// makes a new proposal if there is none.
    ///
    /// # Errors
    /// Those of [`Self::check_edit`], or this node has made too many proposals today.
    pub fn agree(
        &mut self,
        edit: ListEdit,
        address: Option<String>,
        now: Now,
    ) -> Result<(), ProposalError> {
        self.check_edit(edit)?;

        let me = self.profile.node;
        let open = self.open_proposals(ANY_TIME_MS).into_iter().find(|open| open.edit == edit);
        let answer = match open {
            _ if self.takes_back(edit) => Answer::Accepted,
            // Proposing again asks those that have declined once more.
            Some(open) if open.proposer == me && !open.declined.is_empty() => Answer::Proposed,
            Some(open) if open.proposer == me => {
                self.set_address(edit.node, address);
                return Ok(());
            }
            Some(_) => Answer::Accepted,
            None => Answer::Proposed,
        };
        if answer == Answer::Proposed && !self.proposals.count(me, self.clock.time_ms(now)) {
            return Err(ProposalError::TooMany);
        }

        self.set_own_answer(edit, answer, now);
        self.set_address(edit.node, address);
        Ok(())
    }

    fn set_address(&mut self, node: NodeKey, address: Option<String>) {
        if let Some(own) = self.proposals.own.get_mut(&node).filter(|_| address.is_some()) {
            own.address = address;
            self.unsaved = true;
        }
    }

    /// Declines the open proposal on a node, or withdraws our own. Returns its edit.
    ///
    /// # Errors
    /// There is none, or our list has the edit already.
    pub fn decline(&mut self, node: NodeKey, now: Now) -> Result<ListEdit, ProposalError> {
        let open =
            self.open_proposals(ANY_TIME_MS).into_iter().filter(|open| open.edit.node == node);
        let open = open.min_by_key(|open| open.state == ProposalState::Applied);
        let open = open.ok_or(ProposalError::NoProposal)?;
        if open.state == ProposalState::Applied {
            return Err(ProposalError::Applied(open.edit.kind));
        }

        self.set_own_answer(open.edit, Answer::Declined, now);
        Ok(open.edit)
    }

    /// Replaces our statement on a node, and publishes it. The new one is dated at least 2 ms after
    /// all known statements on that node, because taking one of those back advances it by 1 ms.
    fn set_own_answer(&mut self, edit: ListEdit, answer: Answer, now: Now) {
        let time_ms = self.clock.time_ms(now);
        let on_node =
            self.proposals.all(self.profile.node).filter(|(_, known)| known.edit.node == edit.node);
        let at_ms = on_node.map(|(_, known)| known.at_ms.saturating_add(2)).fold(time_ms, u64::max);

        let statement = Statement { edit, answer, at_ms };
        let own = OwnAnswer {
            statement,
            progress: Progress::Pending,
            decided_ms: time_ms,
            address: None,
        };
        self.proposals.own.insert(edit.node, own);
        self.unsaved = true;
        self.statements_at = None;
        self.publish_statements(now);
    }

    /// Brings our answers in line with the list and the newest proposals, and publishes them.
    pub(super) fn follow_proposals(&mut self, now: Now) {
        let before = self.proposals.clone();
        let mut proposals = std::mem::take(&mut self.proposals);
        proposals.prune(|node| self.is_listed_member(node), self.clock.time_ms(now));
        self.proposals = proposals;

        for DueEdit { edit, .. } in self.due_edits() {
            // Adding a node that is listed already only ends our votes against it.
            if edit.kind == EditKind::Add && self.list.keys.contains(&edit.node) {
                self.end_votes_against(edit.node);
            }
        }
        self.update_progress();
        self.answer_known_edits(now);

        self.unsaved |= self.proposals != before;
        self.publish_statements(now);
    }

    /// Advances each edit that our operator has agreed to: it is applied once our list has it, and
    /// settled once the roster has followed and no answer is missing.
    fn update_progress(&mut self) {
        let open = self.open_proposals(ANY_TIME_MS);
        let mut answers = self.proposals.own.clone();
        for own in answers.values_mut().filter(|own| own.statement.answer != Answer::Declined) {
            let edit = own.statement.edit;
            let is_member = self.roster.member_of_node(edit.node).is_some();
            let is_awaited = open.iter().any(|open| open.edit == edit && !open.missing.is_empty());

            if !self.has_edit(edit) {
                // If our list had the edit, the operator has undone it, so we now decline. The
                // statement's time advances by only 1 ms: enough to replace the old statement, but
                // not to pass as the answer to a later proposal.
                if own.progress != Progress::Pending {
                    own.statement.answer = Answer::Declined;
                    own.statement.at_ms = own.statement.at_ms.saturating_add(1);
                    own.progress = Progress::Settled;
                    self.statements_at = None;
                }
            } else if is_member == (edit.kind == EditKind::Add) && !is_awaited {
                own.progress = Progress::Settled;
            } else if own.progress == Progress::Pending {
                own.progress = Progress::Applied;
            }
        }
        self.proposals.own = answers;
    }

    /// Accepts the proposals that ask for nothing new: our list has the edit, or our operator has
    /// accepted an earlier proposal of it.
    fn answer_known_edits(&mut self, now: Now) {
        for (edit, newest) in self.newest_proposals() {
            let own = self.proposals.own.get(&edit.node).cloned();
            if own.as_ref().is_some_and(|own| own.statement.at_ms >= newest.at_ms) {
                continue;
            }

            let consent = own.filter(|own| own.statement.agrees_to(edit));
            let is_made = self.has_edit(edit)
                && (edit.kind == EditKind::Add || self.list.is_deleted(edit.node));
            if let Some(earlier) = consent {
                // Renew our consent to an addition. For a removal, our statement stays as it is, so
                // that our own proposal remains open whatever the later proposer does.
                if edit.kind == EditKind::Add {
                    let statement =
                        Statement { edit, answer: Answer::Accepted, at_ms: newest.at_ms };
                    self.proposals.own.insert(edit.node, OwnAnswer { statement, ..earlier });
                    self.statements_at = None;
                }
            } else if is_made {
                self.set_own_answer(edit, Answer::Accepted, now);
            }
        }
    }

    fn publish_statements(&mut self, now: Now) {
        let is_due = self.statements_at.is_none_or(|at| at <= now.tick_ms);
        if !is_due || self.proposals.own.is_empty() {
            return;
        }

        let pause_ms = (self.charter().epoch_ms / REPEATS_PER_EPOCH).max(REPEAT_MS);
        self.statements_at = Some(now.tick_ms.saturating_add(pause_ms));
        let bytes = self.wrap(self.proposals.own_statements().to_payload(), now);
        self.effects.push(Effect::Publish(bytes));
    }

    /// The proposals that are not settled.
    pub fn proposals(&self, now: Now) -> Vec<Proposal> {
        self.open_proposals(self.clock.time_ms(now))
    }

    /// The proposals that are not settled. The group's time `time_ms` affects only their
    /// `remaining_ms`.
    fn open_proposals(&self, time_ms: u64) -> Vec<Proposal> {
        let proposal = |(edit, newest): (ListEdit, NewestProposal)| {
            let own = self.proposals.own.get(&edit.node);
            let mut proposal = Proposal {
                edit,
                proposer: newest.proposer,
                state: self.state_of(edit, newest)?,
                missing: Vec::new(),
                declined: Vec::new(),
                older: Vec::new(),
                remaining_ms: newest.at_ms.saturating_add(PROPOSAL_MS).saturating_sub(time_ms),
                address: own.and_then(|own| own.address.clone()),
            };
            self.add_answers(&mut proposal, newest);
            Some(proposal)
        };
        self.newest_proposals().into_iter().filter_map(proposal).collect()
    }

    /// The state of a proposal at this node; `None` if it is settled, or our list already had the
    /// edit.
    fn state_of(&self, edit: ListEdit, newest: NewestProposal) -> Option<ProposalState> {
        let own = self.proposals.own.get(&edit.node);
        if let Some(own) = own.filter(|own| own.statement.agrees_to(edit)) {
            return match own.progress {
                Progress::Pending => Some(ProposalState::Accepted),
                Progress::Applied => Some(ProposalState::Applied),
                Progress::Settled => None,
            };
        }

        match own.filter(|own| own.statement.at_ms >= newest.at_ms) {
            _ if self.has_edit(edit) => None,
            // Our operator has since undone the edit, or agreed to the opposite one.
            Some(own) if own.statement.edit != edit || own.progress == Progress::Settled => None,
            Some(_) => Some(ProposalState::Declined),
            None => Some(ProposalState::Unanswered),
        }
    }

    /// Fills in the listed members that have declined, have not answered, or cannot answer.
    fn add_answers(&self, proposal: &mut Proposal, newest: NewestProposal) {
        let edit = proposal.edit;
        let asked =
            self.roster.members().iter().filter(|member| {
                member.node() != edit.node && self.list.keys.contains(&member.node())
            });

        for member in asked {
            let node = member.node();
            let own = self.proposals.own.get(&edit.node).filter(|_| node == self.profile.node);
            let statement =
                own.map(|own| own.statement).or(self.proposals.statement_of(node, edit.node));
            let is_answer = statement.is_some_and(|statement| statement.at_ms >= newest.at_ms);
            let agrees = statement.is_some_and(|statement| statement.agrees_to(edit));

            // Consent to an addition must be newer than the proposal. An older one may date from
            // before the node was removed.
            if agrees && (is_answer || edit.kind == EditKind::Remove) {
                continue;
            }
            if is_answer {
                proposal.declined.push(node);
            } else if self.lacks_proposals(&member.identity()) {
                proposal.older.push(node);
            } else {
                proposal.missing.push(node);
            }
        }
    }

    /// The edits that our operator has agreed to, and that need no further answer (G41).
    pub fn due_edits(&self) -> Vec<DueEdit> {
        let open = self.open_proposals(ANY_TIME_MS);
        let is_unanimous = |edit: ListEdit| {
            let mut of_edit = open.iter().filter(|open| open.edit == edit);
            of_edit.any(|open| open.missing.is_empty() && open.declined.is_empty())
        };

        let due = self.proposals.own.values().filter(|own| {
            let Statement { edit, answer, .. } = own.statement;
            answer != Answer::Declined
                && own.progress == Progress::Pending
                && (edit.kind == EditKind::Remove || self.takes_back(edit) || is_unanimous(edit))
        });
        due.map(|own| DueEdit { edit: own.statement.edit, address: own.address.clone() }).collect()
    }

    /// The unanswered proposals that no earlier call has returned. That is remembered across
    /// restarts.
    pub fn take_new_proposals(&mut self, now: Now) -> Vec<Proposal> {
        let newest = self.newest_proposals();
        let mut new = self.proposals(now);
        new.retain(|proposal| {
            let at_ms = newest.get(&proposal.edit).map_or(0, |newest| newest.at_ms);
            let reported = &mut self.proposals.reported;
            let is_new = proposal.state == ProposalState::Unanswered
                && reported.get(&proposal.edit.node).is_none_or(|reported| *reported < at_ms);
            if is_new {
                reported.insert(proposal.edit.node, at_ms);
            }
            is_new
        });

        self.unsaved |= !new.is_empty();
        new
    }
}
