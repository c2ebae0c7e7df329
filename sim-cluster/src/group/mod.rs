//! Agents beside some of a network's nodes, each alone or as a group of protocol version 2.
//!
//! The agents have the shipped defaults, except for those in [`Setup`]. They form their group by
//! the requests behind `debal group create`, `invite`, `join` and `promote`.

mod accounts;
mod control;
mod members;
mod settings;
mod setup;

pub(crate) use accounts::{Accounts, LAPSE_LIMIT, RebalancingFigures, SettledCycle};
pub(crate) use control::{CycleRow, Outcome};
pub(crate) use members::{default_count, draw_members};
pub(crate) use settings::{AgentSettings, Goal, RecordedSettings, RouteScorer};
pub(crate) use setup::{Links, Setup, Tuning};

use crate::control::ControlError;
use crate::error::ClusterError;
use crate::launch::Agent;
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time for all members to see each other online, and for each promotion, besides three epochs.
const FORM_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);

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
    let limit = FORM_LIMIT + 3 * Duration::from_millis(epoch_ms);
    all_online(agents, limit).await?;
    promote_all(agents, limit).await
}

/// Has the voters approve all guests, so that every member can lead. The roster changes by one
/// member at a time, so `patience` is the limit for each change.
async fn promote_all(agents: &[Arc<Agent>], patience: Duration) -> Result<(), ClusterError> {
    let mut approved = vec![BTreeSet::new(); agents.len()];
    let mut fewest_guests = usize::MAX;
    let mut last_change = Instant::now();
    while last_change.elapsed() < patience {
        let mut guests = 0;
        for (agent, approved) in agents.iter().zip(&mut approved) {
            for guest in agent.group_status().await.map_err(failed(agent))?.guests() {
                guests += 1;
                // An agent that is still a guest itself refuses.
                if !approved.contains(guest) && agent.promote(guest).await.is_ok() {
                    approved.insert(guest.to_owned());
                }
            }
        }
        if guests == 0 {
            return Ok(());
        }
        if guests < fewest_guests {
            fewest_guests = guests;
            last_change = Instant::now();
        }
        sleep(POLL).await;
    }
    Err(ClusterError::Failed("some members did not become voters".to_owned()))
}

/// Waits until every member sees all others online.
async fn all_online(agents: &[Arc<Agent>], limit: Duration) -> Result<(), ClusterError> {
    let deadline = Instant::now() + limit;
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

/// Has each agent trust the members on its roster, as its operator would under the goal `balance`.
pub(crate) async fn trust_each_other(agents: &[Arc<Agent>]) -> Result<(), ClusterError> {
    let trust = async |agent: &Arc<Agent>| agent.trust_members().await.map_err(failed(agent));
    try_join_all(agents.iter().map(trust)).await.map(drop)
}

/// Waits until no member has a cycle open. A consent whose opener was killed takes two minutes.
pub(crate) async fn await_open_cycles(agents: &[Arc<Agent>]) -> Result<(), ClusterError> {
    let deadline = Instant::now() + LAPSE_LIMIT;
    for agent in agents {
        while agent.lone_status().await.map_err(failed(agent))?.open_cycles() > 0
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Adds the cycles that an agent knows. The opener's record of a cycle takes precedence.
fn merge(cycles: &mut BTreeMap<String, CycleRow>, rows: &[CycleRow]) {
    for row in rows {
        if row.is_opener() || cycles.get(&row.id).is_none_or(|known| !known.is_opener()) {
            cycles.insert(row.id.clone(), row.clone());
        }
    }
}
