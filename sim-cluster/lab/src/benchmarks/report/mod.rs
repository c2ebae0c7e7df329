//! The results of B7 and B9, and their output formats: JSON, CSV, a text table, plots and HTML. All
//! formats show the figures of a [`Report`] as they are.

mod page;
mod plot;
mod table;
mod text;

pub use page::page;
pub use plot::plots;
pub use table::{Column, table};
pub use text::{csv, json, json_array};

use crate::benchmarks::figures::Figure;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// The results of one experiment on one network.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// The experiment's name, such as `b7`.
    pub experiment: String,
    /// A description of the network.
    pub graph: String,
    /// The number of seeds.
    pub seeds: u64,
    /// A description of the initial balances.
    pub state: String,
    pub rows: Vec<Row>,
}

/// The results of one method.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Row {
    pub method: String,
    /// The figure of each metric, in the experiment's order.
    #[serde(serialize_with = "in_order")]
    pub metrics: Vec<(String, Figure)>,
}

impl Row {
    pub fn figure(&self, name: &str) -> Option<Figure> {
        self.metrics.iter().find(|(known, _)| known == name).map(|(_, figure)| *figure)
    }
}

/// Serialises the pairs as an object, in their order.
fn in_order<S: Serializer>(pairs: &[(String, Figure)], serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(pairs.len()))?;
    for (name, figure) in pairs {
        map.serialize_entry(name, figure)?;
    }
    map.end()
}
