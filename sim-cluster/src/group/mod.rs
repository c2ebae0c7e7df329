//! Agents beside some of a network's LDK nodes, each alone or as a group of protocol version 2.
//!
//! The agents have the shipped defaults, except for those in [`Setup`]. They form their group by
//! the requests behind `debal group create`, `invite`, `join` and `promote`.

mod accounts;
mod control;
mod members;

pub(crate) use accounts::{Accounts, LAPSE_LIMIT, RebalancingFigures, SettledCycle};
pub(crate) use control::CycleRow;
pub(crate) use members::{default_count, draw_members};

use crate::control::ControlError;
use crate::error::ClusterError;
use crate::launch::{Agent, Cluster, NodeSpec, Starter, free_ports, identify};
use debal_ldk_client::{LdkNetwork, NodePlace};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time for all members to see each other online.
const FORM_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);

/// The agents' settings.
#[derive(Clone, Copy)]
pub(crate) struct Setup<'a> {
    /// The nodes that have an agent; the first founds the group.
    pub(crate) members: &'a [usize],
    pub(crate) seed: u64,
    pub(crate) epoch_ms: u64,
    /// Their `rebalancing.mode`.
    pub(crate) mode: &'static str,
    /// Departs from the defaults, so that there are many small cycles and no lone payments.
    pub(crate) many_cycles: bool,
    /// The TCP port of each member, and the address by which the others reach it.
    pub(crate) listeners: &'a [(u16, SocketAddrV4)],
}

impl Setup<'_> {
    /// Starts the agents with rebalancing paused.
    pub(crate) async fn start(
        &self,
        network: &LdkNetwork,
        directory: &Path,
        starter: &Arc<dyn Starter>,
    ) -> Result<Cluster, ClusterError> {
        let (specs, _) = identify(self.members.iter().copied(), self.seed, directory)?;
        for (spec, listener) in specs.iter().zip(self.listeners) {
            let config = self.config(spec, &network.members[spec.index].place, *listener);
            let written = std::fs::write(&spec.config, config.to_string());
            written.map_err(|error| ClusterError::io("write", &spec.config, &error))?;
        }
        Cluster::start(specs, Arc::clone(starter)).await
    }

    fn config(
        &self,
        spec: &NodeSpec,
        node: &NodePlace,
        (port, at): (u16, SocketAddrV4),
    ) -> toml::Table {
        let [data_dir, token] = [&spec.directory, &node.token()].map(|it| it.display().to_string());
        let (listen, ldk) = (format!("/ip4/127.0.0.1/tcp/{port}"), node.control.to_string());
        let announce = format!("/ip4/{}/tcp/{}", at.ip(), at.port());
        let interval_s = u32::try_from(self.epoch_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
        let mode = self.mode;
        let mut rebalancing = toml::toml! {
            enabled = false
            mode = mode
            interval_s = interval_s
        };
        let mut caps = toml::Table::new();
        if self.many_cycles {
            rebalancing.extend(toml::toml! {
                enforce_target = true
                min_payment_sat = 10_000
                fees_peer_sat = 0
                cooldown_h = 0
            });
            caps = toml::toml! {
                cycle_max_sat = 30_000
                pair_cooldown_s = 0
            };
        }
        toml::toml! {
            rebalancing = rebalancing
            caps = caps
            data_dir = data_dir
            listen = [listen]
            announce = [announce]
            log = "info,libp2p_gossipsub=error,libp2p_kad=error"

            [lightning]
            ldk = ldk
            ldk_token = token
        }
    }
}

/// Listeners for members that reach each other directly.
pub(crate) fn direct_listeners(members: usize) -> Result<Vec<(u16, SocketAddrV4)>, ClusterError> {
    let ports = free_ports(members)?.into_iter();
    Ok(ports.map(|port| (port, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))).collect())
}

/// Names the agent in the error of its call.
pub(crate) fn failed(agent: &Agent) -> impl Fn(ControlError) -> ClusterError {
    let index = agent.index();
    move |error| ClusterError::Failed(format!("agent {index}: {error}"))
}

/// The first agent founds a group and invites the others. Returns once all see each other online.
pub(crate) async fn form(agents: &[Arc<Agent>], epoch_ms: u64) -> Result<(), ClusterError> {
    let Some((founder, others)) = agents.split_first() else { return Ok(()) };
    founder.create_group(epoch_ms).await.map_err(failed(founder))?;
    for agent in others {
        let invitation = founder.invite().await.map_err(failed(founder))?;
        agent.join(&invitation).await.map_err(failed(agent))?;
    }
    all_online(agents).await?;
    promote_all(agents).await
}

/// Has the voters approve all guests, so that every member can lead.
async fn promote_all(agents: &[Arc<Agent>]) -> Result<(), ClusterError> {
    let deadline = Instant::now() + FORM_LIMIT;
    while Instant::now() < deadline {
        let mut guests = 0;
        for agent in agents {
            for guest in agent.group_status().await.map_err(failed(agent))?.guests() {
                guests += 1;
                // An agent that is still a guest itself refuses.
                drop(agent.promote(guest).await);
            }
        }
        if guests == 0 {
            return Ok(());
        }
        sleep(POLL).await;
    }
    Err(ClusterError::Failed("some members did not become voters".to_owned()))
}

/// Waits until every member sees all others online.
async fn all_online(agents: &[Arc<Agent>]) -> Result<(), ClusterError> {
    let deadline = Instant::now() + FORM_LIMIT;
    for agent in agents {
        loop {
            let online = agent.group_status().await.map_err(failed(agent))?.online();
            if online == agents.len() {
                break;
            }
            if Instant::now() > deadline {
                let (index, all) = (agent.index(), agents.len());
                let text = format!("agent {index} sees only {online} of {all} members online");
                return Err(ClusterError::Failed(text));
            }
            sleep(POLL).await;
        }
    }
    Ok(())
}

pub(crate) async fn set_rebalancing(agents: &[Arc<Agent>], on: bool) -> Result<(), ClusterError> {
    let set = async |agent: &Arc<Agent>| agent.set_rebalancing(on).await.map_err(failed(agent));
    try_join_all(agents.iter().map(set)).await.map(drop)
}

/// Adds the cycles that an agent knows. The opener's record of a cycle takes precedence.
fn merge(cycles: &mut BTreeMap<String, CycleRow>, rows: &[CycleRow]) {
    for row in rows {
        if row.is_opener() || cycles.get(&row.id).is_none_or(|known| !known.is_opener()) {
            cycles.insert(row.id.clone(), row.clone());
        }
    }
}
