//! Reads state files, rule files and list files, each within its size limit.

use std::path::{Path, PathBuf};

use debal_fees::NodeState;
use debal_fees::limits::{LIST_FILE_MAX_BYTES, RULE_FILE_MAX_BYTES, STATE_MAX_BYTES};
use debal_text::TextError;

use debal_text::Failure;

fn text(path: &Path, max_bytes: usize) -> Result<String, TextError> {
    debal_text::read(path, u64::try_from(max_bytes).unwrap_or(u64::MAX))
}

/// Reads a recorded node state.
pub fn state(path: &Path) -> Result<NodeState, Failure> {
    let shown = path.display();
    let text = text(path, STATE_MAX_BYTES)
        .map_err(|reason| Failure::invalid(format!("{shown}: {reason}")).with_kind("unreadable"))?;
    if text.trim().is_empty() {
        return Err(
            Failure::invalid(format!("{shown}: the file is empty")).with_kind("invalid_state")
        );
    }
    NodeState::from_json(&text).map_err(|why| {
        let fix = "create one with `debal fees snapshot`";
        Failure::invalid(format!("{shown}: {why}; {fix}")).with_kind("invalid_state")
    })
}

/// Reads a rule file; `None` if it does not exist.
pub fn rules(path: &Path) -> Result<Option<String>, Failure> {
    if !path.exists() {
        return Ok(None);
    }
    let read = text(path, RULE_FILE_MAX_BYTES);
    let shown = path.display();
    read.map(Some)
        .map_err(|why| Failure::invalid(format!("{shown}: {why}")).with_kind("unreadable"))
}

/// Returns a reader for the files that a rule file refers to. It looks in the working directory, as
/// charge-lnd does, and then in the rule file's directory.
pub fn named(rules: &Path) -> impl FnMut(&str) -> Result<String, String> {
    let beside: PathBuf = rules.parent().map(Path::to_path_buf).unwrap_or_default();
    move |name| {
        let here = PathBuf::from(name);
        let path = if here.exists() { here } else { beside.join(name) };
        text(&path, LIST_FILE_MAX_BYTES).map_err(|error| error.to_string())
    }
}
