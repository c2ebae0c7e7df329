//! Simulates one training episode: a month of one node's forwards and rebalances, within the
//! agent's default limits.
//!
//! To be hundreds of times faster than the benchmark B9, this simulation replaces the route search
//! by a list of routes, the fee rules by formulas, and the demand model by moving averages. The
//! policy is the product's own code.

use super::case::{Case, Fees, HISTORY_DAYS, Payment};
use debal_fees::learn::pricing::RateCurve;
use debal_learn::needs::{ExpectedFlow, Flow, NeedModel, Observation, RECENT_DAYS};

/// The target balance as a share of the capacity. A channel that pays for a refill (a *source*)
/// keeps at least as much.
const TARGET_SHARE: f64 = 0.5;
/// A channel is refilled only if it is this share of its capacity below the target.
const MIN_DEFICIT_SHARE: f64 = 0.05;
/// The share of a rebalance's value that must remain after its fees.
const PROFIT_MARGIN: f64 = 0.2;
const MAX_FEE_PPM: f64 = 1_000.0;
const DAY_BUDGET_SAT: f64 = 5_000.0;
const MIN_PAYMENT_SAT: f64 = 50_000.0;
/// However many forwards have failed, the demand that counts as *credible* is at most this many
/// times the amount that has settled.
const DEMAND_PER_SETTLED: f64 = 10.0;
/// Liquidity is worth at least this share of its channel's rate.
const MIN_VALUE_SHARE: f64 = 0.15;
/// The maximum number of refills that the policy can request for one channel in a pass.
const MAX_REQUESTS: usize = 3;

/// The share by which a `DailyMean` decays each day.
const DAILY_DECAY: f64 = 0.023;
/// The share by which a `DailyMean` decays with each payment.
const PAYMENT_DECAY: f64 = 0.02;
/// A `DailyMean` adds this many days without payments to its observed time, which keeps an estimate
/// from little data low.
const PRIOR_DAYS: f64 = 1.5;

/// A moving average of one direction's payments per day. Time counts only as far as the channel
/// had the liquidity to forward.
#[derive(Clone, Copy, Default)]
struct DailyMean {
    sat: f64,
    days: f64,
}

impl DailyMean {
    fn decay(&mut self, share: f64) {
        self.sat *= 1.0 - share;
        self.days *= 1.0 - share;
    }

    fn add(&mut self, sat: f64) {
        self.decay(PAYMENT_DECAY);
        self.sat += sat;
    }

    /// Lets time pass. Little of it counts if the liquidity is small compared with a typical
    /// payment.
    fn advance(&mut self, days: f64, liquidity_sat: f64, payment_sat: f64) {
        self.decay(DAILY_DECAY * days);
        let liquidity_sat = liquidity_sat.max(0.0);
        self.days += days * liquidity_sat / (liquidity_sat + 0.6 * payment_sat);
    }

    fn sat_per_day(self) -> f64 {
        self.sat / (self.days + PRIOR_DAYS)
    }
}

/// The estimated demand of one channel.
#[derive(Clone, Copy, Default)]
struct Estimate {
    outgoing: DailyMean,
    incoming: DailyMean,
    /// Decaying sums of the amounts and the fees of outgoing forwards.
    paid_sat: f64,
    paid_fees_sat: f64,
}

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

/// The simulated node. Its vectors are indexed by channel, unless their comments say otherwise.
struct Node<'a> {
    case: &'a Case,
    local_sat: Vec<f64>,
    fee_ppm: Vec<f64>,
    /// Indexed by route.
    liquidity_sat: Vec<f64>,
    /// Each channel's payments since the start.
    flows: Vec<Flow>,
    /// A copy of `flows` from before each step so far, concatenated into one vector.
    history: Vec<Flow>,
    estimates: Vec<Estimate>,
    /// The rest of today's budget for fees.
    budget_sat: f64,
    income: Income,
}

impl Node<'_> {
    fn fee_at(&self, channel: usize, local_sat: f64) -> f64 {
        let channel = &self.case.channels[channel];
        match channel.fees {
            Fees::Fixed { ppm } => ppm,
            Fees::Proportional => 1_000.0 - 950.0 * local_sat / channel.capacity_sat,
            Fees::Learned { anchor_ppm, anchor_sat } => {
                RateCurve::new(anchor_ppm, anchor_sat, channel.capacity_sat).ppm_at(local_sat)
            }
        }
    }

    /// A channel's payments in the last `days`.
    fn recent_flow(&self, channel: usize, days: usize) -> Flow {
        let entries_back = days * self.case.steps_per_day * self.flows.len();
        self.flows[channel].since(&self.history[self.history.len() - entries_back + channel])
    }

    /// Forwards a payment if its sender accepts the rate, and both channels keep a reserve of 1 %.
    fn forward(&mut self, &Payment { from, to, sat, max_ppm, is_probe }: &Payment) {
        let case = self.case;
        let capacity = |channel: usize| case.channels[channel].capacity_sat;
        if self.fee_ppm[to] > max_ppm || self.local_sat[from] + sat > 0.99 * capacity(from) {
            return;
        }

        if self.local_sat[to] - sat < 0.01 * capacity(to) {
            let has_failed = true;
            self.flows[to].add_outgoing(sat, has_failed);
        } else if !is_probe {
            let has_failed = false;
            self.flows[to].add_outgoing(sat, has_failed);
            self.flows[from].add_incoming(sat);
            self.local_sat[to] -= sat;
            self.local_sat[from] += sat;
            let fee_sat = sat * self.fee_ppm[to] / 1e6;
            self.income.earned_sat += fee_sat;

            self.estimates[from].incoming.add(sat);
            let estimate = &mut self.estimates[to];
            estimate.outgoing.add(sat);
            // Earlier forwards lose weight by the size of this one, relative to the capacity.
            let retained_share = 1.0 / (1.0 + 2.0 * sat / capacity(to));
            estimate.paid_sat = retained_share * estimate.paid_sat + sat;
            estimate.paid_fees_sat = retained_share * estimate.paid_fees_sat + fee_sat;
        }
    }

    /// The policy's input, or `None` if the channel is too close to its target to be refilled.
    fn observe(&self, channel: usize) -> Option<Observation> {
        let capacity = self.case.channels[channel].capacity_sat;
        let local = self.local_sat[channel];
        let target = TARGET_SHARE * capacity;
        if target - local < MIN_PAYMENT_SAT.max(MIN_DEFICIT_SHARE * capacity) {
            return None;
        }

        let mut observation = Observation {
            capacity_sat: capacity as u64,
            local_sat: local as u64,
            deficit_sat: (target - local) as u64,
            min_payment_sat: MIN_PAYMENT_SAT as u64,
            fee_ppm: [local, target].map(|sat| self.fee_at(channel, sat) as u64),
            ..Observation::default()
        };

        let Estimate { outgoing, incoming, .. } = self.estimates[channel];
        observation.expect(&ExpectedFlow {
            seen: self.flows[channel],
            out_sat_per_day: outgoing.sat_per_day(),
            in_sat_per_day: incoming.sat_per_day(),
        });
        observation.recent = self.recent_flow(channel, RECENT_DAYS as usize);
        Some(observation)
    }

    /// The revenue that a source would lose within a week by giving up `sat`, in ppm of `sat`.
    fn loss_ppm(&self, source: usize, sat: f64) -> f64 {
        let local_sat = self.local_sat[source];
        let Estimate { outgoing, incoming, .. } = self.estimates[source];
        let outflow_sat = 7.0 * (outgoing.sat_per_day() - incoming.sat_per_day());
        let unsold_sat = (outflow_sat - (local_sat - sat)).clamp(0.0, sat);
        self.fee_at(source, local_sat) * (unsold_sat / sat).max(MIN_VALUE_SHARE)
    }

    /// The value of `sat` more liquidity, in ppm. Up to the credible demand, it is worth at most
    /// the rate that customers have paid. The rest has only the minimum value.
    fn credible_ppm(&self, channel: usize, sat: f64, requested_ppm: f64) -> f64 {
        let flow = self.flows[channel];
        let local_sat = self.local_sat[channel];
        let credible_sat = DEMAND_PER_SETTLED * (flow.out_sat - flow.failed_sat) - local_sat;
        let credible_share = (credible_sat / sat).clamp(0.0, 1.0);

        let min_ppm = requested_ppm.min(MIN_VALUE_SHARE * self.fee_at(channel, local_sat));
        let Estimate { paid_sat, paid_fees_sat, .. } = self.estimates[channel];
        let proven_ppm = requested_ppm.min(1e6 * paid_fees_sat / paid_sat.max(1.0));
        credible_share * proven_ppm + (1.0 - credible_share) * min_ppm
    }

    /// Sets a channel's rate, and lets the time of a step pass for its estimate.
    fn begin_step(&mut self, channel: usize) {
        let local_sat = self.local_sat[channel];
        self.fee_ppm[channel] = self.fee_at(channel, local_sat);

        let capacity_sat = self.case.channels[channel].capacity_sat;
        let days = 1.0 / self.case.steps_per_day as f64;
        let Estimate { outgoing, incoming, .. } = &mut self.estimates[channel];
        outgoing.advance(days, local_sat - 0.01 * capacity_sat, self.case.payment_sat);
        incoming.advance(days, 0.99 * capacity_sat - local_sat, self.case.payment_sat);
    }

    /// Moves up to `wanted_sat` into `target` over the cheapest routes. Returns whether any moved.
    fn rebalance(&mut self, target: usize, wanted_sat: f64, value_ppm: f64) -> bool {
        let mut remaining_sat = wanted_sat;
        for index in Case::routes_into(target) {
            let source = self.case.routes[index].source;
            let ppm = self.case.routes[index].ppm;
            if ppm > MAX_FEE_PPM.min((1.0 - PROFIT_MARGIN) * value_ppm) {
                break;
            }

            let spare_sat =
                self.local_sat[source] - TARGET_SHARE * self.case.channels[source].capacity_sat;
            let sat = remaining_sat.min(spare_sat).min(self.liquidity_sat[index]);
            let sat = sat.min(self.budget_sat * 1e6 / ppm);
            if sat < MIN_PAYMENT_SAT
                || ppm > (1.0 - PROFIT_MARGIN) * (value_ppm - self.loss_ppm(source, sat))
            {
                continue;
            }

            remaining_sat -= sat;
            self.liquidity_sat[index] -= sat;
            self.local_sat[source] -= sat;
            self.local_sat[target] += sat;
            self.budget_sat -= sat * ppm / 1e6;
            self.income.spent_sat += sat * ppm / 1e6;
        }
        remaining_sat < wanted_sat
    }

    /// Asks the model for each channel whether to refill it, and carries out its requests.
    fn run_pass(&mut self, model: &NeedModel) {
        for channel in 0..self.flows.len() {
            // No refill is worth more than the channel's fee rate. If even the cheapest route is
            // too expensive for that, the model need not be asked.
            let cheapest_ppm = self.case.routes[Case::routes_into(channel).start].ppm;
            if cheapest_ppm > (1.0 - PROFIT_MARGIN) * self.fee_at(channel, self.local_sat[channel])
            {
                continue;
            }

            for _ in 0..MAX_REQUESTS {
                let Some(request) =
                    self.observe(channel).and_then(|observation| model.decide(&observation))
                else {
                    break;
                };

                let sat = request.amount_sat as f64;
                let fee_after_ppm = self.fee_at(channel, self.local_sat[channel] + sat);
                let value_ppm = self.credible_ppm(channel, sat, request.value_ppm as f64);
                if !self.rebalance(channel, sat, fee_after_ppm.min(value_ppm)) {
                    break;
                }
            }
        }
    }
}

/// Simulates a case. Without a model, nothing is rebalanced.
pub(super) fn run(case: &Case, model: Option<&NeedModel>) -> Income {
    let count = case.channels.len();
    let mut node = Node {
        case,
        local_sat: case.channels.iter().map(|channel| channel.local_sat).collect(),
        fee_ppm: vec![0.0; count],
        liquidity_sat: vec![0.0; case.routes.len()],
        flows: vec![Flow::default(); count],
        history: Vec::with_capacity(count * case.steps.len()),
        estimates: vec![Estimate::default(); count],
        budget_sat: 0.0,
        income: Income::default(),
    };

    let month_start = HISTORY_DAYS * case.steps_per_day;
    for (index, step) in case.steps.iter().enumerate() {
        if index == month_start {
            node.income = Income::default();
        }
        if index.is_multiple_of(case.steps_per_day) {
            node.budget_sat = DAY_BUDGET_SAT;
        }

        for &(route, sat) in &step.liquidity {
            node.liquidity_sat[route] = sat;
        }
        if let Some(model) = model.filter(|_| index >= month_start) {
            node.run_pass(model);
        }

        for channel in 0..count {
            node.begin_step(channel);
        }
        node.history.extend_from_slice(&node.flows);
        for payment in &step.payments {
            node.forward(payment);
        }
    }
    node.income
}
