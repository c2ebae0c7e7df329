//! Adds the fee rules' changes to the approval queue, and reads the approved ones from it.
//!
//! Each change carries the `digest` of the rules that proposed it, so it lapses when they are
//! edited.

use super::report;
use debal_fees::worth::Demand;
use debal_fees_manager::{ChannelRun, Outcome, Pass, Proposal};
use debal_liquidity::status::todo::STAKE_DAYS;
use debal_liquidity::status::{Change, FeeProposal, Proposed};
use debal_liquidity::{FeeChange, FeeChangeState};
use debal_rebalance::manager::{ApprovalQueue, Mode};
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The fee changes in the approval queue.
pub struct Approvals {
    approvals: Arc<ApprovalQueue>,
}

fn proposal(change: &FeeChange) -> Option<Proposal> {
    Proposal::deserialize(&change.proposal).ok()
}

fn change_reason(run: &ChannelRun) -> String {
    if run.learned {
        return run.notes.join("; ");
    }
    let [section, strategy] =
        [&run.section, &run.strategy].map(|name| name.as_deref().unwrap_or("-"));
    let rule = format!("section [{section}] of the fee rules, strategy {strategy}");
    run.notes.iter().fold(rule, |text, note| format!("{text}; {note}"))
}

fn rollback_reason(run: &ChannelRun) -> String {
    format!("automatic rollback: since the last change, {}", run.notes.concat())
}

/// The queue's entry for a change or a rollback under the rules with this digest.
fn fee_change(run: &ChannelRun, reverts: bool, digest: &str) -> FeeChange {
    let verb = if reverts { "Revert" } else { "Change" };
    let mut change = FeeChange::default();
    change.channel = run.chan_id;
    change.proposal = json!(Proposal::from(run));
    change.what = format!("{verb} {}", report::change(run));
    change.why = if reverts { rollback_reason(run) } else { change_reason(run) };
    digest.clone_into(&mut change.digest);
    change
}

impl Approvals {
    /// Opens the queue, and drops its stored fee changes unless the mode is `suggest` and there are
    /// fee rules.
    pub fn open(approvals: Arc<ApprovalQueue>, has_rules: bool) -> Result<Self, String> {
        let are_kept = approvals.policy().mode == Mode::Suggest && has_rules;
        // The time 0 keeps any change from being removed as expired here.
        let dropped = approvals.update(|book| book.retain_fee_changes(0, |_| are_kept));
        dropped.map_err(|error| error.to_string())?;
        Ok(Self { approvals })
    }

    fn mode(&self) -> Mode {
        self.approvals.policy().mode
    }

    /// Removes all fee changes from the queue, for when the fee rules have been removed.
    pub(crate) fn withdraw_all(&self) -> Result<(), String> {
        let emptied = self.approvals.update(|book| book.retain_fee_changes(0, |_| false));
        emptied.map_err(|error| error.to_string())
    }

    /// The approved changes that a pass of these rules may apply; `None` if it needs no approval.
    pub fn approved(&self, digest: &str, now_s: u64) -> Option<Vec<Proposal>> {
        match self.mode() {
            Mode::Act => None,
            Mode::Observe => Some(Vec::new()),
            Mode::Suggest => Some(self.approvals.book(|book| {
                let approved = book.read().fee_changes(FeeChangeState::Approved, now_s);
                approved.filter(|change| change.digest == digest).filter_map(proposal).collect()
            })),
        }
    }

    /// Queues the changes that a pass has held back, and returns a sentence for each new proposal.
    pub fn queue_changes(
        &self,
        pass: &Pass,
        digest: &str,
        now_s: u64,
    ) -> Result<Vec<String>, String> {
        // These channels have a change that awaits approval, or the pass did not reach them.
        let is_open =
            |run: &&ChannelRun| run.waits_for_approval() || run.outcome == Outcome::NotReached;
        let runs = pass.applied.channels.iter().chain(&pass.rollbacks);
        let open: BTreeMap<u64, &ChannelRun> =
            runs.filter(is_open).map(|run| (run.chan_id, run)).collect();

        let mode = self.mode();

        // A queued change stays while the rules are the same, and either the pass still wants it or
        // the operator has declined it. Outside `suggest`, only waiting changes stay.
        let is_still_valid = |change: &FeeChange| {
            if mode != Mode::Suggest && change.state != FeeChangeState::Waiting {
                return false;
            }
            let wanted = open.get(&change.channel).zip(proposal(change));
            let wanted = wanted.is_some_and(|(run, proposal)| proposal.fits(run));
            change.digest == digest && (wanted || change.state == FeeChangeState::Declined)
        };

        let proposed = self.approvals.update(|book| {
            book.retain_fee_changes(now_s, is_still_valid);

            let mut sentences = Vec::new();
            let changes = pass.applied.channels.iter().map(|run| (run, false));
            let rollbacks = pass.rollbacks.iter().map(|run| (run, true));
            for (run, reverts) in changes.chain(rollbacks) {
                if !run.waits_for_approval() || book.has_fee_change(run.chan_id) {
                    continue;
                }
                let id = book.propose_fee_change(fee_change(run, reverts, digest), now_s);
                let text = report::change(run);
                sentences.push(match mode {
                    Mode::Suggest => format!("`debal approve {id}` changes {text}"),
                    _ => format!("Would change {text}"),
                });
            }
            sentences
        });
        proposed.map_err(|error| error.to_string())
    }

    /// Approves or declines a change, and describes it; `None` if no pending one has that id.
    pub fn decide(&self, id: &str, approve: bool, now_s: u64) -> Result<Option<String>, String> {
        if self.mode() != Mode::Suggest {
            return Ok(None);
        }
        let decided = self.approvals.update(|book| {
            book.decide_fee_change(id, approve, now_s).map(|change| change.what.clone())
        });
        let what = decided.map_err(|error| error.to_string())?;
        if approve && what.is_some() {
            self.approvals.wake();
        }
        Ok(what)
    }

    /// Lists the changes in `state`, each with an estimate of the fee income that it affects.
    pub fn listed(&self, state: FeeChangeState, now_s: u64) -> Vec<Proposed> {
        let sales_msat: Option<BTreeMap<u64, u64>> = self.approvals.last_pass(|pass| {
            let channels = pass.channels.iter();
            channels
                .map(|(channel, verdict)| {
                    (channel.id, sellable_msat(channel.local_sat, verdict.demand))
                })
                .collect()
        });
        let sales_msat = sales_msat.unwrap_or_default();

        let proposed = |change: &FeeChange, channel: u64| {
            let mut fee = FeeProposal::deserialize(&change.proposal).ok()?;
            let sold_msat = sales_msat.get(&channel).copied().unwrap_or(0);
            fee.channel = ChannelId(channel);
            // A channel that is not in the graph has no known old rate. It counts as 0, so the
            // whole new fee counts as affected income.
            let old_ppm = fee.old.as_ref().map_or(0, |old| old.fee_ppm);
            fee.stake_msat =
                sold_msat.saturating_mul(fee.new.fee_ppm.abs_diff(old_ppm)) / 1_000_000;
            Some(Proposed {
                id: change.id.clone(),
                what: change.what.clone(),
                why: change.why.clone(),
                expires_unix_ms: change.until_s.saturating_mul(1_000),
                change: Change::Fee(fee),
            })
        };

        self.approvals.book(|book| {
            let changes = book.read().fee_changes(state, now_s);
            let ids = book.channel_ids();
            changes.filter_map(|change| proposed(change, ids.current(change.channel))).collect()
        })
    }
}

/// The amount that a channel is expected to forward within [`STAKE_DAYS`]: its outgoing demand,
/// limited by its balance and its inflow.
fn sellable_msat(local_sat: u64, demand: Demand) -> u64 {
    let inflow_msat = demand.in_msat_per_day.saturating_mul(STAKE_DAYS);
    let supply_msat = local_sat.saturating_mul(1_000).saturating_add(inflow_msat);
    demand.out_msat_per_day.saturating_mul(STAKE_DAYS).min(supply_msat)
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_manager::history::Policy;
    use debal_rebalance::manager::book::OPEN_S;
    use debal_rebalance::manager::{SpendingFile, Terms};
    use std::path::Path;

    fn open(directory: &Path, mode: Mode) -> Approvals {
        let terms = Terms {
            mode,
            target_ppm: 0,
            band_ppm: 0,
            floor_ppm: None,
            fee_max_ppm: 0,
            hour_msat: 0,
            day_msat: 0,
            peer_msat: 0,
            cooldown_s: 0,
            demand_days: 1,
            horizon_h: 1,
            margin_ppm: 0,
        };
        let approvals = ApprovalQueue::new(terms, SpendingFile::open(directory).unwrap());
        Approvals::open(Arc::new(approvals), true).unwrap()
    }

    #[test]
    fn an_approval_outlives_a_restart_but_not_its_rules_or_its_mode() {
        let directory = tempfile::tempdir().unwrap();
        let old = Policy::default();
        let open = |mode| open(directory.path(), mode);
        let proposal = Proposal { chan_id: 1, old: Some(old), new: Policy { fee_ppm: 9, ..old } };
        let change = FeeChange {
            proposal: json!(proposal),
            what: "what".to_owned(),
            digest: "rules".to_owned(),
            ..FeeChange::default()
        };
        let queue = open(Mode::Suggest).approvals;
        assert_eq!(queue.update(|book| book.propose_fee_change(change, 0)).unwrap(), "f1");

        let listed = open(Mode::Suggest).listed(FeeChangeState::Waiting, 0);
        assert_eq!(json!(listed)[0]["new"]["fee_ppm"], 9);
        assert_eq!(open(Mode::Suggest).decide("f1", true, OPEN_S), Ok(None));
        assert_eq!(open(Mode::Suggest).decide("f1", true, 0), Ok(Some("what".to_owned())));

        assert_eq!(open(Mode::Suggest).approved("rules", 1), Some(vec![proposal]));
        assert_eq!(open(Mode::Suggest).approved("rules", OPEN_S), Some(Vec::new()));
        assert_eq!(open(Mode::Suggest).approved("other rules", 1), Some(Vec::new()));
        assert_eq!(open(Mode::Observe).approved("rules", 1), Some(Vec::new()));
        let next =
            open(Mode::Suggest).approvals.update(|book| book.propose_fee_change(<_>::default(), 0));
        assert_eq!(next.unwrap(), "f2");
    }

    #[test]
    fn a_stake_counts_no_more_than_the_channel_can_sell() {
        let demand = Demand { out_msat_per_day: 1_000_000, in_msat_per_day: 1_000 };
        assert_eq!(sellable_msat(12_000, demand), 12_090_000);
        assert_eq!(sellable_msat(5_000_000, demand), 90_000_000);
    }
}
