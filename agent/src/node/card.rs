//! An agent's *card*: a small JSON record that tells the machine's other user accounts which node
//! it manages.
//!
//! Those accounts cannot open the data directory. So a running agent serves its card on abstract
//! Unix sockets, which vanish with its process. An agent that was installed from a package also
//! keeps it in a file, for the time that it is stopped. Anyone can forge a card, so one may forbid
//! a command, but never permits anything.

use crate::store::{DataDir, HeldFees, system_dir};
use debal_fees_manager::cli::Job;
use debal_text::{Failure, shell_word};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// The number of socket names for each node, and so of its agents that can be found by its key.
/// Only one of them pays.
const SLOTS: u8 = 4;
const MAX_BYTES: u64 = 1 << 20;
/// An agent that takes longer than this to send its card is assumed to hang.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the card's file is updated, and at which an agent that does not know its
/// node's key yet tries again to build its card.
const REFRESH_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Card {
    /// The node's public key, in hex.
    pub(crate) node: String,
    pub(crate) directory: PathBuf,
    /// Whether the agent applies fee rules, in `suggest` or `act`.
    pub(crate) sets_fees: bool,
    pub(crate) is_paused: bool,
    /// The channels whose fees were set by hand.
    pub(crate) held: BTreeSet<u64>,
    /// Whether the node's forwards include the cycles of a group.
    pub(crate) is_member: bool,
}

impl Card {
    pub(crate) fn new(directory: &DataDir, node: String, sets_fees: bool) -> io::Result<Self> {
        Ok(Self {
            node,
            directory: directory.resolved(),
            sets_fees,
            is_paused: directory.is_paused(),
            held: HeldFees::new(directory).channels()?,
            is_member: directory.has_group(),
        })
    }

    /// Refuses a job whose rules would change fees that are the agent's to set, or during a pause.
    pub(crate) fn admit(&self, job: &Job) -> Result<(), Failure> {
        let directory = debal_text::visible(&self.directory.to_string_lossy()).into_owned();
        if job.applies_rules() && self.sets_fees {
            let file = shell_word(job.rule_path().unwrap_or_default());
            let text = format!(
                "no fee was changed, because the agent in {directory} applies its own rules. Hand \
                 it these with `debal set fees.rules {file}`, or leave the fees to this job with \
                 `debal set --unset fees.rules`"
            );
            return Err(Failure::failed(text).with_kind("busy"));
        }
        if job.applies_rules() && self.is_paused {
            let text = format!(
                "no fee was changed, because the agent in {directory} is paused; `debal resume` \
                 ends the pause"
            );
            return Err(Failure::failed(text).with_kind("paused"));
        }
        Ok(())
    }

    /// The cards of the agents of a node.
    ///
    /// # Errors
    /// An agent of that node does not show its card.
    pub(crate) fn find(node: &str) -> io::Result<Vec<Self>> {
        let system = DataDir::new(system_dir());
        let mut cards = Vec::new();
        for slot in 0..SLOTS {
            cards.extend(Self::read(&slot_name(node, slot))?);
        }

        // The agent that was installed from a package may manage another node, so it is no error if
        // it fails to send its card.
        let running = Self::read(&directory_name(&system.resolved())).ok().flatten();
        cards.extend(running.or_else(|| {
            let text = debal_text::read(&system.card_file(), MAX_BYTES).ok()?;
            serde_json::from_str(&text).ok()
        }));

        let mut seen = BTreeSet::new();
        cards.retain(|card| card.node == node && seen.insert(card.directory.clone()));
        Ok(cards)
    }

    /// Reads the card on a socket. Returns `None` if the socket accepts no connection.
    fn read(name: &str) -> io::Result<Option<Self>> {
        let Ok(stream) = address(name).and_then(|address| UnixStream::connect_addr(&address))
        else {
            return Ok(None);
        };
        stream.set_read_timeout(Some(TIMEOUT))?;

        let mut bytes = Vec::new();
        stream.take(MAX_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(serde_json::from_slice(&bytes)?))
    }

    /// Serves the card that `current` returns, once there is one. It never returns.
    pub(crate) async fn publish(current: impl Fn() -> Option<Self>) {
        let first = loop {
            match current() {
                Some(card) => break card,
                None => tokio::time::sleep(REFRESH_EVERY).await,
            }
        };
        let text = || serde_json::to_string(&current()?).ok();

        let by_node = (0..SLOTS).find_map(|slot| listen(&slot_name(&first.node, slot)).ok());
        let by_directory = listen(&directory_name(&first.directory)).ok();
        let file = DataDir::new(&first.directory).card_file();
        tokio::join!(serve(by_node, &text), serve(by_directory, &text), keep_file(&file, &text));
        std::future::pending().await
    }
}

async fn serve(listener: Option<tokio::net::UnixListener>, text: &impl Fn() -> Option<String>) {
    let Some(listener) = listener else {
        return tracing::debug!("other accounts may not see this agent");
    };
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(REFRESH_EVERY).await;
            continue;
        };
        // Without a card the reply is empty, and a command that reads it refuses to change the
        // node.
        let text = text().unwrap_or_default();
        let _ = tokio::time::timeout(REFRESH_EVERY, stream.write_all(text.as_bytes())).await;
    }
}

/// Keeps the card's file up to date, if it exists. It is rewritten in place, because the agent may
/// not create a file in that directory.
async fn keep_file(file: &Path, text: &impl Fn() -> Option<String>) {
    while let Ok(stored) = std::fs::read_to_string(file) {
        if let Some(text) = text().filter(|text| *text != stored)
            && let Err(error) = std::fs::write(file, text)
        {
            return tracing::warn!(%error, file = %file.display(), "cannot store the agent's card");
        }
        tokio::time::sleep(REFRESH_EVERY).await;
    }
}

/// The socket name under which an agent is found by its node's key. It includes the package's
/// directory, so that each test has names of its own.
fn slot_name(node: &str, slot: u8) -> String {
    format!("node {node} {slot} {}", system_dir().display())
}

fn directory_name(directory: &Path) -> String {
    format!("directory {}", directory.display())
}

fn listen(name: &str) -> io::Result<tokio::net::UnixListener> {
    let listener = UnixListener::bind_addr(&address(name)?)?;
    listener.set_nonblocking(true)?;
    tokio::net::UnixListener::from_std(listener)
}

#[cfg(target_os = "linux")]
fn address(name: &str) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt as _;

    // An address has at most 107 bytes.
    SocketAddr::from_abstract_name(format!("debal-{}", blake3::hash(name.as_bytes())))
}

#[cfg(not(target_os = "linux"))]
fn address(_: &str) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}
