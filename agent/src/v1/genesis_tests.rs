//! Genesis files that verify, and those that do not.

use super::genesis::{Founding, GenesisFile, member_entry, network_id};
use debal_crypto::{Digest, Identity};
use debal_protocol::time::Timetable;
use std::path::{Path, PathBuf};

fn founding_file(epoch_ms: u64) -> (GenesisFile, Digest) {
    let timetable = Timetable { genesis_ms: 1_000, epoch_ms };
    let network = network_id("test", &timetable);
    let members = (1..=3).map(|seed| {
        member_entry(&Identity::from_seed(&[seed; 32]).unwrap(), &network, u64::from(seed))
    });
    let members = members.collect();
    (GenesisFile { network: "test".to_owned(), genesis_unix_ms: 1_000, epoch_ms, members }, network)
}

fn genesis_error(file: &GenesisFile) -> String {
    Founding::verify(Path::new("genesis.json"), file).unwrap_err().to_string()
}

#[test]
fn a_founding_file_verifies_and_sorts_its_members() {
    let (file, network) = founding_file(2_000);
    let founding = Founding::verify(Path::new("genesis.json"), &file).unwrap();
    assert_eq!(founding.network, network);
    assert!(founding.members.windows(2).all(|pair| pair[0].node < pair[1].node));
}

#[test]
fn a_member_of_another_network_is_named_by_file_and_index() {
    let (mut file, _) = founding_file(2_000);
    file.members[1] = founding_file(3_000).0.members[1].clone();
    let error = genesis_error(&file);
    assert!(error.starts_with("genesis.json: member 1 (counted from 0): "), "{error}");
    let (mut file, _) = founding_file(2_000);
    file.members[2] = file.members[0].clone();
    assert!(genesis_error(&file).contains("member 2"));
    let (mut file, _) = founding_file(2_000);
    file.members[0].node = "zz".to_owned();
    assert!(genesis_error(&file).contains("member 0 (counted from 0): node: expected 64"));
}

#[test]
fn a_founding_file_that_does_not_exist_says_what_to_do() {
    let error = Founding::load(&PathBuf::from("nowhere/genesis.json")).unwrap_err().to_string();
    assert!(error.contains("get it from the network's founder"), "{error}");
}
