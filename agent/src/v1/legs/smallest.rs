//! The smallest leg, by today's fees on the chain.
//!
//! If the peer vanishes, a leg has to be claimed on the chain. One that this eats is not safe.

use crate::config::LightningConfig;
use crate::task;
use crate::v1::driver::DriverHandle;
use debal_htlc::{Error, HtlcNode};
use debal_protocol::Msat;
use debal_protocol::input::Input;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// An HTLC's output (172), its success transaction (706) and the sweep of that (some 450), in
/// weight units; the first two are BOLT 3's.
const CLAIM_WEIGHT: u64 = 1_330;
/// A claim may cost a tenth of its leg.
const CLAIMS_IN_A_LEG: u64 = 10;
/// Estimates change with blocks.
const LOOK_EVERY: Duration = Duration::from_secs(600);

/// The amount in force. Clones share it.
#[derive(Clone)]
pub(crate) struct SmallestLeg {
    amount: watch::Sender<Msat>,
    follows_chain: bool,
}

impl SmallestLeg {
    /// The configured amount; none where no legs are taken.
    pub(crate) fn new(config: Option<&LightningConfig>) -> Self {
        let config = config.filter(|config| config.settle);
        Self {
            amount: watch::Sender::new(config.map_or(Msat::ZERO, |it| it.caps.leg_min_msat)),
            follows_chain: config.is_some_and(|it| it.leg_min_follows_chain),
        }
    }

    pub(crate) fn now(&self) -> Msat {
        *self.amount.borrow()
    }

    /// Keeps it, and the core's, up to date.
    pub(crate) fn follow(
        self,
        node: Option<Arc<dyn HtlcNode>>,
        driver: &DriverHandle,
    ) -> Option<JoinHandle<()>> {
        let node = node.filter(|_| self.follows_chain)?;
        Some(task::spawn(self.run(node, driver.clone())))
    }

    async fn run(self, node: Arc<dyn HtlcNode>, driver: DriverHandle) {
        let (floor, mut warned) = (self.now(), false);
        loop {
            match market_rate(&*node).await {
                Ok(rate) => {
                    let amount = rate.map_or(floor, at_rate).max(floor);
                    let changed = self.amount.send_replace(amount) != amount;
                    if changed && driver.input(Input::SmallestLeg(amount)).await.is_err() {
                        return;
                    }
                }
                Err(error) if error.is_passing() || warned => {}
                Err(error) => {
                    warned = true;
                    tracing::warn!(
                        %error, sat = self.now().0 / 1_000,
                        "cannot adjust the minimum leg to on-chain fees; see `debal permissions settle`"
                    );
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// A private chain has no market: nodes there guess, up to 50 sat a byte.
async fn market_rate(node: &dyn HtlcNode) -> Result<Option<u64>, Error> {
    if matches!(node.info().await?.chain.as_str(), "regtest" | "simnet") {
        return Ok(None);
    }
    node.fee_rate().await
}

/// Sat per 1,000 weight units are msat per unit.
const fn at_rate(sat_per_kw: u64) -> Msat {
    Msat(sat_per_kw.saturating_mul(CLAIM_WEIGHT * CLAIMS_IN_A_LEG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_ten_claims_at_three_sat_a_byte() {
        assert_eq!([750, 12_500].map(at_rate), [Msat(9_975_000), Msat(166_250_000)]);
    }
}
