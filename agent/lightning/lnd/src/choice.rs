//! Chooses among the addresses and networks that one lnd directory suggests.
//!
//! A certificate does not identify a node: two networks can share one, and a CA signs many. So the
//! address is settled by handshakes alone, and a refused macaroon never leads to another address.

use crate::failure::Failure;
use crate::permission::{FEES, GET_INFO};
use crate::tls::Dial;
use crate::{Config, Error, Lnd, LndConfig, Prefer};

/// Whether funds depend on the choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Pay,
    Other,
}

#[derive(Debug, thiserror::Error)]
pub enum ChoiceError {
    #[error(transparent)]
    Node(#[from] Error),
    #[error(
        "lnd's directory serves two networks, {first} and {second}, and nodes of both accept \
         connections. Nothing was paid. Select one with --network"
    )]
    TwoNetworks { first: String, second: String },
}

/// A candidate whose credentials could be read.
struct Loaded<'a, T> {
    candidate: &'a T,
    config: Config,
}

/// The first candidate that accepts a connection. Nothing is dialled unless there is a choice.
pub async fn choose<T: AsRef<LndConfig>>(
    candidates: &[T],
    purpose: Purpose,
) -> Result<&T, ChoiceError> {
    let mut loaded = Vec::new();
    for candidate in candidates {
        if let Ok(config) = candidate.as_ref().config(Prefer::Grpc) {
            loaded.push(Loaded { candidate, config });
        }
    }

    let mut remaining = loaded.into_iter();
    let Some(mut chosen) = remaining.next() else {
        // The caller reports the unreadable credentials, with the names of its own options.
        return Ok(candidates.first().ok_or_else(|| Error::Invalid("no lnd is named".into()))?);
    };

    let has_choice =
        remaining.as_slice().iter().any(|other| other.config.grpc != chosen.config.grpc);
    let mut outcome = if has_choice { handshake(&chosen.config).await } else { Ok(()) };
    while let Err(failure) = outcome {
        let Some(next) = remaining.next() else {
            return Err(failure.into_error(FEES.find(GET_INFO)?).into());
        };
        outcome = handshake(&next.config).await.map_err(|second| failure.at_both_addresses(second));
        chosen = next;
    }

    let mut at_same_address = None;
    for other in
        remaining.filter(|other| other.config.macaroon.file() != chosen.config.macaroon.file())
    {
        if has_same_address(&chosen.config, &other.config) {
            at_same_address = Some(other.candidate);
        } else if purpose == Purpose::Pay && handshake(&other.config).await.is_ok() {
            return Err(ChoiceError::TwoNetworks {
                first: chosen.candidate.as_ref().network.clone(),
                second: other.candidate.as_ref().network.clone(),
            });
        }
    }

    // The node is settled, but only it knows which of the networks is a leftover.
    let Some(other) = at_same_address else { return Ok(chosen.candidate) };
    Ok(match Lnd::new(chosen.config)?.get_info().await {
        Err(Error::Denied { .. } | Error::Refused { .. }) => other,
        _ => chosen.candidate,
    })
}

fn has_same_address(one: &Config, other: &Config) -> bool {
    one.grpc.as_ref().zip(other.grpc.as_ref()).is_none_or(|(one, other)| one.is_same(other))
}

async fn handshake(config: &Config) -> Result<(), Failure> {
    let Some(address) = &config.grpc else { return Ok(()) };
    Dial::new(address, &config.certificate, b"h2", config.limits.connect)?.open().await.map(drop)
}
