//! Reads TOML, and keeps the digits of its numbers.

use ::toml::de::{DeTable, DeValue};

use super::{DEPTH_MAX, SyntaxError, Value};

/// TOML has a lower size limit than JSON, because its parser needs many times the text's size in
/// memory.
const TOML_MAX_BYTES: usize = 4 << 20;

/// Reads a TOML document.
///
/// # Errors
/// A [`SyntaxError`] with line and column; also for dates and for nesting too deep.
pub fn parse_toml(text: &str) -> Result<Value, SyntaxError> {
    if text.len() > TOML_MAX_BYTES {
        return Err(SyntaxError::at(text, 0, "TOML may have at most 4 MiB; use JSON"));
    }
    let table = DeTable::parse(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        SyntaxError::at(text, start, error.message())
    })?;
    table_value(text, table.get_ref(), 0)
}

fn table_value(text: &str, table: &DeTable<'_>, depth: usize) -> Result<Value, SyntaxError> {
    // The table sorts its keys, so their offsets restore the order of the text.
    let mut entries = Vec::with_capacity(table.len());
    for (key, entry) in table.iter() {
        let at = key.span().start;
        let inner = value(text, entry.get_ref(), entry.span().start, depth + 1)?;
        entries.push((at, key.get_ref().to_string(), inner));
    }
    entries.sort_by_key(|(at, _, _)| *at);
    Ok(Value::Table(entries.into_iter().map(|(_, key, value)| (key, value)).collect()))
}

fn value(text: &str, from: &DeValue<'_>, at: usize, depth: usize) -> Result<Value, SyntaxError> {
    if depth > DEPTH_MAX {
        return Err(SyntaxError::at(text, at, "nested too deeply"));
    }
    Ok(match from {
        DeValue::String(inner) => Value::Text(inner.to_string()),
        DeValue::Integer(inner) if inner.radix() == 10 => number(inner.as_str()),
        DeValue::Integer(_) => {
            return Err(SyntaxError::at(text, at, "numbers must be decimal"));
        }
        DeValue::Float(inner) => number(inner.as_str()),
        DeValue::Boolean(inner) => Value::Bool(*inner),
        DeValue::Datetime(_) => return Err(SyntaxError::at(text, at, "dates are not supported")),
        DeValue::Array(list) => {
            let mut values = Vec::with_capacity(list.len());
            for item in list.iter() {
                values.push(value(text, item.get_ref(), item.span().start, depth + 1)?);
            }
            Value::List(values)
        }
        DeValue::Table(table) => table_value(text, table, depth)?,
    })
}

/// Removes a leading plus sign and underscores, which JSON does not allow.
fn number(text: &str) -> Value {
    let plain = text.strip_prefix('+').unwrap_or(text).replace('_', "");
    Value::Number(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::solver::document::parse_json;

    #[test]
    fn toml_and_json_say_the_same() {
        let toml = "mode = \"fastest\"\n[network]\nauto_intra = true\n[[network.edges]]\n\
                    src = \"a\"\nvariable_fee = 0.10\ncapacity = \"1_0\"\ntime_sec = 1_000\n";
        let json = r#"{"mode":"fastest","network":{"auto_intra":true,"edges":
            [{"src":"a","variable_fee":0.10,"capacity":"1_0","time_sec":1000}]}}"#;
        assert_eq!(parse_toml(toml).unwrap(), parse_json(json).unwrap());
    }

    #[test]
    fn a_syntax_error_names_its_line() {
        assert_eq!(parse_toml("a = 1\nb = \n").unwrap_err().line, 2);
        assert_eq!(parse_toml("a = 1\nb = 2020-01-01\n").unwrap_err().line, 2);
    }
}
