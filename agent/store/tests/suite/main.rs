//! Tests the storage, the journal and the history. The tests of `lock` start processes, and so have
//! their own program.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod disk;
mod history;
mod journal;
