//! The fixture of these tests: a scripted LND, and a directory in which to run commands against it.

use debal_tests::lnd_fake::{Fake, Sample, sample};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

/// `debal fees`, isolated in a directory.
pub fn fees_command(directory: &Path) -> Command {
    let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal"), directory);
    command.arg("fees");
    command
}
/// Longest wait for a call to the node, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);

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

    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = fees_command(self.directory.path());
        command.args(words);
        command.env("LND_CERT_PATH", self.path("tls.cert"));
        command.env("LND_MACAROON_PATH", self.path("small.macaroon"));
        command.env("LND_GRPC_HOST", self.fake.grpc());
        command
    }

    /// Runs a command on another thread, because the scripted node needs this thread's runtime.
    pub async fn run(&self, words: &[&str]) -> Output {
        let mut command = self.command(words);
        tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
    }

    pub async fn json(&self, words: &[&str]) -> (i32, Value) {
        let output = self.run(words).await;
        let value = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), value.unwrap_or_else(|e| panic!("{e}: {output:?}")))
    }
}

/// A command's standard output.
pub fn text(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}
