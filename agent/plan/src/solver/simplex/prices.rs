//! The price of every node, kept so that a whole row of nodes is shifted in few steps.
//!
//! It must never give a price out without the part that its block shares.

use super::cost::Cost;

/// Nodes of a block, as a power of two.
const BLOCK: u32 = 7;

/// Prices: what each node has of its own and what the nodes of a block share.
#[derive(Debug, Clone)]
pub(super) struct Prices<C> {
    own: Vec<C>,
    shared: Vec<C>,
}

impl<C: Cost> Prices<C> {
    /// These prices.
    pub fn new(own: Vec<C>) -> Prices<C> {
        let shared = vec![C::ZERO; (own.len() >> BLOCK) + 1];
        Prices { own, shared }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.own.len()
    }

    /// The price of a node.
    #[inline]
    pub fn at(&self, node: u32) -> C {
        self.own[node as usize].plus(self.shared[(node >> BLOCK) as usize])
    }

    /// Gives a node a price.
    pub fn set(&mut self, node: u32, price: C) {
        self.own[node as usize] = price.minus(self.shared[(node >> BLOCK) as usize]);
    }

    /// Adds `change` to the prices of `length` nodes from `start` on.
    pub fn shift(&mut self, start: usize, length: usize, change: C) {
        let (end, size) = (start + length, 1 << BLOCK);
        // The blocks that lie within the row as a whole.
        let (first, last) = (start.div_ceil(size), end >> BLOCK);
        let add = |slots: &mut [C]| slots.iter_mut().for_each(|slot| *slot = slot.plus(change));
        if first >= last {
            return add(&mut self.own[start..end]);
        }
        add(&mut self.own[start..first << BLOCK]);
        add(&mut self.shared[first..last]);
        add(&mut self.own[last << BLOCK..end]);
    }

    /// Puts the price of node `olds[n]` at `n`.
    pub(crate) fn renumber(&mut self, olds: &[u32]) {
        *self = Prices::new(olds.iter().map(|&old| self.at(old)).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_any_place_and_length_are_shifted_as_one_by_one() {
        let (mut prices, mut plain) = (Prices::new(vec![0i64; 1_000]), vec![0i64; 1_000]);
        for turn in 0..2_000usize {
            let (start, length) = (turn * 37 % 1_000, turn * 61 % 700);
            let length = length.min(1_000 - start);
            prices.shift(start, length, turn as i64);
            plain[start..start + length].iter_mut().for_each(|price| *price += turn as i64);
            prices.set(start as u32, -5);
            plain[start] = -5;
        }
        assert!((0u32..).zip(&plain).all(|(node, price)| prices.at(node) == *price));
        let olds: Vec<u32> = (0..1_000).rev().collect();
        prices.renumber(&olds);
        assert!((0u32..).zip(plain.iter().rev()).all(|(node, price)| prices.at(node) == *price));
    }
}
