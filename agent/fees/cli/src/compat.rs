//! The released [`Access`], whose fields cannot change, on top of [`debal_access`].

use crate::args::{Memory, NodeOptions};
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use std::path::PathBuf;

/// Connection options, named as in charge-lnd and lnflow.
#[derive(Clone)]
pub struct Access {
    /// Core Lightning's socket; lnd's options are then ignored.
    pub cln_rpc: Option<PathBuf>,
    /// Core Lightning's directory.
    pub lightning_dir: Option<PathBuf>,
    /// lnd's directory.
    pub lnddir: Option<PathBuf>,
    /// The bitcoin network.
    pub network: String,
    /// lnd's gRPC address.
    pub grpc: Option<String>,
    /// lnd's REST address.
    pub rest: Option<String>,
    /// lnd's TLS certificate.
    pub cert_path: Option<PathBuf>,
    /// The macaroon.
    pub macaroon_path: Option<PathBuf>,
    /// Verify the certificate with the system's CAs.
    pub public_certificate: bool,
    /// Try REST before gRPC.
    pub prefer_rest: bool,
    /// The circuit breaker's gRPC address.
    pub circuitbreaker: Option<String>,
    /// The node runs with accept-positive-inbound-fees.
    pub accept_positive_inbound: bool,
    /// The history.
    pub memory: Memory,
}

impl std::fmt::Debug for Access {
    /// An address or the macaroon's path may contain the macaroon, which is left out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("Access");
        fields.field("node", &self.node()).field("memory", &self.memory).finish_non_exhaustive()
    }
}

impl Access {
    pub(crate) fn node(&self) -> debal_access::Access {
        let (mut node, it) = (debal_access::Access::default(), self.clone());
        (node.cln_rpc, node.lightning_dir) = (it.cln_rpc, it.lightning_dir);
        (node.lnddir, node.network, node.grpc, node.rest) =
            (it.lnddir, it.network, it.grpc, it.rest);
        (node.cert_path, node.macaroon_path) = (it.cert_path, it.macaroon_path);
        node.public_certificate = it.public_certificate;
        node
    }

    pub(crate) fn set_node(&mut self, node: debal_access::Access) {
        *self = NodeOptions { node, ..self.options() }.into();
    }

    fn options(&self) -> NodeOptions {
        NodeOptions {
            node: self.node(),
            prefer_rest: self.prefer_rest,
            circuitbreaker: self.circuitbreaker.clone(),
            accept_positive_inbound: self.accept_positive_inbound,
            memory: self.memory.clone(),
        }
    }
}

impl From<NodeOptions> for Access {
    fn from(options: NodeOptions) -> Self {
        let NodeOptions { node, prefer_rest, circuitbreaker, accept_positive_inbound, memory } =
            options;
        Self {
            cln_rpc: node.cln_rpc,
            lightning_dir: node.lightning_dir,
            lnddir: node.lnddir,
            network: node.network,
            grpc: node.grpc,
            rest: node.rest,
            cert_path: node.cert_path,
            macaroon_path: node.macaroon_path,
            public_certificate: node.public_certificate,
            prefer_rest,
            circuitbreaker,
            accept_positive_inbound,
            memory,
        }
    }
}

impl FromArgMatches for Access {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        NodeOptions::from_arg_matches(matches).map(Self::from)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        let mut options = self.options();
        options.update_from_arg_matches(matches)?;
        *self = options.into();
        Ok(())
    }
}

impl Args for Access {
    fn group_id() -> Option<clap::Id> {
        NodeOptions::group_id()
    }

    fn augment_args(command: Command) -> Command {
        NodeOptions::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        NodeOptions::augment_args_for_update(command)
    }
}
