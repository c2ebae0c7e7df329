//! Starts and stops the processes of an lnd network: btcd with mined blocks, and lnd nodes without
//! channels.
//!
//! All calls block, so asynchronous code should make them on a separate thread.

use crate::lnd::{Failed, Process, Result, failed};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// After this many blocks, regtest has activated every soft fork that lnd needs.
const INITIAL_BLOCKS: u32 = 450;
/// The timeout of each step. It allows for a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The longest alias (BOLT 7).
const MAX_ALIAS_BYTES: usize = 32;
const PROGRAMS: [&str; 4] = ["lnd", "lncli", "btcd", "btcctl"];

/// The directory with lnd and btcd: `$DEBAL_LND_BIN`, or else one in the user's cache.
///
/// # Errors
/// A program is missing. The message names the script that builds them.
pub fn programs() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let cache = || {
        let home = || variable("HOME").map(|home| home.join(".cache"));
        variable("XDG_CACHE_HOME").or_else(home).map(|cache| cache.join("debal-lnd"))
    };
    let directory = variable("DEBAL_LND_BIN").or_else(cache);
    let has_all = |directory: &PathBuf| PROGRAMS.iter().all(|name| directory.join(name).is_file());
    directory.filter(has_all).ok_or_else(|| {
        Failed("lnd was not found; tests/lnd/build.sh builds lnd and btcd (requires Go)".into())
    })
}

/// A btcd process and its lnd nodes. The fields are dropped in order, so the nodes stop first.
#[derive(Debug)]
pub struct LndProcesses {
    nodes: Vec<Option<Process>>,
    chain: Option<Process>,
    programs: PathBuf,
    directory: PathBuf,
    ports: Vec<u16>,
    /// Additional options for every lnd.
    extra_options: Vec<String>,
    /// Indexed by node; an empty one leaves lnd's default.
    aliases: Vec<String>,
}

impl LndProcesses {
    /// The number of ports that a network with this many nodes needs.
    /// btcd takes two, and each lnd three.
    pub const fn ports(nodes: usize) -> usize {
        2 + 3 * nodes
    }

    /// Starts btcd and `nodes` lnd processes on `ports`, and mines blocks whose rewards go to the
    /// first node. Every lnd also gets `extra_options`.
    ///
    /// # Errors
    /// A program does not start or respond.
    pub fn start(
        programs: &Path,
        directory: &Path,
        nodes: usize,
        ports: Vec<u16>,
        extra_options: &[&str],
    ) -> Result<Self> {
        Self::start_named(programs, directory, vec![String::new(); nodes], ports, extra_options)
    }

    pub(crate) fn start_named(
        programs: &Path,
        directory: &Path,
        aliases: Vec<String>,
        ports: Vec<u16>,
        extra_options: &[&str],
    ) -> Result<Self> {
        let nodes = aliases.len();
        if nodes == 0 || ports.len() < Self::ports(nodes) {
            return Err(Failed(format!("{nodes} nodes need {} ports", Self::ports(nodes))));
        }

        let mut processes = Self {
            nodes: (0..nodes).map(|_| None).collect(),
            chain: None,
            programs: programs.to_owned(),
            directory: directory.to_owned(),
            ports,
            aliases,
            extra_options: extra_options.iter().map(|&word| word.to_owned()).collect(),
        };

        // Mining needs an address, and lnd can create one only while a chain is running.
        processes.start_btcd(None)?;
        processes.begin(0)?;
        let address = retry("an address", || {
            let response = processes.cli(0, &["newaddress", "p2wkh"])?;
            let address = response.get("address").and_then(Value::as_str).map(str::to_owned);
            address.ok_or_else(|| Failed("lnd returned no address".into()))
        })?;

        processes.end(0);
        // The first btcd must exit before the second can bind its ports.
        processes.chain = None;
        processes.start_btcd(Some(&address))?;
        processes.chain(&["generate", &INITIAL_BLOCKS.to_string()])?;
        (0..nodes).try_for_each(|node| processes.begin(node))?;
        Ok(processes)
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn port(&self, number: usize) -> u16 {
        self.ports.get(number).copied().unwrap_or_default()
    }

    fn start_btcd(&mut self, mining_address: Option<&str>) -> Result<()> {
        // The first btcd has no mining address, and its data is not reused.
        let data = if mining_address.is_some() { "chain" } else { "chain-before" };
        let fixed = ["--regtest", "--txindex", "--rpcuser=lab", "--rpcpass=lab"];
        let mut arguments: Vec<String> = fixed.map(str::to_owned).to_vec();
        arguments.extend([
            "--debuglevel=warn".to_owned(),
            "--minrelaytxfee=0.00001".to_owned(),
            "--rpcmaxwebsockets=400".to_owned(),
            "--rpcmaxclients=400".to_owned(),
            format!("--datadir={}", self.path(data)),
            format!("--logdir={}", self.path("chain-log")),
            format!("--rpccert={}", self.path("rpc.cert")),
            format!("--rpckey={}", self.path("rpc.key")),
            format!("--rpclisten=127.0.0.1:{}", self.port(0)),
            format!("--listen=127.0.0.1:{}", self.port(1)),
        ]);
        arguments.extend(mining_address.map(|address| format!("--miningaddr={address}")));
        let program = self.programs.join("btcd");
        let log = self.directory.join("btcd.log");
        self.chain = Some(Process::start(&program, &arguments, &log).map_err(failed)?);
        retry("the chain", || self.chain(&["getblockcount"])).map(drop)
    }

    /// Starts or restarts a node. It may take some seconds to respond.
    pub fn begin(&mut self, node: usize) -> Result<()> {
        let [rpc, rest, peers] = self.node_ports(node);
        let fixed = [
            "--noseedbackup",
            "--bitcoin.regtest",
            "--bitcoin.node=btcd",
            "--nobootstrap",
            "--btcd.rpcuser=lab",
            "--btcd.rpcpass=lab",
            "--bitcoin.defaultchanconfs=1",
            "--accept-keysend",
            "--trickledelay=50",
            "--gossip.sub-batch-delay=50ms",
            // With the default interval, each gossip message would wait half a second at every
            // node.
            "--db.batch-commit-interval=10ms",
            "--debuglevel=info",
        ];
        let mut arguments: Vec<String> = fixed.map(str::to_owned).to_vec();
        arguments.extend([
            format!("--lnddir={}", self.path(&format!("node{node}"))),
            format!("--btcd.rpchost=127.0.0.1:{}", self.port(0)),
            format!("--btcd.rpccert={}", self.path("rpc.cert")),
            format!("--rpclisten=127.0.0.1:{rpc}"),
            format!("--restlisten=127.0.0.1:{rest}"),
            format!("--listen=127.0.0.1:{peers}"),
        ]);
        if let Some(alias) = self.aliases.get(node).filter(|alias| !alias.is_empty()) {
            let mut alias = alias.trim_start_matches('"').to_owned();
            while alias.len() > MAX_ALIAS_BYTES {
                alias.pop();
            }
            arguments.push(format!("--alias={alias}"));
        }
        arguments.extend(self.extra_options.iter().cloned());

        let log = self.directory.join(format!("node{node}.log"));
        let started = Process::start(&self.programs.join("lnd"), &arguments, &log);
        let slot = self.nodes.get_mut(node);
        let slot = slot.ok_or_else(|| Failed(format!("there is no node {node}")))?;
        *slot = Some(started.map_err(failed)?);
        Ok(())
    }

    /// Adds options of lnd for the nodes' later starts. They override the usual ones.
    pub fn add_options(&mut self, options: &[&str]) {
        self.extra_options.extend(options.iter().map(|&option| option.to_owned()));
    }

    /// Kills a node.
    pub fn end(&mut self, node: usize) {
        if let Some(slot) = self.nodes.get_mut(node) {
            *slot = None;
        }
    }

    /// Whether a node has been started, and not killed by [`Self::end`].
    pub fn runs(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(Option::is_some)
    }

    /// The process ids of the running nodes.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().flatten().map(Process::id)
    }

    /// Checks that no process has exited by itself.
    ///
    /// # Errors
    /// The first such process, with its exit status and the last line of its log.
    pub fn check_alive(&mut self) -> Result<()> {
        let chain = self.chain.as_mut().map(|chain| ("btcd".to_owned(), chain));
        let nodes = self.nodes.iter_mut().enumerate();
        let nodes =
            nodes.filter_map(|(number, node)| Some((format!("node{number}"), node.as_mut()?)));
        for (name, process) in chain.into_iter().chain(nodes) {
            if let Some(status) = process.exited() {
                let log = std::fs::read(self.directory.join(format!("{name}.log")));
                let log = log.unwrap_or_default();
                let log = String::from_utf8_lossy(&log);
                let last = log.lines().last().unwrap_or("its log is empty");
                return Err(Failed(format!("{name} ended ({status}): {last}")));
            }
        }
        Ok(())
    }

    /// A node's ports for gRPC, REST and peer connections.
    pub fn node_ports(&self, node: usize) -> [u16; 3] {
        [0, 1, 2].map(|port| self.port(2 + 3 * node + port))
    }

    /// A node's data directory.
    pub fn node_directory(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node{node}"))
    }

    /// Runs `btcctl`, and returns its output.
    pub fn chain(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(self.programs.join("btcctl"));
        command.args(["--regtest", "--rpcuser=lab", "--rpcpass=lab"]);
        command.arg(format!("--rpcserver=127.0.0.1:{}", self.port(0)));
        command.arg(format!("--rpccert={}", self.path("rpc.cert")));
        run(command.args(arguments))
    }

    /// Runs `lncli` for a node, and returns its output as JSON, or else as a string.
    pub fn cli(&self, node: usize, arguments: &[&str]) -> Result<Value> {
        let mut command = Command::new(self.programs.join("lncli"));
        command.arg(format!("--lnddir={}", self.node_directory(node).display()));
        command.arg("--network=regtest");
        command.arg(format!("--rpcserver=127.0.0.1:{}", self.node_ports(node)[0]));
        let text = run(command.args(arguments))?;
        Ok(serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().map_err(failed)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(Failed(text(&output.stderr)))
    }
}

/// Retries until `attempt` succeeds, or [`STEP_TIMEOUT`] has passed.
fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        match attempt() {
            Ok(answer) => return Ok(answer),
            Err(error) if Instant::now() > deadline => {
                return Err(Failed(format!(
                    "waited {} s for {what}: {error}",
                    STEP_TIMEOUT.as_secs()
                )));
            }
            Err(_) => std::thread::sleep(RETRY_INTERVAL),
        }
    }
}
