//! A plan's claims about its cycles, and the check that any member can make of them.
//!
//! The check runs no solver and trusts no number in the claim. It recomputes the value and the
//! bound exactly from the published arcs.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{CertificateError, Directions, ResidualArc, dual_bound, net_gains};
use crate::solver::score::Score;

/// One hop of a cycle: over the channel `label` from `tail` to `head`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Move {
    /// The channel.
    pub label: u64,
    /// The paying node.
    pub tail: u32,
    /// The receiving node.
    pub head: u32,
}

/// A cycle as it is claimed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimedCycle {
    /// The hops; each starts where the one before ends, the first where the last ends.
    pub moves: Vec<Move>,
    /// The cycle's amount, in msat.
    pub amount_msat: u64,
}

/// A plan's stated value, with its bound and the proof of that bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// One price per node, in ppm.
    pub potentials: Vec<i64>,
    /// The total value of the cycles, in millionths of a msat.
    pub value: i128,
    /// The upper bound that the potentials prove for any circulation, in millionths of a msat.
    pub bound: i128,
}

/// The first violation in a claim.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClaimError {
    /// The potentials or scores do not match the arcs.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// A cycle includes a node that published no summary.
    #[error("cycle {cycle} includes a node that published no summary")]
    Stranger {
        /// The cycle.
        cycle: usize,
    },
    /// A cycle has a zero amount, or fewer than two hops.
    #[error("cycle {cycle} has a zero amount, or fewer than two hops")]
    Empty {
        /// The cycle.
        cycle: usize,
    },
    /// A hop over a channel direction that nobody published.
    #[error(
        "cycle {cycle} uses channel {label} from {} to {}, which was not offered",
        .hop.tail, .hop.head, label = .hop.label
    )]
    Unpublished {
        /// The cycle.
        cycle: usize,
        /// The hop.
        hop: Move,
    },
    /// A hop that does not start where the one before ends.
    #[error("cycle {cycle} is not connected at node {}", .hop.tail)]
    Broken {
        /// The cycle.
        cycle: usize,
        /// The hop that starts elsewhere.
        hop: Move,
    },
    /// A cycle that visits a node twice.
    #[error("cycle {cycle} visits node {node} twice")]
    NodeTwice {
        /// The cycle.
        cycle: usize,
        /// The node.
        node: u32,
    },
    /// The cycles together move more over a direction than was published.
    #[error(
        "the flow on channel {} from {} to {} exceeds the published offer",
        .hop.label, .hop.tail, .hop.head
    )]
    OverCapacity {
        /// The direction.
        hop: Move,
    },
    /// The cycles do not have the stated value.
    #[error("the cycles are worth {found}, not {stated}")]
    Value {
        /// As claimed.
        stated: i128,
        /// As recomputed.
        found: i128,
    },
    /// The potentials do not prove the stated bound.
    #[error("the potentials prove {found}, not {stated}")]
    Bound {
        /// As claimed.
        stated: i128,
        /// As recomputed.
        found: i128,
    },
}

/// Checks that `cycles` are cycles of the published `arcs` within their capacities, that they have
/// the claimed value, and that the potentials prove the claimed bound. Returns the gap: the most by
/// which another circulation could be better.
///
/// # Errors
/// The first violation: cycles in order, then directions, then value, then bound.
pub fn check_claim(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    cycles: &[ClaimedCycle],
    claim: &Claim,
) -> Result<i128, ClaimError> {
    let bound = dual_bound(nodes, arcs, scores, &claim.potentials)?;
    let value = claimed_value(nodes, arcs, scores, cycles)?;
    if value != claim.value {
        return Err(ClaimError::Value { stated: claim.value, found: value });
    }

    if bound != claim.bound {
        return Err(ClaimError::Bound { stated: claim.bound, found: bound });
    }
    Ok(bound - value)
}

/// The total value of `cycles`, in millionths of a msat.
///
/// # Errors
/// Like [`check_claim`], except that there is no stated value or bound to compare.
pub(crate) fn claimed_value(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    cycles: &[ClaimedCycle],
) -> Result<i128, ClaimError> {
    if arcs.len() != scores.len() {
        let wanted = arcs.len();
        let found = scores.len();
        return Err(CertificateError::Length { list: "scores", wanted, found }.into());
    }

    let arcs = &*net_gains(arcs);
    let directions = Directions::new(arcs, scores);
    let mut moved = vec![0u128; directions.count()];
    // For each node, one more than the index of the last cycle that visited it.
    let mut visited = vec![0usize; nodes as usize];
    for (index, cycle) in cycles.iter().enumerate() {
        for direction in check_cycle(arcs, &directions, index, cycle, &mut visited)? {
            moved[direction as usize] += u128::from(cycle.amount_msat);
        }
    }
    value(arcs, scores, &directions, &moved)
}

/// Checks the cycle with the index `cycle`, and returns its directions in order.
fn check_cycle(
    arcs: &[ResidualArc],
    directions: &Directions,
    cycle: usize,
    claimed: &ClaimedCycle,
    visited: &mut [usize],
) -> Result<Vec<u32>, ClaimError> {
    let moves = &claimed.moves;
    // A cycle needs at least two hops and a positive amount.
    let Some(last) = moves.last().filter(|_| moves.len() > 1 && claimed.amount_msat > 0) else {
        return Err(ClaimError::Empty { cycle });
    };

    let mut here = last.head;
    let mut found = Vec::with_capacity(moves.len());
    for &hop in moves {
        if hop.tail != here {
            return Err(ClaimError::Broken { cycle, hop });
        }
        here = hop.head;

        let direction = directions.find(arcs, hop.label, hop.tail, hop.head);
        let unpublished = ClaimError::Unpublished { cycle, hop };
        let Some((direction, visit)) = direction.zip(visited.get_mut(hop.tail as usize)) else {
            return Err(unpublished);
        };
        if std::mem::replace(visit, cycle + 1) == cycle + 1 {
            return Err(ClaimError::NodeTwice { cycle, node: hop.tail });
        }
        found.push(direction);
    }
    Ok(found)
}

/// The total value of moving `moved[d]` over each direction `d`. Fails if one exceeds its capacity.
fn value(
    arcs: &[ResidualArc],
    scores: &[Score],
    directions: &Directions,
    moved: &[u128],
) -> Result<i128, ClaimError> {
    let mut sum = 0i128;
    for (direction, &amount) in (0u32..).zip(moved).filter(|(_, amount)| **amount > 0) {
        let first = arcs[directions.arcs(direction)[0] as usize];
        let hop = Move { label: first.label, tail: first.tail, head: first.head };
        let worth = u64::try_from(amount).ok();
        let worth = worth.and_then(|amount| directions.worth(arcs, scores, direction, amount));
        sum += worth.ok_or(ClaimError::OverCapacity { hop })?;
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::super::solve;
    use super::*;

    fn arc(tail: u32, head: u32, capacity_msat: u64, value_ppm: i64, label: u64) -> ResidualArc {
        ResidualArc { tail, head, capacity_msat, value_ppm, label }
    }

    const SCORES: [Score; 4] = [Score::ZERO; 4];

    /// A triangle, one of its channels with a second, worse piece.
    fn published() -> Vec<ResidualArc> {
        vec![
            arc(0, 1, 900, 10, 1),
            arc(1, 2, 700, 10, 2),
            arc(2, 0, 500, 8, 3),
            arc(2, 0, 900, -5, 3),
        ]
    }

    fn claimed(amount_msat: u64) -> ClaimedCycle {
        let hop = |label, tail, head| Move { label, tail, head };
        ClaimedCycle { moves: vec![hop(1, 0, 1), hop(2, 1, 2), hop(3, 2, 0)], amount_msat }
    }

    /// The optimum: 500 at 28 and 200 at 15.
    fn claim() -> Claim {
        let best = solve(3, &published(), &SCORES).unwrap();
        Claim { potentials: best.potentials, value: 17_000, bound: 17_000 }
    }

    fn check(cycles: &[ClaimedCycle], claim: &Claim) -> Result<i128, ClaimError> {
        check_claim(3, &published(), &SCORES, cycles, claim)
    }

    #[test]
    fn an_optimum_has_no_gap_however_it_is_cut() {
        assert_eq!(check(&[claimed(700)], &claim()), Ok(0));
        assert_eq!(check(&[claimed(300), claimed(400)], &claim()), Ok(0));
    }

    #[test]
    fn a_lesser_plan_states_its_gap() {
        let claim = Claim { value: 500 * 28, ..claim() };
        assert_eq!(check(&[claimed(500)], &claim), Ok(3_000));
        let nothing = Claim { value: 0, ..claim };
        assert_eq!(check(&[], &nothing), Ok(17_000));
    }

    #[test]
    fn every_perturbation_is_refused_by_name() {
        let good = claim();
        let value = |stated, found| Err(ClaimError::Value { stated, found });
        assert_eq!(check(&[claimed(699)], &good), value(17_000, 17_000 - 15));
        assert_eq!(
            check(&[claimed(700)], &Claim { value: 17_001, ..claim() }),
            value(17_001, 17_000)
        );
        let over = Move { label: 2, tail: 1, head: 2 };
        assert_eq!(check(&[claimed(701)], &good), Err(ClaimError::OverCapacity { hop: over }));
        let bound = Claim { bound: 16_999, ..claim() };
        let refused = Err(ClaimError::Bound { stated: 16_999, found: 17_000 });
        assert_eq!(check(&[claimed(700)], &bound), refused);
        let mut prices = claim();
        prices.potentials[1] -= 3;
        assert!(matches!(check(&[claimed(700)], &prices), Err(ClaimError::Bound { .. })));
        prices.potentials.pop();
        assert!(matches!(check(&[claimed(700)], &prices), Err(ClaimError::Certificate(_))));
        assert_eq!(check(&[claimed(0)], &good), Err(ClaimError::Empty { cycle: 0 }));
        let mut broken = claimed(700);
        broken.moves.swap(0, 1);
        assert!(matches!(check(&[broken], &good), Err(ClaimError::Broken { cycle: 0, .. })));
        let mut unknown = claimed(700);
        unknown.moves[1].label = 3;
        let hop = unknown.moves[1];
        assert_eq!(check(&[unknown], &good), Err(ClaimError::Unpublished { cycle: 0, hop }));
        let mut twice = claimed(300);
        twice.moves.extend(claimed(300).moves);
        assert_eq!(check(&[twice], &good), Err(ClaimError::NodeTwice { cycle: 0, node: 0 }));
    }
}
