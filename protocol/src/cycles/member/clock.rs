//! Recovery from a wall clock that was ahead and has been corrected (F13).

use super::Turn;
use crate::cycles::limits::NODE_CLOCK_MS;
use crate::cycles::state::{Change, State};

impl State {
    /// All stored times from which budgets, deadlines and due dates are measured. The times of
    /// forwards are left out, because they must keep matching the node's records.
    fn times_ms(&mut self) -> Vec<&mut u64> {
        let mut times = Vec::new();
        times.extend(self.open.values_mut().map(|attempt| &mut attempt.started_ms));
        for (at_ms, attempt) in &mut self.committed {
            times.extend([at_ms, &mut attempt.started_ms]);
        }
        times.extend(self.rebate_fees.iter_mut().map(|(at_ms, _)| at_ms));
        times.extend(self.additions.base_fees.iter_mut().map(|(at_ms, _)| at_ms));
        for account in self.accounts.values_mut() {
            times.extend(account.items.values_mut().map(|item| &mut item.at_ms));
            times.extend(account.billed_ms.as_mut());
            times.extend(account.issued.as_mut().map(|bill| &mut bill.at_ms));
            times.extend(account.paying.as_mut().map(|payment| &mut payment.bill.at_ms));
        }
        times
    }

    pub(super) fn latest_ms(&mut self) -> u64 {
        self.times_ms().into_iter().map(|at_ms| *at_ms).max().unwrap_or(0)
    }

    /// Moves every time that lies in the future back to `now_ms`.
    pub(crate) fn limit_times(&mut self, now_ms: u64) {
        for at_ms in self.times_ms() {
            *at_ms = now_ms.min(*at_ms);
        }
    }
}

impl Turn<'_> {
    /// Notes the time of an input, and recovers if the clock has gone back by more than
    /// [`NODE_CLOCK_MS`].
    pub(super) fn follow_clock(&mut self) {
        let now_ms = self.now_ms;
        let member = &mut *self.member;
        if member.latest_ms <= now_ms.saturating_add(NODE_CLOCK_MS) {
            member.latest_ms = member.latest_ms.max(now_ms);
            return;
        }

        member.latest_ms = now_ms;

        // The timers and reservations are dropped, as after a restart. An opener that kept a
        // reservation could pay after the consents have lapsed.
        member.reserved.clear();
        member.groups_mut().for_each(|group| group.early.clear());
        member.quiet_ms.clear();
        member.billing.clear();
        member.repayments.clear();

        if member.state.latest_ms() > now_ms {
            self.record(Change::ClockCorrected { now_ms });
        }
    }
}
