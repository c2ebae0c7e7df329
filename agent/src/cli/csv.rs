//! The output of `--csv`.

use serde_json::Value;

/// A header and its rows. Text never becomes a formula in a spreadsheet.
pub(super) fn write(header: &[&str], rows: impl Iterator<Item = Vec<Value>>) -> String {
    let (mut writer, mut out) = (csv_core::Writer::new(), Vec::new());
    let header = header.iter().map(|name| Value::from(*name)).collect();
    for row in std::iter::once(header).chain(rows) {
        for (index, text) in row.into_iter().map(field).enumerate() {
            if index > 0 {
                append(&mut out, 2, |room| writer.delimiter(room).1);
            }
            append(&mut out, 2 + 2 * text.len(), |room| writer.field(text.as_bytes(), room).2);
        }
        append(&mut out, 4, |room| writer.terminator(room).1);
    }
    String::from_utf8(out).unwrap_or_default()
}

/// Gives `write` room for the most that it can write, and keeps the bytes that it reports.
fn append(out: &mut Vec<u8>, most: usize, write: impl FnOnce(&mut [u8]) -> usize) {
    let start = out.len();
    out.resize(start + most, 0);
    let written = write(&mut out[start..]);
    out.truncate(start + written);
}

fn field(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) if text.starts_with(['=', '+', '-', '@', '\t', '\r']) => {
            format!("'{text}")
        }
        Value::String(text) => text,
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        let row = vec![json!("=1+1"), json!("a \"b\", c"), json!(-5), Value::Null];
        let text = write(&["a", "b", "c", "d"], [row].into_iter());
        assert_eq!(text, "a,b,c,d\n'=1+1,\"a \"\"b\"\", c\",-5,\n");
    }
}
