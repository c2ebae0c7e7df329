//! Trust as the operator sees it, changes it, and is told of it.

use super::Standing;
use crate::error::ApiError;
use crate::events::report;
use crate::group::cycles::Handle;
use crate::group::cycles::groups::{JoinedGroup, listed_keys};
use crate::group::link::{GroupSlot, MemberView};
use crate::group::status::{find_named, list};
use crate::store::StoredKey;
use debal_cycles::NodeKey;
use debal_liquidity::Goal;
use debal_liquidity::status::MemberTrust;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// After a start, a report waits this long for the first pass, which reads the nodes' aliases.
const ALIAS_WAIT: Duration = Duration::from_secs(30);

impl Handle {
    fn own_key(&self) -> Option<NodeKey> {
        self.view()
            .map(|view| view.me)
            .or_else(|| self.approvals.picture(|pass| pass.info.key.into()))
    }

    /// Empty unless the goal is `balance`.
    pub(in crate::group::cycles) fn member_trust(&self, group: &JoinedGroup) -> Vec<MemberTrust> {
        if self.config().goal != Goal::Balance {
            return Vec::new();
        }

        let standings = self.trust.standings(group);
        let delisted = self.trust.delisted(group);
        let state = self.group_state(group.view.id);
        let state = state.lock();

        let row = |member: &MemberView| {
            let published_epoch =
                state.latest().summaries.get(&member.key).map(|summary| summary.epoch);
            let lending = (state.latest().lending.get(&member.key))
                .filter(|lending| published_epoch.is_none_or(|epoch| lending.epoch() >= epoch));
            MemberTrust {
                key: member.key.to_string(),
                alias: member.alias.clone(),
                trusted: standings.get(&member.key) == Some(&Standing::Trusted),
                revoked: standings.get(&member.key) == Some(&Standing::Revoked),
                listed: group.list.contains(member.key),
                delisted: delisted.contains(&member.key),
                has_goal: (lending.is_some() || published_epoch.is_some())
                    .then(|| lending.is_some()),
                trusts_us: lending.map(|lending| lending.trusts(group.view.me)),
            }
        };
        group.other_members().map(row).collect()
    }

    /// Trusts the node with this alias or key, or all members and listed nodes; or revokes that
    /// trust. Without a `slot`, it applies to every group. A revocation always does.
    pub(crate) fn set_trust(
        &self,
        slot: Option<GroupSlot>,
        name: Option<String>,
        revoke: bool,
    ) -> Result<Value, ApiError> {
        if self.config().goal != Goal::Balance {
            let text = "the goal is earnings, so nothing is lent; see `debal set goal balance`";
            return Err(ApiError::invalid(text));
        }

        let mut groups = self.groups();
        self.follow_rosters(&groups);
        groups.retain(|group| slot.is_none_or(|slot| slot == group.link.slot()));
        let named = self.named_nodes(slot, &groups, name.as_deref(), revoke)?;

        let stored = self.trust.change(|trusted| {
            if revoke {
                return named.iter().for_each(|node| trusted.revoke(StoredKey(*node)));
            }

            trusted.revoked.retain(|StoredKey(node)| !named.contains(node));
            for JoinedGroup { view, .. } in &groups {
                for member in view.members.iter().filter(|member| named.contains(&member.key)) {
                    trusted.group_mut(view.id).confirm(view.me, member.key, member.profile);
                }
            }
        });
        // A new policy outdates the published offers, and with them the loans.
        self.approvals.update_policy(|_| ());
        self.approvals.wake();
        self.report_trust();
        stored.map_err(|error| ApiError::failed(self.trust.failure_text(&error)))?;

        let members = groups.iter().flat_map(|group| self.member_trust(group));
        Ok(json!({ "trusted": members.filter(|member| member.trusted).collect::<Vec<_>>() }))
    }

    fn named_nodes(
        &self,
        slot: Option<GroupSlot>,
        groups: &[JoinedGroup],
        name: Option<&str>,
        revoke: bool,
    ) -> Result<BTreeSet<NodeKey>, ApiError> {
        let mut rings = self.rings().to_vec();
        if let Some(link) = slot.and_then(|slot| self.link(slot)) {
            rings.retain(|ring| link.ring().as_ref() == Some(&ring.name));
        }

        let mut nodes: BTreeSet<NodeKey> = groups.iter().flat_map(JoinedGroup::roster).collect();
        // `--all` renews no revoked node that the operator does not see on a roster.
        if revoke || name.is_some() {
            nodes.extend(listed_keys(&rings));
        }

        if let Some(name) = name {
            // A full key can be revoked before any list or roster has it.
            let key = StoredKey::try_from(name.trim().to_lowercase()).ok().filter(|_| revoke);
            nodes.extend(key.map(|key| key.0));
        }
        if nodes.is_empty() {
            return Err(if self.membership_count() > 0 {
                ApiError::new("unavailable", "the group is not running; see `debal group status`")
            } else {
                let text = "this agent is not in a group; see `debal ring keep`, `debal group \
                    create` and `debal group join`";
                ApiError::new("unsupported", text)
            });
        }

        if let Some(name) = name {
            let alias = |node| {
                let member = groups.iter().find_map(|group| group.member(node));
                member.map_or_else(|| self.alias(node), |member| member.alias.clone())
            };
            let found = find_named(nodes.iter().map(|node| (*node, alias(*node))), name);
            nodes = [found.map_err(|error| ApiError::new("not_found", error.to_string()))?].into();
        }

        let me = self.own_key();
        nodes.retain(|node| Some(*node) != me);
        Ok(nodes)
    }

    pub(in crate::group::cycles) fn report_trust_once_named(&self) {
        let has_aliases =
            || self.approvals.picture(|_| ()).is_some() || self.started_at.elapsed() >= ALIAS_WAIT;
        if self.trust.has_unreported_change() && has_aliases() {
            self.report_trust();
        }
    }

    /// Reports the difference from the last report, whatever has caused it.
    fn report_trust(&self) {
        let mut before = BTreeSet::new();
        let mut now = BTreeSet::new();
        self.trust.change_or_report(|trusted| {
            now = trusted.nodes();
            before = trusted.reported.replace(now.clone()).unwrap_or_default();
        });
        if let Some(me) = self.own_key() {
            before.remove(&StoredKey(me));
            now.remove(&StoredKey(me));
        }
        if before == now {
            return;
        }

        let sentence = |label: &str, keys: BTreeSet<StoredKey>| {
            let names = keys.iter().map(|key| self.alias(key.0));
            (!keys.is_empty()).then(|| format!("{label}: {}", list(names)))
        };
        let sentences = [
            sentence("Now trusted to borrow free of charge", &now - &before),
            sentence("No longer trusted", &before - &now),
            sentence("Still trusted", &before & &now),
            (self.config().goal != Goal::Balance).then(|| "The goal is earnings".to_owned()),
        ];
        let text = sentences.into_iter().flatten().collect::<Vec<_>>().join(". ");
        report(&self.trust.feed, "trust_changed", text);
    }
}
