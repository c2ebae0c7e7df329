//! Makes untrusted text safe to print, and finds characters that only look like the expected ones.
//!
//! After sanitizing, no character can control a terminal, break a line or be invisible.

use std::borrow::Cow;
use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// The first `max_length` characters of an untrusted text, such as an alias, without hidden ones.
///
/// ```
/// assert_eq!(debal_text::printable("\u{202e}a\u{61c}b\u{2028}\u{1b}cd", 3), "abc");
/// ```
pub fn printable(text: &str, max_length: usize) -> String {
    text.chars().filter(|character| !is_hidden(*character)).take(max_length).collect()
}

/// Whether a character can control a terminal, break a line or reorder text. The zero-width joiner
/// is allowed, because emoji need it.
pub fn is_hidden(character: char) -> bool {
    use GeneralCategory::{Control, Format, LineSeparator, ParagraphSeparator};
    character != '\u{200d}'
        && matches!(
            character.general_category(),
            Control | Format | LineSeparator | ParagraphSeparator
        )
}

/// Returns the text as one line. Line ends and tabs become spaces, and invisible characters are
/// replaced by their code points.
///
/// ```
/// assert_eq!(debal_text::visible("fee\u{200b}_ppm\n5"), "fee<U+200B>_ppm 5");
/// ```
pub fn visible(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_invisible) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => escaped.push(' '),
            invisible if is_invisible(invisible) => {
                escaped += &format!("<U+{:04X}>", u32::from(invisible))
            }
            other => escaped.push(other),
        }
    }
    Cow::Owned(escaped)
}

/// Quotes a word for a POSIX shell, if necessary.
///
/// ```
/// assert_eq!(debal_text::shell_word("/var/lib/lnd"), "/var/lib/lnd");
/// assert_eq!(debal_text::shell_word("Bob's node"), r"'Bob'\''s node'");
/// ```
pub fn shell_word(word: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:,@%+=".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

/// Whether a character is hidden, or is white space other than the ASCII space.
fn is_invisible(character: char) -> bool {
    is_hidden(character) || (character.is_whitespace() && character != ' ')
}

/// Describes the first character in a line that is invisible, or only looks like an ASCII
/// character. Such characters come from web pages and other keyboard layouts. Comments and quoted
/// strings are not checked.
///
/// ```
/// let odd = debal_text::find_lookalike("log = \u{201c}info\u{201d}").unwrap();
/// assert_eq!(odd, "\u{201c} (U+201C) is not a plain quote; write \"");
/// assert_eq!(debal_text::find_lookalike("log = \"info\" # \u{201c}"), None);
/// ```
pub fn find_lookalike(line: &str) -> Option<String> {
    let without_comment = line.split('#').next().unwrap_or_default();
    let mut unquoted = without_comment.split('"').step_by(2).flat_map(str::chars);
    unquoted.find_map(describe_lookalike)
}

fn describe_lookalike(character: char) -> Option<String> {
    let code = u32::from(character);
    let (name, replacement) = match character {
        '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{ab}' | '\u{bb}' => ("quote", '"'),
        '\u{2018}' | '\u{2019}' | '\u{b4}' => ("quote", '\''),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("minus", '-'),
        // The full-width forms have a fixed distance from their ASCII characters.
        '\u{ff01}'..='\u{ff5e}' => ("letter", char::from_u32(code - 0xfee0)?),
        _ if is_invisible(character) && character != '\t' => {
            return Some(format!("there is an invisible character (U+{code:04X}); remove it"));
        }
        _ => return None,
    };
    Some(format!("{character} (U+{code:04X}) is not a plain {name}; write {replacement}"))
}
