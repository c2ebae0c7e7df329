//! Trouble that does not concern a healthy route must not delay that route's refill.
//!
//! `DEBAL_BUSY_SEEDS` sets the number of seeds.

use super::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const EPOCH_MINUTES: u64 = 10;

/// The healthy route leads from `source` over `hub` to `good`. Each sink has no other route than
/// its own channel with `source`.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    /// `source` has no balance towards them.
    dry_sinks: usize,
    unreadable_sinks: usize,
    /// Whether one more sink holds its HTLC.
    has_holder: bool,
    /// Whether the agent cannot read its node in the epoch in which `good` is drained.
    fails_reading: bool,
    drained_epoch: u64,
}

impl Trouble {
    const NONE: Self = Self {
        dry_sinks: 0,
        unreadable_sinks: 0,
        has_holder: false,
        fails_reading: false,
        drained_epoch: 0,
    };

    fn draw(seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        Self {
            dry_sinks: random.random_range(0..=5),
            unreadable_sinks: random.random_range(0..=3),
            has_holder: random.random(),
            fails_reading: random.random(),
            drained_epoch: random.random_range(0..30),
        }
    }

    fn node(self) -> BusyNode {
        let mut text = format!(
            "network elsewhere
             me source 100000000 95000000 0 0 0 0 0 0
             me good {TARGET_SAT} 1000000 0 0 0 0 0 0
             source hub 100000000 50000000 0 50 0 0 0 0
             hub good 100000000 50000000 0 50 0 0 0 0\n"
        );
        let mut faults = vec![None; self.dry_sinks];
        faults.extend(vec![Some(PeerFault::Unreadable); self.unreadable_sinks]);
        faults.extend(self.has_holder.then_some(Some(PeerFault::Holds)));

        for (index, fault) in faults.iter().enumerate() {
            let onward_sat = if fault.is_some() { 5_000_000 } else { 0 };
            text += &format!("me sink{index} 4000000 200000 0 0 0 0 0 0\n");
            text += &format!("source sink{index} 10000000 {onward_sat} 0 50 0 0 0 0\n");
        }

        let node = BusyNode::on(Network::new(&read(&text).swap_remove(0).1));
        for (index, fault) in faults.into_iter().enumerate() {
            node.world.network.set_fault(&format!("sink{index}"), fault);
        }
        node
    }

    /// The epochs from the drain of `good` to its refill; `None` if that takes over an hour.
    async fn refill_epochs(self) -> Option<u64> {
        let node = self.node();
        let mut agent = node.agent(50);
        for epoch in 0..self.drained_epoch {
            node.round(&mut agent, epoch * EPOCH_MINUTES).await;
        }
        node.world.network.forward_customer(node.customer("source", "good", 900_000).await).await;
        assert!(node.percent("good").await < 10);

        for waited in 0..6 {
            let minute = (self.drained_epoch + waited) * EPOCH_MINUTES;
            if self.fails_reading && waited == 0 {
                // The reading of the fees fails, which ends the pass.
                agent.read(NOW + minute * 60).await.unwrap();
                continue;
            }

            node.round(&mut agent, minute).await;
            if node.percent("good").await >= 45 {
                return Some(waited);
            }
        }
        None
    }
}

#[tokio::test(start_paused = true)]
async fn trouble_elsewhere_delays_a_refill_by_at_most_one_epoch() {
    let seeds = std::env::var("DEBAL_BUSY_SEEDS").map_or(12, |count| count.parse().unwrap());
    let undisturbed = Trouble::NONE.refill_epochs().await.unwrap();

    for seed in 0..seeds {
        let trouble = Trouble::draw(seed);
        let epochs = trouble.refill_epochs().await;
        let is_in_time = epochs.is_some_and(|epochs| epochs <= undisturbed + 1);
        assert!(is_in_time, "seed {seed}: {epochs:?} epochs with {trouble:?}");
    }
}
