//! Decides when a failed delivery is retried: after an exponential back-off, after the delay that
//! the service requests, or hourly while the service persistently refuses messages.

use super::{Rejection, SendError};
use debal_liquidity::FailureStreak;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::Instant;

/// The upper bound of a requested delay.
const MAX_REQUESTED_DELAY_S: f64 = 86_400.0;
/// A service is reported as failing once it has accepted no message for this long, whatever the
/// cause. Most network outages are shorter.
const FAILING_AFTER_S: u64 = 1_800;
/// A refusal is a response that says that the token, address or chat is invalid. Refusals count as
/// lasting only after this time, because a reverse proxy also responds with 404 during a restart.
const LASTING_AFTER_S: u64 = 600;

/// The retry delay of an error response: by its `Retry-After` header, by Telegram's
/// `parameters.retry_after` or by Discord's `retry_after`, whichever is longest.
pub(super) fn requested_delay(header: Option<&str>, body: &[u8], now_s: u64) -> Option<Duration> {
    let header =
        header.and_then(|text| text.trim().parse().ok().or_else(|| seconds_until(text, now_s)));
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = [&body["parameters"]["retry_after"], &body["retry_after"]].map(Value::as_f64);
    let seconds = fields.into_iter().chain([header]).flatten().reduce(f64::max)?;
    Duration::try_from_secs_f64(seconds.min(MAX_REQUESTED_DELAY_S)).ok()
}

/// Seconds until an HTTP date such as `Wed, 21 Oct 2026 07:28:00 GMT`.
fn seconds_until(text: &str, now_s: u64) -> Option<f64> {
    let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(date.as_secs().saturating_sub(now_s) as f64)
}

/// A delay that doubles with each failure.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failed_s: u64,
    wait_s: u64,
    first_failed_s: Option<u64>,
}

impl Backoff {
    const FIRST_S: u64 = 5;
    const MAX_S: u64 = 300;
    const REFUSED_S: u64 = 3_600;

    /// Whether the next attempt is due. If the service `is_refusing` messages persistently,
    /// attempts slow down to one an hour, but only after this message has failed for
    /// `LASTING_AFTER_S`.
    pub(super) fn is_over(&self, now_s: u64, is_refusing: bool) -> bool {
        let failing_s = self.first_failed_s.map_or(0, |first_s| self.failed_s.abs_diff(first_s));
        let is_refused = is_refusing && failing_s >= LASTING_AFTER_S;
        self.since_failure_s(now_s) >= if is_refused { Self::REFUSED_S } else { self.wait_s }
    }

    /// The difference is absolute, because the clock may have been set back.
    pub(super) const fn since_failure_s(&self, now_s: u64) -> u64 {
        now_s.abs_diff(self.failed_s)
    }

    pub(super) fn fail(&mut self, now_s: u64) {
        self.first_failed_s.get_or_insert(now_s);
        self.failed_s = now_s;
        self.wait_s = (2 * self.wait_s).clamp(Self::FIRST_S, Self::MAX_S);
    }
}

/// The end of the pause that each service has requested.
#[derive(Debug, Default)]
pub(super) struct Pauses(Mutex<BTreeMap<&'static str, Instant>>);

impl Pauses {
    pub(super) fn begin(&self, service: &'static str, wait: Duration) {
        let end = Instant::now() + wait;
        let mut pauses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pauses.entry(service).and_modify(|known| *known = end.max(*known)).or_insert(end);
    }

    pub(super) fn left(&self, service: &str) -> Option<Duration> {
        let end = *self.0.lock().unwrap_or_else(PoisonError::into_inner).get(service)?;
        Some(end.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero())
    }
}

/// The failures of one service since it last accepted a message.
#[derive(Debug, Default)]
struct ServiceFailures {
    /// The failures that say that the service's token, address or chat is invalid.
    refusals: FailureStreak<Rejection>,
    all: FailureStreak<String>,
}

/// The failures of each service. New settings make a new notifier, which starts without any.
#[derive(Debug, Default)]
pub(super) struct Failures(Mutex<BTreeMap<&'static str, ServiceFailures>>);

impl Failures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, ServiceFailures>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, service: &'static str, error: &SendError, now_s: u64) {
        let mut services = self.lock();
        let failures = services.entry(service).or_default();
        failures.all.fail(error.text.clone(), now_s);
        if let Some(rejection) = error.rejection.filter(|rejection| rejection.is_refusal(service)) {
            failures.refusals.fail(rejection, now_s);
        }
    }

    pub(super) fn end(&self, service: &str) {
        self.lock().remove(service);
    }

    /// The last response of a service whose refusal is lasting.
    pub(super) fn lasting_refusal(&self, service: &str) -> Option<Rejection> {
        self.lock().get(service)?.refusals.lasting(LASTING_AFTER_S).copied()
    }

    /// The last error of a service that has accepted nothing for long, whatever the cause.
    pub(super) fn lasting_error(&self, service: &str) -> Option<String> {
        self.lock().get(service)?.all.lasting(FAILING_AFTER_S).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_requested_wait_is_read() {
        // 31 December 2026, 23:59:59.
        let seconds = |header, body: &str| {
            requested_delay(header, body.as_bytes(), 1_798_761_599).map(|wait| wait.as_secs_f64())
        };
        assert_eq!(seconds(Some("30"), "slow down"), Some(30.0));
        assert_eq!(seconds(Some("Fri, 01 Jan 2027 00:01:00 GMT"), ""), Some(61.0));
        assert_eq!(seconds(None, r#"{"parameters":{"retry_after":45}}"#), Some(45.0));
        assert_eq!(seconds(Some("1"), r#"{"retry_after":64.5}"#), Some(64.5));
        assert_eq!(seconds(Some("1e30"), ""), Some(MAX_REQUESTED_DELAY_S));
        assert_eq!([Some("-5"), Some("soon"), None].map(|it| seconds(it, "{}")), [None; 3]);
    }

    #[test]
    fn a_refusal_is_lasting_after_ten_minutes_and_then_slows_only_the_old_messages() {
        let refusals = Failures::default();
        let error = SendError::with_status(404);
        let attempts_s = |seconds: std::ops::Range<u64>| {
            let mut backoff = Backoff::default();
            let attempt = |now_s: &u64| {
                let is_due = backoff.is_over(*now_s, refusals.lasting_refusal("ntfy").is_some());
                if is_due {
                    backoff.fail(*now_s);
                    refusals.record("ntfy", &error, *now_s);
                }
                is_due
            };
            seconds.filter(attempt).collect::<Vec<_>>()
        };

        assert_eq!(attempts_s(0..5_000), [0, 5, 15, 35, 75, 155, 315, 615, 4_215]);
        assert_eq!(attempts_s(5_000..5_020), [5_000, 5_005, 5_015]);

        refusals.end("ntfy");
        refusals.record("ntfy", &error, 6_000);
        assert_eq!(refusals.lasting_refusal("ntfy"), None);
    }
}
