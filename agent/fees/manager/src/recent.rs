//! The newest forwards, kept in memory between passes.
//!
//! A large node has hundreds of thousands in a week. Each pass reads only the new ones from the
//! history.

use crate::history::{FeeHistory, ForwardRow, HistoryError};
use debal_fees::learn::traffic::{DemandModel, WINDOW_DAYS};
use debal_fees::state::Forward;

/// A cache for [`crate::FeeManager::snapshot`]. It belongs to one history.
#[derive(Debug, Default)]
pub struct RecentForwards {
    /// Oldest first.
    forwards: Vec<Forward>,
    /// The first second that is covered.
    from_s: Option<i64>,
    /// The longest span that was requested.
    span_s: i64,
    demand_model: DemandModel,
}

impl RecentForwards {
    pub(crate) const EMPTY: Self = Self {
        forwards: Vec::new(),
        from_s: None,
        span_s: 0,
        demand_model: DemandModel::new(WINDOW_DAYS),
    };

    /// The demand model. It is kept between passes too, because it caches sums of older forwards.
    pub const fn demand_model(&mut self) -> &mut DemandModel {
        &mut self.demand_model
    }

    /// Drops the cached forwards at or after `from_s`, because the history may gain new ones in
    /// that period. They are read again when needed.
    pub(crate) fn invalidate_from(&mut self, from_s: i64) {
        self.forwards.truncate(self.position(from_s));
    }

    /// The forwards of the last `span_s` seconds, oldest first.
    pub(crate) fn last(
        &mut self,
        history: &FeeHistory,
        span_s: i64,
        now_s: i64,
    ) -> Result<Vec<Forward>, HistoryError> {
        self.span_s = self.span_s.max(span_s);
        let from_s = now_s.saturating_sub(self.span_s);
        // Record the new start. If the cache does not reach back that far, it is read afresh.
        if self.from_s.replace(from_s).is_none_or(|covered_s| from_s < covered_s) {
            self.forwards.clear();
        }
        self.forwards.drain(..self.position(from_s));

        // The last second may be incomplete.
        let next_s = self.forwards.last().map_or(from_s, |last| last.timestamp);
        self.invalidate_from(next_s);
        let new = history.forwards_since(next_s)?;
        // `Vec` would otherwise double its capacity, and so reserve as much again as all cached
        // forwards take.
        self.forwards.reserve_exact(new.len());
        self.forwards.extend(new.iter().map(to_rules_forward));

        let first = self.position(now_s.saturating_sub(span_s));
        Ok(self.forwards.get(first..).unwrap_or_default().to_vec())
    }

    fn position(&self, at_s: i64) -> usize {
        self.forwards.partition_point(|forward| forward.timestamp < at_s)
    }
}

fn to_rules_forward(forward: &ForwardRow) -> Forward {
    Forward {
        timestamp: forward.timestamp_ns.div_euclid(1_000_000_000),
        chan_id_in: forward.channel_in,
        chan_id_out: forward.channel_out,
        amt_in_sat: forward.in_msat / 1_000,
        amt_out_sat: forward.out_msat / 1_000,
        fee_msat: Some(forward.fee_msat),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forward(at_s: i64, in_msat: i64) -> ForwardRow {
        let timestamp_ns = at_s * 1_000_000_000;
        ForwardRow {
            timestamp_ns,
            channel_in: 1,
            channel_out: 2,
            in_msat,
            out_msat: 0,
            fee_msat: 0,
        }
    }

    #[test]
    fn the_cache_agrees_with_the_history_after_late_forwards_and_other_spans() {
        let directory = tempfile::tempdir().unwrap();
        let mut history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let mut recent = RecentForwards::default();
        // The time, the span, and a new forward's time. The clock also goes back.
        let passes = [(100, 50, 100), (100, 50, 100), (120, 5, 60), (130, 90, 125), (90, 90, 5)];
        for (number, (now_s, span_s, at_s)) in (1..).zip(passes.into_iter().chain([(400, 9, 399)]))
        {
            history.add_forwards(&[forward(at_s, number * 1_000)]).unwrap();
            recent.invalidate_from(at_s);
            let stored = history.forwards_since(now_s - span_s).unwrap();
            let stored: Vec<i64> = stored.iter().map(|forward| forward.in_msat / 1_000).collect();
            let cached = recent.last(&history, span_s, now_s).unwrap();
            assert_eq!(cached.iter().map(|forward| forward.amt_in_sat).collect::<Vec<_>>(), stored);
        }
        assert_eq!(recent.forwards.len(), 1);
    }
}
