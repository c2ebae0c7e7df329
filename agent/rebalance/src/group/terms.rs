//! Step 4 of a plan: chooses a cycle's opener, amount, fees and cost shares so that the cycle fits
//! every party's offer.
//!
//! A cycle's surplus is the amount by which its parties' bids exceed its cost. A member's tag is
//! the three last digits, in msat, that it requires of every amount that it forwards in a cycle.

mod amounts;
mod rebates;
mod shares;

use crate::group::cut::CycleFlow;
use crate::group::market::{Market, Member};
use crate::group::network::Side;
use crate::group::score::search::ONLINE;
use crate::group::worth;
use amounts::Forwarder;
use debal_protocol::cycles::limits::HOP_MSAT;
use debal_protocol::cycles::{Cycle, Party, Tiers};
use debal_types::NodeKey;
use shares::SharedCosts;

/// No cycle is tried that is less likely to succeed.
const MIN_CHANCE: f64 = 0.01;
/// A cycle is worth its failures if its expected surplus is this much for each failed HTLC.
const SURPLUS_PER_FAILURE_MSAT: f64 = 1_000.0;
/// A cycle with less surplus must be at least this likely to succeed.
const MIN_CHANCE_WITHOUT_SURPLUS: f64 = 0.08;
/// A cycle with less surplus must also be expected to move this much for each failed HTLC.
const MOVED_PER_FAILURE_SAT: f64 = 200_000.0;
/// For a small need, moving this share of the need for each failed HTLC is enough, in place of
/// [`MOVED_PER_FAILURE_SAT`].
const NEED_SHARE_PER_FAILURE: f64 = 0.2;
/// Each amount that is tried is this part of the one before.
const AMOUNT_STEP: f64 = 0.7;
/// An opener that needs less credit is preferred if its cycle keeps this part of the value.
const MIN_VALUE_SHARE: f64 = 0.97;
/// The amount that is kept free for each forwarder with a tag, because matching a tag raises the
/// amounts.
const TAG_ROOM_MSAT: u64 = 3_000;
/// A cycle with tags cannot vary its last digits, so cycles of one size differ by up to this many
/// sat instead.
const SPREAD_SAT: u64 = 255;

/// The reason that a route yields no cycle.
pub(crate) enum SkipReason {
    /// Earlier cycles of the plan have taken the route's liquidity.
    Taken,
    /// The route is too expensive, too unlikely or beyond a limit, and this arc is most to blame.
    Because(u32),
}

/// A member on a route.
struct Participant<'a> {
    hop: usize,
    member: &'a Member<'a>,
    receive: &'a Tiers,
    send: &'a Tiers,
    /// Whether the member's bid counts on this route (L7).
    pays: bool,
    /// The amount to which the member's rebate is raised, so that it has a route (D11).
    least_rebate_msat: u64,
}

/// A cycle's route, starting at one of its members, which would be the opener.
struct Route<'a> {
    market: &'a Market<'a>,
    arcs: Vec<u32>,
    /// The members on the route, the opener first.
    seats: Vec<Participant<'a>>,
    /// The most that any hop may carry without taking a bystander's channel past half. A bystander
    /// is a member that the route passes, but that is not a party.
    harmless_sat: u64,
}

/// The cycle that one of the possible openers would send.
struct Proposal {
    cycle: Cycle,
    /// The surplus times the probability.
    value: f64,
    rebates_msat: u64,
}

/// A cycle that is ready for the plan.
pub(crate) struct PricedCycle {
    /// The cycle's hops, from the opener on.
    pub(crate) arcs: Vec<u32>,
    pub(crate) cycle: Cycle,
}

/// The most valuable cycle that carries all or part of `flow`. Each member is tried as the opener.
pub(crate) fn best(market: &Market<'_>, flow: &CycleFlow) -> Result<PricedCycle, SkipReason> {
    let arcs = &flow.arcs;
    let max_sat = flow.sat;
    if arcs.iter().any(|arc| market.room_sat(*arc) < market.min_sat) {
        return Err(SkipReason::Taken);
    }

    let sides: Vec<_> = arcs.iter().map(|arc| market.network.side(*arc)).collect();
    let mut refused = None;
    let mut options = Vec::new();
    for route in (0..arcs.len()).filter_map(|start| Route::new(market, arcs, start)) {
        if let Some(part) = market.refusals.refused_part(route.opener(), &sides) {
            refused = Some(part);
        } else if let Some(priced) = route.best_proposal(max_sat) {
            options.push((priced, route));
        }
    }

    // A search for the rebates' routes is expensive, so only the chosen opener gets one.
    while let Some(index) = preferred(&options) {
        let (priced, route) = options.remove(index);
        if route.unroutable(&priced.cycle).next().is_none() {
            return Ok(PricedCycle { arcs: route.arcs, cycle: priced.cycle });
        }
        if let Some(raised) = route.with_raised_rebates(&priced.cycle) {
            options.extend(raised.best_proposal(max_sat).map(|priced| (priced, raised)));
        }
    }
    Err(match refused {
        Some(part) => blame_refused(market, part, max_sat),
        None => blame(market, arcs, max_sat),
    })
}

/// The option whose opener needs the least credit, of those that are nearly the most valuable.
fn preferred(options: &[(Proposal, Route<'_>)]) -> Option<usize> {
    // Prefer as the opener a member that has failed to forward, since it may still be able to send
    // (L8).
    let has_failed = |route: &Route<'_>| route.market.has_failed_as_forwarder(route.sender(0));
    let any_failed = options.iter().any(|(_, route)| has_failed(route));
    let eligible = || {
        let all = options.iter().enumerate();
        let eligible = all.filter(|(_, (_, route))| has_failed(route) == any_failed);
        eligible.map(|(index, (priced, _))| (index, priced))
    };

    let top = eligible().map(|(_, priced)| priced.value).fold(0.0, f64::max);
    let good = eligible().filter(|(_, priced)| priced.value >= MIN_VALUE_SHARE * top);
    good.min_by_key(|(_, priced)| priced.rebates_msat).map(|(index, _)| index)
}

/// Picks the arc to ban from the `part` of a route that an opener has refused. Prefers a channel
/// between non-members, since a search can find a route around it.
fn blame_refused(market: &Market<'_>, part: &[Side], sat: u64) -> SkipReason {
    let arcs = part.iter().filter_map(|side| market.network.arc_index(*side));
    let (offered, others): (Vec<u32>, Vec<u32>) =
        arcs.partition(|arc| market.offered.contains(arc));
    blame(market, if others.is_empty() { &offered } else { &others }, sat)
}

/// Picks the arc to ban: the worst by risk, base fee, credit, and HTLC and CLTV limits, which the
/// circulation ignores or approximates.
fn blame(market: &Market<'_>, arcs: &[u32], sat: u64) -> SkipReason {
    let penalty = |index: &u32| {
        let arc = market.network.arc(*index);
        let policy = arc.policy;
        let member = market.members.get(&arc.from);
        let fee = match member {
            Some(_) if market.members.len() == 1 => 0.0,
            Some(_) => policy.ppm as f64 / 5_000.0,
            None => policy.base_msat as f64 / sat as f64 * 10.0 + policy.ppm as f64 / 1_000.0,
        };

        let min_sat =
            member.map_or(0, |member| member.summary.min_amount_sat).max(policy.min_msat / 1_000);
        let limits = f64::from(policy.delta) / 1_000.0 + 10.0 * f64::from(min_sat > sat);
        let is_bystander = market.has_requests() && market.is_bystander(arc.from);
        let limits = limits + 2.0 * f64::from(is_bystander || market.needs_opener(*index));

        let gain = worth::gain(market, *index, sat) / worth::HIGHEST;
        fee + limits + 1.0 - market.chance(*index, sat) - gain
    };
    let worst = arcs.iter().max_by(|a, b| penalty(a).total_cmp(&penalty(b)));
    worst.map_or(SkipReason::Taken, |arc| SkipReason::Because(*arc))
}

impl<'a> Route<'a> {
    /// The route from `arcs[start]` on; `None` unless that arc's sender opens cycles, and the other
    /// members forward them.
    fn new(market: &'a Market<'a>, arcs: &[u32], start: usize) -> Option<Self> {
        let sender = |arc: u32| market.members.get(&market.network.arc(arc).from);
        // Only a member that has published a credit opens cycles.
        sender(arcs[start])?.summary.credit.as_ref()?;

        let mut arcs = arcs.to_vec();
        arcs.rotate_left(start);
        if arcs[1..].iter().any(|arc| market.needs_opener(*arc)) {
            return None;
        }

        let mut seats = Vec::new();
        for (hop, arc) in arcs.iter().enumerate() {
            let Some(member) = sender(*arc) else { continue };
            let into = arcs[(hop + arcs.len() - 1) % arcs.len()];
            let receive = &market.offers(into)[1]?.receive;
            let send = &market.offers(*arc)[0]?.send;
            seats.push(Participant {
                hop,
                member,
                receive,
                send,
                pays: true,
                least_rebate_msat: 0,
            });
        }
        Self { market, arcs, seats, harmless_sat: u64::MAX }.with_waiting_bids()
    }

    fn sender(&self, hop: usize) -> u32 {
        self.market.network.arc(self.arcs[hop]).from
    }

    /// Applies L7: no request pays another member before it is overdue.
    fn with_waiting_bids(mut self) -> Option<Self> {
        let market = self.market;
        let count = self.arcs.len();
        let requests: Vec<_> = (self.seats.iter())
            .map(|seat| market.request(self.arcs[(seat.hop + count - 1) % count]))
            .collect();
        let is_overdue = requests.iter().flatten().any(|request| request.is_overdue);

        let has_bystander = (0..count).any(|hop| market.is_bystander(self.sender(hop)));
        let pays_members = has_bystander || (!market.is_lending() && self.seats.len() > 1);
        for (seat, request) in self.seats.iter_mut().zip(requests) {
            seat.pays = !pays_members || request.is_none_or(|open| open.is_overdue);
        }

        if market.is_lending() {
            return (is_overdue || !has_bystander).then_some(self);
        }
        if is_overdue {
            let harmless = self.arcs.iter().filter_map(|arc| market.harmless_sat(*arc));
            self.harmless_sat = harmless.fold(u64::MAX, u64::min);
        }
        Some(self)
    }

    fn opener(&self) -> NodeKey {
        self.seats[0].member.key
    }

    /// The largest amount that can arrive, given that earlier hops also carry the fees.
    fn largest_msat(&self, max_sat: u64) -> f64 {
        let maxima = self.seats.iter().map(|seat| seat.member.summary.max_amount_sat);
        let cap_sat = maxima.fold(HOP_MSAT / 1_000, u64::min).min(self.harmless_sat);
        let mut largest = max_sat as f64 * 1e3;

        // Each hop carries at most `factor` times the arriving amount, plus `fixed` msat. The ask,
        // the base fee and the raised rebate each get a small margin.
        let mut factor = 1.0;
        let mut fixed = 0.0;
        for (hop, index) in self.arcs.iter().enumerate().rev() {
            let room_msat = self.market.room_sat(*index).min(cap_sat) as f64 * 1e3;
            largest = largest.min((room_msat - fixed) / factor);
            let Some(into) = hop.checked_sub(1).map(|hop| self.market.network.arc(self.arcs[hop]))
            else {
                break;
            };

            let policy = self.market.network.arc(*index).policy;
            // A member's fee is raised to its price, which is at most twice its ask.
            let asks =
                self.seats.iter().filter(|seat| seat.hop == hop).flat_map(|seat| seat.send.iter());
            let ask_ppm = asks.map(|tier| 2.1 * f64::from(tier.price_ppm)).fold(0.0, f64::max);

            let (inbound_base_msat, inbound_ppm) = into.highest_inbound;
            let rate = (1.0 + ask_ppm.max(policy.ppm as f64) / 1e6)
                * (1.0 + inbound_ppm.max(0) as f64 / 1e6);
            let base_msat = policy.base_msat as f64 + inbound_base_msat.max(0) as f64 + 10.0;
            let seat = self.seats.iter().find(|seat| seat.hop == hop);
            let raised_msat = seat.map_or(0.0, |seat| seat.least_rebate_msat as f64 * 1.02);

            factor *= rate;
            fixed = (fixed + base_msat + raised_msat) * rate;
        }
        largest
    }

    /// The amount with the highest expected surplus that the opener's credit allows.
    fn best_proposal(&self, max_sat: u64) -> Option<Proposal> {
        let minima = self.seats.iter().map(|seat| seat.member.summary.min_amount_sat);
        let min_msat = minima.fold(1, u64::max).saturating_mul(1_000);
        let mut msat = self.largest_msat(max_sat);
        let mut best: Option<Proposal> = None;

        while msat >= min_msat as f64 {
            let priced = self.proposal(self.varied_msat(msat as u64 / 1_000 * 1_000, min_msat));
            let coverage =
                priced.as_ref().map_or(1.0, |priced| self.credit_coverage(&priced.cycle));
            if coverage < 1.0 {
                // Shrink the amount to slightly less than the credit covers.
                msat *= coverage * 0.995;
                continue;
            }
            match (priced, &best) {
                (Some(priced), Some(best)) if priced.value <= best.value => break,
                (Some(priced), _) => best = Some(priced),
                (None, Some(_)) => break,
                (None, None) => {}
            }
            msat *= AMOUNT_STEP;
        }
        best
    }

    fn forwarders(&self) -> impl Iterator<Item = Forwarder> {
        let seats = self.seats.iter().skip(1);
        seats.map(|seat| Forwarder { hop: seat.hop, tag: seat.member.summary.tag() })
    }

    /// An amount near `whole_msat` that differs from cycle to cycle.
    fn varied_msat(&self, whole_msat: u64, min_msat: u64) -> u64 {
        let odd = self.market.odd_msat();
        match self.forwarders().filter(|forwarder| forwarder.tag.is_some()).count() as u64 {
            0 if whole_msat > min_msat => whole_msat - odd,
            0 => min_msat + odd,
            tags => {
                let top_msat = whole_msat.saturating_sub(tags * TAG_ROOM_MSAT).max(min_msat);
                let spread_sat = ((top_msat - min_msat) / 1_000).min(SPREAD_SAT);
                top_msat - odd % (spread_sat + 1) * 1_000
            }
        }
    }

    /// The part of a cycle's rebates that the opener's credit covers.
    fn credit_coverage(&self, cycle: &Cycle) -> f64 {
        let opener = self.seats[0].member;
        let rebates = || {
            cycle
                .parties
                .iter()
                .zip(&self.seats)
                .skip(1)
                .map(|(party, seat)| (Some(seat.member), cycle.rebate_msat(party)))
        };
        // The credit is limited for each debtor, and for all together (`None`).
        let debts = rebates().chain([(None, rebates().map(|(_, msat)| msat).sum())]);
        let uncovered = debts.filter(|(debtor, msat)| *msat > opener.credit_msat(*debtor));
        uncovered
            .map(|(debtor, msat)| opener.credit_msat(debtor) as f64 / msat as f64)
            .fold(1.0, f64::min)
    }

    /// The cycle on which `msat` arrive, if the bids pay for it and it is worth an HTLC.
    fn proposal(&self, msat: u64) -> Option<Proposal> {
        let SharedCosts { hops, parties, surplus_msat } = self.share_costs(msat)?;

        let market = self.market;
        let sent =
            self.arcs.iter().zip(&hops).map(|(arc, hop)| (*arc, hop.amount_msat.div_ceil(1_000)));
        let outsiders = (self.arcs.len() - self.seats.len()) as i32;
        let chance = sent.clone().map(|(arc, sat)| market.chance(arc, sat)).product::<f64>()
            * ONLINE.powi(outsiders);

        // The attempt is worth its failures if it is expected to move enough, or to earn enough.
        let wanted = |tiers: &Tiers| {
            tiers
                .iter()
                .filter(|tier| tier.wanted || tier.price_ppm > 0)
                .map(|tier| tier.amount_sat as f64)
                .sum()
        };
        let need_sat =
            self.seats.iter().map(|seat| wanted(seat.receive)).fold(msat as f64 / 1e3, f64::max);
        let failure_msat = 1e3 * MOVED_PER_FAILURE_SAT.min(NEED_SHARE_PER_FAILURE * need_sat);
        let moves_enough = chance >= MIN_CHANCE_WITHOUT_SURPLUS
            && chance * msat as f64 >= (1.0 - chance) * failure_msat;
        let earns_enough = chance >= MIN_CHANCE
            && chance * surplus_msat as f64 >= (1.0 - chance) * SURPLUS_PER_FAILURE_MSAT;
        let worth_it = moves_enough || earns_enough;

        let first = hops.first()?;
        let within = |seat: &Participant<'_>| {
            first.amount_msat.div_ceil(1_000) <= seat.member.summary.max_amount_sat
        };
        let fits = self.seats.iter().all(within)
            && sent.into_iter().all(|(arc, sat)| sat <= market.room_sat(arc));
        let cycle = Cycle::new(hops, parties, (chance * 1e6) as u32, market.scorer).ok();
        let cycle = cycle.filter(|cycle| {
            worth_it && fits && self.suits_lenders(cycle) && self.is_unique(cycle)
        })?;

        // A move without a surplus is valued at one ppm of its amount.
        let value = chance * (surplus_msat as f64 + msat as f64 / 1e6);
        let rebates_msat = cycle.forwarders().map(|party| cycle.rebate_msat(party)).sum();
        Some(Proposal { cycle, value, rebates_msat })
    }

    /// Checks the rules for lenders (L3, L4): a cycle of loans must improve the balances enough,
    /// and an ordinary cycle must not have all its parties in one circle of members that lend to
    /// each other.
    fn suits_lenders(&self, cycle: &Cycle) -> bool {
        let market = self.market;
        if market.is_lending() {
            let largest_sat = (cycle.amount_msat() + cycle.fee_msat()).div_ceil(1_000);
            return worth::is_enough(market, &self.arcs, largest_sat);
        }

        let parties = || cycle.parties.iter().map(|party| party.node);
        !market.circles.iter().any(|circle| circle.contains_all(parties()))
    }

    /// Whether each party forwards another amount than in the plan's other cycles. That is
    /// necessary because a member recognises its forward by the amount.
    fn is_unique(&self, cycle: &Cycle) -> bool {
        let sent =
            |cycle: &Cycle, party: &Party| cycle.hops_of(party).map(|(_, out)| out.amount_msat);
        self.market.cycles.iter().all(|other| {
            let same = |party: &Party| {
                other.party(party.node).is_some_and(|same| sent(other, same) == sent(cycle, party))
            };
            !cycle.parties.iter().any(same)
        })
    }
}
