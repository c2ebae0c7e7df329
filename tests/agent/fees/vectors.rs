//! Runs all public test vectors through the command line, without skipping any.

use crate::fees::command;

#[test]
fn every_public_vector_passes() {
    let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/fees/tests/vectors");
    let (code, out, err) = command(&["vectors", vectors]);
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.ends_with("\n199 passed, 0 failed\n"), "{out}");
}
