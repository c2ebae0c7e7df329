//! Chooses among the candidate addresses of one lnd, by trying a TLS handshake with each.
//!
//! A valid certificate does not prove that an address belongs to the intended node: nodes on two
//! networks can share a certificate, and a CA signs many. So the choice is final. If the chosen
//! node refuses the macaroon, the macaroon is not sent to the other addresses.

use crate::lnd::failure::Failure;
use crate::lnd::permission::{FEES, GET_INFO};
use crate::lnd::tls::Dialer;
use crate::lnd::{Config, Error, LndConfig, Prefer};

/// The first candidate that accepts a connection. Nothing is dialled unless there is a choice.
///
/// The candidates must differ only in their addresses.
pub async fn choose<T: AsRef<LndConfig>>(candidates: &[T]) -> Result<&T, Error> {
    let first = candidates.first().ok_or_else(|| Error::Invalid("no lnd is named".into()))?;
    if candidates.len() == 1 {
        return Ok(first);
    }

    let mut failures = Vec::new();
    for candidate in candidates {
        let Ok(config) = candidate.as_ref().config(Prefer::Grpc) else { continue };
        match handshake(&config).await {
            Ok(()) => return Ok(candidate),
            Err(failure) => failures.push(failure),
        }
    }

    match failures.into_iter().reduce(Failure::at_both_addresses) {
        Some(failure) => Err(failure.into_error(FEES.find(GET_INFO)?)),
        // No candidate's credentials could be read. The caller will meet the same error with the
        // first candidate, and can report it with the names of its own options.
        None => Ok(first),
    }
}

async fn handshake(config: &Config) -> Result<(), Failure> {
    let Some(address) = &config.grpc else { return Ok(()) };
    Dialer::new(address, &config.certificate, b"h2", config.limits.connect)?.open().await.map(drop)
}
