//! Reads and edits the learning start and the two fee limits in the rule file for learned fees.
//!
//! The learning start says from which fee rates the learning begins. Each of the three settings is
//! one line, which is changed in place, so that the operator's other edits remain.

use super::Admin;
use super::checks::check_shown;
use super::manual_fees::fee_rate;
use crate::api::history::Result;
use crate::config::EditError;
use crate::error::ApiError;
use crate::init::LEARNED_FEES_NAME;
use debal_fees::Property;
use debal_fees::learned::LearningStart;
use debal_web::Shown;
use serde::Serialize;
use serde_json::json;
use std::ops::Range;
use std::path::PathBuf;

const MIN_KEY: &str = "min_fee_ppm";
const MAX_KEY: &str = "max_fee_ppm";

/// The lowest and the highest fee rate that learning may set.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Bounds {
    pub(super) min_ppm: u32,
    pub(super) max_ppm: u32,
}

/// The byte range of the value in each line that sets `key`.
fn value_spans(text: &str, key: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        if let Some((name, value)) = line.split_once(['=', ':'])
            && name.trim().eq_ignore_ascii_case(key)
        {
            let end = start + line.trim_end().len();
            spans.push(end - value.trim().len()..end);
        }
        start += line.len();
    }
    spans
}

/// The byte range of `key`'s value; `None` unless exactly one line sets it.
fn value_span(text: &str, key: &str) -> Option<Range<usize>> {
    let mut spans = value_spans(text, key);
    spans.pop().filter(|_| spans.is_empty())
}

/// Reads the learning start. Returns `None` if the file's sections may have different ones.
fn read_start(text: &str) -> Option<LearningStart> {
    value_span(text, Property::LearningEnabled.name())?;
    match value_spans(text, LearningStart::KEY).as_slice() {
        [] => Some(LearningStart::default()),
        [span] => LearningStart::named(text.get(span.clone())?),
        _ => None,
    }
}

/// Replaces the learning start, or adds it below the line that enables learning.
fn write_start(mut text: String, start: LearningStart) -> Option<String> {
    read_start(&text)?;
    if let Some(span) = value_span(&text, LearningStart::KEY) {
        text.replace_range(span, start.name());
        return Some(text);
    }

    // Use that line's indentation, or one of the two lines would continue the other's value.
    let end = value_span(&text, Property::LearningEnabled.name())?.end;
    let line = text.get(..end)?.lines().last()?;
    let indent = line.strip_suffix(line.trim_start())?;
    let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let added = format!("{newline}{indent}{} = {}", LearningStart::KEY, start.name());
    text.insert_str(end, &added);
    Some(text)
}

fn restructured_error() -> ApiError {
    ApiError::invalid(format!("{LEARNED_FEES_NAME} has other sections; edit it by hand"))
}

impl Bounds {
    fn read(text: &str) -> Option<Self> {
        let value = |key| text.get(value_span(text, key)?)?.parse().ok();
        Some(Self { min_ppm: value(MIN_KEY)?, max_ppm: value(MAX_KEY)? })
    }

    fn write(&self, mut text: String) -> Option<String> {
        Self::read(&text)?;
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

    /// The limits of learned fees, or `None` if the operator has restructured the file.
    pub(super) fn learned_bounds(&self) -> Option<Bounds> {
        Bounds::read(&std::fs::read_to_string(self.learned_file().ok()?).ok()?)
    }

    /// The learning start, or `None` if the operator has restructured the file.
    pub(super) fn learning_start(&self) -> Option<LearningStart> {
        read_start(&std::fs::read_to_string(self.learned_file().ok()?).ok()?)
    }

    /// The file's text with another learning start.
    pub(super) fn learned_rules_with(&self, start: LearningStart) -> Result<String> {
        let text = std::fs::read_to_string(self.learned_file()?).map_err(ApiError::failed)?;
        write_start(text, start).ok_or_else(restructured_error)
    }

    pub(super) fn set_learning_start(&self, start: LearningStart) -> Result<()> {
        let text = self.learned_rules_with(start)?;
        debal_text::replace(&self.learned_file()?, text.as_bytes()).map_err(ApiError::failed)?;
        self.log(&format!("{} was set to {}", LearningStart::KEY, start.name()));
        Ok(())
    }

    /// The limits after a change of one or both.
    pub(super) fn new_bounds(
        &self,
        min_ppm: Option<u64>,
        max_ppm: Option<u64>,
        shown: &Shown,
    ) -> Result<Bounds> {
        let old = self.learned_bounds().ok_or_else(restructured_error)?;
        let in_force = json!(old);
        check_shown(shown, |key| in_force.get(key).map(ToString::to_string))?;

        let new = Bounds {
            min_ppm: fee_rate(min_ppm, "min_ppm")?.unwrap_or(old.min_ppm),
            max_ppm: fee_rate(max_ppm, "max_ppm")?.unwrap_or(old.max_ppm),
        };
        if new.min_ppm > new.max_ppm {
            let field = if max_ppm.is_some() { "max_ppm" } else { "min_ppm" };
            let text = "the lowest rate must not exceed the highest one";
            return Err(ApiError::invalid(text).in_field(field));
        }
        Ok(new)
    }

    /// Writes new limits into the rule file.
    pub(super) fn bound_learned_fees(&self, bounds: &Bounds) -> Result {
        let Bounds { min_ppm, max_ppm } = *bounds;
        let path = self.learned_file()?;
        let text = std::fs::read_to_string(&path).map_err(ApiError::failed)?;
        let text = bounds.write(text).ok_or_else(restructured_error)?;
        debal_text::replace(&path, text.as_bytes()).map_err(ApiError::failed)?;
        self.log(&format!("learned fees were limited to {min_ppm} to {max_ppm} ppm"));
        Ok(self.done_or_waiting())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_a_start_has_my_rates_and_gains_one_line() {
        let file = |line: &str| {
            format!("[default]\r\n  learning_enabled = true\r\n{line}  min_fee_ppm = 9\r\n")
        };
        assert_eq!(read_start(&file("")), Some(LearningStart::MyRates));
        let market = write_start(file(""), LearningStart::MarketRates).unwrap();
        assert_eq!(market, file("  learning_start = market_rates\r\n"));
        let mine = write_start(market, LearningStart::MyRates).unwrap();
        assert_eq!(mine, file("  learning_start = my_rates\r\n"));
        assert_eq!(write_start(file("").repeat(2), LearningStart::MarketRates), None);
    }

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
