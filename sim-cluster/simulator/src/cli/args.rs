//! Parses the arguments of `simulate`. An unknown option is an error.

pub(crate) const HELP: &str = "simulate: check the protocols in virtual time with injected faults

  --groups                elections and rosters: outages, partitions, cheating
  --settlement forwarded  cycles and rebates, with dishonest members (the default)
  --group-traffic         print a member's daily traffic in groups of 12, 50 and 256

  --seeds N        seeds to run (default 50)
  --from S         first seed (default 0)
  --threads T      parallel seeds (default: one per core); results do not depend on it
  --mutant NAME    inject one bug, or `all`, and search 500 seeds for it
  --story          print what happened in each seed
  --json           print the result as JSON

exit codes: 0 all checks passed, 1 a check failed, 2 usage";

/// The simulated world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum World {
    /// Cycles and rebates.
    Cycles,
    /// Elections and rosters.
    Groups,
    /// The traffic of a member.
    GroupTraffic,
}

/// The options of `simulate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Args {
    /// The world, if one is named.
    pub world: Option<World>,
    /// The number of seeds to run.
    pub seeds: u64,
    /// The first seed.
    pub from: u64,
    /// The number of threads, or `None` for one per core.
    pub threads: Option<usize>,
    /// Whether to print the events of each seed.
    pub story: bool,
    /// The name of a bug to plant, or `all`.
    pub mutant: Option<String>,
    pub json: bool,
    pub help: bool,
}

impl Default for Args {
    fn default() -> Self {
        Self {
            world: None,
            seeds: 50,
            from: 0,
            threads: None,
            story: false,
            mutant: None,
            json: false,
            help: false,
        }
    }
}

impl Args {
    fn select(&mut self, world: World) -> Result<(), String> {
        match self.world.replace(world) {
            Some(other) if other != world => {
                Err("choose one of --groups, --group-traffic and --settlement".to_owned())
            }
            _ => Ok(()),
        }
    }

    pub fn threads(&self) -> usize {
        self.threads.unwrap_or_else(crate::parallel::default_threads)
    }
}

/// Parses the arguments. An error is one sentence that names the invalid one.
pub fn parse(words: impl IntoIterator<Item = String>) -> Result<Args, String> {
    let mut args = Args::default();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word.as_str() {
            "--groups" => args.select(World::Groups)?,
            "--group-traffic" => args.select(World::GroupTraffic)?,
            "--settlement" => match value()?.as_str() {
                "forwarded" => args.select(World::Cycles)?,
                other => return Err(format!("--settlement must be forwarded, not {other:?}")),
            },
            "--seeds" => args.seeds = number(&word, &value()?)?,
            "--from" => args.from = number(&word, &value()?)?,
            "--threads" => args.threads = Some(threads(&word, &value()?)?),
            "--story" => args.story = true,
            "--mutant" => args.mutant = Some(value()?),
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
    fn options_are_parsed_and_invalid_ones_are_named() {
        let expected = Args { seeds: 7, from: 3, json: true, ..Args::default() };
        assert_eq!(read("--seeds 7 --from 3 --json"), Ok(expected));
        assert_eq!(read("--seeds x"), Err("--seeds needs a number, not \"x\"".into()));
        assert_eq!(read("--seed 1"), Err("unknown option --seed".into()));
        assert_eq!(read("--threads 0"), Err("--threads must be 1 to 256, not 0".into()));
        let expected = "--settlement must be forwarded, not \"lnd\"";
        assert_eq!(read("--settlement lnd"), Err(expected.into()));
        assert_eq!(read("--mutant"), Err("--mutant needs a value".into()));
    }
}
