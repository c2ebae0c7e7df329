//! A paying client for the node that the connection options name.

use crate::engine::Payer;
use crate::engine::cln::ClnPayer;
use crate::engine::lnd::LndPayer;
use crate::failure::Failure;
use debal_lnd::Prefer;
use debal_lnd::payments::Payments;

pub use debal_access::Access;

/// Makes a client; nothing is dialled yet.
///
/// # Errors
/// Two nodes, or an address, a certificate or a macaroon that cannot be used.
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
