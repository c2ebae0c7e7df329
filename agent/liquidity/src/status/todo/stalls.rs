//! Builds the to-do items for channels that were earning, and have been depleted or full for a day.

use super::{HeldBack, MODE_KEY, Remedy, Rules, TodoItem, TodoKind, TodoPeer};
use crate::status::{Change, Proposed};
use debal_types::{ChannelId, DAY_S};

/// The side of a channel that has run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallCause {
    /// The channel has no local balance for outgoing forwards.
    Depleted,
    /// The channel has no remote balance for incoming forwards.
    Full,
}

/// A channel that has stopped earning.
#[derive(Clone, Debug)]
pub struct Stall {
    /// The channel.
    pub channel: ChannelId,
    /// The side that has run out.
    pub cause: StallCause,
    /// The time for which it has been in that state.
    pub lasted_s: u64,
    /// The fees that it would earn in [`super::STAKE_DAYS`].
    pub stake_msat: u64,
    /// Why no rebalance has helped, in the words of `debal why`.
    pub reason: String,
    /// The rebalance that would help, if a setting holds it back.
    pub held_back: Option<HeldBack>,
}

impl Stall {
    /// A channel is reported after this long.
    pub const AFTER_S: u64 = DAY_S;

    fn is_helped_by(&self, proposed: &Proposed) -> bool {
        let Change::Rebalance(rebalance) = &proposed.change else { return false };
        match self.cause {
            StallCause::Depleted => rebalance.to == self.channel,
            StallCause::Full => rebalance.from == Some(self.channel),
        }
    }
}

impl Rules<'_> {
    pub(super) fn is_stalled(&self, channel: ChannelId) -> bool {
        self.findings.stalls.iter().any(|stall| stall.channel == channel)
    }

    pub(super) fn stalls(&self) -> Vec<TodoItem> {
        // A channel needs no second item if a proposal that would help it awaits approval.
        let approvals = &self.findings.proposals.approvals;
        let is_unanswered = |stall: &&Stall| !approvals.iter().any(|open| stall.is_helped_by(open));
        let stalls = self.findings.stalls.iter().filter(is_unanswered);
        stalls.filter_map(|stall| self.stall(stall)).collect()
    }

    fn stall(&self, stall: &Stall) -> Option<TodoItem> {
        let channel = self.channels.get(&stall.channel)?;
        let state = match stall.cause {
            StallCause::Depleted => "depleted",
            StallCause::Full => "full",
        };
        let duration = super::counted(usize::try_from(stall.lasted_s / DAY_S).ok()?, "day");
        let title = format!("The channel with {} has been {state} for {duration}", channel.label());

        let mut item = TodoItem {
            peer: Some(TodoPeer::of(channel)),
            stake_msat: stall.stake_msat,
            dismissible: true,
            detail: format!("It earns nothing now: {}", stall.reason),
            command: Some(format!("debal why {}", stall.channel)),
            ..TodoItem::new(TodoKind::Stalled, format!("stalled-{}", stall.channel), title)
        };

        let is_observed = self.findings.proposals.would.iter().any(|open| stall.is_helped_by(open));
        if self.status.rebalancing == Some(false) {
            item.remedy = Remedy::Resume;
            item.command = Some("debal resume".to_owned());
        } else if is_observed {
            let value = Some("suggest".to_owned());
            item.remedy = Remedy::ChangeSetting { key: MODE_KEY.to_owned(), value };
            item.command = Some("debal set mode suggest".to_owned());
        } else if let Some(limit) = stall.held_back.as_ref().and_then(|held| self.own_limit(held)) {
            item.remedy = limit.remedy;
            item.command = limit.command.or(item.command);
        }
        Some(item)
    }
}
