//! Orders moves so that each is funded, and computes their dependencies and total duration.
//!
//! A move is *funded* if its source holds its whole amount, and is called a *step* once it has its
//! position in the order. If at some point no remaining move is funded, a deadlock is reported.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use crate::solver::exact::Decimal;

/// One movement of funds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The number that breaks ties; smaller first.
    pub number: u32,
    /// The source place.
    pub src: u32,
    /// The destination place.
    pub dest: u32,
    /// The amount, in base units.
    pub amount: u64,
    /// The duration, in seconds.
    pub time_sec: Decimal,
}

/// Funds that a place may spend before any move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Funds {
    /// The place.
    pub place: u32,
    /// The amount, in base units.
    pub amount: u64,
    /// The time until the funds are available, in seconds.
    pub ready_sec: Decimal,
}

/// An order of moves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Schedule {
    /// The positions of the moves in the list that was given, in the order of execution.
    pub order: Vec<usize>,
    /// For each step of `order`, the earlier steps whose funds it spends, in ascending order. Steps
    /// that do not depend on each other may run in parallel.
    pub after: Vec<Vec<u32>>,
    /// Whether at some point no move was funded. The rest then follows by number, and must not be
    /// executed.
    pub deadlock: bool,
    /// The time until the last step ends, in seconds, if each step starts as soon as its
    /// dependencies have ended. `None` after a deadlock or an overflow.
    pub duration_sec: Option<Decimal>,
}

/// Funds that have arrived at a place, and are not spent yet.
#[derive(Clone)]
struct Deposit {
    amount: u64,
    /// The step that brought the funds. `None` for the place's own funds.
    step: Option<u32>,
    ready_sec: Decimal,
}

/// Orders `moves` by repeatedly taking one whose source holds its whole amount. It prefers a move
/// from the same chain as the previous one, then the smallest number, and then the first in the
/// list. `chain` returns a place's chain, which is a hub with its leaves, and `places` is the
/// number of places.
pub fn order(
    places: usize,
    chain: impl Fn(u32) -> u32,
    funds: &[Funds],
    moves: &[Move],
) -> Schedule {
    let mut held = vec![0u128; places];
    let mut queues: Vec<VecDeque<Deposit>> = vec![VecDeque::new(); places];
    let mut sorted: Vec<&Funds> = funds.iter().collect();
    sorted.sort_by_key(|initial| initial.ready_sec);
    for initial in sorted {
        held[initial.place as usize] += u128::from(initial.amount);
        let deposit = Deposit { amount: initial.amount, step: None, ready_sec: initial.ready_sec };
        queues[initial.place as usize].push_back(deposit);
    }

    let mut pending = Pending::new(places, chain, moves, &held);
    let mut schedule = Schedule::default();
    let mut duration = Some(Decimal::ZERO);
    let mut last_chain = None;
    while let Some((index, payable)) = pending.next(last_chain, moves) {
        schedule.deadlock |= !payable;
        let step = &moves[index];
        let number = schedule.order.len() as u32;

        let (after, start) = withdraw(&mut queues[step.src as usize], step.amount);
        let end = start.plus(&step.time_sec);
        duration = duration.and_then(|longest| end.map(|end| longest.max(end)));
        let arrived =
            Deposit { amount: step.amount, step: Some(number), ready_sec: end.unwrap_or(start) };
        queues[step.dest as usize].push_back(arrived);

        let from = &mut held[step.src as usize];
        *from = from.saturating_sub(u128::from(step.amount));
        pending.set_balance(step.src, *from);
        let to = &mut held[step.dest as usize];
        *to += u128::from(step.amount);
        pending.set_balance(step.dest, *to);

        last_chain = Some(pending.chain(step.src));
        schedule.order.push(index);
        schedule.after.push(after);
    }
    schedule.duration_sec = duration.filter(|_| !schedule.deadlock);
    schedule
}

/// The moves that are not ordered yet. A move's rank orders it by number, and then by list index.
struct Pending<C> {
    chain: C,
    /// The list index of each rank.
    indices: Vec<usize>,
    /// For each place, the amounts and ranks of the moves from it.
    leaving: Vec<BTreeSet<(u64, usize)>>,
    balances: Vec<u128>,
    /// The ranks of all pending moves, of the funded ones, and of the funded ones by chain.
    all: BTreeSet<usize>,
    payable: BTreeSet<usize>,
    by_chain: BTreeSet<(u32, usize)>,
}

impl<C: Fn(u32) -> u32> Pending<C> {
    fn new(nodes: usize, chain: C, moves: &[Move], held: &[u128]) -> Pending<C> {
        let mut indices: Vec<usize> = (0..moves.len()).collect();
        indices.sort_by_key(|&index| moves[index].number);
        let mut leaving = vec![BTreeSet::new(); nodes];
        for (rank, &index) in indices.iter().enumerate() {
            leaving[moves[index].src as usize].insert((moves[index].amount, rank));
        }

        let payable = BTreeSet::new();
        let by_chain = BTreeSet::new();
        let all = (0..moves.len()).collect();
        let balances = vec![0; nodes];
        let mut pending = Pending { chain, indices, leaving, balances, all, payable, by_chain };
        for (node, &held) in (0u32..).zip(held) {
            // A move of zero is funded even by a balance of zero.
            let is_funded = true;
            pending.set_payable(node, 0..=0, is_funded);
            pending.set_balance(node, held);
        }
        pending
    }

    fn chain(&self, place: u32) -> u32 {
        (self.chain)(place)
    }

    /// Records a place's new balance, and updates which of its moves are funded.
    fn set_balance(&mut self, place: u32, held: u128) {
        let before = std::mem::replace(&mut self.balances[place as usize], held);
        let saturate = |amount: u128| u64::try_from(amount).unwrap_or(u64::MAX);
        let low = saturate(before.min(held));
        let high = saturate(before.max(held));
        if low < high {
            self.set_payable(place, low + 1..=high, held > before);
        }
    }

    /// Marks the moves from `place` with these amounts as funded or not.
    fn set_payable(&mut self, place: u32, amounts: RangeInclusive<u64>, payable: bool) {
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

    /// Removes the next move, and returns its index and whether it is funded. A move from
    /// `last_chain` is preferred.
    fn next(&mut self, last_chain: Option<u32>, moves: &[Move]) -> Option<(usize, bool)> {
        let on_same_chain = last_chain.and_then(|chain| {
            self.by_chain.range((chain, 0)..=(chain, usize::MAX)).next().map(|(_, rank)| *rank)
        });
        let funded = on_same_chain.or_else(|| self.payable.first().copied());
        let rank = funded.or_else(|| self.all.first().copied())?;

        let index = self.indices[rank];
        let Move { src, amount, .. } = moves[index];
        self.all.remove(&rank);
        self.payable.remove(&rank);
        self.by_chain.remove(&(self.chain(src), rank));
        self.leaving[src as usize].remove(&(amount, rank));
        Some((index, funded.is_some()))
    }
}

/// Takes `amount` from the oldest deposits. Returns the steps that brought them, and the time at
/// which all are available.
fn withdraw(queue: &mut VecDeque<Deposit>, mut amount: u64) -> (Vec<u32>, Decimal) {
    let mut after = Vec::new();
    let mut start = Decimal::ZERO;
    while amount > 0 {
        let Some(Deposit { amount: left, step, ready_sec: ready }) = queue.front_mut() else {
            break;
        };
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

    fn initial(place: u32, amount: u64) -> Funds {
        Funds { place, amount, ready_sec: Decimal::ZERO }
    }

    #[test]
    fn independent_steps_run_side_by_side() {
        let moves = [step(0, 0, 1, 5, 10), step(1, 2, 3, 5, 7), step(2, 1, 3, 5, 4)];
        let found = order(4, |place| place, &[initial(0, 5), initial(2, 5)], &moves);
        assert_eq!(found.order, [0, 1, 2]);
        assert_eq!(found.after, [vec![], vec![], vec![0]]);
        assert_eq!(found.duration_sec, Some(Decimal::new(14, 0)));
    }

    #[test]
    fn funds_under_way_are_waited_for() {
        let late = Funds { place: 0, amount: 3, ready_sec: Decimal::new(100, 0) };
        let found = order(2, |place| place, &[late, initial(0, 2)], &[step(0, 0, 1, 5, 10)]);
        assert_eq!(found.duration_sec, Some(Decimal::new(110, 0)));
    }

    #[test]
    fn what_nobody_can_pay_for_is_a_deadlock() {
        let moves = [step(1, 0, 1, 5, 1), step(0, 1, 0, 5, 1)];
        let found = order(2, |place| place, &[initial(0, 4)], &moves);
        assert_eq!((found.order, found.deadlock), (vec![1, 0], true));
        assert_eq!(found.duration_sec, None);
    }
}
