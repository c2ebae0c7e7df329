//! Measures this thread's CPU time, so that other programs on the machine matter less.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Reading the CPU time is slow, so a deadline does it only this often.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The thread's CPU time in seconds. On systems that do not report it, the wall time since the
/// first call.
pub fn seconds() -> f64 {
    static START: OnceLock<Instant> = OnceLock::new();
    // The kernel updates the counter when the thread yields.
    std::thread::yield_now();
    thread_cpu_seconds().unwrap_or_else(|| START.get_or_init(Instant::now).elapsed().as_secs_f64())
}

/// A limit on this thread's CPU time.
pub struct Deadline {
    start_s: f64,
    limit_s: f64,
    last_poll: Instant,
    has_passed: bool,
}

impl Deadline {
    pub fn after(limit_s: f64) -> Deadline {
        Deadline { start_s: seconds(), limit_s, last_poll: Instant::now(), has_passed: false }
    }

    pub fn elapsed_s(&self) -> f64 {
        seconds() - self.start_s
    }

    pub fn has_time_left(&mut self) -> bool {
        if self.last_poll.elapsed() >= POLL_INTERVAL {
            self.has_passed = self.elapsed_s() >= self.limit_s;
            self.last_poll = Instant::now();
        }
        !self.has_passed
    }
}

fn thread_cpu_seconds() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let nanoseconds: u64 = text.split_whitespace().next()?.parse().ok()?;
    Some(nanoseconds as f64 / 1e9)
}
