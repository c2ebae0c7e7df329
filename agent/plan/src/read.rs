//! Reading files.
//!
//! It must never read more than the planner's bound.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::solver::document::{DOCUMENT_MAX_BYTES, Value, parse_json, parse_toml};
use crate::solver::network::InputError;
use crate::solver::plan::Progress;

use crate::failure::Failure;

/// Reads a document; TOML if the name ends in `.toml`, JSON otherwise. A file of the vectors'
/// format that holds one case is that case.
pub fn document(path: &Path) -> Result<Value, Failure> {
    let value = whole(path)?;
    match value.get("cases").and_then(Value::as_list) {
        Some([only]) => Ok(only.clone()),
        Some(cases) => {
            let (shown, count) = (path.display(), cases.len());
            let message = format!("{shown}: expected one case, found {count}; see `vectors`");
            let mut failure = Failure::of(3, "invalid_document", message);
            failure.blame = vec![Value::table([("field", Value::text("cases"))])];
            Err(failure)
        }
        None => Ok(value),
    }
}

/// Reads a document as it is.
pub fn whole(path: &Path) -> Result<Value, Failure> {
    let shown = path.display().to_string();
    let refused = |kind: &'static str, reason: String| {
        let mut failure = Failure::of(3, kind, format!("{shown}: {reason}"));
        failure.blame = vec![Value::table([("file", Value::text(&shown))])];
        failure
    };
    let text = debal_text::read(path, DOCUMENT_MAX_BYTES as u64).map_err(|error| {
        let kind = if error.unreadable { "unreadable" } else { "invalid_document" };
        refused(kind, error.to_string())
    })?;
    if text.trim().is_empty() {
        return Err(refused("invalid_document", "the file is empty".to_owned()));
    }
    debal_text::check_no_code_fence(&text)
        .map_err(|error| refused("invalid_document", error.to_string()))?;
    if is_toml(path, &text) {
        return parse_toml(&text).map_err(|error| {
            let line = text.lines().nth(error.line.saturating_sub(1)).unwrap_or_default();
            let reason = match debal_text::odd_letter(line) {
                Some(odd) => format!("line {}: {odd}", error.line),
                None => InputError::from(error).to_string(),
            };
            refused("invalid_document", reason)
        });
    }
    debal_text::check_json_size(&text)
        .map_err(|error| refused("invalid_document", error.to_string()))?;
    parse_json(&text).map_err(|error| {
        let line = text.lines().nth(error.line.saturating_sub(1)).unwrap_or_default();
        let odd = debal_text::odd_letter(line).map(|odd| format!("line {}: {odd}", error.line));
        refused("invalid_document", odd.unwrap_or_else(|| error.to_string()))
    })
}

/// TOML by the end of its name, or by its look where the name says nothing.
fn is_toml(path: &Path, text: &str) -> bool {
    match path.extension() {
        Some(ending) if ending.eq_ignore_ascii_case("toml") => true,
        Some(ending) if ending.eq_ignore_ascii_case("json") => false,
        _ => !text.trim_start().starts_with(['{', '[', '/']) && text.contains('='),
    }
}

/// Watches the clock, and tells now and then how far a search is.
pub(crate) struct Watch<'a> {
    start: Instant,
    limit: Duration,
    told: u64,
    err: Option<&'a mut dyn std::io::Write>,
}

impl<'a> Watch<'a> {
    /// Ends a search after `seconds`; tells `err` every other second, if there is one.
    pub fn new(seconds: u64, err: Option<&'a mut dyn std::io::Write>) -> Watch<'a> {
        Watch { start: Instant::now(), limit: Duration::from_secs(seconds), told: 0, err }
    }

    /// Whether the search goes on.
    pub(crate) fn goes_on(&mut self, progress: &Progress) -> bool {
        let passed = self.start.elapsed();
        if let Some(err) = &mut self.err
            && passed.as_secs() >= self.told + 2
        {
            self.told = passed.as_secs();
            let _ = writeln!(err, "searching for {} s: {}", self.told, told(progress));
        }
        passed < self.limit
    }

    /// How long it took.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }
}

/// How far a search is, in words: the figures are those of the file.
fn told(progress: &Progress) -> String {
    let &Progress { figure, bound, nodes, .. } = progress;
    let best = match (progress.objective, progress.gap_ppm()) {
        (Some(best), Some(gap)) => {
            let percent = format!("{}.{:04}", gap / 10_000, gap % 10_000);
            format!("{best} {figure} so far, lower bound {bound} (gap {percent} %)")
        }
        _ => format!("no plan yet, lower bound {bound} {figure}"),
    };
    format!("{best}, {nodes} branches")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use crate::solver::document::parse_json;
    use crate::solver::plan::{read_problem, solve};

    use super::*;

    #[test]
    fn progress_is_told_in_the_units_of_the_file() {
        let text = r#"{"network":{"nodes":[{"id":"A"},{"id":"B"},{"id":"C"}],"edges":[
            {"src":"A","dest":"B","variable_fee":0.25,"fixed_fee":1.5,"time_sec":7.5},
            {"src":"A","dest":"C","variable_fee":0.125,"fixed_fee":1.5,"time_sec":1},
            {"src":"C","dest":"B","variable_fee":0.125,"time_sec":1}]},
            "current":{"A":"10"},"target":{"A":"0","B":"10"},"mode":"cheapest-then-fastest"}"#;
        let problem = read_problem(&parse_json(text).unwrap(), None).unwrap();
        let mut lines = Vec::new();
        let plan = solve(&problem, &mut |progress| {
            lines.push(told(progress));
            true
        });
        let plan = plan.unwrap();
        assert_eq!((plan.cost.to_string(), plan.time_sec.to_string()), ("4".into(), "2".into()));
        for line in &lines {
            assert!(!line.contains("fees so far") || line.starts_with("4 fees so far"), "{line}");
        }
        let seconds: Vec<_> = lines.iter().filter(|line| line.contains("seconds")).collect();
        assert!(!seconds.is_empty(), "{lines:?}");
        let (has, first) = (|line: &str| seconds[0].starts_with(line), seconds[0]);
        assert!(has("2 seconds so far") || has("7.5 seconds so far"), "{first}");
    }
}
