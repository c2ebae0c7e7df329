//! The commands of `debal plan`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod circulate;
mod commands;
mod export;
mod files;
mod hostile;
mod paths;
mod solver;

/// Runs `debal plan`. Returns its exit code, standard output and standard error.
fn command(words: &[&str]) -> (u8, String, String) {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = debal_plan::run(&words, &mut out, &mut err);
    (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}
