//! How a node is reached: addresses, certificate, macaroon, and the lock of its history.
//!
//! It must never print a macaroon, and never go on with a certificate that was not pinned.

use crate::cli::Shown;
use crate::cli::args::{Memory, NodeOptions};
use crate::cli::failure::Failure;
use crate::history::{FeeHistory, HistoryError, ManagerLock};
use crate::{ClnNode, FeeNode, LndNode, NodeError};
use debal_lightning::access::selection::Selection;
use debal_lightning::breaker::Breaker;
use debal_lightning::cln::Cln;
use debal_lightning::lnd::choice::choose;
use debal_lightning::lnd::{Lnd, Prefer};
use fs4::FileExt;
use serde_json::json;
use std::fs::File;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

async fn client(access: &NodeOptions) -> Result<Lnd, Failure> {
    let candidates = Selection::of(&access.node).candidates;
    let chosen = choose(&candidates).await;
    let chosen = chosen.map_err(|error| Failure::of(1, "node", error.to_string()))?;

    let invalid = |text: String| Failure::invalid("invalid", text);
    let prefer = if access.prefer_rest { Prefer::Rest } else { Prefer::Grpc };
    let config = chosen.lnd.config(prefer);
    let config = config.map_err(|error| invalid(error.see("--cert-path", "--macaroon-path")))?;
    Lnd::new(config).map_err(|error| invalid(error.to_string()))
}

/// How long a single pass asks a node that says it does not follow the chain: it says so for a
/// moment after every block.
const ASKED_AGAIN: Duration = Duration::from_secs(300);

/// Connects for one pass; also what is to be said about the credentials.
pub async fn connect(access: &NodeOptions) -> Result<(Box<dyn FeeNode>, String), Failure> {
    connect_for(access, Some(ASKED_AGAIN)).await
}

/// Connects; `asked_again` is for a single pass.
pub(crate) async fn connect_for(
    access: &NodeOptions,
    asked_again: Option<Duration>,
) -> Result<(Box<dyn FeeNode>, String), Failure> {
    if let Some(socket) = access.node.cln_socket() {
        let node =
            ClnNode::connect(Cln::new(socket, debal_lightning::cln::Timeouts::default())).await;
        return Ok((Box::new(node.map_err(|error| failed(&error))?), String::new()));
    }
    let client = client(access).await?;
    let excess = client.audit().map(|audit| audit.excess).unwrap_or_default();
    let warning = if excess.is_empty() {
        String::new()
    } else {
        "warning: the macaroon has more permissions than needed; see `debal fees permissions` for \
         a minimal one\n"
            .to_owned()
    };
    let node = LndNode::connect(client, access.accept_positive_inbound).await;
    let node = node.map_err(|error| failed(&error))?;
    Ok(match asked_again {
        Some(long) => (Box::new(node.asked_again_for(long)), warning),
        None => (Box::new(node), warning),
    })
}

/// The circuit breaker, if one is named; a note where others could listen.
pub fn breaker(access: &NodeOptions, notes: &mut String) -> Result<Option<Breaker>, Failure> {
    let Some(address) = &access.circuitbreaker else { return Ok(None) };
    let breaker = Breaker::new(address);
    let breaker = breaker.map_err(|error| Failure::of(2, "usage", error.to_string()))?;
    if !breaker.is_local() {
        *notes += &format!(
            "warning: the circuit breaker at {address} does not use TLS; anyone on the network \
             path can read and change its limits\n"
        );
    }
    Ok(Some(breaker))
}

/// A node's error as a failure.
pub fn failed(error: &NodeError) -> Failure {
    Failure::of(1, "node", error.to_string())
}

/// The right to write a history; released when dropped or when the process ends.
#[derive(Debug)]
pub struct Writer(File);

impl Drop for Writer {
    fn drop(&mut self) {
        // The system releases it anyway.
        let _ = FileExt::unlock(&self.0);
    }
}

/// Opens a history for the one process that writes it.
pub fn history(memory: &Memory) -> Result<(Writer, FeeHistory), Failure> {
    let mut name = memory.history.clone().into_os_string();
    name.push(".lock");
    let io = |source: std::io::Error| {
        let path = memory.history.clone();
        Failure::of(1, "failed", HistoryError::Create { path, source }.to_string())
    };
    let file = File::options().write(true).create(true).truncate(false).open(&name).map_err(io)?;
    if FileExt::try_lock(&file).is_err() {
        let path = memory.history.display();
        let text = format!(
            "the history {path} is in use by another process, probably the fee daemon; stop it \
             first"
        );
        return Err(Failure::of(1, "busy", text));
    }
    let opened = FeeHistory::open(&memory.history);
    let history = opened.map_err(|error| Failure::of(1, "history", error.to_string()))?;
    Ok((Writer(file), history))
}

/// Makes this process the one manager of a history's fees.
pub(crate) fn manage(memory: &Memory) -> Result<ManagerLock, Failure> {
    let lock = ManagerLock::try_take(&memory.history);
    lock.map_err(|error| Failure::of(1, "history", error.to_string()))?.ok_or_else(|| {
        let text = "this node's agent already sets its fees; change the agent's rule file, or run \
                    `debal set --unset fees.rules` first";
        Failure::of(1, "busy", text.to_owned())
    })
}

/// Opens a history to revert changes. A running manager finds those in it, and need not stop.
pub(crate) fn history_for_rollback(
    memory: &Memory,
) -> Result<(Option<Writer>, FeeHistory), Failure> {
    if !matches!(ManagerLock::try_take(&memory.history), Ok(None)) {
        return history(memory).map(|(writer, history)| (Some(writer), history));
    }

    let opened = FeeHistory::open(&memory.history);
    Ok((None, opened.map_err(|error| Failure::of(1, "history", error.to_string()))?))
}

/// A copy of the history for a question, with what went through since a second: nothing is written
/// to a file, and a daemon goes on meanwhile.
pub fn question(memory: &Memory, since_s: i64) -> Result<FeeHistory, Failure> {
    let copied = FeeHistory::borrow(&memory.history, since_s);
    copied.map_err(|error| Failure::of(1, "history", error.to_string()))
}

/// The least credentials.
pub fn permissions(as_json: bool) -> Shown {
    // The client can make these calls for other programs; no fee command does.
    let unused = ["/FeeReport", "/GetNetworkInfo", "/DescribeGraph", "/ClosedChannels"];
    let used = |word: &&str| !unused.iter().any(|name| word.ends_with(name));
    let least = debal_lightning::lnd::permissions();
    let bake = least.bake_macaroon.split(' ').filter(used).collect::<Vec<_>>().join(" ");
    let rune = debal_lightning::cln::create_rune();
    let text = if as_json {
        let methods: Vec<&str> =
            least.methods.iter().map(|(method, _)| *method).filter(used).collect();
        format!("{}\n", json!({"bake_macaroon": bake, "create_rune": rune, "methods": methods}))
    } else {
        format!(
            "LND:\n  {bake}\n  (`debal` finds the file in the working directory and in LND's \
             directory)\n\n\
             Core Lightning (for commando or REST; the RPC socket needs no rune):\n  {rune}\n"
        )
    };
    Shown { text, notes: String::new(), code: 0 }
}

/// Unix seconds.
pub fn now_s() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX)
}
