//! The 13-node networks of B7: those on which the real tools were measured, and random variants.

use crate::benchmarks::BenchError;
use debal_rebalance::engine::simulated::{SimulatedChannel, read};
use rand::Rng;
use rand::seq::IndexedRandom;
use sim_cluster::random::stream;

/// Subgraphs of the public graph, by name. Our node is the first end of its channels.
pub fn shipped() -> Vec<(String, Vec<SimulatedChannel>)> {
    read(include_str!("../../../../agent/rebalance/tests/networks.txt"))
}

/// A shipped network in which all balances and policies but our own are drawn anew.
pub fn drawn(seed: u64) -> Result<Vec<SimulatedChannel>, BenchError> {
    let mut rng = stream(seed, "small network", 0);
    let lines = shipped().choose(&mut rng).map(|(_, lines)| lines.clone());
    let mut lines = lines.ok_or_else(|| super::broken("no built-in network is available"))?;
    for line in &mut lines {
        let ours = line.ends.iter().any(|end| end == "me");
        if !ours {
            line.local_sat = (line.capacity_sat as f64 * share(&mut rng)) as u64;
        }
        for policy in line.policies.iter_mut().skip(usize::from(ours)) {
            let low = 1_500f64.powf(rng.random()).round() as u64;
            policy.ppm = if rng.random() { low } else { rng.random_range(1..=1_500) };
            policy.base_msat = [0, 0, 0, 100, 1_000].choose(&mut rng).copied().unwrap_or(0);
            policy.inbound_ppm =
                if rng.random_bool(0.15) { -rng.random_range(10..=200) } else { 0 };
        }
    }
    Ok(lines)
}

/// Draws one end's share of a channel. Half of all channels are drained to one side.
pub fn share(rng: &mut impl Rng) -> f64 {
    match rng.random_range(0..4) {
        0 => rng.random_range(0.02..0.06),
        1 => rng.random_range(0.94..0.98),
        _ => rng.random_range(0.25..0.75),
    }
}
