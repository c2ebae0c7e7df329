//! Runs seeds on several threads, and delivers their results in the order of the seeds, so that no
//! result depends on the threads.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

/// One thread per core.
pub fn default_threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs `work` for every seed, and passes the results to `each` in ascending order until it breaks.
/// Results of later seeds are then discarded.
pub fn in_order<R: Send>(
    seeds: Range<u64>,
    threads: usize,
    work: impl Fn(u64) -> R + Sync,
    mut each: impl FnMut(u64, R) -> ControlFlow<()>,
) {
    let next = AtomicU64::new(seeds.start);
    let is_stopped = AtomicBool::new(false);
    let (sender, receiver) = mpsc::channel();
    let run = |sender: mpsc::Sender<(u64, R)>| {
        while !is_stopped.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end || sender.send((seed, work(seed))).is_err() {
                return;
            }
        }
    };

    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            let sender = sender.clone();
            scope.spawn(|| run(sender));
        }
        drop(sender);

        let mut pending = BTreeMap::new();
        let mut next_due = seeds.start;
        for (seed, result) in receiver {
            pending.insert(seed, result);
            while let Some(result) = pending.remove(&next_due) {
                if each(next_due, result).is_break() {
                    is_stopped.store(true, Ordering::Relaxed);
                    return;
                }
                next_due += 1;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_in_the_order_of_seeds_whatever_the_number_of_threads() {
        for threads in [1, 2, 5] {
            let mut seen = Vec::new();
            let slow_first = |seed: u64| (0..(50 - seed) * 1_000).fold(seed, |sum, _| sum ^ 1);
            in_order(3..50, threads, slow_first, |seed, _| {
                seen.push(seed);
                if seed == 40 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            assert_eq!(seen, (3..=40).collect::<Vec<_>>(), "{threads} threads");
        }
    }
}
