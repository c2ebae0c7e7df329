//! Node potentials, stored so that a long range of nodes can be shifted quickly.
//!
//! A node's potential is its own term plus a term that its block of nodes shares.

use super::cost::Cost;

/// A block has `2^BLOCK_BITS` nodes.
const BLOCK_BITS: u32 = 7;

#[derive(Debug, Clone)]
pub(super) struct Potentials<C> {
    own: Vec<C>,
    shared: Vec<C>,
}

impl<C: Cost> Potentials<C> {
    pub fn new(own: Vec<C>) -> Potentials<C> {
        let shared = vec![C::ZERO; (own.len() >> BLOCK_BITS) + 1];
        Potentials { own, shared }
    }

    pub fn len(&self) -> usize {
        self.own.len()
    }

    #[inline]
    pub fn at(&self, node: u32) -> C {
        self.own[node as usize].plus(self.shared[(node >> BLOCK_BITS) as usize])
    }

    pub fn set(&mut self, node: u32, potential: C) {
        self.own[node as usize] = potential.minus(self.shared[(node >> BLOCK_BITS) as usize]);
    }

    /// Adds `change` to the potentials of `length` nodes, beginning with `start`.
    pub fn shift(&mut self, start: usize, length: usize, change: C) {
        let end = start + length;
        let size = 1 << BLOCK_BITS;
        // The blocks `first..last` lie entirely within the range.
        let first = start.div_ceil(size);
        let last = end >> BLOCK_BITS;
        let add = |slots: &mut [C]| slots.iter_mut().for_each(|slot| *slot = slot.plus(change));
        if first >= last {
            return add(&mut self.own[start..end]);
        }
        add(&mut self.own[start..first << BLOCK_BITS]);
        add(&mut self.shared[first..last]);
        add(&mut self.own[last << BLOCK_BITS..end]);
    }

    /// Moves the potential of node `old_numbers[n]` to `n`.
    pub(crate) fn renumber(&mut self, old_numbers: &[u32]) {
        *self = Potentials::new(old_numbers.iter().map(|&old| self.at(old)).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shifting_a_range_equals_shifting_each_node() {
        let mut potentials = Potentials::new(vec![0i64; 1_000]);
        let mut expected = vec![0i64; 1_000];
        for round in 0..2_000usize {
            let start = round * 37 % 1_000;
            let length = round * 61 % 700;
            let length = length.min(1_000 - start);
            potentials.shift(start, length, round as i64);
            expected[start..start + length]
                .iter_mut()
                .for_each(|potential| *potential += round as i64);
            potentials.set(start as u32, -5);
            expected[start] = -5;
        }

        assert!((0u32..).zip(&expected).all(|(node, potential)| potentials.at(node) == *potential));
        let old_numbers: Vec<u32> = (0..1_000).rev().collect();
        potentials.renumber(&old_numbers);
        assert!(
            (0u32..)
                .zip(expected.iter().rev())
                .all(|(node, potential)| potentials.at(node) == *potential)
        );
    }
}
