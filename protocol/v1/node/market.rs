//! Price rounds with the neighbours before an epoch: exchange, timing, and what was heard.
//!
//! Volatile from end to end: a quote promises nothing (M6), and after a restart the next rounds
//! begin anew. A peer must never be able to make this node keep more than one quote per neighbour,
//! or offer more than its exact offer.

use super::Node;
use crate::bounded::Bounded;
use crate::event::Event;
use crate::ids::{ChannelId, Epoch};
use crate::input::Timer;
use crate::limits::{QUOTE_CHANNELS_MAX, QUOTE_ROUNDS_MAX};
use crate::market::{
    Agreed, PlanMode, Potential, PriceRule, Quote, QuotedChannel, QuotedEnd, RoundState,
};
use crate::message::Message;
use crate::plan::PlanProof;
use crate::reject::Reject;
use crate::status::Prices;
use crate::summary::{ChannelSummary, ChannelView, Offer};
use crate::time::Now;
use debal_crypto::NodeId;
use std::collections::BTreeMap;

/// Volatile state of the rounds.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    /// The arithmetic. Without it no rounds run.
    rule: Option<PriceRule>,
    /// The epoch the newest rounds are for, once one has run.
    epoch: Option<Epoch>,
    /// The round that comes next.
    next: u8,
    /// What we said last.
    said: Potential,
    /// Our ends as we quoted them last.
    quoted: BTreeMap<ChannelId, QuotedEnd>,
    /// The newest quote of each neighbour.
    pub(super) heard: BTreeMap<NodeId, Quote>,
    /// Our price in the newest plan taken.
    plan_ppm: Option<i64>,
    /// What the rounds for the present epoch came to.
    outcome: Option<Outcome>,
}

/// What rounds came to.
#[derive(Debug)]
struct Outcome {
    epoch: Epoch,
    said: Potential,
    rounds: u8,
    neighbours: usize,
    agreed: BTreeMap<ChannelId, Agreed>,
}

impl Node {
    /// Sets only the rule of price rounds; [`Node::planning`] sets a whole planner.
    #[must_use]
    pub const fn pricing(mut self, rule: PriceRule) -> Self {
        self.offers.rounds.rule = Some(rule);
        self
    }

    /// The rule, if this node runs price rounds.
    fn price_rule(&self) -> Option<PriceRule> {
        self.offers.rounds.rule.filter(|_| self.config.market.runs())
    }

    /// Whether this node leaves the ratios out of its summaries.
    pub(super) fn hides_ratios(&self) -> bool {
        self.price_rule().is_some()
    }

    /// Runs the round that is due, if it has not run yet, and sets the timer for the next one.
    pub(super) fn wake_rounds(&mut self, now: Now) {
        let Some(rule) = self.price_rule() else { return };
        let (timetable, rounds) = (self.config.timetable, self.config.market.rounds());
        let target = self.epoch(now).plus(1);
        let at = |round: u8| timetable.quotes_ms(target, round, rounds);
        // The latest round only: missed ones are not made up for (M1).
        let due = (0..rounds).rev().find(|round| at(*round) <= now.wall_ms);
        if let Some(round) = due {
            if self.offers.rounds.epoch != Some(target) {
                self.begin_rounds(rule, target);
            }
            if round >= self.offers.rounds.next {
                self.run_round(rule, target, round, now);
            }
        }
        let next = due.map_or(0, |round| round.saturating_add(1));
        let next_ms =
            if next < rounds { at(next) } else { timetable.quotes_ms(target.plus(1), 0, rounds) };
        // Always in the future, or the timer would fire in a loop.
        self.set_timer_at_wall(Timer::Quotes, next_ms.max(now.wall_ms.saturating_add(1)), now);
    }

    /// A new epoch's rounds: what the last ones came to is kept until that epoch is over.
    fn begin_rounds(&mut self, rule: PriceRule, target: Epoch) {
        self.settle_rounds(target.minus(1));
        let start = match self.config.market.mode {
            PlanMode::Hybrid => self.offers.rounds.plan_ppm.map(rule.start),
            PlanMode::Market | PlanMode::Leader => None,
        };
        self.offers.rounds.epoch = Some(target);
        self.offers.rounds.next = 0;
        self.offers.rounds.said = start.unwrap_or_default();
        self.offers.rounds.quoted.clear();
        // A neighbour whose clock is ahead may have quoted already.
        self.offers.rounds.heard.retain(|_, quote| quote.epoch == target);
    }

    /// One round: a step, unless nobody's ends are known yet, then a quote to every neighbour (M2).
    fn run_round(&mut self, rule: PriceRule, target: Epoch, round: u8, now: Now) {
        if !self.durable.rebalancing {
            return;
        }
        let ends = self.quotable(now);
        self.offers.rounds.quoted =
            ends.values().flatten().map(|end| (end.channel, *end)).collect();
        let state = self.round_state(target);
        if !state.channels.is_empty() {
            self.offers.rounds.said = (rule.step)(&state);
        }
        self.offers.rounds.next = round.saturating_add(1);
        let potential = self.offers.rounds.said;
        for (peer, ends) in ends {
            let ends = Bounded::first_of(ends);
            let quote = Quote { epoch: target, round, potential, ends };
            self.send_at_once(peer, Message::Quote(quote), now);
        }
    }

    /// Our ends of the channels to neighbours that are up; the most urgent ones where a neighbour
    /// shares too many with us.
    fn quotable(&self, now: Now) -> BTreeMap<NodeId, Vec<QuotedEnd>> {
        let mut ends: BTreeMap<NodeId, Vec<QuotedEnd>> = BTreeMap::new();
        let ceilings = self.ceilings(now);
        for channel in self.channels().filter(ChannelView::usable) {
            let end = ceilings.over_quoted(self.quoted_end(&channel, now));
            ends.entry(channel.peer).or_default().push(end);
        }
        for shared in ends.values_mut().filter(|shared| shared.len() > QUOTE_CHANNELS_MAX) {
            shared.sort_by_key(|end| (u8::MAX.abs_diff(end.urgency), end.channel));
            shared.truncate(QUOTE_CHANNELS_MAX);
            shared.sort_by_key(|end| end.channel);
        }
        ends
    }

    fn quoted_end(&self, channel: &ChannelView, now: Now) -> QuotedEnd {
        let id = channel.channel;
        let Offer { want, send_msat, receive_msat, urgency } = self.offer(channel, now);
        let price_ppm = self.liquidity_of(id).price_ppm;
        QuotedEnd { channel: id, want, send_msat, receive_msat, urgency, price_ppm }
    }

    /// What we know in the rounds for `target`: every channel that both ends have quoted (M4).
    fn round_state(&self, target: Epoch) -> RoundState {
        let mut state = RoundState { said: self.offers.rounds.said, ..RoundState::default() };
        for quote in self.offers.rounds.heard.values().filter(|quote| quote.epoch == target) {
            let neighbour = state.heard.len();
            state.heard.push(quote.potential);
            let known = quote.ends.iter().filter_map(|other| {
                let own = *self.offers.rounds.quoted.get(&other.channel)?;
                Some(QuotedChannel { neighbour, own, other: *other })
            });
            state.channels.extend(known);
        }
        state.channels.sort_by_key(|known| known.own.channel);
        state
    }

    /// M3: what is not a neighbour's word on channels we share is refused by name.
    pub(super) fn on_quote(&mut self, from: NodeId, quote: Quote, now: Now) -> Result<(), Reject> {
        if self.price_rule().is_none() {
            // Modes may differ from member to member: nobody is wrong to quote to us.
            return Ok(());
        }
        let here = self.epoch(now);
        if quote.epoch != here.plus(1) {
            return Err(Reject::Epoch { found: quote.epoch.0, now: here.0 });
        }
        if quote.round >= QUOTE_ROUNDS_MAX {
            return Err(Reject::malformed("quote", "the round number exceeds the limit"));
        }
        let ends = quote.ends.iter();
        if ends.zip(quote.ends.iter().skip(1)).any(|(a, b)| a.channel >= b.channel) {
            return Err(Reject::malformed("quote", "channels must be in ascending order"));
        }
        if !self.is_neighbour(&from) {
            return Err(Reject::unfitting("quote", "no channel with the sender"));
        }
        for end in &quote.ends {
            let Some(shared) = self.channel(end.channel).filter(|view| view.peer == from) else {
                return Err(Reject::unfitting(
                    "quote",
                    "the sender is not the peer of that channel",
                ));
            };
            if end.send_msat.max(end.receive_msat) > shared.capacity_msat {
                return Err(Reject::malformed("quote", "the amount exceeds the channel capacity"));
            }
        }
        if let Some(known) =
            self.offers.rounds.heard.get(&from).filter(|known| known.epoch == quote.epoch)
        {
            if known.round == quote.round {
                return Err(Reject::Duplicate);
            }
            if known.round > quote.round {
                let (found, newest) = (u64::from(quote.round), u64::from(known.round));
                return Err(Reject::Stale { found, newest });
            }
        }
        // One per neighbour, and there are no more neighbours than channels.
        self.offers.rounds.heard.insert(from, quote);
        Ok(())
    }

    /// The prices of a plan we took: where the next rounds start in hybrid mode.
    pub(super) fn note_plan_prices(&mut self, proof: &PlanProof) {
        let me = self.config.node;
        let ours = proof.prices.iter().find(|price| price.node == me);
        self.offers.rounds.plan_ppm =
            ours.map(|price| price.potential_ppm).or(self.offers.rounds.plan_ppm);
    }

    /// Works out, once, what the rounds for this epoch came to.
    pub(super) fn settle_rounds(&mut self, epoch: Epoch) {
        let Some(rule) = self.price_rule() else { return };
        if self.offers.rounds.epoch != Some(epoch)
            || self.offers.rounds.outcome.as_ref().is_some_and(|outcome| outcome.epoch == epoch)
        {
            return;
        }
        let state = self.round_state(epoch);
        let offers = (rule.offers)(&state);
        let channels = state.channels.iter().map(|known| known.own.channel);
        let (said, rounds, neighbours) =
            (self.offers.rounds.said, self.offers.rounds.next, state.heard.len());
        let agreed = channels.zip(offers).collect();
        self.offers.rounds.outcome = Some(Outcome { epoch, said, rounds, neighbours, agreed });
        let price_ppm = (rule.ppm)(said);
        let neighbours = u32::try_from(neighbours).unwrap_or(u32::MAX);
        self.outbox.emit(Event::PricesSettled { epoch, rounds, neighbours, price_ppm });
    }

    /// What the rounds for this epoch came to at one channel end. `None`: they never knew both of
    /// its ends.
    fn agreed(&self, channel: ChannelId, epoch: Epoch) -> Option<&Agreed> {
        let outcome =
            self.offers.rounds.outcome.as_ref().filter(|outcome| outcome.epoch == epoch)?;
        outcome.agreed.get(&channel)
    }

    /// A channel end as the network sees it in this epoch: what price rounds came to (M5), else its
    /// offer in buckets.
    pub(super) fn shown(&self, channel: &ChannelView, offer: &Offer, now: Now) -> ChannelSummary {
        let id = channel.channel;
        let mut shown = offer.summarise(*channel, &self.liquidity_of(id));
        if self.hides_ratios() {
            shown = shown.without_ratio();
        }
        match self.agreed(id, self.epoch(now)) {
            Some(agreed) => shown.agreed(agreed, offer),
            None => shown,
        }
    }

    /// The rounds at a glance.
    pub(super) fn prices(&self) -> Option<Prices> {
        let rule = self.price_rule()?;
        let outcome = self.offers.rounds.outcome.as_ref();
        Some(Prices {
            epoch: outcome.map(|outcome| outcome.epoch),
            rounds: outcome.map_or(0, |outcome| outcome.rounds),
            neighbours: outcome.map_or(0, |outcome| outcome.neighbours),
            price_ppm: outcome.map(|outcome| (rule.ppm)(outcome.said)),
        })
    }

    /// Whether price rounds decided what this channel end offers now.
    pub(super) fn is_priced(&self, channel: ChannelId, now: Now) -> bool {
        self.agreed(channel, self.epoch(now)).is_some()
    }
}
