//! Reads and writes checkpoints, model files, and the TOML file that records a model's training.
//!
//! Every file is written under a temporary name and then renamed, so none is left incomplete.

use crate::train::es::State;
use crate::train::{Error, needs};
use debal_learn::model::{FILE_MAX_BYTES, Kind, ModelError, ModelFile};
use debal_learn::net::Net;
use serde::{Deserialize, Serialize};
use std::io::Read;
use std::path::Path;

const MAX_CHECKPOINT_BYTES: u64 = 16 << 20;

/// How a model was trained.
pub(crate) struct TrainingRecord<'a> {
    pub command: &'a str,
    pub seed: u64,
    /// A description of the training data.
    pub data: &'a str,
    pub seconds: f64,
}

#[derive(Serialize, Deserialize)]
struct Checkpoint {
    kind: String,
    state: State,
}

fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let to_error = |source| Error::File { path: path.display().to_string(), source };
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(to_error)?;
    file.take(max_bytes + 1).read_to_end(&mut bytes).map_err(to_error)?;
    if bytes.len() as u64 > max_bytes {
        let reason = format!("longer than {max_bytes} bytes");
        return Err(Error::Content { path: path.display().to_string(), reason });
    }
    Ok(bytes)
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let to_error = |source| Error::File { path: path.display().to_string(), source };
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    std::fs::write(&temporary, bytes).map_err(to_error)?;
    std::fs::rename(&temporary, path).map_err(to_error)
}

/// The error for an invalid model file. `None` is the built-in model.
pub(crate) fn invalid_model(path: Option<&Path>, error: &ModelError) -> Error {
    let path = path.map_or_else(|| "the built-in model".to_owned(), |p| p.display().to_string());
    Error::Content { path, reason: error.to_string() }
}

/// Reads a model from a file, or else from the built-in bytes.
pub(crate) fn read_model(path: Option<&Path>, embedded: &[u8]) -> Result<ModelFile, Error> {
    let bytes = path.map_or(Ok(embedded.to_vec()), |path| read(path, FILE_MAX_BYTES as u64))?;
    ModelFile::read(&bytes).map_err(|error| invalid_model(path, &error))
}

pub(crate) fn write_checkpoint(path: &Path, kind: Kind, state: &State) -> Result<(), Error> {
    let checkpoint = Checkpoint { kind: kind.name().to_owned(), state: state.clone() };
    let text =
        serde_json::to_string(&checkpoint).map_err(|error| Error::Usage(error.to_string()))?;
    write(path, text.as_bytes())
}

pub(crate) fn read_any_checkpoint(path: &Path) -> Result<(Kind, State), Error> {
    let bytes = read(path, MAX_CHECKPOINT_BYTES)?;
    let to_error = |reason: String| Error::Content { path: path.display().to_string(), reason };
    let checkpoint: Checkpoint =
        serde_json::from_slice(&bytes).map_err(|error| to_error(error.to_string()))?;

    let kind = Kind::ALL.into_iter().find(|kind| kind.name() == checkpoint.kind);
    let kind =
        kind.ok_or_else(|| to_error(format!("this is a checkpoint of {}", checkpoint.kind)))?;
    if !checkpoint.state.is_consistent() {
        return Err(to_error("its parts have inconsistent sizes".to_owned()));
    }
    Ok((kind, checkpoint.state))
}

/// Reads a checkpoint, which must be of this kind and have `width` parameters.
pub(crate) fn read_checkpoint(path: &Path, kind: Kind, width: usize) -> Result<State, Error> {
    let (found, state) = read_any_checkpoint(path)?;
    if found != kind || state.mean.len() != width {
        let reason =
            format!("this is a checkpoint of {} with {} values", found.name(), state.mean.len());
        return Err(Error::Content { path: path.display().to_string(), reason });
    }
    Ok(state)
}

/// Builds a model from the best parameters that a training by evolution strategies has found.
pub fn model(kind: Kind, state: &State) -> Result<ModelFile, Error> {
    let net = Net::new(&needs::LAYER_SIZES, state.best.clone())
        .map_err(|error| Error::Usage(error.to_string()))?;
    let name = format!("{}-{}", needs::NAME, state.seed);
    Ok(ModelFile { kind, name, version: 1, tensors: net.tensors() })
}

/// Writes a model that was trained by evolution strategies, and its training record.
pub(crate) fn write_model(
    path: &Path,
    file: &ModelFile,
    state: &State,
    record: &TrainingRecord<'_>,
) -> Result<(), Error> {
    let results = format!(
        "generations = {}\nscore_first = {:.4}\nscore_best = {:.4}\n",
        state.generation,
        state.first_score.unwrap_or(f64::NAN),
        state.best_score.unwrap_or(f64::NAN),
    );
    write_with_record(path, file, record, &results)
}

/// Writes a model, and beside it a .toml file with its training record, which ends with `results`.
pub(crate) fn write_with_record(
    path: &Path,
    file: &ModelFile,
    record: &TrainingRecord<'_>,
    results: &str,
) -> Result<(), Error> {
    write(path, &file.write())?;
    let text = format!(
        "name = {:?}\nkind = {:?}\nversion = {}\ncommand = {:?}\nseed = {}\ndata = {:?}\n\
         seconds = {:.0}\n{results}",
        file.name,
        file.kind.name(),
        file.version,
        record.command,
        record.seed,
        record.data,
        record.seconds,
    );
    write(&path.with_extension("toml"), text.as_bytes())
}
