//! Removes the parts of a problem that leave no choice, before the search.
//!
//! If a node has only one neighbour, a flow without cycles runs between them in only one direction,
//! which the sign of the node's supply determines. If just one link has that direction, its flow is
//! known, so the node is removed and its supply moves to the neighbour. Repeating this removes the
//! leaves of hubs, and whole trees.

use super::ChargeProblem;

/// A smaller problem whose acyclic flows correspond one to one to those of the original.
pub(super) struct Presolved {
    pub problem: ChargeProblem,
    /// The cost of the flows on removed links.
    pub offset: i128,
    /// The original number of each link of `problem`.
    originals: Vec<usize>,
    /// The flow on each original link that was removed, and zero on the others.
    forced_flows: Vec<i64>,
}

impl Presolved {
    pub fn new(original: &ChargeProblem) -> Presolved {
        let mut reduction = Reduction::new(original);
        let mut pending: Vec<u32> = (0..original.supplies.len() as u32).collect();
        while let Some(node) = pending.pop() {
            pending.extend(reduction.remove_if_leaf(node));
        }

        let mut problem = ChargeProblem::default();
        let mut new_numbers = Vec::new();
        for (&supply, &removed) in reduction.supplies.iter().zip(&reduction.removed_nodes) {
            new_numbers.push(problem.supplies.len() as u32);
            if !removed {
                problem.supplies.push(supply);
            }
        }

        let originals: Vec<usize> =
            (0..original.links.len()).filter(|&link| reduction.kept_links[link]).collect();
        for &number in &originals {
            let mut link = original.links[number];
            link.tail = new_numbers[link.tail as usize];
            link.head = new_numbers[link.head as usize];
            problem.links.push(link);
        }

        let forced_flows = reduction.forced_flows;
        Presolved { problem, offset: original.cost(&forced_flows), originals, forced_flows }
    }

    /// The part of an original flow that lies on the remaining links.
    pub fn restrict(&self, flows: &[i64]) -> Vec<i64> {
        self.originals.iter().map(|&link| flows[link]).collect()
    }

    /// The original flow that corresponds to a flow of the smaller problem.
    pub fn expand(&self, flows: &[i64]) -> Vec<i64> {
        let mut whole = self.forced_flows.clone();
        for (&link, &flow) in self.originals.iter().zip(flows) {
            whole[link] = flow;
        }
        whole
    }

    /// Translates `support`, which flags the links that an optimal flow may use, from the smaller
    /// problem to the original. Removed links are flagged if they have a forced flow.
    pub fn expand_support(&self, support: &[bool]) -> Vec<bool> {
        let units: Vec<i64> = support.iter().map(|&marked| i64::from(marked)).collect();
        self.expand(&units).iter().map(|&flow| flow > 0).collect()
    }
}

/// The problem while nodes are being removed.
struct Reduction<'a> {
    original: &'a ChargeProblem,
    supplies: Vec<i64>,
    /// The links at each node. Removed links are dropped from a list when they reach its end.
    incident: Vec<Vec<usize>>,
    removed_nodes: Vec<bool>,
    kept_links: Vec<bool>,
    forced_flows: Vec<i64>,
}

impl<'a> Reduction<'a> {
    fn new(original: &'a ChargeProblem) -> Reduction<'a> {
        let mut incident = vec![Vec::new(); original.supplies.len()];
        let mut kept_links = vec![false; original.links.len()];
        for (number, link) in original.links.iter().enumerate() {
            if link.capacity >= link.minimum.max(1) && link.tail != link.head {
                kept_links[number] = true;
                incident[link.tail as usize].push(number);
                incident[link.head as usize].push(number);
            }
        }
        Reduction {
            original,
            supplies: original.supplies.clone(),
            incident,
            removed_nodes: vec![false; original.supplies.len()],
            kept_links,
            forced_flows: vec![0; original.links.len()],
        }
    }

    /// Removes `node` if it has one neighbour and no choice of links. Returns that neighbour.
    fn remove_if_leaf(&mut self, node: u32) -> Option<u32> {
        let links = &self.original.links;
        let incident = &mut self.incident[node as usize];
        while incident.pop_if(|link| !self.kept_links[*link]).is_some() {}

        let other_end = |link: usize| links[link].other_end(node);
        let neighbour = other_end(*incident.last()?);
        let kept = || incident.iter().rev().copied().filter(|&link| self.kept_links[link]);
        if kept().any(|link| other_end(link) != neighbour) {
            return None;
        }

        let supply = self.supplies[node as usize];
        if supply != 0 {
            let sender = if supply > 0 { node } else { neighbour };
            let mut candidates = kept().filter(|&link| links[link].tail == sender);
            let link = candidates.next()?;
            let fits = (links[link].minimum..=links[link].capacity).contains(&supply.abs());
            if !fits || candidates.next().is_some() {
                return None;
            }
            self.forced_flows[link] = supply.abs();
        }

        for link in incident.drain(..) {
            self.kept_links[link] = false;
        }
        self.supplies[neighbour as usize] += supply;
        self.removed_nodes[node as usize] = true;
        Some(neighbour)
    }
}
