//! The GNN: for every direction of every channel, the probability that it carries an amount.
//!
//! It estimates the balances that nobody has published, from the public graph, the balances that
//! are known and the results of earlier HTLCs. One pass gives each direction (*arc*) a curve that
//! falls with the amount. A group's leader scores its cycles with these curves, and a lone agent
//! its routes. Inference is plain arithmetic; the training crate checks that it agrees with its
//! own. If a model cannot be loaded, the uniform prior takes its place, and the reason is reported.

pub mod balances;
mod curve;
#[doc(hidden)]
pub mod demand;
mod features;
mod graph;
pub mod math;
mod network;
mod past;
mod report;
mod rows;

pub use curve::{Curve, KNOTS, RAMPS, Within, ramps};
pub use features::{ARC_FEATURES, Features, NODE_FEATURES, Position};
pub use graph::{Channel, Fee, Graph};
pub use network::{LAYERS_MAX, Network, OUTPUTS, WIDTH, shapes};
pub use past::{Bit, HopResult, Pasts};
pub use report::Report;

/// The earlier name of [`HopResult`].
pub use HopResult as Seen;

use crate::model::{ARCS, Kind, ModelFile, Refused};

/// Who says what arcs carry.
#[derive(Debug, Clone, PartialEq)]
pub enum Scorer {
    /// A trained network.
    Model {
        /// Its name.
        name: String,
        /// Its version.
        version: u32,
        /// The network.
        network: Box<Network>,
    },
    /// The uniform prior, 1 - a / (C + 1), where no end published its balance.
    Prior {
        /// Why no model answers.
        why: String,
    },
}

impl Scorer {
    /// The model in these bytes, or the prior and why.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        match read(bytes) {
            Ok((ModelFile { name, version, .. }, network)) => {
                Self::Model { name, version, network: Box::new(network) }
            }
            Err(refused) => Self::Prior { why: refused.to_string() },
        }
    }

    /// The model that is shipped.
    pub fn shipped() -> Self {
        Self::from_bytes(ARCS)
    }

    /// One curve per arc. Without a model, what ends published answers by itself, and the uniform
    /// prior elsewhere.
    pub fn curves(&self, graph: &Graph, features: &Features) -> Vec<Curve> {
        match self {
            Self::Model { network, .. } => network.curves(graph, features),
            Self::Prior { .. } => {
                let reported = features.reported.iter();
                reported.map(|within| within.map_or(Curve::UNIFORM, Curve::Within)).collect()
            }
        }
    }

    /// One line about who answers.
    pub fn says(&self) -> String {
        match self {
            Self::Model { name, version, .. } => format!("model {name}, version {version}"),
            Self::Prior { why } => format!("uniform prior: {why}"),
        }
    }
}

fn read(bytes: &[u8]) -> Result<(ModelFile, Network), Refused> {
    let file = ModelFile::read(bytes)?;
    if file.kind != Kind::Arcs {
        let (found, wanted) = (file.kind.name(), Kind::Arcs.name());
        return Err(Refused::OtherKind { found, wanted });
    }
    for found in [balances::NAME, demand::NAME] {
        if file.name.starts_with(found) {
            return Err(Refused::OtherKind { found, wanted: Kind::Arcs.name() });
        }
    }
    let network = Network::from_tensors(&file.tensors)?;
    Ok((file, network))
}

#[cfg(test)]
mod tests;
