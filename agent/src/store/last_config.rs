//! Keeps a copy of the last configuration file that was in force. Comparing the present file with
//! it reveals one that has been emptied or cut off.

use super::DataDir;
use crate::config::{ConfigError, ConfigText, Sources};
use std::io;
use std::path::PathBuf;

impl DataDir {
    fn last_config_file(&self) -> PathBuf {
        self.0.join("last-config.toml")
    }

    /// The text of the copy; empty before the first start.
    pub(crate) fn last_config(&self) -> String {
        std::fs::read_to_string(self.last_config_file()).unwrap_or_default()
    }

    pub(crate) fn store_last_config(&self, text: &str) -> io::Result<()> {
        if self.last_config() == text {
            return Ok(());
        }
        debal_text::replace(&self.last_config_file(), text.as_bytes())
    }

    /// Refuses to start with a file that has been emptied or cut off since the last run.
    pub(crate) fn check_config(&self, sources: &Sources) -> Result<(), ConfigError> {
        let Some(path) = &sources.file else { return Ok(()) };
        let file = ConfigText::read(path)?;
        file.check_complete(&self.last_config()).map_err(|error| {
            let copy = self.last_config_file();
            ConfigError::Invalid(format!(
                "{error}. Restore it from {}, or delete that copy if the change is intended",
                copy.display()
            ))
        })
    }
}
