//! The parts of a cycle's score that benchmarks vary (L12), and the models that replace ours.

use crate::group::CyclePlanner;
use debal_learn::gnn::balances::BalanceModel;
use debal_learn::gnn::demand::DemandGnn;
use debal_protocol::cycles::demand::Forecaster;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::sync::Arc;

const DEFAULT_HTLC_PRICE: u32 = 400_000;

/// A leader's models, forecast and price.
#[derive(Clone, Debug)]
pub struct Scoring {
    /// The source of the forecast. `None` uses the GNN if the prior does, and otherwise the counts.
    pub forecaster: Option<Forecaster>,
    /// Exact counts by sender and receiver, in place of those that the members publish.
    pub exact_forwards: Option<Arc<BTreeMap<[NodeKey; 2], u32>>>,
    /// The score that each HTLC must bring, in units of worth.
    pub htlc_price: u32,
    /// A model of balances that replaces the built-in estimator.
    pub balance_model: Option<BalanceModel>,
    /// A model of demand that replaces the built-in forecast.
    pub demand_model: Option<DemandGnn>,
}

impl Default for Scoring {
    fn default() -> Self {
        Self {
            forecaster: None,
            exact_forwards: None,
            htlc_price: DEFAULT_HTLC_PRICE,
            balance_model: None,
            demand_model: None,
        }
    }
}

impl CyclePlanner {
    /// Sets the planner's models, forecast and price.
    #[must_use]
    pub fn with_scoring(self, scoring: Scoring) -> Self {
        Self { scoring, ..self }
    }
}
