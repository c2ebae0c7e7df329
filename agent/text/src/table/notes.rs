//! Counts the rows that a reader skips or changes, so that each reason makes one warning.

use std::collections::BTreeMap;

struct Affected {
    rows: usize,
    first_line: usize,
}

/// The affected rows, by reason.
#[derive(Default)]
pub struct RowNotes(BTreeMap<&'static str, Affected>);

impl RowNotes {
    /// Counts a row.
    pub fn add(&mut self, line: usize, reason: &'static str) {
        self.0.entry(reason).or_insert(Affected { rows: 0, first_line: line }).rows += 1;
    }

    /// One sentence for each reason. `place` is the word for a row's position, such as `line`.
    pub fn sentences(&self, place: &str) -> impl Iterator<Item = String> {
        self.0.iter().map(move |(reason, Affected { rows, first_line })| match rows {
            1 => format!("1 row ({place} {first_line}): {reason}"),
            _ => format!("{rows} rows (first: {place} {first_line}): {reason}"),
        })
    }
}
