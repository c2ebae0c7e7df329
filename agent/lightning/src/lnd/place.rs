//! Connection settings for an lnd node: its directory, addresses and credential files. All programs
//! locate a node through this module, so they share one set of options.

use crate::lnd::encoded::{ConnectUri, redacted};
use crate::lnd::macaroon::Source;
use crate::lnd::{
    Address, Certificate, CertificateProblem, Config, Error, Macaroon, Prefer, Transport,
};
use std::fmt;
use std::path::PathBuf;

/// The default gRPC address.
const GRPC: &str = "localhost:10009";
/// The environment variable that replaces the default address. Tests set it, so that they cannot
/// reach a real lnd on the same machine.
const GRPC_VARIABLE: &str = "DEBAL_DEFAULT_GRPC";

/// Connection settings for an lnd node; unset fields use lnd's defaults. Its `Debug` form shows no
/// macaroon.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LndConfig {
    /// lnd's directory; `.lnd` in the home directory if absent.
    pub directory: Option<PathBuf>,
    /// The bitcoin network, for the macaroon's default path.
    pub network: String,
    /// host:port of gRPC, or an lndconnect URI.
    pub grpc: Option<String>,
    /// host:port of REST, or an lndconnect URI.
    pub rest: Option<String>,
    /// The certificate's file, if it is not in the directory, or the certificate as text.
    pub certificate: Option<PathBuf>,
    /// Whether to verify the node's certificate with the system's CAs.
    pub public_certificate: bool,
    /// The macaroon's file, if it is not in the directory, or the macaroon in hex or base64.
    pub macaroon: Option<PathBuf>,
}

impl fmt::Debug for LndConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let macaroon = self.macaroon.as_ref().map(|path| path.to_string_lossy());
        let certificate = self.certificate.as_ref().map(|path| path.to_string_lossy());
        f.debug_struct("LndConfig")
            .field("directory", &self.directory)
            .field("network", &self.network)
            .field("grpc", &self.grpc.as_deref().map(redacted))
            .field("rest", &self.rest.as_deref().map(redacted))
            .field("certificate", &certificate.as_deref().map(redacted))
            .field("public_certificate", &self.public_certificate)
            .field("macaroon", &macaroon.as_deref().map(redacted))
            .finish()
    }
}

/// The invalid part of an [`LndConfig`]; the caller names the option that sets it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LndConfigError {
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

impl LndConfigError {
    /// Formats the error with the name of the option that selects another file.
    pub fn see(&self, certificate: &str, macaroon: &str) -> String {
        match self {
            Self::Certificate(problem) => format!("{problem}; see {certificate}"),
            Self::Macaroon(error) => format!("{error}; see {macaroon}"),
            Self::Address(error) => error.to_string(),
        }
    }
}

impl LndConfig {
    /// Reads the certificate and the macaroon, without connecting.
    ///
    /// # Errors
    /// [`LndConfigError`] names the part that cannot be used.
    pub fn config(&self, prefer: Prefer) -> Result<Config, LndConfigError> {
        let awaits_files = false;
        self.load(prefer, awaits_files)
    }

    /// Like [`Self::config`], for a service that may start before lnd has created its files. The
    /// client reads a missing file when it first needs it.
    ///
    /// # Errors
    /// [`LndConfigError`] names the part that exists and cannot be used.
    pub fn config_awaiting_files(&self, prefer: Prefer) -> Result<Config, LndConfigError> {
        let awaits_files = true;
        self.load(prefer, awaits_files)
    }

    /// The address of one interface, if it is used.
    pub fn address(&self, transport: Transport) -> Result<Option<Address>, LndConfigError> {
        let text = match transport {
            Transport::Grpc => self.grpc.clone().or_else(|| self.rest.is_none().then(default_grpc)),
            Transport::Rest => self.rest.clone(),
        };
        let Some(text) = text.as_deref() else { return Ok(None) };

        let text = ConnectUri::parse(text).map_or(text, |uri| uri.address);
        Address::parse(text, transport.default_port()).map(Some).map_err(LndConfigError::Address)
    }

    /// The file from which the macaroon is read, if that succeeds.
    pub fn macaroon_file(&self) -> Option<PathBuf> {
        let awaits_file = false;
        self.load_macaroon(awaits_file).ok()?.file().map(PathBuf::from)
    }

    /// The first pinned certificate, without the rest of its chain, in hex.
    pub fn first_certificate(&self) -> Option<String> {
        let awaits_file = false;
        self.load_certificate(awaits_file).ok()?.pins.first().map(|pin| hex::encode(&pin.der))
    }

    fn load(&self, prefer: Prefer, awaits_files: bool) -> Result<Config, LndConfigError> {
        let grpc = self.address(Transport::Grpc)?;
        let rest = self.address(Transport::Rest)?;
        let certificate = self.load_certificate(awaits_files)?;
        let macaroon = self.load_macaroon(awaits_files)?;

        Ok(Config { grpc, rest, ..Config::new(certificate, macaroon, prefer) })
    }

    fn uri(&self) -> Option<ConnectUri<'_>> {
        self.grpc.iter().chain(&self.rest).find_map(|text| ConnectUri::parse(text))
    }

    fn uri_parameter(&self, name: &str) -> Result<Option<Vec<u8>>, LndConfigError> {
        self.uri().map_or(Ok(None), |uri| uri.parameter(name)).map_err(LndConfigError::Address)
    }

    fn lnd_directory(&self) -> PathBuf {
        let home = || std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
        self.directory.clone().unwrap_or_else(|| home().join(".lnd"))
    }

    /// Reads the certificates to trust. With `awaits_file`, a missing file gives a placeholder.
    fn load_certificate(&self, awaits_file: bool) -> Result<Certificate, LndConfigError> {
        if self.public_certificate {
            let system = Certificate::of_authorities();
            return Ok(match (system, &self.certificate) {
                (Ok(system), Some(own)) => system.with_authorities_of(own),
                (Err(_), Some(own)) => Certificate::signed_by(own)?,
                (system, None) => system?,
            });
        }

        if self.certificate.is_none() {
            if let Some(content) = self.uri_parameter("cert")? {
                return Ok(Certificate::from_any(&content)?);
            }
            // The URI of a hosted node leaves out a certificate that a public CA has signed.
            if self.uri().is_some() && self.directory.is_none() {
                return Ok(Certificate::of_authorities()?);
            }
        }

        let path = self.certificate.clone();
        let path = path.unwrap_or_else(|| self.lnd_directory().join("tls.cert"));
        if awaits_file && !Certificate::is_inline(&path) && super::files::is_unwritten(&path) {
            return Ok(Certificate::unread(path));
        }
        Ok(Certificate::read(&path)?)
    }

    /// Reads the macaroon. One that is set explicitly overrides that of an lndconnect URI, which is
    /// usually the admin macaroon.
    fn load_macaroon(&self, awaits_file: bool) -> Result<Macaroon, LndConfigError> {
        let source = if let Some(path) = &self.macaroon {
            Source::File(path.clone())
        } else if let Some(bytes) = self.uri_parameter("macaroon")? {
            return Macaroon::from_bytes(bytes).map_err(LndConfigError::Macaroon);
        } else {
            Source::Directory { directory: self.lnd_directory(), network: self.network.clone() }
        };

        if awaits_file && source.is_absent() {
            return Ok(Macaroon::unread(source));
        }
        source.read().map_err(LndConfigError::Macaroon)
    }
}

pub(crate) fn default_grpc() -> String {
    let replacement = std::env::var(GRPC_VARIABLE).ok().filter(|address| !address.is_empty());
    replacement.unwrap_or_else(|| GRPC.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_a_power_cut_has_damaged_is_awaited_and_another_kind_of_file_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tls.cert");
        for (content, is_awaited) in [
            ("", true),
            ("\0\0\0\0", true),
            ("-----BEGIN CERTIFICATE-----\nMIIC", true),
            ("-----BEGIN EC PRIVATE KEY-----\nMHcC", false),
        ] {
            std::fs::write(&path, content).unwrap();
            assert_eq!(crate::lnd::files::is_unwritten(&path), is_awaited, "{content}");
        }
    }

    #[test]
    fn a_missing_file_is_named_with_the_option_that_changes_it() {
        let directory = Some(PathBuf::from("nowhere"));
        let missing =
            LndConfig { directory, ..LndConfig::default() }.config(Prefer::Grpc).unwrap_err();
        let message = missing.see("--cert-path", "--macaroon-path");
        assert!(message.contains("tls.cert") && message.ends_with("see --cert-path"), "{message}");
        assert!(message.contains("--public-certificate"), "{message}");
        assert_eq!(message.matches("tls.cert").count(), 1, "{message}");
    }
}
