//! The processes of a network: btcd with blocks on it, and lnd nodes without channels.
//!
//! Calls wait for their answers: from asynchronous code they belong on a thread of their own.

use crate::lnd::{Failed, Process, Result, failed};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Blocks until a regtest chain has every rule that lnd needs.
const MATURE: u32 = 450;
/// Longest wait for one step, on a busy machine.
const LIMIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(200);
/// The longest alias (BOLT 7).
const ALIAS_BYTES: usize = 32;
/// What is looked for.
const PROGRAMS: [&str; 4] = ["lnd", "lncli", "btcd", "btcctl"];

/// Where lnd and btcd are: in `$DEBAL_LND_BIN`, or in the user's cache directory.
///
/// # Errors
/// One sentence with the command that makes them.
pub fn programs() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let cache = || {
        let home = || variable("HOME").map(|home| home.join(".cache"));
        variable("XDG_CACHE_HOME").or_else(home).map(|cache| cache.join("debal-lnd"))
    };
    let place = variable("DEBAL_LND_BIN").or_else(cache);
    let whole = |place: &PathBuf| PROGRAMS.iter().all(|name| place.join(name).is_file());
    place.filter(whole).ok_or_else(|| {
        Failed("lnd was not found; tests/lnd/build.sh builds lnd and btcd (requires Go)".into())
    })
}

/// A chain and its nodes. Fields end in this order: nodes before their chain.
#[derive(Debug)]
pub struct Ground {
    nodes: Vec<Option<Process>>,
    chain: Option<Process>,
    programs: PathBuf,
    directory: PathBuf,
    ports: Vec<u16>,
    /// What every lnd is told beyond the usual.
    more: Vec<String>,
    /// By node; an empty one leaves lnd's default.
    aliases: Vec<String>,
}

impl Ground {
    /// Ports that a network of so many nodes needs.
    #[must_use]
    pub const fn ports(nodes: usize) -> usize {
        2 + 3 * nodes
    }

    /// Starts a chain with blocks on it, whose coins are the first node's, and so many nodes that
    /// use `ports`. `more` are options of lnd for each of them.
    ///
    /// # Errors
    /// The first program that does not do its part.
    pub fn start(
        programs: &Path,
        directory: &Path,
        nodes: usize,
        ports: Vec<u16>,
        more: &[&str],
    ) -> Result<Self> {
        Self::start_named(programs, directory, vec![String::new(); nodes], ports, more)
    }

    pub(crate) fn start_named(
        programs: &Path,
        directory: &Path,
        aliases: Vec<String>,
        ports: Vec<u16>,
        more: &[&str],
    ) -> Result<Self> {
        let nodes = aliases.len();
        if nodes == 0 || ports.len() < Self::ports(nodes) {
            return Err(Failed(format!("{nodes} nodes need {} ports", Self::ports(nodes))));
        }
        let mut ground = Self {
            nodes: (0..nodes).map(|_| None).collect(),
            chain: None,
            programs: programs.to_owned(),
            directory: directory.to_owned(),
            ports,
            aliases,
            more: more.iter().map(|&word| word.to_owned()).collect(),
        };
        // Blocks need an address to pay to, and an lnd can only make one on a running chain.
        ground.begin_chain(None)?;
        ground.begin(0)?;
        let address = until("an address", || {
            let made = ground.cli(0, &["newaddress", "p2wkh"])?;
            let address = made.get("address").and_then(Value::as_str).map(str::to_owned);
            address.ok_or_else(|| Failed("lnd returned no address".into()))
        })?;
        ground.end(0);
        // The old chain has to be gone before the new one takes its ports.
        ground.chain = None;
        ground.begin_chain(Some(&address))?;
        ground.chain(&["generate", &MATURE.to_string()])?;
        (0..nodes).try_for_each(|node| ground.begin(node))?;
        Ok(ground)
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn port(&self, number: usize) -> u16 {
        self.ports.get(number).copied().unwrap_or_default()
    }

    fn begin_chain(&mut self, pays: Option<&str>) -> Result<()> {
        // Without an address it has made no block worth keeping.
        let data = if pays.is_some() { "chain" } else { "chain-before" };
        let words = ["--regtest", "--txindex", "--rpcuser=lab", "--rpcpass=lab"];
        let mut arguments: Vec<String> = words.map(str::to_owned).to_vec();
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
        arguments.extend(pays.map(|address| format!("--miningaddr={address}")));
        let (program, log) = (self.programs.join("btcd"), self.directory.join("btcd.log"));
        self.chain = Some(Process::start(&program, &arguments, &log).map_err(failed)?);
        until("the chain", || self.chain(&["getblockcount"])).map(drop)
    }

    /// Starts a node, for the first time or again; it may take seconds to answer.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn begin(&mut self, node: usize) -> Result<()> {
        let [rpc, rest, peers] = self.node_ports(node);
        let words = [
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
            // By default, each announcement waits half a second at every hop.
            "--db.batch-commit-interval=10ms",
            "--debuglevel=info",
        ];
        let mut arguments: Vec<String> = words.map(str::to_owned).to_vec();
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
            while alias.len() > ALIAS_BYTES {
                alias.pop();
            }
            arguments.push(format!("--alias={alias}"));
        }
        arguments.extend(self.more.iter().cloned());
        let log = self.directory.join(format!("node{node}.log"));
        let started = Process::start(&self.programs.join("lnd"), &arguments, &log);
        let slot = self.nodes.get_mut(node);
        let slot = slot.ok_or_else(|| Failed(format!("there is no node {node}")))?;
        *slot = Some(started.map_err(failed)?);
        Ok(())
    }

    /// Adds options of lnd for the nodes' later starts. They override the usual ones.
    pub fn add_options(&mut self, options: &[&str]) {
        self.more.extend(options.iter().map(|&option| option.to_owned()));
    }

    /// Kills a node.
    pub fn end(&mut self, node: usize) {
        if let Some(slot) = self.nodes.get_mut(node) {
            *slot = None;
        }
    }

    /// Whether a node was started and not ended by us.
    #[must_use]
    pub fn runs(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(Option::is_some)
    }

    /// Process numbers of the nodes that run.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().flatten().map(Process::id)
    }

    /// Names the first process that ended by itself.
    ///
    /// # Errors
    /// How it ended, and the end of its log.
    pub fn check_alive(&mut self) -> Result<()> {
        let chain = self.chain.as_mut().map(|chain| ("btcd".to_owned(), chain));
        let nodes = self.nodes.iter_mut().enumerate();
        let nodes =
            nodes.filter_map(|(number, node)| Some((format!("node{number}"), node.as_mut()?)));
        for (name, process) in chain.into_iter().chain(nodes) {
            if let Some(how) = process.exited() {
                let log = std::fs::read(self.directory.join(format!("{name}.log")));
                let log = log.unwrap_or_default();
                let log = String::from_utf8_lossy(&log);
                let last = log.lines().last().unwrap_or("its log is empty");
                return Err(Failed(format!("{name} ended ({how}): {last}")));
            }
        }
        Ok(())
    }

    /// Ports of a node's gRPC and REST, and the one for its peers.
    #[must_use]
    pub fn node_ports(&self, node: usize) -> [u16; 3] {
        [0, 1, 2].map(|port| self.port(2 + 3 * node + port))
    }

    /// A node's own directory.
    #[must_use]
    pub fn node_directory(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node{node}"))
    }

    /// Asks btcd by `btcctl`.
    ///
    /// # Errors
    /// What it says.
    pub fn chain(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(self.programs.join("btcctl"));
        command.args(["--regtest", "--rpcuser=lab", "--rpcpass=lab"]);
        command.arg(format!("--rpcserver=127.0.0.1:{}", self.port(0)));
        command.arg(format!("--rpccert={}", self.path("rpc.cert")));
        said(command.args(arguments))
    }

    /// Asks a node by `lncli`.
    ///
    /// # Errors
    /// What it says.
    pub fn cli(&self, node: usize, arguments: &[&str]) -> Result<Value> {
        let mut command = Command::new(self.programs.join("lncli"));
        command.arg(format!("--lnddir={}", self.node_directory(node).display()));
        command.arg("--network=regtest");
        command.arg(format!("--rpcserver=127.0.0.1:{}", self.node_ports(node)[0]));
        let text = said(command.args(arguments))?;
        Ok(serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }
}

fn said(command: &mut Command) -> Result<String> {
    let done = command.stdin(Stdio::null()).output().map_err(failed)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(Failed(text(&done.stderr))) }
}

/// Asks again and again.
fn until<T>(what: &str, mut ask: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + LIMIT;
    loop {
        match ask() {
            Ok(answer) => return Ok(answer),
            Err(why) if Instant::now() > deadline => {
                return Err(Failed(format!("waited {} s for {what}: {why}", LIMIT.as_secs())));
            }
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}
