//! Scores the agent's forecasts of demand and of depletion by what happened in the following week.
//!
//! The forecasts are made on a node that is not rebalanced, so nothing prevents what they predict.

use super::node::{OwnChannel, RoutingNode};
use super::{DAY_S, broken, column, exactly, ratio, with_interval};
use crate::benchmarks::BenchError;
use crate::train::inputs::TERMS;
use debal::Forecasts;
use debal_rebalance::engine::Payer as _;
use debal_rebalance::manager::runner::PassState;
use debal_rebalance::manager::{ApprovalQueue, LiquidityManager, SpendingFile};
use debal_simulator::figures::Figure;
use sim_cluster::results::{Column, Measured};
use std::collections::BTreeMap;
use std::sync::Arc;

const WEEK_S: u64 = 7 * DAY_S;
/// Forecasts are scored only for channels that can send this much. An emptier channel cannot show
/// its demand, or is almost depleted already.
const DEMAND_MIN_SPENDABLE_SAT: u64 = 200_000;
const DEPLETION_MIN_SPENDABLE_SAT: u64 = 50_000;

pub const COLUMNS: [Column; 6] = [
    with_interval(column("demand_error", "demand", 2)),
    column("last_week_demand_error", "last week", 2),
    column("depletion_forecasts", "depletions", 0),
    with_interval(column("depletion_true_percent", "true, %", 0)),
    column("depletion_brier", "Brier", 4),
    column("balance_brier", "balance", 4),
];

/// A forecast of one channel's outflow in the next week.
struct DemandForecast {
    channel_index: usize,
    at_s: u64,
    forecast_sat: f64,
    last_week_sat: f64,
    /// The actual outflow, which is filled in at the end of the run.
    sold_sat: f64,
}

/// A forecast of one channel's depletion.
struct DepletionForecast {
    channel_index: usize,
    at_s: u64,
    spendable_sat: u64,
    /// The probability of a depletion within a week.
    probability: f64,
    /// The median time until the depletion, or `None` if that is beyond a week.
    median_s: Option<u64>,
    /// `None` if the channel lasted the week.
    depleted_after_s: Option<u64>,
}

/// The forecasts of one run.
#[derive(Default)]
pub struct ForecastLog {
    forecasts: Forecasts,
    demands: Vec<DemandForecast>,
    depletions: Vec<DepletionForecast>,
    channel_days: usize,
    depleted_days: usize,
}

/// The channel's outflow in the week that begins at `from_s`.
fn sold_sat(node: &RoutingNode, channel: &OwnChannel, from_s: u64) -> f64 {
    let week = node.forwards_since(from_s).iter();
    let week = week.take_while(|forward| forward.timestamp.unsigned_abs() < from_s + WEEK_S);
    let own = week.filter(|forward| forward.chan_id_out == channel.state.chan_id);
    own.map(|forward| forward.amt_out_sat as f64).sum()
}

/// The daily outflow in msat that a pass expects and `debal why` shows, by channel id.
async fn expected_demand(
    node: &mut RoutingNode,
    now_s: u64,
) -> Result<BTreeMap<u64, u64>, BenchError> {
    let mut manager = LiquidityManager {
        approvals: Arc::new(ApprovalQueue::new(TERMS, SpendingFile::default())),
        node: &node.network.without_graph(),
        state: None,
        on_event: Box::new(drop),
        graph_s: 0,
        last: PassState::default(),
    };
    node.run_pass(&mut manager, now_s).await.map_err(broken)?;

    let demands = manager.approvals.last_pass(|snapshot| {
        let channels = snapshot.channels.iter();
        channels.map(|(channel, verdict)| (channel.id, verdict.demand.out_msat_per_day)).collect()
    });
    Ok(demands.unwrap_or_default())
}

impl ForecastLog {
    /// Records the forecasts of one day. Demand forecasts are recorded only once a week.
    pub async fn note(
        &mut self,
        node: &mut RoutingNode,
        day: u64,
        now_s: u64,
    ) -> Result<(), BenchError> {
        node.read(now_s);
        let channels = node.network.channels().await.map_err(broken)?;
        self.forecasts.update(node.demand(), &channels, now_s);
        let medians = self.forecasts.times_to_depletion();

        let mut demands = BTreeMap::new();
        if day.is_multiple_of(7) {
            demands = expected_demand(node, now_s).await?;
        }

        for (channel_index, own) in node.channels.iter().enumerate() {
            let id = own.state.chan_id;
            let Some(channel) = channels.iter().find(|channel| channel.id == id) else { continue };

            self.channel_days += 1;
            self.depleted_days += usize::from(channel.local_sat < channel.capacity_sat / 10);

            if channel.can_send_sat >= DEPLETION_MIN_SPENDABLE_SAT {
                self.depletions.push(DepletionForecast {
                    channel_index,
                    at_s: now_s,
                    spendable_sat: channel.can_send_sat,
                    probability: self.forecasts.depletion_probability(id, WEEK_S),
                    median_s: medians.get(&id).map(|median| median.as_secs()),
                    depleted_after_s: None,
                });
            }

            if let Some(daily_msat) = demands.get(&id)
                && channel.can_send_sat >= DEMAND_MIN_SPENDABLE_SAT
            {
                self.demands.push(DemandForecast {
                    channel_index,
                    at_s: now_s,
                    forecast_sat: 7.0 * *daily_msat as f64 / 1e3,
                    last_week_sat: sold_sat(node, own, now_s - WEEK_S),
                    sold_sat: 0.0,
                });
            }
        }
        Ok(())
    }

    /// Adds the outcomes. Drops each forecast whose week ends after the run, or after its channel
    /// has closed.
    pub fn close(&mut self, node: &RoutingNode, end_s: u64) {
        let has_outcome = |channel_index: usize, at_s: u64| {
            at_s + WEEK_S <= node.channels[channel_index].closed_s.unwrap_or(end_s)
        };

        self.demands.retain(|demand| has_outcome(demand.channel_index, demand.at_s));
        for demand in &mut self.demands {
            demand.sold_sat = sold_sat(node, &node.channels[demand.channel_index], demand.at_s);
        }

        self.depletions.retain(|depletion| has_outcome(depletion.channel_index, depletion.at_s));
        for depletion in &mut self.depletions {
            let times_s = node.channels[depletion.channel_index].depleted_s.iter();
            let after_s = times_s.filter_map(|at_s| at_s.checked_sub(depletion.at_s)).min();
            depletion.depleted_after_s = after_s.filter(|after_s| *after_s < WEEK_S);
        }
    }

    pub fn depleted_percent(&self) -> f64 {
        100.0 * self.depleted_days as f64 / self.channel_days as f64
    }

    fn squared_error(&self, forecast: fn(&DemandForecast) -> f64) -> f64 {
        self.demands.iter().map(|demand| (forecast(demand) - demand.sold_sat).powi(2)).sum()
    }

    /// The RMSE of using last week's outflow as the forecast, relative to the RMSE of forecasting
    /// zero.
    pub fn last_week_error(&self) -> f64 {
        (self.squared_error(|demand| demand.last_week_sat) / self.squared_error(|_| 0.0)).sqrt()
    }

    /// The number of depletion forecasts that `is_counted` selects.
    fn count(&self, is_counted: fn(&DepletionForecast) -> bool) -> f64 {
        self.depletions.iter().filter(|depletion| is_counted(depletion)).count() as f64
    }
}

impl DepletionForecast {
    fn outcome(&self) -> f64 {
        f64::from(self.depleted_after_s.is_some())
    }

    /// Whether the channel was depleted by the forecast median time.
    fn came_true(&self) -> bool {
        self.depleted_after_s.zip(self.median_s).is_some_and(|(after_s, by_s)| after_s <= by_s)
    }

    /// Groups balances into classes that each span a factor of two.
    const fn balance_class(&self) -> u32 {
        (self.spendable_sat / DEPLETION_MIN_SPENDABLE_SAT).ilog2()
    }
}

/// The scores of all seeds together; none if the runs are shorter than a week.
pub fn scores(logs: &[&ForecastLog]) -> Vec<(String, Measured)> {
    // The baseline forecast knows, with hindsight, how often each class of balance was depleted.
    let mut outcomes: BTreeMap<u32, Vec<f64>> = BTreeMap::new();
    for depletion in logs.iter().flat_map(|log| &log.depletions) {
        outcomes.entry(depletion.balance_class()).or_default().push(depletion.outcome());
    }
    if outcomes.is_empty() {
        return Vec::new();
    }

    let frequencies: BTreeMap<u32, f64> =
        outcomes.iter().map(|(class, outcomes)| (*class, Figure::of(outcomes).mean)).collect();
    let brier = |probability: &dyn Fn(&DepletionForecast) -> f64| {
        let error =
            |depletion: &DepletionForecast| (probability(depletion) - depletion.outcome()).powi(2);
        ratio(logs, |log| log.depletions.iter().map(error).sum(), |log| log.count(|_| true))
    };

    // The RMSE relative to that of forecasting zero. The confidence interval of the squared errors
    // is carried through the square root by the delta method.
    let relative_rmse = |forecast: fn(&DemandForecast) -> f64| {
        let squares =
            ratio(logs, |log| log.squared_error(forecast), |log| log.squared_error(|_| 0.0));
        let mean = squares.mean.sqrt();
        let ci95 = if mean > 0.0 { squares.ci95 / (2.0 * mean) } else { 0.0 };
        Measured { mean, ci95, by_seed: squares.by_seed.into_iter().map(f64::sqrt).collect() }
    };

    let announced = |log: &&ForecastLog| log.count(|depletion| depletion.median_s.is_some());
    let came_true = |log: &&ForecastLog| 100.0 * log.count(DepletionForecast::came_true);
    let scores = [
        ("demand_error", relative_rmse(|demand| demand.forecast_sat)),
        ("last_week_demand_error", relative_rmse(|demand| demand.last_week_sat)),
        ("depletion_forecasts", exactly(logs.iter().map(announced).sum())),
        ("depletion_true_percent", ratio(logs, came_true, announced)),
        ("depletion_brier", brier(&|depletion| depletion.probability)),
        ("balance_brier", brier(&|depletion| frequencies[&depletion.balance_class()])),
    ];
    scores.into_iter().map(|(name, figure)| (name.to_owned(), figure)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecasts_are_scored_against_zero_and_against_the_balance_alone() {
        let demand = |forecast_sat, sold_sat| DemandForecast {
            channel_index: 0,
            at_s: 0,
            forecast_sat,
            last_week_sat: 0.0,
            sold_sat,
        };
        let depletion = |probability, median_s, depleted_after_s| DepletionForecast {
            channel_index: 0,
            at_s: 0,
            spendable_sat: 60_000,
            probability,
            median_s,
            depleted_after_s,
        };
        let log = ForecastLog {
            demands: vec![demand(3.0, 6.0), demand(4.0, 8.0)],
            depletions: vec![
                depletion(1.0, Some(100), Some(100)),
                depletion(1.0, Some(100), Some(101)),
                depletion(0.0, None, None),
                depletion(0.5, None, None),
            ],
            ..ForecastLog::default()
        };
        let means: Vec<f64> = scores(&[&log]).iter().map(|(_, figure)| figure.mean).collect();
        assert_eq!(means, [0.5, 1.0, 2.0, 50.0, 0.0625, 0.25]);
        assert!(scores(&[&ForecastLog::default()]).is_empty());
    }
}
