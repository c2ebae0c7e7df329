//! Checks in one pass that a claimed circulation is optimal for the published arcs.
//!
//! The claim is untrusted, so all lengths and indices are checked, and sums use 128 bits. The check
//! says nothing about whether the arcs themselves are true.

use thiserror::Error;

use super::{ResidualArc, net_cost, net_gains};
use crate::solver::score::Score;

/// The first violation in a claimed optimum.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CertificateError {
    /// A list has the wrong length.
    #[error("{list} has {found} entries, expected {wanted}")]
    Length {
        /// The list: `scores`, `flows` or `potentials`.
        list: &'static str,
        /// The expected length.
        wanted: usize,
        /// The actual length.
        found: usize,
    },
    /// An arc names a node that does not exist.
    #[error("arc {arc} refers to unknown node {node}")]
    NodeOutOfRange {
        /// The arc.
        arc: u32,
        /// The node.
        node: u32,
    },
    /// An arc's flow exceeds its capacity.
    #[error("arc {arc} carries more than its capacity")]
    OverCapacity {
        /// The arc.
        arc: u32,
    },
    /// An arc has spare capacity, although more flow would gain.
    #[error("arc {arc} has spare capacity and would gain {gain_ppm} ppm")]
    Underused {
        /// The arc.
        arc: u32,
        /// The gain of more flow, at the claimed potentials.
        gain_ppm: i128,
    },
    /// An arc has flow, although less flow would gain.
    #[error("arc {arc} carries flow at a loss of {loss_ppm} ppm")]
    Overused {
        /// The arc.
        arc: u32,
        /// The loss of the flow, at the claimed potentials.
        loss_ppm: i128,
    },
    /// The bound does not fit 128 bits.
    #[error("the bound overflows 128 bits at arc {arc}")]
    BoundRange {
        /// The arc.
        arc: u32,
    },
    /// A node's inflow differs from its outflow.
    #[error("node {node} receives {surplus_msat} msat more than it sends")]
    NotConserved {
        /// The node.
        node: u32,
        /// The inflow minus the outflow, in msat.
        surplus_msat: i128,
    },
}

/// Checks in linear time that `flows_msat` is a circulation within the capacities, and that
/// `potentials` prove it optimal (complementary slackness). Gains in both directions of a channel
/// are netted first, as in [`super::solve`].
///
/// # Errors
/// The first violation found: lists, then arcs in order, then nodes in order.
pub fn certify(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    flows_msat: &[u64],
    potentials: &[i64],
) -> Result<(), CertificateError> {
    check_length("scores", arcs.len(), scores.len())?;
    check_length("flows", arcs.len(), flows_msat.len())?;
    check_length("potentials", nodes as usize, potentials.len())?;

    let arcs = &*net_gains(arcs);
    let mut surplus_msat = vec![0i128; potentials.len()];
    for (index, ((arc, &score), &flow)) in (0u32..).zip(arcs.iter().zip(scores).zip(flows_msat)) {
        let price = |node: u32| {
            let missing = CertificateError::NodeOutOfRange { arc: index, node };
            potentials.get(node as usize).map(|&price| i128::from(price)).ok_or(missing)
        };
        let reduced = net_cost(arc, score) + price(arc.tail)? - price(arc.head)?;

        if flow > arc.capacity_msat {
            return Err(CertificateError::OverCapacity { arc: index });
        }
        if reduced < 0 && flow < arc.capacity_msat {
            return Err(CertificateError::Underused { arc: index, gain_ppm: -reduced });
        }
        if reduced > 0 && flow > 0 {
            return Err(CertificateError::Overused { arc: index, loss_ppm: reduced });
        }

        surplus_msat[arc.tail as usize] -= i128::from(flow);
        surplus_msat[arc.head as usize] += i128::from(flow);
    }
    match (0u32..).zip(surplus_msat).find(|&(_, surplus)| surplus != 0) {
        Some((node, surplus_msat)) => Err(CertificateError::NotConserved { node, surplus_msat }),
        None => Ok(()),
    }
}

/// The upper bound that `potentials` prove on the value of any circulation, in millionths of a
/// msat. It is the sum of each arc's capacity times its positive reduced gain. Any potentials give
/// a valid bound, and optimal ones give the optimum.
///
/// # Errors
/// Lists of the wrong length, a node that does not exist, or a bound beyond 128 bits.
pub fn dual_bound(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    potentials: &[i64],
) -> Result<i128, CertificateError> {
    check_length("scores", arcs.len(), scores.len())?;
    check_length("potentials", nodes as usize, potentials.len())?;
    let mut bound = 0i128;
    for (index, (arc, &score)) in (0u32..).zip(net_gains(arcs).iter().zip(scores)) {
        let price = |node: u32| {
            let missing = CertificateError::NodeOutOfRange { arc: index, node };
            potentials.get(node as usize).map(|&price| i128::from(price)).ok_or(missing)
        };
        let reduced = net_cost(arc, score) + price(arc.tail)? - price(arc.head)?;
        let max_gain = (-reduced.min(0)).checked_mul(i128::from(arc.capacity_msat));
        let sum = max_gain.and_then(|max_gain| bound.checked_add(max_gain));
        bound = sum.ok_or(CertificateError::BoundRange { arc: index })?;
    }
    Ok(bound)
}

fn check_length(list: &'static str, wanted: usize, found: usize) -> Result<(), CertificateError> {
    if wanted == found { Ok(()) } else { Err(CertificateError::Length { list, wanted, found }) }
}
