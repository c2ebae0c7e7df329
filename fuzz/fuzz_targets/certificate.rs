//! Certificates of elections, whose signatures all verify.
#![no_main]

use data_encoding::HEXLOWER;
use debal_fuzz::group::{crypto, honest_run};
use debal_protocol::group::certificate::{HEADER, verify};

fn seeds() -> [Vec<u8>; 1] {
    let file = honest_run().certificate;
    verify(&crypto(0), &file).unwrap();
    [HEXLOWER.decode(file[HEADER.len()..].trim_end().as_bytes()).unwrap()]
}

fn run(input: &[u8]) {
    let _ = verify(&crypto(0), &String::from_utf8_lossy(input));
    if let Ok(verified) = verify(&crypto(0), &format!("{HEADER}{}\n", HEXLOWER.encode(input))) {
        assert!(2 * verified.votes.len() > verified.counted.len());
    }
}

libfuzzer_sys::fuzz_target!(init: debal_fuzz::seed("certificate", seeds()), |input: &[u8]| run(input));
