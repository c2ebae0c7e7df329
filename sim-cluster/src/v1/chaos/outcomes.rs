//! How cycles ended, told by their legs alone.
//!
//! Each party of a cycle pays one leg and is paid by another under the same hash. If one of the two
//! was claimed and the other was not, the cycle is partial: that party has lost, or taken, an
//! amount.

use crate::chaos::Outcomes;
use debal_htlc::{Incoming, LegState, Outgoing};
use debal_protocol::LockHash;
use std::collections::BTreeMap;

impl Outcomes {
    /// Judges what all nodes say of all their legs.
    #[must_use]
    pub fn of(nodes: &[Vec<(LockHash, LegState)>]) -> Self {
        let mut cycles: BTreeMap<LockHash, Vec<&LegState>> = BTreeMap::new();
        for (hash, state) in nodes.iter().flatten() {
            cycles.entry(*hash).or_default().push(state);
        }
        let mut outcomes = Self::default();
        for parties in cycles.values() {
            let was_paid = |state: &&LegState| state.incoming == Incoming::Claimed;
            let has_paid = |state: &&LegState| matches!(state.outgoing, Outgoing::Paid { .. });
            if parties.iter().any(|party| was_paid(party) != has_paid(party)) {
                outcomes.partial_cycles += 1;
            } else if parties.iter().any(was_paid) {
                outcomes.cycles_committed += 1;
            } else if parties.iter().any(|party| party.outgoing != Outgoing::Unknown) {
                outcomes.cycles_rolled_back += 1;
            }
        }
        outcomes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::Secret;

    #[test]
    fn a_party_that_paid_and_was_not_paid_makes_a_cycle_partial() {
        let secret = Secret::new([1; 32]);
        let paid = Outgoing::Paid { secret };
        let back = Outgoing::Failed { reason: String::new() };
        let party = |hash: u8, incoming: &Incoming, outgoing: &Outgoing| {
            let (incoming, outgoing) = (incoming.clone(), outgoing.clone());
            (LockHash([hash; 32]), LegState { incoming, outgoing })
        };
        let (claimed, returned) = (Incoming::Claimed, Incoming::GivenBack);
        let one = vec![
            party(1, &claimed, &paid),
            party(2, &returned, &back),
            party(3, &returned, &paid),
            party(4, &returned, &Outgoing::Unknown),
        ];
        let other =
            vec![party(1, &claimed, &paid), party(2, &returned, &back), party(3, &claimed, &paid)];
        let seen = Outcomes::of(&[one, other]);
        let is = Outcomes { cycles_committed: 1, cycles_rolled_back: 1, partial_cycles: 1 };
        assert_eq!(seen, is);
    }
}
