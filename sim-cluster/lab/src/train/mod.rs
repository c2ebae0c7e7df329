//! Model training for `debal learn`, the benchmarks B11 and B12, and their simulators.
//!
//! Results depend only on the seed, and not on the number of threads. No running node needs this
//! code: training only writes model files.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod arcs;
pub mod b11;
pub mod b12;
pub mod cli;
pub mod es;
pub mod experiment;
pub mod fees;
mod group;
pub mod inputs;
pub mod ldk;
mod needs;
pub mod nets;
pub mod pool;
pub mod random;
pub mod stats;
mod tables;
pub mod world;

pub use stats::Row;

use debal_plan::topology::{Content, Graph};
use sim_cluster::error::ClusterError;
use std::path::Path;

/// The progress of a long computation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The name of the current stage.
    pub stage: &'static str,
    /// The number of finished steps.
    pub done: usize,
    /// The total number of steps.
    pub total: usize,
    /// Details for the user, such as the current score.
    pub note: String,
}

/// A callback for progress. It returns whether the computation should continue.
pub type ProgressFn<'a> = dyn FnMut(&Progress) -> bool + 'a;

/// An error of training or evaluation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    File { path: String, source: std::io::Error },
    /// A file's content is invalid.
    #[error("{path}: {reason}")]
    Content { path: String, reason: String },
    /// An error of the tensor library.
    #[error("training: {0}")]
    Tensor(#[from] candle_core::Error),
    /// An error of the file readers that are shared with `sim-cluster run`.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The options are invalid, or cannot be carried out.
    #[error("{0}")]
    Usage(String),
}

impl From<Error> for ClusterError {
    fn from(error: Error) -> Self {
        match error {
            Error::Cluster(error) => error,
            other => Self::Usage(other.to_string()),
        }
    }
}

/// Converts any error or message to [`Error::Usage`].
fn failure(error: impl ToString) -> Error {
    Error::Usage(error.to_string())
}

/// Reads a graph file for an experiment that takes no balances or members from it, and prints the
/// warnings about it.
fn load_graph(path: &Path, also_unused: &[Content]) -> Result<Graph, Error> {
    let mut topology = debal_plan::topology::load_topology(path).map_err(failure)?;
    let unused = [&[Content::Balance, Content::Member], also_unused].concat();
    topology.note_unused(&unused, "this experiment does not take them from the file");
    for note in &topology.graph.notes {
        eprintln!("warning: {}: {note}", path.display());
    }
    Ok(topology.graph)
}
