//! The inputs and effects of an [`Epoch`](super::Epoch).
//!
//! A *lender* is a member that publishes loans. Its *participation* lists its open requests, and
//! says whether it can forward. Its *refresh* updates its balances and loans within an epoch.

use crate::cycles::demand::ForwardCounts;
use crate::cycles::lending::Lending;
use crate::cycles::message::Message;
use crate::cycles::participation::Participation;
use crate::cycles::plan::{CycleId, Plan};
use crate::cycles::refresh::{Lender, Refresh};
use crate::cycles::report::Outcome;
use crate::cycles::summary::Summary;
use crate::cycles::urgency::Urgency;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The group and this member's offers at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochView {
    /// The current epoch, by the group's clock.
    pub epoch: u64,
    /// The length of an epoch.
    pub length_ms: u64,
    /// The remaining time of this epoch.
    pub remaining_ms: u64,
    /// The certified leader of this epoch, or its stand-in (G43).
    pub leader: Option<NodeKey>,
    /// All members, this one included.
    pub members: BTreeSet<NodeKey>,
    /// The members that are online.
    pub online: BTreeSet<NodeKey>,
    /// The members that we have suspended as openers. When we lead, we plan no cycle that they
    /// open.
    pub suspended_openers: BTreeSet<NodeKey>,
    /// The age of this member's newest offers; `None` if it has none that are valid.
    pub offers_age_ms: Option<u64>,
    /// The cycle limits that members have published, from [`crate::cycles::Member::cycle_limits`].
    pub cycle_limits: BTreeMap<NodeKey, usize>,
    /// Our state as a lender, from [`crate::cycles::Member::lender`]. `None` if we do not lend, or
    /// the leader could not plan with a refresh.
    pub lender: Option<Lender>,
}

/// An input of an [`Epoch`](crate::cycles::Epoch).
#[derive(Clone, Debug)]
pub enum EpochInput {
    /// Time has passed, or another input was handled. Most effects follow only from this one.
    Tick(EpochView),
    /// The result of [`EpochEffect::Summarize`].
    Summarized(Summary),
    /// The result of [`EpochEffect::Plan`].
    Planned(Plan),
    /// The member has handled the plan of an [`EpochEffect::Accept`].
    Accepted(Plan),
    /// Another member's summary.
    Summary(NodeKey, Summary),
    /// The bids that a member has marked as urgent. They may be our own.
    Urgency(NodeKey, Urgency),
    /// Another member's plan. The sender need not be the leader.
    Plan(NodeKey, Plan),
    /// The member's [`crate::cycles::Event::Reported`].
    Reported(CycleId, Outcome),
    /// The member's [`crate::cycles::Event::Declined`].
    Declined(CycleId, NodeKey),
    /// A member's loans, which may be our own.
    Lending(NodeKey, Lending),
    /// A lender's participation, which may be our own.
    Participation(NodeKey, Participation),
    /// A lender's refresh, which may be our own.
    Refresh(NodeKey, Refresh),
}

/// The inputs of the planner for one round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanRequest {
    /// The epoch.
    pub epoch: u64,
    /// The round.
    pub round: u8,
    /// The members' summaries, less the amounts used in earlier rounds.
    pub offers: BTreeMap<NodeKey, Summary>,
    /// The channels of stuck cycles.
    pub avoid: BTreeSet<ChannelId>,
    /// The channels that each member has marked as urgent in this epoch.
    pub urgent: BTreeMap<NodeKey, Urgency>,
    /// The maximum number of cycles in one plan, for each member that accepts fewer than the
    /// default.
    pub cycle_limits: BTreeMap<NodeKey, usize>,
    /// The members' loans, after the cycles of earlier rounds.
    pub lending: BTreeMap<NodeKey, Lending>,
    /// All members, including those without a summary.
    pub members: BTreeSet<NodeKey>,
    /// The lenders' open requests, and whether they forward.
    pub participation: BTreeMap<NodeKey, Participation>,
    /// The channels that earlier rounds have refilled with free cycles, each with the member that
    /// received the balance.
    pub refilled: BTreeSet<(NodeKey, ChannelId)>,
    /// The members that have failed their own hop as forwarders in earlier rounds.
    pub failed_forwarders: BTreeSet<NodeKey>,
    /// The numbers of recent forwards, from the members that share them (L13).
    pub forward_counts: BTreeMap<NodeKey, ForwardCounts>,
}

/// An action for the caller of an [`Epoch`](crate::cycles::Epoch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EpochEffect {
    /// Make fresh offers, because the next epoch is near.
    PrepareOffers,
    /// Give the member the newest offers, and return its summary in [`EpochInput::Summarized`].
    Summarize,
    /// Clear the member's offers, because no newer ones have replaced them.
    WithdrawOffers,
    /// Send this summary or plan to all other members.
    Publish(Message),
    /// Give the estimator a member's summary, which may be our own.
    Learn(NodeKey, Summary),
    /// Plan a round, and return it in [`EpochInput::Planned`].
    Plan(PlanRequest),
    /// Give the member this plan of a certified leader, and then send [`EpochInput::Accepted`].
    Accept(Plan),
    /// Stop waiting for plans. The node may now meet its remaining needs with its own circular
    /// payments.
    EndTurn,
    /// Publish the result of [`crate::cycles::Member::refresh`], and send it in
    /// [`EpochInput::Refresh`].
    Refresh {
        /// Whether the members that we trust should refresh too.
        asks_circle: bool,
    },
    /// Give the estimator a member's refresh, which may be our own.
    LearnRefresh(NodeKey, Refresh),
}
