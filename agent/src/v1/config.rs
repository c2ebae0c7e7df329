//! The configuration of swaps.

use crate::config::{ConfigError, Reader, Sources};

impl Sources {
    /// The limits of swaps, for [`crate::agent::Agent::start_swapping`].
    ///
    /// # Errors
    /// [`ConfigError`] says where and what to change.
    pub fn swaps(&self) -> Result<debal_swap::Policy, ConfigError> {
        let read = Reader::of(self)?;
        let enabled = read.switch("swaps.enabled");
        if enabled && !read.switch("lightning.settle") {
            let text = "swaps.enabled: swaps need lightning.settle = true";
            return Err(ConfigError::Invalid(text.to_owned()));
        }
        Ok(debal_swap::Policy {
            enabled,
            max_sat: read.whole("swaps.max_sat"),
            max_fee_ppm: read.whole("swaps.max_fee_ppm"),
            fees_day_sat: read.whole("swaps.fees_day_sat"),
            keep_sat: read.whole("swaps.keep_sat"),
        })
    }
}
