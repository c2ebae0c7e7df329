//! Commands, options and benchmarks that the released types cannot hold.

use super::chaos::GroupOptions;
use super::experiment::{
    self, ComparisonOptions, ExperimentOptions, GroupCommand, Purpose, UpOptions,
};
use super::options::{ChaosOptions, Command, RunOptions};
use super::remote::{RemoteCommand, UP_DIRECTORY};
use super::topology::{MemberCount, Overrides};
use super::workload::WorkloadOptions;
use crate::group::Goal;
use crate::scenario::Scenario;
use crate::v1;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Subcommand as _};

/// Options of `run` that describe a network or a workload. Other scenarios have their own.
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

#[derive(Debug, Args)]
struct AddedToRun {
    #[command(flatten)]
    workload: WorkloadOptions,
    /// Network and workload [default: economy, or mainnet if another option describes either]
    #[arg(long, value_enum, display_order = 0)]
    scenario: Option<Scenario>,
    /// Run a version 1 network, whose members also swap on-chain
    #[arg(long, conflicts_with = "no_swaps")]
    swaps: bool,
    /// Nodes that run an agent [default: those that the topology marks, or two thirds]
    #[arg(long, value_name = "N|all", conflicts_with_all = v1::cli::RUN_OPTIONS)]
    members: Option<MemberCount>,
}

#[derive(Debug, Args)]
struct AddedToChaos {
    /// Inject faults into a group and its LDK nodes, instead of a version 1 network
    #[arg(long, conflicts_with_all = ["backend", "plan_mode", "plan_rounds"])]
    group: bool,
    /// Nodes that run an agent [default: those that the topology marks, or two thirds]
    #[arg(long, value_name = "N|all", requires = "group")]
    members: Option<MemberCount>,
    /// What the members rebalance for [default: earnings; balance with --days]
    #[arg(long, value_enum, requires = "group")]
    goal: Option<Goal>,
    /// Run for N days of a clock that jumps, and audit each; operators also restore, reinstall,
    /// revoke, leave and join. Needs libfaketime. The network is a ring of four members with
    /// 2 s epochs unless options describe another, and gains a non-member
    #[arg(long, value_name = "N", requires = "group", conflicts_with = "minutes")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=365))]
    days: Option<u32>,
    /// With --days, the members keep two rings of three from lists, which share two nodes and
    /// one channel
    #[arg(long, requires = "days", conflicts_with_all = ["topology", "nodes", "members"])]
    two_rings: bool,
}

/// A parsed command line.
#[derive(Debug)]
pub(super) enum Invocation {
    /// Here `run` and `chaos` start a version 1 network.
    Released {
        command: Command,
        workload: WorkloadOptions,
        swaps: bool,
    },
    Group(GroupCommand),
    GroupChaos {
        options: ChaosOptions,
        group: GroupOptions,
    },
    Remote(RemoteCommand),
}

/// The benchmarks whose options the laboratory parses, with their help.
const LABORATORY: [(&str, &str); 3] = [
    ("b10", "What do members gain by rebalancing together instead of alone?"),
    ("b11", "What do members earn from customers in a month, alone and together?"),
    ("b12", "How well does a group with the goal `balance` balance a network?"),
];

/// Whether a command line runs one of them.
pub(super) fn is_for_laboratory(words: impl IntoIterator<Item = std::ffi::OsString>) -> bool {
    let words: Vec<_> = words.into_iter().skip(1).take(2).collect();
    LABORATORY.iter().any(|(name, _)| words == ["bench", name])
}

/// `up` takes the network and workload options of `run`.
fn up_parser() -> clap::Command {
    let up = AddedToRun::augment_args(RunOptions::augment_args(clap::Command::new("up")));
    let mut up = ExperimentOptions::augment_args(UpOptions::augment_args(up));
    for id in v1::cli::RUN_OPTIONS.into_iter().chain(["no_swaps"]) {
        up = up.mut_arg(id, |option| option.hide(true));
    }
    up.about("Leave a group running, with customers, until Ctrl-C")
        .display_order(0)
        .mut_arg("out", |out| {
            out.default_value(UP_DIRECTORY)
                .help("Directory for the nodes, the agents and the report")
        })
        .mut_arg("duration", |duration| duration.help("Stop after this time [default: never]"))
        .mut_arg("dag_share", |share| {
            share.help("Share of one-directional payments, which cycles cannot sustain")
        })
        .mut_arg("backend", |backend| {
            let help = "The embedded LDK nodes, or lnd as built by tests/lnd/build.sh";
            backend.value_parser(["ldk", "lnd"]).default_value("ldk").help(help)
        })
}

/// Parses a command line.
pub(super) fn parse(
    words: impl IntoIterator<Item = std::ffi::OsString>,
) -> Result<Invocation, clap::Error> {
    let parser = RemoteCommand::augment_subcommands(super::Arguments::command())
        .subcommand(up_parser())
        .mut_subcommand("run", AddedToRun::augment_args)
        .mut_subcommand("run", ComparisonOptions::augment_args)
        .mut_subcommand("run", ExperimentOptions::augment_args)
        .mut_subcommand("chaos", AddedToChaos::augment_args)
        .mut_subcommand("bench", |bench| {
            super::AddedToB9::augment_bench(bench)
                .subcommands(LABORATORY.map(|(name, about)| clap::Command::new(name).about(about)))
        });
    let mut parser = v1::cli::set_aside_in_help(parser);
    let matches = parser.try_get_matches_from_mut(words)?;
    invocation(&matches).map_err(|error| error.format(&mut parser))
}

fn invocation(matches: &ArgMatches) -> Result<Invocation, clap::Error> {
    match matches.subcommand() {
        Some(("run", given)) => {
            network(Purpose::Run(ComparisonOptions::from_arg_matches(given)?), given)
        }
        Some(("up", given)) => network(Purpose::Up(UpOptions::from_arg_matches(given)?), given),
        Some(("chaos", given)) if AddedToChaos::from_arg_matches(given)?.group => {
            let AddedToChaos { goal, days, two_rings, .. } = AddedToChaos::from_arg_matches(given)?;
            let goal = goal.unwrap_or(if days.is_some() { Goal::Balance } else { Goal::Earnings });
            Ok(Invocation::GroupChaos {
                options: ChaosOptions::from_arg_matches(given)?,
                group: GroupOptions { overrides: overrides(given), goal, days, two_rings },
            })
        }
        Some((name, _)) if RemoteCommand::has_subcommand(name) => {
            RemoteCommand::from_arg_matches(matches).map(Invocation::Remote)
        }
        _ => Ok(Invocation::Released {
            command: Command::from_arg_matches(matches)?,
            workload: WorkloadOptions::default(),
            swaps: false,
        }),
    }
}

/// Chooses between a group and a version 1 network, and a group's scenario.
fn network(purpose: Purpose, given: &ArgMatches) -> Result<Invocation, clap::Error> {
    let conflict =
        |text: String| Err(clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, text));
    let first_given = |ids: &[&str]| {
        ids.iter().find(|id| is_given(given, id)).map(|id| format!("--{}", id.replace('_', "-")))
    };
    let AddedToRun { workload, scenario, swaps, members } = AddedToRun::from_arg_matches(given)?;
    let run = RunOptions::from_arg_matches(given)?;
    let needs_group = match purpose {
        Purpose::Up(_) => Some("up".to_owned()),
        Purpose::Run(_) if scenario == Some(Scenario::Network) => {
            Some("--scenario network".to_owned())
        }
        Purpose::Run(_) if scenario == Some(Scenario::Routers) => {
            Some("--scenario routers".to_owned())
        }
        Purpose::Run(_) => first_given(&experiment::OPTIONS).or_else(|| first_given(&["members"])),
    };
    // By itself, `run --backend lnd` has always selected version 1.
    let other_backend = match run.network.backend.as_str() {
        "ldk" => None,
        "lnd" if needs_group.is_some() => None,
        other => Some(format!("--backend {other}")),
    };
    let needs_version_1 = first_given(&v1::cli::RUN_OPTIONS).or(other_backend);
    let mut mainnet_options = MAINNET_OPTIONS.to_vec();
    if scenario == Some(Scenario::Network) && members == Some(MemberCount::All) {
        mainnet_options.retain(|id| *id != "members");
    }
    let needs_mainnet = needs_version_1.clone().or_else(|| first_given(&mainnet_options));
    let scenario = match (scenario, needs_mainnet) {
        (Some(Scenario::Economy | Scenario::Network | Scenario::Routers), Some(option)) => {
            return conflict(format!(
                "{option} needs --scenario mainnet: the others have their own network and workload"
            ));
        }
        (_, Some(_)) => Scenario::Mainnet,
        (scenario, None) => scenario.unwrap_or(Scenario::Economy),
    };
    match (needs_version_1, needs_group) {
        (Some(old), Some(new)) => {
            conflict(format!("{new} is for a group, but {old} selects a version 1 network"))
        }
        (Some(_), None) => Ok(Invocation::Released { command: Command::Run(run), workload, swaps }),
        (None, _) => {
            let options = ExperimentOptions::from_arg_matches(given)?;
            Ok(Invocation::Group(GroupCommand {
                purpose,
                scenario,
                run,
                workload,
                overrides: overrides(given),
                options,
            }))
        }
    }
}

fn overrides(given: &ArgMatches) -> Overrides {
    Overrides { members: given.get_one("members").copied(), balances: is_given(given, "balances") }
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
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
    fn a_run_is_of_a_group_unless_an_option_needs_version_1() {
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
        assert_eq!(
            group("run --no-swaps --members 5").overrides.members,
            Some(MemberCount::Exactly(5))
        );
        assert!(matches!(parsed("chaos --group"), Some(Invocation::GroupChaos { .. })));
        assert!(matches!(parsed("run --swaps"), Some(Invocation::Released { swaps: true, .. })));
        for line in [
            "run --backend ledger",
            "run --backend lnd",
            "run --knowing-arm",
            "run --plan-mode leader",
            "run --scores prior",
        ] {
            assert!(
                matches!(parsed(line), Some(Invocation::Released { swaps: false, .. })),
                "{line}"
            );
        }
        for line in [
            "run --scenario economy --load 2",
            "run --scenario economy --backend lnd",
            "run --swaps --members 5",
            "run --backend ledger --members 3",
            "run --scenario network --members 3",
            "run --scenario network --attempts 2",
            "run --swaps --goal balance",
            "run --backend ledger --senders fixed",
            "chaos --members 3",
            "chaos --days 3",
            "chaos --goal balance",
            "chaos --group --days 0",
            "chaos --group --two-rings",
            "chaos --group --days 3 --two-rings --nodes 6",
            "chaos --group --days 3 --minutes 1",
            "run --backend ledger --theta 0.3",
            "up --scores prior",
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
            ("chaos --group", Goal::Earnings),
            ("chaos --group --goal balance", Goal::Balance),
            ("chaos --group --days 9", Goal::Balance),
            ("chaos --group --days 9 --goal earnings", Goal::Earnings),
        ] {
            let Some(Invocation::GroupChaos { group, .. }) = parsed(line) else { panic!("{line}") };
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
            ("--nodes 5 --goal earnings --set rebalancing.model=FILE", "rebalancing.policy"),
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
