//! `debal fees lint` and `generate-config`.

use std::path::Path;

use debal_fees::{Severity, lint_state};
use serde_json::json;

use crate::cli::args::DialectName;
use crate::cli::{Output, evaluate, read};
use debal_text::Failure;

/// The rule file to start from.
const STARTER: &str = include_str!("../../../examples/starter.conf");

/// Prints a rule file's findings. The exit code is 3 if one of them is an error.
pub fn lint(
    file: Option<&Path>,
    state: Option<&Path>,
    dialect: Option<DialectName>,
    json: bool,
) -> Result<Output, Failure> {
    let file = file.ok_or_else(|| Failure::usage("no rule file was given"))?;
    let shown = file.display().to_string();
    let text = read::rules(file)?.ok_or_else(|| {
        Failure::invalid(format!("{shown}: no such file")).with_kind("config_missing")
    })?;
    let state = state.map(read::state).transpose()?;

    let mut files = read::named(file);
    let options = evaluate::options(dialect);
    let findings = match &state {
        Some(state) => lint_state(&text, &shown, &mut files, options, state),
        None => debal_fees::lint(&text, &shown, &mut files, options, None),
    };

    let errors = findings.iter().filter(|finding| finding.severity == Severity::Error).count();
    let code = if errors > 0 { 3 } else { 0 };
    let warnings = findings.len() - errors;
    let text = if json {
        let value = json!({"errors": errors, "warnings": warnings, "findings": findings});
        format!("{value}\n")
    } else {
        let lines: String = findings.iter().map(|finding| format!("{finding}\n")).collect();
        format!("{lines}{shown}: {errors} errors, {warnings} warnings\n")
    };
    Ok(Output { text, notes: String::new(), code })
}

/// Writes or prints the starter rule file.
pub fn generate(file: Option<&Path>, force: bool) -> Result<Output, Failure> {
    let Some(file) = file else {
        return Ok(Output { text: STARTER.to_owned(), notes: String::new(), code: 0 });
    };
    let shown = file.display();
    if file.exists() && !force {
        let message = format!("{shown} already exists; --force replaces it");
        return Err(Failure::failed(message).with_kind("exists"));
    }
    std::fs::write(file, STARTER).map_err(|error| Failure::failed(format!("{shown}: {error}")))?;
    Ok(Output { text: format!("wrote {shown}\n"), notes: String::new(), code: 0 })
}
