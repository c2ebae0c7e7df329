//! Decides when a pass starts before the next poll.

use crate::request::Request;
use debal_types::ChannelId;
use std::collections::BTreeSet;

/// The reason for an early pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassCause {
    /// The last pass did not know this request.
    Request(Request),
    /// This channel already had a request, and has since lost half of the liquidity that it had
    /// left at the last pass.
    RunningOut(ChannelId),
    /// A forward failed because this channel lacked local balance.
    FailedForward(ChannelId),
    /// The node's total balance has moved far enough to change a warning that it can send or
    /// receive too little.
    TotalMoved,
    /// A channel has opened or closed, or a request has ended.
    Changed,
    /// The peer of this channel has gone offline.
    PeerOffline(ChannelId),
}

/// Allows `burst` events at once, and then one per interval.
#[derive(Clone, Debug)]
struct RateLimit {
    burst: u64,
    interval_ms: u64,
    /// When a whole burst is allowed again.
    recovered_ms: u64,
}

impl RateLimit {
    const fn new(burst: u64, interval_ms: u64) -> Self {
        Self { burst, interval_ms, recovered_ms: 0 }
    }

    fn admit(&mut self, now_ms: u64) -> bool {
        let recovered_ms = self.recovered_ms.max(now_ms).saturating_add(self.interval_ms);
        let is_allowed = recovered_ms - now_ms <= self.burst * self.interval_ms;
        if is_allowed {
            self.recovered_ms = recovered_ms;
        }
        is_allowed
    }
}

/// Starts a pass for a new request or a failed forward, within a rate limit.
///
/// Anyone can make forwards fail for free. Failed forwards therefore have a separate, lower rate
/// limit, so that they cannot delay the pass for a request. A cause that is over its limit waits,
/// and is not lost.
#[derive(Clone, Debug)]
pub struct PassTrigger {
    /// The requests that a pass has seen, and that have lasted since.
    known: BTreeSet<Request>,
    /// The channel of the last failed forward that no pass has handled yet.
    failed: Option<ChannelId>,
    request_limit: RateLimit,
    failure_limit: RateLimit,
    total_limit: RateLimit,
}

impl Default for PassTrigger {
    fn default() -> Self {
        Self {
            known: BTreeSet::new(),
            failed: None,
            request_limit: RateLimit::new(5, 60_000),
            failure_limit: RateLimit::new(2, 300_000),
            total_limit: RateLimit::new(20, 15_000),
        }
    }
}

impl PassTrigger {
    /// Notes the end of a pass, whatever started it, and the requests that it saw.
    pub fn pass_ended(&mut self, requests: &[Request]) {
        self.known = requests.iter().copied().collect();
        self.failed = None;
    }

    /// Notes a forward that failed because `channel` lacked local balance.
    pub const fn forward_failed(&mut self, channel: ChannelId) {
        self.failed = Some(channel);
    }

    /// The cause, if a move of the node's total may start a pass at `now_ms`. Only settled payments
    /// move that balance, which nobody can cause for free, so this rate limit is the most generous.
    pub fn total_moved(&mut self, now_ms: u64) -> Option<PassCause> {
        self.total_limit.admit(now_ms).then_some(PassCause::TotalMoved)
    }

    /// The cause, if an opening, a close or the end of a request may start a pass at `now_ms`. None
    /// of these can be repeated at will: each needs an on-chain transaction, or a request that a
    /// pass has seen. They therefore share the rate limit of [`Self::total_moved`].
    pub fn changed(&mut self, now_ms: u64) -> Option<PassCause> {
        self.total_limit.admit(now_ms).then_some(PassCause::Changed)
    }

    /// The cause, if a request that has become more urgent may start a pass at `now_ms`.
    pub fn running_out(&mut self, channel: ChannelId, now_ms: u64) -> Option<PassCause> {
        self.request_limit.admit(now_ms).then_some(PassCause::RunningOut(channel))
    }

    /// The cause, if a peer's outage may start a pass at `now_ms`. A peer can disconnect for free,
    /// so that counts like a failed forward.
    pub fn peer_offline(&mut self, channel: ChannelId, now_ms: u64) -> Option<PassCause> {
        self.failure_limit.admit(now_ms).then_some(PassCause::PeerOffline(channel))
    }

    /// The cause, if the node's current `requests` or a failed forward start a pass at `now_ms` of
    /// a monotonic clock. [`Self::pass_ended`] must follow that pass.
    pub fn poll(&mut self, requests: &[Request], now_ms: u64) -> Option<PassCause> {
        let current: BTreeSet<Request> = requests.iter().copied().collect();
        self.known.retain(|request| current.contains(request));
        if let Some(new) = current.difference(&self.known).next()
            && self.request_limit.admit(now_ms)
        {
            return Some(PassCause::Request(*new));
        }
        let channel = self.failed?;
        self.failure_limit.admit(now_ms).then_some(PassCause::FailedForward(channel))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::HOUR_MS;

    const CHANNEL: ChannelId = ChannelId(7);
    const EMPTY: Request = Request::Outbound(CHANNEL);

    #[test]
    fn a_request_starts_one_pass_each_time_that_it_appears() {
        let mut trigger = PassTrigger::default();
        assert_eq!(trigger.poll(&[], 0), None);
        assert_eq!(trigger.poll(&[EMPTY], 1), Some(PassCause::Request(EMPTY)));
        trigger.pass_ended(&[EMPTY]);
        assert_eq!(trigger.poll(&[EMPTY], HOUR_MS), None);
        assert_eq!(trigger.poll(&[], HOUR_MS), None);
        assert_eq!(trigger.poll(&[EMPTY], HOUR_MS), Some(PassCause::Request(EMPTY)));
    }

    #[test]
    fn a_request_over_the_limit_waits_for_a_minute() {
        let mut trigger = PassTrigger::default();
        for _ in 0..5 {
            assert!(trigger.poll(&[EMPTY], 0).is_some());
            trigger.pass_ended(&[]);
        }
        assert_eq!(trigger.poll(&[EMPTY], 59_999), None);
        assert_eq!(trigger.poll(&[EMPTY], 60_000), Some(PassCause::Request(EMPTY)));
    }

    #[test]
    fn a_flapping_peer_starts_one_pass_in_five_minutes() {
        let mut trigger = PassTrigger::default();
        let flaps = (0..HOUR_MS).step_by(3_000);
        assert_eq!(flaps.filter_map(|now_ms| trigger.peer_offline(CHANNEL, now_ms)).count(), 13);
        assert_eq!(trigger.changed(HOUR_MS), Some(PassCause::Changed));
    }

    #[test]
    fn a_flood_of_failed_forwards_starts_few_passes_and_delays_no_request() {
        let mut trigger = PassTrigger::default();
        let mut passes = 0;
        for now_ms in (0..HOUR_MS).step_by(1_000) {
            trigger.forward_failed(CHANNEL);
            if let Some(cause) = trigger.poll(&[], now_ms) {
                assert_eq!(cause, PassCause::FailedForward(CHANNEL));
                trigger.pass_ended(&[]);
                passes += 1;
            }
        }
        assert_eq!(passes, 13);
        assert_eq!(trigger.poll(&[EMPTY], HOUR_MS - 1), Some(PassCause::Request(EMPTY)));
        trigger.pass_ended(&[EMPTY]);
        assert_eq!(trigger.poll(&[EMPTY], 2 * HOUR_MS), None, "that pass saw the failures too");
    }
}
