//! Reads JSON with comments and trailing commas, and keeps the digits of its numbers.

use super::{DEPTH_MAX, DOCUMENT_MAX_BYTES, SyntaxError, Value};
use jsonc_parser::common::Ranged as _;
use jsonc_parser::{CollectOptions, ParseOptions, ast};
use std::collections::BTreeSet;

/// Reads one JSON value and nothing after it.
///
/// # Errors
/// A [`SyntaxError`] with line and column; also for a key given twice and for nesting too deep.
pub fn parse_json(text: &str) -> Result<Value, SyntaxError> {
    if text.len() > DOCUMENT_MAX_BYTES {
        return Err(SyntaxError::at(text, 0, "the document is too large"));
    }

    let options = ParseOptions {
        allow_comments: true,
        allow_trailing_commas: true,
        // Python writes `NaN` and `Infinity`. Accepting them here lets the caller reject them with
        // an error that names the field.
        allow_non_finite_numbers: true,
        allow_bare_decimal_point_numbers: false,
        allow_extended_string_escapes: false,
        allow_loose_object_property_names: false,
        allow_missing_commas: false,
        allow_single_quoted_strings: false,
        allow_hexadecimal_numbers: false,
        allow_unary_plus_numbers: false,
    };
    let parsed = jsonc_parser::parse_to_ast(text, &CollectOptions::default(), &options)
        .map_err(|error| SyntaxError::at(text, error.range().start, error.kind().to_string()))?;

    let root = parsed.value.ok_or_else(|| SyntaxError::at(text, 0, "expected a value"))?;
    convert(text, root, 0)
}

fn convert(text: &str, value: ast::Value<'_>, depth: usize) -> Result<Value, SyntaxError> {
    if depth > DEPTH_MAX {
        return Err(SyntaxError::at(text, value.start(), "nested too deeply"));
    }

    Ok(match value {
        ast::Value::NullKeyword(_) => Value::Null,
        ast::Value::BooleanLit(literal) => Value::Bool(literal.value),
        ast::Value::NumberLit(literal) => Value::Number(literal.value.to_owned()),
        ast::Value::StringLit(literal) => Value::Text(literal.value.into_owned()),
        ast::Value::Array(array) => {
            let elements = array.elements.into_iter();
            let values = elements.map(|element| convert(text, element, depth + 1));
            Value::List(values.collect::<Result<_, _>>()?)
        }
        ast::Value::Object(object) => {
            let mut keys = BTreeSet::new();
            let mut entries = Vec::with_capacity(object.properties.len());
            for property in object.properties {
                let start = property.start();
                let key = property.name.into_string();
                if !keys.insert(key.clone()) {
                    return Err(SyntaxError::at(text, start, format!("duplicate key {key:?}")));
                }
                entries.push((key, convert(text, property.value, depth + 1)?));
            }
            Value::Table(entries)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let text =
            r#"{"a":[1152921504606846977,0.10,-1.5e-3,NaN],"b":{"c":"x\"\u00e9\ud83d\ude00"}}"#;
        let value = parse_json(text).unwrap();
        let first = &value.get("a").unwrap().as_list().unwrap()[0];
        assert_eq!(first, &Value::Number("1152921504606846977".into()));
        let again = parse_json(&value.to_string()).unwrap();
        assert_eq!(again, value);
    }

    #[test]
    fn what_is_wrong_is_named_with_its_place() {
        let wrong = parse_json("{\"a\": 1,\n \"a\": 2}").unwrap_err();
        assert_eq!((wrong.line, wrong.column), (2, 2));
        for text in
            ["", "[1,,]", "{a:1}", "[01]", "\"\\x\"", "[1] 2", "\"\\ud800\"", "-", "[1.]", "\"a"]
        {
            assert!(parse_json(text).is_err(), "{text}");
        }
        assert!(parse_json(&"[".repeat(100_000)).is_err(), "deep nesting");
    }
}
