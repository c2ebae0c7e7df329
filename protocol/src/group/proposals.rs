//! Proposals to add a node to a ring's list or to remove one, and the members' answers (G40, G41).
//!
//! Each member publishes one [`Statement`] for each node on which its operator has decided. A newer
//! statement replaces an older one, so they can be repeated and merged in any order. A proposal
//! changes no roster: it only tells each agent when to edit its own operator's list.

use crate::cycles::{Capability, Extension};
use crate::group::limits::{PROPOSAL_MS, PROPOSALS_PER_DAY, STATEMENTS};
use debal_types::{Bounded, DAY_MS, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A statement that is dated further ahead than this is ignored, because no answer could be newer.
const AHEAD_MS: u64 = 3_600_000;

/// The two changes of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EditKind {
    /// The node's key is added.
    Add,
    /// The node's key is deleted.
    Remove,
}

/// One change of a ring's list. It deliberately carries no network address: the agent would dial an
/// address from another member as if its own operator had configured it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListEdit {
    /// The node concerned.
    pub node: NodeKey,
    /// Whether the node is added or removed.
    pub kind: EditKind,
}

/// A member's position on an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The member wants the edit, and asks the others.
    Proposed,
    /// The member agrees.
    Accepted,
    /// The member does not agree, or no longer does.
    Declined,
}

/// A member's answer on one node, as it is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The edit.
    pub edit: ListEdit,
    /// The answer.
    pub answer: Answer,
    /// The group's time of the answer. It is never before that of the proposal.
    pub at_ms: u64,
}

impl Statement {
    pub(crate) fn agrees_to(&self, edit: ListEdit) -> bool {
        self.edit == edit && self.answer != Answer::Declined
    }

    const fn is_current(&self, time_ms: u64) -> bool {
        self.at_ms <= time_ms.saturating_add(AHEAD_MS)
            && time_ms.saturating_sub(self.at_ms) < PROPOSAL_MS
    }
}

/// All current statements of the sender.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statements(pub Bounded<Statement, STATEMENTS>);

impl Extension for Statements {
    const CAPABILITY: Capability = Capability::Proposals;
}

/// How far an edit that our operator has agreed to has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Progress {
    /// Our list does not have the edit yet.
    Pending,
    Applied,
    /// The newcomer has joined, the removal is complete, or the edit was undone.
    Settled,
}

/// Our own statement on a node, with the parts that are not published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnAnswer {
    pub(crate) statement: Statement,
    pub(crate) progress: Progress,
    /// The time of the operator's decision. A repeated proposal does not prolong the consent.
    pub(crate) decided_ms: u64,
    /// The address that our operator has given for the node.
    pub(crate) address: Option<String>,
}

/// A proposal that has been counted against its member's daily limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Counted {
    proposer: NodeKey,
    at_ms: u64,
}

/// The stored statements of all listed members.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposals {
    /// Our answers, by the node concerned.
    pub(crate) own: BTreeMap<NodeKey, OwnAnswer>,
    /// The other members' statements, by member and then by the node concerned.
    others: BTreeMap<NodeKey, BTreeMap<NodeKey, Statement>>,
    /// The last day's proposals. They are counted by the proposer's node key, so that taking a new
    /// identity does not reset its daily limit.
    counted: Vec<Counted>,
    /// The time of the newest proposal that the operator has been told of, by the node concerned.
    pub(crate) reported: BTreeMap<NodeKey, u64>,
}

impl Proposals {
    /// Counts a proposal, unless its member has reached the daily limit.
    pub(crate) fn count(&mut self, proposer: NodeKey, time_ms: u64) -> bool {
        let earlier = self.counted.iter().filter(|counted| counted.proposer == proposer).count();
        if earlier >= PROPOSALS_PER_DAY {
            return false;
        }

        self.counted.push(Counted { proposer, at_ms: time_ms });
        true
    }

    /// Keeps a member's statement if it is new, and returns whether it was.
    pub(crate) fn receive(&mut self, member: NodeKey, statement: Statement, time_ms: u64) -> bool {
        let node = statement.edit.node;
        let known = self.statement_of(member, node);
        let is_new = known.is_none_or(|known| known.at_ms < statement.at_ms);
        let stored = self.others.get(&member).map_or(0, BTreeMap::len);
        let has_room = known.is_some() || stored < STATEMENTS;
        if !is_new || !has_room || node == member || !statement.is_current(time_ms) {
            return false;
        }
        if statement.answer == Answer::Proposed && !self.count(member, time_ms) {
            return false;
        }

        self.others.entry(member).or_default().insert(node, statement);
        true
    }

    /// Another member's statement on a node.
    pub(crate) fn statement_of(&self, member: NodeKey, node: NodeKey) -> Option<Statement> {
        self.others.get(&member)?.get(&node).copied()
    }

    /// Every statement with its member, including those of this node, `me`.
    pub(crate) fn all(&self, me: NodeKey) -> impl Iterator<Item = (NodeKey, Statement)> {
        let others = self.others.iter().flat_map(|(member, statements)| {
            statements.values().map(|statement| (*member, *statement))
        });
        others.chain(self.own.values().map(move |own| (me, own.statement)))
    }

    /// Drops what has expired, and the statements of nodes that are no longer listed members.
    pub(crate) fn prune(&mut self, is_listed_member: impl Fn(NodeKey) -> bool, time_ms: u64) {
        let age_ms = |at_ms: u64| time_ms.abs_diff(at_ms);
        self.own.retain(|_, own| age_ms(own.decided_ms) < PROPOSAL_MS);
        self.counted.retain(|counted| age_ms(counted.at_ms) < DAY_MS);
        self.reported.retain(|_, at_ms| age_ms(*at_ms) < PROPOSAL_MS);
        self.others.retain(|member, statements| {
            statements.retain(|_, statement| statement.is_current(time_ms));
            is_listed_member(*member) && !statements.is_empty()
        });
    }

    /// Our statements; beyond the limit, the newest.
    pub(crate) fn own_statements(&self) -> Statements {
        let mut statements: Vec<Statement> = self.own.values().map(|own| own.statement).collect();
        statements.sort_by_key(|statement| std::cmp::Reverse(statement.at_ms));
        Statements(Bounded::first_of(statements))
    }
}
