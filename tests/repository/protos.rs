//! Checks that the code in a client's `generated/` matches its `proto/`. The code is committed, so
//! that a build needs no protobuf compiler. To regenerate it, run
//! `DEBAL_BLESS=1 cargo test -p debal-tests --test repository protos`.

use prost::Message as _;
use std::fs;
use std::path::{Path, PathBuf};

fn sorted_files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
    files.sort();
    files
}

fn compare(client: &str, config: &mut prost_build::Config, with_descriptors: bool) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../agent/lightning");
    let protos = package.join("proto").join(client);
    let output = tempfile::tempdir().unwrap();
    let mut descriptors = protox::compile(sorted_files(&protos), [&protos]).unwrap();
    config.out_dir(output.path()).compile_fds(descriptors.clone()).unwrap();
    if with_descriptors {
        descriptors.file.iter_mut().for_each(|file| file.source_code_info = None);
        fs::write(output.path().join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    }
    for file in sorted_files(output.path()) {
        let committed = package.join("generated").join(client).join(file.file_name().unwrap());
        if std::env::var_os("DEBAL_BLESS").is_some() {
            fs::copy(&file, &committed).unwrap();
        }
        let same = fs::read(&committed).ok() == Some(fs::read(file).unwrap());
        assert!(same, "{} is out of date: run this test with DEBAL_BLESS=1", committed.display());
    }
}

#[test]
fn the_messages_of_lnd_are_those_of_its_protos() {
    compare("lnd", &mut prost_build::Config::new(), true);
}

#[test]
fn the_messages_of_the_circuit_breaker_are_those_of_its_proto() {
    compare("breaker", prost_build::Config::new().btree_map(["."]), false);
}
