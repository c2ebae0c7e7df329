//! Prints results as a text table of at most 80 columns, or as JSON lines.

use debal_plan::solver::document::Value;

use std::io::Write;

/// A column's heading, its width, and whether it is numeric and therefore aligned to the right.
pub type Column = (&'static str, usize, bool);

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
            table.print(&columns.iter().map(|column| column.0.to_owned()).collect::<Vec<_>>());
        }
        table
    }

    /// Prints one row; cells in the order of the columns.
    pub fn row(&self, cells: &[String]) {
        if !self.json {
            return self.print(cells);
        }
        let cell = |((heading, _, number), text): (&Column, &String)| {
            let value = if *number && text.parse::<f64>().is_ok_and(f64::is_finite) {
                Value::Number(text.clone())
            } else {
                Value::text(text)
            };
            ((*heading).to_owned(), value)
        };
        let mut entries = vec![("table".to_owned(), Value::text(self.name))];
        entries.extend(self.columns.iter().zip(cells).map(cell));
        print_line(&Value::Table(entries).to_string());
    }

    fn print(&self, cells: &[String]) {
        let cell = |((_, width, number), text): (&Column, &String)| {
            if *number { format!("{text:>width$}") } else { format!("{text:<width$}") }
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
