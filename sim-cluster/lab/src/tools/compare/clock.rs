//! Measures this thread's CPU time, so that other programs on the machine matter less.

use std::sync::OnceLock;
use std::time::Instant;

/// The thread's CPU time in seconds. On systems that do not report it, the wall time since the
/// first call.
pub fn seconds() -> f64 {
    static START: OnceLock<Instant> = OnceLock::new();
    // The kernel updates the counter when the thread yields.
    std::thread::yield_now();
    thread_cpu_seconds().unwrap_or_else(|| START.get_or_init(Instant::now).elapsed().as_secs_f64())
}

fn thread_cpu_seconds() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let nanoseconds: u64 = text.split_whitespace().next()?.parse().ok()?;
    Some(nanoseconds as f64 / 1e9)
}
