//! How a node is named on the command line: the same words as `debal fees` has.
//!
//! It must never print a macaroon, and never go on with a certificate that was not pinned.

use crate::cln::ClnPayer;
use crate::failure::Failure;
use crate::lnd::LndPayer;
use crate::node::Node;
use clap::Args;
use debal_lnd::payments::Payments;
use debal_lnd::{Place, Prefer};
use std::path::{Path, PathBuf};

/// Where the node is and what to show it.
#[derive(Debug, Clone, Default, Args)]
pub struct Access {
    /// lnd's directory, with its certificate and macaroon.
    #[arg(long, alias = "lnd-dir", value_name = "DIR")]
    pub lnddir: Option<PathBuf>,
    /// The bitcoin network, which selects the default macaroon.
    #[arg(long, default_value = "mainnet")]
    pub network: String,
    /// lnd's gRPC address.
    #[arg(long, alias = "lnd-grpc-host", value_name = "HOST:PORT")]
    pub grpc: Option<String>,
    /// lnd's REST address; a fallback if --grpc is given too.
    #[arg(long, alias = "lnd-rest-url", value_name = "HOST:PORT")]
    pub rest: Option<String>,
    /// The node's TLS certificate.
    #[arg(long, visible_alias = "tlscert", value_name = "FILE")]
    pub cert_path: Option<PathBuf>,
    /// The macaroon.
    #[arg(long, visible_alias = "macaroon", value_name = "FILE")]
    pub macaroon_path: Option<PathBuf>,
    /// Core Lightning instead of lnd: its socket, lightning-rpc.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["lnddir", "grpc", "rest"])]
    pub cln_rpc: Option<PathBuf>,
}

impl Access {
    /// The same options again, quoted for a command that is to be pasted into a shell.
    #[must_use]
    pub fn words(&self) -> String {
        self.options(&|path| path.to_owned())
    }

    /// The same with each path changed by `locate`.
    pub(crate) fn options(&self, locate: &dyn Fn(&Path) -> PathBuf) -> String {
        let path = |path: &Option<PathBuf>| Some(locate(path.as_ref()?).display().to_string());
        let network =
            Some(self.network.clone()).filter(|name| !matches!(name.as_str(), "" | "mainnet"));
        let named = [
            ("--lnddir", path(&self.lnddir)),
            ("--network", network),
            ("--grpc", self.grpc.clone()),
            ("--rest", self.rest.clone()),
            ("--cert-path", path(&self.cert_path)),
            ("--macaroon-path", path(&self.macaroon_path)),
            ("--cln-rpc", path(&self.cln_rpc)),
        ];
        let named = named.into_iter().filter_map(|(flag, value)| Some((flag, value?)));
        named.map(|(flag, value)| format!(" {flag} {}", debal_text::shell_word(&value))).collect()
    }
}

/// The words that name a node. With one of them `debal rebalance` works on that node by itself.
pub const NAMING: [&str; 11] = [
    "--tlscert",
    "--cln-rpc",
    "--lnddir",
    "--lnd-dir",
    "--grpc",
    "--lnd-grpc-host",
    "--rest",
    "--lnd-rest-url",
    "--macaroon-path",
    "--macaroon",
    "--cert-path",
];

/// Makes a client; nothing is dialled yet.
///
/// # Errors
/// An address, a certificate or a macaroon that cannot be used.
pub fn node(access: &Access) -> Result<Box<dyn Node>, Failure> {
    if let Some(socket) = &access.cln_rpc {
        return Ok(Box::new(ClnPayer::new(socket.clone())));
    }
    let place = Place {
        directory: access.lnddir.clone(),
        network: access.network.clone(),
        grpc: access.grpc.clone(),
        rest: access.rest.clone(),
        certificate: access.cert_path.clone(),
        public_certificate: false,
        macaroon: access.macaroon_path.clone(),
    };
    let config = place.config(Prefer::Grpc);
    let config =
        config.map_err(|error| Failure::invalid(error.see("--cert-path", "--macaroon-path")))?;
    let client = Payments::new(config).map_err(|error| Failure::invalid(error.to_string()))?;
    Ok(Box::new(LndPayer::new(client)))
}
