//! Text from outside inside a message.
//!
//! It must never let a character act on a terminal, break a line or stay unseen.

use std::borrow::Cow;
use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// The first `most` characters of a foreign text, such as an alias, without the hidden ones.
///
/// ```
/// assert_eq!(debal_text::printable("\u{202e}a\u{61c}b\u{2028}\u{1b}cd", 3), "abc");
/// ```
#[must_use]
pub fn printable(text: &str, most: usize) -> String {
    text.chars().filter(|character| !is_hidden(*character)).take(most).collect()
}

/// Whether a character can act on a terminal, break a line or reorder text. The joiner within an
/// emoji does none of that.
#[must_use]
pub fn is_hidden(character: char) -> bool {
    use GeneralCategory::{Control, Format, LineSeparator, ParagraphSeparator};
    character != '\u{200d}'
        && matches!(
            character.general_category(),
            Control | Format | LineSeparator | ParagraphSeparator
        )
}

/// The text on one line: line ends as spaces, what nobody sees by its number.
///
/// ```
/// assert_eq!(debal_text::visible("fee\u{200b}_ppm\n5"), "fee<U+200B>_ppm 5");
/// ```
#[must_use]
pub fn visible(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_unseen) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => shown.push(' '),
            unseen if is_unseen(unseen) => shown += &format!("<U+{:04X}>", u32::from(unseen)),
            other => shown.push(other),
        }
    }
    Cow::Owned(shown)
}

/// A word as a POSIX shell needs it in a command that is to be pasted.
///
/// ```
/// assert_eq!(debal_text::shell_word("/var/lib/lnd"), "/var/lib/lnd");
/// assert_eq!(debal_text::shell_word("Bob's node"), r"'Bob'\''s node'");
/// ```
#[must_use]
pub fn shell_word(word: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:,@%+=".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

/// The hidden characters, and the spaces that only look like a plain one.
fn is_unseen(character: char) -> bool {
    is_hidden(character) || (character.is_whitespace() && character != ' ')
}

/// The first letter of a line that only looks like the one that is wanted, in words: what text
/// copied from a web page or typed in another keyboard layout has.
///
/// ```
/// let odd = debal_text::odd_letter("log = \u{201c}info\u{201d}").unwrap();
/// assert_eq!(odd, "\u{201c} (U+201C) is not a plain quote; write \"");
/// assert_eq!(debal_text::odd_letter("log = \"info\" # \u{201c}"), None);
/// ```
#[must_use]
pub fn odd_letter(line: &str) -> Option<String> {
    let code = line.split('#').next().unwrap_or_default();
    // What stands between plain quotes is the user's own.
    let outside = code.split('"').step_by(2).flat_map(str::chars);
    let mut odd = outside.filter_map(|letter| {
        let (is_no, write) = match letter {
            '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{ab}' | '\u{bb}' => ("plain quote", '"'),
            '\u{2018}' | '\u{2019}' | '\u{b4}' => ("plain quote", '\''),
            '\u{2010}'..='\u{2015}' | '\u{2212}' => ("plain minus", '-'),
            '\u{ff01}'..='\u{ff5e}' => {
                let plain = char::from_u32(u32::from(letter) - 0xfee0)?;
                ("plain letter", plain)
            }
            unseen if is_unseen(unseen) && unseen != '\t' => {
                let number = u32::from(unseen);
                return Some(format!(
                    "there is an invisible character (U+{number:04X}); remove it"
                ));
            }
            _ => return None,
        };
        let number = u32::from(letter);
        Some(format!("{letter} (U+{number:04X}) is not a {is_no}; write {write}"))
    });
    odd.next()
}
