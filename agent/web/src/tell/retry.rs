//! When to try again: a back-off after a failure, the pause that a service requests, and the long
//! one after it has refused for good.

use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::Instant;

/// A longer wait is taken for an error of the service.
const LONGEST_S: f64 = 86_400.0;

/// The retry delay of an error response: by its `Retry-After` header, by Telegram's
/// `parameters.retry_after` or by Discord's `retry_after`, whichever is longest.
pub(super) fn requested(header: Option<&str>, body: &[u8], now_s: u64) -> Option<Duration> {
    let header = header.and_then(|text| text.trim().parse().ok().or_else(|| until(text, now_s)));
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = [&body["parameters"]["retry_after"], &body["retry_after"]].map(Value::as_f64);
    let seconds = fields.into_iter().chain([header]).flatten().reduce(f64::max)?;
    Duration::try_from_secs_f64(seconds.min(LONGEST_S)).ok()
}

/// Seconds until an HTTP date such as `Wed, 21 Oct 2026 07:28:00 GMT`.
fn until(text: &str, now_s: u64) -> Option<f64> {
    let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(date.as_secs().saturating_sub(now_s) as f64)
}

/// A wait that doubles with each failure.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failed_s: u64,
    wait_s: u64,
}

impl Backoff {
    const FIRST_S: u64 = 5;
    const MAX_S: u64 = 300;

    /// The clock may have been set back.
    pub(super) const fn is_over(&self, now_s: u64) -> bool {
        now_s.abs_diff(self.failed_s) >= self.wait_s
    }

    pub(super) fn fail(&mut self, now_s: u64) {
        self.failed_s = now_s;
        self.wait_s = (2 * self.wait_s).clamp(Self::FIRST_S, Self::MAX_S);
    }
}

/// Until when each service wants no request.
#[derive(Debug, Default)]
pub(super) struct Pauses(Mutex<BTreeMap<&'static str, Instant>>);

impl Pauses {
    pub(super) fn begin(&self, service: &'static str, wait: Duration) {
        let (mut all, end) =
            (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now() + wait);
        all.entry(service).and_modify(|known| *known = end.max(*known)).or_insert(end);
    }

    /// The remaining time of a service's pause.
    pub(super) fn left(&self, service: &str) -> Option<Duration> {
        let end = *self.0.lock().unwrap_or_else(PoisonError::into_inner).get(service)?;
        Some(end.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero())
    }
}

#[derive(Debug)]
struct Refusal {
    http_status: u16,
    at_s: u64,
}

/// The last lasting refusal of each service that has accepted nothing since. New settings make a
/// new notifier, which starts without any.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<&'static str, Refusal>>);

impl Refusals {
    const RETRY_AFTER_S: u64 = 3_600;

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Refusal>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, service: &'static str, http_status: u16, now_s: u64) {
        self.lock().insert(service, Refusal { http_status, at_s: now_s });
    }

    pub(super) fn end(&self, service: &str) {
        self.lock().remove(service);
    }

    /// Whether the next attempt has to wait. The clock may have been set back.
    pub(super) fn is_recent(&self, service: &str, now_s: u64) -> bool {
        let refusals = self.lock();
        refusals.get(service).is_some_and(|last| last.at_s.abs_diff(now_s) < Self::RETRY_AFTER_S)
    }

    pub(super) fn statuses(&self) -> BTreeMap<String, u16> {
        let refusals = self.lock();
        refusals.iter().map(|(service, last)| ((*service).to_owned(), last.http_status)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_requested_wait_is_read() {
        // 31 December 2026, 23:59:59.
        let seconds = |header, body: &str| {
            requested(header, body.as_bytes(), 1_798_761_599).map(|wait| wait.as_secs_f64())
        };
        assert_eq!(seconds(Some("30"), "slow down"), Some(30.0));
        assert_eq!(seconds(Some("Fri, 01 Jan 2027 00:01:00 GMT"), ""), Some(61.0));
        assert_eq!(seconds(None, r#"{"parameters":{"retry_after":45}}"#), Some(45.0));
        assert_eq!(seconds(Some("1"), r#"{"retry_after":64.5}"#), Some(64.5));
        assert_eq!(seconds(Some("1e30"), ""), Some(LONGEST_S));
        assert_eq!([Some("-5"), Some("soon"), None].map(|it| seconds(it, "{}")), [None; 3]);
    }
}
