//! Combines the channels' `cb_*` settings into per-peer limits for the circuit breaker, a separate
//! service that limits HTLCs.
//!
//! A peer for which no rule sets such a key keeps its limit.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::state::{CircuitBreaker, Limit};

/// The limit that the rules request for one channel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RequestedLimit {
    /// HTLCs per hour; 0 is no limit.
    pub max_hourly_rate: Option<i128>,
    /// Pending HTLCs; 0 is no limit.
    pub max_pending: Option<i128>,
    /// 0 fail, 1 queue, 2 queue those the peer started, 3 block.
    pub mode: Option<i128>,
    /// Whether the peer's own limit is removed, so that the default applies.
    pub clear: Option<bool>,
}

/// The changes to send to the circuit breaker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct BreakerChange {
    /// The keys of the peers whose own limit is removed.
    pub cleared: Vec<String>,
    /// The new limits, by the peer's key.
    pub updated: BTreeMap<String, Limit>,
}

impl RequestedLimit {
    /// Combines two channels of one peer. Their limits add up, unless one is unlimited, and the
    /// stricter mode applies.
    fn combine(self, other: RequestedLimit) -> RequestedLimit {
        let sum = |first: i128, second: i128| {
            if first == 0 || second == 0 { 0 } else { first.saturating_add(second) }
        };
        // The array gives each mode's rank, where 0 is the strictest. The order is block, fail,
        // queue, and queue those that the peer started. An invalid mode has no rank.
        let rank = |mode: i128| [1, 2, 3, 0].get(usize::try_from(mode).unwrap_or(9)).copied();
        let stricter =
            |first: i128, second: i128| if rank(first) < rank(second) { first } else { second };

        RequestedLimit {
            max_hourly_rate: merge(self.max_hourly_rate, other.max_hourly_rate, sum),
            max_pending: merge(self.max_pending, other.max_pending, sum),
            mode: merge(self.mode, other.mode, stricter),
            clear: merge(self.clear, other.clear, |first, second| first | second),
        }
    }
}

fn merge<T>(first: Option<T>, second: Option<T>, combine_values: impl Fn(T, T) -> T) -> Option<T> {
    match (first, second) {
        (Some(first), Some(second)) => Some(combine_values(first, second)),
        (first, second) => first.or(second),
    }
}

/// Computes the changes from each channel's peer and requested limit.
pub(crate) fn changes<'a>(
    requests: impl Iterator<Item = (&'a str, RequestedLimit)>,
    service: &CircuitBreaker,
) -> BreakerChange {
    let mut peers: BTreeMap<&str, RequestedLimit> = BTreeMap::new();
    for (peer, request) in requests {
        let combined = peers.entry(peer).or_default();
        *combined = combined.combine(request);
    }

    let mut change = BreakerChange::default();
    let default = &service.default_limit;
    for (peer, request) in peers {
        if request.max_hourly_rate.is_none()
            && request.max_pending.is_none()
            && request.mode.is_none()
        {
            if request.clear == Some(true) {
                change.cleared.push(peer.to_owned());
            }
            continue;
        }

        let limit = Limit {
            max_hourly_rate: request.max_hourly_rate.unwrap_or(default.max_hourly_rate),
            max_pending: request.max_pending.unwrap_or(default.max_pending),
            mode: request.mode.unwrap_or(default.mode),
        };
        change.updated.insert(peer.to_owned(), limit);
    }
    change
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_strictest_mode_wins_and_no_limit_wins() {
        let mode = |mode| RequestedLimit { mode: Some(mode), ..RequestedLimit::default() };
        for (first, second, strictest) in [(0, 1, 0), (1, 2, 1), (2, 3, 3), (3, 0, 3), (0, 2, 0)] {
            assert_eq!(mode(first).combine(mode(second)).mode, Some(strictest));
            assert_eq!(mode(second).combine(mode(first)).mode, Some(strictest));
        }
        let rate =
            |rate| RequestedLimit { max_hourly_rate: Some(rate), ..RequestedLimit::default() };
        assert_eq!(rate(3).combine(rate(4)).max_hourly_rate, Some(7));
        assert_eq!(rate(3).combine(rate(0)).max_hourly_rate, Some(0));
        assert_eq!(rate(3).combine(RequestedLimit::default()).max_hourly_rate, Some(3));
    }
}
