//! Parses the command line of a subcommand that is a library, such as `debal fees` or `debal plan`.

use clap::Parser;
use std::io::Write;

/// Parses the words that follow `program`. Prints help to `out`, and a usage error to `err`.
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

fn print_usage(error: &clap::Error, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let text = error.render().to_string();
    // Help goes to standard output, and usage errors to standard error.
    let stream: &mut dyn Write = if error.use_stderr() { err } else { out };
    // If the text cannot be written, neither can a message about it.
    drop(stream.write_all(text.as_bytes()));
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
        let mut out = Vec::new();
        let mut err = Vec::new();
        let line = command::<Line>("debal test", &words, &mut out, &mut err);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        (line.map(|line| line.sat), text(out), text(err))
    }

    #[test]
    fn help_succeeds_and_a_wrong_value_is_a_usage_error() {
        assert_eq!(read(&["--sat", "7"]), (Ok(7), String::new(), String::new()));
        let (code, out, err) = read(&["--help"]);
        assert!(code == Err(0) && out.contains("debal test") && err.is_empty(), "{out}{err}");
        let (code, out, err) = read(&["--sat", "x"]);
        assert!(code == Err(2) && out.is_empty() && err.contains("--sat"), "{out}{err}");
    }
}
