//! Starts `debal-ldk` processes and ends them: one chain, one process a node.
//!
//! A process ends with whoever started it: it reads its standard input, which closes then.

use std::fs::OpenOptions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// File in a process's directory with the token that it wants to see.
pub const TOKEN_NAME: &str = "token";
/// Name of the program.
const PROGRAM: &str = "debal-ldk";

/// First word that turns this very executable into `debal-ldk`, if it can be both.
static INSIDE: OnceLock<&'static str> = OnceLock::new();

/// The program `debal-ldk`.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    /// Before the words of `debal-ldk`.
    first: Option<&'static str>,
    clock_scale: Option<u32>,
}

/// Where a node lives.
#[derive(Clone, Debug)]
pub struct NodePlace {
    /// Its directory.
    pub directory: PathBuf,
    /// The name it gives itself.
    pub alias: String,
    /// Where other nodes reach it.
    pub peers_at: SocketAddr,
    /// Where it is asked.
    pub control: SocketAddr,
    /// The chain it follows.
    pub chain: SocketAddr,
    /// File with the chain's token.
    pub chain_token: PathBuf,
    /// Survive power cuts too, not only the end of the process: many times slower.
    pub flush: bool,
}

impl NodePlace {
    /// File with the node's token.
    #[must_use]
    pub fn token(&self) -> PathBuf {
        self.directory.join(TOKEN_NAME)
    }
}

impl Program {
    /// The program at this path.
    #[must_use]
    pub const fn new(path: PathBuf) -> Self {
        Self { path, first: None, clock_scale: None }
    }

    /// Its nodes forget what payments have shown about liquidity `scale` times as fast.
    #[must_use]
    pub const fn with_clock_scale(mut self, scale: u32) -> Self {
        self.clock_scale = Some(scale);
        self
    }

    /// Says that this executable is `debal-ldk` too when its first word is `word`: one program, one
    /// build, and nothing to find.
    pub fn is_inside(word: &'static str) {
        // Who says it twice says the same.
        let _ = INSIDE.set(word);
    }

    /// This executable if it has [said so](Self::is_inside), or the program beside it, where cargo
    /// puts it.
    ///
    /// # Errors
    /// What to build if it is not there.
    pub fn beside_this_one() -> Result<Self, String> {
        let own = std::env::current_exe().map_err(|error| error.to_string())?;
        if let Some(word) = INSIDE.get() {
            return Ok(Self { first: Some(word), ..Self::new(own) });
        }
        let own_directory = own.parent().unwrap_or(Path::new("."));
        // Tests lie one directory below the programs.
        let places = [Some(own_directory), own_directory.parent()];
        let found = places.into_iter().flatten().map(|place| place.join(PROGRAM));
        found.into_iter().find(|path| path.is_file()).map(Self::new).ok_or_else(|| {
            let release = if cfg!(debug_assertions) { "" } else { " --release" };
            let place = own_directory.display();
            format!("{PROGRAM} was not found in {place}; run cargo build{release} -p {PROGRAM}")
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.args(self.first);
        command
    }

    /// Starts a chain of its own.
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
    pub fn node(&self, place: &NodePlace) -> io::Result<Process> {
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

    /// Its number.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// How it ended, if it has.
    pub fn exited(&self) -> Option<String> {
        match self.child().try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Ends it without a chance to write anything.
    pub fn kill(&self) {
        // Already gone is what is wanted.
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
