//! The metrics of a group's member. They have the names that a version 1 network uses, so the
//! same alerts and panels work for both.

use super::{Metrics, seconds, signed};
use crate::clock;
use debal_cycles::Event;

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

    /// `led_epoch` is the current epoch, if it has a leader.
    pub(crate) fn observe_group(&self, others_online: usize, led_epoch: Option<u64>) {
        self.gauges.gossip_peers.set(i64::try_from(others_online).unwrap_or(i64::MAX));
        if let Some(epoch) = led_epoch {
            self.gauges.round_leader.set(signed(epoch));
        }
    }
}
