//! JSON as people save and copy it.
//!
//! It must never change what stands in a string, and never move a character: places in messages
//! hold for the file as it is.

use crate::{TextError, is_space};

/// A parsed value takes 32 bytes or more, however short its text is.
const VALUES_MAX: usize = 4_000_000;

/// Refuses a text with too many values to be parsed into a tree.
///
/// # Errors
/// It has over four million separators and brackets.
pub fn check_json_size(text: &str) -> Result<(), TextError> {
    if text.bytes().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count() > VALUES_MAX {
        return Err(TextError::whole("it has more than 4 million values", "use a smaller file"));
    }
    Ok(())
}

/// Why a text is no JSON of the wanted shape.
#[derive(Debug)]
pub struct NotJson<E> {
    /// What the parser says.
    pub error: E,
    odd: Option<(usize, String)>,
}

impl<E> NotJson<E> {
    /// The first thing in the text that JSON does not have, with its line, if it stands no later
    /// than the line where the parser stopped.
    pub fn cause(&self, stopped: usize) -> Option<(usize, &str)> {
        let (line, cause) = self.odd.as_ref()?;
        (*line <= stopped).then_some((*line, cause.as_str()))
    }
}

/// Parses a text with `parse`; after a syntax error, again without comments, commas behind the
/// last entry and no-break spaces between the words.
///
/// # Errors
/// What the parser says, and what is not JSON in the text.
pub fn json<T, E>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, E>,
    is_syntax: impl Fn(&E) -> bool,
) -> Result<T, NotJson<E>> {
    let first = match parse(text) {
        Ok(value) => return Ok(value),
        Err(error) if is_syntax(&error) => error,
        Err(error) => return Err(NotJson { error, odd: None }),
    };
    let (tidy, odd) = tidied(text);
    let error = match tidy.map(|tidy| parse(&tidy)) {
        Some(Ok(value)) => return Ok(value),
        Some(Err(error)) => error,
        None => first,
    };
    Err(NotJson { error, odd })
}

/// The text with spaces for what a strict parser minds and nobody misreads, if there is any; and
/// the first thing that is no JSON.
fn tidied(text: &str) -> (Option<String>, Option<(usize, String)>) {
    let mut tidy = String::with_capacity(text.len());
    let (mut changed, mut cause) = (false, None);
    let mut rest = text;
    // Where the last comma stands in `tidy`, while nothing but space follows it.
    let mut comma: Option<usize> = None;
    while let Some(letter) = rest.chars().next() {
        let length = match letter {
            '"' => string(rest),
            '/' if rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            '/' if rest.starts_with("/*") => rest.find("*/").map_or(rest.len(), |end| end + 2),
            '#' => rest.find('\n').unwrap_or(rest.len()),
            '0'..='9' => rest
                .find(|c: char| !matches!(c, '0'..='9' | '.' | 'e' | 'E' | '+' | '-'))
                .unwrap_or(rest.len()),
            first if first.is_alphabetic() => {
                rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len())
            }
            other => other.len_utf8(),
        };
        let (token, behind) = rest.split_at(length);
        let comment = matches!(letter, '/' | '#') && token.len() > 1;
        let odd_space = is_space(letter) && !letter.is_ascii();
        if comment || odd_space {
            changed = true;
            tidy.extend(token.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        } else {
            if matches!(letter, ']' | '}')
                && let Some(at) = comma
            {
                changed = true;
                tidy.replace_range(at..=at, " ");
            }
            if !is_space(letter) {
                comma = (letter == ',').then_some(tidy.len());
            }
            if cause.is_none()
                && let Some(odd) = odd(token)
            {
                let before = text.len() - rest.len();
                let line = text.bytes().take(before).filter(|byte| *byte == b'\n').count() + 1;
                cause = Some((line, odd));
            }
            tidy.push_str(token);
        }
        rest = behind;
    }
    (changed.then_some(tidy), cause)
}

/// How long the string at the start of a text is, quotes included.
fn string(text: &str) -> usize {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// Why a token outside of strings is no JSON.
fn odd(token: &str) -> Option<String> {
    let first = token.chars().next()?;
    Some(match token {
        "true" | "false" | "null" => return None,
        "True" | "False" | "None" => {
            format!("{token} is Python, not JSON; write it with json.dump")
        }
        "NaN" | "Infinity" | "nan" | "inf" => format!("{token} is not a number in JSON"),
        "'" => "single quotes; JSON requires double quotes".to_owned(),
        "\u{201c}" | "\u{201d}" | "\u{201e}" | "\u{2018}" | "\u{2019}" => {
            format!("a typographic quote {token}; JSON requires straight quotes: \"")
        }
        _ if first.is_alphabetic() => {
            let start: String = token.chars().take(40).collect();
            format!("{start} is not quoted")
        }
        _ => return None,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Stands for a strict parser: it takes the text that is wanted.
    fn parsed(text: &str, wanted: &str) -> Result<(), String> {
        let strict = |text: &str| if text == wanted { Ok(()) } else { Err("strict") };
        json(text, strict, |_| true).map_err(|refused| match refused.cause(usize::MAX) {
            Some((line, cause)) => format!("line {line}: {cause}"),
            None => refused.error.to_owned(),
        })
    }

    #[test]
    fn what_nobody_misreads_becomes_space_in_place() {
        for (text, wanted) in [
            ("{\"a//\": [1, 2,\n], }", "{\"a//\": [1, 2 \n]  }"),
            ("// x\n{/* y\n */\"#\": 1} # z", "    \n{    \n   \"#\": 1}    "),
            ("{\u{a0}\"a\u{a0}\": 1}", "{  \"a\u{a0}\": 1}"),
            ("{\"a\\\",]\": 1}", "{\"a\\\",]\": 1}"),
        ] {
            assert_eq!(parsed(text, wanted), Ok(()), "{text}");
        }
    }

    #[test]
    fn what_is_no_json_is_named_with_its_line() {
        for (text, words) in [
            ("{\n'a': 1}", "line 2: single quotes"),
            ("{\"a\":\n\nNone}", "line 3: None is Python"),
            ("{\u{201c}a\u{201d}: 1}", "line 1: a typographic quote"),
            ("{\"a\": NaN}", "line 1: NaN is not a number"),
            ("{a: 1}", "line 1: a is not quoted"),
            ("{\"a\": 1e5, \"b\": [1 2]}", "strict"),
        ] {
            let refused = parsed(text, "nothing").unwrap_err();
            assert!(refused.starts_with(words), "{text}: {refused}");
        }
    }
}
