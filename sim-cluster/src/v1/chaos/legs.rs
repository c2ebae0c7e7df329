//! Chaos over Lightning: agents and nodes are killed while a leg hangs between two of them.
//!
//! Nobody is struck at random: who is killed was just seen to pay or to hold a leg, and a kill
//! counts as a hit only if the leg is still open at its other end afterwards. Members with an open
//! swap are killed too. Blocks come all the while. Channels ask no fees here: then every node's
//! balance must follow from its own account to the millisatoshi, whatever crashed.

use super::runner::{peer_counts, settings};
use super::swaps::{self, SwapChaos, Wallets};
use crate::chaos::report::{Measured, Struck, mean, report};
use crate::chaos::{ChaosPlan, ChaosReport, LegChaos, Outcomes};
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::launch::{Agent, Cluster, Layout, Signal, Starter, prepare_beside, start_lightning};
use crate::random;
use crate::run::{Progress, Tally, audit_of_ldk, drive_by, pay_over_ldk};
use crate::topology::Graph;
use crate::v1::run::hear_agents;
use debal_htlc::{HtlcNode as _, Incoming, LegState, Outgoing};
use debal_ldk_client::{Chain, LdkNetwork, LdkNode, NetworkAudit};
use debal_protocol::{ChannelId, LockHash};
use debal_swap::Row;
use futures::future::join_all;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// A block comes this often: sixty in three minutes, the shortest timelock of a leg.
const BLOCK_EVERY: Duration = Duration::from_secs(3);
/// Shortest and longest pause between two looks at what is open.
const LOOK_MS: (u64, u64) = (5, 60);
/// A node that does not answer by then is left out of the look.
const LOOK_LIMIT: Duration = Duration::from_secs(2);
/// Shortest and longest pause after a kill: a cluster that only starts again makes no cycles.
const REST_MS: (u64, u64) = (300, 3_000);
/// Least time between two kills aimed at swaps, which are open far longer than legs.
const SWAP_KILL_EVERY: Duration = Duration::from_secs(5);
/// Shortest and longest time until what was killed is started again.
const DOWN_MS: (u64, u64) = (100, 4_000);
/// Time after healing in which a cycle that hangs is given up and goes back from one to the next.
const PATIENCE: Duration = Duration::from_secs(40);
/// After that blocks come this often. Who was killed between writing down that it pays and asking
/// its node to can only wait for the leg's expiry, some 300 blocks.
const BLOCK_SOON: Duration = Duration::from_millis(250);
/// Time after healing in which every leg must have ended.
const HEAL_LIMIT: Duration = Duration::from_secs(180);
/// Pause between two audits of a cluster that has not come to rest.
const PAUSE: Duration = Duration::from_millis(250);

/// Runs chaos over LDK nodes from nothing to nothing.
pub(crate) async fn chaos(
    plan: &ChaosPlan,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<(ChaosReport, SwapChaos), ClusterError> {
    let (nodes, channels) = (plan.graph.nodes.len(), plan.graph.channels.len());
    progress.stage(&format!("starting {nodes} Lightning nodes, opening {channels} channels"));
    let (free, lightning) = (without_fees(&plan.graph), plan.directory.join("lightning"));
    let (network, graph) = start_lightning(&free, &plan.first_msat, &lightning).await?;
    progress.stage(&format!("starting {nodes} agents"));
    let (settings, layout) = (settings(plan), Layout::direct(&graph)?);
    let directory = plan.directory.join("agents");
    let specs = prepare_beside(&network, &graph, &settings, &layout, &directory).await?;
    let wallets = Wallets::fill(&network, &specs).await?;
    let cluster = Cluster::start(specs, Arc::clone(starter)).await?;
    let agents = cluster.agents();
    settings.genesis().await;
    switch(&agents, true).await?;
    let peers_whole = mean(&peer_counts(&agents).await).unwrap_or(0.0);
    let blocks = Blocks::start(&network)?;
    let payers: Vec<LdkNode> = network.members.iter().map(|member| member.node.clone()).collect();
    let (tally, mut hunt) = (Arc::new(Tally::default()), Hunt::new(plan, &graph, cluster, network));
    let pay = |payment: crate::demand::Payment| {
        let node = |number: usize| payers.get(number).cloned();
        Some(pay_over_ldk(node(payment.from)?, node(payment.to)?, payment))
    };
    let (payments, ()) = tokio::try_join!(
        async { Ok(drive_by(&plan.payments, &tally, pay).await) },
        hunt.run(Duration::from_millis(plan.duration_ms), progress),
    )?;
    progress.stage("faults ended; waiting for pending HTLCs, then auditing");
    let healed = Instant::now();
    // Only rebalancing that goes on could be in the way of settling; the audit judges.
    drop(switch(&agents, false).await);
    let Hunt { mut cluster, network, mut kills, kills_on_open_swaps, .. } = hunt;
    settled(&network, &agents, &blocks).await?;
    let rows = swaps::ended(&network, &agents).await?;
    let (found, still_open) = settled(&network, &agents, &blocks).await?;
    let mut audit = audit_of_ldk(&found, &graph);
    audit.violations.extend(still_open);
    hear_agents(&mut audit, &agents).await?;
    let figures = wallets.audit(&network, &rows, &mut audit).await?;
    let swaps = SwapChaos { figures, kills_on_open_swaps };
    kills.outcomes = Outcomes::of(&every_leg(&network, &rows).await?);
    (kills.channels_lost, kills.unexplained_msat) = (found.closed, found.unexplained_msat);
    kills.blocks = blocks.made.load(Ordering::Relaxed);
    let settled_s = audit.is_clean().then(|| healed.elapsed().as_secs_f64());
    cluster.check_alive()?;
    if let Err(late) = cluster.stop().await {
        progress.stage(&format!("warning: {late}"));
    }
    let succeeded = payments.iter().filter(|payment| payment.succeeded).count();
    let measured = Measured { peers_whole, settled_s, succeeded, payments: payments.len() };
    let mut struck = Struck::default();
    struck.counts.kills = kills.agents_killed.saturating_add(kills.nodes_killed);
    Ok((ChaosReport { lightning: Some(kills), ..report(plan, &struck, &measured, audit) }, swaps))
}

fn without_fees(graph: &Graph) -> Graph {
    let mut free = graph.clone();
    for policy in free.channels.iter_mut().flat_map(|channel| &mut channel.policies) {
        (policy.base_msat, policy.ppm, policy.disabled) = (0, 0, false);
    }
    free
}

async fn switch(agents: &[Arc<Agent>], enabled: bool) -> Result<(), ClusterError> {
    for agent in agents {
        let failed = |e| ClusterError::Failed(format!("agent {}: {e}", agent.index()));
        agent.set_rebalancing(enabled).await.map_err(failed)?;
    }
    Ok(())
}

/// Makes blocks until it is dropped.
struct Blocks {
    made: Arc<AtomicU64>,
    hurry: Arc<AtomicBool>,
    _miner: JoinSet<()>,
}

impl Blocks {
    fn start(network: &LdkNetwork) -> Result<Self, ClusterError> {
        let place = network.members.first().map(|member| &member.place);
        let place = place.ok_or_else(|| ClusterError::Failed("no Lightning node".to_owned()))?;
        let chain = Chain::new(place.chain, &place.chain_token).map_err(ClusterError::Failed)?;
        let (made, hurry) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, soon, mut miner) = (Arc::clone(&made), Arc::clone(&hurry), JoinSet::new());
        miner.spawn(async move {
            loop {
                let soon = soon.load(Ordering::Relaxed);
                sleep(if soon { BLOCK_SOON } else { BLOCK_EVERY }).await;
                count.fetch_add(u64::from(chain.mine(1).await.is_ok()), Ordering::Relaxed);
            }
        });
        Ok(Self { made, hurry, _miner: miner })
    }
}

/// Audits until nothing is open anywhere and all is clean, or the time is over. What agents have
/// not ended by then is named.
async fn settled(
    network: &LdkNetwork,
    agents: &[Arc<Agent>],
    blocks: &Blocks,
) -> Result<(NetworkAudit, Vec<String>), ClusterError> {
    let healed = Instant::now();
    loop {
        let found = network.audit().await.map_err(failed)?;
        let mut open = Vec::new();
        for agent in agents {
            let index = agent.index();
            match agent.open_cycles().await {
                Ok(0) => {}
                Ok(count) => open.push(format!("agent {index}: {count} cycles are still pending")),
                Err(error) => open.push(format!("agent {index}: {error}")),
            }
        }
        if (found.is_clean() && open.is_empty()) || healed.elapsed() > HEAL_LIMIT {
            return Ok((found, open));
        }
        blocks.hurry.store(healed.elapsed() > PATIENCE, Ordering::Relaxed);
        sleep(PAUSE).await;
    }
}

/// The legs of cycles at every node. The payment of a swap is none.
async fn every_leg(
    network: &LdkNetwork,
    swaps: &[Vec<Row>],
) -> Result<Vec<Vec<(LockHash, LegState)>>, ClusterError> {
    let swaps: BTreeSet<LockHash> =
        swaps.iter().flatten().filter_map(|row| row.hash.parse().ok()).collect();
    let mut all = Vec::with_capacity(network.members.len());
    for member in &network.members {
        let told = |e| ClusterError::Failed(format!("Lightning: {e}"));
        let legs = member.node.legs(false).await.map_err(told)?;
        all.push(legs.into_iter().filter(|(hash, _)| !swaps.contains(hash)).collect());
    }
    Ok(all)
}

/// A leg that its payee holds.
#[derive(Clone, Copy)]
struct Leg {
    hash: LockHash,
    payer: usize,
    payee: usize,
}

/// What is killed of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Agent,
    Node,
    Both,
}

struct Down {
    member: usize,
    part: Part,
    until: Instant,
}

struct Hunt {
    cluster: Cluster,
    network: LdkNetwork,
    ends: BTreeMap<ChannelId, [usize; 2]>,
    rng: ChaCha8Rng,
    down: Vec<Down>,
    /// Members that may be struck at a time: a third.
    most_down: usize,
    kills: LegChaos,
    kills_on_open_swaps: u64,
}

impl Hunt {
    fn new(plan: &ChaosPlan, graph: &Graph, cluster: Cluster, network: LdkNetwork) -> Self {
        let ends = graph.channels.iter().map(|channel| (channel.id, channel.ends)).collect();
        let rng = random::stream(plan.seed, "legs struck", 0);
        let most_down = (graph.nodes.len() / 3).max(1);
        let kills = LegChaos::default();
        Self {
            cluster,
            network,
            ends,
            rng,
            down: Vec::new(),
            most_down,
            kills,
            kills_on_open_swaps: 0,
        }
    }

    fn between(&mut self, (least_ms, most_ms): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.random_range(least_ms..=most_ms))
    }

    /// Looks for legs and strikes until the time is over; then everything runs again.
    async fn run(&mut self, duration: Duration, progress: &Progress) -> Result<(), ClusterError> {
        let end = Instant::now() + duration;
        let (mut rested, mut swap_due) = (Instant::now(), Instant::now());
        while Instant::now() < end {
            self.revive(Instant::now())?;
            self.cluster.check_alive()?;
            self.network.check_alive().map_err(failed)?;
            if Instant::now() >= rested
                && self.down.len() < self.most_down
                && let Some(leg) = self.look().await
            {
                self.strike(leg, progress).await?;
                rested = Instant::now() + self.between(REST_MS);
            }
            if Instant::now() >= swap_due && self.down.len() < self.most_down {
                let struck = self.strike_swap(progress).await?;
                swap_due = Instant::now() + SWAP_KILL_EVERY / if struck { 1 } else { 10 };
            }
            let pause = self.between(LOOK_MS);
            sleep(pause).await;
        }
        let late = Instant::now() + Duration::from_millis(DOWN_MS.1);
        self.revive(late)?;
        for member in 0..self.network.members.len() {
            self.network.ready(member).await.map_err(failed)?;
            self.cluster.wait_ready(member).await?;
        }
        Ok(())
    }

    /// Starts again whatever was down long enough.
    fn revive(&mut self, now: Instant) -> Result<(), ClusterError> {
        let all = std::mem::take(&mut self.down).into_iter();
        let (due, down): (Vec<Down>, Vec<Down>) = all.partition(|down| down.until <= now);
        self.down = down;
        for Down { member, part, .. } in due {
            if part != Part::Agent {
                self.network.begin_again(member).map_err(failed)?;
            }
            if part != Part::Node {
                self.cluster.start_member(member)?;
            }
        }
        Ok(())
    }

    /// One of the legs that are open now, neither end of which is down.
    async fn look(&mut self) -> Option<Leg> {
        let asked = self.network.members.iter().map(|member| async move {
            timeout(LOOK_LIMIT, member.node.legs(true)).await.ok()?.ok()
        });
        let answers = join_all(asked).await;
        let mut open = Vec::new();
        for (payee, legs) in answers.into_iter().enumerate() {
            for (hash, state) in legs.unwrap_or_default() {
                let Incoming::Held { channel, .. } = state.incoming else { continue };
                let Some([one, other]) = self.ends.get(&channel).copied() else { continue };
                let payer = if one == payee { other } else { one };
                if !self.down.iter().any(|down| [payer, payee].contains(&down.member)) {
                    open.push(Leg { hash, payer, payee });
                }
            }
        }
        let picked = self.rng.random_range(0..open.len().max(1));
        open.get(picked).copied()
    }

    /// Kills the agent, the node or both at one end of a leg.
    async fn strike(&mut self, leg: Leg, progress: &Progress) -> Result<(), ClusterError> {
        let member = if self.rng.random() { leg.payer } else { leg.payee };
        let killed = self.kill(member)?;
        let hit = self.is_open_beyond(member, leg).await;
        self.kills.kills_on_open_legs += u64::from(hit);
        let does = if member == leg.payer { "pays" } else { "holds" };
        let late = if hit { "" } else { " (which had just resolved)" };
        progress.stage(&format!("{killed}: it {does} a leg{late}"));
        Ok(())
    }

    /// Picks a member, and kills it if it has an open swap.
    async fn strike_swap(&mut self, progress: &Progress) -> Result<bool, ClusterError> {
        let agents = self.cluster.agents();
        let member = self.rng.random_range(0..agents.len());
        let up = self.down.iter().all(|down| down.member != member);
        let Some(agent) = agents.get(member).filter(|_| up) else { return Ok(false) };
        let Ok(Ok(rows)) = timeout(LOOK_LIMIT, agent.swaps()).await else { return Ok(false) };
        let Some(open) = rows.iter().find(|row| row.outcome.is_none()) else { return Ok(false) };
        let killed = self.kill(member)?;
        self.kills_on_open_swaps += 1;
        progress.stage(&format!("{killed}: its swap is {}", open.stage));
        Ok(true)
    }

    /// Kills a member's agent, node or both for a while, and says which.
    fn kill(&mut self, member: usize) -> Result<String, ClusterError> {
        let (part, what) = match self.rng.random_range(0..3) {
            0 => (Part::Agent, "agent"),
            1 => (Part::Node, "node"),
            _ => (Part::Both, "agent and node"),
        };
        if part != Part::Node {
            self.cluster.signal(member, Signal::Kill)?;
            self.kills.agents_killed += 1;
        }
        if part != Part::Agent {
            self.network.kill(member).map_err(failed)?;
            self.kills.nodes_killed += 1;
        }
        let time = self.between(DOWN_MS);
        self.down.push(Down { member, part, until: Instant::now() + time });
        Ok(format!("kill {what} {member} for {} ms", time.as_millis()))
    }

    /// Whether the other end of the leg still has it open.
    async fn is_open_beyond(&self, struck: usize, leg: Leg) -> bool {
        let other = if struck == leg.payer { leg.payee } else { leg.payer };
        let Some(member) = self.network.members.get(other) else { return false };
        match timeout(LOOK_LIMIT, member.node.state(leg.hash)).await {
            Ok(Ok(state)) if other == leg.payer => state.outgoing == Outgoing::InFlight,
            Ok(Ok(state)) => matches!(state.incoming, Incoming::Held { .. }),
            _ => false,
        }
    }
}
