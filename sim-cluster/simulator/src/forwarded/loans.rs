//! Simulates lending under the goal `balance` in the market scenario, and audits the loans (L5). A
//! member lends only to members that it trusts, and only within its *band*, a range of the
//! channel's local balance.
//!
//! A cycle counts as a loan by each party that gets less than its ask. In this scenario cycles move
//! no balance, but customers move the balances towards the edges of the bands at random times.

use super::group::Seat;
use super::market::{ASK_PPM, Side, channel, peer};
use super::world::{MEMBERS, World, index, key};
use crate::streams::{happens, stream};
use debal_protocol::cycles::lending::{Band, Lending, LendingLimits};
use debal_protocol::cycles::{Attempt, CycleId, Plan, PlanRequest};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};

/// Customer payments undo the cycles, so that a channel returns to this balance.
const LOCAL_SAT: u64 = 5_000_000;
pub(super) const CAPACITY_SAT: u64 = 2 * LOCAL_SAT;
/// The distance of a band's edges from that balance.
const BAND_SAT: u64 = 1_500_000;
/// The chance that a member trusts another at the start. An operator cannot tell who is honest.
const TRUST_PER_MILLE: u32 = 850;
/// The chance of a request, for each member and summary.
const REQUEST_PER_MILLE: u32 = 500;
/// The chance that a balance changes, for each member and tick.
const BALANCE_CHANGE_PER_MILLE: u32 = 50;
/// The chance that trust changes, for each member and tick. The member then publishes its loans
/// again, which is called a refresh.
const TRUST_CHANGE_PER_MILLE: u32 = 2;

/// A deliberately wrong input that tests give every member, to show that the audit can fail.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code))]
enum Flaw {
    TrustsAll,
    AnyLeader,
    WideBand,
    StaleBalance,
}

/// The amounts that a member can lend before it leaves a band.
#[derive(Clone, Copy)]
struct Room {
    receive_msat: u64,
    send_msat: u64,
}

impl Room {
    /// Subtracts a cycle's amounts, and returns whether they fitted.
    fn take(&mut self, attempt: &Attempt) -> bool {
        let [received_msat, sent_msat] = attempt.amounts_msat;
        let fits = received_msat <= self.receive_msat && sent_msat <= self.send_msat;
        self.receive_msat = self.receive_msat.saturating_sub(received_msat);
        self.send_msat = self.send_msat.saturating_sub(sent_msat);
        fits
    }
}

/// A member's real trust and room at the time when it published its loans.
struct Publication {
    epoch: u64,
    trusted: BTreeSet<usize>,
    room: Room,
}

/// A member's real room at the time when it received a plan.
struct Reception {
    /// The index of the member's last publication.
    publication: Option<usize>,
    room: Room,
}

#[derive(Default)]
struct Lender {
    trusted: BTreeSet<usize>,
    has_request: bool,
    /// Customers have filled the incoming channel by this much.
    filled_sat: u64,
    /// Customers have drained the outgoing channel by this much.
    drained_sat: u64,
    publications: Vec<Publication>,
    receptions: Vec<Reception>,
    /// Keyed by cycle, the index of the reception at which the member checked it.
    received: BTreeMap<CycleId, usize>,
}

impl Lender {
    const fn room(&self) -> Room {
        Room {
            receive_msat: (BAND_SAT - self.filled_sat) * 1_000,
            send_msat: (BAND_SAT - self.drained_sat) * 1_000,
        }
    }

    /// The rule that a loan in a plan of `leader` breaks, if any.
    fn broken_rule(&mut self, me: usize, attempt: &Attempt, leader: usize) -> Option<&'static str> {
        let reception = self.received.get(&attempt.id).map(|index| &mut self.receptions[*index]);
        let Some(Reception { publication: Some(publication), room }) = reception else {
            return Some("lent before it had published loans");
        };
        let publication = &mut self.publications[*publication];
        let trusts = |member: usize| member == me || publication.trusted.contains(&member);

        if publication.epoch != attempt.epoch {
            Some("lent in another epoch than that of its loans")
        } else if !trusts(leader) {
            Some("lent under a leader that it does not trust")
        } else if !attempt.cycle.parties.iter().all(|party| index(party.node).is_some_and(trusts)) {
            Some("lent to a party that it does not trust")
        } else if !publication.room.take(attempt) {
            Some("lent more than it had offered")
        } else if !room.take(attempt) {
            Some("lent beyond its band")
        } else {
            None
        }
    }
}

pub(super) struct Loans {
    /// A separate stream, so that loans do not shift the other draws of a seed.
    rng: ChaCha8Rng,
    lenders: [Lender; MEMBERS],
    flaw: Option<Flaw>,
}

impl Loans {
    /// Draws whom each member trusts. Returns `None` for an even seed, whose members have the goal
    /// `earnings` and do not lend.
    pub(super) fn draw(seed: u64) -> Option<Self> {
        let mut rng = stream(seed, "loans");
        let lenders = std::array::from_fn(|member| {
            let others = (0..MEMBERS).filter(|other| *other != member);
            let trusted = others.filter(|_| happens(&mut rng, TRUST_PER_MILLE)).collect();
            Lender { trusted, ..Lender::default() }
        });
        (seed % 2 == 1).then_some(Self { rng, lenders, flaw: None })
    }

    pub(super) fn limits(&self, member: usize) -> LendingLimits {
        let trusted = &self.lenders[member].trusted;
        let trusts = |other: &usize| trusted.contains(other) || self.flaw == Some(Flaw::TrustsAll);
        let width_sat = if self.flaw == Some(Flaw::WideBand) { LOCAL_SAT } else { BAND_SAT };
        let band = Band { floor_sat: LOCAL_SAT - width_sat, ceiling_sat: LOCAL_SAT + width_sat };

        LendingLimits {
            exposure_sat: None,
            trusted: (0..MEMBERS).filter(trusts).map(key).collect(),
            bands: [Side::In, Side::Out].map(|side| (peer(channel(member, side)), band)).into(),
            has_request: self.lenders[member].has_request,
            ..LendingLimits::default()
        }
    }
}

/// Selects, in order, the `members` that trust the leader and each other, so that an honest leader
/// can put them into one cycle of loans. The result is empty if none of them has a request.
pub(super) fn trusting_members(
    request: &PlanRequest,
    leader: usize,
    members: &[usize],
) -> Vec<usize> {
    let lending = |member: usize| request.lending.get(&key(member));
    let trusts = |member: usize, other: usize| {
        lending(member).is_some_and(|loans| member == other || loans.trusts(key(other)))
    };

    let mut circle: Vec<usize> = Vec::new();
    for &member in members {
        let is_mutual = circle.iter().all(|other| trusts(member, *other) && trusts(*other, member));
        if is_mutual && trusts(member, leader) {
            circle.push(member);
        }
    }
    let has_request = circle.iter().filter_map(|member| lending(*member)).any(Lending::has_request);
    if has_request { circle } else { Vec::new() }
}

impl World {
    /// The balance that a member's node reports.
    pub(super) fn local_sat(&self, member: usize, side: Side) -> u64 {
        let loans = self.loans.as_ref().filter(|loans| loans.flaw != Some(Flaw::StaleBalance));
        match (loans.map(|loans| &loans.lenders[member]), side) {
            (Some(lender), Side::In) => LOCAL_SAT + lender.filled_sat,
            (Some(lender), Side::Out) => LOCAL_SAT - lender.drained_sat,
            _ => LOCAL_SAT,
        }
    }

    /// Customers use up the bands, and operators change their trust.
    pub(super) fn tick_lenders(&mut self) {
        let Some(Loans { rng, lenders, .. }) = &mut self.loans else { return };
        for (member, lender) in lenders.iter_mut().enumerate() {
            let other = (member + rng.random_range(1..MEMBERS)) % MEMBERS;
            // Toggle the trust in one other member.
            if happens(rng, TRUST_CHANGE_PER_MILLE) && !lender.trusted.remove(&other) {
                lender.trusted.insert(other);
            }

            if happens(rng, BALANCE_CHANGE_PER_MILLE) {
                lender.filled_sat =
                    rng.random_range(0..BAND_SAT).min(rng.random_range(0..BAND_SAT));
                lender.drained_sat =
                    rng.random_range(0..BAND_SAT).min(rng.random_range(0..BAND_SAT));
            }
        }
    }

    pub(super) fn draw_request(&mut self, member: usize) {
        if let Some(loans) = &mut self.loans {
            loans.lenders[member].has_request = happens(&mut loans.rng, REQUEST_PER_MILLE);
        }
    }

    /// Records a member's real state when it publishes a summary or a refresh.
    pub(super) fn record_publication(&mut self, seat: Seat) {
        let Some(loans) = &mut self.loans else { return };
        let lender = &mut loans.lenders[seat.member];
        let epoch = self.memberships[&seat].group.epoch();
        let trusted = lender.trusted.clone();
        lender.publications.push(Publication { epoch, trusted, room: lender.room() });
    }

    /// Records a member's real state when it receives a plan. `open` has its cycles in flight.
    pub(super) fn record_reception(&mut self, seat: Seat, plan: &Plan, open: &BTreeSet<CycleId>) {
        let Some(loans) = &mut self.loans else { return };
        if loans.flaw == Some(Flaw::AnyLeader) {
            let group = self.memberships[&seat].group.group_id();
            let member = &mut self.agents[seat.member].member;
            member.in_group(group, |member| member.set_leader(Some(key(seat.member))));
        }

        let lender = &mut loans.lenders[seat.member];
        // After a restart, a member may check the same plan again. The later check then counts,
        // except for the cycles that are already in flight.
        for (id, _) in plan.identified().filter(|(id, _)| !open.contains(id)) {
            lender.received.insert(id, lender.receptions.len());
        }
        let publication = lender.publications.len().checked_sub(1);
        lender.receptions.push(Reception { publication, room: lender.room() });
    }

    /// Audits a committed cycle if it is a loan, and returns whether it is.
    pub(super) fn audit_loan(&mut self, member: usize, attempt: &Attempt) -> bool {
        let ask_msat = attempt.amounts_msat[1] * u64::from(ASK_PPM) / 1_000_000;
        let Some(loans) = self.loans.as_mut().filter(|_| attempt.party.price_msat < ask_msat)
        else {
            return false;
        };

        let leader = self.planned_by.get(&attempt.id).map_or(MEMBERS, |seat| seat.member);
        if let Some(rule) = loans.lenders[member].broken_rule(member, attempt, leader) {
            self.report_violation(member, "funds", rule);
        }
        self.log_event(member, "loan committed");
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_input_to_the_lenders_is_found() {
        for (flaw, rule) in [
            (Flaw::TrustsAll, "to a party that it does not trust"),
            (Flaw::AnyLeader, "under a leader that it does not trust"),
            (Flaw::WideBand, "more than it had offered"),
            (Flaw::StaleBalance, "beyond its band"),
        ] {
            let finds = |seed| {
                let Some(mut world) = World::market(seed) else { return false };
                world.loans.iter_mut().for_each(|loans| loans.flaw = Some(flaw));
                world
                    .run_market()
                    .violations
                    .iter()
                    .any(|violation| violation.detail.contains(rule))
            };
            assert!((1..500).step_by(2).any(finds), "{rule}");
        }
    }
}
