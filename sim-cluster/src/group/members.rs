//! Selects the members among a network's nodes.

use crate::random;
use debal_plan::topology::Graph;
use rand::seq::SliceRandom as _;

/// Two thirds of the nodes, and at least two.
pub(crate) fn default_count(nodes: usize) -> usize {
    (nodes * 2).div_ceil(3).max(2)
}

/// Draws random members in the way that invitations would spread: each new member has a channel to
/// an earlier one. If no such node is left, any other is taken.
pub(crate) fn draw_members(graph: &Graph, count: usize, seed: u64) -> Vec<usize> {
    let peers = graph.neighbours(|_| true);
    let mut others: Vec<usize> = (0..graph.nodes.len()).collect();
    others.shuffle(&mut random::stream(seed, "members", 0));
    let mut members = Vec::new();
    while members.len() < count && !others.is_empty() {
        let invited = |node: &usize| peers[*node].iter().any(|peer| members.contains(peer));
        let next = others.iter().position(invited).unwrap_or(0);
        members.push(others.remove(next));
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_is_a_channel_peer_of_an_earlier_one() {
        let graph = debal_plan::topology::embedded().unwrap();
        let peers = graph.neighbours(|_| true);
        for seed in 0..20 {
            let members = draw_members(&graph, default_count(12), seed);
            assert_eq!(members.len(), 8);
            for (at, member) in members.iter().enumerate().skip(1) {
                assert!(!members[..at].contains(member));
                assert!(peers[*member].iter().any(|peer| members[..at].contains(peer)));
            }
        }
    }
}
