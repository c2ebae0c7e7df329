//! Prepares the inputs of B12 for one seed: the network, its first balances, the members and the
//! payments.
//!
//! They come either from a *piece*, which is a subgraph of a public graph, or from the options of
//! `sim-cluster run`, which is called *the cluster* here.

use super::customers::{Schedule, Senders};
use super::demand::Payment;
use super::options::{Members, Options};
use super::settings::{self, Agents};
use super::world;
use crate::train::group::EPOCH_S;
use crate::train::group::world::{Network, World};
use crate::train::{Error, failure};
use debal_plan::topology::{Graph, InboundFee, Topology};
use sim_cluster::cli::inputs::RunInputs;
use sim_cluster::cli::warn;
use std::ffi::OsString;

/// The longest run: 31 days of ten-minute epochs.
const MAX_EPOCHS: u16 = 4_464;

/// The inputs that all compared methods share on one seed.
#[derive(Clone)]
pub(super) struct Setup {
    pub(super) seed: u64,
    /// The nodes with their names, and the channels in the order of `network`.
    pub(super) graph: Graph,
    pub(super) network: Network,
    /// Indexed by channel: its first end's balance, unless `--start` draws it.
    first_msat: Vec<Option<u64>>,
    /// The members that a file or the cluster gives. `None` if `--members` selects them.
    members: Option<Vec<usize>>,
    /// `None` if `--demands` draws the payments.
    pub(super) schedule: Option<Schedule>,
    pub(super) epochs: u16,
    pub(super) senders: Senders,
    pub(super) agents: Agents,
}

/// One network, from which each seed's setup is made.
pub(super) struct Source {
    /// The first seed's setup.
    pub(super) first: Setup,
    /// The value of `--nodes`, if it applies.
    nodes: Option<u16>,
}

impl Source {
    /// Reads the files, and returns a source for each size.
    pub(super) fn all(options: &Options) -> Result<Vec<Self>, Error> {
        let seed = options.first_seed.into();
        let sizes = options.nodes.iter().copied();

        if options.has_cluster_network() {
            let of_size =
                |nodes| Ok(Self { first: Setup::of_cluster(options, nodes, seed)?, nodes });
            if options.is_given("nodes") {
                return sizes.map(Some).map(of_size).collect();
            }
            return Ok(vec![of_size(None)?]);
        }

        let topology = world::load(options)?;
        let agents = Agents::new(options.cluster.agents(&settings::preset(options))?)?;
        let of_size = |nodes: u16| {
            let piece = world::piece(&topology.graph, options.cut, nodes.into())?;
            let first = Setup::of_piece(options, &topology, piece, agents.clone())?;
            Ok(Self { first, nodes: Some(nodes) })
        };
        sizes.map(of_size).collect()
    }

    pub(super) fn setup(&self, options: &Options, seed: u64) -> Result<Setup, Error> {
        if options.has_cluster_network() && seed != self.first.seed {
            return Setup::of_cluster(options, self.nodes, seed);
        }
        Ok(Setup { seed, ..self.first.clone() })
    }
}

/// Translates the options that B12 parses itself into arguments of `sim-cluster run`.
fn cluster_arguments(options: &Options, nodes: Option<u16>) -> Vec<OsString> {
    let mut arguments = Vec::new();
    if let Some(path) = &options.graph {
        arguments.extend([OsString::from("--topology"), path.into()]);
    }
    arguments.extend(nodes.map(|nodes| OsString::from(format!("--nodes={nodes}"))));

    let has_file = options.graph.is_some() || options.is_given("topology");
    match options.members {
        Members::Count(count) => arguments.push(format!("--members={count}").into()),
        Members::All if options.is_given("members") => arguments.push("--members=all".into()),
        // B12 selects these members itself. The option is passed only so that the cluster warns if
        // it replaces the members that a file marks.
        Members::Third | Members::Ring if has_file => arguments.push("--members=all".into()),
        Members::All | Members::Third | Members::Ring => {}
    }
    arguments
}

/// Stretches the cluster's clock, so that each of its epochs becomes one of ten minutes. Returns
/// the payments on that clock, and the number of epochs to run.
fn schedule(options: &Options, inputs: &RunInputs) -> Result<(Schedule, u16), Error> {
    let needed = inputs.duration_ms.div_ceil(inputs.epoch_ms);
    let epochs = if options.is_given("epochs") { options.epochs.into() } else { needed };
    if epochs > needed {
        return Err(failure(format!(
            "--epochs {epochs}: the payments end after {needed} epochs; raise --duration"
        )));
    }
    let Some(epochs) = u16::try_from(epochs).ok().filter(|epochs| *epochs <= MAX_EPOCHS) else {
        return Err(failure(format!(
            "the payments last {epochs} epochs, and a run at most {MAX_EPOCHS}; raise --delta-t, \
             or shorten the run with --epochs"
        )));
    };

    let stretched = inputs.payments.iter().map(|payment| Payment {
        at_s: payment.at_ms * EPOCH_S / inputs.epoch_ms,
        sender: payment.from,
        recipient: payment.to,
        amount_msat: payment.amount_msat,
    });
    let payments: Vec<Payment> =
        stretched.take_while(|payment| payment.at_s < u64::from(epochs) * EPOCH_S).collect();
    if payments.is_empty() {
        return Err(failure(format!("no payment falls within the {epochs} epochs of the run")));
    }

    let schedule = Schedule {
        payments: payments.into(),
        source: inputs.source.clone(),
        epoch_ms: inputs.epoch_ms,
    };
    Ok((schedule, epochs))
}

impl Setup {
    fn of_piece(
        options: &Options,
        topology: &Topology,
        graph: Graph,
        agents: Agents,
    ) -> Result<Self, Error> {
        let given_sat = graph.channels.iter().map(|channel| topology.first_sat.get(&channel.id));
        let first_msat = given_sat.map(|sat| sat.map(|sat| sat * 1_000)).collect();

        let marked = topology.members.as_ref().filter(|_| !options.is_given("members"));
        let members = marked.map(|keys| {
            let nodes = 0..graph.nodes.len();
            nodes.filter(|node| keys.contains(&graph.nodes[*node].pubkey)).collect::<Vec<_>>()
        });
        if let Some(count @ 0..2) = members.as_ref().map(Vec::len) {
            return Err(failure(format!(
                "a group needs two members, and the file marks {count} in this piece; pass \
                 --members all"
            )));
        }

        Ok(Self {
            seed: options.first_seed.into(),
            network: Network::of_graph(&graph),
            graph,
            first_msat,
            members,
            schedule: None,
            epochs: options.epochs,
            senders: options.senders,
            agents,
        })
    }

    fn of_cluster(options: &Options, nodes: Option<u16>, seed: u64) -> Result<Self, Error> {
        let arguments = cluster_arguments(options, nodes);
        let inputs = options.cluster.inputs(seed, arguments, &settings::preset(options))?;

        let mut inbound = inputs.graph.channels.iter().flat_map(|channel| channel.inbound);
        if inbound.any(|fee| fee != InboundFee::default()) {
            warn("the topology's inbound fees are ignored; the simulation has none");
        }

        let timed = options.demands.is_empty().then(|| schedule(options, &inputs)).transpose()?;
        let (schedule, epochs) = timed.unzip();
        let selects_members_here = matches!(options.members, Members::Third | Members::Ring);
        Ok(Self {
            seed,
            network: Network::of_graph(&inputs.graph),
            graph: inputs.graph,
            first_msat: inputs.first_msat.into_iter().map(Some).collect(),
            members: (!selects_members_here).then_some(inputs.members),
            schedule,
            epochs: epochs.unwrap_or(options.epochs),
            senders: if options.is_given("senders") {
                options.senders
            } else {
                inputs.senders.into()
            },
            agents: Agents::new(inputs.agents)?,
        })
    }

    /// Whether a file or the cluster's options give any balance.
    pub(super) fn has_given_balances(&self, options: &Options) -> bool {
        !options.is_given("start") && self.first_msat.iter().any(Option::is_some)
    }

    /// Whether a file or the cluster's options leave any node without an agent.
    pub(super) fn has_given_members(&self) -> bool {
        self.members.as_ref().is_some_and(|members| members.len() < self.graph.nodes.len())
    }

    /// Whether only the choice of leaders distinguishes the runs of the two setups.
    pub(super) fn repeats(&self, other: &Self, options: &Options) -> bool {
        let payments = |setup: &Self| setup.schedule.as_ref().map(|given| given.payments.clone());
        self.schedule.is_some()
            && payments(self) == payments(other)
            && self.members.is_some()
            && self.has_given_balances(options)
            && self.first_msat == other.first_msat
            && self.graph == other.graph
    }

    /// The first balances, with every node as a member.
    pub(super) fn world(&self, options: &Options) -> World<'_> {
        let mut world = options.start.world(&self.network, self.seed);
        if !self.has_given_balances(options) {
            return world;
        }

        let channels = self.graph.channels.iter().zip(world.local_msat.as_chunks_mut::<2>().0);
        for ((channel, balances), first_msat) in channels.zip(&self.first_msat) {
            if let Some(msat) = *first_msat {
                *balances = [msat, channel.capacity_msat() - msat];
            }
        }
        world
    }

    /// The first balances with the given members, or else with those that `selection` draws.
    pub(super) fn group(&self, options: &Options, selection: Members) -> Result<World<'_>, Error> {
        let world = self.world(options);
        match &self.members {
            Some(members) if self.has_given_members() || selection == Members::All => {
                Ok(World { members: members.clone(), ..world })
            }
            _ => selection.select(world, self.seed),
        }
    }
}
