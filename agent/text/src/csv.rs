//! Writes CSV, for every command that prints it.

use std::io;

/// One value of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    /// A number, which is not escaped even if it begins with a minus sign.
    Number(String),
    /// A text, which is escaped so that a spreadsheet does not run it as a formula.
    Text(String),
}

impl Field {
    fn escaped(self) -> String {
        match self {
            // A spreadsheet may split at semicolons or tabs instead, and trim each cell.
            Self::Text(text) => text.split_inclusive([';', '\t']).map(escaped_cell).collect(),
            Self::Number(text) => text,
        }
    }
}

fn escaped_cell(cell: &str) -> String {
    let is_formula =
        cell.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '\t', '\r']);
    if is_formula { format!("'{cell}") } else { cell.to_owned() }
}

/// Writes CSV row by row.
#[derive(Debug)]
pub struct Writer<W: io::Write>(csv::Writer<W>);

impl<W: io::Write> Writer<W> {
    /// Begins with the header.
    ///
    /// # Errors
    /// `out` cannot be written.
    pub fn new(out: W, header: &[&str]) -> io::Result<Self> {
        let mut writer = Self(csv::WriterBuilder::new().flexible(true).from_writer(out));
        writer.row(header.iter().map(|name| Field::Text((*name).to_owned())))?;
        Ok(writer)
    }

    /// Adds a row.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn row(&mut self, fields: impl IntoIterator<Item = Field>) -> io::Result<()> {
        let written = self.0.write_record(fields.into_iter().map(Field::escaped));
        written.map_err(|error| match error.into_kind() {
            csv::ErrorKind::Io(error) => error,
            other => io::Error::other(format!("{other:?}")),
        })
    }

    /// Flushes the rows, and returns the output.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn finish(self) -> io::Result<W> {
        self.0.into_inner().map_err(csv::IntoInnerError::into_error)
    }
}

/// Formats a header and its rows as CSV.
pub fn write(header: &[&str], rows: impl Iterator<Item = Vec<Field>>) -> String {
    let written = Writer::new(Vec::new(), header).and_then(|mut writer| {
        for row in rows {
            writer.row(row)?;
        }
        writer.finish()
    });
    // Writing text to memory cannot fail, and its result is text.
    String::from_utf8(written.unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_formula_follows_a_semicolon_or_a_space() {
        let escaped = ["a;=1+1;b", " =2+2"].map(|text| Field::Text(text.into()).escaped());
        assert_eq!(escaped, ["a;'=1+1;b", "' =2+2"]);
    }

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        let mut row = ["=1+1", "a \"b\", c", ""].map(|text| Field::Text(text.into())).to_vec();
        row.push(Field::Number("-5".into()));
        let text = write(&["a", "b", "c", "d"], [row].into_iter());
        assert_eq!(text, "a,b,c,d\n'=1+1,\"a \"\"b\"\", c\",,-5\n");
    }
}
