//! Options of `run` and `chaos`, and experiments of `bench`, that the released types cannot hold.

use super::options::Command;
use crate::error::ClusterError;
use crate::group::{default_count, draw_members};
use crate::scenario::Scenario;
use crate::topology::Graph;
use crate::v1;
use clap::builder::RangedU64ValueParser;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches as _};

/// Options of `run` that describe a network or a workload. The economy has its own.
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
    /// Network and workload [default: economy, or mainnet if another option describes either]
    #[arg(long, value_enum, display_order = 0)]
    scenario: Option<Scenario>,
    /// Run a version 1 network, whose members also swap on-chain
    #[arg(long, conflicts_with = "no_swaps")]
    swaps: bool,
    /// Nodes that run an agent [default: two thirds]
    #[arg(long, value_name = "N", value_parser = members(), conflicts_with_all = v1::cli::RUN_OPTIONS)]
    members: Option<usize>,
}

#[derive(Debug, Args)]
struct AddedToChaos {
    /// Inject faults into a group and its LDK nodes, instead of a version 1 network
    #[arg(long, conflicts_with_all = ["backend", "plan_mode", "plan_rounds"])]
    group: bool,
    /// Nodes that run an agent [default: two thirds]
    #[arg(long, value_name = "N", value_parser = members(), requires = "group")]
    members: Option<usize>,
}

fn members() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(2..=100)
}

/// The kind of network that a command starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    /// Every node is a member, and cycles settle on the ledger or as legs.
    Version1 { swaps: bool },
    /// Some nodes form a group that forwards its cycles.
    Group { members: Option<usize> },
    /// The group of [`Scenario::Economy`].
    Economy,
}

/// The benchmarks whose options the laboratory parses, with their help.
const LABORATORY: [(&str, &str); 2] = [
    ("b10", "What do members gain by rebalancing together instead of alone?"),
    ("b11", "What do members earn from customers in a month, alone and together?"),
];

/// Whether a command line runs one of them.
pub(super) fn is_for_laboratory(words: impl IntoIterator<Item = std::ffi::OsString>) -> bool {
    let words: Vec<_> = words.into_iter().skip(1).take(2).collect();
    LABORATORY.iter().any(|(name, _)| words == ["bench", name])
}

/// Parses a command line.
pub(super) fn parse(
    words: impl IntoIterator<Item = std::ffi::OsString>,
) -> Result<(Command, Network), clap::Error> {
    let parser = super::Arguments::command()
        .mut_subcommand("run", AddedToRun::augment_args)
        .mut_subcommand("chaos", AddedToChaos::augment_args)
        .mut_subcommand("bench", |bench| {
            super::AddedToB9::augment_bench(bench)
                .subcommands(LABORATORY.map(|(name, about)| clap::Command::new(name).about(about)))
        });
    let mut parser = v1::cli::set_aside_in_help(parser);
    let matches = parser.try_get_matches_from_mut(words)?;
    let command = super::Arguments::from_arg_matches(&matches)?.command;
    let network = match (&command, matches.subcommand()) {
        (Command::Run(run), Some((_, given))) => {
            let added = AddedToRun::from_arg_matches(given)?;
            network_of_run(&added, &run.network.backend, given)
                .map_err(|text| parser.error(clap::error::ErrorKind::ArgumentConflict, text))?
        }
        (Command::Chaos(_), Some((_, given))) => match AddedToChaos::from_arg_matches(given)? {
            AddedToChaos { group: true, members } => Network::Group { members },
            AddedToChaos { group: false, .. } => Network::Version1 { swaps: true },
        },
        _ => Network::Version1 { swaps: false },
    };
    Ok((command, network))
}

fn network_of_run(
    added: &AddedToRun,
    backend: &str,
    given: &ArgMatches,
) -> Result<Network, String> {
    let AddedToRun { scenario, swaps, members } = *added;
    let first_given = |ids: &[&'static str]| ids.iter().copied().find(|id| is_given(given, id));
    let other_backend = (backend != "ldk").then_some("backend");
    let version_1_option = first_given(&v1::cli::RUN_OPTIONS).or(other_backend);
    match (scenario, version_1_option.or(first_given(&MAINNET_OPTIONS))) {
        (None | Some(Scenario::Economy), None) => Ok(Network::Economy),
        (Some(Scenario::Economy), Some(id)) => Err(format!(
            "--{} needs --scenario mainnet: the economy has a fixed network and workload",
            id.replace('_', "-")
        )),
        _ if version_1_option.is_none() => Ok(Network::Group { members }),
        _ if members.is_some() => {
            Err("--members needs --backend ldk: other backends run version 1".to_owned())
        }
        _ => Ok(Network::Version1 { swaps }),
    }
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// The members of a group on this graph.
pub(super) fn members_of(
    graph: &Graph,
    count: Option<usize>,
    seed: u64,
) -> Result<Vec<usize>, ClusterError> {
    let nodes = graph.nodes.len();
    match count.unwrap_or_else(|| default_count(nodes)) {
        count if count <= nodes => Ok(draw_members(graph, count, seed)),
        count => Err(ClusterError::Usage(format!("--members {count}: there are {nodes} nodes"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_of_a_group_unless_an_option_needs_version_1() {
        let network = |line: &str| {
            let words = ["sim-cluster"].into_iter().chain(line.split(' '));
            parse(words.map(Into::into)).ok().map(|(_, network)| network)
        };
        let group = |members| Some(Network::Group { members });
        for line in ["run", "run --seed 7 --duration 20", "run --scenario economy"] {
            assert_eq!(network(line), Some(Network::Economy), "{line}");
        }
        for line in ["run --scenario mainnet", "run --nodes 6", "run --dag-share 0.45"] {
            assert_eq!(network(line), group(None), "{line}");
        }
        for line in ["run --scenario economy --load 2", "run --scenario economy --backend lnd"] {
            assert_eq!(network(line), None, "{line}");
        }
        assert_eq!(network("run --no-swaps --members 5"), group(Some(5)));
        assert_eq!(network("chaos --group"), group(None));
        assert_eq!(network("run --swaps"), Some(Network::Version1 { swaps: true }));
        for line in ["run --backend ledger", "run --knowing-arm", "run --plan-mode leader"] {
            assert_eq!(network(line), Some(Network::Version1 { swaps: false }), "{line}");
        }
        for line in
            ["run --swaps --members 5", "run --backend lnd --members 3", "chaos --members 3"]
        {
            assert_eq!(network(line), None, "{line}");
        }
    }
}
