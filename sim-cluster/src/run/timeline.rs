//! Records each epoch's election, requests and cycles, for the live page and the report. Nodes are
//! identified by their numbers.

use super::estimates::HiddenBalance;
use crate::fault::Fault;
use crate::group::{CycleRow, LoanScore, Outcome};
use crate::nodes::{Balances, Hop};
use debal_liquidity::status::ElectionStatus;
use debal_protocol::cycles::Scorer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A long-running cluster keeps only this many epochs, with their faults.
const EPOCHS_KEPT: usize = 500;
/// The planner multiplies a cycle's probability by this for each non-member on its route.
const ONLINE: f64 = debal_protocol::cycles::Cycle::ONLINE_PPM as f64 / 1e6;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Timeline {
    /// The oldest first.
    pub(crate) epochs: Vec<EpochRecord>,
    pub(crate) faults: Vec<FaultRecord>,
    /// The last two readings of the balances, the older first. A cycle that is seen for the first
    /// time began after the older one, which therefore gives its balances before.
    #[serde(skip)]
    readings: [Balances; 2],
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FaultRecord {
    pub(crate) fault: Fault,
    pub(crate) at_s: u64,
    pub(crate) epoch: u64,
    pub(crate) effect: String,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EpochRecord {
    pub(crate) epoch: u64,
    pub(crate) requests: Vec<RequestRecord>,
    /// The most summaries of this epoch that the polled agent has held. It is 0 in reports of older
    /// versions.
    #[serde(default)]
    pub(crate) summaries: usize,
    /// The number of channel directions whose `max_htlc` a member had lowered when the epoch began.
    #[serde(default)]
    pub(crate) lowered_limits: usize,
    pub(crate) election: Option<ElectionStatus>,
    /// The election on the smaller side of a partition.
    pub(crate) minority_election: Option<ElectionStatus>,
    /// The certificates of those two elections. They are saved as files beside the report.
    #[serde(skip)]
    pub(crate) certificates: BTreeMap<Side, String>,
    /// Why the leader's first plan had no cycle.
    pub(crate) empty_reason: Option<String>,
    pub(crate) cycles: Vec<CycleRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) hidden_balances: Vec<HiddenBalance>,
}

/// A side of a partition. Without a partition, all members are the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Majority,
    Minority,
}

impl EpochRecord {
    /// Records an election, unless another leader is recorded for that side already, and returns
    /// whether it did. After a fault, a different agent may be polled, which may have missed the
    /// election or seen another.
    pub(super) fn record_election(&mut self, side: Side, election: ElectionStatus) -> bool {
        let recorded = match side {
            Side::Majority => &mut self.election,
            Side::Minority => &mut self.minority_election,
        };
        let known_leader = recorded.as_ref().and_then(|known| known.leader.as_ref());
        if known_leader.is_some() && known_leader != election.leader.as_ref() {
            return false;
        }

        *recorded = Some(election);
        true
    }
}

/// A threshold that a member has crossed.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RequestRecord {
    pub(crate) node: usize,
    /// The other end of the channel; `None` for the whole node.
    pub(crate) peer: Option<usize>,
    /// The cause, as the agent's status names it.
    pub(crate) cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) learned_need: Option<LearnedNeed>,
}

/// The amounts that the learned policy chose to rebalance for a request, and that the agent's fixed
/// rule would have chosen. Either amount may be zero.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LearnedNeed {
    pub(crate) amount_msat: u64,
    pub(crate) rule_amount_msat: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CycleRecord {
    pub(crate) id: String,
    pub(crate) round: u8,
    pub(crate) amount_msat: u64,
    /// The leader's estimate that it succeeds.
    pub(crate) probability_ppm: u32,
    /// `None` in reports of older versions.
    #[serde(default)]
    pub(crate) factors: Option<ScoreFactors>,
    pub(crate) scorer: Scorer,
    pub(crate) loan_score: Option<LoanScore>,
    pub(crate) route: Vec<HopRecord>,
    pub(crate) outcome: Outcome,
    pub(crate) reason: Option<String>,
    /// An index into `route`.
    pub(crate) failed_hop: Option<usize>,
    /// Whether the fault `fail-hop` failed it. Only then were other payments paused between the
    /// readings of the balances before and after.
    pub(crate) injected: bool,
}

/// The two factors of a cycle's probability of success.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ScoreFactors {
    /// The probability that every hop has enough balance. Only this factor comes from the balance
    /// estimator.
    pub(crate) liquidity_ppm: u32,
    /// The probability that every non-member is online: a fixed allowance.
    pub(crate) online_ppm: u32,
}

impl ScoreFactors {
    fn of(row: &CycleRow) -> Self {
        let non_members = row.hops.saturating_sub(row.members);
        let online = ONLINE.powi(non_members as i32);
        Self {
            liquidity_ppm: (f64::from(row.probability_ppm) / online).min(1e6).round() as u32,
            online_ppm: (1e6 * online).round() as u32,
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HopRecord {
    #[serde(flatten)]
    pub(crate) hop: Hop,
    /// The leader's estimate that the hop has enough balance. `None` for a hop that a member has
    /// offered, because its balance is known.
    pub(crate) probability_ppm: Option<u32>,
    /// The sender's balance before the cycle.
    pub(crate) before_msat: Option<u64>,
    /// The sender's balance after a rollback.
    pub(crate) after_msat: Option<u64>,
}

/// A rolled-back cycle, and the next plan that had a cycle.
#[derive(Serialize)]
pub(crate) struct Rollback<'a> {
    pub(crate) epoch: u64,
    pub(crate) cycle: &'a CycleRecord,
    pub(crate) next_plan: Option<Plan<'a>>,
}

#[derive(Serialize)]
pub(crate) struct Plan<'a> {
    pub(crate) epoch: u64,
    pub(crate) round: u8,
    pub(crate) cycles: Vec<&'a CycleRecord>,
}

impl CycleRecord {
    fn new(row: &CycleRow, hops: Vec<Hop>, before: &Balances) -> Self {
        let route = hops.into_iter().zip(&row.route).map(|(hop, planned)| HopRecord {
            hop,
            probability_ppm: planned.probability_ppm,
            before_msat: before.of_sender(hop),
            after_msat: None,
        });
        Self {
            id: row.id.clone(),
            round: row.round.unwrap_or(0),
            amount_msat: row.amount_msat,
            probability_ppm: row.probability_ppm,
            factors: Some(ScoreFactors::of(row)),
            scorer: row.scorer,
            loan_score: row.loan_score,
            route: route.collect(),
            outcome: Outcome::Pending,
            reason: None,
            failed_hop: None,
            injected: false,
        }
    }

    /// Updates the cycle from a member's row. A member that missed the opener's report lists the
    /// cycle as refused, so a commit or a failure at a known hop is never replaced.
    fn update(&mut self, row: &CycleRow) {
        self.loan_score = self.loan_score.or(row.loan_score);
        let is_final = self.outcome == Outcome::Committed || self.failed_hop.is_some();
        if row.outcome != Outcome::Pending && !is_final {
            self.outcome = row.outcome;
            self.reason.clone_from(&row.reason);
            self.failed_hop = row.failed_hop;
        }
    }

    /// Whether a hop's balance was in no member's summary.
    pub(crate) fn has_hidden_hop(&self) -> bool {
        self.route.iter().any(|hop| hop.probability_ppm.is_some())
    }

    /// Whether every balance on the route was the same after the rollback as before the cycle.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.route.iter().all(|hop| hop.after_msat.is_some() && hop.after_msat == hop.before_msat)
    }
}

impl Timeline {
    pub(crate) fn current_epoch(&self) -> Option<u64> {
        self.epochs.last().map(|record| record.epoch)
    }

    pub(crate) fn epoch_mut(&mut self, epoch: u64) -> &mut EpochRecord {
        let found = self.epochs.binary_search_by_key(&epoch, |record| record.epoch);
        let index = found.unwrap_or_else(|index| {
            self.epochs.insert(index, EpochRecord { epoch, ..EpochRecord::default() });
            index
        });
        &mut self.epochs[index]
    }

    /// Adds or updates a cycle. `keys` has the Lightning key of every node.
    pub(crate) fn record_cycle(
        &mut self,
        row: &CycleRow,
        keys: &[String],
    ) -> Option<&mut CycleRecord> {
        if !self.epoch_mut(row.epoch).cycles.iter().any(|cycle| cycle.id == row.id) {
            let record = CycleRecord::new(row, row.hops_among(keys)?, &self.readings[0]);
            self.epoch_mut(row.epoch).cycles.push(record);
        }
        let record =
            self.epoch_mut(row.epoch).cycles.iter_mut().find(|cycle| cycle.id == row.id)?;
        record.update(row);
        Some(record)
    }

    /// Records a cycle that was failed on purpose, with the balances before and after.
    pub(crate) fn record_injected(
        &mut self,
        row: &CycleRow,
        keys: &[String],
        before: &Balances,
        after: &Balances,
    ) -> Option<&CycleRecord> {
        let cycle = self.record_cycle(row, keys)?;
        cycle.injected = true;
        for record in &mut cycle.route {
            record.before_msat = before.of_sender(record.hop);
            record.after_msat = after.of_sender(record.hop);
        }
        Some(cycle)
    }

    /// Stores a new reading of the balances, and uses it as `after_msat` for each rolled-back cycle
    /// that lacks that. Also forgets the epochs beyond [`EPOCHS_KEPT`].
    pub(crate) fn record_balances(&mut self, balances: Balances) {
        let cycles = self.epochs.iter_mut().flat_map(|record| &mut record.cycles);
        let rolled_back = cycles.filter(|cycle| cycle.outcome == Outcome::RolledBack);
        for record in rolled_back.flat_map(|cycle| &mut cycle.route) {
            record.after_msat = record.after_msat.or(balances.of_sender(record.hop));
        }
        self.readings[0] = std::mem::replace(&mut self.readings[1], balances);

        let excess = self.epochs.len().saturating_sub(EPOCHS_KEPT);
        if let Some(forgotten) = self.epochs.drain(..excess).next_back() {
            self.faults.retain(|fault| fault.epoch > forgotten.epoch);
        }
    }

    pub(crate) fn cycles(&self) -> impl Iterator<Item = (u64, &CycleRecord)> {
        self.epochs
            .iter()
            .flat_map(|record| record.cycles.iter().map(|cycle| (record.epoch, cycle)))
    }

    pub(crate) fn has_hidden_hop(&self) -> bool {
        self.cycles().any(|(_, cycle)| cycle.has_hidden_hop())
    }

    /// The rollback that the report shows as an example: the newest injected one, or else the
    /// newest whose failed hop is known.
    pub(crate) fn featured_rollback(&self) -> Option<Rollback<'_>> {
        let failed = self.cycles().filter(|(_, cycle)| cycle.failed_hop.is_some());
        let (epoch, cycle) = failed.max_by_key(|(_, cycle)| cycle.injected)?;

        let rounds = self.cycles().map(|(epoch, cycle)| (epoch, cycle.round));
        let next = rounds.filter(|round| *round > (epoch, cycle.round)).min();
        let next_plan = next.map(|(epoch, round)| {
            let planned =
                self.cycles().filter(|(other, cycle)| *other == epoch && cycle.round == round);
            Plan { epoch, round, cycles: planned.map(|(_, cycle)| cycle).collect() }
        });
        Some(Rollback { epoch, cycle, next_plan })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::ChannelId;
    use serde_json::json;

    fn record(timeline: &mut Timeline, round: u8, outcome: &str) {
        let hop = |node| json!({ "node": node, "channel": "0x0x1" });
        let row = json!({
            "id": round.to_string(), "epoch": 7, "round": round, "amount_msat": 9, "hops": 2,
            "route": [hop("a"), hop("b")], "members": 2, "through_non_members": false,
            "scorer": "model", "probability_ppm": 1, "outcome": outcome,
            "failed_hop": (outcome == "rolled_back").then_some(1),
        });
        timeline.record_cycle(&serde_json::from_value(row).unwrap(), &["a".into(), "b".into()]);
    }

    fn read(timeline: &mut Timeline, msat: u64) {
        let mut balances = Balances::default();
        balances.set(0, ChannelId(1), msat);
        timeline.record_balances(balances);
    }

    #[test]
    fn the_allowance_for_offline_nodes_is_no_part_of_the_estimate() {
        let row = json!({
            "id": "1", "epoch": 7, "amount_msat": 9, "route": [], "hops": 5, "members": 3,
            "through_non_members": true, "scorer": "model", "probability_ppm": 480_200,
            "outcome": "committed",
        });

        let factors = ScoreFactors::of(&serde_json::from_value(row).unwrap());
        assert_eq!(factors, ScoreFactors { liquidity_ppm: 500_000, online_ppm: 960_400 });
    }

    #[test]
    fn a_rollback_has_the_readings_around_it_and_the_next_plan() {
        let mut timeline = Timeline::default();
        read(&mut timeline, 10);
        read(&mut timeline, 20);
        record(&mut timeline, 0, "rolled_back");
        read(&mut timeline, 30);
        record(&mut timeline, 0, "refused");
        record(&mut timeline, 1, "committed");
        record(&mut timeline, 2, "pending");
        read(&mut timeline, 40);

        let Rollback { cycle, next_plan, .. } = timeline.featured_rollback().unwrap();
        assert_eq!(cycle.outcome, Outcome::RolledBack);
        assert_eq!([cycle.route[0].before_msat, cycle.route[0].after_msat], [Some(10), Some(30)]);
        assert!(!cycle.is_unchanged());
        assert!(next_plan.unwrap().cycles.iter().map(|cycle| cycle.round).eq([1]));
    }
}
