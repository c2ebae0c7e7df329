//! Reports the calls that the node keeps refusing. They are retried without end, and would
//! otherwise show only in the debug log.

use crate::events::{Feed, report};
use crate::node::NodeClient;
use debal_rebalance::engine::node::{Error, Result};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A call is reported once it has been refused this many times in a row, and for at least
/// `LASTING_TIME`.
const LASTING_COUNT: u32 = 3;
const LASTING_TIME: Duration = Duration::from_secs(20);
/// The pause before the same call is reported again.
const REPEAT_AFTER: Duration = Duration::from_secs(6 * 3_600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Call {
    Read,
    SendCycle,
    ResolveCycle,
    CheckInvoice,
    CreateInvoice,
    WatchInvoice,
    CancelInvoice,
    PayRebate,
}

impl Call {
    const fn purpose(self) -> &'static str {
        match self {
            Self::Read => "list its channels and forwards",
            Self::SendCycle => "send a cycle",
            Self::ResolveCycle => "look up a cycle's payment",
            Self::CheckInvoice => "accept a member's rebate invoice",
            Self::CreateInvoice => "create a rebate invoice",
            Self::WatchInvoice => "look up a rebate invoice",
            Self::CancelInvoice => "cancel a rebate invoice",
            Self::PayRebate => "pay a rebate",
        }
    }
}

#[derive(Default)]
struct History {
    /// The first refusal since the last success.
    since: Option<Instant>,
    count: u32,
    reported: Option<Instant>,
}

impl History {
    /// Counts a refusal, and returns whether to report it.
    fn refuse(&mut self, now: Instant) -> bool {
        self.count = self.count.saturating_add(1);
        let since = *self.since.get_or_insert(now);
        let lasting = self.count >= LASTING_COUNT && now >= since + LASTING_TIME;
        let due = lasting && self.reported.is_none_or(|at| now >= at + REPEAT_AFTER);
        if due {
            self.reported = Some(now);
        }
        due
    }

    fn succeed(&mut self) {
        *self = Self { reported: self.reported, ..Self::default() };
    }
}

pub(super) struct Refusals {
    feed: Feed,
    node: NodeClient,
    calls: RefCell<BTreeMap<Call, History>>,
}

impl Refusals {
    pub(super) fn new(feed: Feed, node: NodeClient) -> Self {
        Self { feed, node, calls: RefCell::default() }
    }

    /// Notes the result of a call. A node that does not respond is reported by the liquidity
    /// manager.
    pub(super) fn watch<T>(&self, call: Call, result: Result<T>) -> Result<T> {
        match &result {
            Ok(_) => self.succeeded(call),
            Err(Error::Refused(reason)) => self.refused(call, reason),
            Err(Error::Lost(_)) => {}
        }
        result
    }

    pub(super) fn succeeded(&self, call: Call) {
        self.calls.borrow_mut().entry(call).or_default().succeed();
    }

    pub(super) fn refused(&self, call: Call, reason: &str) {
        // A node that is locked or starting refuses everything, and that is reported as an outage.
        if self.node.is_offline() {
            return;
        }
        if self.calls.borrow_mut().entry(call).or_default().refuse(Instant::now()) {
            let text = format!("The node has repeatedly failed to {}: {reason}", call.purpose());
            report(&self.feed, "node_refused", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_refusal_is_reported_and_not_again_for_hours() {
        let start = Instant::now();
        let mut history = History::default();
        let refuse = |history: &mut History, seconds: &[u64]| -> Vec<u64> {
            let is_reported = |at_s: &u64| history.refuse(start + Duration::from_secs(*at_s));
            seconds.iter().copied().filter(is_reported).collect()
        };
        assert!(refuse(&mut history, &[0, 1, 2, 4, 8]).is_empty());
        history.succeed();
        assert_eq!(refuse(&mut history, &[100, 200, 300, 400]), [300]);
        history.succeed();
        assert_eq!(refuse(&mut history, &[500, 600, 700, 21_899, 21_900]), [21_900]);
    }
}
