//! Proposes sets of nodes for cuts, by merging the ends of the links that the relaxation uses most.
//!
//! A set's excess is never overstated, because the cut would then exclude feasible flows.

use super::ChargeProblem;

/// The amount that must cross a set's border, outwards for a surplus and inwards for a deficit.
pub(super) struct Demand {
    /// The links of the border that have a charge.
    pub border: Vec<u32>,
    /// The set's surplus or deficit, less the capacity of the border's links without a charge.
    pub excess: i128,
}

/// The demands of single nodes, and of each set that arises when the ends of links are merged in
/// order of decreasing use.
pub(super) fn candidate_sets(tight: &ChargeProblem, used: &[i64]) -> Vec<Demand> {
    let nodes = tight.supplies.len();
    let mut set_of: Vec<u32> = (0..nodes as u32).collect();
    let mut members: Vec<Vec<u32>> = (0..nodes as u32).map(|node| vec![node]).collect();
    let mut incident = vec![Vec::new(); nodes];
    for (number, link) in (0u32..).zip(&tight.links).filter(|(_, link)| link.capacity > 0) {
        incident[link.tail as usize].push(number);
        incident[link.head as usize].push(number);
    }
    let demand = |set: &[u32], set_of: &[u32]| demand(tight, set, set_of, &incident);
    let mut demands: Vec<Demand> = members.iter().filter_map(|set| demand(set, &set_of)).collect();
    let mut order: Vec<u32> = (0..tight.links.len() as u32)
        .filter(|&link| used[link as usize] > 0 && tight.links[link as usize].capacity > 0)
        .collect();
    order.sort_by_key(|&link| std::cmp::Reverse(used[link as usize]));
    for link in order {
        let link = &tight.links[link as usize];
        let mut larger = set_of[link.tail as usize];
        let mut smaller = set_of[link.head as usize];
        if larger == smaller {
            continue;
        }
        if members[larger as usize].len() < members[smaller as usize].len() {
            std::mem::swap(&mut larger, &mut smaller);
        }
        let moved = std::mem::take(&mut members[smaller as usize]);
        moved.iter().for_each(|&node| set_of[node as usize] = larger);
        members[larger as usize].extend(moved);
        demands.extend(demand(&members[larger as usize], &set_of));
    }
    demands
}

/// The demand of one set; `None` if the border's links without a charge can carry all of it.
fn demand(
    tight: &ChargeProblem,
    set: &[u32],
    set_of: &[u32],
    incident: &[Vec<u32>],
) -> Option<Demand> {
    let net_supply: i128 = set.iter().map(|&node| i128::from(tight.supplies[node as usize])).sum();
    let mut border = Vec::new();
    let mut excess = net_supply.abs();
    for &node in set {
        for &number in &incident[node as usize] {
            let link = &tight.links[number as usize];
            let (near, far) =
                if net_supply > 0 { (link.tail, link.head) } else { (link.head, link.tail) };
            if near != node || set_of[far as usize] == set_of[node as usize] {
                continue;
            }
            if link.fixed_cost == 0 {
                excess -= i128::from(link.capacity);
            } else {
                border.push(number);
            }
        }
    }
    (excess > 0 && !border.is_empty()).then_some(Demand { border, excess })
}
