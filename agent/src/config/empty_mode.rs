//! An empty `rebalancing.mode` in a variable or a flag.
//!
//! It may be meant to unset the mode, or come from an undefined `${MODE}`. So it allows no more
//! than an unset mode, and no more than the mode that it overrides.

use super::raw::{Place, Value, Values};
use super::{MODE, Sources};
use debal_liquidity::Mode;

pub(super) const VARIABLE: &str = "DEBAL_REBALANCING_MODE";

impl Sources {
    pub(super) fn has_empty_mode_variable(&self) -> bool {
        let mut variables = self.environment.iter();
        variables.any(|(name, text)| name == VARIABLE && text.chars().all(debal_text::is_space))
    }

    /// The empty variable, if it would keep this mode of the file from taking effect.
    pub(super) fn variable_restricting(&self, mode: Option<&str>) -> Option<Place> {
        replacement(&mode?.trim().to_ascii_lowercase())?;
        self.has_empty_mode_variable().then(|| Place::Environment(VARIABLE.to_owned()))
    }
}

/// The value that replaces the mode `written`; `None` if that stands.
fn replacement(written: &str) -> Option<&'static str> {
    match Mode::named(written)? {
        Mode::Act => Some(""),
        // Without a mode, a member would pay for cycles that nobody has approved.
        Mode::Suggest => Some(Mode::Observe.name()),
        Mode::Observe => None,
    }
}

/// Applies an empty mode from `place` to the values of the weaker sources.
pub(super) fn apply(values: &mut Values, place: Place) {
    let written = match values.get(MODE) {
        Some((Value::Text(text), _)) => text.as_str(),
        _ => "",
    };

    // A flag always fixes its key, so that no edit of the file seems to take effect.
    let mode = replacement(written).or((place == Place::Flag).then_some(written));
    if let Some(mode) = mode.map(str::to_owned) {
        values.insert(MODE, (Value::Text(mode), place));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LiquidityConfig, SettingsFile};
    use tempfile::TempDir;

    fn with_empty_variable(directory: &TempDir, mode: &str) -> Sources {
        let path = directory.path().join("debal.toml");
        let text = format!("[lightning]\ncln_rpc = 'rpc'\n[rebalancing]\nmode = '{mode}'\n");
        std::fs::write(&path, text).unwrap();

        let environment = vec![(VARIABLE.to_owned(), " \n".to_owned())];
        Sources { file: Some(path), environment, flags: Vec::new() }
    }

    #[test]
    fn it_allows_no_more_than_the_file_or_an_unset_mode() {
        let directory = tempfile::tempdir().unwrap();
        let mode = |sources: &Sources| LiquidityConfig::load(sources).unwrap().mode();

        for (in_file, expected, report) in [
            ("act", None, "is not set"),
            ("suggest", Some(Mode::Observe), "is observe"),
            ("observe", Some(Mode::Observe), "is unchanged"),
        ] {
            let mut sources = with_empty_variable(&directory, in_file);
            assert_eq!(mode(&sources), expected, "{in_file}");
            assert!(sources.ignored_settings()[0].problem().contains(report), "{in_file}");

            sources.flags = vec![format!("{MODE}=act")];
            assert_eq!(mode(&sources), Some(Mode::Act));
            assert!(sources.ignored_settings().is_empty());

            sources.environment.clear();
            sources.flags = vec![format!("{MODE}=")];
            assert_eq!(mode(&sources), expected, "{in_file}");
        }
    }

    #[test]
    fn a_mode_that_would_not_take_effect_is_not_saved() {
        let directory = tempfile::tempdir().unwrap();
        let file = SettingsFile::new(with_empty_variable(&directory, "observe"));

        for mode in ["suggest", " Act"] {
            let refusal = file.set(&[(MODE.into(), Some(mode.into()))].into()).unwrap_err();
            assert!(refusal.to_string().contains(VARIABLE), "{refusal}");
        }
    }
}
