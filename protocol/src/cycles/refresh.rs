//! Refreshes, by which a lender gets a new plan without waiting for the next epoch (L9 to L11).
//!
//! A *refresh* is a message with a lender's current channels, loans and credit. It may ask the
//! lender's *circle*, the members that it trusts, to send theirs too. The leader waits briefly for
//! those, and then plans a *turn*: a further series of rounds. This file defines the message, and
//! decides when a member sends one and when the leader plans.

use crate::cycles::epoch::EpochView;
use crate::cycles::extension::{Capability, Extension};
use crate::cycles::lending::Lending;
use crate::cycles::limits::ROUNDS;
use crate::cycles::participation::Participation;
use crate::cycles::summary::{ChannelSummary, Summary, Tiers};
use debal_types::{Bounded, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of one member's refreshes, and of the leader's turns, in an epoch.
pub(crate) const REFRESHES: u8 = 10;
/// The rounds of an epoch, including those that follow refreshes.
pub(crate) const ALL_ROUNDS: u8 = ROUNDS * (REFRESHES + 1);

/// The usual duration of a round on real nodes. Closer refreshes would gain little.
const ROUND_MS: u64 = 3_000;
/// An epoch of only a few seconds keeps room for this many turns, because its rounds are faster.
const SHORT_EPOCH_TURNS: u64 = 4;
/// The least time between refreshes, however short the epoch is.
const MIN_SPACING_MS: u64 = 1_000;
/// The gossip that a member's refreshes may take in an epoch, after which it sends no more.
const BYTES_PER_EPOCH: usize = 96 << 10;
/// The leader's longest wait for the rest of a circle.
const ANSWER_WAIT_MS: u64 = 10_000;
/// The leader also waits until no refresh has arrived for up to this long, because operators often
/// change their goals together.
const QUIET_MS: u64 = 2_000;
/// How many times in an epoch a member repeats a refresh that no plan has answered, as gossip can
/// be lost.
const REPEATS: u8 = 2;

/// The least time between two refreshes of a member, and between two turns of the leader.
pub fn spacing_ms(epoch_ms: u64) -> u64 {
    let least_ms = (epoch_ms / SHORT_EPOCH_TURNS).clamp(MIN_SPACING_MS, ROUND_MS);
    epoch_ms.checked_div(REFRESHES.into()).unwrap_or(0).max(least_ms)
}

/// The most turns that a leader can have begun `elapsed_ms` into an epoch. The result stays below
/// `REFRESHES`, so that it always leaves room for one more turn.
pub(crate) fn possible_turns(epoch_ms: u64, elapsed_ms: u64) -> u8 {
    let turns = elapsed_ms.div_ceil(spacing_ms(epoch_ms));

    u8::try_from(turns).unwrap_or(u8::MAX).min(REFRESHES - 1)
}

/// A lender's channels, loans and credit in the middle of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refresh {
    pub(crate) summary: Summary,
    pub(crate) lending: Lending,
    pub(crate) participation: Option<Participation>,
    /// The first round of the epoch whose cycles the balances do not show.
    pub(crate) next_round: u8,
    /// Whether the members that the lender trusts should refresh too.
    pub(crate) asks_circle: bool,
}

impl Refresh {
    /// The epoch that the refresh is for.
    pub const fn epoch(&self) -> u64 {
        self.lending.epoch()
    }

    /// Whether the members that the lender trusts should refresh too.
    pub const fn asks_circle(&self) -> bool {
        self.asks_circle
    }

    /// The member's loans.
    pub const fn lending(&self) -> &Lending {
        &self.lending
    }

    /// The member's open requests, and whether it forwards.
    pub const fn participation(&self) -> Option<&Participation> {
        self.participation.as_ref()
    }

    /// The member's channels and credit, with the offers and the budget of its `earlier` summary,
    /// if any.
    pub fn summary(&self, earlier: Option<&Summary>) -> Summary {
        let with_earlier_offers = |channel: &ChannelSummary| {
            let mut known = earlier.iter().flat_map(|earlier| &earlier.channels);
            let known = known.find(|known| known.channel == channel.channel);
            ChannelSummary {
                receive: known.map_or_else(Tiers::default, |known| known.receive.clone()),
                send: known.map_or_else(Tiers::default, |known| known.send.clone()),
                ..channel.clone()
            }
        };

        Summary {
            epoch: self.epoch(),
            channels: Bounded::first_of(self.summary.channels.iter().map(with_earlier_offers)),
            budget_sat: earlier.map_or(0, |earlier| earlier.budget_sat),
            credit: self.summary.credit.clone(),
            observations: Bounded::new(),
            ..self.summary
        }
    }
}

impl Extension for Refresh {
    const CAPABILITY: Capability = Capability::Refresh;
}

/// A member's own reason for a refresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefreshCause {
    /// The member's request, goal or trust is newer than its loans, or an outage has ended.
    News,
    /// Cycles have served only a part of the member's request, or were still in flight when it last
    /// published its loans.
    Unfinished,
}

/// The state of a member that could refresh now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lender {
    /// The members whose requests the lender answers.
    pub trusted: BTreeSet<NodeKey>,
    /// The lender's own reason to refresh; `None` while its published loans still hold.
    pub cause: Option<RefreshCause>,
}

/// A member's refresh, and the time of its arrival.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedRefresh {
    pub(crate) refresh: Refresh,
    pub(crate) arrived_ms: u64,
    /// The member's refreshes in this epoch, including this one.
    count: u8,
}

/// The refreshes of one epoch.
#[derive(Clone, Debug)]
pub(crate) struct Refreshes {
    /// Each member's newest refresh, including our own.
    received: BTreeMap<NodeKey, ReceivedRefresh>,
    /// The members that have asked for ours since the last one.
    asked_by: BTreeSet<NodeKey>,
    /// The arrival of the oldest refresh that no round has used.
    unplanned_ms: Option<u64>,
    /// The time of our last refresh. It is kept when a new epoch begins.
    own_ms: Option<u64>,
    /// The total size of our refreshes in this epoch.
    own_bytes: usize,
    /// Whether our last refresh has asked for a plan that has not arrived yet.
    awaits_plan: bool,
    /// The number of refreshes that we have repeated in this epoch, for lack of a plan.
    repeats: u8,
}

impl Refreshes {
    pub(crate) const fn new() -> Self {
        Self {
            received: BTreeMap::new(),
            asked_by: BTreeSet::new(),
            unplanned_ms: None,
            own_ms: None,
            own_bytes: 0,
            awaits_plan: false,
            repeats: 0,
        }
    }

    pub(crate) fn begin_epoch(&mut self) {
        *self = Self { own_ms: self.own_ms, ..Self::new() };
    }

    /// Forgets the refreshes for a leader that has left. Its stand-in cannot know which cycles have
    /// followed them, and a member that sends no new one may not accept the stand-in's plans.
    pub(crate) fn change_leader(&mut self) {
        *self = Self { own_bytes: self.own_bytes, ..Self::new() };
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.received.is_empty()
    }

    /// Stores a refresh. Returns `false` if the member is beyond its limit.
    pub(crate) fn receive(
        &mut self,
        me: NodeKey,
        from: NodeKey,
        refresh: Refresh,
        now_ms: u64,
    ) -> bool {
        let earlier = self.received.get(&from).map_or(0, |known| known.count);
        if earlier >= REFRESHES {
            return false;
        }

        if from == me {
            self.own_bytes = self.own_bytes.saturating_add(refresh.to_payload().len());
        } else if refresh.asks_circle && refresh.lending.trusts(me) {
            self.asked_by.insert(from);
        }
        self.unplanned_ms.get_or_insert(now_ms);
        let count = earlier.saturating_add(1);
        self.received.insert(from, ReceivedRefresh { refresh, arrived_ms: now_ms, count });
        true
    }

    pub(crate) const fn note_plan(&mut self) {
        self.awaits_plan = false;
    }

    /// If our own refresh is due, notes it and returns whether it asks the circle (L10).
    pub(crate) fn take_due(
        &mut self,
        me: NodeKey,
        view: &EpochView,
        summarized_ms: u64,
        now_ms: u64,
    ) -> Option<bool> {
        let lender = view.lender.as_ref()?;
        let spacing_ms = spacing_ms(view.length_ms);
        let is_spaced = |since_ms: u64| now_ms.saturating_sub(since_ms) >= spacing_ms;
        let count = self.received.get(&me).map_or(0, |own| own.count);
        let is_allowed = self.own_ms.is_none_or(is_spaced)
            && count < REFRESHES
            && self.own_bytes < BYTES_PER_EPOCH;

        // Near the end of an epoch a refresh is useless: the next summary would come before the
        // plan.
        if !is_allowed || view.remaining_ms <= spacing_ms.min(ANSWER_WAIT_MS) {
            return None;
        }

        let has_cause = match lender.cause {
            Some(RefreshCause::News) => true,
            // Wait after the summary, so that the rebates of the last cycles can be paid, which
            // frees credit for new cycles.
            Some(RefreshCause::Unfinished) => is_spaced(summarized_ms),
            None => false,
        };
        let is_repeat = !has_cause && self.awaits_plan && self.repeats < REPEATS;
        if !has_cause && !is_repeat && self.asked_by.is_disjoint(&lender.trusted) {
            return None;
        }

        self.own_ms = Some(now_ms);
        self.asked_by.clear();
        self.repeats = self.repeats.saturating_add(is_repeat.into());
        self.awaits_plan = has_cause || is_repeat;
        Some(self.awaits_plan)
    }

    /// Whether the leader has refreshes to plan with, and should wait for no more (L11).
    pub(crate) fn is_plan_due(
        &self,
        view: &EpochView,
        has_lent: impl Fn(&NodeKey) -> bool,
        now_ms: u64,
    ) -> bool {
        // A plan needs refreshes from at least two members, and one that no round has used.
        let Some(unplanned_ms) = self.unplanned_ms.filter(|_| self.received.len() > 1) else {
            return false;
        };
        let spacing_ms = spacing_ms(view.length_ms);
        if now_ms.saturating_sub(unplanned_ms) >= (spacing_ms / 2).min(ANSWER_WAIT_MS) {
            return true;
        }

        // Before that deadline, the leader waits until refreshes have paused, and until every
        // online member that was asked and is able to has answered.
        let age_ms = |known: &ReceivedRefresh| now_ms.saturating_sub(known.arrived_ms);
        let is_asked = |member: &&NodeKey| {
            self.received.values().any(|known| {
                known.arrived_ms >= unplanned_ms
                    && known.refresh.asks_circle
                    && known.refresh.lending.trusts(**member)
            })
        };
        let may_answer = |member: &&NodeKey| match self.received.get(member) {
            Some(known) => age_ms(known) >= spacing_ms,
            None => has_lent(member),
        };
        let quiet_ms = (spacing_ms / 8).min(QUIET_MS);
        self.received.values().all(|known| age_ms(known) >= quiet_ms)
            && !view.online.iter().filter(may_answer).any(|member| is_asked(&member))
    }

    /// The newest refreshes of the present members, for a round that begins now.
    pub(crate) fn take_for_plan(&mut self, view: &EpochView) -> BTreeMap<NodeKey, ReceivedRefresh> {
        self.unplanned_ms = None;
        let present = self.received.iter().filter(|(member, _)| view.members.contains(member));
        present.map(|(member, known)| (*member, known.clone())).collect()
    }
}
