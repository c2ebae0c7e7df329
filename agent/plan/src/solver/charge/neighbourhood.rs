//! Large neighbourhood search: solves the problem exactly on a small region of the network, while
//! the flow elsewhere stays as it is.
//!
//! This finds changes that need several links at once, which simulated annealing rarely finds.
//! Links with a minimum amount often require such changes. The random generator has a fixed seed,
//! so every machine takes the same regions.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::search::Ties;
use super::{ChargeProblem, ChargedLink, Progress, presolve_and_search};

/// The number of links in the first region, which is also the minimum.
const MIN_LINKS: usize = 40;
/// The search of a region stops after this many branch-and-bound nodes. Many short searches gain
/// more than few long ones.
const MAX_NODES: u64 = 5;
/// A region grows over a used link this many times as often as over another.
const USED_LINK_WEIGHT: usize = 8;
/// Setting up a region is estimated to take this many operations for each link of the whole
/// problem, plus `SETUP_WORK`.
const SETUP_WORK_PER_LINK: u64 = 50;
const SETUP_WORK: u64 = 50_000;

pub(super) struct Neighbourhoods {
    rng: ChaCha8Rng,
    /// The number of links in the next region. It grows after a region's optimum was proven, and
    /// shrinks after a search that was cut short.
    links: usize,
}

impl Neighbourhoods {
    pub fn new() -> Neighbourhoods {
        Neighbourhoods { rng: ChaCha8Rng::seed_from_u64(0), links: MIN_LINKS }
    }

    /// Whether a region is much smaller than the problem.
    pub fn suits(problem: &ChargeProblem) -> bool {
        problem.links.len() >= 5 * MIN_LINKS
    }

    /// Solves one region again, and changes `flows` to the result, which may have cycles. Returns
    /// an estimate of the operations that this took.
    pub fn improve(
        &mut self,
        problem: &ChargeProblem,
        flows: &mut [i64],
        keep_going: &mut dyn FnMut() -> bool,
    ) -> u64 {
        let region = self.choose_region(problem, flows);

        // Build the region's own problem. Its nodes are renumbered, and their supplies are the net
        // amounts that the current flow sends from them over the region's links.
        let mut new_numbers = vec![None; problem.supplies.len()];
        let mut part = ChargeProblem::default();
        for &number in &region {
            let link = problem.links[number];
            let [tail, head] = [link.tail, link.head].map(|node| {
                *new_numbers[node as usize].get_or_insert_with(|| {
                    part.supplies.push(0);
                    part.supplies.len() as u32 - 1
                })
            });
            part.supplies[tail as usize] += flows[number];
            part.supplies[head as usize] -= flows[number];
            part.links.push(ChargedLink { tail, head, ..link });
        }

        let start: Vec<i64> = region.iter().map(|&link| flows[link]).collect();
        let watch = &mut |progress: &Progress| progress.nodes < MAX_NODES && keep_going();
        let mut work = SETUP_WORK_PER_LINK * problem.links.len() as u64 + SETUP_WORK;
        if let Ok(outcome) = presolve_and_search(&part, Some(&start), Ties::Ignore, watch) {
            work += outcome.work;

            // Resize the next region by a sixteenth, up to a third of the whole problem.
            let change = self.links / 16;
            let links =
                if outcome.best.is_proven() { self.links + change } else { self.links - change };
            self.links = links.min(problem.links.len() / 3).max(MIN_LINKS);

            region.iter().zip(outcome.best.flows).for_each(|(&link, flow)| flows[link] = flow);
        }
        work
    }

    /// The links among a connected set of nodes, which grows at random and prefers used links.
    fn choose_region(&mut self, problem: &ChargeProblem, flows: &[i64]) -> Vec<usize> {
        let mut incident = vec![Vec::new(); problem.supplies.len()];
        let mut seeds = Vec::new();
        for (number, link) in problem.links.iter().enumerate().filter(|(_, link)| link.capacity > 0)
        {
            incident[link.tail as usize].push(number);
            incident[link.head as usize].push(number);
            seeds.extend((flows[number] > 0).then_some(link.tail));
        }

        let mut region = Vec::new();
        let mut is_inside = vec![false; incident.len()];
        let mut frontier = Vec::new();
        while region.len() < self.links {
            let source = if frontier.is_empty() { &mut seeds } else { &mut frontier };
            if source.is_empty() {
                break;
            }
            let node = source.swap_remove(self.rng.random_range(0..source.len() as u32) as usize);
            if std::mem::replace(&mut is_inside[node as usize], true) {
                continue;
            }

            for &link in &incident[node as usize] {
                let other = problem.links[link].other_end(node);
                if is_inside[other as usize] {
                    region.push(link);
                } else {
                    let weight = if flows[link] > 0 { USED_LINK_WEIGHT } else { 1 };
                    frontier.extend(std::iter::repeat_n(other, weight));
                }
            }
        }
        region
    }
}
