//! The disk, the journal and the history. The tests of `lock` start processes, and run apart.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod disk;
mod history;
mod journal;
