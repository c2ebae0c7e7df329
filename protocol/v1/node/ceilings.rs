//! The most that one plan may move over each of our channel ends without a refusal of ours (P9).
//!
//! A leader knows none of our caps: what we tell the network stays within them, or cycles that are
//! good for all are planned only to be refused. It must never widen an offer, and no consent may
//! rest on it: a plan is checked against the caps themselves.

use super::Node;
use crate::amount::Msat;
use crate::config::Caps;
use crate::ids::ChannelId;
use crate::limits::{CYCLE_HOPS_MAX, PLAN_FEES_MSAT};
use crate::market::QuotedEnd;
use crate::message::Outcome;
use crate::summary::{ChannelSummary, ChannelView, Offer, Want};
use crate::time::Now;
use crate::transfer::{Kind, Stage};
use debal_crypto::NodeId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// What holds an end back for now, beside what it offers by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Withheld {
    /// Liquidity has just come the other way.
    CoolDown,
    /// As much as may be at stake with its peer is.
    Exposure,
}

/// One channel end.
#[derive(Clone, Copy, Debug, Default)]
struct Ceiling {
    send_msat: Msat,
    receive_msat: Msat,
    withheld: Option<Withheld>,
}

/// All our channel ends at one moment.
#[derive(Debug, Default)]
pub(super) struct Ceilings {
    ends: BTreeMap<ChannelId, Ceiling>,
    /// Less than this is nothing.
    least_msat: Msat,
    /// The budget for fees is all but spent: we take part as long as it costs next to nothing.
    thrifty: bool,
}

impl Ceilings {
    /// What the network is told of an end.
    pub(super) fn over(&self, told: ChannelSummary) -> ChannelSummary {
        let [send_msat, receive_msat] =
            self.within(told.channel, [told.send_msat, told.receive_msat]);
        let urgency = self.bid(told.urgency);
        ChannelSummary { send_msat, receive_msat, urgency, ..told }
    }

    /// What a neighbour is told of an end.
    pub(super) fn over_quoted(&self, told: QuotedEnd) -> QuotedEnd {
        let [send_msat, receive_msat] =
            self.within(told.channel, [told.send_msat, told.receive_msat]);
        let urgency = self.bid(told.urgency);
        QuotedEnd { send_msat, receive_msat, urgency, ..told }
    }

    /// Urgency is what fees are split by: the least of it pays next to nothing.
    fn bid(&self, urgency: u8) -> u8 {
        if self.thrifty { urgency.min(1) } else { urgency }
    }

    fn within(&self, channel: ChannelId, [send, receive]: [Msat; 2]) -> [Msat; 2] {
        let ceiling = self.ends.get(&channel).copied().unwrap_or_default();
        let enough = |amount: Msat| if amount < self.least_msat { Msat::ZERO } else { amount };
        [enough(send.min(ceiling.send_msat)), enough(receive.min(ceiling.receive_msat))]
    }

    /// Why an end is told to move less than it would.
    pub(super) fn withheld(&self, channel: ChannelId) -> Option<Withheld> {
        self.ends.get(&channel).and_then(|ceiling| ceiling.withheld)
    }
}

/// Ways that would take straight back what a cycle moved a short while ago.
#[derive(Debug, Default)]
struct Cooling {
    send: BTreeSet<ChannelId>,
    receive: BTreeSet<ChannelId>,
}

impl Node {
    /// What our caps leave of each offer now.
    pub(super) fn ceilings(&self, now: Now) -> Ceilings {
        let caps = &self.config.caps;
        let least_msat = self.least_hop_msat();
        let thrifty = self.is_budget_spent(now);
        let none = Ceilings { ends: BTreeMap::new(), least_msat, thrifty };
        if self.admission.space_low || caps.cycles_per_plan == 0 {
            return none;
        }
        let ends = self.channels().filter(ChannelView::usable);
        let mut ends: Vec<(ChannelView, Offer)> =
            ends.map(|channel| (channel, self.offer(&channel, now))).collect();
        let cooling = self.cooling(&ends, now);
        let mut at_stake: BTreeMap<NodeId, Msat> = BTreeMap::new();
        for (peer, amount) in self.cycle_legs() {
            let sum = at_stake.entry(peer).or_default();
            *sum = sum.plus_capped(amount);
        }
        // Channels with one peer share what may be at stake with it: the most urgent come first.
        ends.sort_by_key(|(channel, offer)| (Reverse(offer.urgency), channel.channel));
        let most = self.exposure_max_msat();
        // Leaders plan no cycle above the usual cap. Who takes less must say so.
        let usual = caps.cycle_max_msat >= Caps::default().cycle_max_msat;
        let one_msat = if usual { Msat::MAX } else { caps.cycle_max_msat };
        let mut ceilings = none;
        for (channel, offer) in ends {
            let id = channel.channel;
            let taken = at_stake.entry(channel.peer).or_default();
            let left = most.minus_or_zero(*taken).min(one_msat);
            let way = |cools: bool| if cools { Msat::ZERO } else { left };
            let (cools_out, cools_in) = (cooling.send.contains(&id), cooling.receive.contains(&id));
            let (send_msat, receive_msat) = (way(cools_out), way(cools_in));
            let wanted_cools = match offer.want {
                Want::Send => cools_out,
                Want::Receive => cools_in,
                Want::Nothing => false,
            };
            let withheld = match (wanted_cools, left < least_msat) {
                (true, _) => Some(Withheld::CoolDown),
                (false, true) => Some(Withheld::Exposure),
                (false, false) => None,
            };
            ceilings.ends.insert(id, Ceiling { send_msat, receive_msat, withheld });
            // A plan moves a channel one way only.
            let used = offer.send_msat.min(send_msat).max(offer.receive_msat.min(receive_msat));
            *taken = taken.plus_capped(used);
        }
        ceilings
    }

    /// The smallest hop of a cycle that we take part in.
    fn least_hop_msat(&self) -> Msat {
        let least = self.config.caps.cycle_min_msat;
        self.over_lightning().map_or(least, |(_, caps)| least.max(caps.leg_min_msat))
    }

    /// The most that cycles may lock with one peer, whatever their length and our place in them.
    fn exposure_max_msat(&self) -> Msat {
        let most = self.config.caps.exposure_msat;
        let Some((timelocks, caps)) = self.over_lightning() else { return most };
        let hops = u8::try_from(CYCLE_HOPS_MAX).unwrap_or(u8::MAX);
        let longest = u64::from(timelocks.blocks(hops, 0));
        let sat = caps.sat_blocks.checked_div(longest).unwrap_or(0);
        most.min(caps.exposure_msat).min(Msat(sat.saturating_mul(1_000)))
    }

    /// Whether one more plan may cost more than the budgets for fees have left.
    fn is_budget_spent(&self, now: Now) -> bool {
        let caps = &self.config.caps;
        let short = |window_ms: u64, budget: Msat| {
            let spent = self.durable.fees_since(now.wall_ms.saturating_sub(window_ms));
            spent.plus_capped(PLAN_FEES_MSAT) > budget
        };
        short(3_600_000, caps.fees_hour_msat) || short(86_400_000, caps.fees_day_msat)
    }

    /// Every open leg of a cycle, with its peer.
    pub(super) fn cycle_legs(&self) -> impl Iterator<Item = (NodeId, Msat)> + '_ {
        self.durable
            .open_transfers()
            .filter(|(_, transfer)| matches!(transfer.kind, Kind::Cycle { .. }))
            .flat_map(|(_, transfer)| [transfer.incoming, transfer.outgoing])
            .flatten()
            .filter(|leg| !leg.ended())
            .filter_map(|leg| Some((self.channel(leg.channel)?.peer, leg.amount_msat)))
    }

    /// Cycles that count for the cool-down: by which channel liquidity came, and by which it went.
    pub(super) fn recent_cycles(
        &self,
        now: Now,
    ) -> impl Iterator<Item = (ChannelId, ChannelId)> + '_ {
        let pause_ms = self.config.caps.pair_cooldown_ms;
        let since_ms = now.wall_ms.saturating_sub(pause_ms);
        let cycles = self.durable.transfers.values().filter(move |transfer| {
            let recent = match transfer.stage {
                Stage::Done { outcome, at_ms } => outcome == Outcome::Committed && at_ms > since_ms,
                Stage::Reserved { .. } | Stage::Live => true,
            };
            pause_ms > 0 && recent && matches!(transfer.kind, Kind::Cycle { .. })
        });
        cycles.filter_map(|transfer| Some((transfer.incoming?.channel, transfer.outgoing?.channel)))
    }

    /// Ways that no cycle can use now, because every way on from there cools down. A summary cannot
    /// speak of pairs: the others are left to the leader, who has seen the plans of late.
    fn cooling(&self, ends: &[(ChannelView, Offer)], now: Now) -> Cooling {
        let pairs: BTreeSet<(ChannelId, ChannelId)> = self.recent_cycles(now).collect();
        let able = |way: fn(&Offer) -> Msat| {
            let able = ends.iter().filter(move |(_, offer)| way(offer) > Msat::ZERO);
            able.map(|(channel, _)| channel.channel).collect::<Vec<ChannelId>>()
        };
        let (sends, receives) = (able(|offer| offer.send_msat), able(|offer| offer.receive_msat));
        // What came by one channel and went by another would go back the other way round.
        let back = |pays: ChannelId, gets: ChannelId| pairs.contains(&(pays, gets));
        let blocked = |pays: &&ChannelId| {
            let mut others = receives.iter().filter(|gets| *gets != *pays).peekable();
            others.peek().is_some() && others.all(|gets| back(**pays, *gets))
        };
        let shut = |gets: &&ChannelId| {
            let mut others = sends.iter().filter(|pays| *pays != *gets).peekable();
            others.peek().is_some() && others.all(|pays| back(*pays, **gets))
        };
        if pairs.is_empty() {
            return Cooling::default();
        }
        Cooling {
            send: sends.iter().filter(blocked).copied().collect(),
            receive: receives.iter().filter(shut).copied().collect(),
        }
    }
}
