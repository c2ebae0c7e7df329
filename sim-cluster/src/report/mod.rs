//! The report of a run: `report.json` for programs, and `report.html` and a table for people.
//!
//! The page and the table are rendered only from the data in the JSON, so `sim-cluster report DIR`
//! shows a run again exactly as it was. `data` is the schema, and `build` and `group` fill it.

mod build;
pub(crate) mod certificates;
mod comparison;
mod contributions;
mod data;
mod epoch;
mod estimates;
mod figures;
pub(crate) mod group;
mod html;
mod ideal;
mod measures;
mod network;
mod svg;
mod table;
mod timeline;
mod verdict;

pub(crate) use data::{Report, SettingsReport};
pub(crate) use table::number;

use crate::error::{ClusterError, InputError};
use debal_plan::topology::read_bounded;
use std::path::{Path, PathBuf};

pub(crate) const JSON_NAME: &str = "report.json";
pub(crate) const HTML_NAME: &str = "report.html";
const MAX_REPORT_BYTES: u64 = 64 << 20;

impl Report {
    pub(crate) fn write(&self, directory: &Path) -> Result<[PathBuf; 2], ClusterError> {
        std::fs::create_dir_all(directory)
            .map_err(|e| ClusterError::io("create", directory, &e))?;
        let json = directory.join(JSON_NAME);
        std::fs::write(&json, self.json()?).map_err(|e| ClusterError::io("write", &json, &e))?;
        Ok([json, self.write_page(directory)?])
    }

    pub(crate) fn write_page(&self, directory: &Path) -> Result<PathBuf, ClusterError> {
        let html = directory.join(HTML_NAME);
        let page = html::page(self);
        let page = page.map_err(|e| ClusterError::Failed(format!("cannot draw a figure: {e}")))?;
        std::fs::write(&html, page).map_err(|e| ClusterError::io("write", &html, &e))?;
        Ok(html)
    }

    pub(crate) fn json(&self) -> Result<String, ClusterError> {
        let text = self.to_value().map(|value| format!("{value:#}"));
        Ok(text.map_err(|e| ClusterError::Failed(format!("cannot write the report: {e}")))? + "\n")
    }
}

/// Reads the report of an earlier run from its directory.
///
/// # Errors
/// [`InputError`] if the file is missing, or is not such a report.
pub fn read(directory: &Path) -> Result<Report, InputError> {
    let path = directory.join(JSON_NAME);
    let bytes = read_bounded(&path, MAX_REPORT_BYTES)?;
    let mut json = serde_json::Deserializer::from_slice(&bytes);
    serde_path_to_error::deserialize(&mut json).map_err(|e| {
        let place = format!("field {}", e.path());
        let fix = if is_of_version_1(&bytes) {
            "this is a run of protocol version 1; read it with release 0.1.9"
        } else {
            "pass the directory of a finished `sim-cluster run`"
        };
        InputError::new(&path.display().to_string(), place, e.inner().to_string(), fix)
    })
}

/// Whether a report was written under protocol version 1. Such a report has `arms.on`, but lacks
/// `cycles.shared`.
fn is_of_version_1(bytes: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(bytes).is_ok_and(|report| {
        report.pointer("/arms/on").is_some() && report.pointer("/cycles/shared").is_none()
    })
}

#[cfg(test)]
#[test]
fn a_report_of_version_1_is_refused_with_the_release_that_reads_it() {
    let directory = tempfile::tempdir().unwrap();
    let refusal = |text: &str| {
        std::fs::write(directory.path().join(JSON_NAME), text).unwrap();
        read(directory.path()).unwrap_err().to_string()
    };
    assert!(refusal(r#"{"cycles": {"planned": 3}, "arms": {"on": {}}}"#).contains("0.1.9"));
    assert!(refusal("{}").contains("a finished `sim-cluster run`"));
}
