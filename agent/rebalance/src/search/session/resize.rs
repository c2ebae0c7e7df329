//! Lowers a run's remaining amounts when other payments have moved our balances.
//!
//! A channel's room is the amount that it can still send or receive without crossing its balance
//! floor or ceiling. A part (one payment of the run) is superseded if other payments have taken the
//! room that it needed. Here a `Breach` only selects the limit: `Floor` for a source channel, and
//! `Ceiling` for a target.

use super::Session;
use crate::engine::limits::{Breach, net_of_fee};
use crate::engine::node::LocalChannel;
use crate::engine::pay::read_channels;
use crate::search::report::Cause;
use crate::search::selection::{Choice, EndChannel};
use std::collections::BTreeMap;

/// The share of a channel's room that each retry after a superseded part uses, in percent. Under
/// steady traffic, a part that uses all of it would be superseded every time.
const RETRY_PERCENT: [u64; 3] = [100, 75, 50];

#[derive(Default)]
pub(super) struct Resizing {
    /// By source or target channel: its superseded parts since the last one that settled.
    superseded_parts: BTreeMap<u32, usize>,
    /// The channels whose amounts were lowered.
    lowered: BTreeMap<u32, Breach>,
}

impl Resizing {
    pub(super) fn note_settled(&mut self, choice: &Choice) {
        self.superseded_parts.retain(|arc, _| !choice.arcs.contains(arc));
    }
}

impl Session<'_> {
    pub(super) fn note_superseded(&mut self, choice: &Choice, breach: Breach) {
        let &[source, .., target] = choice.arcs.as_slice() else { return };
        let arc = if breach == Breach::Floor { source } else { target };

        *self.resizing.superseded_parts.entry(arc).or_default() += 1;
        self.needs_reading = true;
    }

    /// Reads the node's balances, and fits the remaining amounts to them. None of our HTLCs may be
    /// in flight, because the balances may or may not include it.
    pub(super) async fn resize(&mut self) {
        let Some(node) = self.node else { return };
        // If the balances cannot be read, assume that the room is unchanged. The next payment's own
        // check still guards the limits.
        let channels = read_channels(node.payer, &self.stop).await.ok();

        let mut goal = self.state.goal.clone();
        for source in &mut goal.from {
            self.resize_channel(source, Breach::Floor, channels.as_deref());
        }
        for target in &mut goal.to {
            self.resize_channel(target, Breach::Ceiling, channels.as_deref());
        }

        self.state.goal = goal;
        self.needs_search = true;
    }

    fn resize_channel(
        &mut self,
        end: &mut EndChannel,
        limit: Breach,
        channels: Option<&[LocalChannel]>,
    ) {
        let room_sat = channels.map_or(end.max_sat, |channels| self.fit(*end, limit, channels));

        let superseded = self.resizing.superseded_parts.get(&end.arc).copied().unwrap_or(0);
        let percent = RETRY_PERCENT.get(superseded.saturating_sub(1)).copied().unwrap_or(0);
        // While retries remain, do not scale the amount below the minimum payment. That would drop
        // the channel without using up its retries.
        let smallest_sat = if percent > 0 { self.state.goal.min_sat.min(room_sat) } else { 0 };
        let sat = (room_sat.saturating_mul(percent) / 100).max(smallest_sat);

        if sat < end.max_sat {
            end.max_sat = if sat < self.state.goal.min_sat { 0 } else { sat };
            self.resizing.lowered.insert(end.arc, limit);
        }
    }

    /// The part of a channel's remaining amount that its limits and its liquidity still allow.
    fn fit(&mut self, end: EndChannel, limit: Breach, channels: &[LocalChannel]) -> u64 {
        let id = self.state.graph.arc(end.arc).map(|arc| arc.id);
        let Some(channel) = channels.iter().find(|channel| Some(channel.id) == id) else {
            return 0;
        };

        let limits = &self.rules.limits;
        let (room, liquidity_sat) = match limit {
            Breach::Floor => (limits.room_to_send(channels, channel.id), channel.can_send_sat),
            Breach::Ceiling => {
                (limits.room_to_receive(channels, channel.id), channel.can_receive_sat)
            }
        };
        self.excuse_refusals(end.arc, liquidity_sat);

        let fee_ppm = if limit == Breach::Floor { self.state.goal.max_ppm } else { 0 };
        let deliverable = |room_sat: u64| net_of_fee(room_sat.min(liquidity_sat), fee_ppm);
        if end.max_sat <= deliverable(room.tolerated_sat()) {
            end.max_sat
        } else {
            deliverable(room.sat())
        }
    }

    /// The channels that have no room left because of other payments.
    pub(super) fn superseded_channels(&self) -> impl Iterator<Item = (u32, Cause)> {
        let goal = &self.state.goal;
        let exhausted = goal.from.iter().chain(&goal.to).filter(|end| end.max_sat < goal.min_sat);
        exhausted.filter_map(|end| {
            Some((end.arc, Cause::Superseded(*self.resizing.lowered.get(&end.arc)?)))
        })
    }

    /// Whether other payments have left a channel no room, before its retries were used up.
    pub(crate) fn was_superseded(&self) -> bool {
        let has_retries = |parts: &usize| *parts <= RETRY_PERCENT.len();
        self.superseded_channels().next().is_some()
            && self.resizing.superseded_parts.values().all(has_retries)
    }
}
