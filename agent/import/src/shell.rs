//! Shell scripts and crontabs, as far as a rebalancer is called in them.
//!
//! Assignments and `for` loops over given words are followed. What only a run would tell (`$1`, the
//! output of a program) stays as it is written, so that whoever reads it sees that it is open.

use debal_text::TextError;
use std::collections::BTreeMap;

/// A line may unroll into this many calls, and a call into this many words.
const MOST_CALLS: usize = 2_000;
/// Calls of a whole script.
const MOST_IN_ALL: usize = 20_000;
/// Variables inside variables are followed so deep.
const DEEP: usize = 8;
/// And only in words up to this length, bytes.
const LONG: usize = 16 << 10;

/// A program with its words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The line it begins on, from 1.
    pub(crate) line: usize,
    /// When cron starts it.
    pub(crate) when: Option<String>,
    /// The program and its words, quotes removed and variables filled in.
    pub(crate) words: Vec<String>,
    /// It runs only if a test in the script succeeds.
    pub(crate) conditional: bool,
}

/// Options of `docker run` whose values are often named after the program.
const CONTAINER_OPTIONS: [&str; 9] =
    ["--name", "--hostname", "-h", "--volume", "-v", "--workdir", "-w", "--network", "--env-file"];

impl Call {
    /// The position of the first argument of a program, or of a container's image.
    pub(crate) fn arguments_of(&self, is_program: impl Fn(&String) -> bool) -> Option<usize> {
        let in_container = |at: usize| {
            let mut programs =
                self.words.iter().take(at).filter_map(|word| word.rsplit('/').next());
            programs.any(|name| matches!(name, "docker" | "podman" | "docker-compose"))
        };
        let is_value = |at: usize| {
            let before = at.checked_sub(1).and_then(|before| self.words.get(before));
            in_container(at) && before.is_some_and(|word| CONTAINER_OPTIONS.contains(&&**word))
        };
        let mut words = self.words.iter().enumerate();
        words.find(|(at, word)| is_program(word) && !is_value(*at)).map(|(at, _)| at + 1)
    }
}

/// A word with what may still be in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Word {
    /// `$` that counts is kept; one in single quotes becomes [`PLAIN`].
    text: String,
    /// The words of `NAME=(...)`.
    list: Option<Vec<Word>>,
    /// It had quotes, so it counts even if it is empty.
    quoted: bool,
}

/// Stands for a `$` that is only a letter.
const PLAIN: char = '\u{e000}';

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(Word),
    /// The end of a call: `;`, `&&`, `|`, a line's end ...
    End {
        line: bool,
    },
}

struct Reader<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
}

impl Reader<'_> {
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
    fn token(&mut self) -> Option<(usize, Token)> {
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
                    self.word();
                }
                space if space.is_whitespace() => {
                    self.next();
                }
                // `2>&1`: the number belongs to the arrow.
                digit if digit.is_ascii_digit() && self.redirects() => {
                    self.next();
                }
                _ => {
                    let word = self.word();
                    // A line that goes on below leaves nothing behind.
                    if word.quoted || word.list.is_some() || !word.text.is_empty() {
                        return Some((line, Token::Word(word)));
                    }
                }
            }
        }
    }

    fn word(&mut self) -> Word {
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
                            '\\' => word.text.extend(self.next().filter(|c| *c != '\n')),
                            '$' => self.dollar(&mut word.text),
                            other => word.text.push(other),
                        }
                    }
                }
                '\\' => {
                    self.next();
                    word.text.extend(self.next().filter(|c| *c != '\n'));
                }
                '$' => {
                    self.next();
                    self.dollar(&mut word.text);
                }
                '(' if word.text.ends_with('=') => {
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
                _ => words.push(self.word()),
            }
        }
        words
    }
}

/// What a variable stands for.
#[derive(Clone, Debug)]
enum Value {
    /// All of it at once.
    All(Vec<String>),
    /// One after the other: a loop.
    Each(Vec<String>),
}

type Variables = BTreeMap<String, Value>;

/// Splits off the name behind a `$`, braces and `[@]` included.
fn variable(text: &str) -> Option<(&str, &str)> {
    if let Some(inside) = text.strip_prefix('{') {
        let (name, rest) = inside.split_once('}')?;
        let name = name.strip_suffix("[@]").or_else(|| name.strip_suffix("[*]")).unwrap_or(name);
        return Some((name, rest));
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

/// The first variable of a word that is known, with what stands before and behind it.
fn first_known<'a>(text: &'a str, known: &Variables) -> Option<(&'a str, String, &'a str)> {
    let mut from = 0;
    while let Some(at) = text.get(from..)?.find('$').map(|at| at + from) {
        if let Some((name, rest)) = variable(text.get(at + 1..)?)
            && known.contains_key(name)
        {
            return Some((text.get(..at)?, name.to_owned(), rest));
        }
        from = at + 1;
    }
    None
}

/// A word with its variables filled in: one word, or several for a list.
fn filled(text: &str, known: &Variables, depth: usize) -> Vec<String> {
    let found = first_known(text, known).filter(|_| depth < DEEP && text.len() < LONG);
    let Some((before, name, after)) = found else { return vec![text.replace(PLAIN, "$")] };
    let values = match known.get(&name) {
        Some(Value::All(values) | Value::Each(values)) => values.as_slice(),
        None => &[],
    };
    let filled_in = values
        .iter()
        .flat_map(|value| filled(&format!("{before}{value}{after}"), known, depth + 1));
    filled_in.take(MOST_CALLS + 1).collect()
}

/// The first loop variable that a call uses.
fn looped(words: &[Word], known: &Variables) -> Option<String> {
    let loops: Variables = known
        .iter()
        .filter(|(_, value)| matches!(value, Value::Each(_)))
        .map(|(n, v)| (n.clone(), v.clone()))
        .collect();
    words.iter().find_map(|word| first_known(&word.text, &loops).map(|(_, name, _)| name))
}

fn calls_of(line: usize, when: Option<&String>, words: &[Word], known: &Variables) -> Vec<Call> {
    if let Some(name) = looped(words, known)
        && let Some(Value::Each(values)) = known.get(&name)
    {
        let each = values.iter().flat_map(|value| {
            let mut one = known.clone();
            one.insert(name.clone(), Value::All(vec![value.clone()]));
            calls_of(line, when, words, &one)
        });
        return each.take(MOST_CALLS + 1).collect();
    }
    let words = words.iter().flat_map(|word| filled(&word.text, known, 0)).collect();
    vec![Call { line, when: when.cloned(), words, conditional: false }]
}

/// Cron's times at the beginning of a line, and how many words they take.
fn cron(words: &[Word]) -> Option<(String, usize)> {
    let first = words.first()?.text.as_str();
    if ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually", "@reboot"]
        .contains(&first)
    {
        return Some((first.to_owned(), 1));
    }
    let field = |word: &Word| {
        let text = word.text.as_str();
        let letters = text.chars().all(|c| c.is_ascii_alphanumeric() || "*/,-".contains(c));
        let days = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
        let begins = text.starts_with(|c: char| c == '*' || c.is_ascii_digit());
        letters && (begins || days.contains(&text.to_lowercase().get(..3).unwrap_or_default()))
    };
    let fields = words.get(..5).filter(|fields| fields.iter().all(field))?;
    let text: Vec<&str> = fields.iter().map(|word| word.text.as_str()).collect();
    Some((text.join(" "), 5))
}

/// What a call leaves behind instead of starting a program.
fn assigned(words: &[Word], known: &mut Variables, conditional: bool) -> bool {
    let words = match words.first().map(|word| word.text.as_str()) {
        Some("export" | "declare" | "local" | "readonly" | "typeset") => {
            words.get(1..).unwrap_or_default()
        }
        _ => words,
    };
    let words: Vec<&Word> = words.iter().filter(|word| !word.text.starts_with('-')).collect();
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let parts = words.iter().map(|word| {
        word.text.split_once('=').filter(|(name, _)| is_name(name)).map(|parts| (parts, &word.list))
    });
    let Some(parts) = parts.collect::<Option<Vec<_>>>().filter(|parts| !parts.is_empty()) else {
        return false;
    };
    for ((name, value), list) in parts {
        if conditional {
            // Only a run would tell which branch sets it.
            known.remove(name);
            continue;
        }
        let values = match list {
            Some(list) => list.iter().flat_map(|word| filled(&word.text, known, 0)).collect(),
            None => filled(value, known, 0),
        };
        known.insert(name.to_owned(), Value::All(values));
    }
    true
}

/// Tracks whether a call depends on a test.
#[derive(Default)]
struct Conditions {
    /// For each open block, whether it has a condition.
    blocks: Vec<bool>,
    /// A test stands earlier on this line, as in `[ ... ] && call`.
    on_line: bool,
    /// The script may have ended already, as in `[ ... ] || exit`.
    may_have_left: bool,
}

impl Conditions {
    /// Takes the keywords off the front of a call, and tells whether the rest is conditional.
    fn enter(&mut self, call: &mut Vec<Word>) -> bool {
        let mut tested = false;
        while let Some(first) = call.first().map(|word| word.text.as_str()) {
            let forever =
                call.get(1).is_some_and(|word| matches!(word.text.as_str(), "true" | ":"));
            match first {
                "if" | "case" | "until" => self.blocks.push(true),
                "while" => self.blocks.push(!forever),
                "for" => self.blocks.push(false),
                "fi" | "esac" | "done" => drop(self.blocks.pop()),
                "[" | "[[" | "test" => tested = true,
                "exit" | "return" | "continue" | "break" => self.may_have_left |= self.holds(),
                _ => {}
            }
            if !matches!(first, "do" | "then" | "else" | "{" | "if" | "while" | "!") {
                break;
            }
            call.remove(0);
        }
        let holds = self.holds();
        self.on_line |= tested;
        holds
    }

    fn holds(&self) -> bool {
        self.on_line || self.blocks.contains(&true)
    }
}

fn too_many(line: usize) -> TextError {
    let problem = format!("more than {MOST_CALLS} calls in one loop, or {MOST_IN_ALL} in all");
    TextError::at(line, problem, "import the script in parts")
}

/// Every call in a script or a crontab, in order.
///
/// # Errors
/// The script has too many calls.
pub(crate) fn calls(text: &str) -> Result<Vec<Call>, TextError> {
    let mut reader = Reader { rest: text.chars().peekable(), line: 1 };
    let (mut known, mut found) = (Variables::new(), Vec::new());
    let (mut words, mut begins, mut when): (Vec<Word>, usize, Option<String>) =
        (Vec::new(), 1, None);
    let (mut fresh, mut conditions) = (true, Conditions::default());
    loop {
        let token = reader.token();
        if let Some((line, Token::Word(word))) = token {
            begins = if words.is_empty() { line } else { begins };
            words.push(word);
            continue;
        }
        let mut call = std::mem::take(&mut words);
        if fresh && let Some((times, taken)) = cron(&call) {
            when = Some(times);
            call.drain(..taken);
        }
        let conditional = conditions.enter(&mut call);
        let text = |at: usize| call.get(at).map_or("", |word| word.text.as_str());
        if text(0) == "for" && text(2) == "in" {
            let each = call.iter().skip(3).flat_map(|word| filled(&word.text, &known, 0)).collect();
            known.insert(text(1).to_owned(), Value::Each(each));
        } else if text(0) == "alias" {
            // What an alias starts is a call of its own.
            let started = call.iter().filter_map(|word| word.text.split_once('='));
            for (_, text) in started {
                found.extend(calls(text)?.into_iter().map(|call| Call { line: begins, ..call }));
            }
        } else if !call.is_empty() && !assigned(&call, &mut known, conditional) {
            let each = calls_of(begins, when.as_ref(), &call, &known);
            let long = each.iter().any(|call| call.words.len() > MOST_CALLS);
            if long || each.len() > MOST_CALLS || found.len() > MOST_IN_ALL {
                return Err(too_many(begins));
            }
            let conditional = conditional || conditions.may_have_left;
            found.extend(each.into_iter().map(|call| Call { conditional, ..call }));
        }
        match token {
            Some((_, Token::End { line })) => {
                fresh = line || (fresh && call.is_empty());
                when = when.filter(|_| !line);
                // A line that ends in `&&` goes on below.
                conditions.on_line &= !line || call.is_empty();
            }
            _ => return Ok(found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        calls(text).unwrap().into_iter().map(|call| call.words.join(" ")).collect()
    }

    #[test]
    fn a_crontab_line_has_its_times_and_its_program() {
        let text = "# refill\nMAILTO=me\n*/30 6-22 * * * cd /opt/r && ./rebalance.py -t 1 \\\n  \
                    -a 5 >> /var/log/r.log 2>&1\n@daily x\n";
        let found = calls(text).unwrap();
        let [enter, call, daily] = found.as_slice() else { panic!("{found:?}") };
        assert_eq!((enter.words.join(" ").as_str(), call.line), ("cd /opt/r", 3));
        assert_eq!(call.when.as_deref(), Some("*/30 6-22 * * *"));
        assert_eq!(call.words, ["./rebalance.py", "-t", "1", "-a", "5"]);
        assert_eq!((daily.when.as_deref(), daily.line), (Some("@daily"), 5));
    }

    #[test]
    fn variables_and_loops_over_given_words_are_followed() {
        let text = "PPM=300\nCH=(1x1x1 2x2x2) # two\nfor c in \"${CH[@]}\"; do\n  r -t $c --ppm=$PPM\ndone";
        assert_eq!(lines(text), ["r -t 1x1x1 --ppm=300", "r -t 2x2x2 --ppm=300", "done"]);
        assert_eq!(lines("A=1\nB=$A$A\nr ${B} '$B'"), ["r 11 $B"]);
        assert_eq!(lines("A=$A\nr $A"), ["r $A"]);
    }

    #[test]
    fn what_only_a_run_would_tell_stays_as_it_is_written() {
        assert_eq!(lines("r -t $1 -a $(cat a b)"), ["r -t $1 -a $(cat a b)"]);
        assert_eq!(lines("r 'a b' \"c d\" e\\ f"), ["r a b c d e f"]);
    }

    #[test]
    fn a_loop_of_too_many_calls_is_refused() {
        let many = (0..60).map(|n| n.to_string()).collect::<Vec<_>>().join(" ");
        let text = format!("for a in {many}; do for b in {many}; do r $a $b; done; done");
        assert!(calls(&text).unwrap_err().problem.contains("more than 2000 calls"));
    }

    #[test]
    fn a_call_behind_a_test_is_conditional() {
        let conditional = |text: &str| {
            let calls = calls(text).unwrap();
            calls.iter().find(|call| call.words[0] == "r").unwrap().conditional
        };
        for text in ["if x; then\n r\nfi", "[ -f a ] &&\n r", "test -f a || exit\nr"] {
            assert!(conditional(text), "{text}");
        }
        for text in
            ["if x; then y; fi\nr", "[ -f a ] && y\nr", "while true; do r; done", "cd a && r"]
        {
            assert!(!conditional(text), "{text}");
        }
        assert_eq!(lines("A=1\nif x; then A=2; fi\nr $A").last().unwrap(), "r $A");
    }
}
