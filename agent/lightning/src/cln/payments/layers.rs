//! Parses the response of `askrene-listlayers`. askrene is Core Lightning's routing plugin, and its
//! layers store what earlier payments have revealed about the balances of channels.

use crate::cln::number::{Msat, parse_channel_id};
use serde::Deserialize;

/// A bound that a payment has found on the balance of one direction of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Constraint {
    /// The channel.
    pub channel_id: u64,
    /// Whether this is the direction from the node with the greater public key to the other node.
    pub back: bool,
    /// A lower bound on the amount that this direction could send.
    pub minimum_msat: Option<u64>,
    /// An upper bound on that amount.
    pub maximum_msat: Option<u64>,
    /// The time at which the bound was found, in Unix seconds.
    pub at_s: u64,
}

#[derive(Deserialize)]
pub(super) struct Layers {
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
struct Layer {
    #[serde(default)]
    constraints: Vec<Entry>,
}

/// One constraint of a layer. Core Lightning 24.08 has no `short_channel_id_dir`, so its entries
/// are skipped. That loses nothing, because payments add no constraints in that version.
#[derive(Deserialize)]
struct Entry {
    short_channel_id_dir: Option<String>,
    timestamp: Option<u64>,
    minimum_msat: Option<Msat>,
    maximum_msat: Option<Msat>,
}

impl Entry {
    fn constraint(&self) -> Option<Constraint> {
        let (channel, direction) = self.short_channel_id_dir.as_ref()?.split_once('/')?;
        Some(Constraint {
            channel_id: parse_channel_id(channel)?,
            back: ["0", "1"].contains(&direction).then_some(direction == "1")?,
            minimum_msat: self.minimum_msat.map(|msat| msat.0),
            maximum_msat: self.maximum_msat.map(|msat| msat.0),
            at_s: self.timestamp?,
        })
    }
}

impl Layers {
    /// The constraints of all layers, without invalid entries.
    pub(super) fn constraints(&self) -> Vec<Constraint> {
        let entries = self.layers.iter().flat_map(|layer| &layer.constraints);
        entries.filter_map(Entry::constraint).collect()
    }
}
