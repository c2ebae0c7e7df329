//! Command lines that one program takes for another: `debal fees`, `debal plan` and their like.

use clap::Parser;
use std::io::Write;

/// Reads the words after `program`. What is wrong with them, or the help they ask for, is written
/// where it belongs, and the error is the exit code.
///
/// # Errors
/// The exit code: 0 for help, 2 for a wrong command line.
pub fn command<T: Parser>(
    program: &str,
    words: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<T, u8> {
    let line = std::iter::once(program).chain(words.iter().map(String::as_str));
    T::try_parse_from(line).map_err(|error| print_usage(&error, out, err))
}

/// A parsed command line. Its matches have the source of each value, and any further arguments.
#[derive(Debug)]
pub struct Parsed<T> {
    /// The typed arguments.
    pub args: T,
    /// The same before typing, which shows the options that were given.
    pub matches: clap::ArgMatches,
}

impl<T: clap::FromArgMatches> Parsed<T> {
    /// As [`command`], by a definition that may extend that of `T`.
    pub fn new(
        definition: clap::Command,
        words: &[String],
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> Result<Self, u8> {
        let program = definition.get_name().to_owned();
        let matches = definition.try_get_matches_from(std::iter::once(&program).chain(words));
        let parsed =
            matches.and_then(|matches| Ok(Self { args: T::from_arg_matches(&matches)?, matches }));
        parsed.map_err(|error| print_usage(&error, out, err))
    }
}

fn print_usage(error: &clap::Error, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let text = error.render().to_string();
    // Help is an answer, not an error; clap knows which is which.
    let to: &mut dyn Write = if error.use_stderr() { err } else { out };
    // If the text cannot be written, neither can a message about it.
    drop(to.write_all(text.as_bytes()));
    u8::try_from(error.exit_code()).unwrap_or(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[arg(long)]
        sat: u64,
    }

    fn read(words: &[&str]) -> (Result<u64, u8>, String, String) {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let line = command::<Line>("debal test", &words, &mut out, &mut err);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        (line.map(|line| line.sat), text(out), text(err))
    }

    #[test]
    fn help_is_an_answer_and_a_slip_is_an_error() {
        assert_eq!(read(&["--sat", "7"]), (Ok(7), String::new(), String::new()));
        let (code, out, err) = read(&["--help"]);
        assert!(code == Err(0) && out.contains("debal test") && err.is_empty(), "{out}{err}");
        let (code, out, err) = read(&["--sat", "x"]);
        assert!(code == Err(2) && out.is_empty() && err.contains("--sat"), "{out}{err}");
    }
}
