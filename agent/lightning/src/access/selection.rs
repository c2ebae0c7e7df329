//! Decides which node a command uses; `docs/spec/precedence.md` has the rules.
//!
//! A node can be named by the command line (*options*), by `LND_*` environment variables, or by an
//! agent's configuration. Each of these is a *source*.

use crate::access::Access;
use crate::access::candidate::{Candidate, PartSources, PreferredNetwork, candidates};
use std::fmt;

/// The origin of a node, or of one part of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The command line.
    Options,
    /// The `LND_*` variables.
    Variables,
    /// An agent that an option names, or the caller itself.
    NamedAgent,
    /// The agent of `DEBAL_DATA_DIR` or of the working directory.
    NearbyAgent,
    /// The agent of the package or of the tutorial's directory.
    InstalledAgent,
    /// `~/.lnd`, if it has a node.
    HomeDirectory,
    /// lnd's own configuration file.
    LndConf,
    /// lnd's defaults.
    Default,
}

impl Source {
    /// Whether the source is an agent's configuration.
    #[must_use]
    pub const fn is_agent(self) -> bool {
        matches!(self, Self::NamedAgent | Self::NearbyAgent | Self::InstalledAgent)
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Options => "the options",
            Self::Variables => "the LND_* variables",
            Self::NamedAgent | Self::NearbyAgent | Self::InstalledAgent => "the agent",
            Self::HomeDirectory => "~/.lnd",
            Self::LndConf => "lnd.conf",
            Self::Default => "lnd's defaults",
        })
    }
}

/// The sources that can name a node, the deciding one first. All commands use this order.
const ORDER: [Source; 5] = [
    Source::Options,
    Source::NamedAgent,
    Source::NearbyAgent,
    Source::Variables,
    Source::InstalledAgent,
];

/// The rules by which a command completes the connection to its node.
#[derive(Clone, Copy, Debug)]
pub struct Precedence {
    /// Whether the variables supply the parts that the selected source lacks. This is never so for
    /// a command that moves funds, because the variables may be set for another node.
    fills_from_variables: bool,
    /// Whether the options name a node only if they give a directory or an address. An option with
    /// the same value as its variable does not count.
    needs_location: bool,
    prefers_readonly_macaroon: bool,
    /// The network to prefer if the option `--lnddir` is given. Otherwise mainnet is preferred.
    network_of_lnddir: PreferredNetwork,
}

impl Precedence {
    /// `debal rebalance`.
    pub const REBALANCE: Self = Self {
        fills_from_variables: false,
        needs_location: false,
        prefers_readonly_macaroon: false,
        network_of_lnddir: PreferredNetwork::Mainnet,
    };

    /// `profit` and `advise`.
    pub const REPORT: Self = Self {
        fills_from_variables: true,
        needs_location: true,
        prefers_readonly_macaroon: true,
        ..Self::REBALANCE
    };

    /// `debal ring`.
    pub const RING: Self = Self { network_of_lnddir: PreferredNetwork::LndConf, ..Self::REBALANCE };

    /// `fees` and `charge-lnd`.
    pub const FEES: Self = Self { fills_from_variables: true, ..Self::REBALANCE };
}

/// Everything that can name a node. An empty network is one that was not given.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// The parts that the command line names.
    pub options: Access,
    /// The parts that variables name.
    pub variables: Access,
    /// The source in which the caller has found an agent, if there is one.
    pub agent: Option<Source>,
}

impl Inputs {
    /// Combines the options with the variables of this process.
    #[must_use]
    pub fn new(options: Access, agent: Option<Source>) -> Self {
        Self { options, variables: Access::from_variables(), agent }
    }

    /// The sources that name a node, the deciding one first.
    pub fn ranking(&self, precedence: Precedence) -> Vec<Source> {
        let names_node = |source: &Source| match source {
            Source::Options if precedence.needs_location => self.options_add_location(),
            Source::Options => self.options.has_values(),
            Source::Variables => self.variables.has_values(),
            agent => self.agent == Some(*agent),
        };
        ORDER.into_iter().filter(names_node).collect()
    }

    fn options_add_location(&self) -> bool {
        let Self { options, variables, .. } = self;
        options.cln_socket().is_some()
            || (options.lnddir.is_some() && options.lnddir != variables.lnddir)
            || (options.grpc.is_some() && options.grpc != variables.grpc)
            || (options.rest.is_some() && options.rest != variables.rest)
    }
}

/// The node of a command.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The source that has named the node.
    pub source: Source,
    /// The merged settings of the sources that were used, without those of `lnd.conf`.
    pub access: Access,
    /// The addresses of that node, in order; none for Core Lightning.
    pub candidates: Vec<Candidate>,
    /// The other sources that name a node. They are never tried, even if this one is down.
    pub passed_over: Vec<Source>,
}

impl Selection {
    /// Selects the node of settings that nothing can override, such as the agent's own.
    #[must_use]
    pub fn of(access: &Access) -> Self {
        let inputs = Inputs { options: access.clone(), ..Inputs::default() };
        select(&inputs, Precedence::REBALANCE, || None)
    }

    /// Whether the operator may have meant another node.
    pub fn has_alternative(&self) -> bool {
        let differ = |pair: &[Candidate]| matches!(pair, [one, other] if !one.is_same(other));
        !self.passed_over.is_empty()
            || self.candidates.windows(2).any(differ)
            || self.candidates.iter().any(|candidate| !candidate.passed_over_networks().is_empty())
    }
}

/// Selects the node of a command, or else that of lnd's defaults.
///
/// `agents_node` is called only if the agent ranks first, because it may wait for that agent. If it
/// returns `None`, the next source decides.
pub fn select(
    inputs: &Inputs,
    precedence: Precedence,
    agents_node: impl FnOnce() -> Option<Access>,
) -> Selection {
    let mut ranking = inputs.ranking(precedence).into_iter().peekable();
    let agent = ranking.next_if(|source| source.is_agent());
    let agent = agent.and_then(|source| Some(Layer { source, access: agents_node()? }));
    let source = agent.as_ref().map(|agent| agent.source).or_else(|| ranking.next());
    let source = source.unwrap_or(Source::Default);

    let mut layers = vec![Layer { source: Source::Options, access: inputs.options.clone() }];
    layers.extend(agent);
    if source == Source::Variables || precedence.fills_from_variables {
        layers.push(Layer { source: Source::Variables, access: inputs.variables.clone() });
    }

    let access = merge(&layers);
    let preferred = match inputs.options.lnddir {
        Some(_) => precedence.network_of_lnddir,
        None => PreferredNetwork::Mainnet,
    };
    let mut candidates = candidates(&access, part_sources(&layers), preferred);
    if precedence.prefers_readonly_macaroon
        && access.lnddir.is_some()
        && access.macaroon_path.is_none()
    {
        candidates.iter_mut().for_each(Candidate::prefer_readonly_macaroon);
    }

    Selection { source, access, candidates, passed_over: ranking.collect() }
}

/// The values of one source.
struct Layer {
    source: Source,
    access: Access,
}

/// Takes each value from the first layer that has it.
fn merge(layers: &[Layer]) -> Access {
    let values = layers.iter().map(|layer| layer.access.clone());
    values.fold(Access::default(), |first, next| Access {
        lnddir: first.lnddir.or(next.lnddir),
        network: if first.network.is_empty() { next.network } else { first.network },
        grpc: first.grpc.or(next.grpc),
        rest: first.rest.or(next.rest),
        cert_path: first.cert_path.or(next.cert_path),
        public_certificate: first.public_certificate || next.public_certificate,
        macaroon_path: first.macaroon_path.or(next.macaroon_path),
        cln_rpc: first.cln_rpc.or(next.cln_rpc),
        lightning_dir: first.lightning_dir.or(next.lightning_dir),
    })
}

fn part_sources(layers: &[Layer]) -> PartSources {
    let source_of = |is_set: fn(&Access) -> bool| {
        layers.iter().find(|layer| is_set(&layer.access)).map(|layer| layer.source)
    };
    // An address with a `?` is an lndconnect URI, which brings its own certificate and macaroon.
    let uri =
        source_of(|access| access.grpc.iter().chain(&access.rest).any(|text| text.contains('?')));
    let files =
        uri.or(source_of(|access| access.lnddir.is_some())).unwrap_or(Source::HomeDirectory);

    PartSources {
        address: source_of(|access| access.grpc.is_some() || access.rest.is_some())
            .unwrap_or(Source::Default),
        network: source_of(|access| !access.network.is_empty()).unwrap_or(Source::Default),
        certificate: source_of(|access| access.cert_path.is_some() || access.public_certificate)
            .unwrap_or(files),
        macaroon: source_of(|access| access.macaroon_path.is_some()).unwrap_or(files),
    }
}
