//! A paying client for the node that the connection options name.

use crate::engine::Payer;
use crate::engine::cln::ClnPayer;
use crate::engine::lnd::LndPayer;
use crate::failure::Failure;
use debal_lightning::access::candidate::Candidate;
use debal_lightning::access::selection::Selection;
use debal_lightning::lnd::Prefer;
use debal_lightning::lnd::choice::choose;
use debal_lightning::lnd::payments::Payments;
use debal_lightning::lnd::services::{Availability, Service, ServiceProbe};
use std::io::Write;

pub use debal_lightning::access::Access;

/// Creates the lnd or Core Lightning client that `access` describes, without connecting yet.
///
/// # Errors
/// Options for both are given, or the address, certificate or macaroon cannot be used.
pub fn node(access: &Access) -> Result<Box<dyn Payer>, Failure> {
    if let Some(socket) = access.cln_socket() {
        if access.names_lnd() {
            let text =
                "--cln-rpc and --lightning-dir cannot be used with --lnddir, --grpc or --rest";
            return Err(Failure::usage(text));
        }
        return Ok(Box::new(ClnPayer::new(socket)));
    }
    let config = access.lnd().config(Prefer::Grpc);
    let config =
        config.map_err(|error| Failure::invalid(error.see("--cert-path", "--macaroon-path")))?;
    let client = Payments::new(config).map_err(|error| Failure::invalid(error.to_string()))?;
    Ok(Box::new(LndPayer::new(client)))
}

/// A command's connection to the Lightning node.
pub(crate) struct Connection {
    pub(crate) node: Box<dyn Payer>,
    /// The options by which a suggested command reaches the same node.
    pub(crate) access: Access,
}

/// Connects to the selected node. Prints its identity to `err` if the operator may have meant
/// another node.
pub(crate) async fn connect(
    selection: &Selection,
    err: &mut dyn Write,
) -> Result<Connection, Failure> {
    let mut access = selection.access.clone();
    let mut chosen = None;
    if !selection.candidates.is_empty() {
        let candidate = choose(&selection.candidates).await;
        let candidate = candidate.map_err(|error| Failure::failed("node", error.to_string()))?;
        access.network.clone_from(&candidate.lnd.network);
        access.grpc.clone_from(&candidate.lnd.grpc);
        chosen = Some(candidate);
    }

    let node = node(&access)?;
    if selection.has_alternative() {
        let notice = notice(node.as_ref(), selection, chosen).await;
        let _ = err.write_all(debal_text::wrapped(&notice, 2).as_bytes());
    }
    Ok(Connection { node, access })
}

async fn notice(node: &dyn Payer, selection: &Selection, candidate: Option<&Candidate>) -> String {
    // The node's name is optional here. If the node is down, the command reports that later.
    let info = node.info().await;
    let name = info.map(|info| format!(", {} ({}),", debal_text::visible(&info.name), info.key));
    let address = candidate
        .map_or_else(|| "its socket".to_owned(), |chosen| chosen.describe(selection.source));

    let mut text =
        format!("Using the node of {}{} at {address}.", selection.source, name.unwrap_or_default());
    let others: Vec<String> = selection.passed_over.iter().map(ToString::to_string).collect();
    if !others.is_empty() {
        text += &format!(" Not used: {}.", others.join(", "));
    }
    if let Some(chosen) = candidate.filter(|chosen| !chosen.passed_over_networks().is_empty()) {
        text += &format!(
            " The network is {}; lnd's directory also serves {}, which --network selects.",
            chosen.lnd.network,
            chosen.passed_over_networks().join(" and ")
        );
    }
    text
}

/// Returns a warning if lnd's hold invoice API is unavailable: probes then work, but payments fail.
pub(crate) async fn hold_invoice_warning(access: &Access) -> Option<String> {
    if access.cln_socket().is_some() {
        return None;
    }

    let probe = ServiceProbe::new(access.lnd().config(Prefer::Grpc).ok()?).ok()?;
    let Availability::Missing(error) = probe.check(Service::HoldInvoices).await else {
        return None;
    };
    let text = format!(
        "warning: no payment will succeed, because hold invoices cannot be reached: {error}. Use \
         lnd's own gRPC port."
    );
    Some(debal_text::wrapped(&text, 2))
}
