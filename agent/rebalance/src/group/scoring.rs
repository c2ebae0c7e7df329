//! Settings for how the planner scores cycles (L12). Benchmarks vary them, and other models can
//! replace the built-in ones.

use crate::group::CyclePlanner;
use debal_learn::gnn::balances::BalanceModel;
use debal_learn::gnn::demand::DemandGnn;
use debal_protocol::cycles::demand::Forecaster;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::sync::Arc;

const DEFAULT_HTLC_PRICE: u32 = 400_000;

/// A leader's settings for scoring cycles.
#[derive(Clone, Debug)]
pub struct Scoring {
    /// The source of the demand forecast. `None` uses the GNN if balances are also estimated with
    /// it, and otherwise the members' counts of forwarded payments.
    pub forecaster: Option<Forecaster>,
    /// Exact counts of forwarded payments by sender and receiver, in place of those that the
    /// members publish.
    pub exact_forwards: Option<Arc<BTreeMap<[NodeKey; 2], u32>>>,
    /// The least score for each of its HTLCs at which a free cycle is planned. The score measures
    /// how much the cycle improves the balances, in the units of the `worth` module.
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
    /// Replaces the planner's settings for scoring cycles.
    #[must_use]
    pub fn with_scoring(self, scoring: Scoring) -> Self {
        Self { scoring, ..self }
    }
}
