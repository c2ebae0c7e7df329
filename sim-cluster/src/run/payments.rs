//! Sends the scheduled payments at their times, and records their results.
//!
//! A slow payment does not delay the next one, unless [`MAX_IN_FLIGHT`] is reached. The schedule
//! can be paused. That shifts all later payments, so that their intervals are the same as in a run
//! without the pause.

use crate::demand::Payment;
use std::collections::VecDeque;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

const MAX_IN_FLIGHT: usize = 512;
/// The number of recent payments by which the machine's speed is judged.
const LATENCY_WINDOW: usize = 31;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PaymentResult {
    pub payment: Payment,
    pub succeeded: bool,
    /// The reason of a failure.
    pub reason: Option<String>,
    pub fee_msat: u64,
    pub hops: u64,
    /// The routes or parts that have failed.
    pub failed_attempts: u64,
    /// The payer's estimate that its route would succeed, or 0 if it found none.
    pub chance_ppm: u64,
    pub duration_ms: u64,
}

/// Counters that can be read while payments run.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    ended: AtomicU64,
    succeeded: AtomicU64,
    succeeded_at_once: AtomicU64,
    failed_htlcs: AtomicU64,
    started: AtomicU64,
    /// The durations of the last payments that succeeded at the first attempt. These lost no time
    /// to retries, so their durations show the speed of the machine.
    latencies_ms: Mutex<VecDeque<u64>>,
}

impl Tally {
    /// The numbers of finished and of delivered payments.
    pub fn read(&self) -> (u64, u64) {
        (self.ended.load(Ordering::Relaxed), self.succeeded.load(Ordering::Relaxed))
    }

    /// Payments that were delivered at the first attempt.
    pub(super) fn succeeded_at_once(&self) -> u64 {
        self.succeeded_at_once.load(Ordering::Relaxed)
    }

    pub(super) fn failed_htlcs(&self) -> u64 {
        self.failed_htlcs.load(Ordering::Relaxed)
    }

    pub(crate) fn in_flight(&self) -> u64 {
        self.started.load(Ordering::Relaxed).saturating_sub(self.ended.load(Ordering::Relaxed))
    }

    /// Whether most of the last payments took longer than `limit_ms` at their first attempt.
    pub(crate) fn is_slower_than(&self, limit_ms: u64) -> bool {
        let latencies_ms = self.latencies_ms.lock().unwrap_or_else(PoisonError::into_inner);
        latencies_ms.iter().filter(|ms| **ms > limit_ms).count() > LATENCY_WINDOW * 3 / 4
    }

    fn count(&self, result: &PaymentResult) {
        self.ended.fetch_add(1, Ordering::Relaxed);
        self.succeeded.fetch_add(u64::from(result.succeeded), Ordering::Relaxed);
        self.failed_htlcs.fetch_add(result.failed_attempts, Ordering::Relaxed);
        if result.succeeded && result.failed_attempts == 0 {
            self.succeeded_at_once.fetch_add(1, Ordering::Relaxed);
            let mut latencies_ms = self.latencies_ms.lock().unwrap_or_else(PoisonError::into_inner);
            latencies_ms.push_front(result.duration_ms);
            latencies_ms.truncate(LATENCY_WINDOW);
        }
    }
}

/// Sends the payments on schedule from now on, and returns their results in that order. A payment
/// for which `pay` returns `None` is left out.
pub(crate) async fn send_all<F: Future<Output = PaymentResult> + Send + 'static>(
    payments: &[Payment],
    tally: &Arc<Tally>,
    pay: impl Fn(Payment) -> Option<F>,
) -> Vec<PaymentResult> {
    let customers = Customers { tally: Arc::clone(tally), ..Customers::default() };
    customers.pay(payments.iter().copied(), pay, std::future::pending()).await
}

/// The senders of the scheduled payments.
#[derive(Default)]
pub(crate) struct Customers {
    pub(crate) tally: Arc<Tally>,
    pauses: watch::Sender<Pauses>,
}

#[derive(Clone, Copy, Default)]
struct Pauses {
    ended: Duration,
    current_since: Option<Instant>,
}

impl Pauses {
    fn total(self) -> Duration {
        self.ended + self.current_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// The schedule of payments is paused until this guard is dropped.
pub(crate) struct PauseGuard<'a>(&'a watch::Sender<Pauses>);

impl Drop for PauseGuard<'_> {
    fn drop(&mut self) {
        self.0
            .send_modify(|pauses| *pauses = Pauses { ended: pauses.total(), current_since: None });
    }
}

impl Customers {
    /// Stops the schedule. Only one guard may exist at a time.
    pub(crate) fn pause(&self) -> PauseGuard<'_> {
        self.pauses.send_modify(|pauses| pauses.current_since = Some(Instant::now()));
        PauseGuard(&self.pauses)
    }

    /// The time since `start`, without the pauses.
    pub(crate) fn elapsed(&self, start: Instant) -> Duration {
        let paused = self.pauses.borrow().total();
        start.elapsed().saturating_sub(paused)
    }

    async fn wait_until(&self, start: Instant, due: Duration) {
        let mut pauses = self.pauses.subscribe();
        loop {
            // The sender is part of `self`, so the channel stays open.
            drop(pauses.wait_for(|pauses| pauses.current_since.is_none()).await);

            let remaining = due.saturating_sub(self.elapsed(start));
            if remaining.is_zero() {
                return;
            }
            tokio::time::sleep(remaining).await;
        }
    }

    /// As [`send_all`], but starts no payment after `stop`.
    pub(crate) async fn pay<F: Future<Output = PaymentResult> + Send + 'static>(
        &self,
        payments: impl Iterator<Item = Payment>,
        pay: impl Fn(Payment) -> Option<F>,
        stop: impl Future<Output = ()>,
    ) -> Vec<PaymentResult> {
        let start = Instant::now();
        let slots = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
        let mut in_flight = JoinSet::new();
        let mut results = Vec::new();
        let mut stop = std::pin::pin!(stop);

        for (number, payment) in payments.enumerate() {
            let Some(paying) = pay(payment) else { continue };
            tokio::select! {
                () = self.wait_until(start, Duration::from_millis(payment.at_ms)) => {}
                () = &mut stop => break,
            }

            results.extend(std::iter::from_fn(|| in_flight.try_join_next()).flatten());
            // The semaphore is never closed, so a missing permit cannot happen.
            let slot = Arc::clone(&slots).acquire_owned().await.ok();
            let tally = Arc::clone(&self.tally);
            tally.started.fetch_add(1, Ordering::Relaxed);
            in_flight.spawn(async move {
                let result = paying.await;
                tally.count(&result);
                drop(slot);
                (number, result)
            });
        }

        while let Some(joined) = in_flight.join_next().await {
            results.extend(joined.ok());
        }
        results.sort_by_key(|(number, _)| *number);
        results.into_iter().map(|(_, result)| result).collect()
    }
}

#[cfg(test)]
impl PaymentResult {
    pub(crate) const fn delivered(payment: Payment) -> Self {
        Self {
            payment,
            succeeded: true,
            reason: None,
            fee_msat: 0,
            hops: 1,
            failed_attempts: 0,
            chance_ppm: 0,
            duration_ms: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pause_shifts_every_later_payment() {
        const PAUSE: Duration = Duration::from_millis(300);
        let customers = Customers::default();
        let start = Instant::now();
        let schedule = [0, 100, 200].map(|at_ms| Payment { at_ms, from: 0, to: 1, amount_msat: 1 });
        let pay = |payment| {
            Some(async move {
                PaymentResult {
                    duration_ms: start.elapsed().as_millis() as u64,
                    ..PaymentResult::delivered(payment)
                }
            })
        };

        let guard = customers.pause();
        let resume = async move {
            tokio::time::sleep(PAUSE).await;
            drop(guard);
        };
        let paying = customers.pay(schedule.into_iter(), pay, std::future::pending());
        let (results, ()) = tokio::join!(paying, resume);

        assert_eq!(results.len(), schedule.len());
        for PaymentResult { payment, duration_ms: sent_ms, .. } in results {
            let due = PAUSE + Duration::from_millis(payment.at_ms);
            assert!(Duration::from_millis(sent_ms) >= due, "{payment:?} left at {sent_ms} ms");
        }
    }

    #[test]
    fn only_lasting_delays_of_first_attempts_mean_a_slow_machine() {
        let tally = Tally::default();
        let is_slow_after = |payments, failed_attempts, duration_ms| {
            let payment = Payment { at_ms: 0, from: 0, to: 1, amount_msat: 1 };
            let result =
                PaymentResult { failed_attempts, duration_ms, ..PaymentResult::delivered(payment) };
            (0..payments).for_each(|_| tally.count(&result));
            tally.is_slower_than(1_000)
        };
        assert!(!is_slow_after(50, 3, 9_000), "retries");
        assert!(!is_slow_after(15, 0, 2_000), "one burst");
        assert!(is_slow_after(15, 0, 2_000));
        assert!(!is_slow_after(15, 0, 50));
    }
}
