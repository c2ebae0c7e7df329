//! Connects to the node and the circuit breaker, and opens and locks the fee history.
//!
//! Macaroons are never printed, and lnd's certificate is always pinned.

use crate::cli::Output;
use crate::cli::args::{Memory, NodeOptions};
use crate::cli::failure::Failure;
use crate::history::{FeeHistory, HistoryError, ManagerLock};
use crate::{ClnNode, FeeNode, LndNode};
use debal_lightning::access::selection::Selection;
use debal_lightning::breaker::Breaker;
use debal_lightning::cln::Cln;
use debal_lightning::lnd::choice::choose;
use debal_lightning::lnd::{Lnd, Prefer};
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

/// The time that a single pass waits for a node that is not synced to the chain. lnd reports that
/// for a moment after every block.
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);

/// Connects for a single pass. Also returns a warning if the credentials allow too much.
pub async fn connect(access: &NodeOptions) -> Result<(Box<dyn FeeNode>, String), Failure> {
    connect_for(access, Some(SYNC_TIMEOUT)).await
}

/// Connects to the node. With `sync_timeout`, a reading waits that long for an unsynced node.
pub(crate) async fn connect_for(
    access: &NodeOptions,
    sync_timeout: Option<Duration>,
) -> Result<(Box<dyn FeeNode>, String), Failure> {
    if let Some(socket) = access.node.cln_socket() {
        let node =
            ClnNode::connect(Cln::new(socket, debal_lightning::cln::Timeouts::default())).await?;
        return Ok((Box::new(node), String::new()));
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

    let node = LndNode::connect(client, access.accept_positive_inbound).await?;
    Ok(match sync_timeout {
        Some(timeout) => (Box::new(node.with_sync_timeout(timeout)), warning),
        None => (Box::new(node), warning),
    })
}

/// The circuit breaker's client, if an address is given. Adds a warning if that is not local.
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

/// The exclusive lock for writing a history. It is released on drop, or when the process ends.
#[derive(Debug)]
pub struct WriteLock(File);

impl Drop for WriteLock {
    fn drop(&mut self) {
        // The system releases it anyway.
        let _ = self.0.unlock();
    }
}

/// Locks a history, and opens it for writing.
pub fn history(memory: &Memory) -> Result<(WriteLock, FeeHistory), Failure> {
    let mut name = memory.history.clone().into_os_string();
    name.push(".lock");
    let io = |source: std::io::Error| {
        let path = memory.history.clone();
        Failure::of(1, "failed", HistoryError::Create { path, source }.to_string())
    };

    let file = File::options().write(true).create(true).truncate(false).open(&name).map_err(io)?;
    if file.try_lock().is_err() {
        let path = memory.history.display();
        let text = format!(
            "the history {path} is in use by another process, probably the fee daemon; stop it \
             first"
        );
        return Err(Failure::of(1, "busy", text));
    }

    Ok((WriteLock(file), FeeHistory::open(&memory.history)?))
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

/// Opens a history to revert changes. A running manager finds the reverts there, and need not stop.
pub(crate) fn history_for_rollback(
    memory: &Memory,
) -> Result<(Option<WriteLock>, FeeHistory), Failure> {
    if !matches!(ManagerLock::try_take(&memory.history), Ok(None)) {
        return history(memory).map(|(writer, history)| (Some(writer), history));
    }

    Ok((None, FeeHistory::open(&memory.history)?))
}

/// A temporary copy of the history, with the forwards and balances since `since_s`. Dry runs use
/// it, so that they write no file and can run beside a daemon.
pub fn history_copy(memory: &Memory, since_s: i64) -> Result<FeeHistory, Failure> {
    Ok(FeeHistory::borrow(&memory.history, since_s)?)
}

/// The commands that create credentials with only the required permissions.
pub fn permissions(as_json: bool) -> Output {
    // The client can make these calls for other programs; no fee command does.
    let unused = ["/FeeReport", "/GetNetworkInfo", "/DescribeGraph", "/ClosedChannels"];
    let used = |word: &&str| !unused.iter().any(|name| word.ends_with(name));
    let minimal = debal_lightning::lnd::permissions();
    let bake = minimal.bake_macaroon.split(' ').filter(used).collect::<Vec<_>>().join(" ");
    let rune = debal_lightning::cln::create_rune();
    let text = if as_json {
        let methods: Vec<&str> =
            minimal.methods.iter().map(|(method, _)| *method).filter(used).collect();
        format!("{}\n", json!({"bake_macaroon": bake, "create_rune": rune, "methods": methods}))
    } else {
        format!(
            "LND:\n  {bake}\n  (`debal` finds the file in the working directory and in LND's \
             directory)\n\n\
             Core Lightning (for commando or REST; the RPC socket needs no rune):\n  {rune}\n"
        )
    };
    Output { text, notes: String::new(), code: 0 }
}

/// Unix seconds.
pub fn now_s() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX)
}
