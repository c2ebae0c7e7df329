//! Prints results as a text table of at most 80 columns, or as JSON lines.

use debal_plan::solver::document::Value;

use std::io::Write;

/// One column of a table. Its heading is also its key in JSON.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    heading: &'static str,
    width: usize,
    is_numeric: bool,
}

impl Column {
    /// A column of text, aligned to the left.
    pub const fn text(heading: &'static str, width: usize) -> Self {
        Self { heading, width, is_numeric: false }
    }

    /// A column of numbers, aligned to the right.
    pub const fn number(heading: &'static str, width: usize) -> Self {
        Self { heading, width, is_numeric: true }
    }
}

/// A table that is printed row by row, so that a long measurement shows its progress.
#[derive(Debug)]
pub struct Table {
    columns: Vec<Column>,
    json: bool,
    name: &'static str,
}

impl Table {
    /// Starts a table; `title` says what is measured.
    pub fn start(json: bool, name: &'static str, title: &str, columns: &[Column]) -> Table {
        let table = Table { columns: columns.to_vec(), json, name };
        if !json {
            print_line(&format!("\n{title}"));
            table
                .print(&columns.iter().map(|column| column.heading.to_owned()).collect::<Vec<_>>());
        }
        table
    }

    /// Prints one row, whose cells are in the order of the columns.
    pub fn row(&self, cells: &[String]) {
        if !self.json {
            return self.print(cells);
        }

        let cell = |(column, text): (&Column, &String)| {
            let value = if column.is_numeric && text.parse::<f64>().is_ok_and(f64::is_finite) {
                Value::Number(text.clone())
            } else {
                Value::text(text)
            };
            (column.heading.to_owned(), value)
        };
        let mut entries = vec![("table".to_owned(), Value::text(self.name))];
        entries.extend(self.columns.iter().zip(cells).map(cell));
        print_line(&Value::Table(entries).to_string());
    }

    fn print(&self, cells: &[String]) {
        let cell = |(column, text): (&Column, &String)| {
            let width = column.width;
            if column.is_numeric { format!("{text:>width$}") } else { format!("{text:<width$}") }
        };
        let line: Vec<String> = self.columns.iter().zip(cells).map(cell).collect();
        print_line(line.join(" ").trim_end());
    }
}

/// Ignores errors, because the reader may have closed the pipe (`| head`).
fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Seconds as milliseconds with one decimal.
pub fn milliseconds(seconds: f64) -> String {
    format!("{:.1}", seconds * 1e3)
}
