//! Parses another program's command-line arguments, given a table of its options.
//!
//! No argument is dropped: one that belongs to no option is returned with an empty name.

use crate::import::found::RawSetting;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OptionSpec {
    /// The long name, without its dashes.
    pub(crate) long: &'static str,
    pub(crate) short: Option<char>,
    pub(crate) takes_value: bool,
}

pub(crate) const fn with_value(long: &'static str, short: Option<char>) -> OptionSpec {
    OptionSpec { long, short, takes_value: true }
}

pub(crate) const fn switch(long: &'static str, short: Option<char>) -> OptionSpec {
    OptionSpec { long, short, takes_value: false }
}

/// Finds an option by its long name, or by an unambiguous prefix of it.
fn find_long(table: &[OptionSpec], name: &str) -> Option<OptionSpec> {
    if let Some(exact) = table.iter().find(|option| option.long == name) {
        return Some(*exact);
    }
    let mut matches =
        table.iter().filter(|option| !name.is_empty() && option.long.starts_with(name));
    let first = matches.next()?;
    matches.next().is_none().then_some(*first)
}

/// Parses arguments into settings. A repeated option gives one setting for each occurrence.
pub(crate) fn read(table: &[OptionSpec], line: usize, words: &[String]) -> Vec<RawSetting> {
    let line = Some(line);
    let mut found = Vec::new();
    let mut words = words.iter().map(String::as_str).peekable();
    while let Some(word) = words.next() {
        if let Some(long) = word.strip_prefix("--").filter(|long| !long.is_empty()) {
            let (name, value) = match long.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (long, None),
            };
            let option = find_long(table, name);
            let takes_value = option.is_some_and(|option| option.takes_value);
            let value = value.or_else(|| if takes_value { words.next() } else { None });
            let name = option.map_or(name, |option| option.long);
            found.push(RawSetting::new(line, name, value.unwrap_or_default()));
            continue;
        }

        let letters = word.strip_prefix('-').filter(|rest| !rest.is_empty());
        let Some(mut letters) = letters.filter(|rest| !rest.starts_with(char::is_numeric)) else {
            found.push(RawSetting::new(line, "", word));
            continue;
        };

        // Several short options can share a dash. The first that takes a value takes the rest.
        while let Some(letter) = letters.chars().next() {
            letters = letters.get(letter.len_utf8()..).unwrap_or_default();
            let option = table.iter().find(|option| option.short == Some(letter));
            let Some(option) = option else {
                found.push(RawSetting::new(line, &letter.to_string(), letters));
                break;
            };
            if !option.takes_value {
                found.push(RawSetting::new(line, option.long, ""));
                continue;
            }
            let rest = letters.strip_prefix('=').unwrap_or(letters);
            let value = if rest.is_empty() { words.next().unwrap_or_default() } else { rest };
            found.push(RawSetting::new(line, option.long, value));
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: [OptionSpec; 4] = [
        with_value("amount", Some('a')),
        with_value("to", Some('t')),
        switch("adjust", Some('A')),
        switch("reckless", None),
    ];

    fn parse(line: &str) -> Vec<(String, String)> {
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
            assert_eq!(parse(line), [pair("amount", "5")], "{line}");
        }
        assert_eq!(
            parse("-Aa 5 -t -1"),
            [pair("adjust", ""), pair("amount", "5"), pair("to", "-1")]
        );
    }

    #[test]
    fn nothing_is_lost() {
        let odd = [pair("what", "7"), pair("", "loose"), pair("x", ""), pair("adjust", "")];
        assert_eq!(parse("--what=7 loose -x -A"), odd);
        // The prefix is ambiguous, so it matches neither option.
        assert_eq!(parse("--a 5"), [pair("a", ""), pair("", "5")]);
    }
}
