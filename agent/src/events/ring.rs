//! A ring buffer that many readers follow at their own pace, each with a cursor.
//!
//! A writer never waits. A reader that is too slow loses the oldest entries, and learns how many.

use crate::sync::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The cursor for the next read.
    pub cursor: u64,
    /// The entries, each with its sequence number.
    pub entries: Vec<(u64, T)>,
    /// The number of entries that were overwritten before they were read.
    pub missed: u64,
    /// Whether the log is closed, and this page reaches its end.
    pub closed: bool,
}

struct Buffer<T> {
    entries: VecDeque<T>,
    /// The sequence number of the newest entry. The first entry has the number 1.
    newest: u64,
    capacity: usize,
}

/// A bounded log. Clones share the same entries.
#[derive(Clone)]
pub struct Ring<T> {
    buffer: Arc<Mutex<Buffer<T>>>,
    /// Whether the log is closed. It also notifies the readers of each new entry.
    closed: Arc<watch::Sender<bool>>,
}

impl<T: Clone> Ring<T> {
    /// Creates an empty log that keeps at most `capacity` entries.
    pub fn new(capacity: usize) -> Self {
        let buffer = Buffer { entries: VecDeque::new(), newest: 0, capacity: capacity.max(1) };
        Self { buffer: Arc::new(Mutex::new(buffer)), closed: Arc::new(watch::Sender::new(false)) }
    }

    pub fn push(&self, entry: T) {
        let mut buffer = lock(&self.buffer);
        if buffer.entries.len() >= buffer.capacity {
            buffer.entries.pop_front();
        }
        buffer.entries.push_back(entry);
        buffer.newest = buffer.newest.saturating_add(1);
        drop(buffer);

        // Wakes the waiting readers, without changing the value.
        self.closed.send_modify(|_| {});
    }

    /// Closes the log, which ends the wait of all readers.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Returns at most `max` entries after `cursor`, without waiting.
    pub fn read(&self, cursor: u64, max: usize) -> Page<T> {
        let closed = *self.closed.borrow();
        let buffer = lock(&self.buffer);
        let kept = u64::try_from(buffer.entries.len()).unwrap_or(u64::MAX);
        let before_oldest = buffer.newest.saturating_sub(kept);
        let start = cursor.max(before_oldest).min(buffer.newest);
        let skip = usize::try_from(start.saturating_sub(before_oldest)).unwrap_or(usize::MAX);

        let numbered = (start.saturating_add(1)..).zip(buffer.entries.iter().skip(skip));
        let entries: Vec<(u64, T)> =
            numbered.take(max).map(|(number, entry)| (number, entry.clone())).collect();
        let cursor_after = entries.last().map_or(start, |(number, _)| *number);
        Page {
            cursor: cursor_after,
            closed: closed && cursor_after == buffer.newest,
            missed: before_oldest.saturating_sub(cursor),
            entries,
        }
    }

    /// Like [`Ring::read`], but waits until there is an entry or the log is closed.
    pub async fn follow(&self, cursor: u64, max: usize) -> Page<T> {
        let mut updates = self.closed.subscribe();
        loop {
            // The state is marked as seen before the read, so that a push in between ends the wait.
            updates.borrow_and_update();
            let page = self.read(cursor, max);
            if !page.entries.is_empty() || page.closed || updates.changed().await.is_err() {
                return page;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_reader_is_told_what_it_missed() {
        let ring = Ring::new(3);
        (1..=5).for_each(|entry| ring.push(entry));
        let page = ring.read(0, 10);
        assert_eq!((page.missed, page.cursor), (2, 5));
        assert_eq!(page.entries, vec![(3, 3), (4, 4), (5, 5)]);
        assert_eq!(ring.read(5, 10).entries, vec![]);
    }

    #[test]
    fn pages_are_bounded_and_continue_where_they_ended() {
        let ring = Ring::new(8);
        (1..=5).for_each(|entry| ring.push(entry));
        let first = ring.read(0, 2);
        assert_eq!(first.cursor, 2);
        assert_eq!(ring.read(first.cursor, 2).entries, vec![(3, 3), (4, 4)]);
    }

    #[test]
    fn a_cursor_from_the_future_reads_nothing_and_comes_back() {
        let ring = Ring::new(8);
        ring.push(1);
        let page = ring.read(99, 8);
        assert_eq!((page.cursor, page.missed, page.entries.len()), (1, 0, 0));
    }

    #[tokio::test]
    async fn a_waiting_reader_ends_when_the_log_is_closed() {
        let ring: Ring<u8> = Ring::new(8);
        let reader = ring.clone();
        let waiting = tokio::spawn(async move { reader.follow(0, 8).await });
        ring.close();
        assert!(waiting.await.unwrap().closed);
    }
}
