//! A run as a page in the browser: the whole network, and each agent as its operator would see it.
//!
//! The page only looks. A decision made there would spoil the comparison of the arms.

use super::RunPlan;
use super::observe::{CycleOutcome, Observations};
use super::progress::Live;
use crate::launch::Agent;
use crate::layout::{SIDE, layout, parallel_offsets};
use crate::measure;
use crate::topology::Graph;
use async_trait::async_trait;
use debal_web::{Answer, Ask, Refusal, Socket, Source};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Cycles that the page lists.
const CYCLES_SHOWN: usize = 5;
/// An open window asks at least this often.
const WINDOW_ASKS: Duration = Duration::from_secs(4);

/// What the page shows. Clones share it.
#[derive(Clone)]
pub struct Page(Arc<Mutex<State>>);

struct State {
    graph: Graph,
    /// As `page/cluster.js` of `debal-web` describes it.
    cluster: Value,
    /// The arm that runs, what it calls each node, and its agents.
    arm: usize,
    names: Vec<String>,
    agents: Vec<Arc<Agent>>,
    asked: Option<Instant>,
}

impl State {
    fn number(&self, node: &str) -> Option<usize> {
        self.names.iter().position(|name| name == node)
    }

    /// Agents know each other by keys; the topology has the names.
    fn name(&self, entry: &mut Value, key: &str) {
        let number = entry[key].as_str().and_then(|node| self.number(node));
        if let Some(node) = number.and_then(|number| self.graph.nodes.get(number)) {
            entry["alias"] = json!(node.alias);
        }
    }
}

impl Page {
    /// The network before anything has started.
    #[must_use]
    pub fn new(plan: &RunPlan) -> Self {
        Self::with_arms(plan, &["off", "on"])
    }

    pub(crate) fn with_arms(plan: &RunPlan, arms: &[&str]) -> Self {
        let graph = plan.graph.clone();
        let ends: Vec<[usize; 2]> = graph.channels.iter().map(|channel| channel.ends).collect();
        let nodes = graph.nodes.iter().zip(layout(graph.nodes.len(), &ends));
        let nodes = nodes.map(|(node, at)| json!({ "alias": node.alias, "at": at }));
        let channels = graph.channels.iter().zip(parallel_offsets(&ends)).zip(&plan.first_msat);
        let channels = channels.map(|((channel, offset), first_msat)| {
            json!({
                "ends": channel.ends, "offset": offset,
                "capacity_msat": channel.capacity_msat(), "first_msat": first_msat,
            })
        });
        let arm = |name| json!({ "name": name, "elapsed_ms": 0, "total_ms": plan.duration_ms });
        let cluster = json!({
            "stage": "starting", "side": SIDE, "cycles": [], "arms": arms.iter().map(arm).collect::<Value>(),
            "nodes": nodes.collect::<Value>(), "channels": channels.collect::<Value>(),
        });
        let (names, agents) = Default::default();
        let state = State { graph, cluster, arm: 0, names, agents, asked: None };
        Self(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn stage(&self, text: &str) {
        self.state().cluster["stage"] = json!(text);
    }

    pub(crate) fn begin(&self, rebalancing: bool, agents: &[Arc<Agent>]) {
        let names = agents.iter().map(|agent| agent.node().to_owned()).collect();
        self.begin_arm(usize::from(rebalancing), names, agents);
    }

    pub(super) fn begin_arm(&self, arm: usize, names: Vec<String>, agents: &[Arc<Agent>]) {
        let mut state = self.state();
        (state.arm, state.names, state.agents) = (arm, names, agents.to_vec());
    }

    /// `first_msat` is what end 0 of every channel owns now.
    pub(crate) fn show(&self, live: &Live, first_msat: &[u64], seen: &Observations) {
        let mut state = self.state();
        let newest = seen.paths.iter().skip(seen.paths.len().saturating_sub(CYCLES_SHOWN));
        let cycles = newest.map(|(id, path)| {
            let path: Vec<usize> = path.iter().filter_map(|node| state.number(node)).collect();
            let amount_msat = seen.cycles.get(id).map(|cycle| cycle.amount_msat);
            json!({ "id": id, "path": path, "amount_msat": amount_msat })
        });
        let cycles: Value = cycles.collect();
        let leader = seen.newest_leader().and_then(|(_, node)| state.number(node));
        let moved = seen.cycles_with(CycleOutcome::Committed).map(|cycle| cycle.amount_msat);
        let State { graph, cluster, arm, .. } = &mut *state;
        cluster["arms"][*arm] = json!({
            "name": cluster["arms"][*arm]["name"],
            "elapsed_ms": live.elapsed_ms, "total_ms": live.total_ms,
            "payments": live.payments, "succeeded": live.succeeded, "imbalance": live.imbalance,
            "drained": measure::drained(graph, first_msat),
            "cycles": live.cycles, "moved_msat": moved.fold(0, u64::saturating_add),
        });
        for (channel, msat) in entries(cluster, "channels").zip(first_msat) {
            channel["first_msat"] = json!(msat);
        }
        cluster["stage"] = json!(format!("sending payments, {}", live.arm));
        cluster["leader"] = json!(leader);
        cluster["epoch"] = json!(live.epoch);
        cluster["cycles"] = cycles;
    }

    /// Says how the run ended, and leaves an open window the time to hear it.
    pub async fn finish(&self, text: &str) {
        self.stage(text);
        self.state().cluster["done"] = json!(true);
        if self.state().asked.is_some_and(|at| at.elapsed() < WINDOW_ASKS) {
            tokio::time::sleep(WINDOW_ASKS).await;
        }
    }
}

fn entries<'a>(value: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    value.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

#[async_trait]
impl Source for Page {
    async fn ask(&self, ask: Ask) -> Answer {
        if ask != Ask::Status {
            return Err(Refusal::absent());
        }
        let mut state = self.state();
        state.asked = Some(Instant::now());
        let alias = format!("{} nodes on this machine", state.graph.nodes.len());
        Ok(json!({ "alias": alias, "read_only": true, "channels": [], "cluster": state.cluster }))
    }

    fn members(&self) -> Vec<Arc<dyn Source>> {
        let member = |number| Arc::new(Member { page: self.clone(), number }) as Arc<dyn Source>;
        (0..self.state().graph.nodes.len()).map(member).collect()
    }
}

/// One node's agent, in whichever arm runs.
struct Member {
    page: Page,
    number: usize,
}

#[async_trait]
impl Source for Member {
    async fn ask(&self, ask: Ask) -> Answer {
        if ask.changes() {
            return Err(Refusal::new("refused", "the dashboard of a run is read-only"));
        }
        let away = || Refusal::new("no_agent", "the agent is starting");
        let agents = self.page.state().agents.clone();
        let agent = match agents.iter().find(|agent| agent.index() == self.number) {
            Some(agent) => agent,
            None if agents.is_empty() => return Err(away()),
            None => return Err(Refusal::new("no_agent", "this node is not a member")),
        };
        let answer = Socket::new(agent.socket()).ask(ask.clone()).await;
        let mut answer = answer.map_err(|no| if no.kind == "no_agent" { away() } else { no })?;
        let state = self.page.state();
        match ask {
            Ask::Status => {
                answer["read_only"] = json!(true);
                state.name(&mut answer, "node");
                entries(&mut answer, "channels").for_each(|channel| state.name(channel, "peer"));
            }
            Ask::Network => entries(&mut answer, "nodes").for_each(|node| state.name(node, "node")),
            _ => {}
        }
        Ok(answer)
    }
}
