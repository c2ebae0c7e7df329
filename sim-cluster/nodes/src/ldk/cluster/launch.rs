//! Starts and stops `debal-ldk` processes: one for the chain, and one for each node.
//!
//! A process exits with its parent, because it watches its standard input, which closes then.

use std::fs::OpenOptions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The file in a process's directory that has its authentication token.
pub const TOKEN_NAME: &str = "token";

/// The program `debal-ldk`.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    /// The subcommand that precedes the arguments of `debal-ldk`.
    subcommand: Option<&'static str>,
    clock_scale: Option<u32>,
}

/// The directory, addresses and settings of a node.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The node's data directory.
    pub directory: PathBuf,
    /// The node's alias.
    pub alias: String,
    /// The address for Lightning peers.
    pub peers_at: SocketAddr,
    /// The address for control requests.
    pub control: SocketAddr,
    /// The control address of the chain process.
    pub chain: SocketAddr,
    /// File with the chain's token.
    pub chain_token: PathBuf,
    /// Whether writes are synced to survive a power failure, which is many times slower.
    pub flush: bool,
}

impl NodeSettings {
    /// File with the node's token.
    pub fn token(&self) -> PathBuf {
        self.directory.join(TOKEN_NAME)
    }
}

impl Program {
    /// The program at this path.
    #[must_use]
    pub const fn new(path: PathBuf) -> Self {
        Self { path, subcommand: None, clock_scale: None }
    }

    /// Makes the nodes' routers forget what they have learned about liquidity `scale` times as
    /// fast.
    #[must_use]
    pub const fn with_clock_scale(mut self, scale: u32) -> Self {
        self.clock_scale = Some(scale);
        self
    }

    /// Selects the subcommand under which the program acts as `debal-ldk`.
    #[must_use]
    pub const fn with_subcommand(mut self, word: &'static str) -> Self {
        self.subcommand = Some(word);
        self
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.args(self.subcommand);
        command
    }

    /// Starts a chain process.
    ///
    /// # Errors
    /// The program or its directory cannot be used.
    pub fn chain(&self, directory: &Path, control: SocketAddr) -> io::Result<Process> {
        let mut command = self.command();
        command.arg("chain").arg("--directory").arg(directory);
        command.arg("--control").arg(control.to_string());
        Process::start(command, directory)
    }

    /// Starts a node, for the first time or again.
    ///
    /// # Errors
    /// The program or its directory cannot be used.
    pub fn node(&self, place: &NodeSettings) -> io::Result<Process> {
        let mut command = self.command();
        command.arg("node").arg("--directory").arg(&place.directory);
        // An alias may start with a hyphen.
        command.arg(format!("--alias={}", place.alias));
        command.arg("--listen").arg(place.peers_at.to_string());
        command.arg("--control").arg(place.control.to_string());
        command.arg("--chain").arg(place.chain.to_string());
        command.arg("--chain-token").arg(&place.chain_token);
        if !place.flush {
            command.arg("--no-flush");
        }
        if let Some(scale) = self.clock_scale {
            command.arg("--clock-scale").arg(scale.to_string());
        }
        Process::start(command, &place.directory)
    }
}

/// A started process. Dropping it kills it.
#[derive(Debug)]
pub struct Process(Mutex<Child>);

impl Process {
    fn start(mut command: Command, directory: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let log = OpenOptions::new().create(true).append(true).open(directory.join("log"))?;
        // Ctrl-C reaches only the parent, which may still want to audit the node.
        command.arg("--with-parent").process_group(0);
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(|child| Self(Mutex::new(child)))
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// The exit status, or `None` while the process is running.
    pub fn exited(&self) -> Option<String> {
        match self.child().try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Kills the process, without letting it shut down.
    pub fn kill(&self) {
        // An error means that the process has already exited.
        let mut child = self.child();
        drop(child.kill());
        drop(child.wait());
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
