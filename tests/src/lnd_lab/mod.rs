//! Real lnd nodes on a private btcd chain: a pair with two channels, or a ring of any size with
//! unbalanced channels.
//!
//! All processes listen on 127.0.0.1 only, and end when the [`Lab`] is dropped.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use debal_lightning::lnd::{Certificate, Config, Macaroon, Prefer};
use debal_nodes::lnd::LndProcesses;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The capacity of each channel.
pub const CAPACITY_SAT: u64 = 1_000_000;
/// Longest wait for one step, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// The directory in which `tests/lnd/build.sh` puts the programs, or `None` if it has not run.
pub fn programs() -> Option<PathBuf> {
    debal_nodes::lnd::programs().ok()
}

#[derive(Clone, Copy)]
struct ChannelToOpen {
    from: usize,
    to: usize,
    /// The other end's initial balance.
    pushed_sat: u64,
}

/// The nodes and their chain. Their directory is dropped last.
pub struct Lab {
    processes: LndProcesses,
    nodes: usize,
    channels: Vec<ChannelToOpen>,
    directory: tempfile::TempDir,
}

impl Lab {
    /// Starts two nodes with two channels, each half full; both are usable when it returns.
    pub fn start(programs: &Path) -> Self {
        let half = ChannelToOpen { from: 0, to: 1, pushed_sat: CAPACITY_SAT / 2 };
        Self::with_channels(programs, 2, vec![half, half])
    }

    /// Starts a ring in which each node owns most of its channel to the next one. A single cycle
    /// can balance all channels.
    pub fn ring(programs: &Path, nodes: usize) -> Self {
        let channel =
            |from| ChannelToOpen { from, to: (from + 1) % nodes, pushed_sat: CAPACITY_SAT / 10 };
        Self::with_channels(programs, nodes, (0..nodes).map(channel).collect())
    }

    /// Starts four nodes with two circular routes for node 0: over nodes 1 and 2, where the channel
    /// between them is depleted, and the longer one over 1, 3 and 2.
    pub fn detour(programs: &Path) -> Self {
        let channel = |from, to, percent| ChannelToOpen {
            from,
            to,
            pushed_sat: CAPACITY_SAT * percent / 100,
        };
        let channels = [
            channel(0, 1, 10),
            channel(0, 2, 90),
            channel(2, 1, 2),
            channel(1, 3, 10),
            channel(3, 2, 10),
        ];
        Self::with_channels(programs, 4, channels.into())
    }

    fn with_channels(programs: &Path, nodes: usize, channels: Vec<ChannelToOpen>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = debal_lightning::ports::reserve_many(LndProcesses::ports(nodes)).unwrap();
        let processes = LndProcesses::start(programs, directory.path(), nodes, ports, &[]).unwrap();
        let lab = Self { processes, nodes, channels, directory };
        lab.open_channels();
        lab
    }

    fn node_ports(&self, node: usize) -> [u16; 3] {
        self.processes.node_ports(node)
    }

    /// Runs `lncli` on one node. Returns `None` if the command fails.
    pub fn try_cli(&self, node: usize, arguments: &[&str]) -> Option<Value> {
        self.processes.cli(node, arguments).ok()
    }

    /// Mines blocks, and waits until all nodes have them.
    pub fn mine(&self, blocks: u32) {
        self.processes.chain(&["generate", &blocks.to_string()]).expect("btcd makes blocks");
        let height: u64 = self.processes.chain(&["getblockcount"]).unwrap().parse().unwrap();
        for node in (0..self.nodes).filter(|node| self.processes.runs(*node)) {
            wait_for("the new blocks", || {
                let info = self.try_cli(node, &["getinfo"])?;
                let has_blocks = info["block_height"].as_u64()? >= height;
                (has_blocks && info["synced_to_chain"].as_bool()?).then_some(())
            });
        }
    }

    fn key(&self, node: usize) -> String {
        wait_for("a node's key", || {
            let info = self.try_cli(node, &["getinfo"])?;
            let synced = info["synced_to_chain"].as_bool()?;
            synced.then(|| info["identity_pubkey"].as_str().unwrap().to_owned())
        })
    }

    fn open_channels(&self) {
        let keys: Vec<String> = (0..self.nodes).map(|node| self.key(node)).collect();
        self.fund_wallets();
        for channel in &self.channels {
            let ChannelToOpen { from, to, pushed_sat } = *channel;
            // This fails if they are already connected, which is fine.
            let address = format!("{}@{}", keys[to], self.peer_address(to));
            self.try_cli(from, &["connect", &address]);
            let capacity = CAPACITY_SAT.to_string();
            let pushed = pushed_sat.to_string();
            wait_for("an opened channel", || {
                self.try_cli(
                    from,
                    &["openchannel", "--sat_per_vbyte=2", &keys[to], &capacity, &pushed],
                )
            });
            self.mine(6);
        }
        self.wait_until_usable();
        (0..self.nodes).for_each(|node| self.wait_for_policies(node));
    }

    /// Waits until the node's channels have their policies. A channel is usable before that, but
    /// lnd refuses its fee report in the meantime.
    fn wait_for_policies(&self, node: usize) {
        wait_for("both policies of every channel", || {
            let own = self.try_cli(node, &["listchannels"])?;
            let graph = self.try_cli(node, &["describegraph", "--include_unannounced"])?;
            let edges = graph["edges"].as_array()?;
            let has_policies = |channel: &Value| {
                let edge = edges.iter().find(|edge| edge["chan_point"] == channel["channel_point"]);
                edge.is_some_and(|it| {
                    it["node1_policy"].is_object() && it["node2_policy"].is_object()
                })
            };
            own["channels"].as_array()?.iter().all(has_policies).then_some(())
        });
    }

    /// Sends coins from the first node, which has mined them all, to the others that open a
    /// channel.
    fn fund_wallets(&self) {
        wait_for("coins", || {
            let balance = self.try_cli(0, &["walletbalance"])?;
            let sat: u64 = balance["confirmed_balance"].as_str()?.parse().ok()?;
            (sat > 10 * CAPACITY_SAT).then_some(())
        });
        for node in 1..self.nodes {
            if self.channels.iter().any(|channel| channel.from == node) {
                let response = self.try_cli(node, &["newaddress", "p2wkh"]).unwrap();
                let address = response["address"].as_str().unwrap().to_owned();
                let coins = (2 * CAPACITY_SAT).to_string();
                wait_for("coins for all", || {
                    self.try_cli(
                        0,
                        &["sendcoins", "--force", "--sat_per_vbyte=2", &address, &coins],
                    )
                });
            }
        }
        self.mine(6);
    }

    /// Waits until every node sees all its channels usable.
    fn wait_until_usable(&self) {
        let mut last_attempt = Instant::now();
        wait_for("usable channels", || {
            let usable = |node: usize| {
                let all = self.channels.iter();
                let own = all.filter(|channel| channel.from == node || channel.to == node).count();
                let answer = self.try_cli(node, &["listchannels", "--active_only"])?;
                Some(answer["channels"].as_array()?.len() == own)
            };
            if (0..self.nodes).all(|node| usable(node) == Some(true)) {
                return Some(());
            }
            // Left alone, lnd may take a minute to be connected again after a restart.
            if last_attempt.elapsed() > Duration::from_secs(2) {
                last_attempt = Instant::now();
                for ChannelToOpen { from, to, .. } in &self.channels {
                    let address = format!("{}@{}", self.key(*to), self.peer_address(*to));
                    self.try_cli(*from, &["connect", &address]);
                }
            }
            None
        });
    }

    /// Kills a node and starts it again; returns when all channels are usable.
    pub fn restart(&mut self, node: usize) {
        self.without(node, || {});
    }

    /// Like [`Self::restart`], but calls `meanwhile` while the node is down.
    pub fn without(&mut self, node: usize, meanwhile: impl FnOnce()) {
        self.processes.end(node);
        meanwhile();
        self.processes.begin(node).unwrap();
        self.wait_until_usable();
    }

    /// A node's directory, and the port of its gRPC.
    pub fn directory_and_port(&self, node: usize) -> (PathBuf, u16) {
        (self.processes.node_directory(node), self.node_ports(node)[0])
    }

    /// A node's listening address for peers.
    pub fn peer_address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.node_ports(node)[2])
    }

    /// Pays the next node of a ring directly.
    pub fn pay_next(&self, node: usize, sat: u64) {
        let next = self.key((node + 1) % self.nodes);
        let to = format!("--dest={next}");
        let amount = format!("--amt={sat}");
        let pay = ["sendpayment", "--keysend", "--force", "--json", "--timeout=30s", &to, &amount];
        self.processes.cli(node, &pay).expect("a direct payment");
    }

    /// A client's configuration for a node, with a macaroon that grants exactly `grants`.
    pub fn config(&self, node: usize, grants: &[&str]) -> Config {
        let directory = self.processes.node_directory(node);
        let file = self.directory.path().join(format!("node{node}.macaroon"));
        let save = format!("--save_to={}", file.display());
        let bake = [&["bakemacaroon", &save][..], grants].concat();
        self.try_cli(node, &bake).expect("lnd bakes the macaroon");
        let certificate = Certificate::read(&directory.join("tls.cert")).unwrap();
        let [rpc, rest, _] = self.node_ports(node);
        let address = |port: u16| Some(format!("127.0.0.1:{port}").parse().unwrap());
        let config = Config::new(certificate, Macaroon::read(&file).unwrap(), Prefer::Grpc);
        Config { grpc: address(rpc), rest: address(rest), ..config }
    }
}

#[track_caller]
fn wait_for<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    debal_test_support::wait_for(what, LIMIT, poll)
}
