//! Finds the options that the chosen model does not use.
//!
//! An unused file is refused, because the user would believe that the results describe it. Other
//! unused options get a warning.

use super::args::{Command, DEFAULT_SEED, DEFAULT_SEEDS, Evaluate, What};
use crate::train::Error;
use std::path::Path;

/// Refuses a trace for a model that does not learn from one.
pub(super) fn check_trace(what: What, trace: Option<&Path>) -> Result<(), Error> {
    if trace.is_some() && what != What::Demand {
        let problem = "only --what demand reads --trace; the other models use generated data";
        return Err(Error::Usage(problem.to_owned()));
    }
    Ok(())
}

/// Refuses a file that the evaluation would not read.
pub(super) fn check_files(args: &Evaluate) -> Result<(), Error> {
    check_trace(args.what, args.trace.as_deref())?;
    let reads_graph = args.what == What::Balances || args.trace.is_some();
    let has_no_samples = args.seeds == 0 && !args.announced;

    let problem = if args.graph.is_some() && !reads_graph {
        "only --what balances reads --graph, and --what demand with --trace; remove it to \
         evaluate on generated networks"
    } else if has_no_samples && (args.model.is_some() || args.graph.is_some()) {
        "--seeds 0 takes no sample, so --model and --graph would not be evaluated"
    } else {
        return Ok(());
    };
    Err(Error::Usage(problem.to_owned()))
}

/// A warning for each option that is given but has no effect. Unused files are refused instead.
pub(super) fn warnings(command: &Command) -> Vec<&'static str> {
    let cases = match command {
        Command::Train(args) => vec![(
            args.seed != DEFAULT_SEED && args.resume,
            "--seed has no effect with --resume, which uses the checkpoint's seed",
        )],
        Command::Evaluate(args) => vec![(
            args.seeds != DEFAULT_SEEDS && args.announced,
            "--seeds has no effect with --announced",
        )],
        Command::Export { .. } => Vec::new(),
    };
    cases.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
}
