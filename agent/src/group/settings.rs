//! The configuration of group membership.

use crate::config::{
    AgentConfig, ConfigError, GroupConfig, LiquidityConfig, MODE, NodeAccess, SettingsFile,
    Sources, is_node_address,
};
use crate::liquidity::Context;
use crate::node::{NodeClient, Requirements};
use crate::supervisor::Supervisor;
use debal_liquidity::Mode;
use debal_net::Multiaddr;
use debal_protocol::group::limits::{ADDRESS_BYTES, ADDRESSES};
use std::path::PathBuf;
use tokio::sync::watch;

/// The default of `listen`, which no other machine can reach.
const UNREACHABLE_LISTEN: &str = "/ip4/127.0.0.1/tcp/0";

#[derive(Clone)]
pub(crate) struct Settings {
    pub(super) directory: PathBuf,
    pub(super) node: NodeClient,
    pub(super) supervisor: Supervisor,
    pub(super) transport: TransportSettings,
    /// The mode and the limits in force.
    pub(super) limits: watch::Receiver<GroupConfig>,
    requirements: Requirements,
    pub(super) sources: Sources,
}

#[derive(Clone, Default)]
pub(super) struct TransportSettings {
    /// The agent's own addresses; empty unless TCP is configured.
    pub(super) listen: Vec<Multiaddr>,
    /// Whether the agent dials over TCP. That needs TCP to be configured, because a dial would show
    /// the address of a node behind Tor.
    pub(super) dials_tcp: bool,
    pub(super) loopback: bool,
    /// Whether the operator has configured a group on this machine or its local network. That
    /// requires `loopback` to be true, and not merely because of the default of `listen`.
    pub(super) is_local_group: bool,
    /// The addresses that are advertised to members in place of those that the agent and the node
    /// know of.
    pub(super) announce: Vec<String>,
}

impl TransportSettings {
    /// The settings for a group that does not listen, because another of the node's groups has the
    /// agent's port.
    pub(super) fn without_port(&self) -> Self {
        let of_node = self.announce.iter().filter(|address| is_node_address(address));
        Self { listen: Vec::new(), announce: of_node.cloned().collect(), ..*self }
    }
}

impl Settings {
    pub(crate) fn of(
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
        Context { node, supervisor, .. }: &Context,
        limits: watch::Receiver<GroupConfig>,
    ) -> Result<Self, ConfigError> {
        let sources = &liquidity.sources;
        let written = sources.written()?;
        let tcp = config.listen != [UNREACHABLE_LISTEN]
            || written.contains_key("listen")
            || matches!(node.access, NodeAccess::Ldk { .. });
        let listen = config.listen.iter().filter(|_| tcp).map(|text| {
            text.parse().map_err(|error| {
                ConfigError::Invalid(format!(
                    "listen: {text:?} is not an address ({error}); write it as \
                     /ip4/203.0.113.5/tcp/9740"
                ))
            })
        });
        let listen = listen.collect::<Result<Vec<_>, _>>()?;
        let announce = sources.announced()?;
        let invalid = |error: AddressError| ConfigError::Invalid(format!("announce: {error}"));
        check_addresses(&announce).map_err(invalid)?;
        let loopback = config.loopback;
        // An empty `listen`, as from an empty variable, says nothing about where the members are.
        let is_local_group = loopback && (!listen.is_empty() || written.contains_key("loopback"));
        Ok(Self {
            directory: config.data_dir.clone(),
            node: node.clone(),
            supervisor: supervisor.clone(),
            transport: TransportSettings {
                dials_tcp: !listen.is_empty(),
                listen,
                loopback,
                is_local_group,
                announce,
            },
            limits,
            requirements: Requirements::of(config, liquidity),
            sources: sources.clone(),
        })
    }

    /// Saves the mode `suggest` unless the operator has chosen a mode, so that a new member takes
    /// part in free cycles.
    pub(super) fn save_first_mode(&self) {
        // The mode is read from the file, because a change there takes a few seconds to come into
        // force.
        if !LiquidityConfig::load(&self.sources).is_ok_and(|saved| saved.mode().is_none()) {
            return;
        }

        let changes = [(MODE.to_owned(), Some(Mode::Suggest.name().to_owned()))].into();
        if let Err(error) = SettingsFile::new(self.sources.clone()).set(&changes) {
            tracing::warn!(%error, "cannot save a mode, so this member only observes");
        }
    }

    /// The permissions that the configuration in force needs as a member.
    pub(super) fn requirements(&self) -> Requirements {
        let GroupConfig { mode, has_rules, .. } = *self.limits.borrow();
        Requirements { mode, has_rules, in_group: true, ..self.requirements }
    }
}

/// An unusable list of addresses to announce.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error(
        "{0:?} is not an address; write HOST:PORT for the Lightning node, or \
         /ip4/203.0.113.5/tcp/9740 for the agent"
    )]
    Invalid(String),
    #[error("at most {0} addresses are allowed")]
    TooMany(usize),
}

/// Checks that each address is `host:port` of the node or a multiaddr of the agent.
pub(super) fn check_addresses(addresses: &[String]) -> Result<(), AddressError> {
    let is_address = |text: &str| {
        let is_plain =
            text.len() <= ADDRESS_BYTES && text.bytes().all(|byte| byte.is_ascii_graphic());
        is_node_address(text)
            || (is_plain && text.starts_with('/') && text.parse::<Multiaddr>().is_ok())
    };
    match addresses.iter().find(|text| !is_address(text)) {
        Some(text) => Err(AddressError::Invalid(text.clone())),
        None if addresses.len() > ADDRESSES => Err(AddressError::TooMany(ADDRESSES)),
        None => Ok(()),
    }
}
