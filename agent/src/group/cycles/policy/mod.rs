//! Decides what the node offers, lends and spends in cycles, and whom it trusts.
//!
//! The liquidity manager and the driver both call the policy, from their own threads. Its locks
//! therefore also guard the protocol's state machines: the `Member`, and each group's
//! `Participant`.

mod budget;
mod customers;
mod group_state;
mod offers;
mod own_payments;
mod passes;
mod private;
mod rebates;
mod trust;
mod turns;
mod unserved;

pub(super) use budget::spent;
pub(super) use customers::{is_forwarding, remove_cycles};
pub(super) use group_state::{GroupState, SharedGroupState};
pub(super) use offers::Offering;
pub(super) use private::OwnChannel;
pub(super) use rebates::{Unsettled, approval_id};
pub(super) use trust::{Standing, TrustChange};
pub(super) use turns::Pause;
pub(super) use unserved::BidResult;

use super::groups::NodeGroups;
use crate::config::ConfigError;
use crate::liquidity::Context;
use crate::sync::lock;
use debal_crypto::Digest;
use debal_protocol::cycles::Member;
use debal_rebalance::manager::ApprovalQueue;
use debal_rebalance::rebates::RebateNode;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::watch;

/// The operator's settings, trust and budget, as they apply to the cycles of all groups.
pub(crate) struct CyclePolicy {
    state: Mutex<State>,
    pub(super) groups: NodeGroups,
    pub(super) approvals: Arc<ApprovalQueue>,
    pub(super) trust: trust::TrustStore,
    pub(super) node: Arc<dyn RebateNode>,
    pub(super) started_at: Instant,
    /// Whether the agent is stopping, and so begins no cycle.
    pub(super) stop: watch::Sender<bool>,
}

/// The protocol's `Member`, and the state that must change under the same lock.
pub(crate) struct State {
    /// Only the driver's thread gives the member an input, so the journal has its records in order.
    pub(super) member: Member,
    pub(super) groups: BTreeMap<Digest, SharedGroupState>,
    /// The node's announced channels, as of the last pass.
    pub(super) public: BTreeSet<u64>,
    /// The creditors that our node has failed to pay since the operator last settled.
    pub(super) unroutable: BTreeSet<NodeKey>,
    /// The error that stopped the driver, if any.
    pub(super) failure: Option<String>,
    /// The channels that another rebalancing method is about to use, each with its peer. Cycles
    /// avoid these peers meanwhile.
    held: BTreeMap<u64, NodeKey>,
    pass: Option<Arc<offers::Pass>>,
    /// The inputs of the pass that is under way.
    pass_inputs: Option<offers::PassInputs>,
    list_change: Option<own_payments::ListChange>,
    turns: turns::Turns,
    /// The number of configuration reloads that changed no ring's list. Any setting can affect a
    /// price, so each such reload withdraws all offers.
    reloads: u64,
    /// The channels whose bids an epoch's plans have not served, until the manager collects them.
    planned: BTreeSet<u64>,
    failed: customers::FailedCycles,
    /// The payment hashes of rebates that have yet to be labelled in the books.
    rebate_hashes: BTreeSet<[u8; 32]>,
}

impl State {
    fn new(member: Member) -> Self {
        Self {
            member,
            groups: BTreeMap::new(),
            public: BTreeSet::new(),
            unroutable: BTreeSet::new(),
            failure: None,
            held: BTreeMap::new(),
            pass: None,
            pass_inputs: None,
            list_change: None,
            turns: turns::Turns::default(),
            reloads: 0,
            planned: BTreeSet::new(),
            failed: customers::FailedCycles::default(),
            rebate_hashes: BTreeSet::new(),
        }
    }
}

impl CyclePolicy {
    /// Reads the stored trust, and charges the journal's cycles to the node's budget.
    pub(super) fn open(
        Context { node, store, feed, .. }: &Context,
        groups: NodeGroups,
        approvals: Arc<ApprovalQueue>,
        member: Member,
    ) -> Result<Self, ConfigError> {
        let policy = Self {
            state: Mutex::new(State::new(member)),
            node: node.rebates()?.into(),
            trust: trust::TrustStore::open(store.directory.clone(), feed.clone(), &groups.config()),
            groups,
            approvals,
            started_at: Instant::now(),
            stop: watch::Sender::new(false),
        };
        // `with_budget` copies the cost of the member's cycles into the spending book.
        policy.with_budget(|_| ());
        Ok(policy)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Runs `act` on the member, with the offers and the epoch of one group selected.
    pub(super) fn with_member<T>(&self, group: Digest, act: impl FnOnce(&mut Member) -> T) -> T {
        self.state().member.in_group(group, act)
    }

    /// A group's state, which is empty if the driver has not begun to run that group.
    pub(super) fn group_state(&self, id: Digest) -> SharedGroupState {
        self.state().groups.get(&id).cloned().unwrap_or_default()
    }

    /// Whether a cycle of ours has not ended.
    pub(crate) fn is_busy(&self) -> bool {
        self.state().member.in_flight().next().is_some()
    }

    /// Begins nothing new, and cancels the payments that are under way.
    pub(super) fn request_stop(&self) {
        self.stop.send_replace(true);
    }
}
