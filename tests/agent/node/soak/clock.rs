//! The agent's clock, which libfaketime holds still until the test moves it.
//!
//! The clock moves only while every thread of the agent and of its node waits, so no timeout can
//! expire because the machine is slow.

use crate::common::faketime_library;
use debal_test_support::wait_for;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs::{File, read_to_string};
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const LIMIT: Duration = Duration::from_secs(300);
/// A run waits thousands of times, so the growing pauses of `wait_for` would dominate it.
const POLL: Duration = Duration::from_millis(2);

pub struct Clock {
    /// The runtime of the node and the webhook.
    pub runtime: Runtime,
    /// The directories of that runtime's threads in `/proc`.
    server_threads: Arc<Mutex<BTreeSet<PathBuf>>>,
    file: tempfile::NamedTempFile,
}

fn this_thread() -> PathBuf {
    std::fs::canonicalize("/proc/thread-self").unwrap()
}

fn threads_of(process: Pid) -> Vec<PathBuf> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero())).unwrap();
    threads.flatten().map(|entry| entry.path()).collect()
}

/// A thread's counts of context switches, if it has one of these states.
fn switches_in(states: &[char], thread: &Path) -> Option<String> {
    let mut status = String::with_capacity(4_096);
    File::open(thread.join("status")).ok()?.read_to_string(&mut status).ok()?;
    let (_, state) = status.split_once("State:\t")?;
    let (_, switches) = status.rsplit_once("\nvoluntary_ctxt_switches")?;
    state.starts_with(states).then(|| switches.to_owned())
}

/// A thread's counts of context switches, if it waits for an event. A sleep does not count, because
/// SQLite sleeps in real time between attempts at a lock.
fn idle_switches(thread: &Path) -> Option<String> {
    let switches = switches_in(&['S', 'Z'], thread)?;
    let function = read_to_string(thread.join("wchan")).unwrap_or_default();
    (!function.contains("nanosleep")).then_some(switches)
}

fn preload(command: &mut Command) -> &mut Command {
    command.env("LD_PRELOAD", faketime_library()).env("TZ", "UTC0").env("NO_FAKE_STAT", "1")
}

/// Gives a short command a clock that runs from this time.
pub fn start_at(command: &mut Command, now_s: u64) {
    preload(command).env("FAKETIME", format!("@{}", debal::clock::date_time(1_000 * now_s)));
}

impl Clock {
    pub fn new() -> Self {
        let server_threads = Arc::<Mutex<BTreeSet<PathBuf>>>::default();
        let started = Arc::clone(&server_threads);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || _ = started.lock().unwrap().insert(this_thread()))
            .max_blocking_threads(1)
            .thread_keep_alive(Duration::from_secs(86_400))
            .enable_all()
            .build()
            .unwrap();

        // A thread that started later would be busy before it is known.
        runtime.spawn_blocking(|| {});
        wait_for("both threads", LIMIT, || server_threads.lock().unwrap().len() == 2);
        Self { runtime, server_threads, file: tempfile::NamedTempFile::new().unwrap() }
    }

    pub fn file(&self) -> &Path {
        self.file.path()
    }

    /// Puts `program` on this clock. It is appended to a command that ends with `env`, so that the
    /// programs before it keep the real clock.
    pub fn control(&self, command: &mut Command, program: &Path) {
        preload(command)
            .env_remove("LD_PRELOAD")
            .arg(format!("LD_PRELOAD={}", faketime_library()))
            .arg(program)
            .env("FAKETIME_TIMESTAMP_FILE", self.file.path())
            .env("FAKETIME_NO_CACHE", "1");
    }

    /// Returns when the agent has done everything that is due at the new time.
    pub fn set(&self, now_s: u64, agent: Option<Pid>) {
        let write = || {
            let text = debal::clock::date_time(1_000 * now_s);
            self.file.as_file().write_all_at(text.as_bytes(), 0).unwrap();
        };
        let Some(agent) = agent else {
            self.wait_for(None);
            return write();
        };

        // The kernel times each wait by the real clock. Stopping the process interrupts them all.
        self.wait_until_idle(agent);
        kill_process(agent, Signal::STOP).unwrap();
        poll("the agent to stop", || {
            threads_of(agent).iter().all(|thread| switches_in(&['T', 'Z'], thread).is_some())
        });
        write();
        kill_process(agent, Signal::CONT).unwrap();
        self.wait_until_idle(agent);
    }

    pub fn wait_until_idle(&self, agent: Pid) {
        self.wait_for(Some(agent));
    }

    /// If no thread has run between two readings, all of them waited at the same instant.
    fn wait_for(&self, agent: Option<Pid>) {
        let read = || -> Vec<Option<String>> {
            let mut threads = agent.map(threads_of).unwrap_or_default();
            threads.extend(self.server_threads.lock().unwrap().iter().cloned());
            let when_idle = |thread: &PathBuf| {
                let mut switches = None;
                poll("a thread to be idle", || {
                    switches = idle_switches(thread);
                    switches.is_some() || !thread.exists()
                });
                switches
            };
            threads.iter().map(when_idle).collect()
        };

        let started = Instant::now();
        let mut last = read();
        while std::mem::replace(&mut last, read()) != last {
            assert!(started.elapsed() < LIMIT, "the agent never rests");
        }
    }
}

fn poll(what: &str, mut is_met: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_met() {
        assert!(started.elapsed() < LIMIT, "timed out waiting for {what}");
        std::thread::sleep(POLL.max(started.elapsed() / 8));
    }
}
