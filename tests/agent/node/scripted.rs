//! The scripted lnd that most tests run against, and the credentials that an agent needs for it.

use crate::common::{Agent, now_s};
use debal_lightning::node::permission::{Task, bake_macaroon};
use debal_tests::lnd_fake::{Fake, Node, chan_id, lopsided};
use std::ops::Deref;
use std::path::{Path, PathBuf};

/// A scripted lnd, and a directory with its certificate and a macaroon.
pub struct ScriptedLnd {
    fake: Fake,
    pub directory: tempfile::TempDir,
    /// The keys of the `[lightning]` table for this node.
    pub table: String,
}

impl Deref for ScriptedLnd {
    type Target = Fake;

    fn deref(&self) -> &Fake {
        &self.fake
    }
}

impl ScriptedLnd {
    /// Starts a node whose channel 2 is worth a rebalance from channel 0.
    pub async fn start() -> Self {
        Self::start_with(lopsided(now_s()), &Task::ALL).await
    }

    /// Starts a node whose macaroon allows only these tasks.
    pub async fn start_with(node: Node, tasks: &[Task]) -> Self {
        let fake = Fake::start(node).await;
        let directory = tempfile::tempdir().unwrap();
        let table = write_credentials(&fake, directory.path(), tasks);
        Self { fake, directory, table }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A new agent that is not started. Its file has these settings, and then this node's table.
    pub fn configure_agent(&self, settings: &str) -> Agent {
        let agent = Agent::new();
        agent.write("debal.toml", &format!("{settings}\n[lightning]\n{}\n", self.table));
        agent
    }

    /// The number of payments that the node was asked to send.
    pub fn payments(&self) -> usize {
        self.count("/routerrpc.Router/SendToRouteV2")
    }

    pub fn local_sat(&self, channel: u64) -> i64 {
        self.with(|node| node.channel(chan_id(channel)).channel.local_balance)
    }

    pub fn fee_ppm(&self, channel: u64) -> i64 {
        self.with(|node| node.policy(chan_id(channel)).fee_rate_milli_msat)
    }
}

/// Writes a scripted node's credentials into `lnd_dir`, with exactly the permissions of `tasks`.
/// Returns the keys of the `[lightning]` table that uses them.
pub fn write_credentials(fake: &Fake, lnd_dir: &Path, tasks: &[Task]) -> String {
    let line = bake_macaroon(tasks);
    let uris = line.split(' ').filter_map(|word| word.strip_prefix("uri:"));
    let grants: Vec<(&str, &str)> = uris.chain(books_methods()).map(|uri| ("uri", uri)).collect();
    std::fs::write(lnd_dir.join("tls.cert"), fake.certificate_pem()).unwrap();
    std::fs::write(lnd_dir.join("debal.macaroon"), fake.bake(&grants)).unwrap();
    format!("grpc = \"{}\"\nlnddir = \"{}\"", fake.grpc(), lnd_dir.display())
}

/// The reads that `debal permissions` adds to an observer's.
pub fn books_methods<'a>() -> Vec<&'a str> {
    debal_lightning::lnd::circular::allow_list()
        .chain([debal_lightning::lnd::records::LIST_INVOICES])
        .collect()
}
