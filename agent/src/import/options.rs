//! The words behind a program's name, by the table of its options.
//!
//! It must never lose a word: what no option takes is handed on as unknown.

use crate::import::found::Raw;

/// An option of another program.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Known {
    /// Without its dashes.
    pub(crate) long: &'static str,
    /// One letter.
    pub(crate) short: Option<char>,
    /// Whether a value follows.
    pub(crate) takes: bool,
}

/// An option with a value.
pub(crate) const fn valued(long: &'static str, short: Option<char>) -> Known {
    Known { long, short, takes: true }
}

/// A switch.
pub(crate) const fn switch(long: &'static str, short: Option<char>) -> Known {
    Known { long, short, takes: false }
}

/// The option of this long name, or the only one that begins so.
fn named(table: &[Known], name: &str) -> Option<Known> {
    if let Some(exact) = table.iter().find(|known| known.long == name) {
        return Some(*exact);
    }
    let mut begins = table.iter().filter(|known| !name.is_empty() && known.long.starts_with(name));
    let first = begins.next()?;
    begins.next().is_none().then_some(*first)
}

/// Reads words into settings; repeated options stay apart. What is no option has an empty name.
pub(crate) fn read(table: &[Known], line: usize, words: &[String]) -> Vec<Raw> {
    let line = Some(line);
    let mut found = Vec::new();
    let mut words = words.iter().map(String::as_str).peekable();
    while let Some(word) = words.next() {
        if let Some(long) = word.strip_prefix("--").filter(|long| !long.is_empty()) {
            let (name, value) = match long.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (long, None),
            };
            let known = named(table, name);
            let takes = known.is_some_and(|known| known.takes);
            let value = value.or_else(|| if takes { words.next() } else { None });
            let name = known.map_or(name, |known| known.long);
            found.push(Raw::new(line, name, value.unwrap_or_default()));
            continue;
        }
        let letters = word.strip_prefix('-').filter(|rest| !rest.is_empty());
        let Some(mut letters) = letters.filter(|rest| !rest.starts_with(char::is_numeric)) else {
            found.push(Raw::new(line, "", word));
            continue;
        };
        // Several switches may share a dash; the first one with a value takes the rest.
        while let Some(letter) = letters.chars().next() {
            letters = letters.get(letter.len_utf8()..).unwrap_or_default();
            let known = table.iter().find(|known| known.short == Some(letter));
            let Some(known) = known else {
                found.push(Raw::new(line, &letter.to_string(), letters));
                break;
            };
            if !known.takes {
                found.push(Raw::new(line, known.long, ""));
                continue;
            }
            let rest = letters.strip_prefix('=').unwrap_or(letters);
            let value = if rest.is_empty() { words.next().unwrap_or_default() } else { rest };
            found.push(Raw::new(line, known.long, value));
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: [Known; 4] = [
        valued("amount", Some('a')),
        valued("to", Some('t')),
        switch("adjust", Some('A')),
        switch("reckless", None),
    ];

    fn given(line: &str) -> Vec<(String, String)> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let found = read(&TABLE, 1, &words);
        found.into_iter().map(|raw| (raw.name.clone(), raw.shown())).collect()
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn every_spelling_of_an_option_is_the_same() {
        for line in ["--amount 5", "--amount=5", "-a 5", "-a5", "-a=5", "--am 5"] {
            assert_eq!(given(line), [pair("amount", "5")], "{line}");
        }
        assert_eq!(
            given("-Aa 5 -t -1"),
            [pair("adjust", ""), pair("amount", "5"), pair("to", "-1")]
        );
    }

    #[test]
    fn nothing_is_lost() {
        let odd = [pair("what", "7"), pair("", "loose"), pair("x", ""), pair("adjust", "")];
        assert_eq!(given("--what=7 loose -x -A"), odd);
        // Two options begin so: neither is guessed.
        assert_eq!(given("--a 5"), [pair("a", ""), pair("", "5")]);
    }
}
