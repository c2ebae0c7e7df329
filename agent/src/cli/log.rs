//! The agent's log on standard error.
//!
//! A separate thread writes the log. If its reader stalls or exits, lines are dropped, and the
//! agent continues.

use super::Failure;
use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tracing_subscriber::filter::{EnvFilter, LevelFilter};

const QUEUED_LINES: usize = 4_096;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Counts {
    unwritten: AtomicUsize,
    dropped: AtomicUsize,
}

#[derive(Clone)]
pub(super) struct Log {
    lines: SyncSender<Vec<u8>>,
    counts: Arc<Counts>,
}

impl Log {
    pub(super) fn start(filter: &str) -> Result<Self, Failure> {
        let filter = log_filter(filter)?;
        let colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        let log = Self::writing_to(io::stderr())
            .map_err(|error| Failure::failed(format!("cannot start the log: {error}")))?;

        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(colour);
        // This fails in tests that run several commands in one process, where the first log stays.
        let _ = subscriber.with_writer(move || writer.clone()).try_init();
        Ok(log)
    }

    fn writing_to(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, queue) = sync_channel::<Vec<u8>>(QUEUED_LINES);
        let log = Self { lines, counts: Arc::default() };
        let counts = Arc::clone(&log.counts);
        std::thread::Builder::new().name("debal-log".to_owned()).spawn(move || {
            // Write errors are ignored, because they could only be reported to this same output.
            for line in queue {
                let _ = output.write_all(&line);
                let dropped = counts.dropped.swap(0, Ordering::SeqCst);
                if dropped > 0 {
                    let _ = writeln!(output, "{dropped} lines were dropped: the log was blocked");
                }
                counts.unwritten.fetch_sub(1, Ordering::SeqCst);
            }
        })?;
        Ok(log)
    }

    /// Waits a bounded time for the queued lines, and returns whether none is left.
    pub(super) fn drain(&self) -> bool {
        let started = Instant::now();
        while self.counts.unwritten.load(Ordering::SeqCst) > 0 {
            if started.elapsed() > DRAIN_TIMEOUT {
                return false;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        true
    }
}

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.counts.unwritten.fetch_add(1, Ordering::SeqCst);
        if self.lines.try_send(line.to_vec()).is_err() {
            self.counts.unwritten.fetch_sub(1, Ordering::SeqCst);
            self.counts.dropped.fetch_add(1, Ordering::SeqCst);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn log_filter(filter: &str) -> Result<EnvFilter, Failure> {
    // A bare word that is not a level would be taken for a module's name, and silence all others.
    let mut bare = filter.split(',').map(str::trim).filter(|word| !word.contains(['=', '[']));
    let is_module = |word: &str| word.starts_with("debal") || word.starts_with("libp2p");
    if let Some(word) = bare.find(|word| word.parse::<LevelFilter>().is_err() && !is_module(word)) {
        let text = format!("log: {word:?} is not a level; use error, warn, info, debug or trace");
        return Err(Failure::invalid(text));
    }

    // With a plain level, libp2p's own messages are suppressed, since they do not help an operator.
    let is_plain_level = !filter.contains([',', '=']);
    let quiet = if is_plain_level {
        ",libp2p_swarm=warn,libp2p_kad=error,libp2p_gossipsub=error"
    } else {
        ""
    };
    EnvFilter::try_new(format!("{filter}{quiet}")).map_err(|error| {
        Failure::invalid(format!("log: {filter:?} is not a valid filter: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_log_level_is_refused() {
        for word in ["verbose", "warning"] {
            assert!(log_filter(word).unwrap_err().message.contains("warn, info"), "{word}");
        }
    }

    #[test]
    fn a_log_that_is_not_read_or_is_closed_only_loses_lines() {
        let (reader, writer) = io::pipe().unwrap();
        let mut log = Log::writing_to(writer).unwrap();
        for _ in 0..2 * QUEUED_LINES {
            log.write_all(&[b'x'; 1_024]).unwrap();
        }
        assert!(!log.drain());
        drop(reader);
        log.write_all(b"lost").unwrap();
        debal_test_support::wait_for("an empty queue", Duration::from_secs(60), || log.drain());
    }
}
