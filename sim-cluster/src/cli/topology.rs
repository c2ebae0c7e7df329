//! The network of a command: its graph, starting balances and members.

use super::options::NetworkOptions;
use crate::error::{ClusterError, InputError};
use crate::group::{default_count, draw_members};
use crate::launch::Backend;
use crate::report::number;
use debal_plan::topology::{Content, Graph, Topology};
use std::collections::BTreeSet;

/// The most nodes that a cluster starts on one machine.
const MAX_AGENTS: usize = 100;
/// The most nodes that `debal-lab` simulates.
const MAX_SIMULATED_NODES: usize = 256;
/// The number of further subgraphs that are tried to find one with a cycle.
const MAX_SUBGRAPH_ATTEMPTS: u64 = 64;
/// No node opens a smaller channel.
const MIN_CAPACITY_SAT: u64 = 1_000;

/// Loads the topology, and cuts a subgraph from it if `--nodes` asks for one.
///
/// # Errors
/// The file is invalid, the subgraph cannot be cut, or the backend cannot run a cluster.
fn load(options: &NetworkOptions, overrides: Overrides) -> Result<Topology, ClusterError> {
    Backend::named(&options.backend)?;
    let mut topology = match &options.topology {
        Some(path) => debal_plan::topology::load_topology(path)?,
        None => debal_plan::topology::embedded()?.into(),
    };
    if overrides.balances {
        topology.note_unused(&[Content::Balance], "--balances replaces them");
    }
    if overrides.members.is_some() {
        topology.note_unused(&[Content::Member], "--members replaces them");
    }
    if !options.is_simulated {
        topology.note_unused(&[Content::MinHtlc], "a cluster sets no HTLC limits");
    }

    let whole = topology.graph;
    for note in &whole.notes {
        super::warn(note);
    }
    if let Some(path) = &options.topology {
        let capacities = whole.channels.iter().map(|channel| u128::from(channel.capacity_sat));
        super::print_once(format!(
            "{}: {} nodes, {} channels, total capacity {} sat",
            path.display(),
            number(whole.nodes.len()),
            number(whole.channels.len()),
            number(capacities.sum::<u128>())
        ));
    }

    let graph = match options.nodes {
        Some(nodes) if nodes != whole.nodes.len() => {
            let refused = |e| ClusterError::Usage(format!("--nodes: {e}"));
            subgraph(&whole, nodes, options.seed).map_err(refused)?
        }
        _ => whole,
    };

    if options.is_simulated && graph.nodes.len() > MAX_SIMULATED_NODES {
        return Err(ClusterError::Usage(format!(
            "the topology has {} nodes, and the simulation at most {MAX_SIMULATED_NODES}; select \
             a subgraph with --nodes N (at most {MAX_AGENTS})",
            graph.nodes.len()
        )));
    }
    if !options.is_simulated && graph.nodes.len() > MAX_AGENTS {
        let text = format!(
            "the topology has {} nodes and each becomes a process; select a subgraph with --nodes \
             N (at most {MAX_AGENTS})",
            graph.nodes.len()
        );
        return Err(ClusterError::Usage(text));
    }
    Ok(Topology { graph, ..topology })
}

/// Cuts a subgraph by seed. One without a cycle cannot be rebalanced, so further seeds are derived
/// and tried. The result's `source` names the seed that was used.
fn subgraph(whole: &Graph, nodes: usize, seed: u64) -> Result<Graph, String> {
    let first = debal_plan::topology::cut(whole, nodes, seed)?;
    // A connected graph has a cycle if it links at least as many pairs of nodes as it has nodes.
    let has_cycle = |subgraph: &Graph| {
        let pairs = subgraph.channels.iter().map(|channel| {
            let [one, other] = channel.ends;
            (one.min(other), one.max(other))
        });
        pairs.collect::<BTreeSet<_>>().len() >= nodes
    };
    if nodes < 3 || has_cycle(&first) {
        return Ok(first);
    }
    let others = (1..=MAX_SUBGRAPH_ATTEMPTS)
        .map(|attempt| debal_plan::topology::cut(whole, nodes, seed.wrapping_add(attempt << 32)));
    Ok(others.flatten().find(has_cycle).unwrap_or(first))
}

/// The value of `--members`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberCount {
    All,
    Exactly(usize),
}

impl std::str::FromStr for MemberCount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(count @ 2..=MAX_AGENTS) => Ok(Self::Exactly(count)),
            _ if text == "all" => Ok(Self::All),
            _ => Err(format!("write all, or a number from 2 to {MAX_AGENTS}")),
        }
    }
}

/// The options that take precedence over the members and balances in a topology file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overrides {
    /// `--members`.
    pub(super) members: Option<MemberCount>,
    /// Whether `--balances` is given.
    pub(super) balances: bool,
}

pub(super) struct GroupNetwork {
    pub(super) graph: Graph,
    pub(super) first_msat: Vec<u64>,
    /// Node numbers, the founder first.
    pub(super) members: Vec<usize>,
}

/// Balances and members that the file does not give are drawn from the seed.
pub(super) fn for_group(
    options: &NetworkOptions,
    overrides: Overrides,
) -> Result<GroupNetwork, ClusterError> {
    let Topology { graph, first_sat, members: marked, .. } = load(options, overrides)?;
    let invalid = |problem, fix| InputError::new(&graph.source, "the file", problem, fix).into();

    let mut first_msat = options.balances.draw(&graph, options.seed);
    for (channel, msat) in graph.channels.iter().zip(&mut first_msat) {
        if channel.capacity_sat < MIN_CAPACITY_SAT {
            let [one, other] = channel.ends.map(|end| &graph.nodes[end].alias);
            let problem =
                format!("a channel of {one} and {other} has only {} sat", channel.capacity_sat);
            let fix =
                "nodes need at least 1,000 sat; check the unit, and quote numbers with commas";
            return Err(invalid(problem, fix));
        }
        if let Some(sat) = first_sat.get(&channel.id).filter(|_| !overrides.balances) {
            *msat = sat * 1_000;
        }
    }

    let nodes = graph.nodes.len();
    let members = match (overrides.members, marked) {
        (Some(MemberCount::Exactly(count)), _) if count > nodes => {
            return Err(ClusterError::Usage(format!("--members {count}: there are {nodes} nodes")));
        }
        (None, Some(keys)) => {
            (0..nodes).filter(|node| keys.contains(&graph.nodes[*node].pubkey)).collect()
        }
        (None, None) => draw_members(&graph, default_count(nodes), options.seed),
        (Some(MemberCount::Exactly(count)), _) => draw_members(&graph, count, options.seed),
        (Some(MemberCount::All), _) => draw_members(&graph, nodes, options.seed),
    };
    if members.len() < 2 {
        let problem = format!("a group needs two members, and it marks {}", members.len());
        return Err(invalid(problem, "write yes in member1 or member2, or pass --members all"));
    }
    Ok(GroupNetwork { graph, first_msat, members })
}
