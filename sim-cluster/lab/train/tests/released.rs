//! The released commands and flags of `debal learn`. The snapshot is in `tests/released`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../../../../tests/released/commands.rs"]
mod commands;
#[path = "../../../../tests/released/snapshot.rs"]
mod snapshot;

#[test]
fn released_commands_and_flags_are_kept() {
    commands::check("debal-learn", &|arguments| {
        let arguments: Vec<String> = arguments.iter().map(|&word| word.to_owned()).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let code = debal_train::cli::run(&arguments, &mut out, &mut err);
        (code == 0, String::from_utf8([out, err].concat()).unwrap())
    });
}
