//! Reads problems, plans and test vectors from JSON or TOML files of bounded size.

use std::path::Path;

use crate::fault::Fault;
use crate::solver::document::{DOCUMENT_MAX_BYTES, Value, parse_json, parse_toml};
use crate::solver::network::InputError;

/// Reads a problem or a plan. A file of test vectors is accepted too, if it has exactly one case.
pub fn single_case(path: &Path) -> Result<Value, Fault> {
    let value = document(path)?;
    match value.get("cases").and_then(Value::as_list) {
        None => Ok(value),
        Some([case]) => Ok(case.clone()),
        Some(cases) => {
            let file = path.display();
            let count = cases.len();
            let message = format!("{file}: expected one case, found {count}");
            Err(Fault::invalid("invalid_document", message).blaming_field("cases"))
        }
    }
}

/// Reads and parses a file.
pub fn document(path: &Path) -> Result<Value, Fault> {
    let file = path.display().to_string();
    let failure = |kind: &'static str, reason: String| {
        Fault::invalid(kind, format!("{file}: {reason}"))
            .blaming(Value::table([("file", Value::text(&file))]))
    };

    let text = debal_text::read(path, DOCUMENT_MAX_BYTES as u64).map_err(|error| {
        let kind = if error.unreadable { "unreadable" } else { "invalid_document" };
        failure(kind, error.to_string())
    })?;
    parse(path, &text).map_err(|reason| failure("invalid_document", reason))
}

fn parse(path: &Path, text: &str) -> Result<Value, String> {
    if text.trim().is_empty() {
        return Err("the file is empty".to_owned());
    }
    debal_text::check_no_code_fence(text).map_err(|error| error.to_string())?;

    if is_toml(path, text) {
        return parse_toml(text).map_err(|error| {
            lookalike_in_line(text, error.line)
                .unwrap_or_else(|| InputError::from(error).to_string())
        });
    }
    debal_text::check_json_size(text).map_err(|error| error.to_string())?;
    parse_json(text)
        .map_err(|error| lookalike_in_line(text, error.line).unwrap_or_else(|| error.to_string()))
}

/// Describes a character such as a curly quote, which explains a syntax error better than the
/// parser's message does.
fn lookalike_in_line(text: &str, number: usize) -> Option<String> {
    let line = text.lines().nth(number.saturating_sub(1))?;
    debal_text::find_lookalike(line).map(|problem| format!("line {number}: {problem}"))
}

/// Decides by the file's extension, or by its content if that is neither `toml` nor `json`.
fn is_toml(path: &Path, text: &str) -> bool {
    match path.extension() {
        Some(extension) if extension.eq_ignore_ascii_case("toml") => true,
        Some(extension) if extension.eq_ignore_ascii_case("json") => false,
        _ => !text.trim_start().starts_with(['{', '[', '/']) && text.contains('='),
    }
}
