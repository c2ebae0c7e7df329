//! Reads the text files that users bring, and their tables, numbers and amounts.
//!
//! Start with [`read`], which returns a file's text within a size limit. [`Table`] and [`amount`]
//! then read it as people write it. Input with two readings is refused, and a [`TextError`] names
//! the line, the cause and the remedy.
//!
//! The crate also has the writers that the programs share: [`csv`], [`printable`] for other
//! people's text, and [`replace`] for state files.

pub mod amount;
#[cfg(feature = "commands")]
mod command;
pub mod csv;
mod decode;
mod json;
mod lines;
mod number;
mod replace;
mod shown;
mod table;

#[cfg(feature = "commands")]
pub use command::Parsed;
#[cfg(feature = "commands")]
pub use command::command;
pub use decode::{bytes, check_no_code_fence, decode, gunzip, read};
pub use json::check_json_size;
pub use lines::{LineIndex, stderr, wrapped};
pub use number::{ascii_digits, is_space, whole};
pub use replace::replace;
pub use shown::{is_hidden, odd_letter, printable, shell_word, visible};
pub use table::{
    CheckedRow, DigitGrouping, Header, RowNotes, Table, ambiguous_mark, column_key, stream_rows,
};
pub use table::{Columns, Row, rows};

use std::fmt;

/// Why a text is not read: where, what is wrong, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextError {
    /// The line, from 1; nothing where it is the file as a whole.
    pub line: Option<usize>,
    /// What is wrong.
    pub problem: String,
    /// What would make it right.
    pub fix: String,
    /// Whether the file could not even be opened or read.
    pub unreadable: bool,
}

impl TextError {
    /// About the file as a whole.
    pub fn whole(problem: impl Into<String>, fix: impl Into<String>) -> TextError {
        TextError { line: None, problem: problem.into(), fix: fix.into(), unreadable: false }
    }

    /// About a line.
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
