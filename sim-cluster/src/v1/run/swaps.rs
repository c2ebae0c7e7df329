//! Swaps in an arm: the wallets that they draw on, and their audit.
//!
//! The agents' word is held against the other end's, and against the coins in each wallet.

use crate::error::ClusterError;
use crate::launch::{Agent, NodeSpec};
use crate::run::{ClusterAudit, SwapFigures};
use debal_swap::{Outcome, Role, Row};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Every node's coins in both arms: enough that a wallet is seldom the limit. The report says how
/// much was drawn.
pub(crate) const COINS_SAT: [u64; 4] = [12_500_000; 4];
/// Time for open swaps to end after the last payment.
const END_LIMIT: Duration = Duration::from_secs(90);

/// Switches swaps on. A run is much traffic in few blocks: of the limits only the price stays.
pub(crate) fn allow(spec: &NodeSpec) -> Result<(), ClusterError> {
    let largest = COINS_SAT[0] / 2;
    let table =
        format!("\n[swaps]\nenabled = true\nmax_sat = {largest}\nfees_day_sat = {largest}\n");
    // A run's fees never pay for a swap, so the members swap to meet a target.
    let target = "[rebalancing]\nenforce_target = true\ninterval_s = 1\n";
    let written = std::fs::read_to_string(&spec.config).and_then(|text| {
        std::fs::write(&spec.config, text.replacen("[rebalancing]\n", target, 1) + &table)
    });
    written.map_err(|error| ClusterError::io("write", &spec.config, &error))
}

/// Every agent's swaps, once all have ended or the time is over.
pub(super) async fn ended(agents: &[Arc<Agent>]) -> Result<Vec<Vec<Row>>, ClusterError> {
    let deadline = Instant::now() + END_LIMIT;
    loop {
        let asked = futures::future::try_join_all(agents.iter().map(|agent| agent.swaps())).await;
        let rows = asked.map_err(|error| ClusterError::Failed(format!("swaps: {error}")))?;
        if rows.iter().flatten().all(|row| row.outcome.is_some()) || Instant::now() > deadline {
            return Ok(rows);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Audits each node's `rows` against what its wallet has `gained_sat`.
pub(crate) fn audit(
    audit: &mut ClusterAudit,
    rows: &[Vec<Row>],
    gained_sat: &[i64],
) -> SwapFigures {
    let done = |row: &Row| row.outcome == Some(Outcome::Done);
    let mut figures = SwapFigures::default();
    for (node, (own, gained)) in rows.iter().zip(gained_sat).enumerate() {
        let mut should = 0_i64;
        for row in own {
            let other = rows.iter().flatten().find(|it| it.hash == row.hash && it.role != row.role);
            audit.open_locks += u64::from(row.outcome.is_none());
            audit.invariants_checked += 1;
            if done(row) != other.is_some_and(done) {
                audit.violations.push(format!("swap {} completed at one end only", row.hash));
            }
            let moved_sat = if done(row) { row.amount_sat } else { 0 };
            should = should.saturating_sub_unsigned(row.fee_sat);
            figures.fees_sat += row.fee_sat;
            if row.role == Role::Seller {
                should = should.saturating_add_unsigned(moved_sat);
                continue;
            }
            should = should.saturating_sub_unsigned(moved_sat);
            figures.moved_sat += moved_sat;
            figures.done += u64::from(done(row));
            figures.rolled_back += u64::from(row.outcome == Some(Outcome::RolledBack));
        }
        figures.drawn_sat += gained.min(&0).unsigned_abs();
        audit.invariants_checked += 1;
        if *gained != should {
            let text = format!(
                "node {node}'s wallet gained {gained} sat, but its swaps add up to {should}"
            );
            audit.violations.push(text);
        }
    }
    let missing_sat = -gained_sat.iter().sum::<i64>().saturating_add_unsigned(figures.fees_sat);
    audit.lost_msat = audit.lost_msat.saturating_add(missing_sat.saturating_mul(1_000));
    figures
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn audited(seller: &str, gained_sat: [i64; 2]) -> (ClusterAudit, SwapFigures) {
        let rows = [("buyer", "done", 800), ("seller", seller, 0)].map(|(role, outcome, fee)| {
            let row = serde_json::json!({
                "hash": "ab", "channel": "1x1x1", "peer": "02".repeat(33), "role": role,
                "amount_sat": 50_000, "fee_sat": fee, "since": 1, "stage": "", "outcome": outcome,
            });
            vec![serde_json::from_value(row).unwrap()]
        });
        let mut found = ClusterAudit::default();
        let figures = audit(&mut found, &rows, &gained_sat);
        (found, figures)
    }

    #[test]
    fn a_missing_satoshi_and_half_a_swap_are_found() {
        let (found, figures) = audited("done", [-50_800, 50_000]);
        assert_eq!((found.lost_msat, found.violations.len()), (0, 0));
        assert_eq!((figures.done, figures.fees_sat, figures.drawn_sat), (1, 800, 50_800));
        let (found, _) = audited("done", [-50_800, 49_999]);
        assert_eq!((found.lost_msat, found.violations.len()), (1_000, 1));
        assert!(audited("lost", [-50_800, 0]).0.violations[0].contains("one end only"));
    }
}
