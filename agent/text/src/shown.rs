//! Text from outside inside a message.
//!
//! It must never let a character act on a terminal, break a line or stay unseen.

use std::borrow::Cow;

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

/// Control, direction and zero-width characters, and spaces that only look like one. The joiner
/// that holds an emoji together (U+200D) is seen by what it does.
fn is_unseen(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{a0}' | '\u{ad}' | '\u{2000}'..='\u{200c}' | '\u{200e}' | '\u{200f}'
        )
        || matches!(character, '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{206f}')
        || matches!(character, '\u{3000}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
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
