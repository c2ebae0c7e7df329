//! Tells where each hop's estimated success probability comes from, so that a plan credits the
//! graph neural network (GNN) only if it was used.

use crate::group::CyclePlanner;
use crate::group::market::Market;
use debal_protocol::cycles::limits::BUCKETS;
use debal_protocol::cycles::{Cycle, Hop, Scorer};

/// The knowledge behind the probability that a hop carries its amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HopSource {
    /// A member at one end has published the balance.
    Summary,
    /// Recent HTLCs have shown that the balance suffices.
    Observed,
    /// The GNN's estimate.
    Model,
    /// A simpler estimate than the GNN's: either one fixed distribution of balances, or the
    /// assumption that the side with the higher fee is the emptier one.
    Fallback,
}

impl CyclePlanner {
    /// The source for a hop between two nodes that are no parties of the cycle.
    fn remote_source(&self, index: u32, hop: &Hop, now_s: u64) -> HopSource {
        let arc = self.network.arc(index);
        let bound = self.beliefs.bound(self.network.direction(index), now_s);

        // A member publishes balances also when it offers nothing.
        let publishes = |node: u32| self.last_summaries.contains_key(&self.network.graph.key(node));
        let bucket_sat = arc.capacity_sat / u64::from(BUCKETS);
        let is_narrow = bound.high_sat.saturating_sub(bound.low_sat) <= 2 * bucket_sat;

        if is_narrow && (publishes(arc.from) || publishes(arc.to)) {
            HopSource::Summary
        } else if hop.amount_msat / 1_000 <= bound.low_sat {
            HopSource::Observed
        } else if self.beliefs.calibration().model_in_use {
            HopSource::Model
        } else {
            HopSource::Fallback
        }
    }

    /// The source of each of [`Self::hop_probabilities_ppm`].
    pub fn hop_sources(&self, cycle: &Cycle, now_s: u64) -> Vec<HopSource> {
        let is_party = |node: u32| cycle.party(self.network.graph.key(node)).is_some();
        let source = |(index, hop): (u32, &Hop)| {
            let arc = self.network.arc(index);
            if is_party(arc.from) || is_party(arc.to) {
                HopSource::Summary
            } else {
                self.remote_source(index, hop, now_s)
            }
        };
        self.arcs(cycle).unwrap_or_default().into_iter().zip(&cycle.hops).map(source).collect()
    }

    /// Takes the planned cycles out of a market. A cycle keeps the GNN as its `scorer` only if the
    /// GNN estimated one of its hops.
    pub(crate) fn take_cycles(&self, market: &mut Market<'_>) -> Vec<Cycle> {
        let mut cycles = std::mem::take(&mut market.cycles);
        for cycle in &mut cycles {
            if !self.hop_sources(cycle, market.now_s).contains(&HopSource::Model) {
                cycle.scorer = Scorer::Bounds;
            }
        }
        cycles
    }
}
