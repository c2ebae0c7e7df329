//! The inputs of a pass other than balances: forwards and fee rules, and the quotes of cycles and
//! swaps.

use super::cycles::CycleQuotes;
use super::fee_rules::{FeeRules, no_rules};
use crate::fees::judge::judge_some;
use crate::v1::steering::Insights;
use crate::v1::swaps::Buyer;
use crate::worth::Model;
use async_trait::async_trait;
use debal_fees::{NodeState, Rules};
use debal_fees_history::ForwardRow;
use debal_keeper::{GroupOffers, GroupTerms, StateSource};
use debal_liquidity::{Method, Need, Quote, Reason};
use debal_protocol::config::Liquidity;
use debal_rebalance::node::Graph;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Feeds the value of liquidity under the fee rules into the offers for cycles.
pub(crate) struct CycleValuation {
    pub(crate) board: Insights,
    pub(crate) liquidity: Liquidity,
    pub(crate) model: Model,
}

/// The inputs of a pass.
pub(super) struct Methods<'a> {
    /// `None` for a node whose fees cannot be read.
    pub(super) fees: Option<FeeRules<'a>>,
    /// A member goes on without fees and forwards: its macaroon may allow only cycles and swaps.
    pub(super) fees_optional: bool,
    pub(super) fees_failed: bool,
    pub(super) cycles: Option<CycleQuotes>,
    pub(super) valuation: Option<CycleValuation>,
    pub(super) swaps: Option<Buyer>,
    pub(super) forwarded: Option<Arc<crate::group::cycles::Handle>>,
    /// The channels that the group has left to this round's passes.
    pub(super) planned: BTreeSet<u64>,
    /// When the pass began, in Unix milliseconds.
    pub(super) started_ms: u64,
}

impl Methods<'_> {
    /// Forwards that came in since this was last called.
    pub(super) fn forwards(&mut self) -> Vec<ForwardRow> {
        self.fees.as_mut().map(FeeRules::forwards).unwrap_or_default()
    }

    fn value_for_cycles(&self, rules: &Rules, state: &NodeState) {
        let Some((valuation, cycles)) = self.valuation.as_ref().zip(self.cycles.as_ref()) else {
            return;
        };
        let (CycleValuation { board, liquidity, model }, valued) =
            (valuation, cycles.valued_by_demand());
        board.judged(judge_some(rules, state, liquidity, model, |id| valued.contains(&id)));
    }
}

/// A node without fees or forwards. Only the operator's targets make needs then.
fn without_fees(now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
    let node = json!({ "pubkey": "", "version": "", "block_height": 0, "now": now_s });
    let state = serde_json::from_value(json!({ "node": node, "channels": [] }));
    Ok((Arc::new(no_rules()?), state.map_err(|error| error.to_string())?))
}

#[async_trait(?Send)]
impl StateSource for Methods<'_> {
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        if let Some(cycles) = &mut self.cycles {
            cycles.refresh().await;
        }
        let Some(fees) = &mut self.fees else { return without_fees(now_s) };
        let read = fees.state(now_s).await;
        let warned = std::mem::replace(&mut self.fees_failed, read.is_err());
        match read {
            Ok((rules, state)) => {
                self.value_for_cycles(&rules, &state);
                Ok((rules, state))
            }
            Err(why) if self.fees_optional => {
                if !warned {
                    tracing::warn!(
                        why,
                        "earnings and demand are unknown; the macaroon needs `observe`"
                    );
                }
                without_fees(now_s)
            }
            Err(why) => Err(why),
        }
    }

    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>> {
        let cycle = self.cycles.as_mut().and_then(|cycles| cycles.quote(need));
        let offline = self.cycles.as_ref().is_some_and(|it| it.agent_is_offline(need.channel));
        let swap = match &self.swaps {
            // The request would be lost, and the next one would have to wait for blocks.
            Some(_) if offline => {
                let text = "the peer's agent is offline".to_owned();
                Some(Err(Reason::Unavailable { method: Method::Swap, text }))
            }
            Some(buyer) => buyer.quote(need).await,
            None => None,
        };
        cycle.into_iter().chain(swap).collect()
    }

    async fn group(&mut self) -> Option<GroupTerms> {
        let mut terms = self.forwarded.as_ref()?.terms().await?;
        terms.planned.clone_from(&self.planned);
        Some(terms)
    }

    fn offer(&mut self, offers: GroupOffers, graph: Option<&Graph>) {
        if let Some(cycles) = &self.forwarded {
            cycles.offer(offers, graph, self.started_ms);
        }
    }

    async fn elsewhere(&mut self) -> [u64; 2] {
        if let Some(spent) = self.forwarded.as_ref().map(|cycles| cycles.spent()) {
            return [spent.hour_msat, spent.day_msat];
        }
        let core = self.cycles.as_ref().and_then(|cycles| cycles.core.as_ref());
        core.map_or([0, 0], |core| [core.fees.hour_msat, core.fees.day_msat])
    }
}
