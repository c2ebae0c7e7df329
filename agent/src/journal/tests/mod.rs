//! Tests the journal on simulated, failing and real disks. This file has the shared fixtures.

mod basics;
mod damage;
mod failures;
mod power;
mod reading;
mod rotation;
mod space;

use super::open::Recovered;
use crate::disk::SimDisk;
use crate::journal::{AppendLog, JournalError, OpenOptions, Position};

/// First segment's name; part of the format.
pub(crate) const FIRST: &str = "journal-00000001.log";
/// Second segment's name.
pub(crate) const SECOND: &str = "journal-00000002.log";
/// Size of a segment header; part of the format.
pub(crate) const HEADER: usize = 88;
/// Size of a frame without its payload; part of the format.
pub(crate) const HEAD: usize = 64;

/// Options small enough that every test crosses their limits.
pub(crate) fn options() -> OpenOptions {
    OpenOptions {
        buffer_bytes: 8 << 10,
        allocate_step_bytes: 4 << 10,
        reserve_bytes: 4 << 10,
        segment_bytes: 16 << 10,
        ..OpenOptions::new([7; 16])
    }
}

/// Opens a journal, which must succeed.
pub(crate) fn open(disk: &SimDisk) -> (AppendLog, Recovered) {
    AppendLog::open(disk.clone(), options()).expect("the journal opens")
}

/// The error with which opening the journal fails.
pub(crate) fn refusal(disk: &SimDisk) -> JournalError {
    AppendLog::open(disk.clone(), options()).expect_err("the journal must not open")
}

/// A disk without faults holding a journal with one flush per group.
pub(crate) fn filled(groups: &[&[&str]]) -> SimDisk {
    let disk = SimDisk::new(1);
    let (mut journal, _) = open(&disk);
    for group in groups {
        append_all(&mut journal, group);
        journal.flush().unwrap();
    }
    disk
}

/// Appends without flushing.
pub(crate) fn append_all(journal: &mut AppendLog, records: &[&str]) -> Position {
    let mut last = Position(journal.appended);
    for record in records {
        last = journal.append(record.as_bytes()).unwrap();
    }
    last
}

/// Records as bytes.
pub(crate) fn bytes(records: &[&str]) -> Vec<Vec<u8>> {
    records.iter().map(|record| record.as_bytes().to_vec()).collect()
}

/// Offset at which each record of these lengths begins in the first segment, and where the last
/// ends.
pub(crate) fn starts(records: &[&str]) -> Vec<usize> {
    let mut offsets = vec![HEADER];
    for record in records {
        offsets.push(offsets[offsets.len() - 1] + HEAD + record.len());
    }
    offsets
}
