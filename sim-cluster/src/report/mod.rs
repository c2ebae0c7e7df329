//! The report of a run: `report.json` for programs, `report.html` and one table for people.
//!
//! Everything people see is rendered from the JSON, so `sim-cluster report DIR` shows a run again
//! exactly as it was. Rendering must never compute a figure that the JSON does not have.

mod build;
mod comparison;
mod contributions;
mod data;
mod epoch;
mod estimates;
mod figures;
pub(crate) mod group;
mod html;
mod ideal;
mod network;
mod svg;
mod table;
mod timeline;
mod verdict;

pub use build::build;
pub(crate) use build::build_with;
pub use data::{
    ArmReport, Arms, AuditReport, ChannelDetail, CycleReport, Detail, ElectionReport, GainReport,
    GossipReport, NodeDetail, Report, SettingsReport, TopologyReport,
};
pub use html::page;
pub(crate) use table::number;
pub use table::table;

use crate::error::{ClusterError, InputError};
use crate::topology::read_bounded;
use group::GroupReport;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};

/// Name of the file for programs.
pub const JSON_NAME: &str = "report.json";
/// Name of the file for people.
pub const HTML_NAME: &str = "report.html";
/// Largest report read back, in bytes.
const MAX_REPORT_BYTES: u64 = 64 << 20;

/// Writes both files into `directory` and returns their paths.
///
/// # Errors
/// Whatever the file system or the plots refuse.
pub fn write(report: &Report, directory: &Path) -> Result<[PathBuf; 2], ClusterError> {
    Shown { report, group: None }.write(directory)
}

/// A report with the additions of a group's run, if it is of one.
#[derive(Clone, Copy)]
pub(crate) struct Shown<'a> {
    pub(crate) report: &'a Report,
    pub(crate) group: Option<&'a GroupReport>,
}

impl Shown<'_> {
    pub(crate) fn write(self, directory: &Path) -> Result<[PathBuf; 2], ClusterError> {
        std::fs::create_dir_all(directory)
            .map_err(|e| ClusterError::io("create", directory, &e))?;
        let json = directory.join(JSON_NAME);
        std::fs::write(&json, self.json()?).map_err(|e| ClusterError::io("write", &json, &e))?;
        Ok([json, self.write_page(directory)?])
    }

    pub(crate) fn write_page(self, directory: &Path) -> Result<PathBuf, ClusterError> {
        let html = directory.join(HTML_NAME);
        let page = html::page_with(self.report, self.group);
        let page = page.map_err(|e| ClusterError::Failed(format!("cannot draw a figure: {e}")))?;
        std::fs::write(&html, page).map_err(|e| ClusterError::io("write", &html, &e))?;
        Ok(html)
    }

    pub(crate) fn json(self) -> Result<String, ClusterError> {
        let text = match self.group {
            Some(group) => group.merged(self.report).map(|value| format!("{value:#}")),
            None => serde_json::to_string_pretty(self.report),
        };
        Ok(text.map_err(|e| ClusterError::Failed(format!("cannot write the report: {e}")))? + "\n")
    }

    pub(crate) fn table(self) -> String {
        self.group.map_or_else(|| table(self.report), |group| group.table(self.report))
    }
}

/// Writes the page alone.
///
/// # Errors
/// Whatever the file system or the plots refuse.
pub fn write_page(report: &Report, directory: &Path) -> Result<PathBuf, ClusterError> {
    Shown { report, group: None }.write_page(directory)
}

/// The report as pretty JSON with a line break at the end.
///
/// # Errors
/// A report that JSON cannot carry (none exists).
pub fn to_json(report: &Report) -> Result<String, ClusterError> {
    Shown { report, group: None }.json()
}

/// Reads the report of an earlier run from its directory.
///
/// # Errors
/// [`InputError`] if there is none, or it is not one of ours.
pub fn read(directory: &Path) -> Result<Report, InputError> {
    read_as(directory)
}

/// Reads the additions of a group's run; `None` for any other run.
pub(crate) fn read_group(directory: &Path) -> Result<Option<GroupReport>, InputError> {
    let is_group = read_as::<serde_json::Value>(directory)?.get("group").is_some();
    is_group.then(|| read_as(directory)).transpose()
}

fn read_as<T: DeserializeOwned>(directory: &Path) -> Result<T, InputError> {
    let path = directory.join(JSON_NAME);
    let bytes = read_bounded(&path, MAX_REPORT_BYTES)?;
    let mut json = serde_json::Deserializer::from_slice(&bytes);
    serde_path_to_error::deserialize(&mut json).map_err(|e| {
        let place = format!("field {}", e.path());
        let fix = "pass the directory of a finished `sim-cluster run`";
        InputError::new(&path.display().to_string(), place, e.inner().to_string(), fix)
    })
}
