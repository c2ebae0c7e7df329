//! The rebate accounts: whom to contact about them, and why one is not settled.

use super::CyclePolicy;
use crate::clock;
use debal_liquidity::Mode;
use debal_protocol::cycles::Balance;
use debal_types::NodeKey;
use serde::Serialize;
use std::collections::BTreeSet;

/// The least amount that is billed.
const MIN_PAYMENT_MSAT: u64 = 1_000;

/// Why an account is not settled.
#[derive(Debug, Serialize, thiserror::Error)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub(crate) enum Unsettled {
    #[error("rebalancing.mode is observe, so nothing is billed or paid")]
    Observe,
    #[error("{error}. Connect the two nodes, and try again")]
    Unreachable { error: String },
    #[error(
        "its agent does not respond. It is offline or in observe mode, or it is an earlier \
         release outside your group"
    )]
    Offline,
    #[error("the payment found no route within its fee limit and the budget")]
    NoRoute,
    /// The payment is under way, and the other node is a member of a running group. New cycles can
    /// therefore add to the account at any moment.
    #[error("the payment has not completed yet; see `debal events`")]
    Pending,
    #[error("its agent responds, but the payment has not completed; see `debal events`")]
    Incomplete,
}

const fn is_payable(balance: &Balance) -> bool {
    balance.net_msat.unsigned_abs() >= MIN_PAYMENT_MSAT
}

/// The id by which the operator approves a debt: the first 20 hex digits of the creditor's key.
/// That is too many for a member to search for a node key with the same id as another's.
pub(crate) fn approval_id(creditor: NodeKey) -> String {
    format!("rebate-{:.20}", creditor.to_string())
}

impl CyclePolicy {
    /// Whether the node neither bills nor pays rebates. That requires the operator to have set
    /// `observe` explicitly, because debts must still be settled after the node has left its group.
    pub(super) fn is_read_only(&self) -> bool {
        self.groups.config().mode == Some(Mode::Observe)
    }

    /// The open rebates, by member.
    pub(crate) fn balances(&self) -> Vec<debal_protocol::cycles::Balance> {
        self.state().member.balances(clock::unix_ms())
    }

    /// Tells the direct link, which works outside any group, the nodes with which we have an
    /// account. It accepts messages from all of them, and tries to reach those that have a payable
    /// balance and are not online in a group.
    pub(crate) fn update_contacts(&self) {
        let online = self.groups.online_members();
        let contact = |balance: &Balance| {
            (balance.member, is_payable(balance) && !online.contains(&balance.member))
        };
        let balances = if self.is_read_only() { Vec::new() } else { self.balances() };
        self.groups.links.direct.set_contacts(&balances.iter().map(contact).collect());
    }

    /// Approves or rejects a debt that this node cannot verify because it has lost its data.
    /// Returns `false` if no such debt has the approval id `id`.
    pub(crate) fn decide_rebate(&self, id: &str, approve: bool) -> bool {
        let member = &mut self.state().member;
        let found = member.unverified_debts().find(|(creditor, _)| approval_id(*creditor) == id);
        if let Some((creditor, _)) = found {
            member.decide_unverified_debt(creditor, approve);
        }
        found.is_some()
    }

    pub(crate) fn unsettled(&self, balance: &Balance) -> Option<Unsettled> {
        let member = balance.member;
        if !is_payable(balance) {
            return None;
        }
        let is_unroutable = balance.net_msat < 0 && self.state().unroutable.contains(&member);
        Some(if self.is_read_only() {
            Unsettled::Observe
        } else if !self.groups.online().contains(&member) {
            let error = self.groups.links.direct.error(member);
            error.map_or(Unsettled::Offline, |error| Unsettled::Unreachable { error })
        } else if is_unroutable {
            Unsettled::NoRoute
        } else if self.groups.online_members().contains(&member) {
            Unsettled::Pending
        } else {
            Unsettled::Incomplete
        })
    }

    pub(crate) fn take_rebate_hashes(&self) -> BTreeSet<[u8; 32]> {
        std::mem::take(&mut self.state().rebate_hashes)
    }
}
