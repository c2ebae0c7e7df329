//! The commands and options that only version 1 has.

pub(crate) mod fairness;
pub(crate) mod models;
pub(crate) mod rings;

use crate::cli::{self, BenchCommand};
use clap::Command;
use std::ffi::OsString;

/// Options of `run` that select a version 1 network.
pub(crate) const RUN_OPTIONS: [&str; 8] = [
    "swaps",
    "knowing_arm",
    "plan_mode",
    "plan_rounds",
    "policy",
    "watch_epochs",
    "scores",
    "attempts",
];

/// For a command line that runs version 1, a note that names its counterpart for a group.
pub(crate) fn note(command: &cli::Command) -> Option<String> {
    use BenchCommand::Alone;
    use cli::Command::{Bench, Chaos, Fairness, Models, Report, Rings, Run, Simulate};

    let counterpart = match command {
        Report(_) | Bench { command: Alone(_) } => return None,
        Simulate { arguments } if !simulates_version_1(arguments) => return None,
        Run(_) | Rings(_) | Models(_) => "run",
        Chaos(_) => "chaos --group",
        Simulate { .. } | Fairness(_) => "simulate --groups",
        Bench { .. } => "bench b10",
    };
    Some(format!(
        "this runs version 1 of the protocol; for a group, use `sim-cluster {counterpart}`"
    ))
}

/// The simulator parses its own arguments.
fn simulates_version_1(arguments: &[OsString]) -> bool {
    let others = ["--groups", "forwarded", "--group-traffic", "--help", "-h"];
    !arguments.iter().any(|argument| others.iter().any(|other| argument == other))
}

/// Replaces the commands of version 1 in the help with one line, and lists its options apart.
pub(crate) fn set_aside_in_help(parser: Command) -> Command {
    hide(parser, &["rings", "fairness", "models"])
        .after_help("For version 1 networks: rings, fairness, models (docs/v1/cluster.md)")
        .mut_subcommand("run", |run| {
            list_apart(list_apart(run, &RUN_OPTIONS), &["no_swaps"]).mut_arg("backend", |backend| {
                backend.help(
                    "The embedded `ldk` nodes, or `lnd` as built by tests/lnd/build.sh. `ledger` \
                     selects version 1; so does `lnd` without a group's option, such as --members",
                )
            })
        })
        .mut_subcommand("chaos", |chaos| {
            list_apart(chaos, &["backend", "plan_mode", "plan_rounds"])
        })
        .mut_subcommand("bench", |bench| {
            hide(bench, &["b1", "b2", "b3", "b4", "b5", "b6"])
                .after_help("For version 1 networks: b1 to b6 (docs/v1/benchmarks.md)")
        })
}

fn hide(mut parent: Command, subcommands: &[&str]) -> Command {
    for name in subcommands {
        parent = parent.mut_subcommand(name, |subcommand| subcommand.hide(true));
    }
    parent
}

fn list_apart(mut command: Command, options: &[&str]) -> Command {
    for id in options {
        command = command.mut_arg(id, |option| option.help_heading("Version 1 networks"));
    }
    command
}
