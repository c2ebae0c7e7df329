//! Fails one hop of a real cycle, and reads the balances before and after.
//!
//! The cycle's payment is intercepted once all its members have consented. Customers and other
//! cycles then wait, so that any difference between the two readings would be due to this cycle.

use crate::error::ClusterError;
use crate::group::{CycleRow, Outcome};
use crate::nodes::{Balances, Hop, Htlc, Interceptor};
use crate::run::testbed::Testbed;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(80);
/// The longest wait for customers' payments to end. It must be short, because the held cycle's
/// opener cancels it after a minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// A cycle whose payment the interceptor holds.
#[derive(Clone)]
struct HeldCycle {
    cycle: CycleRow,
    hop_to_fail: Hop,
}

/// Intercepts the nodes' HTLCs until it has failed one hop of a cycle.
struct HopFailer<'a> {
    testbed: &'a Testbed<'a>,
    interceptor: Box<dyn Interceptor + 'a>,
    held: BTreeMap<Htlc, HeldCycle>,
}

/// Fails a hop of the next cycle, and returns a description of the effect. Gives up if the run ends
/// before a cycle is sent.
pub(super) async fn fail_next_cycle(testbed: &Testbed<'_>) -> Result<String, ClusterError> {
    let interceptor = testbed.nodes.intercept().await?;
    let mut failer = HopFailer { testbed, interceptor, held: BTreeMap::new() };
    let effect = loop {
        failer.poll_htlcs().await?;
        if let Some((htlc, held)) = failer.held.first_key_value() {
            let htlc = *htlc;
            if let Some(effect) = failer.fail(htlc, held.clone()).await? {
                break effect;
            }
            failer.held.remove(&htlc);
        }
        if testbed.has_ended() {
            break "No hop failed, because no further cycle was sent.".to_owned();
        }
    };
    failer.interceptor.close().await?;
    Ok(effect)
}

/// Chooses a hop to fail, other than the first and the last. Its sender should be a non-member,
/// because a member that fails its own hop is penalized. Its receiver should be a member, whose
/// next summary tells the leader the channel's true balance. After a failure between two
/// non-members, the leader would take their channel for empty for the rest of the run. Among
/// equally good hops, the one nearest the middle is taken, so that several HTLCs unwind.
fn choose_hop(route: &[Hop], members: &[usize]) -> Option<Hop> {
    let inner = route.iter().enumerate().take(route.len().saturating_sub(1)).skip(1);
    let best = inner.min_by_key(|(index, hop)| {
        (members.contains(&hop.from), !members.contains(&hop.to), index.abs_diff(route.len() / 2))
    });
    best.map(|(_, hop)| *hop)
}

impl HopFailer<'_> {
    /// Waits briefly, then keeps holding the new HTLCs that begin a cycle, and resumes all others.
    async fn poll_htlcs(&mut self) -> Result<(), ClusterError> {
        sleep(POLL_INTERVAL).await;
        let mut new_htlcs = self.interceptor.poll().await?;
        new_htlcs.retain(|htlc| !self.held.contains_key(htlc));
        if new_htlcs.is_empty() {
            return Ok(());
        }

        let cycles = self.testbed.recent_cycles().await;
        for htlc in new_htlcs {
            match cycles.iter().find_map(|cycle| self.match_cycle(cycle, htlc)) {
                Some(held) => drop(self.held.insert(htlc, held)),
                None => self.interceptor.resume(htlc).await?,
            }
        }
        Ok(())
    }

    /// Chooses the hop to fail, if `htlc` is one of the first two of this pending cycle.
    fn match_cycle(&self, cycle: &CycleRow, htlc: Htlc) -> Option<HeldCycle> {
        let mut first_hops = cycle.route.iter().take(2);
        if cycle.outcome != Outcome::Pending || !first_hops.any(|hop| hop.htlc() == Some(htlc)) {
            return None;
        }
        let hop_to_fail =
            choose_hop(&cycle.hops_among(&self.testbed.keys)?, self.testbed.members())?;
        Some(HeldCycle { cycle: cycle.clone(), hop_to_fail })
    }

    /// Fails the chosen hop while the customers are paused, and describes the effect. Returns
    /// `None` if the cycle has failed by itself, before it reached that hop.
    async fn fail(&mut self, htlc: Htlc, held: HeldCycle) -> Result<Option<String>, ClusterError> {
        let HeldCycle { cycle, hop_to_fail } = held;
        let testbed = self.testbed;
        let _paused = testbed.customers.pause();

        let before = self.balances_at_rest().await?;
        self.interceptor.fail_at(htlc, hop_to_fail).await?;
        let ended = self.await_report(&cycle).await?;
        let after = self.balances_at_rest().await?;

        let [from, to] = [hop_to_fail.from, hop_to_fail.to].map(|node| testbed.alias(node));
        let failed = format!("Failed the hop from {from} to {to} on purpose");
        let Some(ended) = ended.filter(|ended| ended.outcome == Outcome::RolledBack) else {
            return Ok(Some(format!("{failed}, but no rollback was reported.")));
        };

        let route = cycle.hops_among(&testbed.keys).unwrap_or_default();
        let chosen = route.iter().position(|hop| *hop == hop_to_fail);
        if ended.failed_hop.zip(chosen).is_some_and(|(failed, chosen)| failed < chosen) {
            return Ok(None);
        }

        let mut timeline = testbed.session.timeline.borrow_mut();
        let record = timeline.record_injected(&ended, &testbed.keys, &before, &after);
        let balances = match record.is_some_and(|record| record.is_unchanged()) {
            true => "every balance on its route is unchanged",
            false => "balances on its route changed meanwhile",
        };
        Ok(Some(format!("{failed}. The cycle rolled back, and {balances}.")))
    }

    /// Reads the balances until no customer is paying and two readings agree, or the time is up.
    async fn balances_at_rest(&mut self) -> Result<Balances, ClusterError> {
        let deadline = Instant::now() + IDLE_TIMEOUT.min(self.testbed.epoch());
        let mut previous = None;
        loop {
            let is_idle = self.testbed.customers.tally.in_flight() == 0;
            let balances = self.testbed.nodes.balances().await?;
            if previous.as_ref() == Some(&balances) || Instant::now() > deadline {
                return Ok(balances);
            }
            previous = is_idle.then_some(balances);
            self.poll_htlcs().await?;
        }
    }

    /// Waits until the opener has reported the cycle's outcome. Returns `None` after a timeout.
    async fn await_report(&mut self, cycle: &CycleRow) -> Result<Option<CycleRow>, ClusterError> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        while Instant::now() < deadline {
            self.poll_htlcs().await?;
            let mut cycles = self.testbed.recent_cycles().await.into_iter();
            if let Some(ended) = cycles.find(|row| row.id == cycle.id && row.duration_ms.is_some())
            {
                return Ok(Some(ended));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::ChannelId;

    #[test]
    fn the_failed_hop_is_an_inner_one_and_of_a_non_member_if_possible() {
        let sender = |length: usize, members: &[usize]| {
            let hop = |from| Hop { channel: ChannelId(0), from, to: (from + 1) % length };
            choose_hop(&(0..length).map(hop).collect::<Vec<_>>(), members).map(|hop| hop.from)
        };
        assert_eq!(sender(6, &[0, 2, 4]), Some(3));
        assert_eq!(sender(6, &[0, 2, 3, 4]), Some(1));
        assert_eq!(sender(8, &[0, 2, 6]), Some(5));
        assert_eq!(sender(3, &[0, 1]), Some(1));
        assert_eq!(sender(2, &[0]), None);
    }
}
