//! Turns the parsed command line into the command to execute, with the defaults that depend on
//! which other options were given.

use super::Arguments;
use super::chaos::GroupOptions;
use super::experiment::{ExperimentOptions, GroupCommand, Purpose};
use super::options::{ChaosOptions, Command, NetworkOptions, ReportOptions, RunOptions};
use super::remote::RemoteCommand;
use super::topology::{MemberCount, Overrides};
use crate::group::Goal;
use crate::scenario::Scenario;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use std::ffi::OsString;

/// The options of `run` that describe a network or a workload. They apply only to the scenario
/// `mainnet`, because the other scenarios have a fixed network and workload.
const MAINNET_OPTIONS: [&str; 9] = [
    "topology",
    "nodes",
    "members",
    "balances",
    "trace",
    "payments_per_second",
    "load",
    "demand",
    "dag_share",
];

/// A command with all its defaults.
#[derive(Debug)]
pub(super) enum Invocation {
    Group(GroupCommand),
    Chaos {
        options: ChaosOptions,
        group: GroupOptions,
    },
    Simulate(Vec<String>),
    /// `debal-lab` parses the same command line again.
    Bench,
    Report(ReportOptions),
    Remote(RemoteCommand),
}

pub(super) fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Invocation, clap::Error> {
    let mut parser = Arguments::command();
    let matches = parser.try_get_matches_from_mut(words)?;
    invocation(&matches).map_err(|error| error.format(&mut parser))
}

fn invocation(matches: &ArgMatches) -> Result<Invocation, clap::Error> {
    let given = matches.subcommand().map_or(matches, |(_, given)| given);

    match Arguments::from_arg_matches(matches)?.command {
        Command::Run { run, comparison, experiment } => {
            group_command(Purpose::Run(comparison), run, experiment, given)
        }
        Command::Up { run, up, experiment } => {
            group_command(Purpose::Up(up), run, experiment, given)
        }
        Command::Chaos(options) => {
            let ChaosOptions { goal, days, two_rings, .. } = options;
            let goal = goal.unwrap_or(if days.is_some() { Goal::Balance } else { Goal::Earnings });
            let overrides = overrides(&options.network, given);
            Ok(Invocation::Chaos {
                options,
                group: GroupOptions { overrides, goal, days, two_rings },
            })
        }
        Command::Simulate { arguments } => Ok(Invocation::Simulate(arguments)),
        Command::Bench { .. } => Ok(Invocation::Bench),
        Command::Report(options) => Ok(Invocation::Report(options)),
        Command::Remote(command) => Ok(Invocation::Remote(command)),
    }
}

fn overrides(network: &NetworkOptions, given: &ArgMatches) -> Overrides {
    Overrides { members: network.members, balances: is_given(given, "balances") }
}

/// Builds the command for `run` or `up`, and chooses its scenario.
fn group_command(
    purpose: Purpose,
    mut run: RunOptions,
    options: ExperimentOptions,
    given: &ArgMatches,
) -> Result<Invocation, clap::Error> {
    let conflict =
        |text: String| Err(clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, text));
    let first_given = |ids: &[&str]| {
        ids.iter().find(|id| is_given(given, id)).map(|id| format!("--{}", id.replace('_', "-")))
    };

    // Every node of the scenario `network` is a member, so `--members all` does not conflict with
    // it.
    let scenario = run.scenario;
    let mut mainnet_options = MAINNET_OPTIONS.to_vec();
    if scenario == Some(Scenario::Network) && run.network.members == Some(MemberCount::All) {
        mainnet_options.retain(|id| *id != "members");
    }
    let mainnet_option = first_given(&mainnet_options);

    let scenario = match (scenario, mainnet_option) {
        (Some(Scenario::Economy | Scenario::Network | Scenario::Routers), Some(option)) => {
            return conflict(format!(
                "{option} needs --scenario mainnet: the others have their own network and workload"
            ));
        }
        (_, Some(_)) => Scenario::Mainnet,
        (scenario, None) => scenario.unwrap_or(Scenario::Economy),
    };

    run.workload.has_demand_options = first_given(&["demand", "dag_share"]).is_some();
    run.workload.has_rate = is_given(given, "payments_per_second");
    let overrides = overrides(&run.network, given);
    Ok(Invocation::Group(GroupCommand { purpose, scenario, run, overrides, options }))
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::Senders;
    use crate::run::pace::Pace;

    fn parsed(line: &str) -> Option<Invocation> {
        parse(["sim-cluster"].into_iter().chain(line.split(' ')).map(Into::into)).ok()
    }

    fn group(line: &str) -> GroupCommand {
        let Some(Invocation::Group(command)) = parsed(line) else { panic!("{line}") };
        command
    }

    #[test]
    fn options_choose_the_scenario_or_conflict() {
        for line in [
            "run",
            "run --seed 7 --duration 20",
            "run --scenario economy",
            "run --backend lnd --arms together",
            "up --backend lnd",
        ] {
            assert_eq!(group(line).scenario, Scenario::Economy, "{line}");
        }
        for line in ["run --scenario mainnet", "run --nodes 6", "run --dag-share 0.45"] {
            assert_eq!(group(line).scenario, Scenario::Mainnet, "{line}");
        }
        assert_eq!(group("run --members 5").overrides.members, Some(MemberCount::Exactly(5)));
        assert!(matches!(parsed("chaos --group"), Some(Invocation::Chaos { .. })));
        for line in [
            "run --scenario economy --load 2",
            "run --scenario network --members 3",
            "run --backend ledger",
            "chaos --backend lnd",
            "chaos --days 0",
            "chaos --two-rings",
            "chaos --days 3 --two-rings --nodes 6",
            "chaos --days 3 --minutes 1",
        ] {
            assert!(parsed(line).is_none(), "{line}");
        }
    }

    #[test]
    fn the_goal_is_balance_outside_the_economy_unless_a_policy_is_set() {
        let goal = |line| group(line).prepare().unwrap().experiment.agents.recorded.goal;
        for line in ["run --scenario network", "up --nodes 5", "run --goal balance"] {
            assert_eq!(goal(line), Goal::Balance, "{line}");
        }
        for line in [
            "run",
            "run --nodes 5 --goal earnings",
            "run --nodes 5 --set rebalancing.goal=earnings",
            "run --nodes 5 --set rebalancing.policy=thresholds",
            "run --nodes 5 --set rebalancing.enforce_target=true",
        ] {
            assert_eq!(goal(line), Goal::Earnings, "{line}");
        }
    }

    #[test]
    fn chaos_keeps_the_goal_earnings_unless_it_runs_for_days() {
        for (line, goal) in [
            ("chaos", Goal::Earnings),
            ("chaos --goal balance", Goal::Balance),
            ("chaos --days 9", Goal::Balance),
            ("chaos --days 9 --goal earnings", Goal::Earnings),
        ] {
            let Some(Invocation::Chaos { group, .. }) = parsed(line) else { panic!("{line}") };
            assert_eq!(group.goal, goal, "{line}");
        }
    }

    #[test]
    fn each_scenario_has_its_members_and_senders() {
        for (line, members, senders) in [
            ("run --scenario network --backend lnd", 8, Senders::Fixed),
            ("run --scenario network --members all --senders retrying", 8, Senders::Retrying),
            ("run --members all --backend lnd", 12, Senders::Retrying),
            ("run --scenario routers --backend lnd", 6, Senders::Fresh),
            ("up --senders fixed", 6, Senders::Fixed),
        ] {
            let experiment = group(line).prepare().unwrap().experiment;
            assert_eq!(
                (experiment.members.len(), experiment.senders),
                (members, senders),
                "{line}"
            );
        }
    }

    #[test]
    fn only_the_plain_economy_and_the_routers_fail_a_hop_unasked() {
        let faults = |line| {
            let faults = group(line).prepare().unwrap().experiment.faults;
            faults.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(faults("run"), "fail-hop@20");
        assert_eq!(faults("run --scenario routers"), "fail-hop@10");
        assert_eq!(faults("run --fault heal@9 --fault partition@3"), "partition@3 heal@9");
        for line in ["run --no-fault", "run --arms off,alone", "run --scenario mainnet", "up"] {
            assert_eq!(faults(line), "", "{line}");
        }
    }

    #[test]
    fn a_given_epoch_length_is_not_stretched_unasked() {
        let pace = |line| group(line).prepare().unwrap().experiment.pace;
        assert_eq!(pace("run"), Pace::Automatic);
        assert_eq!(pace("run --epoch-ms 2000"), Pace::Fixed { slowdown: 1 });
        assert_eq!(pace("run --epoch-ms 2000 --slowdown 3"), Pace::Fixed { slowdown: 3 });

        assert_eq!(pace("run --delta-t 10min"), Pace::Fixed { slowdown: 1 });
        assert_eq!(group("run --delta-t 10min").prepare().unwrap().plan.epoch_ms, 600_000);
        assert!(parsed("run --delta-t 2 --epoch-ms 2000").is_none());
        assert!(parsed("run --delta-t 11min").is_none());
    }

    #[test]
    fn a_likely_mistake_is_a_warning() {
        let warnings = |line: &str| group(line).prepare().unwrap().warnings.join("\n");
        let directory = tempfile::tempdir().unwrap();
        let model = directory.path().join("empty.model");
        std::fs::write(&model, []).unwrap();

        for line in ["run", "run --tau 2h", "run --tau 2s", "run --tau 60", "up --delta-t 10min"] {
            assert_eq!(warnings(line), "", "{line}");
        }
        for (options, expected) in [
            ("--tau 2.0", "--tau 2h"),
            ("--delta-t 10min", "raise --duration"),
            ("--set group.demand_model=FILE", "group.demand_model cannot be used"),
            (
                "--goal earnings --set rebalancing.policy=rule --set rebalancing.model=FILE",
                "rebalancing.policy",
            ),
            ("--scenario routers --set group.balances_model=FILE", "two non-members"),
            ("--nodes 5 --set group.demand_model=FILE", "group.share_demand"),
            ("--arms off --set group.balances_model=FILE", "the arm together"),
        ] {
            let text =
                warnings(&format!("run {}", options.replace("FILE", model.to_str().unwrap())));
            assert!(text.contains(expected), "{options}: {text}");
        }
    }
}
