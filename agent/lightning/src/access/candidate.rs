//! Lists the *candidates* for connecting to one lnd: its settings, completed from its `lnd.conf`,
//! with each address at which it may listen.
//!
//! A second lnd for another network can run in the same directory, with the same certificate. So
//! the network is chosen from the files, and not by which node responds. All candidates are
//! addresses of that network's node.

use crate::access::lnd_conf::{self, LndConf};
use crate::access::selection::Source;
use crate::access::{Access, DEFAULT_NETWORK};
use crate::lnd::{Address, LndConfig, Transport};
use std::path::Path;

/// The network to choose if a command names none, and both mainnet and the network of `lnd.conf`
/// are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreferredNetwork {
    Mainnet,
    LndConf,
}

/// The origin of each part of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartSources {
    /// The source of lnd's address.
    pub address: Source,
    /// The source of the Bitcoin network.
    pub network: Source,
    /// The source of the TLS certificate.
    pub certificate: Source,
    /// The source of the macaroon.
    pub macaroon: Source,
}

/// One way to connect to lnd.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The settings with which to connect.
    pub lnd: LndConfig,
    /// The origin of each setting.
    pub sources: PartSources,
    /// The other networks that have a macaroon in lnd's directory.
    other_networks: Vec<&'static str>,
}

impl Candidate {
    fn new(access: &Access, network: &str, mut sources: PartSources) -> Self {
        let lnd = Access { network: network.to_owned(), ..access.clone() }.lnd();
        if access.cert_path.is_none() && lnd.certificate.is_some() {
            sources.certificate = Source::LndConf;
        }
        if access.macaroon_path.is_none() && lnd.macaroon.is_some() {
            sources.macaroon = Source::LndConf;
        }

        Self { lnd, sources, other_networks: Vec::new() }
    }

    /// The networks that the operator may have meant instead; none if a network was given.
    pub fn passed_over_networks(&self) -> &[&'static str] {
        match self.sources.network {
            Source::Default | Source::LndConf => &self.other_networks,
            _ => &[],
        }
    }

    /// The address of gRPC, or else of REST.
    pub fn address(&self) -> Option<Address> {
        [Transport::Grpc, Transport::Rest]
            .into_iter()
            .find_map(|transport| self.lnd.address(transport).ok()?)
    }

    /// Describes the connection for the operator: its address, and the source of each part that
    /// comes neither from `selected`, the source that named the node, nor from a default.
    pub fn describe(&self, selected: Source) -> String {
        let mut text = match self.address() {
            Some(Address { host, port }) if host.contains(':') => format!("[{host}]:{port}"),
            Some(Address { host, port }) => format!("{host}:{port}"),
            None => "an invalid address".to_owned(),
        };

        let mut add = |part: &str, source: Source| {
            if source != selected && source != Source::Default {
                text += &format!(", {part} from {source}");
            }
        };
        add("address", self.sources.address);
        add("network", self.sources.network);
        add("certificate", self.sources.certificate);
        add("macaroon", self.sources.macaroon);
        text
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.address().zip(other.address()).is_some_and(|(own, other)| own.is_same(&other))
    }

    pub(crate) fn prefer_readonly_macaroon(&mut self) {
        let file = lnd_conf::find_macaroon(&self.lnd, "readonly");
        if let Some(file) = file.filter(|file| std::fs::File::open(file).is_ok()) {
            self.lnd.macaroon = Some(file);
        }
    }

    /// The same candidate at the gRPC address from `lnd.conf`.
    fn at_listener(&self, address: String) -> Self {
        Self {
            lnd: LndConfig { grpc: Some(address), ..self.lnd.clone() },
            sources: PartSources { address: Source::LndConf, ..self.sources },
            other_networks: self.other_networks.clone(),
        }
    }

    /// Whether the macaroon is in the folder of the candidate's network.
    fn has_macaroon_of_network(&self) -> bool {
        let file = self.lnd.macaroon_file().unwrap_or_default();
        file.parent().is_some_and(|folder| folder.ends_with(&self.lnd.network))
    }
}

impl AsRef<LndConfig> for Candidate {
    fn as_ref(&self) -> &LndConfig {
        &self.lnd
    }
}

/// The addresses of one node, in the order in which they are tried; none for Core Lightning.
pub(crate) fn candidates(
    access: &Access,
    sources: PartSources,
    preferred: PreferredNetwork,
) -> Vec<Candidate> {
    if access.cln_socket().is_some() {
        return Vec::new();
    }

    let is_network_given = !access.network.is_empty();
    let network = if is_network_given { &access.network } else { DEFAULT_NETWORK };
    let mut primary = Candidate::new(access, network, sources);
    let Some(directory) = lnd_conf::directory_of(&primary.lnd) else { return vec![primary] };
    // `debal doctor` reports a file that cannot be read.
    let conf = LndConf::in_directory(&directory).unwrap_or_default();
    let mut used_networks = conf.networks_with_macaroon(&directory);

    if !is_network_given && let Some(network) = test_network(&conf, &directory) {
        let conf_candidate =
            Candidate::new(access, network, PartSources { network: Source::LndConf, ..sources });
        let is_preferred = preferred == PreferredNetwork::LndConf
            && (used_networks.contains(&network) || conf_candidate.lnd.macaroon_file().is_some());
        if is_preferred || !used_networks.contains(&DEFAULT_NETWORK) {
            primary = conf_candidate;
        }
    }

    used_networks.retain(|network| *network != primary.lnd.network);
    primary.other_networks = used_networks;
    with_listener(primary, access, &conf)
}

/// The network of `lnd.conf`, unless that is mainnet.
pub(crate) fn test_network(conf: &LndConf, directory: &Path) -> Option<&'static str> {
    conf.network(directory).ok()?.filter(|network| *network != DEFAULT_NETWORK)
}

/// Returns `primary` and a candidate at the `rpclisten` address of `lnd.conf`, in the order in
/// which to try them. The latter is used only if no address was given, and the file does not select
/// another network.
fn with_listener(primary: Candidate, access: &Access, conf: &LndConf) -> Vec<Candidate> {
    let selected = conf.selected_network().ok().flatten();
    let is_other_node = selected.is_some_and(|network| network != primary.lnd.network);
    let listener = conf
        .grpc_address()
        .filter(|_| primary.sources.address == Source::Default && !is_other_node);
    let listener = listener.map(|address| primary.at_listener(address));
    let Some(listener) = listener.filter(|listener| listener.address() != primary.address()) else {
        return vec![primary];
    };

    // If the directory is also used for another network, skip the default address. That network's
    // node could complete the handshake there, and would receive this node's macaroon.
    if !primary.other_networks.is_empty() {
        return vec![listener];
    }

    // A port can be mapped or tunnelled, so both addresses are tried. The default one comes first,
    // because scripts rely on it. The exception is a node whose network and macaroon are found only
    // through `lnd.conf`.
    let depends_on_conf =
        primary.sources.network == Source::LndConf && access.macaroon_path.is_none();
    if depends_on_conf && primary.has_macaroon_of_network() {
        vec![listener, primary]
    } else {
        vec![primary, listener]
    }
}
