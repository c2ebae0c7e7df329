//! One episode: a month of forwards and rebalances, within the agent's default limits.
//!
//! It replaces the route search by a list of routes and the fee rules by a straight line, which
//! makes it thousands of times faster than B9. The policy is the product's own code.

use super::case::{Case, HISTORY_DAYS, Payment};
use debal_learn::needs::{Flow, NeedModel, Observation, RECENT_DAYS};

/// The target balance, and the floor of a source.
const TARGET: f64 = 0.5;
const BAND: f64 = 0.05;
const MARGIN: f64 = 0.2;
const FEE_MAX_PPM: f64 = 1_000.0;
const DAY_BUDGET_SAT: f64 = 5_000.0;
const MIN_PAYMENT_SAT: f64 = 50_000.0;
/// The valuation's limit on demand that consists of failed forwards, and its least value.
const DEMAND_PER_SETTLED: f64 = 10.0;
const LEAST_SHARE: f64 = 0.15;
/// Requests of one channel in a pass.
const REQUESTS_MAX: usize = 3;

/// The result of a month.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Income {
    pub earned_sat: f64,
    pub spent_sat: f64,
}

impl Income {
    pub fn net_sat(&self) -> f64 {
        self.earned_sat - self.spent_sat
    }
}

struct Node<'a> {
    case: &'a Case,
    local_sat: Vec<f64>,
    fee_ppm: Vec<f64>,
    liquidity_sat: Vec<f64>,
    /// Each channel's payments since the start.
    flows: Vec<Flow>,
    /// `flows` before each step.
    history: Vec<Flow>,
    budget_sat: f64,
    income: Income,
}

impl Node<'_> {
    fn fee_at(&self, channel: usize, local_sat: f64) -> f64 {
        let channel = &self.case.channels[channel];
        let [empty, full] = channel.fee_ppm;
        empty + (full - empty) * local_sat / channel.capacity_sat
    }

    fn flow(&self, channel: usize, days: usize) -> Flow {
        let back = days * self.case.steps_per_day * self.flows.len();
        self.flows[channel].since(&self.history[self.history.len() - back + channel])
    }

    fn forward(&mut self, &Payment { from, to, sat, max_ppm, probe }: &Payment) {
        let capacity = |channel: usize| self.case.channels[channel].capacity_sat;
        if self.fee_ppm[to] > max_ppm || self.local_sat[from] + sat > 0.99 * capacity(from) {
            return;
        }
        if self.local_sat[to] - sat < 0.01 * capacity(to) {
            self.flows[to].add_outgoing(sat, true);
        } else if !probe {
            self.flows[to].add_outgoing(sat, false);
            self.flows[from].add_incoming(sat);
            self.local_sat[to] -= sat;
            self.local_sat[from] += sat;
            self.income.earned_sat += sat * self.fee_ppm[to] / 1e6;
        }
    }

    fn observe(&self, channel: usize) -> Option<Observation> {
        let capacity = self.case.channels[channel].capacity_sat;
        let (local, target) = (self.local_sat[channel], TARGET * capacity);
        if target - local < MIN_PAYMENT_SAT.max(BAND * capacity) {
            return None;
        }
        let mut seen = Observation::default();
        (seen.capacity_sat, seen.local_sat) = (capacity as u64, local as u64);
        (seen.deficit_sat, seen.min_payment_sat) =
            ((target - local) as u64, MIN_PAYMENT_SAT as u64);
        seen.fee_ppm = [local, target].map(|sat| self.fee_at(channel, sat) as u64);
        (seen.days, seen.flow) = (HISTORY_DAYS as u32, self.flow(channel, HISTORY_DAYS));
        seen.recent = self.flow(channel, RECENT_DAYS as usize);
        Some(seen)
    }

    /// A source's lost revenue within a week from giving up `sat`, as a rate.
    fn loss_ppm(&self, source: usize, sat: f64) -> f64 {
        let (flow, local) = (self.flow(source, HISTORY_DAYS), self.local_sat[source]);
        let unsold = (flow.out_sat - flow.in_sat - (local - sat)).clamp(0.0, sat);
        self.fee_at(source, local) * unsold / sat
    }

    /// The mean value of `sat` more, where only the least value counts beyond the credible demand.
    fn credible_ppm(&self, channel: usize, sat: f64, asked_ppm: f64) -> f64 {
        let flow = self.flows[channel];
        let local_sat = self.local_sat[channel];
        let credible_sat = DEMAND_PER_SETTLED * (flow.out_sat - flow.failed_sat) - local_sat;
        let credible = (credible_sat / sat).clamp(0.0, 1.0);
        let least_ppm = asked_ppm.min(LEAST_SHARE * self.fee_at(channel, local_sat));
        credible * asked_ppm + (1.0 - credible) * least_ppm
    }

    /// Buys up to `wanted` over the cheapest routes; whether anything moved.
    fn rebalance(&mut self, target: usize, wanted: f64, value_ppm: f64) -> bool {
        let mut left = wanted;
        for index in Case::routes_into(target) {
            let (source, ppm) = (self.case.routes[index].source, self.case.routes[index].ppm);
            if ppm > FEE_MAX_PPM.min((1.0 - MARGIN) * value_ppm) {
                break;
            }
            let spare = self.local_sat[source] - TARGET * self.case.channels[source].capacity_sat;
            let sat = left.min(spare).min(self.liquidity_sat[index]);
            let sat = sat.min(self.budget_sat * 1e6 / ppm);
            if sat < MIN_PAYMENT_SAT
                || ppm > (1.0 - MARGIN) * (value_ppm - self.loss_ppm(source, sat))
            {
                continue;
            }
            left -= sat;
            self.liquidity_sat[index] -= sat;
            self.local_sat[source] -= sat;
            self.local_sat[target] += sat;
            self.budget_sat -= sat * ppm / 1e6;
            self.income.spent_sat += sat * ppm / 1e6;
        }
        left < wanted
    }

    fn pass(&mut self, model: &NeedModel) {
        for channel in 0..self.flows.len() {
            // No request is worth more than the fee rate, so the network need not be asked.
            let cheapest_ppm = self.case.routes[Case::routes_into(channel).start].ppm;
            if cheapest_ppm > (1.0 - MARGIN) * self.fee_at(channel, self.local_sat[channel]) {
                continue;
            }
            for _ in 0..REQUESTS_MAX {
                let Some(asked) = self.observe(channel).and_then(|it| model.decide(&it)) else {
                    break;
                };
                let sat = asked.amount_sat as f64;
                let fee_after_ppm = self.fee_at(channel, self.local_sat[channel] + sat);
                let value_ppm = self.credible_ppm(channel, sat, asked.value_ppm as f64);
                if !self.rebalance(channel, sat, fee_after_ppm.min(value_ppm)) {
                    break;
                }
            }
        }
    }
}

/// Plays a case; without a model nothing is rebalanced.
pub(super) fn run(case: &Case, model: Option<&NeedModel>) -> Income {
    let count = case.channels.len();
    let mut node = Node {
        case,
        local_sat: case.channels.iter().map(|channel| channel.local_sat).collect(),
        fee_ppm: vec![0.0; count],
        liquidity_sat: vec![0.0; case.routes.len()],
        flows: vec![Flow::default(); count],
        history: Vec::with_capacity(count * case.steps.len()),
        budget_sat: 0.0,
        income: Income::default(),
    };
    let first = HISTORY_DAYS * case.steps_per_day;
    for (index, step) in case.steps.iter().enumerate() {
        if index == first {
            node.income = Income::default();
        }
        if index.is_multiple_of(case.steps_per_day) {
            node.budget_sat = DAY_BUDGET_SAT;
        }
        step.liquidity.iter().for_each(|(route, sat)| node.liquidity_sat[*route] = *sat);
        if let Some(model) = model.filter(|_| index >= first) {
            node.pass(model);
        }
        for channel in 0..count {
            node.fee_ppm[channel] = node.fee_at(channel, node.local_sat[channel]);
        }
        node.history.extend_from_slice(&node.flows);
        step.payments.iter().for_each(|payment| node.forward(payment));
    }
    node.income
}
