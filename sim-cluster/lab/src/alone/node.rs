//! The simulated routing node of experiment B9: its channels, its forwards, and the history that
//! its agent reads.
//!
//! An *arc* is one direction of a channel, and `arc ^ 1` is the opposite one.

use super::job::NOW_S;
use super::{DAY_S, broken, networks};
use crate::benchmarks::BenchError;
use crate::train::b11::{FeeRates, RivalNode};
use crate::train::fees::{self, FeeHistory, FeeManager};
use crate::train::inputs::{TERMS, node_state};
use debal_fees::learn::traffic::{NodeDemand, OwnPayment, OwnTally};
use debal_fees::learned::RefillCosts;
use debal_fees::state::{FailedForward, Forward};
use debal_fees::{NodeState, Rules};
use debal_liquidity::Proposal;
use debal_liquidity::payback::INCOME_DAYS;
use debal_rebalance::engine::simulated::{Network, SimulatedChannel};
use debal_rebalance::manager::pass::{FeePolicies, OwnRecords, Pass};
use debal_rebalance::manager::{LiquidityManager, PassError};
use debal_rebalance::search::graph::Policy;
use rand::RngExt;
use std::sync::Arc;

/// A channel that can send less than this is depleted.
const DEPLETED_MSAT: u64 = 20_000_000;

/// One of the node's channels, open or not.
pub struct OwnChannel {
    /// The direction that leaves the node.
    pub arc: usize,
    pub state: debal_fees::state::Channel,
    pub is_open: bool,
    pub closed_s: Option<u64>,
    /// The times of the forwards that left the channel depleted.
    pub depleted_s: Vec<u64>,
}

/// A customer's HTLC. Channels are given by their index in [`RoutingNode::channels`].
pub struct Htlc {
    pub at_s: u64,
    pub incoming: usize,
    pub outgoing: usize,
    pub sat: u64,
    /// At a higher rate, the sender takes another route.
    pub max_ppm: u64,
    /// The number of failures that are recorded if the node lacks the balance.
    pub attempts: usize,
    /// If false, the HTLC fails further on, as a probe does.
    pub can_settle: bool,
}

pub struct RoutingNode {
    pub network: Network,
    /// The channels, in the order in which the network lists them.
    pub channels: Vec<OwnChannel>,
    /// Oldest first.
    pub forwards: Vec<Forward>,
    pub failed: Vec<FailedForward>,
    /// Whether the next pass decides fees.
    pub are_fees_due: bool,
    decided_fees: FeePolicies,
    history: FeeHistory,
    own_payments: OwnTally,
    /// The times at which a payment of the node's own failed for lack of balance.
    pub unpaid_s: Vec<u64>,
    pub fee_manager: FeeManager,
    /// The demand that was estimated for the last state.
    demand: Arc<NodeDemand>,
    rules: Arc<Rules>,
    /// A state without channels or forwards, which each snapshot starts from.
    empty_state: NodeState,
}

impl RoutingNode {
    /// Creates a node whose channels are all open. `rules` is the text of its file of fee rules.
    pub fn new(channels: &[SimulatedChannel], rules: &str) -> Result<Self, BenchError> {
        let network = Network::new(channels).without_waiting();
        let graph = network.routing_graph();
        let own = || graph.arcs().iter().enumerate().filter(|(_, arc)| arc.from == graph.me());
        let policies =
            own().map(|(_, arc)| (arc.id, arc.capacity_sat, Policy { base_msat: 0, ..arc.policy }));
        let mut empty_state = node_state(policies, NOW_S).map_err(broken)?;

        let channels = own().zip(empty_state.channels.drain(..)).map(|((arc, _), state)| {
            OwnChannel { arc, state, is_open: true, closed_s: None, depleted_s: Vec::new() }
        });

        Ok(Self {
            channels: channels.collect(),
            network,
            forwards: Vec::new(),
            failed: Vec::new(),
            are_fees_due: false,
            decided_fees: FeePolicies::new(),
            history: FeeHistory::default(),
            own_payments: OwnTally::default(),
            unpaid_s: Vec::new(),
            fee_manager: FeeManager::default(),
            demand: Arc::default(),
            rules: Arc::new(fees::compile(rules).map_err(broken)?),
            empty_state,
        })
    }

    pub fn set_open(&mut self, index: usize, is_open: bool) {
        let channel = &mut self.channels[index];
        channel.is_open = is_open;
        self.network.set_listed(channel.arc, is_open);
    }

    pub fn open(&mut self, index: usize, now_s: u64) {
        self.set_open(index, true);
        self.history.note_opening(self.channels[index].state.chan_id, now_s);
    }

    pub fn close(&mut self, index: usize, now_s: u64) {
        self.set_open(index, false);
        self.channels[index].closed_s = Some(now_s);
    }

    pub fn spendable_msat(&self, channel: &OwnChannel) -> u64 {
        self.network.balances(|balances| balances[channel.arc])
    }

    pub fn receivable_msat(&self, channel: &OwnChannel) -> u64 {
        self.network.balances(|balances| balances[channel.arc ^ 1])
    }

    /// The local balance, including the reserve of 1 %.
    pub fn local_sat(&self, channel: &OwnChannel) -> u64 {
        self.spendable_msat(channel) / 1_000 + channel.state.funds.capacity.unsigned_abs() / 100
    }

    /// The total that the node can send over all its channels.
    pub fn funds_msat(&self) -> u64 {
        self.channels.iter().map(|channel| self.spendable_msat(channel)).sum()
    }

    pub fn forwards_since(&self, since_s: u64) -> &[Forward] {
        let since_s = since_s.cast_signed();
        &self.forwards[self.forwards.partition_point(|forward| forward.timestamp < since_s)..]
    }

    pub fn failed_since(&self, since_s: u64) -> &[FailedForward] {
        let since_s = since_s.cast_signed();
        &self.failed[self.failed.partition_point(|failed| failed.timestamp < since_s)..]
    }

    pub fn fees_since_msat(&self, since_s: u64) -> u64 {
        let forwards = self.forwards_since(since_s).iter();
        forwards.filter_map(|forward| forward.fee_msat).sum::<i64>().unsigned_abs()
    }

    /// The open channels, and the forwards of the period from which demand is estimated.
    fn snapshot(&self, now_s: u64) -> NodeState {
        let mut state = self.empty_state.clone();
        for channel in self.channels.iter().filter(|channel| channel.is_open) {
            let mut listed = channel.state.clone();
            listed.funds.local_balance = self.local_sat(channel).cast_signed();
            listed.funds.remote_balance = listed.funds.capacity - listed.funds.local_balance;
            state.channels.push(listed);
        }

        let since_s = now_s - u64::from(TERMS.demand_days) * DAY_S;
        state.node.now = now_s.cast_signed();
        state.node.forwards = self.forwards_since(since_s).to_vec();
        state.node.failed_forwards = self.failed_since(since_s).to_vec();
        state
    }

    /// Records the rates and balances, as an agent does in each pass.
    pub fn observe(&mut self, now_s: u64) {
        for index in 0..self.channels.len() {
            let local_msat = self.local_sat(&self.channels[index]) * 1_000;
            let OwnChannel { state, is_open: true, .. } = &self.channels[index] else { continue };
            self.history.note_rate(state.chan_id, state.local_policy.fee_ppm.unsigned_abs(), now_s);
            self.history.note_balance(state.chan_id, local_msat, now_s);
        }
    }

    /// Applies the fee rules outside a pass, as `debal fees daemon` does.
    pub fn apply_rules(&mut self, now_s: u64) {
        let state = self.snapshot(now_s);
        self.fee_manager.read(&self.history, &state);
        self.decided_fees =
            self.fee_manager.decide(&self.rules, &state, &RefillCosts::new()).policies;
        self.set_decided_fees(now_s);
    }

    pub fn set_decided_fees(&mut self, now_s: u64) {
        for channel in &mut self.channels {
            if let Some(policy) = self.decided_fees.remove(&channel.state.chan_id) {
                channel.state.local_policy = policy;
                self.history.note_rate(channel.state.chan_id, policy.fee_ppm.unsigned_abs(), now_s);
            }
        }
    }

    /// Simulates an hour of the other nodes' traffic. Each channel between them gets a new balance
    /// about once a day.
    pub fn redraw_other_balances(&self, rng: &mut impl RngExt) {
        let graph = self.network.routing_graph();
        self.network.balances(|balances| {
            for (directions, arc) in balances.chunks_mut(2).zip(graph.arcs().iter().step_by(2)) {
                let [there, back] = directions else { continue };
                if arc.from != graph.me() && arc.to != graph.me() && rng.random_bool(1.0 / 24.0) {
                    let sum = *there + *back;
                    *there = (sum as f64 * networks::share(rng)) as u64;
                    *back = sum - *there;
                }
            }
        });
    }

    /// Forwards an HTLC if the balances allow it. Returns false if it has not reached the node,
    /// because the rate is too high or the incoming channel lacks the balance.
    pub fn forward(&mut self, htlc: &Htlc) -> bool {
        let incoming = &self.channels[htlc.incoming];
        let outgoing = &self.channels[htlc.outgoing];
        let ppm = outgoing.state.local_policy.fee_ppm.unsigned_abs();
        let msat = htlc.sat * 1_000;
        let fee_msat = htlc.sat * ppm / 1_000;
        if ppm > htlc.max_ppm || self.receivable_msat(incoming) < msat + fee_msat {
            return false;
        }

        let timestamp = htlc.at_s.cast_signed();
        let chan_id_out = outgoing.state.chan_id;
        let Some(left_msat) = self.spendable_msat(outgoing).checked_sub(msat) else {
            let failed = FailedForward { timestamp, chan_id_out, amt_msat: msat.cast_signed() };
            self.failed.extend(vec![failed; htlc.attempts]);
            return true;
        };
        if !htlc.can_settle {
            return true;
        }

        self.network.balances(|balances| {
            balances[incoming.arc ^ 1] -= msat + fee_msat;
            balances[incoming.arc] += msat + fee_msat;
            balances[outgoing.arc] -= msat;
            balances[outgoing.arc ^ 1] += msat;
        });

        let forward = Forward {
            timestamp,
            chan_id_in: incoming.state.chan_id,
            chan_id_out,
            amt_in_sat: (htlc.sat + fee_msat / 1_000).cast_signed(),
            amt_out_sat: htlc.sat.cast_signed(),
            fee_msat: Some(fee_msat.cast_signed()),
        };
        self.history.note_forward(&forward);
        self.forwards.push(forward);

        if left_msat < DEPLETED_MSAT {
            self.channels[htlc.outgoing].depleted_s.push(htlc.at_s);
        }
        true
    }

    /// Makes a payment of the node's own over one channel, if that has the balance.
    pub fn pay(&mut self, index: usize, sat: u64, at_s: u64) {
        let channel = &self.channels[index];
        let msat = sat * 1_000;
        if self.spendable_msat(channel) < msat {
            return self.unpaid_s.push(at_s);
        }

        self.network.balances(|balances| {
            balances[channel.arc] -= msat;
            balances[channel.arc ^ 1] += msat;
        });
        let parts_msat = [(channel.state.chan_id, msat)].into();
        let at_s = at_s.cast_signed();
        self.own_payments.add(&OwnPayment { at_s, is_receipt: false, parts_msat });
    }

    pub fn fee_rates(&self) -> FeeRates {
        let open = self.channels.iter().filter(|channel| channel.is_open);
        open.map(|OwnChannel { state, .. }| {
            (state.chan_id, state.local_policy.fee_ppm.unsigned_abs())
        })
        .collect()
    }

    /// Lets another tool set fees and rebalance, if it is due. Returns what it has spent, in msat.
    pub fn run_rival(&mut self, rival: &mut RivalNode, now_s: u64) -> u64 {
        let mut rates = self.fee_rates();
        let before_msat = self.funds_msat();
        let since_s = now_s - 7 * DAY_S;
        let forwards = self.forwards_since(since_s);
        rival.run(&self.network, &mut rates, forwards, self.failed_since(since_s), now_s);

        for channel in &mut self.channels {
            if let Some(ppm) = rates.get(&channel.state.chan_id) {
                channel.state.local_policy.fee_ppm = ppm.cast_signed();
            }
        }
        before_msat - self.funds_msat()
    }
}

impl RoutingNode {
    /// Reads the node's state, and estimates its demand.
    pub fn read(&mut self, now_s: u64) -> NodeState {
        self.empty_state.node.now = now_s.cast_signed();
        let state = self.snapshot(now_s);
        self.demand = self.fee_manager.read(&self.history, &state);
        if self.own_payments.of_node(state.node.now).has_traffic() {
            Arc::make_mut(&mut self.demand).add_own_payments(&self.own_payments, state.node.now);
        }
        state
    }

    /// The demand, as of the last [`Self::read`].
    pub fn demand(&self) -> &NodeDemand {
        &self.demand
    }

    /// Runs a pass of `manager`, and returns its proposals.
    pub async fn run_pass(
        &mut self,
        manager: &mut LiquidityManager<'_>,
        now_s: u64,
    ) -> Result<Vec<Proposal>, PassError> {
        let mut node = manager.read(now_s).await?;
        let state = self.read(now_s);
        let rules = Arc::clone(&self.rules);
        let mut inputs = manager.inputs(&mut node, &rules, state, OwnRecords::default()).await?;
        inputs.demand = Some(Arc::clone(&self.demand));
        inputs.income_msat = Some(self.fees_since_msat(now_s - INCOME_DAYS * DAY_S));
        let pass = Pass::open(&manager.approvals, inputs)?;

        let fees = if self.are_fees_due {
            let fees = self.fee_manager.decide(&rules, pass.state(), pass.refill_costs());
            self.decided_fees.clone_from(&fees.policies);
            fees
        } else {
            self.fee_manager.unchanged()
        };
        let decided = manager.decide(pass, fees).await?;
        Ok(manager.store(decided)?.proposals)
    }
}
