//! The data behind a run's live page: the whole network, and each agent's own dashboard.
//!
//! The page can inject faults, which the report records. It refuses commands to the agents, because
//! the report would not show them, and they would distort the comparison of the arms (the runs with
//! and without rebalancing).

use super::experiment::{Arm, Experiment};
use super::imbalance::Imbalance;
use super::observe::{CycleOutcome, Observations};
use super::progress::Snapshot;
use super::testbed::FaultState;
use super::timeline::Timeline;
use super::{RunPlan, Tally};
use crate::fault::{FaultError, FaultHandle};
use crate::launch::Agent;
use crate::layout::{SIDE, layout, parallel_offsets};
use crate::measure;
use async_trait::async_trait;
use debal_plan::topology::Graph;
use debal_web::{Answer, ControlClient, ControlRequest, Refusal, Source};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const CYCLES_SHOWN: usize = 5;
/// The number of epochs, and of faults, in the page's timeline.
const EPOCHS_SHOWN: usize = 12;
/// An arm's curve is thinned to about this many points.
const POINTS_SHOWN: usize = 100;
/// An open browser tab polls at least this often.
const BROWSER_POLL_INTERVAL: Duration = Duration::from_secs(4);

/// The state of the live page. Clones share it.
#[derive(Clone)]
pub struct Page(Arc<Mutex<State>>);

struct State {
    graph: Graph,
    /// The JSON that `page/cluster.js` of `debal-web` renders.
    cluster: Value,
    /// The position of the running arm.
    arm: usize,
    /// Each node's key in that arm.
    keys: Vec<String>,
    agents: Vec<Arc<Agent>>,
    faults: FaultHandle,
    last_request: Option<Instant>,
}

impl State {
    /// The number of the node with this Lightning key.
    fn number(&self, node: &str) -> Option<usize> {
        self.keys.iter().position(|name| name == node)
    }

    fn arm_mut(&mut self, arm: Arm) -> Option<&mut Value> {
        entries(&mut self.cluster, "arms").find(|shown| shown["name"] == arm.name())
    }

    /// Adds the topology's alias of the node whose key is in `entry[field]`.
    fn add_alias(&self, entry: &mut Value, field: &str) {
        let number = entry[field].as_str().and_then(|node| self.number(node));
        if let Some(node) = number.and_then(|number| self.graph.nodes.get(number)) {
            entry["alias"] = json!(node.alias);
        }
    }
}

impl Page {
    pub(crate) fn of_group(plan: &RunPlan, experiment: &Experiment, faults: FaultHandle) -> Self {
        let arms: Vec<&str> = experiment.arms.iter().map(|arm| arm.name()).collect();
        let page = Self::with_arms(plan, &arms);
        let mut state = page.state();
        state.faults = faults;
        state.cluster["members"] = json!(experiment.members);
        state.cluster["spare"] = json!(experiment.spare);
        state.cluster["scheduled"] = json!(experiment.faults);

        let agents = &experiment.agents.recorded;
        state.cluster["settings"] = json!({
            "goal": agents.goal, "senders": experiment.senders,
            "kappa": agents.kappa, "theta": agents.theta, "tau_s": agents.tau_s,
        });
        drop(state);
        page
    }

    fn with_arms(plan: &RunPlan, arms: &[&str]) -> Self {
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
            "stage": "starting", "side": SIDE, "cycles": [],
            "arms": arms.iter().map(arm).collect::<Value>(),
            "nodes": nodes.collect::<Value>(), "channels": channels.collect::<Value>(),
        });

        let state = State {
            graph,
            cluster,
            arm: 0,
            keys: Vec::new(),
            agents: Vec::new(),
            faults: FaultHandle::default(),
            last_request: None,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn stage(&self, text: &str) {
        self.state().cluster["stage"] = json!(text);
    }

    /// Shows the factor by which the run is slowed down, and clears the figures of any earlier
    /// attempt that the machine could not keep up with.
    pub(super) fn begin_session(&self, slowdown: u32) {
        let cluster = &mut self.state().cluster;
        cluster["slowdown"] = json!(slowdown);
        for arm in entries(cluster, "arms") {
            *arm = json!({ "name": arm["name"], "elapsed_ms": 0, "total_ms": arm["total_ms"] });
        }
    }

    pub(super) fn begin_arm(&self, arm: usize, keys: Vec<String>, agents: &[Arc<Agent>]) {
        let mut state = self.state();
        state.arm = arm;
        state.keys = keys;
        state.agents = agents.to_vec();
    }

    /// Updates the running arm's figures, the balances and the newest cycles. `first_msat` has the
    /// current balance of each channel's first end.
    pub(crate) fn show(&self, snapshot: &Snapshot, first_msat: &[u64], seen: &Observations) {
        let mut state = self.state();
        let newest = seen.paths.iter().skip(seen.paths.len().saturating_sub(CYCLES_SHOWN));
        let cycles = newest.map(|(id, path)| {
            let path: Vec<usize> = path.iter().filter_map(|node| state.number(node)).collect();
            let amount_msat = seen.cycles.get(id).map(|cycle| cycle.amount_msat);
            json!({ "id": id, "path": path, "amount_msat": amount_msat })
        });
        let cycles: Value = cycles.collect();
        let leader = seen.newest_leader().and_then(|(_, node)| state.number(node));

        let State { graph, cluster, arm, .. } = &mut *state;
        cluster["arms"][*arm] = json!({
            "name": cluster["arms"][*arm]["name"],
            "elapsed_ms": snapshot.elapsed_ms, "total_ms": snapshot.total_ms,
            "payments": snapshot.payments, "succeeded": snapshot.succeeded,
            "imbalance": snapshot.imbalance,
            "drained": measure::drained(graph, first_msat),
            "cycles": snapshot.cycles, "moved_msat": moved_msat(seen),
        });
        for (channel, msat) in entries(cluster, "channels").zip(first_msat) {
            channel["first_msat"] = json!(msat);
        }

        cluster["stage"] = json!(format!("sending payments, {}", snapshot.arm));
        cluster["leader"] = json!(leader);
        cluster["epoch"] = json!(snapshot.epoch);
        cluster["cycles"] = cycles;
    }

    pub(super) fn show_group(&self, timeline: &Timeline, faults: &FaultState) {
        fn newest<T>(all: &[T]) -> &[T] {
            &all[all.len().saturating_sub(EPOCHS_SHOWN)..]
        }
        let cluster = &mut self.state().cluster;
        cluster["faults"] = json!(faults);
        cluster["timeline"] = json!({
            "epochs": newest(&timeline.epochs),
            "faults": newest(&timeline.faults),
            "rollback": timeline.featured_rollback(),
        });
    }

    /// Updates the payments and the imbalance of an arm, which may end while the next one runs.
    pub(super) fn show_results(&self, arm: Arm, tally: &Tally, imbalance: &[Imbalance]) {
        let mut state = self.state();
        let Some(shown) = state.arm_mut(arm) else { return };

        let (payments, succeeded) = tally.read();
        shown["payments"] = json!(payments);
        shown["succeeded"] = json!(succeeded);
        shown["succeeded_at_once"] = json!(tally.succeeded_at_once());
        shown["failed_htlcs"] = json!(tally.failed_htlcs());

        let points = imbalance.iter().step_by(imbalance.len() / POINTS_SHOWN + 1);
        shown["imbalance_over_time"] = json!(points.chain(imbalance.last()).collect::<Vec<_>>());
    }

    /// The figures of an arm after its audit.
    pub(super) fn show_totals(&self, arm: Arm, earnings_msat: i64, seen: &Observations) {
        if let Some(shown) = self.state().arm_mut(arm) {
            shown["earnings_msat"] = json!(earnings_msat);
            shown["cycles"] = json!(seen.cycles_with(CycleOutcome::Committed).count());
            shown["moved_msat"] = json!(moved_msat(seen));
        }
    }

    /// Shows how the run has ended, and gives an open browser tab the time to fetch that.
    pub async fn finish(&self, text: &str) {
        self.stage(text);
        self.state().cluster["done"] = json!(true);
        if self.state().last_request.is_some_and(|at| at.elapsed() < BROWSER_POLL_INTERVAL) {
            tokio::time::sleep(BROWSER_POLL_INTERVAL).await;
        }
    }
}

fn moved_msat(seen: &Observations) -> u64 {
    let amounts = seen.cycles_with(CycleOutcome::Committed).map(|cycle| cycle.amount_msat);
    amounts.fold(0, u64::saturating_add)
}

/// The elements of the JSON array in the field `list`, if there is one.
fn entries<'a>(value: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    value.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

#[async_trait]
impl Source for Page {
    async fn ask(&self, ask: ControlRequest) -> Answer {
        if ask != ControlRequest::Status {
            return Err(Refusal::absent());
        }
        let mut state = self.state();
        state.last_request = Some(Instant::now());
        state.cluster["takes_faults"] = json!(state.faults.is_open());
        let alias = format!("{} nodes on this machine", state.graph.nodes.len());
        Ok(json!({ "alias": alias, "read_only": true, "channels": [], "cluster": state.cluster }))
    }

    async fn inject_fault(&self, name: &str) -> Answer {
        let refused = |error: FaultError| Refusal::new("refused", error.to_string());
        let faults = self.state().faults.clone();
        Ok(json!(faults.inject(name.parse().map_err(refused)?).await.map_err(refused)?))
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

fn not_running() -> Refusal {
    Refusal::new("no_agent", "the agent is not running")
}

impl Member {
    fn socket(&self, is_write: bool) -> Result<ControlClient, Refusal> {
        if is_write {
            return Err(Refusal::new("refused", "the dashboard of a run is read-only"));
        }
        let agents = &self.page.state().agents;
        match agents.iter().find(|agent| agent.index() == self.number) {
            Some(agent) => Ok(ControlClient::new(agent.socket())),
            None if agents.is_empty() => Err(not_running()),
            None => Err(Refusal::new("no_agent", "this node is not a member")),
        }
    }
}

#[async_trait]
impl Source for Member {
    async fn ask(&self, ask: ControlRequest) -> Answer {
        let answer = self.socket(ask.is_write())?.ask(ask.clone()).await;
        let mut answer = answer
            .map_err(|refusal| if refusal.kind == "no_agent" { not_running() } else { refusal })?;
        let state = self.page.state();
        if ask == ControlRequest::Status {
            answer["read_only"] = json!(true);
            state.add_alias(&mut answer, "node");
            entries(&mut answer, "channels").for_each(|channel| state.add_alias(channel, "peer"));
        }
        Ok(answer)
    }
}
