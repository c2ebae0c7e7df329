//! A small trained network that decides whether a channel should request liquidity, how much, and
//! at what value.
//!
//! Every input is read from the node's channels and forwards. The inputs are ratios, so that one
//! model serves nodes of any size. Whatever its weights, a model cannot request more than the
//! channel lacks to its target balance (its *deficit*), or value liquidity above the channel's own
//! fee rate.

use crate::model::{Kind, ModelError, ModelFile};
use crate::net::{Net, softsign};
use crate::{NotFinite, check_finite};

/// The model that is built in.
pub const MODEL: &[u8] = include_bytes!("../models/needs.model");
/// The number of inputs.
pub const INPUTS: usize = 15;
/// The number of outputs: amount and value.
pub const OUTPUTS: usize = 2;
/// The length of [`Observation::recent`].
pub const RECENT_DAYS: u32 = 2;

/// The effective number of payments that a request needs, less a margin for rounding. A single
/// payment is no evidence of demand, especially as a failed one costs its sender nothing.
const MIN_PAYMENTS: f64 = 2.0 - 1e-9;
/// A request is for at most this many weeks of outgoing payments.
const MAX_WEEKS: f32 = 4.0;
/// No request is made if the liquidity is valued below this share of the channel's fee rate. Such a
/// low price would buy too little to be worth a route search.
const MIN_VALUE_SHARE: f32 = 0.15;
/// The ratios of inflow to outflow at which [`NeedModel::decide_monotone`] evaluates the network.
const INFLOW_RATIOS: [f64; 7] = [0.125, 0.25, 0.375, 0.5, 0.75, 1.0, 1.25];
/// The ratio of inflow to outflow at which a channel refills itself, and requests nothing. It is
/// above one, because a channel with equal flows still runs empty by chance. Requests shrink
/// linearly from a ratio of one half up to this one.
const SELF_REFILLING_RATIO: f64 = 1.5;

/// The payments through a channel in some days. A payment's retries count once.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Flow {
    /// Outgoing payments, whether they were forwarded or failed for lack of balance.
    pub out_sat: f64,
    /// The part of `out_sat` that failed.
    pub failed_sat: f64,
    /// Incoming forwards.
    pub in_sat: f64,
    /// The sum of the squares of the outgoing amounts.
    pub out_squares: f64,
    /// The sum of the squares of the incoming amounts.
    pub in_squares: f64,
}

impl Flow {
    /// Adds an outgoing payment.
    pub fn add_outgoing(&mut self, sat: f64, failed: bool) {
        self.out_sat += sat;
        self.out_squares += sat * sat;
        self.failed_sat += if failed { sat } else { 0.0 };
    }

    /// Adds an incoming forward.
    pub fn add_incoming(&mut self, sat: f64) {
        self.in_sat += sat;
        self.in_squares += sat * sat;
    }

    /// The increase since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            out_sat: self.out_sat - earlier.out_sat,
            failed_sat: self.failed_sat - earlier.failed_sat,
            in_sat: self.in_sat - earlier.in_sat,
            out_squares: self.out_squares - earlier.out_squares,
            in_squares: self.in_squares - earlier.in_squares,
        }
    }

    /// The effective number of outgoing payments: their count if all are equal, and less if a few
    /// dominate.
    fn effective_count(&self) -> f64 {
        self.out_sat * self.out_sat / self.out_squares.max(1.0)
    }
}

/// A channel below its target balance.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Observation {
    /// Capacity.
    pub capacity_sat: u64,
    /// Local balance.
    pub local_sat: u64,
    /// The largest amount that the channel may request.
    pub deficit_sat: u64,
    /// The smallest amount of a rebalancing payment.
    pub min_payment_sat: u64,
    /// The fee rate that the rules set now, and at the target balance.
    pub fee_ppm: [u64; 2],
    /// The number of days that `flow` covers.
    pub days: u32,
    /// Payments in the last `days`.
    pub flow: Flow,
    /// Payments in the last [`RECENT_DAYS`].
    pub recent: Flow,
}

/// A channel's expected payments while it has the balance for them.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedFlow {
    /// All the payments that the expectation rests on.
    pub seen: Flow,
    /// The expected outgoing amount.
    pub out_sat_per_day: f64,
    /// The expected incoming amount.
    pub in_sat_per_day: f64,
}

impl Observation {
    /// Sets `flow` to the expected payments of a week, or of a longer period if the payments seen
    /// would take that long. This way, a channel with proven demand keeps it while it is empty.
    pub fn expect(&mut self, expected: &ExpectedFlow) {
        let ExpectedFlow { seen, out_sat_per_day, in_sat_per_day } = *expected;
        if seen.effective_count() < MIN_PAYMENTS || out_sat_per_day < 1.0 {
            return;
        }

        let days = (seen.out_sat / out_sat_per_day - 1e-6).ceil().max(7.0);
        let out_scale = (days * out_sat_per_day / seen.out_sat).max(1.0);
        let in_scale = days * in_sat_per_day / seen.in_sat.max(1.0);
        self.days = days as u32;
        self.flow = Flow {
            out_sat: out_scale * seen.out_sat,
            failed_sat: out_scale * seen.failed_sat,
            in_sat: in_scale * seen.in_sat,
            out_squares: out_scale * seen.out_squares,
            in_squares: in_scale * seen.in_squares,
        };
    }

    /// Scales a sum over `days` to one week.
    fn weekly(&self, sum: f64) -> f32 {
        (sum * 7.0 / f64::from(self.days.max(1))) as f32
    }

    /// The network's inputs. A trained model depends on their order and scale.
    fn features(&self) -> [f32; INPUTS] {
        let Self { flow, recent, .. } = self;
        let [capacity, local, deficit, min_payment] =
            [self.capacity_sat.max(1), self.local_sat, self.deficit_sat, self.min_payment_sat]
                .map(|sat| sat as f32);
        let outflow = self.weekly(flow.out_sat);
        let inflow = self.weekly(flow.in_sat);
        // The standard deviation of a week's net flow, if payments arrive at random.
        let deviation = self.weekly(flow.out_squares + flow.in_squares).sqrt().max(1.0);
        let [fee_now, fee_at_target] = self.fee_ppm.map(|ppm| ppm as f32);

        // The relative difference of two amounts, from -1 to 1.
        let contrast = |a: f32, b: f32| (a - b) / (a + b).max(1.0);
        [
            4.0 * local.min(capacity) / capacity - 1.0,
            4.0 * deficit.min(capacity) / capacity - 1.0,
            contrast(outflow, inflow),
            softsign((outflow - inflow) / deviation),
            contrast(local, outflow),
            contrast(local, deviation),
            softsign((outflow - inflow - local) / deviation),
            contrast(2.0 * self.weekly(flow.failed_sat), outflow),
            softsign(2.0 * (recent.out_sat - recent.in_sat) as f32 / deviation),
            contrast(7.0 * recent.out_sat as f32 / RECENT_DAYS as f32, outflow),
            contrast(self.weekly(flow.effective_count()), 8.0),
            3.0 * contrast(fee_at_target, fee_now),
            contrast(fee_now, 600.0),
            contrast(4.0 * min_payment, outflow),
            contrast(2.0 * outflow, capacity),
        ]
    }
}

/// A channel's request for liquidity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The amount; at most the deficit.
    pub amount_sat: u64,
    /// The value of the liquidity; at most the channel's own fee rate.
    pub value_ppm: u64,
}

/// A trained policy.
#[derive(Clone, Debug, PartialEq)]
pub struct NeedModel {
    name: String,
    net: Net,
}

impl NeedModel {
    /// The policy of a network with [`INPUTS`] inputs and [`OUTPUTS`] outputs.
    pub fn new(name: impl Into<String>, net: Net) -> Self {
        Self { name: name.into(), net }
    }

    /// The policy in a model file.
    pub fn read(bytes: &[u8]) -> Result<Self, ModelError> {
        let file = ModelFile::read(bytes)?;
        Ok(Self::new(&file.name, file.network(Kind::Policy, INPUTS, OUTPUTS)?))
    }

    /// The model's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The request that the agent makes. It does not grow as the channel's inflow grows.
    ///
    /// The network alone can request more when more flows back, although that refills the channel
    /// for free. So it is evaluated at several ratios of inflow to outflow, from zero up to the
    /// channel's own, and the lowest amount and value are taken.
    pub fn decide_monotone(&self, channel: &Observation) -> Result<Option<Request>, NotFinite> {
        let with_inflow = |ratio: f64| {
            let mut assumed = *channel;
            for flow in [&mut assumed.flow, &mut assumed.recent] {
                flow.in_sat = ratio * flow.out_sat;
                flow.in_squares = ratio * flow.out_squares;
            }
            self.try_decide(&assumed)
        };

        let Some(mut lowest) = with_inflow(0.0)? else { return Ok(None) };
        let inflow_ratio = channel.flow.in_sat / channel.flow.out_sat.max(1.0);
        for ratio in INFLOW_RATIOS.into_iter().take_while(|ratio| *ratio <= inflow_ratio) {
            let Some(request) = with_inflow(ratio)? else { return Ok(None) };
            lowest.amount_sat = lowest.amount_sat.min(request.amount_sat);
            lowest.value_ppm = lowest.value_ppm.min(request.value_ppm);
        }

        let amount_share = (SELF_REFILLING_RATIO - inflow_ratio).clamp(0.0, 1.0);
        let smallest_sat = channel.min_payment_sat.min(lowest.amount_sat);
        lowest.amount_sat = ((amount_share * lowest.amount_sat as f64) as u64).max(smallest_sat);
        Ok((amount_share > 0.0).then_some(lowest))
    }

    /// The channel's current request, if any.
    pub fn decide(&self, channel: &Observation) -> Option<Request> {
        self.try_decide(channel).ok()?
    }

    fn try_decide(&self, channel: &Observation) -> Result<Option<Request>, NotFinite> {
        if channel.flow.effective_count() < MIN_PAYMENTS {
            return Ok(None);
        }

        let features = channel.features();
        check_finite(&features)?;
        let [amount, value] = self.net.answer::<OUTPUTS>(&features).map(softsign);
        check_finite(&[amount, value])?;

        // Both outputs are between -1 and 1. They are mapped to a share of the fee rate, and to a
        // number of weeks of outflow.
        let value_share = 0.5 + 0.75 * value;
        if value_share < MIN_VALUE_SHARE {
            return Ok(None);
        }

        let weeks = (0.25 * (1.0 + amount) / (1.0 - amount).max(1e-6)).min(MAX_WEEKS);
        let wanted_sat = (weeks * channel.weekly(channel.flow.out_sat)) as u64;
        let amount_sat =
            (wanted_sat / 1_000 * 1_000).max(channel.min_payment_sat).min(channel.deficit_sat);
        let fee_ppm = channel.fee_ppm[0].max(channel.fee_ppm[1]);
        let value_ppm = ((value_share * fee_ppm as f32) as u64).min(fee_ppm);
        Ok((amount_sat > 0 && value_ppm > 0).then_some(Request { amount_sat, value_ppm }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// An almost empty channel at 800 ppm, with a week of payments.
    fn channel(outgoing: &[f64], incoming: &[f64]) -> Observation {
        let mut flow = Flow::default();
        outgoing.iter().for_each(|sat| flow.add_outgoing(*sat, false));
        incoming.iter().for_each(|sat| flow.add_incoming(*sat));
        let recent = Flow {
            out_sat: flow.out_sat * 2.0 / 7.0,
            in_sat: flow.in_sat * 2.0 / 7.0,
            ..Flow::default()
        };
        Observation {
            capacity_sat: 3_000_000,
            local_sat: 40_000,
            deficit_sat: 1_460_000,
            min_payment_sat: 50_000,
            fee_ppm: [800; 2],
            days: 7,
            flow,
            recent,
        }
    }

    #[test]
    fn the_shipped_model_asks_for_a_draining_channel_only() {
        let model = NeedModel::read(MODEL).unwrap();
        let draining = channel(&[40_000.0; 30], &[]);
        assert!(model.decide(&draining).unwrap().value_ppm >= 400);
        let stocked = Observation {
            local_sat: 1_300_000,
            deficit_sat: 200_000,
            ..channel(&[10_000.0; 10], &[10_000.0; 10])
        };
        assert_eq!(model.decide(&stocked), None);
        assert_eq!(model.decide(&channel(&[], &[])), None);
        assert_eq!(model.decide(&channel(&[2_000_000.0, 1_000.0], &[])), None);
    }

    #[test]
    fn more_inflow_raises_neither_the_amount_nor_the_value() {
        let model = NeedModel::read(MODEL).unwrap();
        for local_sat in [0, 300_000, 700_000] {
            let requests = (0..40).map(|count| {
                let seen = channel(&[180_000.0; 14], &vec![210_000.0; count]);
                let request = model.decide_monotone(&Observation { local_sat, ..seen });
                request.unwrap().unwrap_or(Request { amount_sat: 0, value_ppm: 0 })
            });
            let requests: Vec<Request> = requests.rev().collect();
            assert!(requests.is_sorted_by_key(|request| request.amount_sat), "{requests:?}");
            assert!(requests.is_sorted_by_key(|request| request.value_ppm), "{requests:?}");
            assert_ne!(requests.first(), requests.last());
        }
    }

    #[test]
    fn the_shipped_model_is_finite_for_any_balance_traffic_and_rate() {
        let model = NeedModel::read(MODEL).unwrap();
        let flows: [&[f64]; 4] = [&[], &[0.001; 3], &[50_000.0; 9], &[2.1e15; 40]];
        let amounts = [0, 1, 3_000_000, u64::MAX];
        for case in 0..1 << 10 {
            let choice = |digit: usize| case >> (2 * digit) & 3;
            let seen = Observation {
                capacity_sat: amounts[choice(0)],
                local_sat: amounts[choice(1)],
                fee_ppm: [amounts[choice(2)], 0],
                ..channel(flows[choice(3)], flows[choice(4)])
            };
            assert!(model.decide_monotone(&seen).is_ok(), "{seen:?}");
        }
        assert_eq!(model.decide_monotone(&channel(&[f64::NAN], &[])), Err(NotFinite));
    }

    proptest! {
        #[test]
        fn no_weights_exceed_the_deficit_or_the_fee_rate(
            weights in prop::collection::vec(
                prop_oneof![20 => -9.0_f32..9.0, 1 => Just(f32::MAX), 1 => Just(f32::MIN)],
                Net::count(&[INPUTS, OUTPUTS]),
            ),
            outgoing in prop::collection::vec(1.0..1e15, 0..20),
            [local_sat, deficit_sat, min_payment_sat, fee_ppm] in any::<[u64; 4]>(),
        ) {
            let model = NeedModel::new("any", Net::new(&[INPUTS, OUTPUTS], weights).unwrap());
            let seen = Observation {
                local_sat, deficit_sat, min_payment_sat, fee_ppm: [fee_ppm, 0],
                ..channel(&outgoing, &[])
            };
            if let Some(request) = model.decide(&seen) {
                prop_assert!(request.amount_sat <= deficit_sat && request.value_ppm <= fee_ppm);
            }
        }
    }
}
