//! Reads the table `[tell]`, which configures the notifications.
//!
//! The table contains secrets, so it is read only where it is used, and is not part of the
//! configuration that is displayed.

use super::raw::{ConfigError, FILE_MAX_BYTES};
use debal_web::notify::NotifyConfig;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::path::Path;

/// The keys that can be saved one by one. All take text.
pub(crate) const KEYS: [&str; 16] = [
    "tell.floor",
    "tell.quiet",
    "tell.proxy",
    "tell.telegram.token",
    "tell.telegram.chat",
    "tell.telegram.api",
    "tell.ntfy.url",
    "tell.ntfy.token",
    "tell.webhook.url",
    "tell.webhook.token",
    "tell.mail.server",
    "tell.mail.security",
    "tell.mail.user",
    "tell.mail.password",
    "tell.mail.from",
    "tell.mail.to",
];

#[derive(Deserialize)]
struct File {
    tell: Option<NotifyConfig>,
}

/// A digest of the table, by which a change is noticed without keeping its secrets.
pub(crate) fn digest(path: &Path) -> Option<[u8; 32]> {
    let text = debal_text::read(path, FILE_MAX_BYTES).ok()?;
    let file: toml::Table = toml::from_str(&text).ok()?;
    Some(Sha256::digest(format!("{:?}", file.get("tell")?)).into())
}

/// The table in this configuration file, if it has one.
///
/// # Errors
/// [`ConfigError`] with line and key.
pub fn read(path: &Path) -> Result<Option<NotifyConfig>, ConfigError> {
    let invalid = |error: &dyn std::fmt::Display| {
        ConfigError::Invalid(format!("{}: {error}", path.display()))
    };
    let text = debal_text::read(path, FILE_MAX_BYTES).map_err(|error| invalid(&error))?;
    // The parser's whole message would quote the line, and with it a password.
    let file: File = toml::from_str(&text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = text.get(..start).unwrap_or_default().lines().count().max(1);
        invalid(&format!("line {line}: {}", without_value(error.message())))
    })?;
    Ok(file.tell)
}

/// Removes the value from serde's message about a wrong type, because it can be a token or a
/// password.
fn without_value(message: &str) -> String {
    let found = message.strip_prefix("invalid type: ");
    match found.and_then(|found| found.rsplit_once(", expected ")) {
        Some((_, expected)) if expected.starts_with("struct") => "expected a table".to_owned(),
        Some((_, expected)) => format!("invalid type, expected {expected}"),
        None => message.to_owned(),
    }
}
