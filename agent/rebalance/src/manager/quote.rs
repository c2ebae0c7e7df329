//! Quotes for circular payments.
//!
//! Prices come from a dry run over a snapshot of the node; no HTLC is sent.

use crate::engine::node::HopResult;
use crate::manager::NodeSnapshot;
use crate::manager::circular::search_options;
use crate::manager::failing_peers::refused_hops;
use crate::manager::parallel::substitutes;
use crate::manager::survey::Survey;
use crate::search::estimator::PredictionCache;
use crate::search::quoter::Quoter;
use crate::search::report::{Attempt, Shortfall};
use crate::{Request, RoutingHistory};
use debal_liquidity::{Method, Need, Origin, Quote, Reason, Source, part, rate_ppm};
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
        let worth_ppm = need.value_ppm().max(self.policy.max_price_ppm(need, need.value_ppm()));

        // A full channel loses the forwards that would arrive through it, so full channels are
        // tried as sources first.
        let mut full_sources = sources.clone();
        full_sources.retain(|id, _| {
            self.node.channel(*id).is_some_and(|own| self.fullness(&self.state_of(own)).is_some())
        });
        if !full_sources.is_empty() && full_sources.len() < sources.len() {
            let quotes = self.search_quotes(need, full_sources, quoter).await?;
            if self.any_is_worthwhile(need, &quotes) {
                return Ok(quotes);
            }
        }

        // The search compares only routing fees, so it can miss a source that is cheaper once the
        // value of its balance is counted.
        let quotes = self.search_quotes(need, sources.clone(), quoter).await?;
        let is_worthwhile = self.any_is_worthwhile(need, &quotes);

        // Search again with only the balance that is cheap enough to save `SAVING_PPM` of the
        // need's value or, if no quote was worthwhile, to make one worthwhile.
        let tolerated_loss_ppm = |quote: &Quote| {
            let loss_ppm = rate_ppm(quote.loss_msat(), quote.amount_sat);
            match is_worthwhile {
                true => loss_ppm.saturating_sub(part(worth_ppm, SAVING_PPM)),
                false => self.highest_loss_ppm(need, quote),
            }
        };
        let Some(source_limit_ppm @ 1..) = quotes.iter().flatten().map(tolerated_loss_ppm).max()
        else {
            return Ok(quotes);
        };
        let cheap_sources = self.cheaper_than(&sources, source_limit_ppm);
        if cheap_sources.is_empty() || cheap_sources == sources {
            return Ok(quotes);
        }

        let cheap_quotes = self.search_quotes(need, cheap_sources, quoter).await?;
        let is_better = self.any_is_worthwhile(need, &cheap_quotes)
            && (!is_worthwhile
                || surplus_msat(&cheap_quotes, worth_ppm) > surplus_msat(&quotes, worth_ppm));
        Ok(if is_better { cheap_quotes } else { quotes })
    }

    /// The most that a source may lose for a need to be worth the routing fee of `quote`.
    fn highest_loss_ppm(&self, need: &Need, quote: &Quote) -> u64 {
        match need.origin {
            Origin::Demand => {
                need.value_ppm().saturating_sub(self.policy.required_ppm(quote.cost_ppm()))
            }
            Origin::Target => u64::MAX,
        }
    }

    /// Whether any quote is worth its routing fee and its source's loss.
    fn any_is_worthwhile(&self, need: &Need, quotes: &[Result<Quote, Reason>]) -> bool {
        quotes.iter().flatten().any(|quote| {
            rate_ppm(quote.loss_msat(), quote.amount_sat) <= self.highest_loss_ppm(need, quote)
        })
    }

    /// Runs one route search. `sources` has the most that each source channel may send, in sat.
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
        options.explains_only_failure = true;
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
        Ok(parts(&plan.attempts).iter().map(|part| self.quote(need, part)).collect())
    }

    fn quote(&self, need: &Need, part: &Part) -> Result<Quote, Reason> {
        let channel = self.state_of(self.node.channel(part.from).ok_or(Reason::PeerOffline)?);
        let source =
            Source::new(part.from, &channel.alias, self.loss_msat(need, &channel, part.sat)?);
        // The cheapest route may fail, so allow more expensive ones, within a bound near the quote.
        let max_ppm = rate_ppm(part.fee_msat, part.sat).saturating_mul(3).saturating_add(100);
        let max_msat = part.sat.saturating_mul(max_ppm) / 1_000;
        Ok(Quote::new(Method::Circular, part.sat, part.fee_msat, max_msat).with_source(source))
    }

    /// The reason to report for a search that could move nothing.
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
