//! Finds the calls of programs in shell scripts and crontabs, without running anything.
//!
//! Assignments and `for` loops over literal words are expanded. A value that is known only at run
//! time, such as `$1` or a program's output, stays as it is written, so that the importers can
//! recognise it as unresolved.

mod eval;
mod tokens;

use debal_text::TextError;
use std::collections::BTreeMap;
use tokens::{LITERAL_DOLLAR, Token, Tokenizer, Word, split_fields, substitutions};

/// The maximum number of calls that one command expands to, and of words in one call.
const MAX_EXPANSIONS: usize = 2_000;
const MAX_CALLS: usize = 20_000;
/// The maximum number of variables expanded in one word, and the maximum depth of nested scripts.
const MAX_DEPTH: usize = 8;
/// Variables are expanded only in words shorter than this, in bytes.
const MAX_WORD_BYTES: usize = 16 << 10;
/// The limit for a word with an array, which is lower because each element gets a copy of the word.
const MAX_ARRAY_WORD_BYTES: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The line on which it begins, from 1.
    pub(crate) line: usize,
    /// The cron schedule, if the call is in a crontab.
    pub(crate) schedule: Option<String>,
    /// The program and its arguments, with quotes removed and variables expanded.
    pub(crate) words: Vec<String>,
    /// Whether it runs only if a test in the script succeeds.
    pub(crate) conditional: bool,
}

/// Options of `docker run` whose values are often named after the program, as in `--name
/// regolancer`, and must not be mistaken for it.
const CONTAINER_OPTIONS: [&str; 9] =
    ["--name", "--hostname", "-h", "--volume", "-v", "--workdir", "-w", "--network", "--env-file"];

impl Call {
    /// The position of the first argument of a program, or of a container's image.
    pub(crate) fn arguments_of(&self, is_program: impl Fn(&String) -> bool) -> Option<usize> {
        let in_container = |index: usize| {
            let mut programs =
                self.words.iter().take(index).filter_map(|word| word.rsplit('/').next());
            programs.any(|name| matches!(name, "docker" | "podman" | "docker-compose"))
        };
        let is_option_value = |index: usize| {
            let before = index.checked_sub(1).and_then(|before| self.words.get(before));
            in_container(index) && before.is_some_and(|word| CONTAINER_OPTIONS.contains(&&**word))
        };

        let names_program = |word: &String| {
            // As in `$(which regolancer)`.
            let looked_up = substitutions(word).filter_map(|script| {
                let lookups = ["which ", "command -v ", "realpath "];
                lookups.iter().find_map(|lookup| script.strip_prefix(lookup))
            });
            is_program(word) || looked_up.map(str::to_owned).any(|name| is_program(&name))
        };
        let mut words = self.words.iter().enumerate();
        words
            .find(|(index, word)| names_program(word) && !is_option_value(*index))
            .map(|(index, _)| index + 1)
    }

    /// Whether any word names one of these programs, with or without a directory.
    fn runs(&self, programs: &[&str]) -> bool {
        let mut names = self.words.iter().filter_map(|word| word.rsplit('/').next());
        names.any(|name| programs.contains(&name))
    }

    /// The words that another shell runs, as in `sh -c '...'`.
    fn quoted_scripts(&self) -> Vec<String> {
        let takes_script = self.runs(&["eval", "ssh", "watch"]);
        let script = |pair: &[String]| {
            let [option, word] = pair else { return None };
            let is_command = matches!(option.as_str(), "-c" | "-lc" | "-ec" | "-ic" | "--command");
            ((takes_script || is_command) && word.contains(char::is_whitespace))
                .then(|| word.clone())
        };
        self.words.windows(2).filter_map(script).collect()
    }
}

#[derive(Clone, Debug)]
enum Value {
    /// A string or an array, whose elements are all expanded into one call.
    Words(Vec<String>),
    /// A loop variable, which gives one call for each element.
    Loop(Vec<String>),
}

type Variables = BTreeMap<String, Value>;

/// Splits the text after a `$` into the variable's name and the rest. Braces and `[@]` are removed.
fn split_variable(text: &str) -> Option<(&str, &str)> {
    if let Some(inside) = text.strip_prefix('{') {
        let (name, rest) = inside.split_once('}')?;
        let name = name.strip_suffix("[@]").or_else(|| name.strip_suffix("[*]")).unwrap_or(name);
        return Some((name, rest));
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

/// Finds the first known variable in a word. Returns the text before it, its name, and the rest.
fn first_known_variable<'a>(
    text: &'a str,
    variables: &Variables,
) -> Option<(&'a str, String, &'a str)> {
    let mut from = 0;
    while let Some(index) = text.get(from..)?.find('$').map(|index| index + from) {
        if let Some((name, rest)) = split_variable(text.get(index + 1..)?)
            && variables.contains_key(name)
        {
            return Some((text.get(..index)?, name.to_owned(), rest));
        }
        from = index + 1;
    }
    None
}

/// Expands the known variables in a word. An array gives one word for each element.
fn expand_variables(text: &str, variables: &Variables, depth: usize) -> Vec<String> {
    let found = first_known_variable(text, variables)
        .filter(|_| depth < MAX_DEPTH && text.len() < MAX_WORD_BYTES);
    let Some((before, name, after)) = found else { return vec![text.replace(LITERAL_DOLLAR, "$")] };
    let values = match variables.get(&name) {
        Some(Value::Words(values) | Value::Loop(values)) => values.as_slice(),
        None => &[],
    };

    if values.len() > 1 && text.len() > MAX_ARRAY_WORD_BYTES {
        return vec![text.replace(LITERAL_DOLLAR, "$")];
    }

    // A shell does not expand the variables inside a value.
    let words =
        values.iter().map(|value| value.replace('$', &LITERAL_DOLLAR.to_string())).flat_map(
            |value| expand_variables(&format!("{before}{value}{after}"), variables, depth + 1),
        );
    words.take(MAX_EXPANSIONS + 1).collect()
}

/// Expands a word's variables, and splits it into fields unless it is quoted.
fn expand_word(word: &Word, variables: &Variables) -> Vec<String> {
    let texts = expand_variables(&word.text, variables, 0);
    if word.quoted { texts } else { texts.iter().flat_map(|text| split_fields(text)).collect() }
}

/// The first loop variable that a call uses.
fn first_loop_variable(words: &[Word], variables: &Variables) -> Option<String> {
    let loops: Variables = variables
        .iter()
        .filter(|(_, value)| matches!(value, Value::Loop(_)))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    words.iter().find_map(|word| first_known_variable(&word.text, &loops).map(|(_, name, _)| name))
}

/// Expands a command into one call for each combination of the loop variables that it uses.
fn expand_calls(
    line: usize,
    schedule: Option<&String>,
    words: &[Word],
    variables: &Variables,
) -> Vec<Call> {
    if let Some(name) = first_loop_variable(words, variables)
        && let Some(Value::Loop(values)) = variables.get(&name)
    {
        let calls = values.iter().flat_map(|value| {
            let mut iteration = variables.clone();
            iteration.insert(name.clone(), Value::Words(vec![value.clone()]));
            expand_calls(line, schedule, words, &iteration)
        });
        return calls.take(MAX_EXPANSIONS + 1).collect();
    }
    let words = words
        .iter()
        .flat_map(|word| expand_word(word, variables))
        .take(MAX_EXPANSIONS + 1)
        .collect();
    vec![Call { line, schedule: schedule.cloned(), words, conditional: false }]
}

/// The cron schedule at the beginning of a line, and its number of words.
fn cron_schedule(words: &[Word]) -> Option<(String, usize)> {
    let first = words.first()?.text.as_str();
    if ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually", "@reboot"]
        .contains(&first)
    {
        return Some((first.to_owned(), 1));
    }

    let is_field = |word: &Word| {
        let text = word.text.as_str();
        let is_well_formed = text.chars().all(|c| c.is_ascii_alphanumeric() || "*/,-".contains(c));
        let days = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
        let is_numeric = text.starts_with(|c: char| c == '*' || c.is_ascii_digit());
        is_well_formed
            && (is_numeric || days.contains(&text.to_lowercase().get(..3).unwrap_or_default()))
    };
    let fields = words.get(..5).filter(|fields| fields.iter().all(is_field))?;
    let text: Vec<&str> = fields.iter().map(|word| word.text.as_str()).collect();
    Some((text.join(" "), 5))
}

/// Applies a command that consists only of assignments. Returns `false` for any other command.
fn apply_assignments(words: &[Word], variables: &mut Variables, conditional: bool) -> bool {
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
    let parsed = words.iter().map(|word| {
        word.text.split_once('=').filter(|(name, _)| is_name(name)).map(|parts| (parts, &word.list))
    });
    let Some(assignments) = parsed.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) else {
        return false;
    };

    for ((name, value), list) in assignments {
        if conditional {
            // The value depends on the branch, so it is unknown from here on.
            variables.remove(name);
            continue;
        }
        let values = match list {
            Some(list) => list
                .iter()
                .flat_map(|word| expand_word(word, variables))
                .take(MAX_EXPANSIONS + 1)
                .collect(),
            None => expand_variables(value, variables, 0),
        };
        variables.insert(name.to_owned(), Value::Words(values));
    }
    true
}

/// Tracks whether a call depends on a test.
#[derive(Default)]
struct Conditions {
    /// For each open block, whether it has a condition.
    blocks: Vec<bool>,
    /// Whether this line has had a test, as in `[ ... ] && call`.
    has_test_on_line: bool,
    /// Whether the script may have ended already, as in `[ ... ] || exit`.
    may_have_exited: bool,
}

impl Conditions {
    /// Removes the keywords at the start of a command, and returns whether the rest is conditional.
    fn enter(&mut self, call: &mut Vec<Word>) -> bool {
        let mut is_test = false;
        while let Some(first) = call.first().map(|word| word.text.as_str()) {
            let forever =
                call.get(1).is_some_and(|word| matches!(word.text.as_str(), "true" | ":"));
            match first {
                "if" | "case" | "until" => self.blocks.push(true),
                "while" => self.blocks.push(!forever),
                "for" => self.blocks.push(false),
                "fi" | "esac" | "done" => drop(self.blocks.pop()),
                "[" | "[[" | "test" => is_test = true,
                "exit" | "return" | "continue" | "break" => {
                    self.may_have_exited |= self.is_conditional()
                }
                _ => {}
            }
            if !matches!(first, "do" | "then" | "else" | "{" | "if" | "while" | "!") {
                break;
            }
            call.remove(0);
        }
        let is_conditional = self.is_conditional();
        self.has_test_on_line |= is_test;
        is_conditional
    }

    fn is_conditional(&self) -> bool {
        self.has_test_on_line || self.blocks.contains(&true)
    }
}

fn too_many(line: usize) -> TextError {
    let problem = format!("more than {MAX_EXPANSIONS} calls in one loop, or {MAX_CALLS} in all");
    TextError::at(line, problem, "import the script in parts")
}

/// Every call in a script or a crontab, in order.
///
/// # Errors
/// The script has too many calls.
pub(crate) fn calls(text: &str) -> Result<Vec<Call>, TextError> {
    let mut script = Script::default();
    script.read(text, &Context::default())?;
    Ok(script.calls)
}

/// The position and the conditions of a call, which the scripts inside it inherit.
#[derive(Clone, Default)]
struct Context {
    line: usize,
    schedule: Option<String>,
    conditional: bool,
    /// The number of scripts around this one.
    depth: usize,
}

/// The definitions and the calls that have been read so far.
#[derive(Default)]
struct Script {
    variables: Variables,
    aliases: BTreeMap<String, Vec<String>>,
    calls: Vec<Call>,
}

impl Script {
    /// Splits a script into commands, and interprets each in turn.
    fn read(&mut self, text: &str, outer: &Context) -> Result<(), TextError> {
        if outer.depth > MAX_DEPTH {
            let problem = format!("scripts are nested more than {MAX_DEPTH} deep");
            return Err(TextError::at(outer.line, problem, "import the inner script by itself"));
        }

        let mut reader = Tokenizer::new(text);
        let mut conditions = Conditions::default();
        let mut context = outer.clone();
        let mut words = Vec::new();
        let mut at_line_start = true;
        loop {
            let token = reader.token();
            if let Some((line, Token::Word(word))) = token {
                if words.is_empty() && outer.depth == 0 {
                    context.line = line;
                }
                words.push(word);
                continue;
            }

            let mut call = std::mem::take(&mut words);
            if at_line_start && let Some((schedule, word_count)) = cron_schedule(&call) {
                context.schedule = Some(schedule);
                call.drain(..word_count);
            }

            let in_branch = conditions.enter(&mut call);
            context.conditional = outer.conditional || in_branch || conditions.may_have_exited;
            self.run(&call, &context, in_branch)?;

            let Some((_, Token::End { line: ends_line })) = token else { return Ok(()) };
            at_line_start = ends_line || (at_line_start && call.is_empty());
            if ends_line {
                context.schedule.clone_from(&outer.schedule);
            }
            // A line that ends in `&&` continues on the next one.
            conditions.has_test_on_line &= !ends_line || call.is_empty();
        }
    }

    /// Interprets one command: a `for` loop's head, an alias, an `eval`, assignments or a call.
    /// The command substitutions in its words are read first.
    fn run(&mut self, words: &[Word], context: &Context, in_branch: bool) -> Result<(), TextError> {
        let inner = Context { depth: context.depth + 1, ..context.clone() };
        for script in words.iter().flat_map(|word| substitutions(&word.text)) {
            self.read(script, &inner)?;
        }

        let text = |index: usize| words.get(index).map_or("", |word| word.text.as_str());
        // An inner script's variables do not outlive it, so their values are not kept either.
        let is_uncertain = in_branch || context.depth > 0;
        if text(0) == "for" && text(2) == "in" {
            let values = words.iter().skip(3).flat_map(|word| expand_word(word, &self.variables));
            let values = Value::Loop(values.take(MAX_EXPANSIONS + 1).collect());
            self.variables.insert(text(1).to_owned(), values);
        } else if text(0) == "alias" {
            for (name, script) in words.iter().filter_map(|word| word.text.split_once('=')) {
                // The alias may be used only in a terminal, so it counts as a call of its own.
                let before = self.calls.len();
                self.read(script, &Context { conditional: false, ..inner.clone() })?;
                if let Some(last) = self.calls.get(before..).and_then(<[Call]>::last) {
                    self.aliases.insert(name.to_owned(), last.words.clone());
                }
            }
        } else if let Some(eval) = eval::Eval::of(words, context) {
            self.evaluate(&eval, &inner)?;
        } else if !words.is_empty() && !apply_assignments(words, &mut self.variables, is_uncertain)
        {
            let calls =
                expand_calls(context.line, context.schedule.as_ref(), words, &self.variables);
            if calls.len() > MAX_EXPANSIONS {
                return Err(too_many(context.line));
            }
            for call in calls {
                self.add(Call { conditional: context.conditional, ..call }, &inner)?;
            }
        }
        Ok(())
    }

    /// Records a call with its alias expanded, and reads the scripts that it passes to a shell.
    fn add(&mut self, mut call: Call, inner: &Context) -> Result<(), TextError> {
        let alias = call.words.first().and_then(|name| self.aliases.get(name));
        if let Some(words) = alias.filter(|_| call.words.len() > 1) {
            call.words.splice(..1, words.iter().cloned());
        }
        // These programs append arguments at run time. The placeholder looks like a command
        // substitution, so the importers treat it as unresolved.
        if call.runs(&["xargs", "parallel"]) {
            call.words.push("$(arguments from standard input)".to_owned());
        }
        if call.words.len() > MAX_EXPANSIONS || self.calls.len() > MAX_CALLS {
            return Err(too_many(call.line));
        }

        let scripts = call.quoted_scripts();
        self.calls.push(call);
        scripts.iter().try_for_each(|script| self.read(script, inner))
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
        assert_eq!(call.schedule.as_deref(), Some("*/30 6-22 * * *"));
        assert_eq!(call.words, ["./rebalance.py", "-t", "1", "-a", "5"]);
        assert_eq!((daily.schedule.as_deref(), daily.line), (Some("@daily"), 5));
    }

    #[test]
    fn variables_and_loops_over_given_words_are_followed() {
        let text = "PPM=300\nCH=(1x1x1 2x2x2) # two\nfor c in \"${CH[@]}\"; do\n  r -t $c --ppm=$PPM\ndone";
        assert_eq!(lines(text), ["r -t 1x1x1 --ppm=300", "r -t 2x2x2 --ppm=300", "done"]);
        assert_eq!(lines("A=1\nB=$A$A\nr ${B} '$B'"), ["r 11 $B"]);
        assert_eq!(lines("A=$A\nr $A"), ["r $A"]);
    }

    #[test]
    fn a_value_is_not_expanded_again() {
        assert_eq!(lines("A=$B\nB=300\nr $A"), ["r $B"]);
        assert_eq!(lines("B=300\nA='$B'\nr $A"), ["r $B"]);
        assert_eq!(lines("C=(1 \"${C[@]}\")\nr \"${C[@]}\""), ["r 1 ${C[@]}"]);
        assert_eq!(lines("B=300\nA='r $B'\neval \"$A\""), ["eval", "r 300"]);
    }

    #[test]
    fn a_value_that_is_known_only_at_run_time_is_not_expanded() {
        assert_eq!(lines("r -t $1 -a $(cat a b)"), ["cat a b", "r -t $1 -a $(cat a b)"]);
        assert_eq!(lines("r 'a b' \"c d\" e\\ f"), ["r a b c d e f"]);
    }

    #[test]
    fn an_unquoted_variable_is_split_into_words_and_a_substitution_is_not() {
        let last = |text: &str| calls(text).unwrap().pop().unwrap().words;
        assert_eq!(last("A='-t 1'\nE=\nr $A $E \"$A\""), ["r", "-t", "1", "-t 1"]);
        assert_eq!(last("A=$(x -l)\nr $A `y -l`"), ["r", "$(x -l)", "`y -l`"]);
        assert_eq!(lines("L='1 2'\nfor c in $L; do r $c; done"), ["r 1", "r 2", "done"]);
    }

    #[test]
    fn calls_inside_other_calls_are_found() {
        for text in [
            "A=1\nout=$(r -t $A)",
            "echo `r -t 1`",
            "@daily su lnd -c 'cd x && r -t 1'",
            "ssh node \"r -t 1\"",
            "alias q='r -t'\nq 1",
        ] {
            assert!(lines(text).contains(&"r -t 1".to_owned()), "{text}");
        }
        assert_eq!(lines("echo 'r -t 1' '$(r -t 1)'").len(), 1);
        assert!(calls(&"$(".repeat(100)).unwrap_err().problem.contains("nested"));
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
