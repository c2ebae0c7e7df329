//! Tests reading a journal without opening it, as the migration does.

use super::{FIRST, HEAD, append_all, bytes, filled, open, starts};
use crate::disk::{ReadStorage, SimDisk};
use crate::journal::{JournalError, read_records};

/// Reads a copy of the disk's journal, and checks that this changes no file.
fn read_copy(disk: &SimDisk) -> Result<Vec<Vec<u8>>, JournalError> {
    let directory = tempfile::tempdir().unwrap();
    let names = disk.list().unwrap();
    for name in &names {
        std::fs::write(directory.path().join(name), disk.contents(name).unwrap()).unwrap();
    }

    let records = read_records(directory.path());
    for name in &names {
        assert_eq!(std::fs::read(directory.path().join(name)).ok(), disk.contents(name));
    }
    records
}

#[test]
fn reading_returns_the_records_since_the_last_snapshot() {
    let disk = filled(&[&["a", "b"], &["c"]]);
    assert_eq!(read_copy(&disk).unwrap(), bytes(&["a", "b", "c"]));

    let (mut journal, _) = open(&disk);
    journal.rotate(b"snapshot").unwrap();
    append_all(&mut journal, &["d"]);
    journal.flush().unwrap();
    assert_eq!(read_copy(&disk).unwrap(), bytes(&["snapshot", "d"]));
}

#[test]
fn a_torn_tail_is_skipped_and_left_in_place() {
    let disk = filled(&[&["a"], &["b"]]);
    disk.flip_bit(FIRST, starts(&["a"])[1] + HEAD, 0);
    assert_eq!(read_copy(&disk).unwrap(), bytes(&["a"]));
}

#[test]
fn a_damaged_middle_is_an_error() {
    let disk = filled(&[&["a"], &["b"], &["c"]]);
    disk.flip_bit(FIRST, starts(&["a"])[1], 0);
    assert!(matches!(read_copy(&disk), Err(JournalError::DamagedMiddle { .. })));
}

#[test]
fn a_directory_without_a_journal_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    assert!(matches!(read_records(directory.path()), Err(JournalError::Missing)));

    let gone = read_records(&directory.path().join("gone")).unwrap_err();
    assert!(matches!(gone, JournalError::Io { doing: "list", .. }), "{gone}");
}
