//! The fixture of these tests: a scripted LND, and a directory in which to run commands against it.

use crate::common::Arguments;
use debal_tests::lnd_fake::{Fake, Sample, sample};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The longest wait for one condition, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);
pub const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";

/// `debal fees`, isolated in a directory.
pub fn fees_command(directory: &Path) -> Command {
    let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal"), directory);
    command.arg("fees");
    command
}

/// The exit code, standard output and standard error of a command.
#[derive(Debug)]
pub struct Finished {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Finished {
    pub fn run(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        let [out, err] =
            [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        Self { code: output.status.code().unwrap(), out, err }
    }

    /// The exit code, and the output as JSON.
    pub fn json(&self) -> (i32, Value) {
        let json = serde_json::from_str(&self.out);
        (self.code, json.unwrap_or_else(|error| panic!("{error}: {self:?}")))
    }
}

/// A working directory with a rule file and the credentials of a scripted LND.
pub struct Operator {
    /// The scripted LND.
    pub fake: Fake,
    directory: tempfile::TempDir,
}

impl Operator {
    pub async fn new() -> Self {
        let fake = Fake::start(sample(&Sample::default())).await;
        let directory = tempfile::tempdir().unwrap();
        let operator = Self { fake, directory };
        std::fs::write(operator.path("tls.cert"), operator.fake.certificate_pem()).unwrap();
        std::fs::write(operator.path("small.macaroon"), operator.fake.least_privilege_macaroon())
            .unwrap();
        operator.rules("[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 777\n");
        operator
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn rules(&self, text: &str) {
        std::fs::write(self.path("rules.conf"), text).unwrap();
    }

    pub fn command(&self, words: &(impl Arguments + ?Sized)) -> Command {
        let mut command = fees_command(self.directory.path());
        command.args(words.to_list());
        command.env("LND_CERT_PATH", self.path("tls.cert"));
        command.env("LND_MACAROON_PATH", self.path("small.macaroon"));
        command.env("LND_GRPC_HOST", self.fake.grpc());
        command
    }

    pub fn run(&self, words: &(impl Arguments + ?Sized)) -> Finished {
        Finished::run(&mut self.command(words))
    }

    pub fn json(&self, words: &(impl Arguments + ?Sized)) -> (i32, Value) {
        self.run(words).json()
    }
}
