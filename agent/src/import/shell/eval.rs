//! `eval`, which joins its expanded arguments and reads them again as a script.

use super::tokens::Word;
use super::{Call, Context, MAX_WORD_BYTES, Script, Value, expand_word, first_loop_variable};
use debal_text::TextError;

pub(super) struct Eval<'a> {
    /// The words before it, such as `time` or `NAME=VALUE`.
    prefix: &'a [Word],
    arguments: &'a [Word],
}

impl<'a> Eval<'a> {
    pub(super) fn of(words: &'a [Word], context: &Context) -> Option<Self> {
        let position = words.iter().position(|word| word.text == "eval")?;
        let prefix = words.get(..position)?;
        let arguments = words.get(position + 1..)?;

        let is_modifier = |word: &Word| {
            word.text.contains('=')
                || matches!(word.text.as_str(), "builtin" | "command" | "time" | "until" | "elif")
        };
        // A system's crontab names the user first.
        let follows_user = context.schedule.is_some() && position == 1;
        (follows_user || prefix.iter().all(is_modifier)).then_some(Self { prefix, arguments })
    }
}

impl Script {
    pub(super) fn evaluate(&mut self, eval: &Eval<'_>, inner: &Context) -> Result<(), TextError> {
        // The arguments are expanded twice: here, and again when the result is read as a script.
        // Both must see the same value of a loop's variable, so each value is evaluated in turn.
        if let Some(name) = first_loop_variable(eval.arguments, &self.variables)
            && let Some(Value::Loop(values)) = self.variables.get(&name).cloned()
        {
            for value in &values {
                self.variables.insert(name.clone(), Value::Words(vec![value.clone()]));
                self.evaluate(eval, inner)?;
            }
            self.variables.insert(name, Value::Loop(values));
            return Ok(());
        }

        let mut script = String::new();
        for word in eval.arguments.iter().flat_map(|word| expand_word(word, &self.variables)) {
            script += &word;
            script.push(' ');
            if script.len() > MAX_WORD_BYTES {
                let problem =
                    format!("the arguments of eval have more than {MAX_WORD_BYTES} bytes");
                return Err(TextError::at(inner.line, problem, "import that script by itself"));
            }
        }

        // Shells differ in how long the assignment in `NAME=VALUE eval ...` lasts. The variable is
        // therefore treated as unknown, and the operator has to review a call that uses it.
        for (name, _) in eval.prefix.iter().filter_map(|word| word.text.split_once('=')) {
            self.variables.remove(name);
        }

        // `eval` is recorded as a call so that it counts towards `MAX_CALLS`. Its arguments are
        // left out, because they are read as a script below and would be imported twice.
        let Context { line, schedule, conditional, .. } = inner.clone();
        self.add(Call { line, schedule, words: vec!["eval".to_owned()], conditional }, inner)?;
        self.read(&script, inner)
    }
}

#[cfg(test)]
mod tests {
    use crate::import::shell::calls;

    /// The calls that have the program `r` among their words.
    fn found(text: &str) -> Vec<String> {
        let mut calls = calls(text).unwrap();
        calls.retain(|call| call.arguments_of(|word| word == "r").is_some());
        calls.iter().map(|call| call.words.join(" ")).collect()
    }

    #[test]
    fn its_words_are_joined_and_read_once_more() {
        for text in [
            "P=300; A='r --ppm $P'; eval $A",
            "A='r --ppm ${P}'; P=300; time eval \"$A\"",
            "P=300; A='--ppm $P'; eval r \"$A\"",
            "P=300; A='cd x && r --ppm \"$P\" > log'; eval $A",
            "P=1; A=\"r --ppm \\$P\"; P=300; eval $A",
            "P=300; N=P; eval r --ppm \\$$N",
            "P=300\n@daily lnd eval r --ppm '$P'",
        ] {
            assert_eq!(found(text), ["r --ppm 300"], "{text}");
        }
        assert_eq!(found("A='r $c'; for c in 1 2; do eval $A $c; done"), ["r 1 1", "r 2 2"]);
    }

    #[test]
    fn no_value_is_invented() {
        assert_eq!(found("Q=300; P='$Q'; A='r $P'; eval $A"), ["r $Q"]);
        assert_eq!(found("P=300; A='r $P'; P=5 eval $A"), ["r $P"]);
        assert_eq!(found("P=300; r --to eval '$P'"), ["r --to eval $P"]);
    }

    #[test]
    fn a_script_that_evaluates_itself_is_refused() {
        assert!(calls("A='eval $A'; eval $A").unwrap_err().problem.contains("nested"));

        let growing = format!("A='eval {}'; eval $A", "$A ".repeat(100));
        assert!(calls(&growing).unwrap_err().problem.contains("bytes"));
    }
}
