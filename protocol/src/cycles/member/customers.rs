//! Separates the node's forwards that were cycles from those of its customers (D7).

use super::Member;
use crate::cycles::limits::NODE_CLOCK_MS;
use crate::cycles::node::Forward;
use std::collections::{BTreeMap, BTreeSet};

/// Rows of a forwarding history by their amounts: each one's settlement time and index.
struct Rows(BTreeMap<[u64; 2], BTreeSet<(u64, usize)>>);

impl Rows {
    /// The rows with these amounts that settled from `from_ms` to `to_ms`, oldest first.
    fn between(
        &self,
        amounts_msat: [u64; 2],
        from_ms: u64,
        to_ms: u64,
    ) -> impl DoubleEndedIterator<Item = usize> {
        let rows = self.0.get(&amounts_msat).into_iter();
        rows.flat_map(move |rows| rows.range((from_ms, 0)..=(to_ms, usize::MAX)))
            .map(|(_, index)| *index)
    }
}

impl Member {
    /// Removes one row for each cycle that our node has forwarded, or may have, because a cycle is
    /// neither customer demand nor income. Further rows with the same amounts are customers', and
    /// stay.
    pub fn retain_customer_forwards<T>(&self, history: &mut Vec<T>, read: impl Fn(&T) -> Forward) {
        let mut rows = Rows(BTreeMap::new());
        for (index, forward) in history.iter().map(read).enumerate() {
            rows.0.entry(forward.amounts_msat).or_default().insert((forward.settled_ms, index));
        }

        // Each cycle accounts for one row: the first of its candidates that no other cycle has
        // taken.
        let mut cycle_rows = BTreeSet::new();
        let mut mark_first_unmarked = |candidates: &mut dyn Iterator<Item = usize>| {
            for index in candidates {
                if cycle_rows.insert(index) {
                    break;
                }
            }
        };

        // Forwards that were journaled with their settlement time match exactly.
        for (_, forward) in &self.state.additions.forwards {
            let settled_ms = forward.settled_ms;
            mark_first_unmarked(&mut rows.between(forward.amounts_msat, settled_ms, settled_ms));
        }
        // A forward that was journaled without that time matches the newest row that can have
        // settled before we recorded it.
        for (booked_ms, amounts_msat) in &self.state.forwards {
            let latest_ms = booked_ms.saturating_add(NODE_CLOCK_MS);
            mark_first_unmarked(&mut rows.between(*amounts_msat, 0, latest_ms).rev());
        }
        // A cycle that we have agreed to forward may have settled without our having noticed yet.
        for attempt in self.state.open.values().filter(|attempt| !attempt.is_opener()) {
            let earliest_ms = attempt.started_ms.saturating_sub(NODE_CLOCK_MS);
            mark_first_unmarked(&mut rows.between(attempt.amounts_msat, earliest_ms, u64::MAX));
        }

        let mut indices = 0..;
        history.retain(|_| indices.next().is_some_and(|index| !cycle_rows.contains(&index)));
    }
}
