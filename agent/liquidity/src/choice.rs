//! Chooses the rebalancing method for a channel's need, by comparing the methods' price quotes.

use crate::amount::{fee_msat, rate_ppm, scale};
use crate::book::Spending;
use crate::need::{Need, Origin};
use crate::policy::Policy;
use crate::quote::{Method, Proposal, Quote};
use crate::reason::Reason;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Chooses the method whose quotes have the highest expected value less cost, among those that are
/// worth their price, and cuts its quotes to the budget and the payback limit.
///
/// The budget is applied last. If the best method has to wait for it, so does the need: an
/// exhausted budget is no reason to use a worse method.
///
/// # Errors
/// The reason for each rejected quote; empty if there were no quotes.
pub fn choose(
    need: &Need,
    quotes: Vec<Quote>,
    policy: &Policy,
    book: &Spending,
    now_s: u64,
) -> Result<Vec<Proposal>, Vec<Reason>> {
    let mut rejected = Vec::new();
    let mut by_method: BTreeMap<Method, Vec<Proposal>> = BTreeMap::new();
    for quote in quotes {
        match appraise(need, quote, policy, book, now_s) {
            Ok(proposal) => by_method.entry(proposal.quote.method).or_default().push(proposal),
            Err(reason) => rejected.push(reason),
        }
    }

    // Meeting a target is worth the most that the operator would pay for it.
    let target_ppm = need.fee_limit_ppm;
    let score = |proposal: &Proposal| {
        let quote = &proposal.quote;
        let worth_msat = fee_msat(quote.amount_sat, target_ppm).saturating_sub(quote.loss_msat());
        let target_gain_msat = if need.origin == Origin::Target { worth_msat } else { 0 };
        quote.net_msat(proposal.gain_msat.max(target_gain_msat))
    };
    let best = by_method
        .into_iter()
        .max_by_key(|(method, all)| (all.iter().map(score).sum::<i128>(), Reverse(*method)));
    let Some((_, proposals)) = best else { return Err(rejected) };

    let mut affordable = Vec::new();
    let mut unaffordable = Vec::new();
    for proposal in proposals {
        match fit_budget(proposal, policy, book, now_s) {
            Ok(proposal) => affordable.push(proposal),
            Err(reason) => unaffordable.push(reason),
        }
    }
    if affordable.is_empty() { Err(unaffordable) } else { Ok(affordable) }
}

/// Values a quote and lowers its maximum price to what the need justifies.
fn appraise(
    need: &Need,
    mut quote: Quote,
    policy: &Policy,
    book: &Spending,
    now_s: u64,
) -> Result<Proposal, Reason> {
    let method = quote.method;
    let amount_sat = quote.amount_sat;
    let pair = (quote.source_id(), need.channel);
    // Free cycles ignore the cooldown: that a paid cycle was declined is no reason to refuse them.
    if !quote.is_free_cycle() && book.cooldown_left_s(method, pair, policy.cooldown_s, now_s) > 0 {
        return Err(Reason::Cooldown(method));
    }

    let value_msat =
        scale(need.value_msat, amount_sat.min(need.amount_sat), need.amount_sat.max(1));
    let gain_msat = value_msat.saturating_sub(quote.loss_msat());
    let gain_ppm = rate_ppm(gain_msat, amount_sat);

    let limit_msat = fee_msat(amount_sat, policy.max_price_ppm(need, gain_ppm));
    if quote.cost_msat > limit_msat {
        let cost_ppm = quote.cost_msat.saturating_mul(1_000).div_ceil(amount_sat.max(1));
        return Err(policy.too_expensive(need, method, gain_ppm, cost_ppm));
    }

    quote.max_cost_msat = quote.max_cost_msat.min(limit_msat);
    Ok(Proposal::new(need.clone(), quote, gain_msat, now_s))
}

/// Shrinks a proposal to what the budget and the payback limit allow now. The rest waits.
fn fit_budget(
    mut proposal: Proposal,
    policy: &Policy,
    book: &Spending,
    now_s: u64,
) -> Result<Proposal, Reason> {
    let quote = &mut proposal.quote;
    let left = book.remaining(&policy.limits, quote.method, &proposal.need.peer, now_s);
    let payback = book.payback(&proposal.need, &policy.payback, now_s);
    // The tighter of the two limits applies.
    let payback = payback.filter(|account| account.remaining_msat() < left.msat);
    let left_msat = payback.map_or(left.msat, |account| account.remaining_msat());
    if quote.cost_msat <= left_msat {
        return Ok(proposal);
    }

    let whole_sat = quote.amount_sat;
    let max_ppm = quote.max_ppm();
    let amount_sat = scale(whole_sat, left_msat, quote.cost_msat);
    if amount_sat < policy.min_payment_sat().min(whole_sat).max(1) {
        return Err(payback.map_or(Reason::Budget(left), Reason::Payback));
    }

    quote.amount_sat = amount_sat;
    quote.cost_msat = scale(quote.cost_msat, amount_sat, whole_sat);
    quote.max_cost_msat = fee_msat(amount_sat, max_ppm);
    proposal.gain_msat = scale(proposal.gain_msat, amount_sat, whole_sat);
    Ok(proposal)
}
