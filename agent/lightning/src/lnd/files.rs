//! Explains why one of lnd's files cannot be read.

use std::io::{Error, ErrorKind};
use std::path::Path;

/// Whether a directory on the path may not be entered, so that the file may well exist.
pub fn is_forbidden(path: &Path) -> bool {
    path.metadata().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

/// Names the file or directory whose permissions are in the way, and the remedies.
pub(crate) fn permission_denied(path: &Path) -> String {
    let obstacle = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(path);
    format!(
        "permission denied for {}; give this user read access, or use a copy of the file",
        obstacle.display()
    )
}

pub(crate) fn explain(path: &Path, error: &Error) -> String {
    match error.kind() {
        ErrorKind::PermissionDenied => permission_denied(path),
        _ => error.to_string(),
    }
}
