//! The clients of the Lightning node.
//!
//! Each task has a client of its own, which can call only the methods that the task needs. Only
//! [`NodeClient::payer`] gives a client that rebalances, and only [`NodeClient::fees_with`] one
//! that sets policies. That holds for the commands too.

mod bakery;
mod card;
mod failures;
mod ldk;
mod marker;
mod permissions;
mod probe;
mod records;

pub(crate) use bakery::bake;
pub(crate) use card::Card;
pub(crate) use marker::{Marker, MarkerError};
pub(crate) use permissions::{MissingPermissions, Requirements, missing_lnd_methods};
pub(crate) use probe::{Cause, Fault, Probe};
pub(crate) use records::{Identity, REBATE_DESCRIPTION, REBATE_MEMO, RecordError, Records};

pub(crate) use debal_lightning::node::permission::{self, Task};

use crate::config::{ConfigError, NodeAccess};
use debal_fees_manager::cli::ClientOptions;
use debal_fees_manager::{ClnNode, FeeNode, LndNode};
use debal_lightning::access::Access;
use debal_lightning::access::lnd_conf::{self, LndConf};
use debal_lightning::access::selection::Selection;
use debal_lightning::cln::{Cln, Timeouts};
use debal_lightning::ldk::LdkNode;
use debal_lightning::lnd::payments::Payments;
use debal_lightning::lnd::payments::rebates::Rebates;
use debal_lightning::lnd::{
    ClosedChannel, Config, Grant, Lnd, LndConfig, LndConfigError, Prefer, Transport,
};
use debal_lightning::node::MemberNode;
use debal_lightning::node::peers::PeerLink;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::cln::ClnPayer;
use debal_rebalance::engine::lnd::LndPayer;
use debal_rebalance::manager::graph::GraphCache;
use debal_rebalance::rebates::{ClnRebates, LndRebates, RebateNode};
use ldk::{LdkFees, LdkPayer, LdkPeers, LdkRebates};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The timeout for removing our marker from the node at a stop.
const VACATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a command waits for a node that is not synced to the chain. lnd reports that for a
/// moment after every block.
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);

/// Builds the clients of one node. A client dials when it is first used.
#[derive(Clone, Debug)]
pub(crate) struct NodeClient {
    pub(crate) access: NodeAccess,
    /// The channel graph, which all clones share.
    pub(crate) graph: GraphCache,
    marker: Arc<marker::Slot>,
    /// Whether the last probe failed.
    offline: Arc<AtomicBool>,
    payments_lock: Arc<tokio::sync::Mutex<()>>,
    baking: tokio::sync::watch::Sender<bakery::BakeState>,
    has_ldk_messages: bool,
}

fn refused(error: impl std::fmt::Display) -> debal_lightning::node::Error {
    debal_lightning::node::Error::Refused(error.to_string())
}

impl NodeClient {
    pub(crate) fn new(access: NodeAccess) -> Self {
        Self {
            access,
            graph: GraphCache::default(),
            marker: Arc::default(),
            offline: Arc::default(),
            payments_lock: Arc::default(),
            baking: tokio::sync::watch::Sender::default(),
            has_ldk_messages: false,
        }
    }

    /// Enables custom messages on an LDK node. Only an agent that forms its group from a list of
    /// node keys needs them. The other agents of a test cluster talk over TCP, so that the
    /// cluster's proxies can simulate partitions.
    pub(crate) fn with_ldk_messages(self, has_ldk_messages: bool) -> Self {
        Self { has_ldk_messages, ..self }
    }

    /// The same lnd with another macaroon, in hex.
    pub(crate) fn with_macaroon(&self, hex: &str) -> Self {
        let NodeAccess::Lnd(settings) = &self.access else { return self.clone() };
        Self::new(NodeAccess::Lnd(LndConfig { macaroon: Some(hex.into()), ..settings.clone() }))
    }

    /// lnd's macaroon in hex, if it can be read.
    pub(crate) fn macaroon(&self) -> Option<String> {
        let NodeAccess::Lnd(settings) = &self.access else { return None };
        Some(lnd_config(settings).ok()?.macaroon.hex().to_owned())
    }

    /// Whether the node did not answer the last [`Probe`] of this client or of a clone.
    pub(crate) fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Relaxed)
    }

    /// Whether lnd's configuration file can be read, and has `rejecthtlc`.
    pub(crate) fn is_configured_to_reject_forwards(&self) -> bool {
        let NodeAccess::Lnd(settings) = &self.access else { return false };
        let Some(directory) = lnd_conf::directory_of(settings) else { return false };
        let conf = LndConf::in_directory(&directory);
        conf.and_then(|conf| conf.switch("rejecthtlc")).unwrap_or(false)
    }

    /// Connects the client that reads and sets fees. Unlike the others, it queries the node at
    /// once.
    pub(crate) async fn fees(&self) -> Result<Box<dyn FeeNode>, String> {
        self.fees_with(ClientOptions::default()).await
    }

    /// [`Self::fees`], with the options of a fee command.
    pub(crate) async fn fees_with(
        &self,
        options: ClientOptions,
    ) -> Result<Box<dyn FeeNode>, String> {
        Ok(match &self.access {
            NodeAccess::Lnd(settings) => Box::new(lnd_fees(settings, options).await?),
            NodeAccess::Cln { socket } => {
                let node = ClnNode::connect(Cln::new(socket.clone(), Timeouts::default())).await;
                Box::new(node.map_err(|error| error.to_string())?)
            }
            NodeAccess::Ldk { address, token } => {
                Box::new(LdkFees(LdkNode::at(address, token).map_err(|error| error.to_string())?))
            }
        })
    }

    /// Builds the client that sends circular payments.
    pub(crate) fn payer(&self) -> Result<Box<dyn Payer>, ConfigError> {
        Ok(match &self.access {
            NodeAccess::Lnd(settings) => Box::new(LndPayer::new(
                Payments::new(client_config(settings)?).map_err(ConfigError::invalid)?,
            )),
            NodeAccess::Cln { socket } => Box::new(ClnPayer::new(socket.clone())),
            NodeAccess::Ldk { address, token } => {
                Box::new(LdkPayer::new(LdkNode::at(address, token).map_err(ConfigError::invalid)?))
            }
        })
    }

    /// Builds the client that creates and pays the invoices of rebates.
    pub(crate) fn rebates(&self) -> Result<Box<dyn RebateNode>, ConfigError> {
        Ok(match &self.access {
            NodeAccess::Lnd(settings) => Box::new(LndRebates::new(
                Rebates::new(client_config(settings)?).map_err(ConfigError::invalid)?,
            )),
            NodeAccess::Cln { socket } => Box::new(ClnRebates::new(socket.clone())),
            NodeAccess::Ldk { address, token } => {
                Box::new(LdkRebates(LdkNode::at(address, token).map_err(ConfigError::invalid)?))
            }
        })
    }

    /// Builds the client that signs with the node's key, marks the node as in use, and holds HTLCs.
    pub(crate) fn signer(&self) -> Result<Arc<dyn MemberNode>, debal_lightning::node::Error> {
        Ok(match &self.access {
            NodeAccess::Lnd(settings) => {
                let config = client_config(settings).map_err(refused)?;
                Arc::new(debal_lightning::node::LndNode::new(config).map_err(refused)?)
            }
            NodeAccess::Cln { socket } => {
                Arc::new(debal_lightning::node::ClnNode::new(socket.clone(), Timeouts::default()))
            }
            NodeAccess::Ldk { address, token } => Arc::new(LdkNode::at(address, token)?),
        })
    }

    /// Builds the client that connects to peers and exchanges custom messages.
    pub(crate) fn peers(&self) -> Result<Arc<dyn PeerLink>, debal_lightning::node::Error> {
        Ok(match &self.access {
            NodeAccess::Lnd(settings) => {
                let config = client_config(settings).map_err(refused)?;
                Arc::new(debal_lightning::lnd::peers::Peers::new(config).map_err(refused)?)
            }
            NodeAccess::Cln { socket } => Arc::new(debal_lightning::cln::peers::Peers::new(
                socket.clone(),
                Timeouts::default(),
            )),
            NodeAccess::Ldk { address, token } if self.has_ldk_messages => {
                Arc::new(LdkPeers(LdkNode::at(address, token)?))
            }
            NodeAccess::Ldk { .. } => {
                return Err(refused("custom messages are not enabled on this node"));
            }
        })
    }

    /// Checks that lnd's certificate and macaroon can be read.
    pub(crate) fn check_files(&self) -> Result<(), ConfigError> {
        let NodeAccess::Lnd(settings) = &self.access else { return Ok(()) };
        lnd_config(settings).map(drop)
    }

    /// The peers and ids of closed channels. Only lnd is queried.
    pub(crate) async fn closed_channels(&self) -> Option<Vec<ClosedChannel>> {
        let NodeAccess::Lnd(settings) = &self.access else { return Some(Vec::new()) };
        match Lnd::new(lnd_config(settings).ok()?).ok()?.closed_channels().await {
            Err(debal_lightning::lnd::Error::Denied { .. }) => Some(Vec::new()),
            answer => answer.ok(),
        }
    }

    /// The memos of the invoices for which lnd holds an HTLC; `None` if it does not respond. Other
    /// nodes, and a macaroon that may not read them, report none.
    pub(crate) async fn held_invoice_memos(&self) -> Option<Vec<String>> {
        let NodeAccess::Lnd(settings) = &self.access else { return Some(Vec::new()) };
        let lnd = Payments::new(lnd_config(settings).ok()?).ok()?;

        let read = async {
            let mut memos = Vec::new();
            for channel in lnd.list_channels().await? {
                for htlc in channel.htlcs.iter().filter(|htlc| htlc.incoming) {
                    memos.extend(lnd.lookup_invoice(htlc.hash).await?.map(|invoice| invoice.memo));
                }
            }
            Ok(memos)
        };
        match read.await {
            Err(debal_lightning::lnd::Error::Denied { .. }) => Some(Vec::new()),
            memos => memos.ok(),
        }
    }

    /// The grants of lnd's macaroon, if it can be read. Core Lightning's socket allows everything.
    pub(crate) fn grants(&self) -> Option<Vec<Grant>> {
        let NodeAccess::Lnd(settings) = &self.access else { return None };
        lnd_config(settings).ok()?.macaroon.grants().ok()
    }

    /// Whether lnd's macaroon allows more than the fee commands need.
    pub(crate) fn exceeds_fee_permissions(&self) -> bool {
        let NodeAccess::Lnd(settings) = &self.access else { return false };
        let audit = || Lnd::new(lnd_config(settings).ok()?).ok()?.audit().ok();
        audit().is_some_and(|audit| !audit.excess.is_empty())
    }

    /// The options by which a command reaches the same node from any directory.
    pub(crate) fn options(&self) -> Option<Vec<String>> {
        let mut access = Access::default();
        match &self.access {
            NodeAccess::Lnd(settings) => access = settings.into(),
            NodeAccess::Cln { socket } => access.cln_rpc = Some(socket.clone()),
            NodeAccess::Ldk { .. } => return None,
        }
        let flags =
            access.flags(&|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        let argument = |(flag, value): (&str, Option<String>)| {
            value.map_or_else(|| flag.to_owned(), |value| format!("{flag}={value}"))
        };
        Some(flags.into_iter().map(argument).collect())
    }
}

fn invalid_settings(error: &LndConfigError) -> ConfigError {
    let cause = error.see("lightning.cert_path", "lightning.macaroon_path");
    ConfigError::Invalid(format!("lightning: {cause}"))
}

/// Like `lnd_config`, but lnd's certificate and macaroon need not exist yet. The client waits for
/// them, as it waits for lnd to accept connections.
fn client_config(settings: &LndConfig) -> Result<Config, ConfigError> {
    let config =
        settings.config_awaiting_files(Prefer::Grpc).map_err(|error| invalid_settings(&error))?;
    Ok(with_candidate_addresses(config, settings))
}

/// Lets each connection try both lnd's default address and that of `lnd.conf`, if none is set.
pub(crate) fn with_candidate_addresses(mut config: Config, settings: &LndConfig) -> Config {
    let candidates = Selection::of(&settings.into()).candidates;
    let mut addresses =
        candidates.iter().filter_map(|candidate| candidate.lnd.address(Transport::Grpc).ok()?);

    config.grpc = addresses.next();
    config.set_grpc_fallback(addresses.next());
    config
}

/// Reads lnd's certificate and macaroon, and selects its addresses. It does not connect.
pub(crate) fn lnd_config(settings: &LndConfig) -> Result<Config, ConfigError> {
    let config = settings.config(Prefer::Grpc).map_err(|error| invalid_settings(&error))?;
    Ok(with_candidate_addresses(config, settings))
}

/// Connects to lnd, ready to read and set fees.
async fn lnd_fees(settings: &LndConfig, options: ClientOptions) -> Result<LndNode, String> {
    let prefer = if options.prefer_rest { Prefer::Rest } else { Prefer::Grpc };
    let config = settings.config(prefer).map_err(|error| invalid_settings(&error).to_string())?;
    let lnd = Lnd::new(with_candidate_addresses(config, settings));
    let lnd = lnd.map_err(|error| error.to_string())?;

    let node = LndNode::connect(lnd, options.accept_positive_inbound).await;
    let node = node.map_err(|error| error.to_string())?;
    Ok(if options.awaits_sync { node.with_sync_timeout(SYNC_TIMEOUT) } else { node })
}

pub(crate) fn lnd_reader(config: Config) -> Result<Lnd, debal_lightning::lnd::Error> {
    Lnd::new(config)
}

pub(crate) fn cln_reader(socket: &Path) -> debal_lightning::cln::payments::Payments {
    debal_lightning::cln::payments::Payments::new(socket.to_owned(), Timeouts::default())
}

/// The open channels of a Core Lightning node, with their policies.
pub(crate) async fn cln_channels(
    socket: &Path,
) -> debal_lightning::cln::Result<Vec<debal_lightning::cln::Channel>> {
    debal_lightning::cln::Cln::new(socket.to_owned(), Timeouts::default()).list_channels().await
}

/// Removes the marker by which this agent claims the node, so that another agent can start at once.
/// If the node does not respond, that agent waits for some seconds.
pub(crate) async fn vacate(node: &dyn MemberNode) {
    let _ = tokio::time::timeout(VACATE_TIMEOUT, node.vacate()).await;
}
