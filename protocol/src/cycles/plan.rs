//! A leader's plan: its cycles, each with a route and the parties' shares of the cost.

use crate::cycles::limits::{
    BUSY_CYCLES, CLTV_DELTA, FINAL_CLTV_DELTA, HOP_MSAT, HOPS, KEPT_TURNS, PLAN_CYCLES, ROUNDS,
};
use crate::cycles::report::Outcome;
use debal_crypto::{Digest, Domain};
use debal_types::codec;
use debal_types::{Bounded, ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// One HTLC of a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The channel. A forwarding node may use a parallel one.
    pub channel: ChannelId,
    /// The amount, with the fees of all later hops.
    pub amount_msat: u64,
    /// Blocks from the start of the payment until this HTLC expires.
    pub cltv_delta: u32,
}

impl Hop {
    /// A hop.
    #[must_use]
    pub const fn new(channel: ChannelId, amount_msat: u64, cltv_delta: u32) -> Self {
        Self { channel, amount_msat, cltv_delta }
    }
}

/// A member on a cycle. Its net cost is its share less its price.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    /// The member's Lightning node.
    pub node: NodeKey,
    /// The hop that the member sends. It receives the one before; the opener sends hop 0 and
    /// receives the last.
    pub hop: u8,
    /// The price that the member is paid for its outgoing liquidity.
    pub price_msat: u64,
    /// The member's share of the cost: the non-members' fees and all parties' prices.
    pub share_msat: u64,
}

impl Party {
    /// A party.
    #[must_use]
    pub const fn new(node: NodeKey, hop: u8, price_msat: u64, share_msat: u64) -> Self {
        Self { node, hop, price_msat, share_msat }
    }
}

/// The estimator of a cycle's probability of success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scorer {
    /// The observed bounds on each channel's balance. Between them it uses a prior that is either
    /// fixed or derived from the channel's fees.
    Bounds,
    /// The GNN.
    Model,
}

/// A circular payment and the sharing of its cost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cycle {
    /// The route, from the opener back to the opener.
    pub hops: Bounded<Hop, HOPS>,
    /// The members that take part, in the order of the route: the opener first.
    pub parties: Bounded<Party, HOPS>,
    /// The leader's estimate that the cycle succeeds. No member relies on it.
    pub probability_ppm: u32,
    /// The source of that estimate.
    pub scorer: Scorer,
}

/// A defect that makes a cycle invalid for every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CycleError {
    /// Too few or too many hops, or a channel twice.
    #[error("the route must have 2 to {HOPS} distinct channels")]
    Route,
    /// An amount is zero, too large, or larger than the one before it.
    #[error("the amounts must not increase along the route")]
    Amounts,
    /// An expiry is too early, too late, or later than the one before it.
    #[error(
        "the CLTV deltas must decrease from at most {CLTV_DELTA} to at least {FINAL_CLTV_DELTA}"
    )]
    Expiries,
    /// The opener is not first, or a member or a hop is named twice.
    #[error("the parties must be distinct and in the order of the route")]
    Parties,
    /// A member would be owed money by the opener.
    #[error("a rebate is negative")]
    NegativeRebate,
    /// The shares are not the cost.
    #[error("the shares do not add up to the cost")]
    Shares,
}

impl Cycle {
    /// The probability that a non-member is online. A cycle's probability includes this factor once
    /// for each non-member on its route.
    pub const ONLINE_PPM: u32 = 980_000;

    /// A cycle that passes [`Self::check`].
    ///
    /// # Errors
    /// The errors of [`Self::check`].
    pub fn new(
        hops: Vec<Hop>,
        parties: Vec<Party>,
        probability_ppm: u32,
        scorer: Scorer,
    ) -> Result<Self, CycleError> {
        let hops = hops.try_into().map_err(|_| CycleError::Route)?;
        let parties = parties.try_into().map_err(|_| CycleError::Parties)?;
        let cycle = Self { hops, parties, probability_ppm, scorer };
        cycle.check().map(|()| cycle)
    }

    /// Checks the rules that need neither a graph nor an offer (F2).
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn check(&self) -> Result<(), CycleError> {
        let require = |holds: bool, error| if holds { Ok(()) } else { Err(error) };
        let channels: BTreeSet<ChannelId> = self.hops.iter().map(|hop| hop.channel).collect();
        require(channels.len() == self.hops.len() && channels.len() >= 2, CycleError::Route)?;

        let has_valid_amount = |hop: &Hop| (1..=HOP_MSAT).contains(&hop.amount_msat);
        let amounts_fall = self.hops.is_sorted_by(|a, b| a.amount_msat >= b.amount_msat);
        require(amounts_fall && self.hops.iter().all(has_valid_amount), CycleError::Amounts)?;

        let has_valid_delta = |hop: &Hop| (FINAL_CLTV_DELTA..=CLTV_DELTA).contains(&hop.cltv_delta);
        let deltas_fall = self.hops.is_sorted_by(|a, b| a.cltv_delta >= b.cltv_delta);
        require(deltas_fall && self.hops.iter().all(has_valid_delta), CycleError::Expiries)?;

        let nodes: BTreeSet<NodeKey> = self.parties.iter().map(|party| party.node).collect();
        let is_in_order = self.parties.first().is_some_and(|opener| opener.hop == 0)
            && self.parties.is_sorted_by(|a, b| a.hop < b.hop)
            && self.parties.iter().all(|party| usize::from(party.hop) < self.hops.len());
        require(is_in_order && nodes.len() == self.parties.len(), CycleError::Parties)?;

        let has_valid_terms = |party: &Party| party.price_msat.max(party.share_msat) <= HOP_MSAT;
        require(self.parties.iter().all(has_valid_terms), CycleError::Shares)?;
        let covers_price = |party: &Party| {
            self.fee_received_msat(party).saturating_add(party.share_msat) >= party.price_msat
        };
        require(self.forwarders().all(covers_price), CycleError::NegativeRebate)?;

        let sum = |of: fn(&Party) -> u64| self.parties.iter().map(of).fold(0, u64::saturating_add);
        let cost_msat = self.external_fee_msat().saturating_add(sum(|party| party.price_msat));
        require(sum(|party| party.share_msat) == cost_msat, CycleError::Shares)
    }

    /// The member that sends the payment.
    pub fn opener(&self) -> Option<&Party> {
        self.parties.first()
    }

    /// The parties other than the opener.
    pub fn forwarders(&self) -> impl Iterator<Item = &Party> {
        self.parties.iter().skip(1)
    }

    /// The party that is `node`, if it takes part.
    pub fn party(&self, node: NodeKey) -> Option<&Party> {
        self.parties.iter().find(|party| party.node == node)
    }

    /// The hop that a party receives, and the one that it sends.
    pub fn hops_of(&self, party: &Party) -> Option<(&Hop, &Hop)> {
        let outgoing = usize::from(party.hop);
        let incoming = outgoing.checked_sub(1).or(self.hops.len().checked_sub(1))?;
        self.hops.get(incoming).zip(self.hops.get(outgoing))
    }

    /// The amount that returns to the opener.
    pub fn amount_msat(&self) -> u64 {
        self.hops.last().map_or(0, |hop| hop.amount_msat)
    }

    /// All routing fees, which the opener pays.
    pub fn fee_msat(&self) -> u64 {
        self.hops.first().map_or(0, |hop| hop.amount_msat).saturating_sub(self.amount_msat())
    }

    /// The routing fees that leave the group.
    pub fn external_fee_msat(&self) -> u64 {
        let received = self.forwarders().map(|party| self.fee_received_msat(party));
        received.fold(self.fee_msat(), u64::saturating_sub)
    }

    /// The routing fee that a party's node earns; zero for the opener.
    pub fn fee_received_msat(&self, party: &Party) -> u64 {
        let fee = |(into, out): (&Hop, &Hop)| into.amount_msat.saturating_sub(out.amount_msat);
        self.hops_of(party).map_or(0, fee)
    }

    /// A forwarding member's debt to the opener: fee received, less its price, plus its share.
    pub fn rebate_msat(&self, party: &Party) -> u64 {
        let gross_msat = self.fee_received_msat(party).saturating_add(party.share_msat);
        if party.hop == 0 { 0 } else { gross_msat.saturating_sub(party.price_msat) }
    }

    /// The party whose own hop failed, if that is the outcome.
    pub(crate) fn failed_party(&self, outcome: Outcome) -> Option<&Party> {
        let Outcome::RolledBack { hop, .. } = outcome else { return None };
        self.parties.iter().find(|party| party.hop == hop)
    }

    /// Whether the cycle costs no party anything.
    pub fn is_free(&self) -> bool {
        self.parties.iter().all(|party| party.share_msat == 0)
    }

    /// Each party, with the channel on which it receives.
    pub fn targets(&self) -> impl Iterator<Item = (NodeKey, ChannelId)> {
        self.parties.iter().filter_map(|party| Some((party.node, self.hops_of(party)?.0.channel)))
    }

    /// Whether a non-member forwards the cycle.
    pub fn passes_non_members(&self) -> bool {
        self.parties.len() < self.hops.len()
    }
}

/// The cycles of one round of an epoch. They do not depend on each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The epoch.
    pub epoch: u64,
    /// The round: 0 for the first plan of the epoch. It is below [`ROUNDS`], except in the extra
    /// rounds that follow when lenders update their loans in mid-epoch.
    pub round: u8,
    /// The cycles.
    pub cycles: Bounded<Cycle, PLAN_CYCLES>,
}

impl Plan {
    /// A plan of the first [`PLAN_CYCLES`] cycles.
    #[must_use]
    pub fn new(epoch: u64, round: u8, cycles: impl IntoIterator<Item = Cycle>) -> Self {
        Self { epoch, round, cycles: Bounded::first_of(cycles) }
    }

    /// Whether the group has more to do, so that members wait another epoch before they rebalance
    /// alone (F8). They would otherwise all try the same channels at once, unaware of each other.
    /// `kept_turns` counts the epochs in a row for which they have waited.
    pub(crate) fn keeps_turn(&self, kept_turns: u32) -> bool {
        self.round == ROUNDS - 1 && self.cycles.len() >= BUSY_CYCLES && kept_turns < KEPT_TURNS
    }

    /// Each cycle with its id.
    pub fn identified(&self) -> impl Iterator<Item = (CycleId, &Cycle)> {
        self.cycles.iter().map(|cycle| (CycleId::of(self.epoch, self.round, cycle), cycle))
    }
}

/// The digest of a cycle, its epoch and its round. A consent signs this id, and so every term of
/// the cycle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CycleId(Digest);

impl CycleId {
    fn of(epoch: u64, round: u8, cycle: &Cycle) -> Self {
        // Encoding fails only for types without a length, which a cycle does not contain.
        let terms = codec::encode(&(epoch, round, cycle)).unwrap_or_default();
        Self(Digest::of(Domain::CycleId, &[b"forwarded", &terms]))
    }
}

impl fmt::Display for CycleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for CycleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.short())
    }
}
