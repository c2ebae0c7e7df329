//! Explains why there is no path.
//!
//! The limits are applied one after the other, from connectivity to fees. The first one that leaves
//! no route is reported, together with the value that would allow a route.

use std::collections::{BTreeMap, VecDeque};

use crate::solver::document::Value;
use crate::solver::paths::{PathArc, Query};

use super::PathFinder;
use crate::fault::Fault;

struct Diagnoser<'a> {
    finder: &'a PathFinder,
    query: &'a Query<'a>,
    /// The balance of each arc for which it is known.
    known_msat: BTreeMap<u32, u64>,
    /// The outgoing arcs of each node.
    outgoing: Vec<Vec<u32>>,
}

/// Builds the failure `no_path` for a query without a result.
pub fn no_path(finder: &PathFinder, query: &Query<'_>) -> Fault {
    let mut outgoing = vec![Vec::new(); finder.topology.nodes.len()];
    for (number, arc) in (0u32..).zip(finder.graph.arcs()) {
        outgoing[arc.tail as usize].push(number);
    }

    let known_msat = finder.known_msat.iter().copied().collect();
    Diagnoser { finder, query, known_msat, outgoing }.diagnose()
}

impl Diagnoser<'_> {
    fn diagnose(&self) -> Fault {
        let amount = self.query.amount_msat;
        let arcs = self.finder.graph.arcs();

        if !self.has_route(&|_| true) {
            let text = "the nodes are in different components of the graph";
            return failure("disconnected", text, None);
        }

        let is_enabled = |arc: u32| !arcs[arc as usize].disabled;
        if !self.has_route(&is_enabled) {
            let text = "every route has a channel that is disabled or announces no policy";
            return failure("disabled", text, None);
        }

        let capacity = |arc: u32| {
            let PathArc { max_htlc_msat, capacity_msat, .. } = arcs[arc as usize];
            max_htlc_msat.min(capacity_msat)
        };
        let has_capacity = |arc: u32, msat: u64| is_enabled(arc) && capacity(arc) >= msat;
        if !self.has_route(&|arc| has_capacity(arc, amount)) {
            let most = self.largest_amount(&capacity, &has_capacity);
            let text = format!(
                "insufficient capacity: a single path carries at most {most} msat, {amount} were \
                 requested; split the payment"
            );
            return failure("capacity", &text, Some(("most_msat", most)));
        }

        let meets_minimum = |arc: u32, msat: u64| {
            has_capacity(arc, amount) && arcs[arc as usize].min_htlc_msat <= msat
        };
        if !self.has_route(&|arc| meets_minimum(arc, amount)) {
            let least = self.smallest_amount(&meets_minimum);
            let text = format!(
                "too small: every route has a channel whose minimum HTLC is {least} msat or more"
            );
            return failure("minimum", &text, Some(("least_msat", least)));
        }

        let balance = |arc: u32| self.known_msat.get(&arc).copied().unwrap_or(u64::MAX);
        let has_balance = |arc: u32, msat: u64| meets_minimum(arc, amount) && balance(arc) >= msat;
        let Some(hops) = self.fewest_hops(&|arc| has_balance(arc, amount)) else {
            let most = self.largest_amount(&balance, &has_balance);
            let text = format!(
                "insufficient balance: a single path carries at most {most} msat, {amount} were \
                 requested"
            );
            return failure("balances", &text, Some(("most_msat", most)));
        };

        let limit = self.query.max_hops;
        if hops > limit {
            let text = format!("the shortest route has {hops} hops, above the limit of {limit}");
            return failure("hops", &text, Some(("fewest_hops", u64::from(hops))));
        }
        self.diagnose_fees()
    }

    /// Some route can carry the amount itself, so the fees are the obstacle.
    fn diagnose_fees(&self) -> Fault {
        let without_limit = Query { max_fee_msat: u64::MAX, ..self.query.clone() };
        let Some(fee) = self.finder.lowest_fee_msat(&without_limit) else {
            let text =
                "no route within the hop limit can carry the amount plus the fees of later hops";
            return failure("limits", text, None);
        };

        let limit = self.query.max_fee_msat;
        let text = format!("the cheapest path costs {fee} msat, above the limit of {limit}");
        failure("fee", &text, Some(("least_fee_msat", fee)))
    }

    /// The largest amount that has a route, by binary search over the arcs' upper limits.
    fn largest_amount(&self, limit: &dyn Fn(u32) -> u64, allows: &dyn Fn(u32, u64) -> bool) -> u64 {
        let arc_count = self.finder.graph.arcs().len() as u32;
        let mut limits: Vec<u64> = (0..arc_count).map(limit).collect();
        limits.sort_unstable();

        let routable = limits.partition_point(|&msat| self.has_route(&|arc| allows(arc, msat)));
        limits[..routable].last().copied().unwrap_or(0)
    }

    /// The smallest amount that has a route, by binary search over the arcs' minimum HTLCs.
    fn smallest_amount(&self, allows: &dyn Fn(u32, u64) -> bool) -> u64 {
        let arcs = self.finder.graph.arcs();
        let mut minimums: Vec<u64> = arcs.iter().map(|arc| arc.min_htlc_msat).collect();
        minimums.sort_unstable();

        let first = minimums.partition_point(|&msat| !self.has_route(&|arc| allows(arc, msat)));
        minimums.get(first).copied().unwrap_or(u64::MAX)
    }

    fn has_route(&self, is_allowed: &dyn Fn(u32) -> bool) -> bool {
        self.fewest_hops(is_allowed).is_some()
    }

    /// The length of the shortest route over the allowed arcs, by breadth-first search.
    fn fewest_hops(&self, is_allowed: &dyn Fn(u32) -> bool) -> Option<u32> {
        let arcs = self.finder.graph.arcs();
        let query = self.query;

        // If a circular payment names only one of its ends, the other must be a different channel.
        let named_arc =
            query.first_arc.xor(query.last_arc).filter(|_| query.source == query.target);
        // The two arcs of a channel differ only in the lowest bit of their numbers.
        let is_allowed = |arc: u32| is_allowed(arc) && named_arc != Some(arc ^ 1);

        let mut reached = vec![false; self.outgoing.len()];
        let mut queue = VecDeque::from([(query.source, 0)]);
        while let Some((node, hops)) = queue.pop_front() {
            for &arc in self.outgoing[node as usize].iter().filter(|arc| is_allowed(**arc)) {
                let is_wrong_first = hops == 0 && query.first_arc.is_some_and(|first| first != arc);
                let head = arcs[arc as usize].head;
                if is_wrong_first || (head == query.source && head != query.target) {
                    continue;
                }

                if head == query.target {
                    if query.last_arc.is_none_or(|last| last == arc) {
                        return Some(hops + 1);
                    }
                } else if !std::mem::replace(&mut reached[head as usize], true) {
                    queue.push_back((head, hops + 1));
                }
            }
        }
        None
    }
}

/// Builds the failure. `cause` names the limit for scripts, and `threshold` is the name and value
/// that would allow a route.
fn failure(cause: &str, text: &str, threshold: Option<(&str, u64)>) -> Fault {
    let mut blame = vec![("why".to_owned(), Value::text(cause))];
    blame.extend(threshold.map(|(name, value)| (name.to_owned(), Value::text(value))));
    Fault::invalid("no_path", format!("no path: {text}")).blaming(Value::Table(blame))
}
