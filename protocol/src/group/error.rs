//! Errors of group operations.

use crate::group::limits::{GUESTS_PER_VOTER, INVITATIONS, MEMBERS, NAME_BYTES, PROPOSALS_PER_DAY};
use crate::group::proposals::EditKind;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};

/// An error from an operator's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The group's name cannot be used.
    #[error("a group's name must have 1 to {NAME_BYTES} bytes and no control characters")]
    Name,
    /// The epoch's length is out of range.
    #[error("an epoch must last between one second and one day")]
    EpochLength,
    /// The Lightning node's signature does not verify.
    #[error("the Lightning node's signature does not verify")]
    Binding,
    /// Only voters invite, promote and remove.
    #[error("this node is a guest; only voters invite, promote and remove members")]
    NotAVoter,
    /// No member has this key.
    #[error("there is no such member")]
    UnknownMember,
    /// The member needs no promotion.
    #[error("this member is already a voter")]
    AlreadyVoter,
    /// The inviter has too many invitations.
    #[error("the limit of {INVITATIONS} unexpired invitations is reached")]
    TooManyInvitations,
    /// Nobody could be admitted now.
    #[error(transparent)]
    Admission(#[from] JoinRefusal),
    /// The stored state cannot be read.
    #[error("the group's state is damaged, or belongs to another identity")]
    Damaged,
}

/// The reason why an operator cannot propose, accept or decline a change of the ring's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalError {
    /// The group follows no list that has this node.
    #[error("this node has not joined the ring yet")]
    NoList,
    /// The change concerns this node.
    #[error("that is this node's own key")]
    OwnNode,
    /// The node to remove is on no list.
    #[error("that node is not on the ring's list")]
    NotListed,
    /// The list would have only this node.
    #[error("that node is the ring's only other member")]
    LastPartner,
    /// The list has no room.
    #[error("a ring has at most {MEMBERS} members")]
    Full,
    /// The operator has accepted the addition of this node, which is still open.
    #[error("a ring adds one node at a time, and the addition of {0} is still open")]
    OtherAddition(NodeKey),
    /// This node has reached its daily limit, so the others would ignore a further proposal.
    #[error(
        "a member can make {PROPOSALS_PER_DAY} proposals a day; another member can make this one"
    )]
    TooMany,
    /// No proposal on that node is open, so there is none to decline.
    #[error("no proposal on that node is open")]
    NoProposal,
    /// This node's list has the edit already, so it is too late to decline it.
    #[error("this node's list has that change already")]
    Applied(EditKind),
}

/// An inviter's reason for refusing a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinRefusal {
    /// The invitation was never issued, or has expired.
    #[error("the invitation has expired")]
    Expired,
    /// Another node has used the invitation.
    #[error("the invitation has been used")]
    Used,
    /// The signatures of the profile do not verify.
    #[error("the Lightning node's signature does not verify")]
    Binding,
    /// The node or the identity is on the roster.
    #[error("this node is still on the roster; the voters must remove it first")]
    AlreadyMember,
    /// The roster is full.
    #[error("the group has {MEMBERS} members, which is the limit")]
    Full,
    /// The inviter has no room for another guest.
    #[error("the inviter has {GUESTS_PER_VOTER} guests, which is the limit")]
    TooManyGuests,
    /// The inviter has lost its seat.
    #[error("the inviter is no longer a voter")]
    NotAVoter,
}
