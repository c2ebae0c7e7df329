//! Explains why one of lnd's files cannot be read.

use std::fs::File;
use std::io::Read as _;
use std::io::{Error, ErrorKind};
use std::path::Path;
use zeroize::Zeroizing;

/// How much of a file `is_unwritten` reads. Any certificate of lnd fits in this.
const EXAMINED_BYTES: usize = 16 * 1024;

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

/// Whether a certificate or macaroon file is missing or incomplete. A power cut can leave it empty,
/// full of zeros or cut off, until lnd or the operator replaces it.
pub(crate) fn is_unwritten(path: &Path) -> bool {
    const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const PEM_END: &str = "-----END CERTIFICATE-----";

    let mut content = Zeroizing::new(Vec::with_capacity(EXAMINED_BYTES));
    let read = File::open(path)
        .and_then(|file| file.take(EXAMINED_BYTES as u64).read_to_end(&mut content));
    if read.is_err() {
        return !path.exists();
    }

    let Ok(text) = str::from_utf8(&content) else { return false };
    let text = text.trim_matches(|letter: char| letter == '\0' || letter.is_whitespace());
    PEM_BEGIN.starts_with(text) || (text.starts_with(PEM_BEGIN) && !text.contains(PEM_END))
}
