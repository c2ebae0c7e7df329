//! The files of `debal learn train` that replace the built-in models.

use super::reader::Reader;
use super::{ConfigError, Sources};
use debal_learn::gnn::balances::BalanceModel;
use debal_learn::gnn::demand::DemandGnn;
use debal_learn::model::{FILE_MAX_BYTES, ModelFile};
use debal_learn::needs::NeedModel;
use debal_rebalance::group::Scoring;
use std::io::Read as _;
use std::path::{Path, PathBuf};

const POLICY_MODEL: &str = "rebalancing.model";
pub(super) const BALANCE_MODEL: &str = "group.balances_model";
pub(super) const DEMAND_MODEL: &str = "group.demand_model";

type Cause = Box<dyn std::error::Error>;

#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub(crate) struct ModelError {
    pub(crate) key: &'static str,
    path: PathBuf,
    cause: Cause,
}

impl ModelError {
    pub(crate) fn is_missing_file(&self) -> bool {
        let io_error = self.cause.downcast_ref::<std::io::Error>();
        io_error.is_some_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    }

    pub(crate) fn describe(&self) -> String {
        format!("{} cannot be used: {self}", self.key)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ModelFiles {
    policy: Option<PathBuf>,
    balances: Option<PathBuf>,
    demand: Option<PathBuf>,
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, Cause> {
    // Opening a pipe would block the start.
    if !std::fs::metadata(path)?.is_file() {
        return Err("not a regular file".into());
    }

    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn load<T>(
    key: &'static str,
    path: Option<&Path>,
    parse: fn(&[u8]) -> Result<T, Cause>,
) -> Result<Option<T>, ModelError> {
    let Some(path) = path else { return Ok(None) };
    let model = read_bytes(path).and_then(|bytes| parse(&bytes));
    model.map(Some).map_err(|cause| ModelError { key, path: path.to_owned(), cause })
}

impl ModelFiles {
    pub(super) fn read(read: &Reader) -> Self {
        Self {
            policy: read.optional_path(POLICY_MODEL),
            balances: read.optional_path(BALANCE_MODEL),
            demand: read.optional_path(DEMAND_MODEL),
        }
    }

    pub(crate) fn policy(&self) -> Result<Option<NeedModel>, ModelError> {
        load(POLICY_MODEL, self.policy.as_deref(), |bytes| Ok(NeedModel::read(bytes)?))
    }

    pub(crate) fn errors(&self) -> Vec<ModelError> {
        let mut errors = Vec::from_iter(self.policy().err());
        self.scoring(|error| errors.push(error));
        errors
    }

    /// Loads the models with which a leader scores cycles. A file that cannot be used is reported
    /// to `refused`, and the built-in model replaces it.
    pub(crate) fn scoring(&self, mut refused: impl FnMut(ModelError)) -> Scoring {
        let balances = load(BALANCE_MODEL, self.balances.as_deref(), |bytes| {
            Ok(BalanceModel::new(&ModelFile::read(bytes)?)?)
        });
        let demand = load(DEMAND_MODEL, self.demand.as_deref(), |bytes| {
            Ok(DemandGnn::new(&ModelFile::read(bytes)?)?)
        });

        Scoring {
            balance_model: balances.map_err(&mut refused).ok().flatten(),
            demand_model: demand.map_err(&mut refused).ok().flatten(),
            ..Scoring::default()
        }
    }
}

impl Sources {
    /// Returns a warning for each configured model file that is unusable or has no effect.
    /// `sim-cluster` calls this.
    ///
    /// # Errors
    /// Any value of the configuration is invalid.
    pub fn unused_models(&self) -> Result<Vec<String>, ConfigError> {
        let errors = ModelFiles::read(&Reader::of(self)?).errors();
        let refused = errors.iter().map(ModelError::describe);

        let mut ineffective = self.ineffective()?;
        let keys = [POLICY_MODEL, BALANCE_MODEL, DEMAND_MODEL];
        ineffective.retain(|setting| setting.is_set && keys.contains(&setting.key.as_str()));
        Ok(refused.chain(ineffective.iter().map(ToString::to_string)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_learn::gnn::{balances, demand};

    #[test]
    fn a_model_is_loaded_only_under_its_own_key() {
        let directory = tempfile::tempdir().unwrap();
        let sources = |balances: &[u8], demand: &[u8]| {
            let mut flags = Vec::new();
            for (key, bytes) in [(BALANCE_MODEL, balances), (DEMAND_MODEL, demand)] {
                let path = directory.path().join(key);
                std::fs::write(&path, bytes).unwrap();
                flags.push(format!("{key}={}", path.display()));
            }
            Sources { flags, ..Sources::default() }
        };

        let right = sources(balances::MODEL, demand::MODEL);
        let files = ModelFiles::read(&Reader::of(&right).unwrap());
        let scoring = files.scoring(|error| panic!("{error}"));
        assert!(scoring.balance_model.is_some() && scoring.demand_model.is_some());
        assert_eq!(
            right.unused_models().unwrap(),
            ["group.demand_model decides nothing unless the goal is balance"]
        );

        let swapped = sources(demand::MODEL, balances::MODEL).unused_models().unwrap();
        assert!(swapped[0].starts_with("group.balances_model cannot be used"), "{swapped:?}");
        assert!(swapped[1].starts_with("group.demand_model cannot be used"), "{swapped:?}");
    }
}
