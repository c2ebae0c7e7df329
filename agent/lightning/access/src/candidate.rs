//! Completes the settings of one lnd from its `lnd.conf`.
//!
//! The file may be wrong for us: a port can be mapped or tunnelled, and flags can start a second
//! node in the same directory. So it adds candidates to lnd's defaults, and does not replace them.

use crate::lnd_conf::{self, LndConf};
use crate::selection::Source;
use crate::{Access, DEFAULT_NETWORK};
use debal_lnd::{Address, LndConfig, Transport};

/// The origin of each part of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartSources {
    pub address: Source,
    pub network: Source,
    pub certificate: Source,
    pub macaroon: Source,
}

/// One way to connect to lnd.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub lnd: LndConfig,
    pub sources: PartSources,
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

        Self { lnd, sources }
    }

    /// The address of gRPC, or else of REST.
    #[must_use]
    pub fn address(&self) -> Option<Address> {
        [Transport::Grpc, Transport::Rest]
            .into_iter()
            .find_map(|transport| self.lnd.address(transport).ok()?)
    }

    /// The address, and the origin of each part that is neither `selected` nor a default.
    #[must_use]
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

    fn at_listener(&self, address: String) -> Self {
        Self {
            lnd: LndConfig { grpc: Some(address), ..self.lnd.clone() },
            sources: PartSources { address: Source::LndConf, ..self.sources },
        }
    }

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

/// At least one candidate, unless the node is Core Lightning.
pub(crate) fn candidates(access: &Access, sources: PartSources) -> Vec<Candidate> {
    if access.cln_socket().is_some() {
        return Vec::new();
    }

    let is_network_given = !access.network.is_empty();
    let network = if is_network_given { &access.network } else { DEFAULT_NETWORK };
    let mut main = Candidate::new(access, network, sources);
    let Some(directory) = lnd_conf::directory_of(&main.lnd) else { return vec![main] };
    // `debal doctor` reports a file that cannot be read.
    let conf = LndConf::in_directory(&directory).unwrap_or_default();
    let used_networks = conf.networks_with_macaroon(&directory);

    let mut candidates = Vec::new();
    if !is_network_given
        && let Ok(Some(network)) = conf.network(&directory)
        && network != DEFAULT_NETWORK
    {
        if used_networks.contains(&DEFAULT_NETWORK) {
            candidates.push(main);
        }
        main = Candidate::new(access, network, PartSources { network: Source::LndConf, ..sources });
    }

    let selected = conf.selected_network().ok().flatten();
    let is_other_node = selected.is_some_and(|network| network != main.lnd.network);
    let listener =
        conf.grpc_address().filter(|_| sources.address == Source::Default && !is_other_node);
    let listener = listener.map(|address| main.at_listener(address));
    let Some(listener) = listener.filter(|listener| listener.address() != main.address()) else {
        candidates.push(main);
        return candidates;
    };

    // The default address comes first, because scripts rely on it. No release dialled it if only
    // the file's network has a macaroon. In a shared directory, the other network's node would
    // complete the handshake there, and receive this one's macaroon.
    let depends_on_conf = main.sources.network == Source::LndConf && access.macaroon_path.is_none();
    let is_shared = selected.is_some() && used_networks.len() > 1;
    if (depends_on_conf || is_shared) && main.has_macaroon_of_network() {
        candidates.extend([listener, main]);
    } else {
        candidates.extend([main, listener]);
    }
    candidates
}
