//! Quotes for circular payments.
//!
//! Prices come from a dry run over a snapshot of the node; no HTLC is sent.

use crate::engine::node::HopResult;
use crate::manager::NodeSnapshot;
use crate::manager::circular::search_options;
use crate::manager::failing_peers::refused_hops;
use crate::manager::parallel::substitutes;
use crate::manager::survey::{Survey, percent};
use crate::search::estimator::PredictionCache;
use crate::search::quoter::Quoter;
use crate::search::report::{Attempt, Shortfall};
use crate::{Request, RoutingHistory};
use debal_liquidity::{ChannelState, Method, Need, Policy, Quote, Reason, Source, part, rate_ppm};
use debal_protocol::cycles::limits::TIERS;
use debal_protocol::cycles::{Tier, Tiers};
use std::collections::BTreeMap;

/// The route search is repeated with cheaper source channels if they would save at least this share
/// of a need's value, in ppm.
const SAVING_PPM: u32 = 200_000;

/// The route search of one pass. Its graph index takes several times the graph's memory and is
/// quick to build, so it is not kept between passes.
#[derive(Debug)]
pub(crate) struct RouteSearch {
    quoter: Option<Quoter>,
    /// The results of earlier payments, moved into the route search on first use.
    history: RoutingHistory,
    /// The per-hop results of the node's payments, as of the start of the pass.
    hop_results: Vec<HopResult>,
    predictions: PredictionCache,
}

impl RouteSearch {
    pub(crate) const fn new(
        history: RoutingHistory,
        hop_results: Vec<HopResult>,
        predictions: PredictionCache,
    ) -> Self {
        Self { quoter: None, history, hop_results, predictions }
    }

    /// The route search that prices payments. It is built on first use, as most passes need none.
    fn quoter(&mut self, snapshot: &NodeSnapshot) -> &mut Quoter {
        self.quoter.get_or_insert_with(|| {
            let node = (snapshot.info.clone(), snapshot.channels.clone(), &snapshot.graph);
            let history = std::mem::take(&mut self.history);
            let predictions = self.predictions.clone();
            let mut quoter = Quoter::new(node, history, predictions, snapshot.now_s);
            quoter.import(&self.hop_results);
            quoter
        })
    }
}

/// The amount and fee that one source channel contributes to a rebalance.
struct Part {
    from: u64,
    sat: u64,
    fee_msat: u64,
}

/// Sums the planned payments by source channel.
fn parts(attempts: &[Attempt]) -> Vec<Part> {
    let mut parts: Vec<Part> = Vec::new();
    for Attempt { source, payment, .. } in attempts {
        match parts.iter_mut().find(|part| part.from == *source) {
            Some(part) => {
                part.sat = part.sat.saturating_add(payment.sat);
                part.fee_msat = part.fee_msat.saturating_add(payment.fee_msat);
            }
            None => {
                parts.push(Part { from: *source, sat: payment.sat, fee_msat: payment.fee_msat })
            }
        }
    }
    parts
}

/// The total profit of the profitable quotes: the amount valued at `worth_ppm`, less the fee and
/// the value that the source channel loses.
fn surplus_msat(quotes: &[Result<Quote, Reason>], worth_ppm: u64) -> u64 {
    let surplus = |quote: &Quote| {
        let worth_msat = quote.amount_sat.saturating_mul(worth_ppm) / 1_000;
        worth_msat.saturating_sub(quote.cost_msat).saturating_sub(quote.loss_msat())
    };
    quotes.iter().flatten().map(surplus).fold(0, u64::saturating_add)
}

impl Survey<'_> {
    /// The amount that a channel can give to a need.
    pub(crate) fn spare_for(&self, need: &Need, source: &ChannelState) -> u64 {
        let spare_sat = self.policy.spare_sat(source);
        if spare_sat == 0 {
            return 0;
        }

        let kept_sat = self.kept_balance(source).against(need);
        spare_sat.min(source.local_sat.saturating_sub(kept_sat))
    }

    /// The channels that have liquidity to spare for a need, and how much each can give.
    fn sources(&self, need: &Need) -> BTreeMap<u64, u64> {
        let target = need.channel;
        let only_full = self.node.channel(target).is_some_and(|own| self.only_takes_surplus(own));
        let others = self.possible_sources(target);
        let others = others.filter(|other| !only_full || self.sheds_surplus(other.id));
        let spare = others.map(|other| (other.id, self.spare_for(need, &self.state_of(other))));
        spare.filter(|(_, sat)| *sat >= self.policy.min_payment_sat()).collect()
    }

    fn cooldown_left_s(&self, source: u64, need: &Need) -> u64 {
        let pair = (source, need.channel);
        self.book.cooldown_left_s(Method::Circular, pair, self.policy.cooldown_s, self.node.now_s)
    }

    /// The sources of a need that neither a cooldown nor a failing peer holds back.
    fn ready_sources(&self, need: &Need) -> Result<BTreeMap<u64, u64>, Reason> {
        let backoffs = &self.book.backoffs;
        let now_s = self.node.now_s;
        if let Some(pause) = backoffs.target_pause(&need.peer, now_s) {
            return Err(pause);
        }

        let pause_of = |source: &u64| {
            backoffs.pair_pause(&self.node.channel(*source)?.peer.to_string(), &need.peer, now_s)
        };
        let mut sources = self.sources(need);
        let source_pause = sources.keys().find_map(pause_of);
        sources.retain(|source, _| pause_of(source).is_none());

        match sources.keys().map(|source| self.cooldown_left_s(*source, need)).min() {
            None => Err(source_pause.unwrap_or_else(|| self.no_source(need.channel))),
            Some(0) => {
                sources.retain(|source, _| self.cooldown_left_s(*source, need) == 0);
                Ok(sources)
            }
            Some(left_s) => Err(self.refusal(need).unwrap_or_else(|| {
                let backoff = backoffs.target_period(&need.peer, now_s);
                match backoff.filter(|backoff| self.has_open_payments || !backoff.failed.is_stuck) {
                    Some(backoff) => backoff.failed.reason(left_s),
                    None => Reason::SourcesInCooldown { left_s },
                }
            })),
        }
    }

    /// The explanation if routes to a need's peer are left out because it has refused them.
    fn refusal(&self, need: &Need) -> Option<Reason> {
        let backoff = self.book.backoffs.target_period(&need.peer, self.node.now_s)?;
        (!backoff.failed.previous_nodes.is_empty()).then(|| backoff.reason(self.node.now_s))
    }

    /// Searches for circular payments that serve a need. Returns one quote per source channel used,
    /// or the reason that there is none.
    pub(crate) async fn circular_quotes(
        &self,
        need: &Need,
        search: &mut RouteSearch,
    ) -> Result<Vec<Result<Quote, Reason>>, String> {
        let sources = match self.ready_sources(need) {
            Ok(sources) => sources,
            Err(reason) => return Ok(vec![Err(reason)]),
        };
        let quoter = search.quoter(self.node);
        let quotes = self.search_quotes(need, sources.clone(), quoter).await?;
        // The search compares only routing fees, so it can miss a source that is cheaper once the
        // value of its balance is counted.
        let limit_ppm = self.policy.max_price_ppm(need, need.value_ppm());
        let worth_ppm = need.value_ppm().max(limit_ppm);
        let losses =
            quotes.iter().flatten().map(|quote| rate_ppm(quote.loss_msat(), quote.amount_sat));
        let cheap_ppm = losses.max().unwrap_or(0).saturating_sub(part(worth_ppm, SAVING_PPM));
        let count = sources.len();
        let mut cheap = sources;
        cheap.retain(|id, sat| self.loss_ppm(*id, need.amount_sat.min(*sat)) < cheap_ppm);
        if cheap.is_empty() || cheap.len() == count {
            return Ok(quotes);
        }
        let others = self.search_quotes(need, cheap, quoter).await?;
        let is_better = surplus_msat(&others, worth_ppm) > surplus_msat(&quotes, worth_ppm);
        Ok(if is_better { others } else { quotes })
    }

    async fn search_quotes(
        &self,
        need: &Need,
        sources: BTreeMap<u64, u64>,
        quoter: &mut Quoter,
    ) -> Result<Vec<Result<Quote, Reason>>, String> {
        let max_ppm = self.policy.max_price_ppm(need, need.value_ppm());
        let request =
            Request::new(sources.keys().copied().collect(), need.channel, need.amount_sat, max_ppm);
        let mut options = search_options(&self.policy);
        options.avoided_hops = self.partner_hops.avoided(need.amount_sat);
        options.send_limits_sat = sources;
        options.stuck_cycles.clone_from(&self.stuck_cycles);
        if let Some(target) = self.node.channel(need.channel) {
            options.substitutes = substitutes(&self.policy, &self.covering(&self.state_of(target)));
            options.avoided_hops.extend(refused_hops(
                &self.book.backoffs,
                target.peer,
                self.node.now_s,
            ));
        }

        let plan = quoter.plan_over(self.node.channels.clone(), &request, &options).await;
        let mut plan = plan.map_err(|error| error.to_string())?;
        if plan.report.moved_sat == 0 {
            return Ok(vec![Err(self.no_route(need, plan.shortfalls.remove(&need.channel)))]);
        }
        Ok(parts(&plan.attempts).iter().map(|part| self.quote(part)).collect())
    }

    /// The value lost by taking `amount_sat` out of a channel, in ppm of that amount.
    fn loss_ppm(&self, id: u64, amount_sat: u64) -> u64 {
        let Some(channel) = self.node.channel(id) else { return u64::MAX };
        let Ok(value) = self.value(&self.state_of(channel)) else { return u64::MAX };
        rate_ppm(value.loss_msat(channel.local_sat, amount_sat), amount_sat)
    }

    /// A channel's spare balance, priced by the value lost if the node's own rebalances spend it.
    pub(crate) fn source_costs(&self, channel: &ChannelState) -> Tiers {
        let Ok(value) = self.value(channel) else { return Tiers::default() };
        let part_sat = self.policy.spare_sat(channel) / TIERS as u64;
        let mut tiers: Vec<Tier> = Vec::new();
        for index in 0..TIERS as u64 {
            let loss_msat = value.loss_msat(channel.local_sat - index * part_sat, part_sat);
            let price_ppm = u32::try_from(rate_ppm(loss_msat, part_sat)).unwrap_or(u32::MAX);
            match tiers.last_mut() {
                Some(last) if last.price_ppm >= price_ppm => last.amount_sat += part_sat,
                _ => tiers.push(Tier::new(part_sat, price_ppm, false)),
            }
        }
        tiers.into_iter().collect()
    }

    fn quote(&self, part: &Part) -> Result<Quote, Reason> {
        let channel = self.state_of(self.node.channel(part.from).ok_or(Reason::PeerOffline)?);
        let value = self.value(&channel)?;
        let source =
            Source::new(part.from, &channel.alias, value.loss_msat(channel.local_sat, part.sat));
        // The cheapest route may fail, so allow more expensive ones, within a bound near the quote.
        let max_ppm = rate_ppm(part.fee_msat, part.sat).saturating_mul(3).saturating_add(100);
        let max_msat = part.sat.saturating_mul(max_ppm) / 1_000;
        Ok(Quote::new(Method::Circular, part.sat, part.fee_msat, max_msat).with_source(source))
    }

    /// The reason to report when no channel can be a source for `target`. It includes the highest
    /// `rebalancing.floor` at which one could.
    fn no_source(&self, target: u64) -> Reason {
        let mut floorless = Policy::clone(&self.policy);
        floorless.floor_ppm = 0;
        let min_sat = self.policy.min_payment_sat();
        let floor = self.policy.floor_ppm / 10_000;
        let others = self.possible_sources(target);
        let states = others.map(|channel| self.state_of(channel));
        let floors = states
            .filter(|state| floorless.spare_sat(state) > min_sat)
            .map(|state| (percent(state.local_sat - min_sat, state.capacity_sat), state.alias));
        let lower_floor = floors.max().filter(|(share, _)| (1..u64::from(floor)).contains(share));
        Reason::NoSource { lower_floor }
    }

    fn no_route(&self, need: &Need, shortfall: Option<Shortfall>) -> Reason {
        if let Some(refusal) = self.refusal(need) {
            return refusal;
        }
        let Some(Shortfall { reason, required_ppm, .. }) = shortfall else {
            return Reason::NoRoute { code: "no_way", text: "no route was found".to_owned() };
        };
        match required_ppm {
            None if reason.code == "no_way"
                && !self.partner_hops.avoided(need.amount_sat).is_empty() =>
            {
                let text =
                    "no route was found that passes no shortage to a trusted member".to_owned();
                Reason::NoRoute { code: "no_way", text }
            }
            Some(ppm) => self.policy.too_expensive(need, Method::Circular, need.value_ppm(), ppm),
            None => Reason::NoRoute { code: reason.code, text: reason.text },
        }
    }
}
