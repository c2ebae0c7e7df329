//! Pricing: the selection of the arc that enters the basis next.
//!
//! An arc is *violated* if its reduced cost shows that changing its flow would lower the objective.

use serde::{Deserialize, Serialize};

use super::cost::Cost;
use super::potentials::Potentials;

/// A rule for choosing the arc that enters the basis. All lead to the same objective; they differ
/// in how many arcs they look at and how many pivots they make. The planner's design document has
/// the measurements behind the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Pricing {
    /// Block search while violations are frequent. Once they are rare, one sweep lists all violated
    /// arcs, and blocks of that list are searched until it is empty.
    #[default]
    Sweep,
    /// The most violated arc of the first block that has one. A block has about the square root of
    /// the number of arcs.
    Block,
    /// The first violated arc.
    First,
    /// The most violated arc of all.
    Best,
    /// The most violated arc of a short list, refilled when it is used up.
    Candidates,
}

/// The number of blocks without a violation after which [`Pricing::Sweep`] lists all violations.
const BLOCKS_BEFORE_SWEEP: usize = 8;
const MIN_BLOCK_SIZE: usize = 16;

/// The fields of an arc that pricing reads: 16 bytes with 64-bit costs.
#[derive(Debug, Clone, Copy)]
pub(super) struct PricingArc<C> {
    pub cost: C,
    pub tail: u32,
    pub head: u32,
}

/// An arc's state in the basis. Its value times the arc's reduced cost is negative exactly if the
/// arc violates its optimality condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub(super) enum ArcState {
    /// The flow equals the capacity, and can only decrease.
    Full = -1,
    /// The arc is in the tree.
    Basic = 0,
    /// The flow is zero, and can only increase.
    Empty = 1,
}

/// The real arcs, their states and the node potentials.
#[derive(Debug, Clone, Copy)]
pub(super) struct PricingInput<'a, C> {
    pub arcs: &'a [PricingArc<C>],
    pub states: &'a [ArcState],
    pub potentials: &'a Potentials<C>,
}

impl<C: Cost> PricingInput<'_, C> {
    /// The change of the objective per unit if `arc` enters. It is negative if the arc is violated.
    #[inline]
    fn violation(&self, arc: usize) -> C {
        let PricingArc { cost, tail, head } = self.arcs[arc];
        let tail = self.potentials.at(tail);
        let head = self.potentials.at(head);
        cost.plus(tail).minus(head).signed(self.states[arc] as i8)
    }

    fn collect_violated(&self, violated: &mut Vec<u32>) {
        for (index, (arc, &state)) in (0u32..).zip(self.arcs.iter().zip(self.states)) {
            let tail = self.potentials.at(arc.tail);
            let head = self.potentials.at(arc.head);
            if arc.cost.plus(tail).minus(head).signed(state as i8) < C::ZERO {
                violated.push(index);
            }
        }
    }

    /// The most violated of `arcs`, if any is violated.
    fn best(&self, arcs: impl Iterator<Item = usize>) -> Option<u32> {
        let mut best = C::ZERO;
        let mut entering = None;
        for arc in arcs {
            let violation = self.violation(arc);
            if violation < best {
                best = violation;
                entering = Some(arc as u32);
            }
        }
        entering
    }
}

/// A pricing rule, and its state between pivots.
#[derive(Debug, Clone)]
pub(super) struct Pricer {
    rule: Pricing,
    /// The arc at which the next scan begins.
    position: usize,
    /// The number of arcs in a block, or the length of the list for [`Pricing::Candidates`].
    block: usize,
    candidates: Vec<u32>,
    /// For `Pricing::Sweep`, the index in `candidates` at which the next block begins. For
    /// `Pricing::Candidates`, the number of arcs chosen since `candidates` was last filled.
    used: usize,
}

impl Pricer {
    pub fn new(arcs: usize, rule: Pricing) -> Pricer {
        let block_size = arcs.isqrt().max(MIN_BLOCK_SIZE);
        let block = match rule {
            Pricing::Sweep | Pricing::Block => block_size,
            Pricing::First => 1,
            Pricing::Best => arcs.max(1),
            Pricing::Candidates => block_size / 4,
        };
        Pricer { rule, position: 0, block, candidates: Vec::new(), used: 0 }
    }

    /// The entering arc, or `None` when no arc violates its reduced cost: the flow is optimal.
    pub fn next<C: Cost>(&mut self, input: &PricingInput<'_, C>) -> Option<u32> {
        if self.rule == Pricing::Candidates {
            return self.next_candidate(input);
        }
        if let Some(entering) = self.next_from_sweep(input) {
            return Some(entering);
        }

        let count = input.arcs.len();
        let sweep_after =
            if self.rule == Pricing::Sweep { self.block * BLOCKS_BEFORE_SWEEP } else { count };
        let mut examined = 0;
        while examined < count {
            if examined >= sweep_after {
                input.collect_violated(&mut self.candidates);
                return self.next_from_sweep(input);
            }
            let start = self.position;
            let end = (start + self.block).min(count);
            examined += end - start;
            self.position = if end == count { 0 } else { end };
            let entering = input.best(start..end);
            if entering.is_some() {
                return entering;
            }
        }
        None
    }

    /// The most violated arc in the next block of the sweep's list. Arcs that are no longer
    /// violated are removed from the list.
    fn next_from_sweep<C: Cost>(&mut self, input: &PricingInput<'_, C>) -> Option<u32> {
        while !self.candidates.is_empty() {
            if self.used >= self.candidates.len() {
                self.used = 0;
            }
            let mut best = C::ZERO;
            let mut entering = None;
            let mut examined = 0;
            while examined < self.block && self.used < self.candidates.len() {
                let arc = self.candidates[self.used];
                let violation = input.violation(arc as usize);
                examined += 1;
                if violation < C::ZERO {
                    self.used += 1;
                } else {
                    self.candidates.swap_remove(self.used);
                }
                if violation < best {
                    best = violation;
                    entering = Some(arc);
                }
            }
            if entering.is_some() {
                return entering;
            }
        }
        None
    }

    /// The most violated candidate. The list is refilled after a tenth as many uses as its length.
    fn next_candidate<C: Cost>(&mut self, input: &PricingInput<'_, C>) -> Option<u32> {
        if self.used <= self.block / 10 {
            self.candidates.retain(|&arc| input.violation(arc as usize) < C::ZERO);
            self.used += 1;
        } else {
            self.candidates.clear();
        }

        if self.candidates.is_empty() {
            self.used = 1;
            let count = input.arcs.len();
            let mut examined = 0;
            while examined < count && self.candidates.len() < self.block {
                if input.violation(self.position) < C::ZERO {
                    self.candidates.push(self.position as u32);
                }
                self.position = if self.position + 1 == count { 0 } else { self.position + 1 };
                examined += 1;
            }
        }
        input.best(self.candidates.iter().map(|&arc| arc as usize))
    }
}
