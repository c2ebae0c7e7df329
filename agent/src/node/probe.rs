//! Finds out whether the node can be used, and if not, why.

use super::bakery::BakeState;
use super::{NodeClient, client_config, cln_reader};
use crate::config::NodeAccess;
use debal_lightning::lnd::Lnd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// The kind of a fault. Each kind has a different remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The node is down or starting.
    Unreachable,
    Locked,
    Credentials,
    Certificate,
    Unsynced,
    DiskFull,
    Other,
}

/// Why the node cannot be managed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) cause: Cause,
    pub(crate) text: String,
}

enum Client {
    Lnd(Box<Lnd>),
    Cln(Box<debal_lightning::cln::payments::Payments>),
}

/// A client that only queries the node's state.
pub(crate) struct Probe {
    /// `None` for a node of a test cluster.
    client: Option<Client>,
    offline: Arc<AtomicBool>,
    height: AtomicU32,
    baking: tokio::sync::watch::Receiver<BakeState>,
}

impl NodeClient {
    pub(crate) fn probe(&self) -> Probe {
        let client = match &self.access {
            NodeAccess::Lnd(settings) => {
                let lnd = client_config(settings).ok().and_then(|config| Lnd::new(config).ok());
                lnd.map(|lnd| Client::Lnd(Box::new(lnd)))
            }
            NodeAccess::Cln { socket } => Some(Client::Cln(Box::new(cln_reader(socket)))),
            NodeAccess::Ldk { .. } => None,
        };
        Probe {
            client,
            height: AtomicU32::new(0),
            offline: Arc::clone(&self.offline),
            baking: self.baking.subscribe(),
        }
    }
}

impl Probe {
    /// The block height at the node's last response; zero before the first.
    pub(crate) fn height(&self) -> u32 {
        self.height.load(Ordering::Relaxed)
    }

    /// Queries the node, and returns `None` if it responds and is synced to the chain.
    pub(crate) async fn fault(&self) -> Option<Fault> {
        let store_height = |height: u32, is_synced: bool| {
            self.height.store(height, Ordering::Relaxed);
            is_synced
        };

        // The node is not queried until the agent has baked its macaroon, if it has to.
        let baking = self.baking.borrow().clone();
        let synced = match (baking, self.client.as_ref()?) {
            (BakeState::FirstAttempt, _) => return None,
            (BakeState::Blocked(fault), _) => Err(fault),
            (BakeState::Ready, Client::Lnd(lnd)) => {
                let info = lnd.get_info().await.map_err(lnd_fault);
                info.map(|info| store_height(info.block_height, info.synced_to_chain))
            }
            (BakeState::Ready, Client::Cln(cln)) => {
                let info = cln.get_info().await.map_err(cln_fault);
                info.map(|info| store_height(info.block_height, info.synced_to_chain))
            }
        };

        self.offline.store(synced.is_err(), Ordering::Relaxed);
        match synced {
            Ok(true) => None,
            Ok(false) => {
                let text = "the node is not synced to the chain; no payment is started until it is";
                Some(Fault { cause: Cause::Unsynced, text: text.to_owned() })
            }
            Err(fault) => Some(fault),
        }
    }
}

pub(super) fn lnd_fault(error: debal_lightning::lnd::Error) -> Fault {
    use debal_lightning::lnd::Error;
    let cause = match error {
        Error::Unavailable { .. } | Error::Starting { .. } => Cause::Unreachable,
        Error::Locked { .. } => Cause::Locked,
        // `GetInfo` has no arguments that could be wrong, so a refusal must be due to the macaroon.
        Error::Denied { .. } | Error::Refused { .. } => Cause::Credentials,
        Error::Certificate(_) => Cause::Certificate,
        _ => Cause::Other,
    };
    let text = match error {
        Error::Unavailable { reason } => reason,
        _ if cause == Cause::Credentials => format!("{error}; check lightning.macaroon_path"),
        _ => error.to_string(),
    };
    Fault { cause, text }
}

fn cln_fault(error: debal_lightning::cln::Error) -> Fault {
    match error {
        debal_lightning::cln::Error::Unavailable { reason } => {
            Fault { cause: Cause::Unreachable, text: reason }
        }
        debal_lightning::cln::Error::Denied { .. } => {
            Fault { cause: Cause::Credentials, text: error.to_string() }
        }
        _ => Fault { cause: Cause::Other, text: error.to_string() },
    }
}
