//! Reads lnd's mission control, which records the results of past payments between node pairs.

use super::Payments;
use super::method::QUERY_MISSION_CONTROL;
use crate::lnd::error::Result;
use crate::lnd::proto::routerrpc;
use debal_types::NodeKey;

/// The last success or the last failure of an HTLC from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PairResult {
    /// The node that forwards.
    pub from: NodeKey,
    /// The next node.
    pub to: NodeKey,
    /// The largest amount that passed, or the smallest that failed.
    pub amount_msat: u64,
    /// Whether it passed.
    pub passed: bool,
    /// Unix seconds.
    pub at_s: u64,
}

/// A pair's last success and last failure. If a failure was not caused by a lack of balance, lnd
/// records it without an amount, and it is left out here.
fn results(pair: &routerrpc::PairHistory) -> [Option<PairResult>; 2] {
    let positive = |value: i64| u64::try_from(value).ok().filter(|value| *value > 0);
    let history = pair.history.unwrap_or_default();
    let result = |passed, amount_msat, at_s| {
        Some(PairResult {
            from: NodeKey(pair.node_from.as_slice().try_into().ok()?),
            to: NodeKey(pair.node_to.as_slice().try_into().ok()?),
            amount_msat: positive(amount_msat)?,
            passed,
            at_s: positive(at_s)?,
        })
    };
    [
        result(true, history.success_amt_msat, history.success_time),
        result(false, history.fail_amt_msat, history.fail_time),
    ]
}

impl Payments {
    /// The results that mission control holds.
    ///
    /// # Errors
    /// [`crate::lnd::Error::Denied`] if the macaroon lacks `QueryMissionControl`.
    pub async fn mission_control(&self) -> Result<Vec<PairResult>> {
        let request = routerrpc::QueryMissionControlRequest {};
        let response: routerrpc::QueryMissionControlResponse =
            self.lnd.call(QUERY_MISSION_CONTROL, &request).await?;
        Ok(response.pairs.iter().flat_map(results).flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_without_an_amount_and_malformed_pairs_are_left_out() {
        let history = routerrpc::PairData {
            fail_time: 9,
            fail_amt_msat: 0,
            success_time: 8,
            success_amt_msat: 5_000,
        };
        let mut pair = routerrpc::PairHistory {
            node_from: vec![2; 33],
            node_to: vec![3; 33],
            history: Some(history),
        };
        let amounts = results(&pair).map(|result| result.map(|result| result.amount_msat));
        assert_eq!(amounts, [Some(5_000), None]);
        pair.node_to.pop();
        assert_eq!(results(&pair), [None; 2]);
    }
}
