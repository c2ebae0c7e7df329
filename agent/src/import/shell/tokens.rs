//! Splits a shell script into words and the ends of calls.

/// A word with what may still be in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Word {
    /// `$` that counts is kept; one in single quotes becomes [`PLAIN`].
    pub(super) text: String,
    /// The words of `NAME=(...)`.
    pub(super) list: Option<Vec<Word>>,
    /// It had quotes or escapes, so it stays one word, even if it is empty.
    pub(super) quoted: bool,
}

/// Stands for a `$` that is only a letter.
pub(super) const PLAIN: char = '\u{e000}';

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Word(Word),
    /// The end of a call: `;`, `&&`, `|`, a line's end ...
    End {
        line: bool,
    },
}

pub(super) struct Reader<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1 }
    }

    fn next(&mut self) -> Option<char> {
        let letter = self.rest.next();
        self.line += usize::from(letter == Some('\n'));
        letter
    }

    fn skip_comment(&mut self) {
        while self.rest.peek().is_some_and(|letter| *letter != '\n') {
            self.next();
        }
    }

    /// The next token and the line it began on.
    pub(super) fn token(&mut self) -> Option<(usize, Token)> {
        loop {
            let (line, letter) = (self.line, *self.rest.peek()?);
            match letter {
                '\n' => {
                    self.next();
                    return Some((line, Token::End { line: true }));
                }
                '#' => self.skip_comment(),
                ';' | '&' | '|' | '(' | ')' => {
                    self.next();
                    return Some((line, Token::End { line: false }));
                }
                '<' | '>' => {
                    // Where output goes says nothing about the call.
                    while self.rest.next_if(|c| matches!(c, '<' | '>' | '&' | ' ')).is_some() {}
                    self.word(false);
                }
                space if space.is_whitespace() => {
                    self.next();
                }
                // `2>&1`: the number belongs to the arrow.
                digit if digit.is_ascii_digit() && self.redirects() => {
                    self.next();
                }
                _ => {
                    let word = self.word(false);
                    // A line that goes on below leaves nothing behind.
                    if word.quoted || word.list.is_some() || !word.text.is_empty() {
                        return Some((line, Token::Word(word)));
                    }
                }
            }
        }
    }

    /// Lists do not nest, which also bounds the recursion.
    fn word(&mut self, in_list: bool) -> Word {
        let mut word = Word::default();
        while let Some(letter) = self.rest.peek().copied() {
            match letter {
                '\'' => {
                    self.next();
                    word.quoted = true;
                    while let Some(inside) = self.next().filter(|c| *c != '\'') {
                        word.text.push(if inside == '$' { PLAIN } else { inside });
                    }
                }
                '"' => {
                    self.next();
                    word.quoted = true;
                    while let Some(inside) = self.next().filter(|c| *c != '"') {
                        match inside {
                            '\\' => word.text.extend(self.escaped()),
                            '$' => self.dollar(&mut word.text),
                            other => word.text.push(other),
                        }
                    }
                }
                '\\' => {
                    self.next();
                    let escaped = self.escaped();
                    word.quoted |= escaped.is_some();
                    word.text.extend(escaped);
                }
                '`' => {
                    word.text.extend(self.next());
                    while let Some(inside) = self.next() {
                        word.text.push(inside);
                        if inside == '`' {
                            break;
                        }
                    }
                }
                '$' => {
                    self.next();
                    self.dollar(&mut word.text);
                }
                '(' if word.text.ends_with('=') && !in_list => {
                    self.next();
                    word.list = Some(self.list());
                    return word;
                }
                '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>' => break,
                space if space.is_whitespace() => break,
                other => {
                    self.next();
                    word.text.push(other);
                }
            }
        }
        word
    }

    /// The character after a backslash; `None` if the line continues below.
    fn escaped(&mut self) -> Option<char> {
        match self.next()? {
            '\n' => None,
            '$' => Some(PLAIN),
            other => Some(other),
        }
    }

    fn redirects(&self) -> bool {
        let mut ahead = self.rest.clone();
        ahead.next();
        matches!(ahead.next(), Some('<' | '>'))
    }

    /// `$(...)` is one piece, whatever stands in it.
    fn dollar(&mut self, text: &mut String) {
        text.push('$');
        if self.rest.peek() != Some(&'(') {
            return;
        }
        let mut depth = 0_u32;
        while let Some(letter) = self.next() {
            text.push(letter);
            match letter {
                '(' => depth += 1,
                ')' if depth <= 1 => return,
                ')' => depth -= 1,
                _ => {}
            }
        }
    }

    /// The words up to the closing parenthesis.
    fn list(&mut self) -> Vec<Word> {
        let mut words = Vec::new();
        while let Some(letter) = self.rest.peek().copied() {
            match letter {
                ')' => {
                    self.next();
                    break;
                }
                '#' => self.skip_comment(),
                space if space.is_whitespace() => {
                    self.next();
                }
                // What ends a call ends no list; it is no word either.
                ';' | '&' | '|' | '(' | '<' | '>' => {
                    self.next();
                }
                _ => words.push(self.word(true)),
            }
        }
        words
    }
}

/// The length of the command substitution that a text begins with, if it does.
fn substitution_length(text: &str) -> Option<usize> {
    if let Some(rest) = text.strip_prefix('`') {
        return Some(rest.find('`').map_or(text.len(), |end| end + 2));
    }
    let mut depth = 0_usize;
    let closes = |letter: char| {
        match letter {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        depth == 0
    };
    let rest = text.strip_prefix('$').filter(|rest| rest.starts_with('('))?;
    Some(rest.find(closes).map_or(text.len(), |end| end + 2))
}

/// A text in pieces: each command substitution whole, and each other character by itself.
fn pieces(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let first = text.chars().next()?;
        let length = substitution_length(text).unwrap_or(first.len_utf8());
        let (piece, rest) = text.split_at_checked(length)?;
        text = rest;
        Some(piece)
    })
}

/// The scripts inside the command substitutions of a word.
pub(super) fn substitutions(word: &str) -> impl Iterator<Item = &str> {
    pieces(word).filter_map(|piece| match piece.strip_prefix("$(") {
        Some(rest) => Some(rest.strip_suffix(')').unwrap_or(rest)),
        None => piece.strip_prefix('`').map(|rest| rest.trim_end_matches('`')),
    })
}

/// Splits at white space, as the shell does with the value of an unquoted variable.
pub(super) fn split_fields(text: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    for piece in pieces(text).chain([" "]) {
        if !piece.starts_with(char::is_whitespace) {
            field.push_str(piece);
        } else if !field.is_empty() {
            fields.push(std::mem::take(&mut field));
        }
    }
    fields
}
