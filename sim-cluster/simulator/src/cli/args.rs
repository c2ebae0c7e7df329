//! Arguments of `simulate`, by hand: ten options do not need a parser crate in this library.
//!
//! Unknown words must never be ignored.

/// What `--help` prints.
pub const HELP: &str = "simulate: check the protocols in virtual time with injected faults

  --groups                elections and rosters: outages, partitions, cheating
  --settlement forwarded  cycles and rebates, with customers and dishonest members
  --group-traffic         print a member's daily traffic in groups of 12, 50 and 256

  --seeds N        seeds to run (default 50)
  --from S         first seed (default 0)
  --threads T      parallel seeds (default: one per core); results do not depend on it
  --mutant NAME    inject one bug, or `all`, and search 500 seeds for it
  --json           print the result as JSON

Without one of the first three, it checks a version 1 network:

  --settlement S   how cycles move money: ledger (default), or htlc over model nodes
  --swaps          run swaps against faults and dishonest peers instead of cycles;
                   --story then lists the events of each seed
  --nodes N        fix the number of members, 3 to 8
  --repeat FILE    run one .scn file and show its failure
  --story          with --repeat: show all events, not only the last ones
  --crash-points   run the exhaustive crash-point suite for rings of 2 to 4
  --marks          print every coverage mark

exit codes: 0 all checks passed, 1 a check failed, 2 usage, 3 unreadable file";

/// What was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Args {
    /// Seeds to run.
    pub seeds: u64,
    /// First seed.
    pub from: u64,
    /// Number of members, if fixed.
    pub nodes: Option<usize>,
    /// Threads, if fixed.
    pub threads: Option<usize>,
    /// A `.scn` file.
    pub repeat: Option<String>,
    /// Draw the whole story of a `.scn` file.
    pub story: bool,
    /// A planted bug, or `all`.
    pub mutant: Option<String>,
    /// The crash-point suite.
    pub crash_points: bool,
    /// Cycles settle over Lightning nodes.
    pub lightning: bool,
    /// Print all marks.
    pub marks: bool,
    /// Print JSON.
    pub json: bool,
    /// Print the help.
    pub help: bool,
}

impl Default for Args {
    fn default() -> Self {
        Self {
            seeds: 50,
            from: 0,
            nodes: None,
            threads: None,
            repeat: None,
            story: false,
            mutant: None,
            crash_points: false,
            lightning: false,
            marks: false,
            json: false,
            help: false,
        }
    }
}

impl Args {
    /// Threads to use.
    #[must_use]
    pub fn threads(&self) -> usize {
        self.threads.unwrap_or_else(crate::parallel::default_threads)
    }
}

/// Reads the arguments.
///
/// # Errors
/// One sentence that names the word at fault.
pub fn parse(words: impl IntoIterator<Item = String>) -> Result<Args, String> {
    let mut args = Args::default();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word.as_str() {
            "--seeds" => args.seeds = number(&word, &value()?)?,
            "--from" => args.from = number(&word, &value()?)?,
            "--nodes" => {
                let nodes = number(&word, &value()?)?;
                let nodes = usize::try_from(nodes).unwrap_or(usize::MAX);
                if !(3..=8).contains(&nodes) {
                    return Err(format!("--nodes must be 3 to 8, not {nodes}"));
                }
                args.nodes = Some(nodes);
            }
            "--threads" => args.threads = Some(threads(&word, &value()?)?),
            "--story" => args.story = true,
            "--repeat" => args.repeat = Some(value()?),
            "--mutant" => args.mutant = Some(value()?),
            "--crash-points" => args.crash_points = true,
            "--settlement" => {
                args.lightning = match value()?.as_str() {
                    "ledger" => false,
                    "htlc" => true,
                    other => {
                        return Err(format!(
                            "--settlement must be ledger, htlc or forwarded, not {other:?}"
                        ));
                    }
                }
            }
            "--marks" => args.marks = true,
            "--json" => args.json = true,
            "--help" | "-h" => args.help = true,
            _ => return Err(format!("unknown option {word}")),
        }
    }
    Ok(args)
}

fn threads(word: &str, value: &str) -> Result<usize, String> {
    match usize::try_from(number(word, value)?).unwrap_or(usize::MAX) {
        threads @ 1..=256 => Ok(threads),
        threads => Err(format!("--threads must be 1 to 256, not {threads}")),
    }
}

fn number(word: &str, value: &str) -> Result<u64, String> {
    value.parse().map_err(|_| format!("{word} needs a number, not {value:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Args, String> {
        parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn options_are_read_and_nonsense_is_named() {
        let wanted = Args { seeds: 7, from: 3, json: true, ..Args::default() };
        assert_eq!(read("--seeds 7 --from 3 --json"), Ok(wanted));
        assert_eq!(read("--seeds x"), Err("--seeds needs a number, not \"x\"".into()));
        assert_eq!(read("--seed 1"), Err("unknown option --seed".into()));
        assert_eq!(read("--nodes 9"), Err("--nodes must be 3 to 8, not 9".into()));
        assert_eq!(read("--threads 0"), Err("--threads must be 1 to 256, not 0".into()));
        let wanted = "--settlement must be ledger, htlc or forwarded, not \"lnd\"";
        assert_eq!(read("--settlement lnd"), Err(wanted.into()));
        assert_eq!(read("--repeat"), Err("--repeat needs a value".into()));
    }
}
