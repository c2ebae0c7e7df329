//! Turns a list in JSON into one row for each member.

use super::address;
use super::row::{Row, has_key, has_several_keys, keys};
use debal_text::Failure;
use serde_json::Value;

/// Parses a JSON array or object, optionally in a code fence, into rows; `None` for other text.
pub(super) fn rows(text: &str) -> Option<Vec<Row>> {
    let document: Value = serde_json::from_str(without_fence(text)).ok()?;
    if !document.is_array() && !document.is_object() {
        return None;
    }

    let mut rows = Vec::new();
    collect(&document, &mut rows);

    // The JSON parser loses positions and field order, so locate each row in the original text.
    let offset = |row: &Row| {
        let key = keys(&row.text).next().map(|key| key.text);
        key.or(row.text.split(", ").next()).and_then(|word| text.find(word)).unwrap_or(0)
    };
    rows.sort_by_cached_key(offset);
    for row in &mut rows {
        row.line = 1 + text[..offset(row)].matches('\n').count();
    }
    Some(rows)
}

/// Returns the syntax error if `text` is invalid JSON, but seems to be meant as JSON objects.
pub(super) fn syntax_error(text: &str) -> Option<Failure> {
    let error = serde_json::from_str::<Value>(without_fence(text)).err()?;
    let has_objects = text.contains('{') && text.contains("\":");
    has_objects.then(|| Failure::invalid(format!("the list is not valid JSON: {error}")))
}

fn without_fence(text: &str) -> &str {
    text.trim().trim_matches('`').trim_start_matches("json")
}

fn collect(value: &Value, rows: &mut Vec<Row>) {
    let is_list = |value: &Value| !value.is_string() && has_several_keys(&flatten(value));
    match value {
        Value::Array(items) => rows.extend(items.iter().map(|item| row(flatten(item), item))),
        Value::Object(fields) => {
            // If one field lists the members, other fields without a node key are metadata.
            let has_list = fields.values().any(is_list);
            for (name, field) in fields {
                let text = format!("{name}, {}", flatten(field));
                if is_list(field) {
                    collect(field, rows);
                } else if !has_list || has_key(&text) {
                    rows.push(row(text, field));
                }
            }
        }
        _ => {}
    }
}

fn row(text: String, member: &Value) -> Row {
    Row { line: 1, text, address: address::from_fields(|name| member.get(name).map(flatten)) }
}

fn flatten(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(flatten)).join(", "),
        Value::Object(fields) => Vec::from_iter(fields.values().map(flatten)).join(", "),
        other => other.to_string(),
    }
}
