//! Creates the data directories and configuration files of a group's agents, and the proxies
//! through which they reach each other.

use super::{Goal, Lists};
use crate::chaos::Proxies;
use crate::error::ClusterError;
use crate::launch::{NodeSpec, create_identities, free_ports};
use crate::nodes::Nodes;
use std::net::SocketAddrV4;
use std::path::Path;

/// A proxy in front of each member, through which the others reach it.
pub(crate) struct Links {
    pub(crate) proxies: Proxies,
    /// The agents' own ports; `None` if their nodes carry their messages.
    agent_ports: Option<Vec<u16>>,
}

impl Links {
    /// Opens the proxies for agents that connect over TCP.
    pub(crate) async fn between_agents(members: usize) -> Result<Self, ClusterError> {
        let ports = free_ports(members)?;
        Ok(Self { proxies: Proxies::shared(&ports).await?, agent_ports: Some(ports) })
    }

    /// Opens the proxies for agents that use custom messages. `ports` are those of their nodes.
    pub(crate) async fn between_nodes(ports: &[u16]) -> Result<Self, ClusterError> {
        Ok(Self { proxies: Proxies::shared(ports).await?, agent_ports: None })
    }

    pub(crate) fn address(&self, position: usize) -> Result<SocketAddrV4, ClusterError> {
        let missing = || ClusterError::Failed(format!("member {position} has no proxy"));
        self.proxies.address(Proxies::ANYONE, position).ok_or_else(missing)
    }

    /// The keys `listen` and `announce` of the member at this position.
    fn config(&self, position: usize) -> Result<toml::Table, ClusterError> {
        let proxy = self.address(position)?;
        let Some(ports) = &self.agent_ports else {
            let announce = proxy.to_string();
            return Ok(toml::toml! { announce = [announce] });
        };
        let listen = format!("/ip4/127.0.0.1/tcp/{}", ports[position]);
        let announce = format!("/ip4/{}/tcp/{}", proxy.ip(), proxy.port());
        Ok(toml::toml! {
            listen = [listen]
            announce = [announce]
        })
    }
}

/// The settings in which the agents differ from the shipped defaults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tuning {
    Defaults,
    /// For `sim-cluster up`. Enables the dashboards and raises the fee budgets, because the
    /// cluster's traffic would spend the default budgets in a minute.
    Interactive,
    /// Many small cycles, and no circular payments of single agents.
    ManyCycles,
    /// The keys that `debal init` writes.
    NewInstall,
}

impl Tuning {
    fn rebalancing(self) -> toml::Table {
        match self {
            Self::Defaults => toml::Table::new(),
            Self::Interactive => toml::toml! { fees_peer_sat = 1_000_000 },
            Self::ManyCycles => toml::toml! {
                enforce_target = true
                min_payment_sat = 10_000
                fees_peer_sat = 0
                cooldown_h = 0
            },
            Self::NewInstall => toml::toml! {
                policy = "learned"
                payback = "all"
            },
        }
    }

    fn caps(self) -> toml::Table {
        match self {
            Self::Defaults | Self::NewInstall => toml::Table::new(),
            Self::Interactive => toml::toml! {
                fees_hour_sat = 120_000
                fees_day_sat = 2_880_000
            },
            Self::ManyCycles => toml::toml! { cycle_max_sat = 30_000 },
        }
    }

    /// The caps as `KEY=VALUE`, so that the user's settings can be validated together with them.
    pub(super) fn flags(self) -> impl Iterator<Item = String> {
        self.caps().into_iter().map(|(key, value)| format!("caps.{key}={value}"))
    }
}

/// The keys that one of `debal`'s commands would have written for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    /// The defaults, except that the goal applies to all channels instead of only those to members.
    /// An agent without a group has no channels to members.
    AllChannels,
    /// The keys of `debal ring keep --write`, except for the list of members. A list needs
    /// connections between all its nodes, so the launcher invites the members instead.
    Ring,
}

impl Preset {
    fn rebalancing(self) -> toml::Table {
        match self {
            Self::AllChannels => toml::toml! { goal_scope = "all" },
            Self::Ring => toml::Table::new(),
        }
    }

    fn group(self) -> toml::Table {
        match self {
            Self::AllChannels => toml::Table::new(),
            Self::Ring => toml::toml! {
                trusted_band = 0.5
                private_channels = true
                share_demand = true
            },
        }
    }

    /// The preset's keys as `KEY=VALUE`.
    pub(crate) fn flags(self) -> Vec<String> {
        let mut flags = Vec::new();
        for (name, table) in [("rebalancing", self.rebalancing()), ("group", self.group())] {
            for (key, value) in table {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                flags.push(format!("{name}.{key}={text}"));
            }
        }
        flags
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Setup<'a> {
    /// The nodes that get a data directory, in the order of their `links`.
    pub(crate) nodes: &'a [usize],
    /// The node whose agent the user starts. All other agents start with rebalancing paused.
    pub(crate) spare: Option<usize>,
    pub(crate) seed: u64,
    pub(crate) epoch_ms: u64,
    pub(crate) tuning: Tuning,
    pub(crate) preset: Option<Preset>,
    pub(crate) goal: Goal,
    pub(crate) links: &'a Links,
    /// Agents with lists use custom messages instead of `links`.
    pub(crate) lists: Option<&'a Lists>,
}

impl Setup<'_> {
    /// Creates each agent's identity, and writes its configuration file.
    pub(crate) fn prepare(
        &self,
        network: &dyn Nodes,
        directory: &Path,
    ) -> Result<Vec<NodeSpec>, ClusterError> {
        let (specs, _) = create_identities(self.nodes.iter().copied(), self.seed, directory)?;
        for (position, spec) in specs.iter().enumerate() {
            let mut config = self.config(spec, network);
            config.extend(match self.lists {
                Some(_) => toml::toml! { listen = [] },
                None => self.links.config(position)?,
            });
            if self.tuning == Tuning::Interactive {
                let listen = format!("127.0.0.1:{}", free_ports(1)?[0]);
                config.extend(toml::toml! { web = { listen = listen } });
            }

            let written = std::fs::write(&spec.config, config.to_string());
            written.map_err(|error| ClusterError::io("write", &spec.config, &error))?;
        }
        Ok(specs)
    }

    fn config(&self, spec: &NodeSpec, network: &dyn Nodes) -> toml::Table {
        let lightning = network.agent_table(spec.index);
        let data_dir = spec.directory.display().to_string();
        let interval_s = u32::try_from(self.epoch_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
        let enabled = self.spare == Some(spec.index);
        let caps = self.tuning.caps();

        let mut group = self.preset.map(Preset::group).unwrap_or_default();
        if let Some(lists) = self.lists {
            group.extend(lists.config(spec.index, &network.keys()));
        }

        let mut rebalancing = self.tuning.rebalancing();
        rebalancing.extend(self.preset.map(Preset::rebalancing).unwrap_or_default());
        rebalancing.extend(toml::toml! {
            enabled = enabled
            mode = "act"
            interval_s = interval_s
        });
        if self.goal != Goal::default() {
            rebalancing.insert("goal".to_owned(), self.goal.name().into());
        }

        toml::toml! {
            rebalancing = rebalancing
            group = group
            caps = caps
            lightning = lightning
            data_dir = data_dir
            log = "info,libp2p_gossipsub=error,libp2p_kad=error"
        }
    }
}
