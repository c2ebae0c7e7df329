//! Groups arcs into channel directions: the parallel arcs with the same label, tail and head.
//!
//! The *best* arc of a direction is the one with the lowest net cost per unit.
//!
//! One sort does the grouping. It takes linear time if the arcs are already ordered by channel.

use std::borrow::Cow;

use super::{ResidualArc, net_cost};
use crate::solver::score::Score;

/// The channel directions of a list of arcs.
#[derive(Debug, Clone)]
pub struct Directions {
    /// The arcs' indices, grouped by direction. Within a direction, the best arc is first.
    arcs: Vec<u32>,
    /// Where each direction starts in `arcs`, and the end of the last.
    start: Vec<u32>,
    /// The direction of each arc.
    of_arc: Vec<u32>,
}

impl Directions {
    /// Groups `arcs`; `scores[i]` belongs to `arcs[i]`. Directions are numbered channel by channel,
    /// ascending by label and nodes.
    pub fn new(arcs: &[ResidualArc], scores: &[Score]) -> Directions {
        let count = arcs.len().min(scores.len()) as u32;
        let direction_key = |arc: u32| {
            let arc = &arcs[arc as usize];
            (channel(arc), arc.tail > arc.head)
        };
        let mut order: Vec<u32> = (0..count).collect();
        order.sort_by_key(|&arc| {
            (direction_key(arc), net_cost(&arcs[arc as usize], scores[arc as usize]))
        });

        let mut start = Vec::new();
        let mut of_arc = vec![0; count as usize];
        let mut previous_key = None;
        for (position, &arc) in (0u32..).zip(&order) {
            if previous_key != Some(direction_key(arc)) {
                start.push(position);
                previous_key = Some(direction_key(arc));
            }
            of_arc[arc as usize] = start.len() as u32 - 1;
        }
        start.push(count);
        Directions { arcs: order, start, of_arc }
    }

    /// The number of directions.
    pub fn count(&self) -> usize {
        self.start.len() - 1
    }

    /// The direction that an arc belongs to.
    pub fn of(&self, arc: u32) -> Option<u32> {
        self.of_arc.get(arc as usize).copied()
    }

    /// The arcs of a direction, best first; none if it does not exist.
    pub fn arcs(&self, direction: u32) -> &[u32] {
        let bounds = self.start.get(direction as usize).zip(self.start.get(direction as usize + 1));
        bounds.map_or(&[], |(&first, &end)| &self.arcs[first as usize..end as usize])
    }

    /// Finds the direction of the channel `label` from `tail` to `head`, by binary search.
    pub fn find(&self, arcs: &[ResidualArc], label: u64, tail: u32, head: u32) -> Option<u32> {
        let wanted = ((label, tail.min(head), tail.max(head)), tail > head);
        let key = |position: u32| {
            let arc = &arcs[self.arcs[position as usize] as usize];
            (channel(arc), arc.tail > arc.head)
        };
        let firsts = self.start.split_last().map_or(&[][..], |(_, firsts)| firsts);
        let found = firsts.binary_search_by(|&position| key(position).cmp(&wanted)).ok()?;
        u32::try_from(found).ok()
    }

    /// The value of moving `amount_msat` over a direction, in millionths of a msat. The best arcs
    /// are filled first. `None` if the amount exceeds their capacity.
    pub fn worth(
        &self,
        arcs: &[ResidualArc],
        scores: &[Score],
        direction: u32,
        amount_msat: u64,
    ) -> Option<i128> {
        let mut remaining = amount_msat;
        let mut worth = 0i128;
        for &arc in self.arcs(direction) {
            let score = scores[arc as usize];
            let arc = &arcs[arc as usize];
            let part = remaining.min(arc.capacity_msat);
            // Each term is at most 2^61 times 2^42, so the sum stays far below 2^127.
            worth -= net_cost(arc, score) * i128::from(part);
            remaining -= part;
        }
        (remaining == 0).then_some(worth)
    }

    /// The directions in pairs `(lower node to higher, back)`, for channels that offer both.
    pub(crate) fn opposites(&self, arcs: &[ResidualArc]) -> Vec<(u32, u32)> {
        let first = |direction: u32| &arcs[self.arcs(direction)[0] as usize];
        let pairs = (0..self.count() as u32).zip(1..self.count() as u32);
        pairs.filter(|&(one, next)| channel(first(one)) == channel(first(next))).collect()
    }

    /// Spreads an amount per direction over its arcs, best first. `None` if one does not fit.
    pub fn fill(&self, arcs: &[ResidualArc], moved_msat: &[u64]) -> Option<Vec<u64>> {
        let mut flows = vec![0; self.arcs.len()];
        for (direction, &moved) in (0..self.count() as u32).zip(moved_msat) {
            let mut remaining = moved;
            for &arc in self.arcs(direction) {
                let part = remaining.min(arcs[arc as usize].capacity_msat);
                flows[arc as usize] = part;
                remaining -= part;
            }
            if remaining > 0 {
                return None;
            }
        }
        Some(flows)
    }
}

/// The key of an arc's channel: its label and its two nodes.
fn channel(arc: &ResidualArc) -> (u64, u32, u32) {
    (arc.label, arc.tail.min(arc.head), arc.tail.max(arc.head))
}

/// Lowers the values of channels on which a round trip would gain, although it moves nothing.
///
/// If the best values of a channel's two directions have a positive sum, each direction's values
/// are reduced by the other's gain, but by no more than that sum. The arcs of [`super::value_arcs`]
/// never need this. The input is returned borrowed if nothing changes.
pub fn net_gains(arcs: &[ResidualArc]) -> Cow<'_, [ResidualArc]> {
    // Scores are ignored, because unreliability does not resolve the contradiction.
    let mut netted = Cow::Borrowed(arcs);
    let mut order: Vec<u32> = (0..arcs.len() as u32).collect();
    let has_capacity = |arc: u32| arcs[arc as usize].capacity_msat > 0;
    order.sort_by_key(|&arc| channel(&arcs[arc as usize]));

    for group in order.chunk_by(|&a, &b| channel(&arcs[a as usize]) == channel(&arcs[b as usize])) {
        // An upward arc leads from the channel's lower-numbered node to the higher one.
        let is_upward = |arc: u32| arcs[arc as usize].tail < arcs[arc as usize].head;
        let best_value = |upward: bool| {
            let side = group.iter().filter(|&&arc| has_capacity(arc) && is_upward(arc) == upward);
            side.map(|&arc| arcs[arc as usize].value_ppm).max()
        };
        let [Some(up_ppm), Some(down_ppm)] = [true, false].map(best_value) else { continue };

        let excess = i128::from(up_ppm) + i128::from(down_ppm);
        if excess <= 0 {
            continue;
        }

        let up_reduction = excess.min(i128::from(down_ppm.max(0)));
        let down_reduction = excess.min(i128::from(up_ppm.max(0)));
        for &arc in group {
            let slot = &mut netted.to_mut()[arc as usize];
            let reduction = if is_upward(arc) { up_reduction } else { down_reduction };
            let value = i128::from(slot.value_ppm) - reduction;
            slot.value_ppm = i64::try_from(value).unwrap_or(i64::MIN);
        }
    }
    netted
}
