//! Real lnd nodes with any channels between them, and an agent beside any of them.
//!
//! Each agent has the macaroon of `debal permissions group`, and opens no port.

use debal_lnd_network::{LndNetwork, NewChannel, Policy, programs};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Longest wait for one condition, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
pub const CAPACITY_SAT: u64 = 1_000_000;

/// A channel of which `from` owns `from_sat`; both ends charge `ppm`.
pub fn channel(from: usize, to: usize, from_sat: u64, ppm: u32) -> NewChannel {
    let policies = [Policy { base_msat: 0, ppm, cltv: 40 }; 2];
    NewChannel { ends: [from, to], capacity_sat: CAPACITY_SAT, first_sat: from_sat, policies }
}

/// A ring in which each node owns nine tenths of its channel to the next.
pub fn ring(nodes: usize, ppm: u32) -> Vec<NewChannel> {
    (0..nodes).map(|from| channel(from, (from + 1) % nodes, CAPACITY_SAT / 10 * 9, ppm)).collect()
}

/// Dropping it ends every process that it started.
pub struct Harness {
    agents: Vec<Option<Child>>,
    pub network: LndNetwork,
    /// Holds the connections of `network`.
    _runtime: Runtime,
    directory: tempfile::TempDir,
}

impl Drop for Harness {
    fn drop(&mut self) {
        for node in 0..self.agents.len() {
            self.kill(node);
            if std::thread::panicking() {
                println!("--- agent {node}\n{}", self.log(node));
            }
        }
    }
}

impl Harness {
    /// Starts the nodes and opens the channels; `None` if lnd has not been built.
    pub fn new(nodes: usize, channels: &[NewChannel]) -> Option<Self> {
        let Ok(programs) = programs() else {
            println!("skipped: no lnd here; tests/lnd/build.sh makes one, if there is Go");
            return None;
        };
        let (directory, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let lnd = directory.path().join("lnd");
        let mut network = runtime.block_on(LndNetwork::start(&programs, &lnd, nodes)).unwrap();
        runtime.block_on(network.open(channels)).unwrap();
        Some(Self {
            agents: (0..nodes).map(|_| None).collect(),
            network,
            _runtime: runtime,
            directory,
        })
    }

    pub fn key(&self, node: usize) -> &str {
        &self.network.members[node].key
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    pub fn lncli(&self, node: usize, words: &[&str]) -> Value {
        self.network.ground(|ground| ground.cli(node, words)).unwrap()
    }

    /// Writes a node's configuration, with a macaroon for `task`. `more` is TOML, and begins
    /// within the `[lightning]` table.
    pub fn configure(&self, node: usize, task: &str, more: &str) {
        let directory = self.data_dir(node);
        std::fs::create_dir_all(&directory).unwrap();
        let printed = debal().args(["permissions", task, "--json"]).output().unwrap().stdout;
        let printed: Value = serde_json::from_slice(&printed).unwrap();
        let line = printed["bake_macaroon"].as_str().unwrap();
        let save = format!("--save_to={}", directory.join("debal.macaroon").display());
        let uris = line.split(' ').filter(|word| word.starts_with("uri:"));
        self.lncli(node, &["bakemacaroon", &save].into_iter().chain(uris).collect::<Vec<_>>());
        let (lnd, ports) = self.network.ground(|it| (it.node_directory(node), it.node_ports(node)));
        let text = format!(
            "[lightning]\ngrpc = \"127.0.0.1:{}\"\nlnddir = \"{}\"\nnetwork = \"regtest\"\n\
             macaroon_path = \"debal.macaroon\"\n{more}",
            ports[0],
            lnd.display()
        );
        std::fs::write(directory.join("debal.toml"), text).unwrap();
    }

    /// Starts a configured agent, and waits until it answers.
    pub fn start(&mut self, node: usize) {
        let directory = self.data_dir(node);
        let log = std::fs::File::options().create(true).append(true).open(directory.join("log"));
        let mut command = debal();
        command.arg("agent").arg("--config").arg(directory.join("debal.toml"));
        command.stdout(Stdio::null()).stderr(log.unwrap());
        self.agents[node] = Some(command.spawn().unwrap());
        self.until("an agent to answer", || self.run(node, &["status"]).status.success());
    }

    /// As `kill -9`.
    pub fn kill(&mut self, node: usize) {
        if let Some(mut child) = self.agents[node].take() {
            // It may have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub fn log(&self, node: usize) -> String {
        std::fs::read_to_string(self.data_dir(node).join("log")).unwrap_or_default()
    }

    /// Runs a command against a node's agent.
    pub fn run(&self, node: usize, words: &[&str]) -> Output {
        debal().args(words).arg("--data-dir").arg(self.data_dir(node)).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn text(&self, node: usize, words: &[&str]) -> String {
        let output = self.run(node, words);
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn json(&self, node: usize, words: &[&str]) -> Value {
        serde_json::from_str(&self.text(node, &[words, &["--json"]].concat())).unwrap()
    }

    pub fn group_status(&self, node: usize) -> Value {
        self.json(node, &["group", "status"])
    }

    /// These nodes announce no address, so the invitation is given one.
    pub fn invite(&self, node: usize) -> String {
        let address = format!("127.0.0.1:{}", self.network.ground(|it| it.node_ports(node)[2]));
        self.text(node, &["group", "invite", "--address", &address]).trim().to_owned()
    }

    /// The first of these running agents creates a group, and the others join it.
    pub fn form_group(&self, members: &[usize], epoch_ms: u64) {
        self.text(members[0], &["group", "create", "ring", "--epoch-ms", &epoch_ms.to_string()]);
        for member in &members[1..] {
            self.text(*member, &["group", "join", &self.invite(members[0])]);
        }
    }

    pub fn until(&self, what: &str, mut done: impl FnMut() -> bool) {
        let started = Instant::now();
        while !done() {
            assert!(started.elapsed() < LIMIT, "timed out waiting for {what}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

pub fn debal() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_debal"));
    command.stdin(Stdio::null());
    command
}
