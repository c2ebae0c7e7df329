//! Fails one hop of a real cycle, and reads the balances before and after.
//!
//! The cycle's payment is caught once all its members have consented. Customers and other cycles
//! then wait, so that any difference between the two readings would be due to this cycle.

use crate::error::ClusterError;
use crate::group::{CycleRow, Outcome};
use crate::nodes::{Balances, Hop, Htlc, Interceptor};
use crate::run::testbed::Testbed;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(80);
/// The longest wait for customers' payments. An opener cancels its cycle after a minute.
const REST_LIMIT: Duration = Duration::from_secs(8);
const REPORT_LIMIT: Duration = Duration::from_secs(20);

/// A cycle whose payment waits.
#[derive(Clone)]
struct Caught {
    cycle: CycleRow,
    hop_to_fail: Hop,
}

struct Trap<'a> {
    testbed: &'a Testbed<'a>,
    interceptor: Box<dyn Interceptor + 'a>,
    caught: BTreeMap<Htlc, Caught>,
}

/// Waits for a cycle or the end of the arm, and describes the effect.
pub(super) async fn fail_next_cycle(testbed: &Testbed<'_>) -> Result<String, ClusterError> {
    let interceptor = testbed.nodes.intercept().await?;
    let mut trap = Trap { testbed, interceptor, caught: BTreeMap::new() };
    let effect = loop {
        trap.sweep().await?;
        if let Some((htlc, caught)) = trap.caught.first_key_value() {
            let htlc = *htlc;
            if let Some(effect) = trap.fail(htlc, caught.clone()).await? {
                break effect;
            }
            trap.caught.remove(&htlc);
        }
        if testbed.has_ended() {
            break "No hop failed, because no further cycle was sent.".to_owned();
        }
    };
    trap.interceptor.close().await?;
    Ok(effect)
}

/// A hop near the middle, so that several HTLCs unwind. A member that fails its own hop would be
/// penalized, so a non-member is preferred. Its peer should be a member, whose next summary
/// corrects the leader: a hidden channel would count as empty for the rest of the run.
fn choose_hop(route: &[Hop], members: &[usize]) -> Option<Hop> {
    let inner = route.iter().enumerate().take(route.len().saturating_sub(1)).skip(1);
    let best = inner.min_by_key(|(index, hop)| {
        (members.contains(&hop.from), !members.contains(&hop.to), index.abs_diff(route.len() / 2))
    });
    best.map(|(_, hop)| *hop)
}

impl Trap<'_> {
    /// Keeps the new HTLCs that begin a cycle, and resumes all others.
    async fn sweep(&mut self) -> Result<(), ClusterError> {
        sleep(POLL).await;
        let mut held = self.interceptor.poll().await?;
        held.retain(|htlc| !self.caught.contains_key(htlc));
        if held.is_empty() {
            return Ok(());
        }
        let cycles = self.testbed.recent_cycles().await;
        for htlc in held {
            match cycles.iter().find_map(|cycle| self.catch(cycle, htlc)) {
                Some(caught) => drop(self.caught.insert(htlc, caught)),
                None => self.interceptor.resume(htlc).await?,
            }
        }
        Ok(())
    }

    fn catch(&self, cycle: &CycleRow, htlc: Htlc) -> Option<Caught> {
        let mut first_hops = cycle.route.iter().take(2);
        if cycle.outcome != Outcome::Pending || !first_hops.any(|hop| hop.htlc() == Some(htlc)) {
            return None;
        }
        let hop_to_fail =
            choose_hop(&cycle.hops_among(&self.testbed.keys)?, self.testbed.members())?;
        Some(Caught { cycle: cycle.clone(), hop_to_fail })
    }

    /// Returns `None` if the cycle has failed by itself, before it reached the chosen hop.
    async fn fail(&mut self, htlc: Htlc, caught: Caught) -> Result<Option<String>, ClusterError> {
        let Caught { cycle, hop_to_fail } = caught;
        let testbed = self.testbed;
        let _paused = testbed.customers.pause();
        let before = self.balances_at_rest().await?;
        self.interceptor.fail_at(htlc, hop_to_fail).await?;
        let ended = self.reported(&cycle).await?;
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

    async fn balances_at_rest(&mut self) -> Result<Balances, ClusterError> {
        let deadline = Instant::now() + REST_LIMIT.min(self.testbed.epoch());
        let mut previous = None;
        loop {
            let is_idle = self.testbed.customers.tally.in_flight() == 0;
            let balances = self.testbed.nodes.balances().await?;
            if previous.as_ref() == Some(&balances) || Instant::now() > deadline {
                return Ok(balances);
            }
            previous = is_idle.then_some(balances);
            self.sweep().await?;
        }
    }

    /// The cycle once its opener has reported the outcome.
    async fn reported(&mut self, cycle: &CycleRow) -> Result<Option<CycleRow>, ClusterError> {
        let deadline = Instant::now() + REPORT_LIMIT;
        while Instant::now() < deadline {
            self.sweep().await?;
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
