//! The lowest and highest learned fee rate, which are two lines of the rule file.

use super::Admin;
use crate::api::history::Result;
use crate::config::EditError;
use crate::error::ApiError;
use crate::init::LEARNED_FEES_NAME;
use serde::Serialize;
use serde_json::json;
use std::ops::Range;
use std::path::PathBuf;

const MIN_KEY: &str = "min_fee_ppm";
const MAX_KEY: &str = "max_fee_ppm";

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Bounds {
    pub(super) min_ppm: u32,
    pub(super) max_ppm: u32,
}

/// The place of a key's value; `None` unless exactly one line sets the key, to a plain number.
fn value_span(text: &str, key: &str) -> Option<Range<usize>> {
    let mut spans = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        if let Some((name, value)) = line.split_once(['=', ':'])
            && name.trim().eq_ignore_ascii_case(key)
        {
            value.trim().parse::<u32>().ok()?;
            let end = start + line.trim_end().len();
            spans.push(end - value.trim().len()..end);
        }
        start += line.len();
    }
    spans.pop().filter(|_| spans.is_empty())
}

impl Bounds {
    fn read(text: &str) -> Option<Self> {
        let value = |key| text.get(value_span(text, key)?)?.parse().ok();
        Some(Self { min_ppm: value(MIN_KEY)?, max_ppm: value(MAX_KEY)? })
    }

    fn write(&self, mut text: String) -> Option<String> {
        for (key, ppm) in [(MIN_KEY, self.min_ppm), (MAX_KEY, self.max_ppm)] {
            text.replace_range(value_span(&text, key)?, &ppm.to_string());
        }
        Some(text)
    }
}

impl Admin {
    fn learned_file(&self) -> Result<PathBuf> {
        let config = self.file().sources().file.as_ref().ok_or(EditError::NoFile)?;
        config.with_file_name(LEARNED_FEES_NAME).canonicalize().map_err(ApiError::failed)
    }

    /// `None` if the operator has given the file another shape.
    pub(super) fn learned_bounds(&self) -> Option<Bounds> {
        Bounds::read(&std::fs::read_to_string(self.learned_file().ok()?).ok()?)
    }

    pub(super) fn bound_learned_fees(&self, bounds: &Bounds) -> Result {
        let Bounds { min_ppm, max_ppm } = *bounds;
        if min_ppm > max_ppm || max_ppm > super::fees::FEE_MAX_PPM {
            let text = "the highest rate must be between the lowest one and 1,000,000 ppm";
            return Err(ApiError::invalid(text));
        }
        let path = self.learned_file()?;
        let text = std::fs::read_to_string(&path).map_err(ApiError::failed)?;
        let text = bounds.write(text).ok_or_else(|| {
            ApiError::invalid(format!("{LEARNED_FEES_NAME} has other sections; edit it by hand"))
        })?;
        debal_text::replace(&path, text.as_bytes()).map_err(ApiError::failed)?;
        self.log(&format!("learned fees were limited to {min_ppm} to {max_ppm} ppm"));
        self.manager.approvals().wake();
        Ok(json!({}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_values_change_and_a_file_with_more_is_left_alone() {
        let shipped = include_str!("../../../fees/examples/learned.conf").replace('\n', "\r\n");
        let before = Bounds::read(&shipped).unwrap();
        let bounds = Bounds { min_ppm: 300, max_ppm: 900 };
        let written = bounds.write(shipped.clone()).unwrap();
        assert_eq!(Bounds::read(&written), Some(bounds));
        assert_eq!(before.write(written).unwrap(), shipped);
        assert_eq!(before.write(shipped + "[mine]\nMin_Fee_Ppm: 1\n"), None);
    }
}
