//! Estimates the distribution of each channel's balance in a Lightning graph.
//!
//! The inputs of the [`Network`] are the public policies, and the bounds on balances that the node
//! knows. The outputs for a channel's two directions are added to form the logits of one histogram,
//! so the balances of both directions add up to the capacity.

mod distribution;
mod inputs;
mod rule;
pub mod score;

pub use distribution::{BINS, Distribution};
pub use inputs::{KnownBounds, Topology};
pub use rule::Bimodal;

use super::Network;
use crate::model::{Kind, ModelError, ModelFile};
use crate::{NotFinite, check_finite};

/// The shipped model.
pub const MODEL: &[u8] = include_bytes!("../../../models/balances.model");
/// The prefix of a balance model's name. Only the name distinguishes it from a demand model, which
/// has the same shapes.
pub const NAME: &str = "balances";

/// A trained model of balances.
#[derive(Clone, Debug)]
pub struct BalanceModel(Box<Network>);

impl BalanceModel {
    /// The model in a file.
    ///
    /// # Errors
    /// The file has a different kind of model.
    pub fn new(file: &ModelFile) -> Result<Self, ModelError> {
        if file.kind != Kind::Arcs || !file.name.starts_with(NAME) {
            return Err(ModelError::OtherKind { found: file.kind.name(), wanted: NAME });
        }
        Ok(Self(Box::new(Network::from_tensors(&file.tensors)?)))
    }

    /// The shipped model.
    ///
    /// # Errors
    /// The embedded file is not a valid balance model.
    pub fn shipped() -> Result<Self, ModelError> {
        Self::new(&ModelFile::read(MODEL)?)
    }

    /// For each channel, the distribution of the share that its first end holds. All bins are
    /// equally likely if the network's result is not finite.
    pub fn predict(&self, topology: &Topology, known: &[KnownBounds]) -> Vec<Distribution> {
        let flat = Distribution::from_weights([1.0; BINS]);
        self.try_predict(topology, known)
            .unwrap_or_else(|NotFinite| vec![flat; topology.graph().channels().len()])
    }

    /// Like [`Self::predict`], for a caller that has its own fallback.
    pub fn try_predict(
        &self,
        topology: &Topology,
        known: &[KnownBounds],
    ) -> Result<Vec<Distribution>, NotFinite> {
        let features = topology.features(known);
        check_finite(features.arcs.as_flattened())?;
        check_finite(features.nodes.as_flattened())?;
        let raw = self.0.raw(topology.graph(), &features);
        check_finite(raw.as_flattened())?;

        let channel = |[forward, reverse]: &[[f32; BINS]; 2]| {
            let mut logits = *forward;
            logits.iter_mut().zip(reverse.iter().rev()).for_each(|(sum, logit)| *sum += logit);
            let max_logit = logits.iter().copied().fold(f32::MIN, f32::max);
            Distribution::from_weights(logits.map(|logit| (logit - max_logit).exp()))
        };
        Ok(raw.as_chunks::<2>().0.iter().map(channel).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gnn::{Channel, Fee, Graph};
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    /// A ring with chords, in which the first end of every channel charges less.
    fn topology() -> Topology {
        let fee = |ppm| Some(Fee { base_msat: 0, ppm });
        let channel = |number: u32| Channel {
            ends: [number % 100, (number + 1 + number / 100 * 7) % 100],
            capacity_msat: 5_000_000_000,
            fees: [fee(20 + number % 50), fee(400 + number)],
        };
        let graph = Graph::new(100, (0..400).map(channel).collect()).unwrap();
        Topology::new(graph, &[[4_950_000_000; 2]; 400])
    }

    #[test]
    fn known_channels_show_whether_the_cheaper_side_is_the_empty_one() {
        let model = BalanceModel::shipped().unwrap();
        let below_half = |low, high| {
            let known: Vec<KnownBounds> =
                (0..40).map(|index| KnownBounds::new(index * 5, low, high)).collect();
            model.predict(&topology(), &known)[399].below(0.5)
        };
        let empty = below_half(0.0, 0.05);
        let full = below_half(0.95, 1.0);
        assert!(empty > 0.7 && full < 0.4, "{empty} {full}");
    }

    /// Anyone can announce such channels.
    #[test]
    fn extreme_policies_and_empty_or_full_channels_have_finite_predictions() {
        let model = BalanceModel::shipped().unwrap();
        for seed in 0..200 {
            let rng = &mut ChaCha8Rng::seed_from_u64(seed);
            let mut channels = Vec::new();
            let mut limits = Vec::new();
            let mut known = Vec::new();
            for number in 0..rng.random_range(0..20) {
                let first = rng.random_range(0..8);
                let ends = [first, (first + rng.random_range(1..8)) % 8];
                let fees = std::array::from_fn(|_| {
                    let ppm = [None, Some(0), Some(500), Some(u32::MAX)].choose(rng).copied()??;
                    Some(Fee { base_msat: ppm, ppm })
                });
                let mut amount = || *[0, 1_000, 5_000_000_000, u64::MAX].choose(rng).unwrap();
                channels.push(Channel { ends, capacity_msat: amount(), fees });
                limits.push([amount(), amount()]);
                let share = [None, Some(0.0), Some(0.5), Some(1.0)].choose(rng).unwrap();
                known.extend(share.map(|share| KnownBounds::new(number, share, share)));
            }
            let topology = Topology::new(Graph::new(8, channels).unwrap(), &limits);
            assert!(model.try_predict(&topology, &known).is_ok(), "seed {seed}");
        }
        let broken = [KnownBounds::new(0, f32::NAN, 1.0)];
        assert_eq!(model.try_predict(&topology(), &broken), Err(NotFinite));
    }
}
