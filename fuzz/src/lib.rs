//! The input format and the test group that the fuzz targets share.

pub mod group;

use std::path::Path;

/// Separates the steps of an input. Unlike a length prefix, it survives insertions.
const SEPARATOR: &[u8] = b"\xfe\xfd\xfc\xfb";

/// One message of an input.
pub struct Step<'a> {
    /// Selects the sender, and whatever else the target varies.
    pub choice: u8,
    /// The message.
    pub bytes: &'a [u8],
}

/// The steps of an input.
pub fn steps(mut input: &[u8]) -> impl Iterator<Item = Step<'_>> {
    std::iter::from_fn(move || {
        let (&choice, rest) = input.split_first()?;
        let end = rest.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
        input = end.map_or(&[], |end| &rest[end + SEPARATOR.len()..]);
        Some(Step { choice, bytes: &rest[..end.unwrap_or(rest.len())] })
    })
}

/// The bytes of one step; an input is their concatenation.
pub fn step(choice: u8, bytes: &[u8]) -> Vec<u8> {
    [&[choice], bytes, SEPARATOR].concat()
}

/// Adds valid inputs to a target's corpus, before libFuzzer reads it.
pub fn seed<T: AsRef<[u8]>>(target: &str, inputs: impl IntoIterator<Item = T>) {
    let corpus = Path::new("corpus").join(target);
    std::fs::create_dir_all(&corpus).unwrap();
    for (number, input) in inputs.into_iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), input).unwrap();
    }
}
