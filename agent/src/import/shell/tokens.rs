//! Splits a shell script into words and command separators.

/// A word with its quotes removed, before variables are expanded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Word {
    /// A `$` that starts an expansion is kept. A quoted or escaped one becomes [`LITERAL_DOLLAR`].
    pub(super) text: String,
    /// The words of `NAME=(...)`.
    pub(super) list: Option<Vec<Word>>,
    /// Whether it had quotes or escapes. It then stays one word, even if it is empty.
    pub(super) quoted: bool,
}

/// A private-use character that stands for a literal `$`.
pub(super) const LITERAL_DOLLAR: char = '\u{e000}';

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Word(Word),
    /// A command separator, such as `;`, `&&` or `|`. `line` is set for a newline.
    End {
        line: bool,
    },
}

pub(super) struct Tokenizer<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
}

impl<'a> Tokenizer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1 }
    }

    fn next(&mut self) -> Option<char> {
        let character = self.rest.next();
        self.line += usize::from(character == Some('\n'));
        character
    }

    fn skip_comment(&mut self) {
        while self.rest.peek().is_some_and(|character| *character != '\n') {
            self.next();
        }
    }

    /// The next token and the line it began on.
    pub(super) fn token(&mut self) -> Option<(usize, Token)> {
        loop {
            let line = self.line;
            let character = *self.rest.peek()?;
            match character {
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
                    // A redirection and its target are skipped.
                    while self.rest.next_if(|c| matches!(c, '<' | '>' | '&' | ' ')).is_some() {}
                    self.word(false);
                }
                space if space.is_whitespace() => {
                    self.next();
                }
                // The digit in `2>&1` is part of the redirection.
                digit if digit.is_ascii_digit() && self.is_before_redirection() => {
                    self.next();
                }
                _ => {
                    let word = self.word(false);
                    // A line continuation gives an empty word, which is dropped.
                    if word.quoted || word.list.is_some() || !word.text.is_empty() {
                        return Some((line, Token::Word(word)));
                    }
                }
            }
        }
    }

    /// Reads one word. Arrays do not nest, which also bounds the recursion.
    fn word(&mut self, in_list: bool) -> Word {
        let mut word = Word::default();
        while let Some(character) = self.rest.peek().copied() {
            match character {
                '\'' => {
                    self.next();
                    word.quoted = true;
                    while let Some(inside) = self.next().filter(|c| *c != '\'') {
                        word.text.push(if inside == '$' { LITERAL_DOLLAR } else { inside });
                    }
                }
                '"' => {
                    self.next();
                    word.quoted = true;
                    while let Some(inside) = self.next().filter(|c| *c != '"') {
                        match inside {
                            '\\' => word.text.extend(self.escaped()),
                            '$' => self.read_dollar(&mut word.text),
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
                    self.read_dollar(&mut word.text);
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
            '$' => Some(LITERAL_DOLLAR),
            other => Some(other),
        }
    }

    fn is_before_redirection(&self) -> bool {
        let mut ahead = self.rest.clone();
        ahead.next();
        matches!(ahead.next(), Some('<' | '>'))
    }

    /// Appends a `$`, and the whole command substitution if one follows.
    fn read_dollar(&mut self, text: &mut String) {
        text.push('$');
        if self.rest.peek() != Some(&'(') {
            return;
        }
        let mut depth = 0_u32;
        while let Some(character) = self.next() {
            text.push(character);
            match character {
                '(' => depth += 1,
                ')' if depth <= 1 => return,
                ')' => depth -= 1,
                _ => {}
            }
        }
    }

    /// Reads the elements of an array, up to the closing parenthesis.
    fn list(&mut self) -> Vec<Word> {
        let mut words = Vec::new();
        while let Some(character) = self.rest.peek().copied() {
            match character {
                ')' => {
                    self.next();
                    break;
                }
                '#' => self.skip_comment(),
                space if space.is_whitespace() => {
                    self.next();
                }
                // Separators are ignored inside an array.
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
    let closes = |character: char| {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        depth == 0
    };
    let rest = text.strip_prefix('$').filter(|rest| rest.starts_with('('))?;
    Some(rest.find(closes).map_or(text.len(), |end| end + 2))
}

/// Splits a text into single characters, except that a command substitution stays whole.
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
