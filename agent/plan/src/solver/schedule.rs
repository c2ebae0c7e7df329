//! The order of steps: which move comes when, which earlier moves it spends from, and how long all
//! of them take.
//!
//! It must never call a step payable that is not: what nobody can pay for is reported as a
//! deadlock.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use crate::solver::exact::Decimal;

/// One movement of funds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The number that breaks ties; smaller first.
    pub number: u32,
    /// The place it leaves.
    pub src: u32,
    /// The place it enters.
    pub dest: u32,
    /// How much.
    pub amount: u64,
    /// How long it takes, seconds.
    pub time_sec: Decimal,
}

/// Funds that a place may spend before any move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Funds {
    /// The place.
    pub place: u32,
    /// How much.
    pub amount: u64,
    /// When they are there, seconds from now; zero for what is there.
    pub ready_sec: Decimal,
}

/// An order of moves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Schedule {
    /// The positions of the moves in the list that was given, in the order of execution.
    pub order: Vec<usize>,
    /// Per step of `order`, the earlier steps whose funds it spends, ascending. Steps that do not
    /// wait for each other may run side by side.
    pub after: Vec<Vec<u32>>,
    /// At some point nothing more was payable; the rest follows by number and must not be executed.
    pub deadlock: bool,
    /// When the last step ends, seconds; every step starts as soon as those it waits for have
    /// ended. `None` with a deadlock, or if it is more than a decimal holds.
    pub duration_sec: Option<Decimal>,
}

/// What lies at a place, oldest first: how much is left, which step brought it, when it is there.
type Queue = VecDeque<(u64, Option<u32>, Decimal)>;

/// Orders `moves`: again and again one whose source holds the whole amount, preferring one that
/// leaves the chain of the move before, then the smallest number, then the first in the list.
/// `chain` names the chain of a place. Places are below `places`.
pub fn order(
    places: usize,
    chain: impl Fn(u32) -> u32,
    funds: &[Funds],
    moves: &[Move],
) -> Schedule {
    let mut held = vec![0u128; places];
    let mut queues: Vec<Queue> = vec![VecDeque::new(); places];
    let mut sorted: Vec<&Funds> = funds.iter().collect();
    sorted.sort_by_key(|own| own.ready_sec);
    for own in sorted {
        held[own.place as usize] += u128::from(own.amount);
        queues[own.place as usize].push_back((own.amount, None, own.ready_sec));
    }
    let mut waiting = Waiting::new(places, chain, moves, &held);
    let mut schedule = Schedule::default();
    let mut duration = Some(Decimal::ZERO);
    let mut last = None;
    while let Some((index, payable)) = waiting.next(last, moves) {
        schedule.deadlock |= !payable;
        let step = &moves[index];
        let number = schedule.order.len() as u32;
        let (after, start) = pay(&mut queues[step.src as usize], step.amount);
        let end = start.plus(&step.time_sec);
        duration = duration.and_then(|longest| end.map(|end| longest.max(end)));
        let arrived = (step.amount, Some(number), end.unwrap_or(start));
        queues[step.dest as usize].push_back(arrived);
        let from = &mut held[step.src as usize];
        *from = from.saturating_sub(u128::from(step.amount));
        waiting.holds(step.src, *from);
        let to = &mut held[step.dest as usize];
        *to += u128::from(step.amount);
        waiting.holds(step.dest, *to);
        last = Some(waiting.chain(step.src));
        schedule.order.push(index);
        schedule.after.push(after);
    }
    schedule.duration_sec = duration.filter(|_| !schedule.deadlock);
    schedule
}

/// The moves that are not ordered yet, by rank: their number, then their place in the list.
struct Waiting<C> {
    chain: C,
    /// Per rank, the place of the move in the list.
    places: Vec<usize>,
    /// Per place that moves leave, their amounts and ranks.
    leaving: Vec<BTreeSet<(u64, usize)>>,
    /// Per place, the amounts up to which its moves count as payable.
    limits: Vec<u128>,
    /// All ranks, those that can be paid for, and those by chain.
    all: BTreeSet<usize>,
    payable: BTreeSet<usize>,
    by_chain: BTreeSet<(u32, usize)>,
}

impl<C: Fn(u32) -> u32> Waiting<C> {
    fn new(nodes: usize, chain: C, moves: &[Move], held: &[u128]) -> Waiting<C> {
        let mut places: Vec<usize> = (0..moves.len()).collect();
        places.sort_by_key(|&index| moves[index].number);
        let mut leaving = vec![BTreeSet::new(); nodes];
        for (rank, &index) in places.iter().enumerate() {
            leaving[moves[index].src as usize].insert((moves[index].amount, rank));
        }
        let (payable, by_chain) = (BTreeSet::new(), BTreeSet::new());
        let all = (0..moves.len()).collect();
        let limits = vec![0; nodes];
        let mut waiting = Waiting { chain, places, leaving, limits, all, payable, by_chain };
        for (node, &held) in (0u32..).zip(held) {
            // Nothing costs nothing, so a limit of zero has its moves too.
            waiting.shift(node, 0..=0, true);
            waiting.holds(node, held);
        }
        waiting
    }

    fn chain(&self, place: u32) -> u32 {
        (self.chain)(place)
    }

    /// Takes note of what a place holds now.
    fn holds(&mut self, place: u32, held: u128) {
        let before = std::mem::replace(&mut self.limits[place as usize], held);
        let short = |amount: u128| u64::try_from(amount).unwrap_or(u64::MAX);
        let (low, high) = (short(before.min(held)), short(before.max(held)));
        if low < high {
            self.shift(place, low + 1..=high, held > before);
        }
    }

    /// Moves of these amounts from a place can be paid for from now on, or no longer.
    fn shift(&mut self, place: u32, amounts: RangeInclusive<u64>, payable: bool) {
        let chain = self.chain(place);
        let ranks = (*amounts.start(), 0)..=(*amounts.end(), usize::MAX);
        for &(_, rank) in self.leaving[place as usize].range(ranks) {
            if payable {
                self.payable.insert(rank);
                self.by_chain.insert((chain, rank));
            } else {
                self.payable.remove(&rank);
                self.by_chain.remove(&(chain, rank));
            }
        }
    }

    /// Takes the next move, and whether it can be paid for: one of the chain `last` first.
    fn next(&mut self, last: Option<u32>, moves: &[Move]) -> Option<(usize, bool)> {
        let same = last.and_then(|chain| {
            self.by_chain.range((chain, 0)..=(chain, usize::MAX)).next().map(|(_, rank)| *rank)
        });
        let paid = same.or_else(|| self.payable.first().copied());
        let rank = paid.or_else(|| self.all.first().copied())?;
        let index = self.places[rank];
        let Move { src, amount, .. } = moves[index];
        self.all.remove(&rank);
        self.payable.remove(&rank);
        self.by_chain.remove(&(self.chain(src), rank));
        self.leaving[src as usize].remove(&(amount, rank));
        Some((index, paid.is_some()))
    }
}

/// Takes `amount` from the front of a queue: which steps brought it, and when all of it is there.
fn pay(queue: &mut Queue, mut amount: u64) -> (Vec<u32>, Decimal) {
    let (mut after, mut start) = (Vec::new(), Decimal::ZERO);
    while amount > 0 {
        let Some((left, step, ready)) = queue.front_mut() else { break };
        let taken = amount.min(*left);
        *left -= taken;
        amount -= taken;
        start = start.max(*ready);
        after.extend(*step);
        if *left == 0 {
            queue.pop_front();
        }
    }
    after.sort_unstable();
    after.dedup();
    (after, start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(number: u32, src: u32, dest: u32, amount: u64, seconds: i128) -> Move {
        Move { number, src, dest, amount, time_sec: Decimal::new(seconds, 0) }
    }

    fn own(place: u32, amount: u64) -> Funds {
        Funds { place, amount, ready_sec: Decimal::ZERO }
    }

    #[test]
    fn independent_steps_run_side_by_side() {
        let moves = [step(0, 0, 1, 5, 10), step(1, 2, 3, 5, 7), step(2, 1, 3, 5, 4)];
        let found = order(4, |place| place, &[own(0, 5), own(2, 5)], &moves);
        assert_eq!(found.order, [0, 1, 2]);
        assert_eq!(found.after, [vec![], vec![], vec![0]]);
        assert_eq!(found.duration_sec, Some(Decimal::new(14, 0)));
    }

    #[test]
    fn funds_under_way_are_waited_for() {
        let late = Funds { place: 0, amount: 3, ready_sec: Decimal::new(100, 0) };
        let found = order(2, |place| place, &[late, own(0, 2)], &[step(0, 0, 1, 5, 10)]);
        assert_eq!(found.duration_sec, Some(Decimal::new(110, 0)));
    }

    #[test]
    fn what_nobody_can_pay_for_is_a_deadlock() {
        let moves = [step(1, 0, 1, 5, 1), step(0, 1, 0, 5, 1)];
        let found = order(2, |place| place, &[own(0, 4)], &moves);
        assert_eq!((found.order, found.deadlock), (vec![1, 0], true));
        assert_eq!(found.duration_sec, None);
    }
}
