//! The errors of benchmarks. A failing method ends the run, since its row would look like a result.

use debal_plan::solver::circulation::{CertificateError, Error as CirculationError};
use debal_plan::solver::cycles::CycleError;
use debal_plan::topology::InputError;
use sim_cluster::error::ClusterError;

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A graph file is invalid.
    #[error("{0}")]
    Input(#[from] InputError),
    /// The options are invalid.
    #[error("{0}")]
    Usage(String),
    #[error("cannot compute the exact optimum: {0}")]
    Optimum(#[from] CirculationError),
    #[error("invalid certificate of the optimum: {0}")]
    Certificate(#[from] CertificateError),
    #[error("cycle decomposition failed: {0}")]
    Cycles(#[from] CycleError),
    /// A method has broken a rule, such as by changing a node's total balance.
    #[error("{method} violated a rule: {rule}")]
    Broken { method: String, rule: String },
    #[error("cannot write the output: {0}")]
    Write(String),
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
