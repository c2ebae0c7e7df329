//! The readings that a [`Participant`](super::Participant) takes, and the actions that it returns.

use crate::cycles::epoch::PlanRequest;
use crate::cycles::lending::{Lending, LendingLimits};
use crate::cycles::member::{Input, OwnCycle};
use crate::cycles::message::Statement;
use crate::cycles::offers::{Offer, Offers};
use crate::cycles::payload::Payload;
use crate::cycles::plan::{Cycle, CycleId, Plan};
use crate::cycles::report::{Outcome, RefusedChannels};
use crate::cycles::summary::Summary;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The group's roster, clock and election at one moment.
#[derive(Clone, Debug, Default)]
pub struct GroupReading {
    /// The current epoch, by the group's clock.
    pub epoch: u64,
    /// The length of an epoch.
    pub length_ms: u64,
    /// The remaining time of this epoch.
    pub remaining_ms: u64,
    /// The certified leader of this epoch.
    pub leader: Option<NodeKey>,
    /// All members, this one included.
    pub members: BTreeSet<NodeKey>,
    /// The members that are online.
    pub online: BTreeSet<NodeKey>,
    /// The members whose release is too old for cycles (F15).
    pub older: BTreeSet<NodeKey>,
    /// Whether listed nodes are still joining (G33).
    pub is_forming: bool,
}

/// The liquidity manager's newest pass, which decides whether a summary or a refresh is due.
#[derive(Clone, Copy, Debug)]
pub struct PassReading<'a> {
    /// The time at which the pass read the balances, in Unix milliseconds.
    pub made_ms: u64,
    /// The pass's offers, by peer.
    pub peers: &'a BTreeMap<NodeKey, Offer>,
    /// The pass's limits for this group's loans; `None` if the node does not lend.
    pub lending: Option<&'a LendingLimits>,
}

/// One group's part of a pass (M3), from which a summary or a refresh is made.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// The offers. The participant adds the tag, the roster and the names of private channels.
    pub offers: Offers,
    /// The limits of the loans; `None` if the node does not lend.
    pub lending: Option<LendingLimits>,
    /// The offered channels that are not public. Each is published only while both of its ends
    /// agree to share it with the group (U4).
    pub private: BTreeSet<ChannelId>,
    /// The channels whose bids are urgent (F12).
    pub urgent: BTreeSet<ChannelId>,
    /// Whether the offers omit a public channel that belongs to another group (M7).
    pub is_partial: bool,
}

/// The result of checking the routes that we are to open against our own graph (F3).
#[derive(Clone, Debug, Default)]
pub struct CheckedRoutes {
    /// The cycles whose routes have passed.
    pub own: BTreeMap<CycleId, OwnCycle>,
    /// The channels at which the other routes have failed.
    pub refused: Vec<ChannelId>,
}

/// News for the estimator and the status. Our own announcements and cycles are reported too.
#[derive(Clone, Debug)]
pub enum Update {
    /// A member's first summary of an epoch.
    Summary {
        /// The summary's author.
        member: NodeKey,
        /// The summary.
        summary: Summary,
    },
    /// A member's loans, before a summary or in a refresh.
    Loans {
        /// The lender.
        member: NodeKey,
        /// The loans.
        lending: Lending,
    },
    /// A member has published a refresh: new balances and loans between two summaries.
    Refresh {
        /// The refresh's author.
        member: NodeKey,
        /// The member's summary with the new balances, and without observations.
        summary: Summary,
    },
    /// An opener has reported on a cycle.
    Outcome {
        /// The cycle.
        cycle: Cycle,
        /// The report.
        outcome: Outcome,
    },
    /// An opener's graph differs from the leader's.
    RefusedChannels {
        /// The opener that has refused routes.
        opener: NodeKey,
        /// The channels at which the graphs differ.
        refused: RefusedChannels,
    },
    /// The private channels that are shared with the group have changed; see
    /// `Participant::private_channels`.
    PrivateChannels,
}

/// Work for the caller of a participant, to be begun in the order in which it is returned.
#[derive(Clone, Debug)]
pub enum Action {
    /// Send this to all other members.
    Publish(Payload),
    /// Start a pass of the liquidity manager.
    PrepareOffers,
    /// Read the node, and call `Participant::announce`.
    Announce,
    /// Read the node, and call `Participant::refresh`.
    Refresh {
        /// Whether the members that we trust should refresh too.
        asks_circle: bool,
    },
    /// Forget the published offers, which have expired without a newer pass.
    ForgetOffers,
    /// Give this to the estimator and the status.
    Learn(Update),
    /// Run the planner, and call `Participant::planned` or `Participant::planning_failed`.
    Plan(Box<PlanRequest>),
    /// Check our routes in the leader's plan, read the node, and call `Participant::accept`.
    CheckPlan(Plan),
    /// Give the member this input within our group. Journal its records, run its effects, and pass
    /// its events to `Participant::on_event`.
    Apply(Input),
    /// Have the node decode the invoice, and give the member an [`Input::Statement`].
    CheckStatement {
        /// The creditor.
        from: NodeKey,
        /// The creditor's statement.
        statement: Statement,
    },
    /// Read the node now, since it probably shows the forward of a cycle.
    ReadForwards,
    /// The group has had its turn. The node's own circular payments may now serve the needs that
    /// the plans have left.
    EndTurn,
}
