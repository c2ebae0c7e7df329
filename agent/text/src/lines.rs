//! Sentences in lines that fit a terminal. A word is never cut: it may be a key or a path.

use std::io::{self, IsTerminal, Write};

/// Columns of a terminal.
const WIDTH: usize = 80;

/// A text in lines of at most 80 columns. Lines that it has stay; those that are new begin with
/// `indent` spaces.
///
/// ```
/// let text = debal_text::wrapped(&format!("{} and more", "x".repeat(76)), 2);
/// assert!(text.ends_with("x and\n  more\n"));
/// ```
#[must_use]
pub fn wrapped(text: &str, indent: usize) -> String {
    let indent = " ".repeat(indent);
    let options = textwrap::Options::new(WIDTH)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);

    text.lines().map(|line| textwrap::fill(line, &options) + "\n").collect()
}

/// Standard error. A terminal gets its lines [`wrapped`]; a log or a script gets them whole, to
/// be searched.
#[must_use]
pub fn stderr() -> Box<dyn Write> {
    let to = io::stderr();
    if to.is_terminal() { Box::new(Wrapping { to, line: Vec::new() }) } else { Box::new(to) }
}

struct Wrapping<W: Write> {
    to: W,
    line: Vec<u8>,
}

impl<W: Write> Write for Wrapping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.line);
                self.to.write_all(wrapped(&String::from_utf8_lossy(&line), 2).as_bytes())?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.write_all(&std::mem::take(&mut self.line))?;
        self.to.flush()
    }
}

impl<W: Write> Drop for Wrapping<W> {
    fn drop(&mut self) {
        // There is nowhere else to say that it failed.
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
    #[must_use]
    pub fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    /// The offset at which the line of a byte begins.
    #[must_use]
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
        let (mut shown, key) = (Vec::new(), "02".repeat(33));
        let mut err = Wrapping { to: &mut shown, line: Vec::new() };
        assert!(write!(err, "debal: no channel with {key}; see `debal status`\n\nrest").is_ok());
        drop(err);
        let right = format!("debal: no channel with\n  {key}; see `debal\n  status`\n\nrest");
        assert_eq!(String::from_utf8_lossy(&shown), right);
    }
}
