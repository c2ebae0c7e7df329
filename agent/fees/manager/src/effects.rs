//! Reads from the history what `debal_fees::learn::guard` needs to test whether a fee change has
//! reduced revenue. That test compares the time after the change with a *baseline*, which consists
//! of windows on the same weekdays of earlier weeks.

use crate::history::{Change, FeeHistory, HistoryError};
use debal_fees::learn::WEEK_S;
use debal_fees::learn::guard::{ChannelPast, NodePast, Watch};
use debal_fees::learn::span::Span;
use std::collections::BTreeMap;

/// The most changes that are read at once.
pub(crate) const CHANGES_MAX: u32 = 100_000;

/// The time at which a change took effect.
pub(crate) fn changed_s(change: &Change) -> i64 {
    change.ended_s.unwrap_or(change.decided_s)
}

/// The start of the earliest window in a change's baseline.
pub(crate) fn baseline_from_s(change: &Change, watch: &Watch) -> i64 {
    // The distance between windows is a whole number of weeks that exceeds the monitoring period.
    let weeks = watch.watch_s.div_euclid(WEEK_S) + 1;
    changed_s(change).saturating_sub(watch.windows.saturating_mul(weeks * WEEK_S))
}

/// Adds the channel reserve to the least balance at which a channel counts as able to forward. The
/// stored balances include the reserve, but a channel cannot send it.
pub(crate) fn above_reserve(watch: &Watch, reserve_msat: u64) -> Watch {
    Watch { least_msat: watch.least_msat.saturating_add(reserve_msat), ..*watch }
}

/// Every channel's outgoing forwards in a span, and the times at which it opened, closed or changed
/// its policy.
pub(crate) fn node_past(
    history: &FeeHistory,
    span: Span,
    is_open: impl Fn(u64) -> bool,
) -> Result<NodePast, HistoryError> {
    let installed_s = history.installed_s()?;
    let mut channels = BTreeMap::new();
    for (channel, forwards) in history.out_by_channel(span)? {
        let seen_s = history.first_policy(channel)?.map(|(at_s, _)| at_s);
        // A channel counts as opened when it was first seen, unless it was there when the history
        // began. A closed channel counts as closed at its last forward.
        let opened_s = seen_s.filter(|_| seen_s != installed_s);
        let closed_s = forwards.last().map(|last| last.at_s).filter(|_| !is_open(channel));
        let changes_s = opened_s.into_iter().chain(closed_s).collect();
        channels.insert(channel, ChannelPast { forwards, changes_s });
    }

    for change in history.confirmed_since(span.from_s, CHANGES_MAX)? {
        channels.entry(change.channel).or_default().changes_s.push(changed_s(&change));
    }
    Ok(NodePast::new(channels))
}
