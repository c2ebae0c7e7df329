//! The fee history's lock, the circuit breaker's client, and the permissions that the commands
//! need.

use crate::history::{FeeHistory, HistoryError};
use debal_lightning::breaker::Breaker;
use debal_text::{Failure, Output};
use serde_json::json;
use std::fs::File;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The circuit breaker's client, if an address is given. Adds a warning if that is not local.
pub fn breaker(address: Option<&str>, notes: &mut String) -> Result<Option<Breaker>, Failure> {
    let Some(address) = address else { return Ok(None) };
    let breaker = Breaker::new(address).map_err(Failure::usage)?;
    if !breaker.is_local() {
        *notes += &format!(
            "warning: the circuit breaker at {address} does not use TLS; anyone on the network \
             path can read and change its limits\n"
        );
    }
    Ok(Some(breaker))
}

/// The `kind` of the `Failure` that [`own_history`] returns if another process has the lock.
pub const BUSY: &str = "busy";

/// The exclusive lock for writing a history. It is released on drop, or when the process ends.
#[derive(Debug)]
pub struct WriteLock(File);

impl Drop for WriteLock {
    fn drop(&mut self) {
        // The system releases it anyway.
        let _ = self.0.unlock();
    }
}

/// Locks a history that belongs to no agent, and opens it for writing.
pub fn own_history(path: &Path) -> Result<(WriteLock, FeeHistory), Failure> {
    let mut lock_path = path.as_os_str().to_owned();
    lock_path.push(".lock");
    let create_error =
        |source| Failure::failed(HistoryError::Create { path: path.to_owned(), source });

    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(create_error)?;
    if file.try_lock().is_err() {
        let path = path.display();
        let text = format!(
            "the history {path} is in use by another process, probably the fee daemon; stop it \
             first"
        );
        return Err(Failure::failed(text).with_kind(BUSY));
    }

    Ok((WriteLock(file), FeeHistory::open(path)?))
}

/// The commands that create credentials with only the required permissions.
pub fn permissions(as_json: bool) -> Output {
    // The LND client supports these calls for other programs. No fee command makes them, so they
    // are left out of the macaroon.
    let unused = ["/FeeReport", "/GetNetworkInfo", "/DescribeGraph", "/ClosedChannels"];
    let is_used = |word: &&str| !unused.iter().any(|name| word.ends_with(name));

    let minimal = debal_lightning::lnd::permissions();
    let bake = minimal.bake_macaroon.split(' ').filter(is_used).collect::<Vec<_>>().join(" ");
    let rune = debal_lightning::cln::create_rune();

    let text = if as_json {
        let methods: Vec<&str> =
            minimal.methods.iter().map(|(method, _)| *method).filter(is_used).collect();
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
