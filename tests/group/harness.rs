//! Real lnd nodes with any channels between them, and an agent beside any of them.
//!
//! Each agent has the macaroon of `debal permissions group`, and opens no port.

use crate::common::{Agent, Arguments};
use crate::cycles::number;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use debal_nodes::lnd::{LndNetwork, NewChannel, Policy, programs};
use debal_test_support::{Polled, wait_for};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Output;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Longest wait for one condition, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(120);
pub const CAPACITY_SAT: u64 = 1_000_000;
/// Settings with which members want free cycles to half of their capacity, and pay for nothing.
pub const FREE_CYCLES: &str = "[rebalancing]\nenforce_target = true\n[caps]\nfee_max_ppm = 0\n";

/// A network keeps a core busy, so more networks than cores would only delay each other's epochs.
static CORES: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().unwrap().get()));

/// A channel of which `from` owns `from_sat`; both ends charge `ppm`.
pub fn channel(from: usize, to: usize, from_sat: u64, ppm: u32) -> NewChannel {
    let policies = [Policy { base_msat: 0, ppm, cltv: 40 }; 2];
    NewChannel { ends: [from, to], capacity_sat: CAPACITY_SAT, first_sat: from_sat, policies }
}

/// A ring in which each node owns nine tenths of its channel to the next.
pub fn ring(nodes: usize, ppm: u32) -> Vec<NewChannel> {
    (0..nodes).map(|from| channel(from, (from + 1) % nodes, CAPACITY_SAT / 10 * 9, ppm)).collect()
}

/// The nodes and their agents. Dropping it ends every process that it started.
pub struct Harness {
    journal_locks: std::sync::Mutex<Vec<std::fs::File>>,
    pub agents: Vec<Agent>,
    pub network: LndNetwork,
    /// Holds the connections of `network`.
    pub runtime: Runtime,
    _directory: tempfile::TempDir,
    _core: SemaphorePermit<'static>,
}

impl Harness {
    /// Starts the nodes and opens the channels.
    pub fn new(nodes: usize, channels: &[NewChannel]) -> Self {
        let programs = programs().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let runtime = Runtime::new().unwrap();
        let core = runtime.block_on(CORES.acquire()).unwrap();

        let lnd = directory.path().join("lnd");
        let mut network = runtime.block_on(LndNetwork::start(&programs, &lnd, nodes)).unwrap();
        if !channels.is_empty() {
            runtime.block_on(network.open(channels)).unwrap();
        }
        let agents = (0..nodes).map(|_| Agent::with_limit(LIMIT)).collect();
        Self {
            journal_locks: std::sync::Mutex::default(),
            agents,
            network,
            runtime,
            _directory: directory,
            _core: core,
        }
    }

    /// Like [`Self::new`], with private channels. Each node charges the rate of its first channel.
    pub fn with_private_channels(nodes: usize, channels: &[NewChannel]) -> Self {
        let harness = Self::new(nodes, &[]);
        harness.runtime.block_on(harness.network.open_private(channels)).unwrap();

        for node in 0..nodes {
            let own = || channels.iter().filter(|channel| channel.ends.contains(&node));
            // An update leaves out a channel that is active, but not in the node's graph yet.
            // The report fails while an edge is there without its policy.
            harness.until("the node's own edges", || {
                let report = harness.network.ground(|ground| ground.cli(node, &["feereport"]));
                report.is_ok_and(|report| {
                    report["channel_fees"].as_array().unwrap().len() == own().count()
                })
            });
            let rate = format!("--fee_rate_ppm={}", own().next().unwrap().policies[0].ppm);
            let words = ["updatechanpolicy", "--base_fee_msat=0", &rate, "--time_lock_delta=40"];
            harness.lncli(node, &words);
        }
        harness
    }

    pub fn key(&self, node: usize) -> &str {
        &self.network.members[node].key
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.agents[node].directory().to_owned()
    }

    pub fn lnd_dir(&self, node: usize) -> PathBuf {
        self.network.ground(|ground| ground.node_directory(node))
    }

    pub fn grpc_port(&self, node: usize) -> u16 {
        self.network.ground(|ground| ground.node_ports(node)[0])
    }

    pub fn peer_port(&self, node: usize) -> u16 {
        self.network.ground(|ground| ground.node_ports(node)[2])
    }

    pub fn lncli(&self, node: usize, words: &[&str]) -> Value {
        self.network.ground(|ground| ground.cli(node, words)).unwrap()
    }

    /// The rows of a list that `lncli` prints in `field`.
    pub fn list(&self, node: usize, command: &str, field: &str) -> Vec<Value> {
        self.lncli(node, &[command])[field].as_array().unwrap().clone()
    }

    /// Reads from a node's REST interface. Polls use this, because starting `lncli` is expensive.
    pub fn get(&self, node: usize, path: &str) -> Value {
        let response = self.network.members[node].rest.get(path);
        // The caller may be a task of another runtime.
        tokio::task::block_in_place(|| self.runtime.block_on(response)).unwrap()
    }

    pub fn channels(&self, node: usize) -> Vec<Value> {
        self.get(node, "/v1/channels")["channels"].as_array().unwrap().clone()
    }

    /// The first channel with a peer.
    pub fn channel_with(&self, node: usize, peer: usize) -> Value {
        let mut channels = self.channels(node).into_iter();
        channels.find(|channel| channel["remote_pubkey"] == self.key(peer)).unwrap()
    }

    pub fn has_htlcs(&self, node: usize) -> bool {
        self.channels(node).iter().any(|channel| channel["pending_htlcs"][0].is_object())
    }

    /// The option of `lncli` that sends a payment over the channel with this peer.
    pub fn via(&self, node: usize, peer: usize) -> String {
        let channel = self.channel_with(node, peer);
        format!("--outgoing_chan_id={}", channel["chan_id"].as_str().unwrap())
    }

    /// Pays an invoice of `to`, and waits until both nodes' balances show it.
    #[track_caller]
    pub fn pay(&self, from: usize, to: usize, sat: u64) {
        let rest = |node: usize| &self.network.members[node].rest;
        let invoice = self.runtime.block_on(rest(to).invoice(sat * 1_000)).unwrap();
        let paid =
            self.runtime.block_on(rest(from).pay(&invoice.request, LIMIT, sat * 10)).unwrap();
        assert!(paid.succeeded, "{sat} sat from {from} to {to}: {paid:?}");

        // A cycle's HTLC may stay for as long as its opener's agent is stopped.
        let hash = STANDARD.encode(invoice.hash);
        let is_pending = |channel: &Value| channel["pending_htlcs"].to_string().contains(&hash);
        for node in [from, to] {
            self.until("the HTLC to be resolved", || !self.channels(node).iter().any(is_pending));
        }
    }

    /// The percentage that `from` owns of its channel with `to`.
    pub fn percent(&self, from: usize, to: usize) -> i64 {
        number(&self.channel_with(from, to)["local_balance"]) * 100 / CAPACITY_SAT.cast_signed()
    }

    /// Waits until the first node of each pair owns about half of their channel. lnd debits an HTLC
    /// when it is added, so the balances count only once no HTLC is left.
    #[track_caller]
    pub fn wait_for_balance(&self, pairs: &[[usize; 2]]) {
        self.until("the channels to be balanced", || {
            let percents = || pairs.iter().map(|[from, to]| self.percent(*from, *to));
            let is_balanced = || percents().all(|percent| (45..=55).contains(&percent));
            let has_htlcs = || pairs.as_flattened().iter().any(|node| self.has_htlcs(*node));

            // The HTLC that the first reading saw may have failed since.
            let is_settled = is_balanced() && !has_htlcs() && is_balanced();
            if is_settled { Ok(()) } else { Err(format!("{:?}", percents().collect::<Vec<_>>())) }
        });
    }

    /// Returns the status after a pass that has begun since this call.
    pub fn next_pass(&self, node: usize) -> Value {
        let now_ms = u64::try_from(crate::common::unix_time().as_millis()).unwrap();
        self.agents[node].until("status", |status| status["looked_unix_ms"].as_u64() > Some(now_ms))
    }

    /// Writes a node's macaroon for `task`, omitting the methods in `without`.
    pub fn bake(&self, node: usize, task: &str, without: &[&str]) {
        let printed = self.agents[node].json(&format!("permissions {task}"));
        let line = printed["bake_macaroon"].as_str().unwrap();
        let save = format!("--save_to={}", self.data_dir(node).join("debal.macaroon").display());
        let uris = line.split(' ').filter(|word| word.starts_with("uri:"));
        let uris = uris.filter(|uri| !without.iter().any(|method| uri.ends_with(method)));
        self.lncli(node, &["bakemacaroon", &save].into_iter().chain(uris).collect::<Vec<_>>());
    }

    /// Writes a node's configuration, with a macaroon for `task`. `more` is TOML, and begins
    /// within the `[lightning]` table.
    pub fn configure(&self, node: usize, task: &str, more: &str) {
        let directory = self.data_dir(node);
        self.bake(node, task, &[]);
        let text = format!(
            "[lightning]\ngrpc = \"127.0.0.1:{}\"\nlnddir = \"{}\"\nnetwork = \"regtest\"\n\
             macaroon_path = \"debal.macaroon\"\n{more}",
            self.grpc_port(node),
            self.lnd_dir(node).display()
        );
        let file = directory.join("debal.toml");
        let was_acting =
            std::fs::read_to_string(&file).is_ok_and(|old| old.contains("mode = \"act\""));
        std::fs::write(file, text).unwrap();

        if was_acting && !more.contains("mode =") {
            self.text(node, "set mode act");
        }
    }

    /// Settings with which a node wants `to` filled to 30 %, and lets `from` fall to 20 %.
    pub fn targets(&self, from: usize, to: usize) -> String {
        let table = |peer, target| format!("[peers.\"{}\"]\ntarget = {target}\n", self.key(peer));
        table(to, 0.3) + &table(from, 0.2)
    }

    /// Starts a configured agent, and waits until it answers.
    pub fn start(&mut self, node: usize) {
        self.agents[node].start();
    }

    /// Configures a node's agent with the permissions of a group's member, and starts it.
    pub fn start_member(&mut self, node: usize, settings: &str) {
        self.configure(node, "group", settings);
        self.start(node);
    }

    /// Kills a node's agent with SIGKILL.
    pub fn kill(&mut self, node: usize) {
        self.agents[node].kill();
    }

    /// Shuts a node down cleanly.
    pub fn stop_node(&self, node: usize) {
        self.lncli(node, &["stop"]);
        let log = self.lnd_dir(node).with_extension("log");
        self.until("lnd to shut down", || {
            let log = std::fs::read_to_string(&log).unwrap();
            log.lines().next_back().is_some_and(|line| line.contains("Shutdown complete"))
        });
        self.network.ground(|ground| ground.end(node));
    }

    /// Starts a stopped node, and waits until all its channels are active.
    pub fn start_node(&self, node: usize) {
        self.network.ground(|ground| ground.begin(node)).unwrap();
        let cli = |words: &[&str]| self.network.ground(|ground| ground.cli(node, words));
        self.until("lnd's channels", || {
            let listed = cli(&["listchannels", "--inactive_only"]).map_err(|e| e.to_string())?;
            let inactive = listed["channels"].as_array().unwrap();
            // These nodes announce no address, so lnd cannot reconnect by itself.
            for channel in inactive {
                let is_peer = |peer: &usize| channel["remote_pubkey"] == self.key(*peer);
                self.connect(node, (0..self.agents.len()).find(is_peer).unwrap());
            }
            if inactive.is_empty() { Ok(()) } else { Err(listed.to_string()) }
        });
    }

    /// Connects two nodes, unless they are peers already or one is not ready.
    pub fn connect(&self, node: usize, peer: usize) {
        let port = self.peer_port(peer);
        let address = format!("{}@127.0.0.1:{port}", self.key(peer));
        let _ = self.network.ground(|ground| ground.cli(node, &["connect", &address]));
    }

    pub fn log(&self, node: usize) -> String {
        self.agents[node].log()
    }

    /// Runs a command against a node's agent.
    pub fn run(&self, node: usize, words: &(impl Arguments + ?Sized)) -> Output {
        self.agents[node].run(words)
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn text(&self, node: usize, words: &(impl Arguments + ?Sized)) -> String {
        self.agents[node].text(words)
    }

    #[track_caller]
    pub fn json(&self, node: usize, words: &(impl Arguments + ?Sized)) -> Value {
        self.agents[node].json(words)
    }

    /// Waits until a field of the group's status, given as a JSON pointer, contains `words`.
    #[track_caller]
    pub fn wait_for_group_text(&self, node: usize, pointer: &str, words: &str) -> String {
        let text = |status: &Value| status.pointer(pointer).unwrap_or(&Value::Null).to_string();
        text(&self.agents[node].until("group status", |status| text(status).contains(words)))
    }

    #[track_caller]
    pub fn status(&self, node: usize) -> Value {
        self.agents[node].status()
    }

    pub fn group_status(&self, node: usize) -> Value {
        self.json(node, "group status")
    }

    /// Returns an invitation with an explicit address, because these nodes announce none.
    pub fn invite(&self, node: usize) -> String {
        let address = format!("127.0.0.1:{}", self.peer_port(node));
        self.text(node, &["group", "invite", "--address", &address]).trim().to_owned()
    }

    /// The first of these running agents creates a group, and the others join it.
    pub fn form_group(&self, members: &[usize], epoch_ms: u64) {
        self.allow_cycles(members);
        self.text(members[0], &["group", "create", "ring", "--epoch-ms", &epoch_ms.to_string()]);
        for member in &members[1..] {
            self.text(*member, &["group", "join", "--yes", &self.invite(members[0])]);
        }
    }

    /// Gives `act` mode to the agents that have none, for cycles only. It holds their payment
    /// journals, because they would otherwise pay for their targets alone.
    pub fn allow_cycles(&self, members: &[usize]) {
        let has_no_mode =
            |node: &&usize| !self.agents[**node].read("debal.toml").contains("mode =");
        let hold = |node: &usize| {
            let agent = &self.agents[*node];
            let lock = agent.lock_payment_journal();
            agent.text("set mode act");
            agent.until("status", |status| status["mode"] == "act");
            lock
        };

        self.journal_locks.lock().unwrap().extend(members.iter().filter(has_no_mode).map(hold));
    }

    /// Releases the journals that [`Self::allow_cycles`] holds, so that the nodes can pay alone.
    pub fn allow_own_payments(&self) {
        self.journal_locks.lock().unwrap().clear();
    }

    #[track_caller]
    pub fn until<P: Polled>(&self, what: &str, poll: impl FnMut() -> P) -> P::Output {
        wait_for(what, LIMIT, poll)
    }
}
