//! The 13-node networks of experiment B7, and the helpers with which B9 generates random networks.

use crate::benchmarks::BenchError;
use debal_rebalance::engine::simulated::{SimulatedChannel, read};
use debal_rebalance::search::graph::Policy;
use rand::RngExt;
use rand::seq::IndexedRandom;
use sim_cluster::random::{normal, stream};

/// Subgraphs of the public graph, by name. Our node is the first end of its channels.
pub fn shipped() -> Vec<(String, Vec<SimulatedChannel>)> {
    read(include_str!("../../../../agent/rebalance/tests/networks.txt"))
}

/// A random one of the `shipped` networks, in which all balances and policies but our own are drawn
/// anew.
pub fn drawn(seed: u64) -> Result<Vec<SimulatedChannel>, BenchError> {
    let mut rng = stream(seed, "small network", 0);
    let channels = shipped().choose(&mut rng).map(|(_, channels)| channels.clone());
    let mut channels = channels.ok_or_else(|| super::broken("no built-in network is available"))?;

    for channel in &mut channels {
        let is_ours = channel.ends.iter().any(|end| end == "me");
        if !is_ours {
            channel.local_sat = (channel.capacity_sat as f64 * share(&mut rng)) as u64;
        }

        // Our own policy is the first one, and stays as it is.
        for policy in channel.policies.iter_mut().skip(usize::from(is_ours)) {
            // Half of the rates are log-uniform, and the others uniform.
            let log_uniform_ppm = 1_500f64.powf(rng.random()).round() as u64;
            policy.ppm = if rng.random() { log_uniform_ppm } else { rng.random_range(1..=1_500) };
            policy.base_msat = [0, 0, 0, 100, 1_000].choose(&mut rng).copied().unwrap_or(0);
            policy.inbound_ppm =
                if rng.random_bool(0.15) { -rng.random_range(10..=200) } else { 0 };
        }
    }
    Ok(channels)
}

/// Draws one end's share of a channel. Half of all channels are drained to one side.
pub fn share(rng: &mut impl RngExt) -> f64 {
    match rng.random_range(0..4) {
        0 => rng.random_range(0.02..0.06),
        1 => rng.random_range(0.94..0.98),
        _ => rng.random_range(0.25..0.75),
    }
}

#[derive(Clone, Copy)]
pub struct LogNormal {
    pub median: f64,
    pub sigma: f64,
}

impl LogNormal {
    pub fn draw(self, rng: &mut impl RngExt) -> f64 {
        self.median * (self.sigma * normal(rng)).exp()
    }
}

/// A channel without base fees. `local_share` belongs to the first end.
pub fn simulated_channel(
    ends: [String; 2],
    capacity_sat: u64,
    local_share: f64,
    rates_ppm: [f64; 2],
) -> SimulatedChannel {
    let policy = |ppm: f64| Policy {
        ppm: ppm.round() as u64,
        delta: 40,
        min_msat: 1_000,
        // 99 % of the capacity, in msat.
        max_msat: capacity_sat * 990,
        ..Policy::default()
    };
    let local_sat = (capacity_sat as f64 * local_share) as u64;
    SimulatedChannel { ends, capacity_sat, local_sat, policies: rates_ppm.map(policy) }
}
