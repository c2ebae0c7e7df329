//! Wraps text for a terminal, and finds the line of an offset.
//!
//! Wrapping never breaks a word, which may be a key or a path.

use std::io::{self, IsTerminal, Write};

const WIDTH: usize = 80;

/// Wraps each line of a text at 80 columns. Continuation lines begin with `indent` spaces.
///
/// ```
/// let text = debal_text::wrapped(&format!("{} and more", "x".repeat(76)), 2);
/// assert!(text.ends_with("x and\n  more\n"));
/// ```
pub fn wrapped(text: &str, indent: usize) -> String {
    let indent = " ".repeat(indent);
    let options = textwrap::Options::new(WIDTH)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);

    text.lines().map(|line| textwrap::fill(line, &options) + "\n").collect()
}

/// Standard error, with its lines [`wrapped`] if it is a terminal. Logs and scripts get whole
/// lines, which are easier to search.
pub fn stderr() -> Box<dyn Write> {
    let inner = io::stderr();
    if inner.is_terminal() {
        Box::new(WrappingWriter { inner, line: Vec::new() })
    } else {
        Box::new(inner)
    }
}

struct WrappingWriter<W: Write> {
    inner: W,
    line: Vec<u8>,
}

impl<W: Write> Write for WrappingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.line);
                self.inner.write_all(wrapped(&String::from_utf8_lossy(&line), 2).as_bytes())?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.write_all(&std::mem::take(&mut self.line))?;
        self.inner.flush()
    }
}

impl<W: Write> Drop for WrappingWriter<W> {
    fn drop(&mut self) {
        // A failure to write to standard error cannot be reported.
        let _ = self.flush();
    }
}

/// Finds the line of any offset in a text, without counting from its start each time.
#[derive(Debug)]
pub struct LineIndex {
    starts: Vec<usize>,
}

impl LineIndex {
    /// Indexes a text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let after_breaks = text.match_indices('\n').map(|(offset, _)| offset + 1);
        Self { starts: std::iter::once(0).chain(after_breaks).collect() }
    }

    /// The line of a byte, counted from 1.
    pub fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    /// The offset at which the line of a byte begins.
    pub fn line_start(&self, offset: usize) -> usize {
        self.starts.get(self.line(offset) - 1).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_not_broken_at_a_slash_or_a_hyphen() {
        let path = "/var/lib/debal-agent".repeat(5);
        assert_eq!(wrapped(&format!("see {path} now"), 2), format!("see\n  {path}\n  now\n"));
    }

    #[test]
    fn a_line_that_comes_in_pieces_is_broken_between_words_and_nothing_is_lost() {
        let mut output = Vec::new();
        let key = "02".repeat(33);
        let mut err = WrappingWriter { inner: &mut output, line: Vec::new() };
        assert!(write!(err, "debal: no channel with {key}; see `debal status`\n\nrest").is_ok());
        drop(err);
        let expected = format!("debal: no channel with\n  {key}; see `debal\n  status`\n\nrest");
        assert_eq!(String::from_utf8_lossy(&output), expected);
    }
}
