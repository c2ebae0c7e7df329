//! The operator's commands: changing trust, and settling rebates in a group or after leaving it.

use super::Handle;
use super::groups::{JoinedGroup, listed_keys};
use super::policy::Unsettled;
use crate::clock;
use crate::error::ApiError;
use crate::group::link::GroupSlot;
use crate::group::status::find_named;
use debal_liquidity::Goal;
use debal_protocol::cycles::{Balance, Input};
use debal_types::NodeKey;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PING_PAUSE: Duration = Duration::from_secs(1);
/// How long `--settle` waits for an agent outside the group to reply, once the nodes are connected.
const REPLY_DEADLINE: Duration = Duration::from_secs(10);
/// How long `--settle` waits for such a reply in all, including the time to connect the nodes.
const CONNECT_DEADLINE: Duration = Duration::from_secs(120);
/// The bounds on the wait for rebate payments, which otherwise lasts one epoch. A group with short
/// epochs has fast links anyway, so it needs less time.
const PAYMENT_DEADLINE: RangeInclusive<Duration> =
    Duration::from_secs(15)..=Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);
/// The minimum number of hex digits in a key prefix that selects an account.
const MIN_KEY_PREFIX: usize = 8;

impl Handle {
    /// Trusts the node with this alias or key, or all members and listed nodes; or revokes that
    /// trust. Without a `slot`, the change applies to every group. A revocation always does.
    pub(crate) fn set_trust(
        &self,
        slot: Option<GroupSlot>,
        name: Option<String>,
        revoke: bool,
    ) -> Result<Value, ApiError> {
        if self.groups.config().goal != Goal::Balance {
            let text = "the goal is earnings, so nothing is lent; see `debal set goal balance`";
            return Err(ApiError::invalid(text));
        }

        let mut groups = self.groups.running();
        self.policy.follow_rosters(&groups);
        groups.retain(|group| slot.is_none_or(|slot| slot == group.link.slot()));
        let named = self.named_nodes(slot, &groups, name.as_deref(), revoke)?;

        let stored = self.policy.set_trust(&named, &groups, revoke);
        self.status.report_trust();
        stored.map_err(|error| ApiError::failed(self.policy.trust.failure_text(&error)))?;

        let members = groups.iter().flat_map(|group| self.status.member_trust(group));
        Ok(json!({ "trusted": members.filter(|member| member.trusted).collect::<Vec<_>>() }))
    }

    /// The nodes to which a change of trust applies: the one that `name` selects, or else all. This
    /// node is never among them.
    fn named_nodes(
        &self,
        slot: Option<GroupSlot>,
        groups: &[JoinedGroup],
        name: Option<&str>,
        revoke: bool,
    ) -> Result<BTreeSet<NodeKey>, ApiError> {
        let mut rings = self.groups.rings().to_vec();
        if let Some(link) = slot.and_then(|slot| self.groups.link(slot)) {
            rings.retain(|ring| link.ring().as_ref() == Some(&ring.name));
        }

        let mut nodes: BTreeSet<NodeKey> = groups.iter().flat_map(JoinedGroup::roster).collect();
        // Trusting all nodes covers only the rosters, so that it cannot restore the trust in a
        // revoked node that the operator does not see there.
        if revoke || name.is_some() {
            nodes.extend(listed_keys(&rings));
        }

        if let Some(name) = name {
            // A full key can be revoked before any list or roster has it.
            let key = name.trim().parse::<NodeKey>().ok().filter(|_| revoke);
            nodes.extend(key);
        }
        if nodes.is_empty() {
            return Err(if self.groups.membership_count() > 0 {
                ApiError::new("unavailable", "the group is not running; see `debal group status`")
            } else {
                let text = "this agent is not in a group; see `debal ring join`, `debal group \
                    create` and `debal group join`";
                ApiError::new("unsupported", text)
            });
        }

        if let Some(name) = name {
            let alias = |node| {
                let member = groups.iter().find_map(|group| group.member(node));
                member.map_or_else(|| self.status.alias(node), |member| member.alias.clone())
            };
            let found = find_named(nodes.iter().map(|node| (*node, alias(*node))), name);
            nodes = [found.map_err(|error| ApiError::new("not_found", error.to_string()))?].into();
        }

        let me = self.status.own_key();
        nodes.retain(|node| Some(*node) != me);
        Ok(nodes)
    }

    /// Lists the rebate accounts. Before that, it writes off the account that `clear` names, and
    /// settles all if `settle` is set.
    pub(crate) async fn rebates(
        &self,
        settle: bool,
        clear: Option<&str>,
    ) -> Result<Value, ApiError> {
        if let Some(name) = clear {
            self.driver.order(Input::WriteOff(self.account_to_clear(name)?.member)).await;
        }
        if settle {
            self.settle().await;
        }

        let online = self.groups.online();
        let account = |balance: &Balance| {
            let unsettled = self.policy.unsettled(balance).filter(|_| settle).map(|unsettled| {
                let mut shown = json!(unsettled);
                shown["text"] = json!(unsettled.to_string());
                shown
            });
            json!({
                "online": online.contains(&balance.member),
                "member": balance.member.to_string(),
                "alias": self.status.alias(balance.member),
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
            "accounts": self.policy.balances().iter().map(account).collect::<Vec<_>>(),
            "credit_member_msat": self.groups.config().credit.per_member_msat,
            "credit_total_msat": self.groups.config().credit.total_msat,
        }))
    }

    /// Finds the disputed or overdue account that `name` selects. A member chooses its own alias,
    /// so a name that fits two accounts selects neither.
    fn account_to_clear(&self, name: &str) -> Result<Balance, ApiError> {
        let wanted = name.trim().to_lowercase();
        let mut found = self.policy.balances();
        found.retain(|balance| {
            self.status.alias(balance.member).to_lowercase() == wanted
                || (wanted.len() >= MIN_KEY_PREFIX
                    && balance.member.to_string().starts_with(&wanted))
        });

        let refuse = |code, text: &str| Err(ApiError::new(code, format!("{name:?}: {text}")));
        match found[..] {
            [] => refuse("not_found", "no member with that alias or key has outstanding rebates"),
            [one] if one.overdue || one.disputed_msat > 0 => Ok(one),
            [_] => refuse("not_found", "this member has no disputed or overdue rebates"),
            _ => refuse("invalid", "several members have that alias; specify the node key"),
        }
    }

    /// Bills and pays all open rebates, and waits for that for up to three minutes.
    pub(crate) async fn settle(&self) {
        self.policy.state().unroutable.clear();
        self.policy.update_contacts();
        self.groups.links.direct.reset();
        self.await_replies().await;

        let requested_ms = clock::unix_ms();
        self.driver.order(Input::SettleAll).await;

        let epoch_ms = self.groups.running().iter().map(|group| group.view.epoch_ms).max();
        let epoch = epoch_ms.map_or(Duration::MAX, Duration::from_millis);
        let deadline =
            Instant::now() + epoch.clamp(*PAYMENT_DEADLINE.start(), *PAYMENT_DEADLINE.end());

        // An account that a later cycle has opened again is not waited for.
        let is_under_way = |balance: &Balance| {
            balance.oldest_ms <= requested_ms
                && matches!(
                    self.policy.unsettled(balance),
                    Some(Unsettled::Pending | Unsettled::Incomplete)
                )
        };
        while self.policy.balances().iter().any(is_under_way) && Instant::now() < deadline {
            sleep(POLL).await;
        }
    }

    /// Pings the agents outside the groups until all have replied, or a deadline has passed.
    async fn await_replies(&self) {
        let direct = &self.groups.links.direct;
        let started = Instant::now();
        // `REPLY_DEADLINE` runs from the last moment at which a node was still being dialled.
        let mut connected = started;
        while direct.ping_silent() > 0 && connected.elapsed() < REPLY_DEADLINE {
            sleep(PING_PAUSE).await;
            while direct.is_dialling() && started.elapsed() < CONNECT_DEADLINE {
                sleep(POLL).await;
                connected = Instant::now();
            }
        }
    }
}
