//! What the core needs of an optimiser, which it does not contain.

use crate::effect::PlanRequest;
use crate::market::PriceRule;
use crate::plan::{LeaderPlan, Plan};
use crate::summary::Summary;
use debal_crypto::NodeId;

/// Makes plans, checks those of others, and prices liquidity.
///
/// The three belong together because they must put the same value on a summary (P6): otherwise
/// honest plans are refused. All are pure: the same arguments give the same answer on every member.
pub trait Planner: Send + Sync {
    /// Answers [`Effect::MakePlan`](crate::effect::Effect::MakePlan). That takes longer than a step
    /// may, so the node's driver calls it, never the node.
    fn plan(&self, request: &PlanRequest) -> LeaderPlan;

    /// Recomputes the proof of `plan` from the summaries it was made from, ascending by node.
    ///
    /// # Errors
    /// The name of the first figure or cycle that is false.
    fn check(&self, summaries: &[(NodeId, Summary)], plan: &Plan) -> Result<(), &'static str>;

    /// The arithmetic of price rounds.
    fn price_rule(&self) -> PriceRule;
}
