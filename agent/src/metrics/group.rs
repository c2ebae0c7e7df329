//! The metrics of a group's member. They have the names that a version 1 network uses, so the
//! same alerts and panels work for both.

use super::{Metrics, seconds, signed};
use crate::clock;
use crate::group::link::GroupView;
use crate::v1::driver::feed::{Feed, FeedEvent};
use debal_cycles::Event;
use std::sync::Arc;

/// Events read at a time.
const PAGE: usize = 256;

impl Metrics {
    /// Counts this member's own cycles, and what they and their rebates cost.
    pub(crate) fn cycle_event(&self, event: &Event) {
        match event {
            Event::Committed(attempt) => {
                self.attempt("committed", "none");
                self.moved_msat.inc_by(attempt.cycle.amount_msat());
                self.fees_msat.inc_by(u64::try_from(attempt.cost_msat()).unwrap_or(0));
                self.hops.observe(u32::try_from(attempt.cycle.hops.len()).unwrap_or(0).into());
                let duration_ms = clock::unix_ms().saturating_sub(attempt.started_ms);
                self.duration_seconds.observe(seconds(duration_ms));
            }
            Event::Released(_) => self.attempt("rolled_back", "none"),
            Event::RebatePaid(_, _, fee_msat) => _ = self.fees_msat.inc_by(*fee_msat),
            _ => {}
        }
    }

    pub(crate) fn observe_group(&self, view: Option<&GroupView>) {
        let online = |view: &GroupView| {
            view.members.iter().filter(|member| member.online && member.key != view.me).count()
        };
        self.gauges.gossip_peers.set(i64::try_from(view.map_or(0, online)).unwrap_or(i64::MAX));
        if let Some(view) = view.filter(|view| view.leader.is_some()) {
            self.gauges.round_leader.set(signed(view.epoch));
        }
    }

    /// Counts the elections that `feed` reports, until it closes.
    pub(crate) async fn count_elections(self: Arc<Self>, feed: Feed) {
        let mut cursor = 0;
        loop {
            let page = feed.follow(cursor, PAGE).await;
            for (_, entry) in &page.entries {
                if let FeedEvent::Core(event) = &entry.what {
                    self.event(event);
                }
            }
            if page.closed {
                return;
            }
            cursor = page.cursor;
        }
    }
}
