//! Sets up agents on some of a network's nodes, either each alone or as a group, and waits until
//! the group has formed.
//!
//! The agents have the shipped defaults, except for those in [`Setup`]. They form their group by
//! the requests behind `debal group create`, `invite`, `join` and `promote`.

mod accounts;
mod control;
mod lists;
mod members;
mod membership;
mod settings;
mod setup;

pub(crate) use accounts::{Accounts, LAPSE_LIMIT, RebalancingFigures, SettledCycle};
pub(crate) use control::{CycleRow, LoanScore, Outcome};
pub(crate) use lists::Lists;
pub(crate) use members::{default_count, draw_members};
pub(crate) use membership::Membership;
pub(crate) use settings::{AgentSettings, Goal, RecordedSettings, RouteScorer};
pub(crate) use setup::{Links, Preset, Setup, Tuning};

use crate::error::ClusterError;
use crate::launch::{Agent, Cluster, NodeSpec, Starter};
use debal_liquidity::status::GroupState;
use debal_web::ControlError;
use futures::future::{join_all, try_join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout for all members to see each other online, and for each promotion. Three epochs are
/// added to it.
const FORM_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);
/// The most members that the launcher makes voters. The others take part in cycles as guests,
/// because every agent verifies every vote, and all run on one machine.
const MAX_VOTERS: usize = 20;
/// Must stay below the 16 unknown nodes that an inviter accepts at a time.
const CONCURRENT_JOINS: usize = 8;

/// Returns a function that adds the agent's number to the error of a control request.
pub(crate) fn failed(agent: &Agent) -> impl Fn(ControlError) -> ClusterError {
    let index = agent.index();
    move |error| ClusterError::Failed(format!("agent {index}: {error}"))
}

/// The first agent founds a group and invites the others. Returns once all see each other online.
pub(crate) async fn form(agents: &[Arc<Agent>], epoch_ms: u64) -> Result<(), ClusterError> {
    let members = Membership::invited(agents);
    let Some(founder) = members.first() else { return Ok(()) };
    founder.create(epoch_ms).await?;
    let limit = FORM_LIMIT + 3 * Duration::from_millis(epoch_ms);
    let (voters, guests) = members.split_at(members.len().min(MAX_VOTERS));

    admit(&founder.agent, &voters[1..]).await?;
    promote(voters, limit).await?;
    admit(&founder.agent, guests).await?;
    await_all_online(&members, limit).await
}

/// Starts the agents, and returns once their lists have admitted them to all rings.
///
/// The first agent founds every ring before the others start. They could otherwise found one
/// themselves, with the default epoch.
pub(crate) async fn start_rings(
    mut specs: Vec<NodeSpec>,
    starter: Arc<dyn Starter>,
    lists: &Lists,
    epoch_ms: u64,
) -> Result<Cluster, ClusterError> {
    let others = specs.split_off(1);
    let mut cluster = Cluster::start(specs, starter).await?;
    for founder in lists.memberships(&cluster.agents()).iter().flatten() {
        founder.create(epoch_ms).await?;
    }

    cluster.add(others).await?;
    let rings = lists.memberships(&cluster.agents());
    try_join_all(rings.iter().map(|ring| await_and_promote(ring, epoch_ms))).await?;
    Ok(cluster)
}

/// Brings `newcomer` back into the group of `members`, after it has left or lost its identity. In
/// an invited group, the founder invites it again.
pub(crate) async fn readmit(
    members: &[Membership],
    newcomer: &Agent,
    epoch_ms: u64,
) -> Result<(), ClusterError> {
    if let Some(Membership { agent: founder, ring: None }) = members.first() {
        invite_and_join(founder, newcomer).await?;
    }
    await_and_promote(members, epoch_ms).await
}

/// Waits until the members see each other online, and makes up to [`MAX_VOTERS`] of them voters.
async fn await_and_promote(members: &[Membership], epoch_ms: u64) -> Result<(), ClusterError> {
    let limit = FORM_LIMIT + 3 * Duration::from_millis(epoch_ms);
    await_all_online(members, limit).await?;
    promote(&members[..members.len().min(MAX_VOTERS)], limit).await
}

async fn admit(inviter: &Agent, newcomers: &[Membership]) -> Result<(), ClusterError> {
    for batch in newcomers.chunks(CONCURRENT_JOINS) {
        try_join_all(batch.iter().map(|newcomer| invite_and_join(inviter, &newcomer.agent)))
            .await?;
    }
    Ok(())
}

async fn invite_and_join(inviter: &Agent, newcomer: &Agent) -> Result<(), ClusterError> {
    let invitation = inviter.invite().await.map_err(failed(inviter))?;
    newcomer.join(&invitation).await.map_err(failed(newcomer))
}

/// An agent that is to become a voter.
struct Nominee<'a> {
    member: &'a Membership,
    key: String,
    /// The guests that it has voted for.
    approved: BTreeSet<String>,
}

impl<'a> Nominee<'a> {
    async fn new(member: &'a Membership) -> Result<Self, ClusterError> {
        Ok(Self { member, key: member.status().await?.me, approved: BTreeSet::new() })
    }

    /// Votes to promote each guest that this agent has not voted for yet. The agent refuses if it
    /// has not yet learned that it is a voter, or if the guest has become a voter meanwhile. A
    /// refused vote is retried by the next call.
    async fn vote_for(&mut self, guests: &[&str]) {
        for guest in guests {
            if !self.approved.contains(*guest) && self.member.promote(guest).await.is_ok() {
                self.approved.insert((*guest).to_owned());
            }
        }
    }
}

/// Makes all `members` voters. Each votes for the remaining guests as soon as it is a voter itself.
/// The roster changes by one member at a time, so `timeout` is the limit for each change.
async fn promote(members: &[Membership], timeout: Duration) -> Result<(), ClusterError> {
    let mut nominees = try_join_all(members.iter().map(Nominee::new)).await?;
    let keys: BTreeSet<String> = nominees.iter().map(|nominee| nominee.key.clone()).collect();

    // A status is costly in a large group, so one agent is polled at a time.
    for witness in members {
        let mut fewest_guests = usize::MAX;
        let mut last_change = Instant::now();
        loop {
            let status = witness.status().await?;
            let guests: Vec<&str> = status.guests().filter(|guest| keys.contains(*guest)).collect();
            if guests.is_empty() {
                break;
            }
            if guests.len() < fewest_guests {
                fewest_guests = guests.len();
                last_change = Instant::now();
            } else if last_change.elapsed() > timeout {
                return Err(ClusterError::Failed("some members did not become voters".to_owned()));
            }

            let voters =
                nominees.iter_mut().filter(|nominee| !guests.contains(&nominee.key.as_str()));
            join_all(voters.map(|voter| voter.vote_for(&guests))).await;
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Waits until every member sees all others online.
async fn await_all_online(members: &[Membership], limit: Duration) -> Result<(), ClusterError> {
    let deadline = Instant::now() + limit;
    let all = members.len();
    for member in members {
        loop {
            // A ring that has just started has no status yet, so an error is retried.
            let status = member.status().await;
            let sees_all = status
                .as_ref()
                .is_ok_and(|status| status.state == GroupState::Member && status.online() == all);
            if sees_all {
                break;
            }
            if Instant::now() > deadline {
                let index = member.agent.index();
                let online = status?.online();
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
    try_join_all(Membership::invited(agents).iter().map(Membership::trust_members)).await.map(drop)
}

/// Waits until no member has a cycle open, but no longer than `LAPSE_LIMIT`. If a cycle's opener
/// was killed, the other parties keep the cycle open for two minutes.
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
