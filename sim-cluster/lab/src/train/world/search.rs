//! Bidirectional breadth-first search for a shortest path over the arcs that are currently usable.

/// The adjacency lists of a graph, and scratch space that searches reuse.
#[derive(Debug)]
pub struct Search {
    /// For each node, its outgoing arcs with their heads.
    leaving: Vec<Vec<(u32, u32)>>,
    /// For each node, its incoming arcs with their tails.
    entering: Vec<Vec<(u32, u32)>>,
    /// The last visit to each node, by the forward search and by the backward search.
    reached: [Vec<Visit>; 2],
    /// Counts the searches, so that `reached` never has to be cleared.
    search_number: u32,
}

/// Records that a search has reached a node.
#[derive(Debug, Clone, Copy, Default)]
struct Visit {
    search_number: u32,
    /// The arc by which the node was reached, or `None` if the search began there.
    arc: Option<u32>,
}

impl Search {
    /// Indexes arcs that are given as `(tail, head)`.
    #[must_use]
    pub fn new(nodes: u32, arcs: &[(u32, u32)]) -> Self {
        let mut leaving = vec![Vec::new(); nodes as usize];
        let mut entering = vec![Vec::new(); nodes as usize];
        for (index, &(tail, head)) in (0u32..).zip(arcs) {
            leaving[tail as usize].push((index, head));
            entering[head as usize].push((index, tail));
        }
        let unseen = vec![Visit::default(); nodes as usize];
        Self { leaving, entering, reached: [unseen.clone(), unseen], search_number: 0 }
    }

    /// The arcs of a shortest path with at most `max_hops` arcs, all of them `usable`. `ends` are
    /// the arcs given to [`Self::new`]. Each step expands the smaller of the two frontiers.
    pub fn path(
        &mut self,
        from: u32,
        to: u32,
        max_hops: u32,
        ends: &[(u32, u32)],
        usable: impl Fn(u32) -> bool,
    ) -> Option<Vec<u32>> {
        self.search_number += 1;
        let search_number = self.search_number;
        let mut frontiers = [vec![from], vec![to]];
        for (side, start) in [from, to].into_iter().enumerate() {
            self.reached[side][start as usize] = Visit { search_number, arc: None };
        }

        for _ in 0..max_hops {
            let side = usize::from(frontiers[1].len() < frontiers[0].len());
            let lists = if side == 0 { &self.leaving } else { &self.entering };
            let mut next = Vec::new();
            for &node in &frontiers[side] {
                for &(arc, other) in &lists[node as usize] {
                    if self.reached[side][other as usize].search_number == search_number
                        || !usable(arc)
                    {
                        continue;
                    }
                    self.reached[side][other as usize] = Visit { search_number, arc: Some(arc) };
                    if self.reached[1 - side][other as usize].search_number == search_number {
                        return Some(self.path_through(other, ends));
                    }
                    next.push(other);
                }
            }

            if next.is_empty() {
                return None;
            }
            frontiers[side] = next;
        }
        None
    }

    /// The path through the node at which the two sides have met.
    fn path_through(&self, meeting: u32, ends: &[(u32, u32)]) -> Vec<u32> {
        let mut path = Vec::new();
        let mut node = meeting;
        while let Some(arc) = self.reached[0][node as usize].arc {
            path.push(arc);
            node = ends[arc as usize].0;
        }
        path.reverse();

        node = meeting;
        while let Some(arc) = self.reached[1][node as usize].arc {
            path.push(arc);
            node = ends[arc as usize].1;
        }
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_usable_path_within_the_hop_limit_is_found() {
        let ends = [(0, 1), (1, 2), (2, 3), (0, 3), (3, 0)];
        let mut search = Search::new(4, &ends);
        assert_eq!(search.path(0, 3, 5, &ends, |_| true), Some(vec![3]));
        assert_eq!(search.path(0, 3, 5, &ends, |arc| arc != 3), Some(vec![0, 1, 2]));
        assert_eq!(search.path(0, 3, 2, &ends, |arc| arc != 3), None);
        assert_eq!(search.path(1, 0, 9, &ends, |arc| arc != 4), None);
    }
}
