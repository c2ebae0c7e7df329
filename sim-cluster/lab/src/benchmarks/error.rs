//! Why a benchmark does not run. No method may fail quietly: its row would look like a result.

use crate::train::world::WorldError;
use debal_plan::solver::circulation::{CertificateError, Error as CirculationError};
use debal_plan::solver::cycles::CycleError;
use debal_plan::topology::InputError;
use sim_cluster::error::ClusterError;

/// Why a benchmark does not run.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A graph file is not what it should be.
    #[error("{0}")]
    Input(#[from] InputError),
    /// The options ask for something that cannot be.
    #[error("{0}")]
    Usage(String),
    /// The exact solver refused the problem.
    #[error("cannot compute the exact optimum: {0}")]
    Optimum(#[from] CirculationError),
    /// The exact solver's answer is not proven.
    #[error("invalid certificate of the optimum: {0}")]
    Certificate(#[from] CertificateError),
    /// Cutting cycles failed.
    #[error("cycle decomposition failed: {0}")]
    Cycles(#[from] CycleError),
    /// A method moved what it must not.
    #[error("{method} violated a rule: {rule}")]
    Broken {
        /// The method.
        method: String,
        /// What it broke.
        rule: String,
    },
    /// A plot or a file could not be written.
    #[error("cannot write the output: {0}")]
    Write(String),
}

impl From<WorldError> for BenchError {
    fn from(error: WorldError) -> Self {
        match error {
            WorldError::Input(input) => Self::Input(input),
            WorldError::Usage(text) => Self::Usage(text),
        }
    }
}

// Here and not in `sim-cluster`, which must build without the benchmarks and their tensor library.
impl From<BenchError> for ClusterError {
    fn from(error: BenchError) -> Self {
        match error {
            BenchError::Input(input) => Self::Input(input),
            BenchError::Usage(text) => Self::Usage(text),
            other => Self::Failed(other.to_string()),
        }
    }
}
