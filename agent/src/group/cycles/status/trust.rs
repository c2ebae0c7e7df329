//! Trust as the operator sees it, and the reports of its changes.

use super::Status;
use crate::events::report;
use crate::group::cycles::groups::JoinedGroup;
use crate::group::cycles::policy::{Standing, TrustChange};
use crate::group::link::MemberView;
use crate::group::status::list;
use debal_liquidity::Goal;
use debal_liquidity::status::MemberTrust;
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::time::Duration;

/// After a start, a report waits this long for the first pass, which reads the nodes' aliases.
const ALIAS_WAIT: Duration = Duration::from_secs(30);

impl Status {
    pub(crate) fn own_key(&self) -> Option<NodeKey> {
        self.groups
            .view()
            .map(|view| view.me)
            .or_else(|| self.policy.approvals.last_pass(|pass| pass.info.key))
    }

    /// The trust between this node and each other member; empty unless the goal is `balance`.
    pub(crate) fn member_trust(&self, group: &JoinedGroup) -> Vec<MemberTrust> {
        if self.groups.config().goal != Goal::Balance {
            return Vec::new();
        }

        let standings = self.policy.trust.standings(group);
        let delisted = self.policy.trust.delisted(group);
        let state = self.policy.group_state(group.view.id);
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
                // Publishing loans shows that a member has the goal `balance`. Its goal is unknown
                // until it has published anything.
                has_goal: (lending.is_some() || published_epoch.is_some())
                    .then(|| lending.is_some()),
                trusts_us: lending.map(|lending| lending.trusts(group.view.me)),
            }
        };
        group.other_members().map(row).collect()
    }

    /// Reports a change of trust, once the aliases are known or `ALIAS_WAIT` has passed.
    pub(crate) fn report_trust_once_named(&self) {
        let has_aliases = || {
            self.policy.approvals.last_pass(|_| ()).is_some()
                || self.policy.started_at.elapsed() >= ALIAS_WAIT
        };
        if self.policy.trust.has_unreported_change() && has_aliases() {
            self.report_trust();
        }
    }

    /// Reports the difference from the last report, whatever has caused it.
    pub(crate) fn report_trust(&self) {
        let TrustChange { mut before, mut now } = self.policy.trust.take_change();
        if let Some(me) = self.own_key() {
            before.remove(&me);
            now.remove(&me);
        }
        if before == now {
            return;
        }

        let sentence = |label: &str, keys: BTreeSet<NodeKey>| {
            let names = keys.iter().map(|key| self.alias(*key));
            (!keys.is_empty()).then(|| format!("{label}: {}", list(names)))
        };
        let sentences = [
            sentence("Now trusted to borrow free of charge", &now - &before),
            sentence("No longer trusted", &before - &now),
            sentence("Still trusted", &before & &now),
            (self.groups.config().goal != Goal::Balance).then(|| "The goal is earnings".to_owned()),
        ];
        let text = sentences.into_iter().flatten().collect::<Vec<_>>().join(". ");
        report(&self.feed, "trust_changed", text);
    }
}
