//! Reads the certificates that the operator trusts, from a file or from inline text.
//!
//! This module only parses them. `tls` checks the node's certificate against them.

mod constraints;

use crate::lnd::error::CertificateProblem;
use crate::lnd::{Address, encoded, files};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use time::UtcDateTime;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// The size limit of a certificate file. A system's CA bundle has about 250 KiB.
const MAX_BYTES: u64 = 4 << 20;
/// The usual paths of the system's CA bundle.
const AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(crate) const PUBLIC_CA_ADVICE: &str = "if a public CA has signed the node's certificate, use \
                                           --public-certificate or lightning.public_certificate";

/// A pinned certificate: one that the operator has configured as trusted.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Pin {
    pub(crate) der: CertificateDer<'static>,
    /// The start of the validity period, in Unix seconds.
    pub(crate) from_s: u64,
    /// The end of the validity period, in Unix seconds.
    pub(crate) until_s: u64,
    is_ca: bool,
}

impl Pin {
    pub(crate) fn can_sign_at(&self, now_s: u64) -> bool {
        self.is_ca && (self.from_s..=self.until_s).contains(&now_s)
    }
}

/// Builds a root store from the certificates that may sign the node's.
pub(crate) fn roots<'a>(signers: impl Iterator<Item = &'a Pin>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(signers.map(|pin| pin.der.clone()));
    roots
}

/// The certificates that a node may show, or those of the CAs which have signed the node's.
#[derive(Clone)]
pub struct Certificate {
    pub(crate) pins: Vec<Pin>,
    /// The trusted CAs, if they are used instead of `pins`.
    pub(crate) authorities: Option<Arc<[Pin]>>,
    /// The file from which the certificates were read.
    source: Option<PathBuf>,
    /// A second gRPC address of the node; see [`crate::lnd::Config::set_grpc_fallback`].
    pub(crate) grpc_fallback: Option<Address>,
}

impl Certificate {
    /// Accepts no node.
    const EMPTY: Self =
        Self { pins: Vec::new(), authorities: None, source: None, grpc_fallback: None };

    /// The certificates of a PEM text, such as lnd's `tls.cert`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateProblem> {
        Self::from_list(split_pem(pem))
    }

    /// Certificates in PEM or DER, either of which may be written in hex or base64.
    pub(crate) fn from_any(content: &[u8]) -> Result<Self, CertificateProblem> {
        let parse =
            |bytes: &[u8]| Self::from_list(split_der(bytes)).or_else(|_| Self::from_pem(bytes));
        // Try the content as it is before decoding it, because the dashes and letters of PEM can
        // pass for base64.
        parse(content).or_else(|problem| parse(&encoded::decode(content).ok_or(problem)?))
    }

    /// Whether `path` is not a file name but the text of a certificate.
    pub fn is_inline(path: &Path) -> bool {
        path.to_str().is_some_and(encoded::is_certificate)
    }

    /// A placeholder for a file that does not exist yet.
    pub(crate) fn unread(path: PathBuf) -> Self {
        Self { source: Some(path), ..Self::EMPTY }
    }

    /// The file of a placeholder, which has yet to be read; see [`Self::unread`].
    pub(crate) fn awaited_file(&self) -> Option<&Path> {
        self.source.as_deref().filter(|_| self.pins.is_empty())
    }

    /// Trusts the CAs of a PEM file as well. A file that cannot be read adds none.
    pub(crate) fn with_authorities_of(mut self, path: &Path) -> Self {
        if let Some(roots) = &mut self.authorities
            && let Some(more) = Self::signed_by(path).ok().and_then(|file| file.authorities)
        {
            *roots = roots.iter().chain(more.iter()).cloned().collect();
        }
        self
    }

    fn from_list(certificates: Vec<Vec<u8>>) -> Result<Self, CertificateProblem> {
        let pin = |der: Vec<u8>| {
            let (from_s, until_s) = validity(&der)?;
            let is_ca = constraints::is_ca(&der).unwrap_or(false);
            Some(Pin { der: der.into(), from_s, until_s, is_ca })
        };
        let pins: Vec<Pin> = certificates.into_iter().filter_map(pin).collect();
        if pins.is_empty() {
            return Err(CertificateProblem::Unreadable(
                "it contains no complete certificate".into(),
            ));
        }

        Ok(Self { pins, ..Self::EMPTY })
    }

    /// Trusts the system's CAs instead of a pinned certificate, as is needed with
    /// `letsencryptdomain` or behind a proxy.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] if the system has no such list.
    pub(crate) fn of_authorities() -> Result<Self, CertificateProblem> {
        let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
        let usual = AUTHORITIES.iter().map(PathBuf::from);
        let found = named.into_iter().chain(usual).find(|path| path.is_file());
        let none = || CertificateProblem::Unreadable("the system has no CA certificates".into());
        Self::signed_by(&found.ok_or_else(none)?)
    }

    /// Trusts the CAs in a PEM file instead of a pinned certificate.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] with the path and the reason.
    pub fn signed_by(authorities: &Path) -> Result<Self, CertificateProblem> {
        let pins = Self::read(authorities)?.pins;
        if roots(pins.iter()).is_empty() {
            return Err(unreadable(authorities, "it contains no CA certificate"));
        }

        Ok(Self { authorities: Some(pins.into()), ..Self::EMPTY })
    }

    /// Reads a file in PEM or DER, either of which may be written in hex or base64. `path` may also
    /// be that text itself.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] with the path and the reason.
    pub fn read(path: &Path) -> Result<Self, CertificateProblem> {
        let read = Self::from_any(&content(path)?).map_err(|problem| match problem {
            CertificateProblem::Unreadable(reason) => unreadable(path, &reason),
            other => other,
        })?;
        Ok(Self { source: Some(path.to_owned()), ..read })
    }

    /// Reads the file again, and returns its certificates if they have changed.
    pub(crate) fn read_again(&self) -> Option<Self> {
        let fresh = Self::read(self.source.as_deref()?).ok()?;
        (fresh.pins != self.pins).then_some(fresh)
    }

    /// The expiry of the first certificate, in Unix seconds.
    pub(crate) fn valid_until_s(&self) -> u64 {
        self.pins.first().map_or(u64::MAX, |pin| pin.until_s)
    }
}

fn unreadable(path: &Path, reason: &str) -> CertificateProblem {
    let name = path.to_string_lossy();
    CertificateProblem::Unreadable(format!("{}: {reason}", encoded::redacted(&name)))
}

/// The start of a file, or the text that was given in place of its name.
fn content(path: &Path) -> Result<Vec<u8>, CertificateProblem> {
    use std::io::Read as _;
    if Certificate::is_inline(path) {
        return Ok(path.as_os_str().as_encoded_bytes().to_vec());
    }

    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::NotFound => unreadable(path, &format!("{error}; {PUBLIC_CA_ADVICE}")),
        _ => unreadable(path, &files::explain(path, &error)),
    };
    let mut content = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    file.take(MAX_BYTES).read_to_end(&mut content).map_err(failed)?;
    Ok(content)
}

/// Decodes the certificates of a PEM text. Line breaks are ignored, because in an environment
/// variable they often become spaces or a literal `\n`.
fn split_pem(pem: &[u8]) -> Vec<Vec<u8>> {
    let text = String::from_utf8_lossy(pem).replace("\\n", "").replace("\\r", "");
    let sections = text.split("-----BEGIN CERTIFICATE-----").skip(1);
    let bodies = sections.filter_map(|section| section.split_once("-----END CERTIFICATE-----"));
    bodies.filter_map(|(body, _)| encoded::decode(body.as_bytes())).collect()
}

/// Splits concatenated DER values, by reading them as the content of a sequence.
fn split_der(der: &[u8]) -> Vec<Vec<u8>> {
    let sequence =
        yasna::construct_der(|writer| writer.write_sequence(|items| items.next().write_der(der)));
    fields(&sequence).unwrap_or_default()
}

/// The fields of a DER sequence, each still encoded.
fn fields(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der())).ok()
}

/// Formats a Unix second as a date, such as `2026-12-17`.
pub(crate) fn day(at_s: u64) -> String {
    let at = i64::try_from(at_s).ok().and_then(|at_s| UtcDateTime::from_unix_timestamp(at_s).ok());
    at.unwrap_or(UtcDateTime::MAX).date().to_string()
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let from_s = self.pins.first().map_or(0, |pin| pin.from_s);
        write!(f, "Certificate(valid {from_s} to {})", self.valid_until_s())
    }
}

/// Start and end of an X.509 certificate's validity, Unix seconds. Its other fields are skipped.
fn validity(certificate: &[u8]) -> Option<(u64, u64)> {
    let body = fields(fields(certificate)?.first()?)?;
    // An explicit version is optional; then come serial number, algorithm and issuer.
    let has_version = body.first()?.first() == Some(&0xa0);
    let times = fields(body.get(3 + usize::from(has_version))?)?;
    Some((unix_s(times.first()?)?, unix_s(times.get(1)?)?))
}

/// Converts a DER `UTCTime` or `GeneralizedTime` to Unix seconds.
fn unix_s(der: &[u8]) -> Option<u64> {
    let utc_time =
        yasna::parse_der(der, |reader| reader.read_utctime()).map(|time| *time.datetime());
    let generalized_time = |_| {
        yasna::parse_der(der, |reader| reader.read_generalized_time()).map(|time| *time.datetime())
    };
    let time = utc_time.or_else(generalized_time).ok()?;

    // A time before 1970 is clamped to 0.
    Some(u64::try_from(time.unix_timestamp()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UTC_TIME: u8 = 0x17;
    const GENERALIZED_TIME: u8 = 0x18;

    fn time(tag: u8, text: &[u8]) -> Option<u64> {
        unix_s(&[&[tag, text.len() as u8], text].concat())
    }

    #[test]
    fn times_are_unix_seconds() {
        assert_eq!(time(UTC_TIME, b"700101000000Z"), Some(0));
        assert_eq!(time(UTC_TIME, b"240229120000Z"), Some(1_709_208_000));
        assert_eq!(time(GENERALIZED_TIME, b"20500101000000Z"), Some(2_524_608_000));
        assert_eq!(time(GENERALIZED_TIME, b"99991231235959Z"), Some(253_402_300_799));
        assert_eq!(time(UTC_TIME, b"500101000000Z"), Some(0));
        for bad in [&b"7001010000Z"[..], b"701301000000Z", b"700100000000Z", b"70010100000aZ"] {
            assert_eq!(time(UTC_TIME, bad), None);
        }
        assert_eq!([1_709_208_000, u64::MAX].map(day), ["2024-02-29", "9999-12-31"]);
    }

    #[test]
    fn a_certificate_of_any_length_is_read_in_every_form() {
        for length in 1..=12 {
            let made = rcgen::generate_simple_self_signed(["a".repeat(length)]).unwrap().cert;
            let pem = made.pem().into_bytes();
            for content in [hex::encode(&pem).into_bytes(), made.der().to_vec(), pem] {
                assert_eq!(Certificate::from_any(&content).unwrap().pins[0].der, *made.der());
            }
        }
    }

    #[test]
    fn a_chain_is_read_as_text_in_every_form_and_never_printed() {
        use base64::prelude::{BASE64_STANDARD, Engine as _};
        let chain = ["a", "b"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap().cert);
        let pem: String = chain.iter().map(rcgen::Certificate::pem).collect();
        let der: Vec<u8> = chain.iter().flat_map(|made| made.der().to_vec()).collect();

        for text in [
            hex::encode(&der),
            hex::encode_upper(&pem),
            BASE64_STANDARD.encode(&der),
            BASE64_STANDARD.encode(&pem),
            pem.replace('\n', " "),
            pem.replace('\n', "\\n"),
            format!("subject=a\n{pem}"),
        ] {
            assert_eq!(Certificate::read(text.as_ref()).unwrap().pins.len(), 2, "{text}");

            let error = Certificate::read(text[..300].as_ref()).unwrap_err().to_string();
            assert!(error.ends_with("(not shown): it contains no complete certificate"), "{error}");
        }
        assert!(!Certificate::is_inline("3082/tls.cert".as_ref()));
    }

    #[test]
    fn cut_certificates_have_no_validity_and_never_panic() {
        let inputs: [&[u8]; 5] =
            [&[], &[0x30], &[0x30, 0x82, 1], &[0x30, 0x84, 255, 255, 255, 255], &[0x30, 0x80]];
        for input in inputs {
            assert_eq!(validity(input), None);
        }
    }

    proptest::proptest! {
        #[test]
        fn no_bytes_panic(bytes: Vec<u8>, digits in "[0-9]{12,14}Z") {
            let _ = validity(&bytes);
            let _ = constraints::is_ca(&bytes);
            let _ = Certificate::from_any(&bytes);
            for text in [&bytes, digits.as_bytes()] {
                let _ = (time(UTC_TIME, text), time(GENERALIZED_TIME, text));
            }
        }
    }
}
