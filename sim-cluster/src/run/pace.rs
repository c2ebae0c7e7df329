//! Slows a scenario down until the machine keeps up with it.
//!
//! Agents act once an epoch. If payments queue for the CPU, the agents decide on outdated balances,
//! and the results reflect the machine's speed instead of the way of rebalancing.

use super::RunPlan;
use crate::launch::Backend;
use std::time::{Duration, Instant};

pub(crate) const MAX_SLOWDOWN: u32 = 64;
/// The CPU time of one payment over LDK nodes, in a debug build.
const PAYMENT_CPU_S: f64 = 0.08;
/// The CPU time that one node uses in an epoch, in a debug build.
const NODE_EPOCH_CPU_S: f64 = 0.12;
/// The CPU time of one payment over lnd nodes.
const LND_PAYMENT_CPU_S: f64 = 0.25;
const PROBE: Duration = Duration::from_millis(500);
/// A longer gap between two readings of the clock means that the thread did not run.
const PREEMPTED: Duration = Duration::from_micros(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The slowdown follows from the free CPU time, and doubles if an arm still falls behind.
    Automatic,
    Fixed {
        slowdown: u32,
    },
}

/// Measures how many cores are free, by spinning threads for a moment and adding up the time for
/// which they ran. Unlike the load average, this includes the effect of CPU affinity and of a
/// container's quota.
pub(super) fn available_cores() -> f64 {
    // Use more threads than cores, as a cluster does.
    let threads = 2 * std::thread::available_parallelism().map_or(1, usize::from).min(8);
    let end = Instant::now() + PROBE;
    let ran: Duration = std::thread::scope(|scope| {
        let probes: Vec<_> = (0..threads).map(|_| scope.spawn(|| time_on_cpu(end))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok()).sum()
    });
    ran.div_duration_f64(PROBE)
}

fn time_on_cpu(end: Instant) -> Duration {
    let mut ran = Duration::ZERO;
    let mut last = Instant::now();
    while last < end {
        let now = Instant::now();
        if now - last < PREEMPTED {
            ran += now - last;
        }
        last = now;
    }
    ran
}

pub(super) fn needed_cores(plan: &RunPlan) -> f64 {
    let per_second = |count: usize, ms: u64| count as f64 * 1_000.0 / ms as f64;
    let payment_s = if plan.backend == Backend::Lnd { LND_PAYMENT_CPU_S } else { PAYMENT_CPU_S };
    payment_s * per_second(plan.payments.len(), plan.duration_ms)
        + NODE_EPOCH_CPU_S * per_second(plan.graph.nodes.len(), plan.epoch_ms)
}

pub(super) fn slowdown_for(needed_cores: f64, available_cores: f64) -> u32 {
    ((needed_cores / available_cores).ceil() as u32).clamp(1, MAX_SLOWDOWN)
}

/// Stretches a plan, so that the same payments fall into the same epochs over a longer time.
pub(super) fn slowed(plan: &RunPlan, slowdown: u32) -> RunPlan {
    let factor = u64::from(slowdown);
    let mut slowed = plan.clone();
    slowed.epoch_ms *= factor;
    slowed.duration_ms *= factor;
    for payment in &mut slowed.payments {
        payment.at_ms *= factor;
    }
    slowed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowdown_covers_the_missing_cpu_time() {
        let slowdowns = [8.0, 1.0, 0.4, 0.0].map(|available| slowdown_for(0.9, available));
        assert_eq!(slowdowns, [1, 1, 3, MAX_SLOWDOWN]);
    }
}
