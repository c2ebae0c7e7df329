//! A node that applies a policy update, but then fails the status change.
//!
//! The node is an in-memory stub; the other tests cover the real protocols.

use async_trait::async_trait;
use debal_fees::state::{NodeState, Policy};
use debal_fees::{Needs, PolicyUpdate, Status};
use debal_fees_manager::history::{Change, ChangeState, FeeHistory, ForwardRow, Intent, Origin};
use debal_fees_manager::{Cycles, FeeManager, FeeNode, NodeError, Outcome, Pace, Target, recorded};
use std::sync::Mutex;

/// Accepts every policy update, and returns `switch` for a status change.
struct StubNode {
    policy: Mutex<Policy>,
    switch: Result<(), NodeError>,
}

#[async_trait]
impl FeeNode for StubNode {
    async fn state(&self, _: i64, _: &Needs) -> Result<NodeState, NodeError> {
        Err(NodeError::Broken("not asked here".to_owned()))
    }

    async fn forwards(&self, _: i64, _: i64) -> Result<Vec<ForwardRow>, NodeError> {
        Ok(Vec::new())
    }

    async fn update(&self, _: Target<'_>, update: &PolicyUpdate) -> Result<(), NodeError> {
        self.policy.lock().unwrap().fee_ppm = i64::try_from(update.fee_ppm).unwrap();
        Ok(())
    }

    async fn switch(&self, _: Target<'_>, _: Status) -> Result<(), NodeError> {
        self.switch.clone()
    }

    async fn policy(&self, _: u64) -> Result<Option<Policy>, NodeError> {
        Ok(Some(*self.policy.lock().unwrap()))
    }
}

/// Stores a confirmed change of both the fee and the status, and returns the node after it.
fn confirmed_change(history: &FeeHistory, switch: Result<(), NodeError>) -> (StubNode, Change) {
    let now = Policy { fee_ppm: 900, disabled: true, ..Policy::default() };
    let old = recorded(&Policy { fee_ppm: 100, ..Policy::default() });
    let intent = Intent {
        run: None,
        channel: 7,
        origin: Origin::Rules,
        at_s: 10,
        reason: None,
        undoes: None,
        rules_digest: "digest",
        old: Some(old),
        new: recorded(&now),
    };
    let id = history.decide(&intent).unwrap();
    history.ended(id, ChangeState::Confirmed, 10, None).unwrap();
    let change = history.confirmed(7, 1).unwrap().remove(0);
    (StubNode { policy: Mutex::new(now), switch }, change)
}

#[tokio::test]
async fn an_outage_between_policy_and_status_leaves_the_change_pending() {
    let directory = tempfile::tempdir().unwrap();
    let open = || FeeHistory::open(&directory.path().join("fees.db")).unwrap();
    let (node, change) = confirmed_change(&open(), Err(NodeError::Unavailable("gone".to_owned())));
    let manager = FeeManager::new(&node, open(), Pace::MANUAL, Cycles::NONE);
    assert!(manager.undo(&change, "point", "revenue fell", 20).await.is_err());

    // The fees have been applied, so the change must not be recorded as unsent.
    assert_eq!(manager.history().open_changes().unwrap().len(), 1);
    assert_eq!(manager.recover(30).await.unwrap().len(), 1);
    let newest = manager.history().confirmed(7, 1).unwrap().remove(0);
    assert_eq!((newest.origin, newest.new.fee_ppm), (Origin::Rollback, 100));
}

#[tokio::test]
async fn a_rejected_status_is_reported_and_the_applied_fees_are_recorded() {
    let directory = tempfile::tempdir().unwrap();
    let open = || FeeHistory::open(&directory.path().join("fees.db")).unwrap();
    let (node, change) =
        confirmed_change(&open(), Err(NodeError::Refused("the link is down".to_owned())));
    let manager = FeeManager::new(&node, open(), Pace::MANUAL, Cycles::NONE);
    let undone = manager.undo(&change, "point", "revenue fell", 20).await.unwrap();
    assert!(matches!(undone.outcome, Outcome::Refused(_)), "{undone:?}");
    assert!(manager.history().is_undone(change.id).unwrap());
    assert_eq!(manager.history().open_changes().unwrap(), []);
}
