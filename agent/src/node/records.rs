//! The clients that read the node's own records, for the books.

use super::{NodeClient, lnd_config};
use crate::config::{ConfigError, NodeAccess};
use debal_lightning::cln::payments::circular::CircularPayments;
use debal_lightning::cln::{Cln, Timeouts};
use debal_lightning::lnd::Lnd;
use debal_types::NodeKey;

/// The confirmation target of the nodes' own commands for opening and closing, in blocks.
const TARGET_BLOCKS: u32 = 6;

/// Reads channels, payments and on-chain fees.
pub(crate) enum Records {
    Lnd(debal_lightning::lnd::records::Records),
    Cln(debal_lightning::cln::records::Records),
}

/// The node that [`Records`] reads.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// The node's public key, in hex.
    pub(crate) key: String,
    pub(crate) alias: String,
    /// The Bitcoin network, as the node names it.
    pub(crate) network: String,
    pub(crate) height: u32,
}

/// A failure to read the node's records.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("they are read only from an lnd or Core Lightning")]
    Unsupported,
    #[error("no file names the node; start the agent, or pass --lnddir or --cln-rpc")]
    Unnamed,
    #[error("the macaroon does not allow {0}; `debal permissions --profit` adds it")]
    Permission(&'static str),
    #[error("the bookkeeper plugin is disabled")]
    NoBookkeeper,
    #[error("{0}")]
    Config(String),
    #[error(transparent)]
    Lnd(debal_lightning::lnd::Error),
    #[error(transparent)]
    Cln(debal_lightning::cln::Error),
}

impl RecordError {
    fn denied(method: &'static str) -> Self {
        Self::Permission(method.rsplit('/').next().unwrap_or(method))
    }
}

impl From<ConfigError> for RecordError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error.to_string())
    }
}

impl From<debal_lightning::lnd::Error> for RecordError {
    fn from(error: debal_lightning::lnd::Error) -> Self {
        match error {
            debal_lightning::lnd::Error::Denied { method, reason, .. }
                if reason.contains("permission denied") =>
            {
                Self::denied(method)
            }
            other => Self::Lnd(other),
        }
    }
}

impl From<debal_lightning::cln::Error> for RecordError {
    fn from(error: debal_lightning::cln::Error) -> Self {
        match error {
            debal_lightning::cln::Error::Unimplemented { method } if method.starts_with("bkpr") => {
                Self::NoBookkeeper
            }
            other => Self::Cln(other),
        }
    }
}

impl Records {
    pub(crate) async fn identity(&self) -> Result<Identity, RecordError> {
        Ok(match self {
            Self::Lnd(lnd) => {
                let info = lnd.get_info().await?;
                let key = info.node.to_string();
                Identity {
                    key,
                    alias: info.alias,
                    network: info.network,
                    height: info.block_height,
                }
            }
            Self::Cln(cln) => {
                let info = cln.get_info().await?;
                let key = info.node;
                Identity {
                    key,
                    alias: info.alias,
                    network: info.network,
                    height: info.block_height,
                }
            }
        })
    }

    /// The addresses that a command needs to reach a node. Core Lightning looks them up itself.
    pub(crate) async fn addresses(&self, node: &NodeKey) -> Vec<String> {
        let Self::Lnd(lnd) = self else { return Vec::new() };
        lnd.announcement(&NodeKey(node.0)).await.unwrap_or_default().addresses
    }
}

impl NodeClient {
    pub(crate) fn records(&self) -> Result<Records, RecordError> {
        match &self.access {
            NodeAccess::Lnd(settings) => Ok(Records::Lnd(
                debal_lightning::lnd::records::Records::new(lnd_config(settings)?)?,
            )),
            NodeAccess::Cln { socket } => {
                Ok(Records::Cln(debal_lightning::cln::records::Records::new(socket.clone())))
            }
            NodeAccess::Ldk { .. } => Err(RecordError::Unsupported),
        }
    }

    /// The label of a payment of Core Lightning; empty if it has none.
    pub(crate) async fn payment_label(&self, hash: &str) -> Result<String, RecordError> {
        let NodeAccess::Cln { socket } = &self.access else { return Err(RecordError::Unsupported) };
        Ok(CircularPayments::new(socket.clone(), Timeouts::default()).label(hash).await?)
    }

    /// Takes the lock that keeps a pass and the books' thread from reading the payments at once.
    pub(crate) async fn lock_payments(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.payments_lock.lock().await
    }

    /// Refuses a method that lnd's macaroon lacks, so that lnd does not log each attempt.
    pub(crate) fn check_permission(&self, method: &'static str) -> Result<(), RecordError> {
        match self.grants() {
            Some(grants) if !debal_lightning::lnd::covers(&grants, method) => {
                Err(RecordError::denied(method))
            }
            _ => Ok(()),
        }
    }

    /// The node's estimate of the on-chain fee rate, in sat/vB; `None` if it has none.
    pub(crate) async fn onchain_fee_rate(&self) -> Option<u64> {
        let sat_per_kw = match &self.access {
            NodeAccess::Lnd(settings) => {
                let lnd = Lnd::new(lnd_config(settings).ok()?).ok()?;
                lnd.estimate_fee(TARGET_BLOCKS).await.ok()?.sat_per_kw
            }
            NodeAccess::Cln { socket } => {
                let rates = Cln::new(socket.clone(), Timeouts::default()).fee_rates().await.ok()?;
                u64::from(*rates.range(..=TARGET_BLOCKS).next_back()?.1)
            }
            NodeAccess::Ldk { .. } => return None,
        };
        // One sat/vB is 250 sat/kw; the result is rounded to the nearest.
        Some((sat_per_kw.saturating_add(125) / 250).max(1))
    }
}

pub(crate) const REBATE_MEMO: &str = "DEBAL rebates";
/// [`REBATE_MEMO`] as the description field of a BOLT 11 invoice.
pub(crate) const REBATE_DESCRIPTION: &str = "dq4g3z5ys2vypex2cnpw3jhx";

impl Records {
    /// The peers of the channels that await confirmations; none if the node does not list them.
    pub(crate) async fn opening_peers(&self) -> Vec<NodeKey> {
        match self {
            Self::Lnd(lnd) => {
                let opening = lnd.opening_channels().await.unwrap_or_default();
                opening.iter().filter_map(|channel| channel.peer).collect()
            }
            Self::Cln(cln) => {
                let all = cln.channels().await.unwrap_or_default();
                let opening = all.iter().filter(|channel| channel.is_opening);
                let keys = opening.filter_map(|channel| channel.peer.parse().ok());
                keys.collect()
            }
        }
    }
}
