//! The rebate accounts as the operator sees and settles them, in a group or after leaving it.

use super::Handle;
use super::status::sentences::name;
use crate::clock;
use crate::error::ApiError;
use debal_cycles::{Balance, Input, NodeKey};
use debal_liquidity::Mode;
use debal_liquidity::status::UnverifiedRebate;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Less is never billed.
const MIN_PAYMENT_MSAT: u64 = 1_000;
const PING_PAUSE: Duration = Duration::from_secs(1);
/// How long `--settle` waits for an agent outside the group to reply, once the nodes are connected.
const REPLY_DEADLINE: Duration = Duration::from_secs(10);
/// The same with the time to connect them.
const CONNECT_DEADLINE: Duration = Duration::from_secs(120);
/// The wait for the payments lasts an epoch, within these bounds: short epochs need fast links.
const PAYMENT_DEADLINE: RangeInclusive<Duration> =
    Duration::from_secs(15)..=Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);
/// For this long after a replacement, a creditor may bill rebates from before it (D10).
const LOST_RECORDS_MS: u64 = 30 * 86_400_000;

/// Why an account is not settled.
#[derive(Debug, Serialize, thiserror::Error)]
#[serde(tag = "reason", rename_all = "snake_case")]
enum Unsettled {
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
    /// With a member of the group, whose cycles can open the account again at any moment.
    #[error("the payment has not completed yet; see `debal events`")]
    Pending,
    #[error("its agent responds, but the payment has not completed; see `debal events`")]
    Incomplete,
}

const fn is_payable(balance: &Balance) -> bool {
    balance.net_msat.unsigned_abs() >= MIN_PAYMENT_MSAT
}

/// Long enough that a member cannot grind a node key with another's id.
fn approval_id(creditor: NodeKey) -> String {
    format!("rebate-{:.20}", creditor.to_string())
}

impl Handle {
    /// Only a mode that the operator has set stops rebates: debts outlive the membership.
    pub(super) fn is_read_only(&self) -> bool {
        self.config().cycle_mode() == Mode::Observe
    }

    fn online_members(&self) -> BTreeSet<NodeKey> {
        self.members_where(|member| member.online)
    }

    /// The nodes that a statement can reach, in the group or directly.
    pub(super) fn online(&self) -> BTreeSet<NodeKey> {
        let mut online = self.online_members();
        online.extend(self.links.direct.online());
        online
    }

    /// Gives the direct link the nodes that it may hear, and those that it should look for.
    pub(super) fn update_contacts(&self) {
        let online = self.online_members();
        let contact = |balance: &Balance| {
            (balance.member, is_payable(balance) && !online.contains(&balance.member))
        };
        let balances = if self.is_read_only() { Vec::new() } else { self.balances() };
        self.links.direct.set_contacts(&balances.iter().map(contact).collect());
    }

    /// Bills and pays all open rebates, and waits for that for up to three minutes.
    pub(crate) async fn settle(&self) {
        self.state().unroutable.clear();
        self.update_contacts();
        self.links.direct.reset();
        self.await_replies().await;
        let requested_ms = clock::unix_ms();
        self.order(Input::SettleAll).await;
        let epoch_ms = self.groups().iter().map(|group| group.view.epoch_ms).max();
        let epoch = epoch_ms.map_or(Duration::MAX, Duration::from_millis);
        let deadline =
            Instant::now() + epoch.clamp(*PAYMENT_DEADLINE.start(), *PAYMENT_DEADLINE.end());
        // A later cycle may have opened the account again.
        let is_under_way = |balance: &Balance| {
            balance.oldest_ms <= requested_ms
                && matches!(
                    self.unsettled(balance),
                    Some(Unsettled::Pending | Unsettled::Incomplete)
                )
        };
        while self.balances().iter().any(is_under_way) && Instant::now() < deadline {
            sleep(POLL).await;
        }
    }

    async fn await_replies(&self) {
        let direct = &self.links.direct;
        let started = Instant::now();
        let mut connected = started;
        while direct.ping_silent() > 0 && connected.elapsed() < REPLY_DEADLINE {
            sleep(PING_PAUSE).await;
            while direct.is_dialling() && started.elapsed() < CONNECT_DEADLINE {
                sleep(POLL).await;
                connected = Instant::now();
            }
        }
    }

    pub(super) fn has_lost_records(&self) -> bool {
        let links = self.links.all();
        let replaced_at_ms =
            links.iter().filter_map(|link| link.view().borrow().as_ref()?.replaced_at_ms).max();
        replaced_at_ms.is_some_and(|at_ms| clock::unix_ms().saturating_sub(at_ms) < LOST_RECORDS_MS)
    }

    /// The debts from before this node lost its data, which await the operator's decision.
    pub(crate) fn unverified_rebates(&self) -> Vec<UnverifiedRebate> {
        let debts: Vec<_> = self.state().member.unverified_debts().collect();
        let describe = |(creditor, amount_msat)| UnverifiedRebate {
            id: approval_id(creditor),
            alias: self.alias(creditor),
            amount_msat,
        };
        debts.into_iter().map(describe).collect()
    }

    /// Returns whether `id` names such a debt.
    pub(crate) fn decide_rebate(&self, id: &str, approve: bool) -> bool {
        let member = &mut self.state().member;
        let found = member.unverified_debts().find(|(creditor, _)| approval_id(*creditor) == id);
        if let Some((creditor, _)) = found {
            member.decide_unverified_debt(creditor, approve);
        }
        found.is_some()
    }

    fn unsettled(&self, balance: &Balance) -> Option<Unsettled> {
        let member = balance.member;
        if !is_payable(balance) {
            return None;
        }
        let is_unroutable = balance.net_msat < 0 && self.state().unroutable.contains(&member);
        Some(if self.is_read_only() {
            Unsettled::Observe
        } else if !self.online().contains(&member) {
            let error = self.links.direct.error(member);
            error.map_or(Unsettled::Offline, |error| Unsettled::Unreachable { error })
        } else if is_unroutable {
            Unsettled::NoRoute
        } else if self.online_members().contains(&member) {
            Unsettled::Pending
        } else {
            Unsettled::Incomplete
        })
    }

    /// The name of a present or former member, or of any node in the graph.
    pub(super) fn alias(&self, node: NodeKey) -> String {
        let group = self.groups().into_iter().find(|group| group.member(node).is_some());
        if group.is_none()
            && let Some(announced) = self.graph.alias_of(&node.into())
        {
            return name(&announced, &node.to_string());
        }
        self.state().log.name_of(group.as_ref().map(|group| &group.view), node)
    }

    /// The accounts, after settling them or clearing one.
    pub(crate) async fn rebates(
        &self,
        settle: bool,
        clear: Option<&str>,
    ) -> Result<Value, ApiError> {
        if let Some(name) = clear {
            self.order(Input::WriteOff(self.account_to_clear(name)?.member)).await;
        }
        if settle {
            self.settle().await;
        }
        let online = self.online();
        let account = |balance: &Balance| {
            let unsettled = self.unsettled(balance).filter(|_| settle).map(|unsettled| {
                let mut shown = json!(unsettled);
                shown["text"] = json!(unsettled.to_string());
                shown
            });
            json!({
                "online": online.contains(&balance.member),
                "member": balance.member.to_string(),
                "alias": self.alias(balance.member),
                "net_msat": balance.net_msat,
                "disputed_msat": balance.disputed_msat,
                "credit_used_msat": balance.credit_used_msat,
                "cycles": balance.cycles,
                "oldest_unix_ms": balance.oldest_ms,
                "overdue": balance.overdue,
                "settling": balance.settling,
                "unsettled": unsettled,
            })
        };
        Ok(json!({
            "accounts": self.balances().iter().map(account).collect::<Vec<_>>(),
            "credit_member_msat": self.config().credit.per_member_msat,
            "credit_total_msat": self.config().credit.total_msat,
        }))
    }

    /// A member chooses its own alias, so a name that fits two accounts selects neither.
    fn account_to_clear(&self, name: &str) -> Result<Balance, ApiError> {
        let wanted = name.trim().to_lowercase();
        let mut found = self.balances();
        found.retain(|balance| {
            self.alias(balance.member).to_lowercase() == wanted
                || (wanted.len() >= 8 && balance.member.to_string().starts_with(&wanted))
        });
        let refuse = |code, text: &str| Err(ApiError::new(code, format!("{name:?}: {text}")));
        match found[..] {
            [] => refuse("not_found", "no member with that alias or key has outstanding rebates"),
            [one] if one.overdue || one.disputed_msat > 0 => Ok(one),
            [_] => refuse("not_found", "this member has no disputed or overdue rebates"),
            _ => refuse("invalid", "several members have that alias; specify the node key"),
        }
    }
}
