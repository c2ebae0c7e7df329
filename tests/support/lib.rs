//! Helpers that the tests of all crates share: polling, seeds, isolation and visible skips.

mod isolation;

use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::time::{Duration, Instant};

pub use debal_test_macros::needs;
pub use isolation::{command, system_directory};

/// The pause between two polls doubles up to the maximum, because a poll may start a process.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The key of a made-up node, in hex. A ring's list accepts only points of the curve.
#[must_use]
pub fn node_key(number: u8) -> String {
    let mut secret = [1; 32];
    secret[31] = number;
    let secret = secp256k1::SecretKey::from_slice(&secret).expect("it is below the curve's order");
    secret.public_key(&secp256k1::Secp256k1::signing_only()).to_string()
}

/// The result of one poll: `true`, `Some` or `Ok` ends the wait.
pub trait Polled {
    /// The result of the wait.
    type Output;

    /// Returns the result.
    ///
    /// # Errors
    /// The wait goes on. The text describes the current state, for the report of a timeout.
    fn into_result(self) -> Result<Self::Output, String>;
}

impl Polled for bool {
    type Output = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Polled for Option<T> {
    type Output = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Polled for Result<T, E> {
    type Output = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|state| state.to_string())
    }
}

struct Backoff {
    deadline: Instant,
    pause: Duration,
}

impl Backoff {
    fn new(limit: Duration) -> Self {
        Self { deadline: Instant::now() + limit, pause: FIRST_PAUSE }
    }

    /// Returns `None` once the time is up.
    fn next_pause(&mut self) -> Option<Duration> {
        let pause = self.pause;
        self.pause = MAX_PAUSE.min(2 * pause);
        (Instant::now() < self.deadline).then_some(pause)
    }
}

/// Polls until there is a result.
///
/// # Errors
/// There was none within `limit`. The text describes the last state.
pub fn try_wait_for<P: Polled>(
    limit: Duration,
    mut poll: impl FnMut() -> P,
) -> Result<P::Output, String> {
    let mut backoff = Backoff::new(limit);
    loop {
        match poll().into_result() {
            Ok(output) => return Ok(output),
            Err(state) => std::thread::sleep(backoff.next_pause().ok_or(state)?),
        }
    }
}

/// Polls until there is a result.
///
/// # Panics
/// There was none within `limit`.
#[track_caller]
pub fn wait_for<P: Polled>(what: &str, limit: Duration, poll: impl FnMut() -> P) -> P::Output {
    match try_wait_for(limit, poll) {
        Ok(output) => output,
        Err(state) => timed_out(what, limit, &state),
    }
}

/// [`wait_for`] on a tokio runtime.
///
/// # Panics
/// There was no result within `limit`.
pub async fn wait_for_async<P: Polled>(
    what: &str,
    limit: Duration,
    mut poll: impl AsyncFnMut() -> P,
) -> P::Output {
    let mut backoff = Backoff::new(limit);
    loop {
        let state = match poll().await.into_result() {
            Ok(output) => return output,
            Err(state) => state,
        };
        let Some(pause) = backoff.next_pause() else { timed_out(what, limit, &state) };
        tokio::time::sleep(pause).await;
    }
}

#[track_caller]
fn timed_out(what: &str, limit: Duration, state: &str) -> ! {
    panic!("timed out after {limit:?} waiting for {what}\n{state}")
}

/// Runs each check on a thread of its own.
///
/// The test harness runs one test for each core, even if that only waits for one of the product's
/// fixed timeouts. Such checks share a test, and so their wait.
///
/// # Panics
/// A check has panicked.
pub fn run_concurrently(checks: &[fn()]) {
    std::thread::scope(|scope| {
        for check in checks {
            scope.spawn(check);
        }
    });
}

/// Returns `DEBAL_TEST_SEED`, or a new seed, and prints it so that a failed run can be repeated.
///
/// # Panics
/// The variable is not a number.
pub fn seed() -> u64 {
    let seed = match std::env::var("DEBAL_TEST_SEED") {
        Ok(text) => text.parse().expect("DEBAL_TEST_SEED is a number"),
        Err(_) => RandomState::new().hash_one(()) % 1_000_000,
    };
    println!("DEBAL_TEST_SEED={seed}");
    seed
}

/// Reports a check that this machine turns out not to support. Prefer [`needs`].
pub fn report_skipped(what: &str) {
    // The test harness captures `eprintln!`, but not this. `.ci/run` collects these lines.
    let _ = std::io::stderr().write_all(format!("\nskipped: {what}\n").as_bytes());
}

/// A page under `docs`. It is read at run time, so that editing it rebuilds no test.
///
/// # Panics
/// The page cannot be read.
pub fn manual_page(name: &str) -> String {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
