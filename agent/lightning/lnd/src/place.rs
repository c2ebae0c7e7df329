//! Connection settings for an lnd node: its directory, addresses and credential files. All programs
//! locate a node through this module, so they share one set of options.

use crate::{Address, Certificate, CertificateProblem, Config, Error, Macaroon, Prefer, Transport};
use std::path::PathBuf;

/// The default gRPC address.
const GRPC: &str = "localhost:10009";

/// Connection settings for an lnd node; unset fields use lnd's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LndConfig {
    /// lnd's directory; `.lnd` in the home directory if absent.
    pub directory: Option<PathBuf>,
    /// The bitcoin network, for the macaroon's default path.
    pub network: String,
    /// host:port of gRPC.
    pub grpc: Option<String>,
    /// host:port of REST.
    pub rest: Option<String>,
    /// The certificate, if it is not in the directory.
    pub certificate: Option<PathBuf>,
    /// The node shows a certificate of a public authority instead.
    pub public_certificate: bool,
    /// The macaroon, if it is not in the directory.
    pub macaroon: Option<PathBuf>,
}

/// The invalid part of an [`LndConfig`]; the caller names the option that sets it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlaceError {
    /// The certificate.
    #[error(transparent)]
    Certificate(#[from] CertificateProblem),
    /// The macaroon.
    #[error("{0}")]
    Macaroon(Error),
    /// An address.
    #[error("{0}")]
    Address(Error),
}

impl PlaceError {
    /// The error with the option that selects another file.
    #[must_use]
    pub fn see(&self, certificate: &str, macaroon: &str) -> String {
        match self {
            Self::Certificate(problem) => format!("{problem}; see {certificate}"),
            Self::Macaroon(error) => format!("{error}; see {macaroon}"),
            Self::Address(error) => error.to_string(),
        }
    }
}

impl LndConfig {
    /// Reads certificate and macaroon; nothing is dialled.
    ///
    /// # Errors
    /// [`PlaceError`] names the part that cannot be used.
    pub fn config(&self, prefer: Prefer) -> Result<Config, PlaceError> {
        let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
        let directory = self.directory.clone().unwrap_or_else(|| home.join(".lnd"));
        let certificate = if self.public_certificate {
            Certificate::of_authorities()?
        } else {
            let usual = || directory.join("tls.cert");
            Certificate::read(&self.certificate.clone().unwrap_or_else(usual))?
        };
        let macaroon = match &self.macaroon {
            Some(path) => Macaroon::read(path),
            None => Macaroon::find(&directory, &self.network).map(|(_, macaroon)| macaroon),
        };
        let address = |text: &str, transport: Transport| {
            Address::parse(text, transport.default_port()).map_err(PlaceError::Address)
        };
        let grpc = self.grpc.as_deref().or(self.rest.is_none().then_some(GRPC));
        Ok(Config {
            grpc: grpc.map(|text| address(text, Transport::Grpc)).transpose()?,
            rest: self.rest.as_deref().map(|text| address(text, Transport::Rest)).transpose()?,
            ..Config::new(certificate, macaroon.map_err(PlaceError::Macaroon)?, prefer)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named_with_the_word_that_changes_it() {
        let directory = Some(PathBuf::from("nowhere"));
        let missing =
            LndConfig { directory, ..LndConfig::default() }.config(Prefer::Grpc).unwrap_err();
        let said = missing.see("--cert-path", "--macaroon-path");
        assert!(said.contains("tls.cert") && said.ends_with("see --cert-path"), "{said}");
        assert_eq!(said.matches("tls.cert").count(), 1, "{said}");
    }
}
