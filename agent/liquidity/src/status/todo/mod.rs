//! Builds and ranks the operator's to-do list. Every view shows this one list, and adds nothing.
//!
//! An item's *stake* is the fee income that depends on it. Items are ranked by priority, and then
//! by stake.

mod alerts;
mod announced_limits;
mod books;
mod capacity;
mod fees;
mod gains;
mod item;
mod payments;
mod rings;
mod stalls;
mod trust;
mod voters;

#[cfg(test)]
mod tests;

pub use announced_limits::{LimitFindings, RefusingLimit};
pub use books::UnexplainedLoss;
pub use item::{Priority, Remedy, TodoItem, TodoKind, TodoPeer};
pub use payments::{PaymentFindings, RecentSwap};
pub use stalls::{Stall, StallCause};
pub use voters::third_voter_item;

use super::{ChannelStatus, GroupStatus, Obstacle, Proposals, Status};
use crate::capacity::RoleProposal;
use debal_types::ChannelId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The days for which a dismissed item is hidden.
pub const DISMISSED_DAYS: u64 = 30;
/// All stakes are estimated over this many days, so that they can be compared.
pub const STAKE_DAYS: u64 = 90;
const MODE_KEY: &str = "rebalancing.mode";

/// The inputs of the list that the status does not have.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The proposed rebalances and fee changes.
    pub proposals: Proposals,
    /// The rebalances that a setting holds back.
    pub held_back: Vec<HeldBack>,
    /// The channels that have stopped earning.
    pub stalls: Vec<Stall>,
    /// One channel of each peer whose parallel channels have different fees. Core Lightning does
    /// not forward over one of those in place of another.
    pub unequal_fees: Vec<ChannelId>,
    /// The channels to close or to review.
    pub idle: Vec<IdleChannel>,
    /// Whether the operator has yet to choose a mode.
    pub needs_setup: bool,
    /// The role to propose, until the operator has declared one.
    pub proposed_role: Option<RoleProposal>,
    /// Whether fees follow a rule file.
    pub has_fee_rules: bool,
    /// The fee learner's question whether an earlier installation set the rates that it starts
    /// from.
    pub start_question: Option<String>,
    /// The state of announced limits.
    pub limits: LimitFindings,
    /// Swaps, and the rebalances of other tools.
    pub payments: PaymentFindings,
    /// The funds that have left without a record.
    pub loss: Option<UnexplainedLoss>,
    /// The errors of `debal doctor`, each with its fix.
    pub setup_errors: Vec<String>,
    /// A sentence on a long outage of the node's connections.
    pub offline_peers: Option<String>,
    /// The ids of the dismissed items.
    pub dismissed: BTreeSet<String>,
}

/// A rebalance that a setting holds back.
#[derive(Clone, Debug)]
pub struct HeldBack {
    /// The target channel.
    pub channel: ChannelId,
    /// The setting.
    pub obstacle: Obstacle,
    /// The amount that the channel needs.
    pub amount_sat: u64,
    /// The additional fee income if forwards use all of it.
    pub gain_msat: u64,
}

/// A channel that `debal advise` would close or review.
#[derive(Clone, Debug)]
pub struct IdleChannel {
    /// The channel.
    pub channel: ChannelId,
    /// The node's command that closes it; `None` for a review.
    pub close_command: Option<String>,
    /// The evidence, as a sentence without a full stop.
    pub evidence: String,
    /// The additional income of its balance in [`STAKE_DAYS`], at the node's mean yield.
    pub gain_msat: u64,
}

/// Builds the to-do items from the status and the findings. Its methods are in the submodules.
struct Rules<'a> {
    status: &'a Status,
    findings: &'a Findings,
    channels: BTreeMap<ChannelId, &'a ChannelStatus>,
}

impl Rules<'_> {
    /// Names the item's group in its title and command, if the node has several.
    fn in_group(&self, group: Option<&GroupStatus>, item: TodoItem) -> TodoItem {
        let Some(group) = group.filter(|_| self.status.groups.len() > 1) else { return item };

        let label = &group.label;
        TodoItem {
            title: format!("{} ({})", item.title, group.shown_name()),
            command: item.command.map(|command| format!("{command} --group {label}")),
            ..item
        }
    }

    /// The item of each group that has one. All but the oldest group's get the group's label in
    /// their id, which keeps the ids unique.
    fn for_each_group(
        &self,
        item_of: impl Fn(&GroupStatus) -> Option<TodoItem>,
    ) -> impl Iterator<Item = TodoItem> {
        self.status.groups.iter().enumerate().filter_map(move |(index, group)| {
            let item = self.in_group(Some(group), item_of(group)?);
            Some(if index == 0 { item } else { item.with_id_in(group) })
        })
    }

    fn peer(&self, channel: ChannelId) -> Option<TodoPeer> {
        self.channels.get(&channel).copied().map(TodoPeer::of)
    }
}

impl TodoItem {
    /// Appends a group's label to the item's id. Used for all groups but the node's oldest.
    #[must_use]
    pub fn with_id_in(self, group: &GroupStatus) -> Self {
        Self { id: format!("{}-{}", self.id, group.label), ..self }
    }
}

impl Status {
    /// Fills `todo` and `observed` from the other fields and the findings.
    pub fn build_todo(&mut self, findings: &Findings) {
        let channels = self.channels.iter().map(|channel| (channel.channel, channel)).collect();
        let rules = Rules { status: self, findings, channels };

        let mut observed = rules.observed();
        let mut items = rules.alerts();
        items.extend(rules.capacity());
        items.extend(rules.urgent());
        items.extend(findings.payments.items());
        items.extend(findings.loss.as_ref().map(UnexplainedLoss::item));
        items.extend(rules.approvals());
        items.extend(rules.waiting_approvals());
        items.extend(rules.mode(&observed));
        items.extend(rules.stalls());
        items.extend(rules.limits());
        items.extend(rules.learning_start());
        items.extend(rules.unequal_fees());
        items.extend(rules.announced_limits());
        items.extend(rules.overdue_rebates());
        items.extend(rules.unverified_rebates());
        items.extend(rules.for_each_group(GroupStatus::third_voter_todo));
        items.extend(rules.untrusted_members());
        items.extend(self.groups.iter().flat_map(|group| rules.ring_changes(group)));
        items.extend(rules.idle_capital());

        items.retain(|item| !(item.dismissible && findings.dismissed.contains(&item.id)));
        rank(&mut items);
        rank(&mut observed);
        self.todo = items;
        self.observed = observed;
    }
}

/// Sorts by priority and stake. A peer's further items follow its first one.
fn rank(items: &mut Vec<TodoItem>) {
    items.sort_by_key(|item| (item.priority, Reverse(item.stake_msat)));

    // Sort again by the position of the peer's first item of that priority, then by the item's own.
    let mut first_of_peer = BTreeMap::new();
    let mut placed = BTreeMap::new();
    for (index, item) in items.drain(..).enumerate() {
        let place = match &item.peer {
            Some(peer) => *first_of_peer.entry((item.priority, peer.key.clone())).or_insert(index),
            None => index,
        };
        placed.insert((place, index), item);
    }
    items.extend(placed.into_values());
}

/// A number with its noun, such as "1 day" or "2 days".
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn sat(msat: u64) -> String {
    format!("{} sat", crate::thousands(msat / 1_000))
}

/// Formats an expected gain as an upper bound. The estimate assumes that forwards use the whole
/// amount, and much less may have come in by the end of the period.
pub fn gain_text(gain_msat: u64) -> String {
    format!("up to {} within {STAKE_DAYS} days", crate::fee_text(gain_msat))
}
