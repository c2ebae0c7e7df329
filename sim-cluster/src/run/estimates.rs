//! Records each leader's estimates of the hidden balances, which are those of channels between two
//! non-members, beside the true ones.

use super::testbed::Testbed;
use super::timeline::EpochRecord;
use crate::launch::REQUEST_TIMEOUT;
use crate::measure::ratio;
use crate::scenario::{Scenario, economy};
use debal_plan::topology::Channel;
use debal_rebalance::search::estimator::{BalanceEstimate, Prediction};
use debal_types::ChannelId;
use debal_web::ControlRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A channel between two non-members, at the time of an epoch's first plan.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HiddenBalance {
    /// The channel's position in the graph. All amounts are those of its first end.
    pub(crate) position: usize,
    pub(crate) true_sat: u64,
    /// The leader's quantiles of 10, 50 and 90 %.
    pub(crate) quantiles_sat: [u64; 3],
    pub(crate) is_by_gnn: bool,
    /// Whether the scenario has set the starting balance by design, instead of at random. Such a
    /// channel is left out when the estimators are scored.
    #[serde(default)]
    pub(crate) is_constructed: bool,
    pub(crate) loss_millinats: Losses,
}

/// The log loss of three ways to estimate a balance, each within the bounds that the leader knew:
/// the graph neural network, a rule that the end with the higher fee rate is the emptier one, and a
/// fixed prior.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Losses {
    pub(crate) gnn: Option<u32>,
    pub(crate) rule: u32,
    pub(crate) fixed: u32,
}

#[derive(Deserialize)]
struct PlanResponse {
    estimates: Option<LeaderEstimates>,
}

#[derive(Deserialize)]
struct LeaderEstimates {
    epoch: u64,
    #[serde(with = "debal_types::channel_text")]
    channels: BTreeMap<ChannelId, BalanceEstimate>,
}

impl HiddenBalance {
    /// Compares an estimate with the true balance. An agent estimates the balance of the end with
    /// the smaller key, so the amounts are converted if that is the channel's second end.
    fn new(
        position: usize,
        channel: &Channel,
        keys: &[String],
        estimate: &BalanceEstimate,
        true_sat: u64,
    ) -> Self {
        let is_second_end = keys[channel.ends[0]] > keys[channel.ends[1]];
        let convert =
            |sat| if is_second_end { channel.capacity_sat.saturating_sub(sat) } else { sat };
        let mut quantiles_sat = estimate.quantiles_sat.map(convert);
        quantiles_sat.sort_unstable();

        let true_share = ratio(convert(true_sat), channel.capacity_sat);
        let loss = |prediction: Prediction| (1e3 * prediction.log_loss(true_share)).round() as u32;
        Self {
            position,
            true_sat,
            quantiles_sat,
            is_by_gnn: estimate.is_by_gnn,
            is_constructed: false,
            loss_millinats: Losses {
                gnn: estimate.gnn.map(loss),
                rule: loss(estimate.rule),
                fixed: loss(estimate.fixed),
            },
        }
    }
}

#[derive(Default)]
pub(super) struct EstimateRecorder {
    /// The balances at the previous poll, which serve as the true ones. A plan that first appears
    /// in this poll was made after them, whereas its cycles may already have changed the current
    /// balances.
    earlier_msat: Vec<u64>,
    recorded_epoch: Option<u64>,
}

impl EstimateRecorder {
    /// Fetches the estimates of the leaders of the last two epochs, unless they are recorded
    /// already.
    pub(super) async fn poll(&mut self, testbed: &Testbed<'_>, first_msat: &[u64]) {
        let Testbed { session, graph, keys, .. } = testbed;
        let earlier_msat = std::mem::replace(&mut self.earlier_msat, first_msat.to_vec());
        let is_hidden =
            |channel: &Channel| !channel.ends.iter().any(|end| testbed.members().contains(end));
        if !graph.channels.iter().any(is_hidden) {
            return;
        }

        for leader in self.awaited_leaders(testbed) {
            let Some(estimates) = query(testbed, leader).await else { continue };
            if Some(estimates.epoch) <= self.recorded_epoch {
                continue;
            }
            self.recorded_epoch = Some(estimates.epoch);

            let is_economy = session.experiment.scenario == Scenario::Economy;
            let channels = graph.channels.iter().zip(&earlier_msat).enumerate();
            let hidden = channels.filter_map(|(position, (channel, msat))| {
                let estimate = estimates.channels.get(&channel.id)?;
                is_hidden(channel).then(|| HiddenBalance {
                    is_constructed: is_economy && economy::starts_balanced(channel),
                    ..HiddenBalance::new(position, channel, keys, estimate, msat / 1_000)
                })
            });

            let mut timeline = session.timeline.borrow_mut();
            let mut led_epochs = timeline
                .epochs
                .iter_mut()
                .filter(|record| leader_of(testbed, record) == Some(leader));
            if let Some(record) = led_epochs.rfind(|record| record.epoch == estimates.epoch) {
                record.hidden_balances = hidden.collect();
            }
        }
    }

    /// The leaders of the last two epochs whose estimates are not recorded yet.
    fn awaited_leaders(&self, testbed: &Testbed<'_>) -> Vec<usize> {
        let epochs = &testbed.session.timeline.borrow().epochs;
        epochs[epochs.len().saturating_sub(2)..]
            .iter()
            .filter(|record| Some(record.epoch) > self.recorded_epoch)
            .filter_map(|record| leader_of(testbed, record))
            .collect()
    }
}

fn leader_of(testbed: &Testbed<'_>, record: &EpochRecord) -> Option<usize> {
    testbed.node_of(record.election.as_ref()?.leader.as_ref()?)
}

/// Fetches a leader's estimates. `None` if its agent has not led yet, or has been killed.
async fn query(testbed: &Testbed<'_>, leader: usize) -> Option<LeaderEstimates> {
    let agent = testbed.running_agents().into_iter().find(|agent| agent.index() == leader)?;
    let request = ControlRequest::GroupPlan { group: None };
    agent.call::<PlanResponse>(request, REQUEST_TIMEOUT).await.ok()?.estimates
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_estimate_belongs_to_the_end_with_the_smaller_key() {
        let template = economy::graph().channels.remove(0);
        let channel = Channel { ends: [0, 1], capacity_sat: 1_000, ..template };
        let nearly_empty = json!({
            "quantiles_sat": [10, 20, 50], "is_by_gnn": false, "gnn": null,
            "rule": vec![0.9; 8], "fixed": vec![0.5; 8],
        });
        let estimate = serde_json::from_value(nearly_empty).unwrap();
        let [first, second] = [["02", "03"], ["03", "02"]]
            .map(|keys| HiddenBalance::new(0, &channel, &keys.map(str::to_owned), &estimate, 30));

        assert_eq!(first.quantiles_sat, [10, 20, 50]);
        assert_eq!(first.loss_millinats, Losses { gnn: None, rule: 105, fixed: 693 });
        assert_eq!(second.quantiles_sat, [950, 980, 990]);
        assert_eq!(second.loss_millinats.rule, 2_303);
    }
}
