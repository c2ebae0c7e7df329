//! The output of `--csv`, from the values that `--json` has.

use debal_text::csv::Field;
use serde_json::Value;

pub(crate) fn write(header: &[&str], rows: impl Iterator<Item = Vec<Value>>) -> String {
    debal_text::csv::write(header, rows.map(|row| row.into_iter().map(field).collect()))
}

pub(super) fn field(value: Value) -> Field {
    match value {
        Value::Null => Field::Text(String::new()),
        Value::Number(number) => Field::Number(number.to_string()),
        Value::String(text) => Field::Text(text),
        other => Field::Text(other.to_string()),
    }
}
