//! The clients of a node: for fees, for circular payments and for rebates.

use super::ldk::{LdkFees, LdkPayer, LdkRebates};
use crate::config::{ConfigError, NodeAccess};
use debal_access::Access;
use debal_cln::{Cln, Limits};
use debal_fees_manager::{ClnNode, FeeNode};
use debal_ldk_client::LdkNode;
use debal_liquidity::Mode;
use debal_lnd::payments::Payments;
use debal_lnd::payments::rebates::Rebates;
use debal_rebalance::cln::ClnPayer;
use debal_rebalance::lnd::LndPayer;
use debal_rebalance::node::Node;
use debal_rebalance::rebates::{ClnRebates, LndRebates, RebateNode};

/// Asks the node who it is, ready to read and set fees.
pub async fn fees(node: &NodeAccess) -> Result<Box<dyn FeeNode>, String> {
    match node {
        NodeAccess::Lnd(place) => Ok(Box::new(super::fee_node(place).await?)),
        NodeAccess::Cln { socket } => {
            let node = ClnNode::connect(Cln::new(socket.clone(), Limits::default())).await;
            Ok(Box::new(node.map_err(|error| error.to_string())?))
        }
        NodeAccess::Ldk { address, token } => {
            Ok(Box::new(LdkFees(LdkNode::at(address, token).map_err(|error| error.to_string())?)))
        }
    }
}

/// Readies the client that pays; nothing is dialled.
pub fn payer(node: &NodeAccess) -> Result<Box<dyn Node + Send>, ConfigError> {
    match node {
        NodeAccess::Lnd(place) => {
            let client = Payments::new(super::access(place)?);
            let client = client.map_err(|error| ConfigError::Invalid(error.to_string()))?;
            Ok(Box::new(LndPayer::new(client)))
        }
        NodeAccess::Cln { socket } => Ok(Box::new(ClnPayer::new(socket.clone()))),
        NodeAccess::Ldk { address, token } => {
            Ok(Box::new(LdkPayer::new(LdkNode::at(address, token).map_err(super::invalid)?)))
        }
    }
}

/// The same for a member of a version 1 network. A cluster's LDK nodes rebalance there by cycles
/// and swaps only, so no circular payment may be quoted in their place.
pub fn member_payer(node: &NodeAccess) -> Result<Box<dyn Node + Send>, ConfigError> {
    let NodeAccess::Ldk { address, token } = node else { return payer(node) };
    Ok(Box::new(LdkPayer::without_graph(LdkNode::at(address, token).map_err(super::invalid)?)))
}

/// Readies the client for rebates; nothing is dialled.
pub fn rebates(node: &NodeAccess) -> Result<Box<dyn RebateNode>, ConfigError> {
    Ok(match node {
        NodeAccess::Lnd(place) => {
            Box::new(LndRebates::new(Rebates::new(super::access(place)?).map_err(super::invalid)?))
        }
        NodeAccess::Cln { socket } => Box::new(ClnRebates::new(socket.clone())),
        NodeAccess::Ldk { address, token } => {
            Box::new(LdkRebates(LdkNode::at(address, token).map_err(super::invalid)?))
        }
    })
}

/// The options by which `debal rebalance` reaches the same node from any directory.
pub(super) fn options(node: &NodeAccess) -> Option<Vec<String>> {
    let mut access = Access::default();
    match node {
        NodeAccess::Lnd(place) => access = place.into(),
        NodeAccess::Cln { socket } => access.cln_rpc = Some(socket.clone()),
        NodeAccess::Ldk { .. } => return None,
    }
    let flags = access.flags(&|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
    let word = |(flag, value): (&str, Option<String>)| {
        value.map_or_else(|| flag.to_owned(), |value| format!("{flag}={value}"))
    };
    Some(flags.into_iter().map(word).collect())
}

/// The permissions that the mode requires and lnd's macaroon lacks, each with its remedy.
#[derive(Debug, Default)]
pub(crate) struct MissingPermissions {
    pub(crate) payments: Option<String>,
    pub(crate) fees: Option<String>,
}

impl MissingPermissions {
    /// Reads the macaroon's own list of grants. Core Lightning's socket allows everything.
    pub(super) fn of(node: &NodeAccess, mode: Mode, has_rules: bool) -> Self {
        let grants = match node {
            NodeAccess::Lnd(place) if mode != Mode::Observe => {
                super::access(place).ok().and_then(|config| config.macaroon.grants().ok())
            }
            _ => None,
        };
        let Some(grants) = grants else { return Self::default() };
        let tasks = if has_rules { "fees rebalance" } else { "rebalance" };
        let check = |method: &str, what: &str| {
            let mut grants = grants.iter().map(ToString::to_string);
            let granted = grants.any(|it| it == "offchain:write" || it.ends_with(method));
            (!granted).then(|| {
                format!("lnd's macaroon does not allow {what}; see `debal permissions {tasks}`")
            })
        };
        Self {
            payments: check("/SendToRouteV2", "payments"),
            fees: check("/UpdateChannelPolicy", "fee changes").filter(|_| has_rules),
        }
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.payments.iter().chain(&self.fees).cloned()
    }
}
