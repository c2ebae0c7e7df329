//! Reads the text files that users supply, with their tables, numbers and amounts.
//!
//! Start with [`read`], which returns a file's text within a size limit. [`Table`] then splits it
//! into rows, and [`whole`] and [`amount`] parse numbers as people write them. Ambiguous input is
//! refused and never guessed. A [`TextError`] names the line, the cause and the remedy.
//!
//! The crate also has the output helpers that the programs share: [`csv`], [`wrapped`] for
//! terminals, [`printable`] for untrusted text, and [`replace()`] for state files.

pub mod amount;
#[cfg(feature = "commands")]
mod command;
pub mod csv;
mod decode;
mod json;
mod lines;
mod number;
#[cfg(feature = "commands")]
mod outcome;
mod replace;
mod sanitize;
#[cfg(feature = "state")]
pub mod state;
mod table;

#[cfg(feature = "commands")]
pub use command::command;
pub use decode::{bytes, check_no_code_fence, decode, gunzip, read};
pub use json::check_json_size;
pub use lines::{LineIndex, stderr, wrapped};
pub use number::{ascii_digits, is_space, whole};
#[cfg(feature = "commands")]
pub use outcome::{Failure, Output};
pub use replace::replace;
pub use sanitize::{find_lookalike, is_hidden, printable, shell_word, visible};
pub use table::{
    CheckedRow, Columns, DigitGrouping, Header, Row, RowNotes, Table, ambiguous_mark, column_key,
    rows, stream_rows,
};

use std::fmt;

/// An error in a text, with its line and a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextError {
    /// The line, counted from 1. `None` if the error concerns the whole file.
    pub line: Option<usize>,
    /// The cause of the error.
    pub problem: String,
    /// The remedy.
    pub fix: String,
    /// Whether the file could not be opened or read at all.
    pub unreadable: bool,
}

impl TextError {
    /// An error that concerns the whole file.
    pub fn whole(problem: impl Into<String>, fix: impl Into<String>) -> TextError {
        TextError { line: None, problem: problem.into(), fix: fix.into(), unreadable: false }
    }

    /// An error in one line.
    pub fn at(line: usize, problem: impl Into<String>, fix: impl Into<String>) -> TextError {
        TextError { line: Some(line), ..TextError::whole(problem, fix) }
    }
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        write!(f, "{}; {}", self.problem, self.fix)
    }
}

impl std::error::Error for TextError {}
