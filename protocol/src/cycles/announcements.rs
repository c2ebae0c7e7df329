//! Stores the summaries and loans that the members announce, and builds the planner's request from
//! them.
//!
//! The store has two views. Plans use a member's *first* announcement of an epoch, because a later
//! one may or may not show the cycles that are planned already. The status and the node's own
//! payments use the *latest*.

use crate::cycles::demand::{Demand, ForwardCounts, PlanScores};
use crate::cycles::epoch::{EpochView, PlanRequest};
use crate::cycles::leader::Leader;
use crate::cycles::lending::{Lending, PartialLoans, WAIT_EPOCHS};
use crate::cycles::participation::Participation;
use crate::cycles::plan::Cycle;
use crate::cycles::refresh::Refresh;
use crate::cycles::summary::Summary;
use crate::cycles::urgency::Urgency;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The loans and open requests that the lenders have announced for one epoch.
#[derive(Clone, Debug, Default)]
struct Lenders {
    lending: BTreeMap<NodeKey, Lending>,
    participation: BTreeMap<NodeKey, Participation>,
}

impl Lenders {
    fn refreshed(leader: &Leader) -> Self {
        let mut lenders = Self::default();
        for (member, lending, participation) in leader.refreshed_lenders() {
            lenders.lending.insert(member, lending.clone());
            lenders.participation.extend(participation.map(|terms| (member, terms.clone())));
        }
        lenders
    }
}

/// Each member's newest announcements, including our own. A *refresh*, which is a lender's update
/// of its balances and loans within an epoch, replaces them.
#[derive(Clone, Debug)]
pub struct Latest {
    /// The summaries since the last epoch, with the balances of their refreshes.
    pub summaries: BTreeMap<NodeKey, Summary>,
    /// The loans, however old. Those of other members are reduced by the cycles that have committed
    /// since.
    pub lending: BTreeMap<NodeKey, Lending>,
    /// The lenders' open requests.
    pub participation: BTreeMap<NodeKey, Participation>,
    /// The forward counts of the lenders that share them (L13).
    pub forward_counts: BTreeMap<NodeKey, ForwardCounts>,
    /// The scores of each member's last plan. They can arrive before the member's election is
    /// certified.
    pub(crate) scores: BTreeMap<NodeKey, PlanScores>,
    partial_loans: BTreeMap<NodeKey, PartialLoans>,
}

impl Latest {
    /// Whether a member's loans omit the channels of its other groups (M7).
    pub fn has_partial_loans(&self, member: NodeKey) -> bool {
        let Some(notice) = self.partial_loans.get(&member) else { return false };
        self.lending.get(&member).is_some_and(|lending| notice.applies_to(lending))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Announcements {
    /// The current epoch; `None` until the first one begins.
    epoch: Option<u64>,
    /// Each member's first summary of the newest epoch for which it has published one.
    first_summaries: BTreeMap<NodeKey, Summary>,
    /// Each member's first loans, by epoch. Besides this epoch and the next, the last few are kept,
    /// because they show which members' loans the leader should wait for.
    first_loans: BTreeMap<u64, Lenders>,
    /// The bids that each member has last marked as urgent. Plans use the newest marks too, because
    /// these change no amount.
    urgent: BTreeMap<NodeKey, Urgency>,
    pub(crate) latest: Latest,
}

impl Announcements {
    pub(crate) const fn new() -> Self {
        Self {
            epoch: None,
            first_summaries: BTreeMap::new(),
            first_loans: BTreeMap::new(),
            urgent: BTreeMap::new(),
            latest: Latest {
                summaries: BTreeMap::new(),
                lending: BTreeMap::new(),
                participation: BTreeMap::new(),
                forward_counts: BTreeMap::new(),
                scores: BTreeMap::new(),
                partial_loans: BTreeMap::new(),
            },
        }
    }

    /// Drops the announcements of old epochs and of former members.
    pub(crate) fn begin_epoch(&mut self, view: &EpochView) {
        self.epoch = Some(view.epoch);

        let kept = view.epoch.saturating_sub(WAIT_EPOCHS)..=view.epoch.saturating_add(1);
        self.first_loans.retain(|epoch, _| kept.contains(epoch));
        self.first_summaries.retain(|member, _| view.members.contains(member));
        self.urgent.retain(|member, _| view.members.contains(member));

        let latest = &mut self.latest;
        latest.summaries.retain(|_, summary| summary.epoch.saturating_add(1) >= view.epoch);
        latest.participation.retain(|_, terms| terms.epoch().abs_diff(view.epoch) <= 1);
        latest.lending.retain(|member, _| view.members.contains(member));
        latest.forward_counts.retain(|_, counts| counts.epoch.abs_diff(view.epoch) <= 1);
        latest.scores.retain(|_, scores| scores.epoch.abs_diff(view.epoch) <= 1);
        latest.partial_loans.retain(|member, _| view.members.contains(member));
    }

    /// Whether an announcement's epoch is this one. The next counts too, because a member's clock
    /// can be slightly ahead.
    fn is_timely(&self, epoch: u64) -> bool {
        self.epoch.is_some_and(|current| (current..=current.saturating_add(1)).contains(&epoch))
    }

    /// Stores a summary, and returns whether it is the member's first of a timely epoch. Any other
    /// is ignored, also after a restart of that member, which bounds the work that a member can
    /// cause.
    pub(crate) fn add_summary(&mut self, member: NodeKey, summary: &Summary) -> bool {
        let known = self.first_summaries.get(&member).filter(|known| self.is_timely(known.epoch));
        let is_repeated = known.is_some_and(|known| known.epoch >= summary.epoch);
        if is_repeated || !self.is_timely(summary.epoch) {
            return false;
        }

        self.first_summaries.insert(member, summary.clone());
        self.latest.summaries.insert(member, summary.clone());
        true
    }

    /// Stores loans, and returns whether they are the member's first loans of a timely epoch.
    pub(crate) fn add_lending(&mut self, member: NodeKey, lending: Lending) -> bool {
        self.latest.lending.insert(member, lending.clone());

        let Some(lenders) = self.timely_lenders(lending.epoch()) else { return false };
        let Entry::Vacant(entry) = lenders.lending.entry(member) else { return false };
        entry.insert(lending);
        true
    }

    pub(crate) fn add_participation(&mut self, member: NodeKey, participation: Participation) {
        self.latest.participation.insert(member, participation.clone());

        if let Some(lenders) = self.timely_lenders(participation.epoch()) {
            lenders.participation.entry(member).or_insert(participation);
        }
    }

    fn timely_lenders(&mut self, epoch: u64) -> Option<&mut Lenders> {
        self.is_timely(epoch).then(|| self.first_loans.entry(epoch).or_default())
    }

    pub(crate) fn add_urgency(&mut self, member: NodeKey, urgency: Urgency) {
        self.urgent.insert(member, urgency);
    }

    pub(crate) fn add_demand(&mut self, member: NodeKey, demand: Demand) {
        match demand {
            Demand::Counts(counts) => _ = self.latest.forward_counts.insert(member, counts),
            Demand::Scores(scores) => _ = self.latest.scores.insert(member, scores),
        }
    }

    pub(crate) fn add_partial_loans(&mut self, member: NodeKey, notice: PartialLoans) {
        self.latest.partial_loans.insert(member, notice);
    }

    /// Applies a refresh to the latest view only. Plans use it once the leader begins a new series
    /// of rounds (L11).
    pub(crate) fn add_refresh(&mut self, member: NodeKey, refresh: &Refresh) {
        let latest = &mut self.latest;
        let earlier = latest.summaries.get(&member).filter(|known| known.epoch == refresh.epoch());

        latest.summaries.insert(member, refresh.summary(earlier));
        latest.lending.insert(member, refresh.lending().clone());
        latest.participation.remove(&member);
        latest.participation.extend(refresh.participation().map(|terms| (member, terms.clone())));
    }

    /// Deducts a committed cycle from the other parties' loans. Our own payments follow the epoch's
    /// cycles, and must see the partners' balances after them.
    pub(crate) fn use_up_loans(&mut self, cycle: &Cycle, me: NodeKey) {
        for party in cycle.parties.iter().filter(|party| party.node != me) {
            if let Some(lending) = self.latest.lending.get_mut(&party.node)
                && let Some(summary) = self.latest.summaries.get(&party.node)
            {
                lending.use_up(cycle, party.node, summary);
            }
        }
    }

    pub(crate) fn urgency(&self, member: NodeKey, epoch: u64) -> Option<&Urgency> {
        self.urgent.get(&member).filter(|urgency| urgency.epoch() == epoch)
    }

    pub(crate) fn first_summaries(
        &self,
        epoch: u64,
    ) -> impl Iterator<Item = (&NodeKey, &Summary)> + Clone {
        self.first_summaries.iter().filter(move |(_, summary)| summary.epoch == epoch)
    }

    pub(crate) fn has_lent(&self, member: NodeKey, epoch: u64) -> bool {
        self.first_loans.get(&epoch).is_some_and(|lenders| lenders.lending.contains_key(&member))
    }

    /// Whether an online member has lent recently, and its loans for this epoch are missing (L1).
    pub(crate) fn lacks_loans(&self, view: &EpochView) -> bool {
        let earlier = self.first_loans.range(..view.epoch);
        let mut lenders = earlier.flat_map(|(_, lenders)| lenders.lending.keys());
        lenders.any(|member| view.online.contains(member) && !self.has_lent(*member, view.epoch))
    }

    /// The planner's request for one of the leader's rounds. The amounts that its earlier rounds
    /// have used are deducted.
    pub(crate) fn round_request(
        &self,
        view: &EpochView,
        leader: &Leader,
        round: u8,
    ) -> PlanRequest {
        let mut lenders = if leader.is_refreshing() {
            Lenders::refreshed(leader)
        } else {
            self.first_loans.get(&view.epoch).cloned().unwrap_or_default()
        };
        lenders.lending = (lenders.lending.into_iter())
            .map(|(member, loans)| (member, leader.remaining_loans(member, loans)))
            .collect();

        PlanRequest {
            round,
            avoid: leader.stuck_channels().clone(),
            refilled: leader.refilled(),
            failed_forwarders: leader.failed_forwarders(),
            ..self.request(view, view.epoch, leader.offers().clone(), lenders)
        }
    }

    /// The request that a leader would make of the latest announcements since `epoch`.
    pub(crate) fn latest_request(&self, view: &EpochView, epoch: u64) -> PlanRequest {
        let Latest { mut summaries, mut lending, mut participation, .. } = self.latest.clone();
        summaries.retain(|_, summary| summary.epoch >= epoch);
        lending.retain(|_, loans| loans.epoch() >= epoch);
        participation.retain(|_, terms| terms.epoch() >= epoch);

        self.request(view, epoch, summaries, Lenders { lending, participation })
    }

    /// Builds the part of a request that [`Self::round_request`] and [`Self::latest_request`]
    /// share.
    fn request(
        &self,
        view: &EpochView,
        epoch: u64,
        mut offers: BTreeMap<NodeKey, Summary>,
        Lenders { lending, participation }: Lenders,
    ) -> PlanRequest {
        // Removing a suspended member's credit keeps the planner from choosing it as an opener
        // (F11).
        for opener in &view.suspended_openers {
            if let Some(summary) = offers.get_mut(opener) {
                summary.credit = None;
            }
        }

        let mut urgent = self.urgent.clone();
        urgent.retain(|_, urgency| urgency.epoch() == epoch);

        PlanRequest {
            epoch,
            offers,
            urgent,
            lending,
            participation,
            cycle_limits: view.cycle_limits.clone(),
            members: view.members.clone(),
            forward_counts: self.latest.forward_counts.clone(),
            ..PlanRequest::default()
        }
    }
}
