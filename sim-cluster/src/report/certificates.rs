//! Saves the leaders' certificates beside the report, so that `debal verify` can check the run's
//! elections after its agents have stopped.

use super::Report;
use crate::error::ClusterError;
use crate::run::timeline::Side;
use std::fs;
use std::path::{Path, PathBuf};

const DIRECTORY_NAME: &str = "certificates";
const PREFIX: &str = "epoch-";
const SUFFIX: &str = ".cert";

/// Writes one file for each election, in place of those of an earlier run. Returns the path of the
/// newest, or `None` if no leader was elected.
pub(crate) fn save(report: &Report, out: &Path) -> Result<Option<PathBuf>, ClusterError> {
    let directory = out.join(DIRECTORY_NAME);
    remove_earlier(&directory)?;

    let mut newest = None;
    for record in &report.group.timeline.epochs {
        for (side, certificate) in &record.certificates {
            let side = match side {
                Side::Majority => "",
                Side::Minority => "-minority",
            };
            let path = directory.join(format!("{PREFIX}{}{side}{SUFFIX}", record.epoch));
            fs::create_dir_all(&directory)
                .and_then(|()| fs::write(&path, certificate))
                .map_err(|error| ClusterError::io("write", &path, &error))?;
            newest = Some(path);
        }
    }
    Ok(newest)
}

/// Removes only the files that are named like ours, since `--out` may be a directory of the user's.
fn remove_earlier(directory: &Path) -> Result<(), ClusterError> {
    let Ok(entries) = fs::read_dir(directory) else { return Ok(()) };
    for entry in entries.flatten() {
        let name = entry.file_name();
        if name.to_str().is_some_and(|name| name.starts_with(PREFIX) && name.ends_with(SUFFIX)) {
            let path = entry.path();
            fs::remove_file(&path).map_err(|error| ClusterError::io("remove", &path, &error))?;
        }
    }
    Ok(())
}
