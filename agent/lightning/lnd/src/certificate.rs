//! The pinned certificate: its exact bytes and its validity.
//!
//! It reads the operator's own `tls.cert` only. It must never decide that a certificate is good
//! because it parses: the node must show it, or one that it has signed; see `tls`.

use crate::encoded;
use crate::error::CertificateProblem;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use time::UtcDateTime;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// Largest certificate file; LND's own has about 800 bytes.
const MAX_BYTES: u64 = 64 << 10;
/// Largest list of authorities; a system's own has some 250 KiB.
const MAX_LIST_BYTES: u64 = 4 << 20;
/// Where systems keep it.
const AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The certificate that a node must show, or that of the CA which has signed the node's.
#[derive(Clone)]
pub struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) from_s: u64,
    pub(crate) until_s: u64,
    /// Whoever of these signed it, instead.
    pub(crate) authorities: Option<Arc<RootCertStore>>,
    /// The file it was read from.
    source: Option<PathBuf>,
}

impl Certificate {
    /// The first certificate of a PEM text, such as LND's `tls.cert`.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`].
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateProblem> {
        let der = CertificateDer::from_pem_slice(pem)
            .map_err(|error| CertificateProblem::Unreadable(error.to_string()))?;
        Self::from_der(der)
    }

    /// A certificate in PEM or DER, either of which may be written in hex or base64.
    pub(crate) fn from_any(content: &[u8]) -> Result<Self, CertificateProblem> {
        let parse =
            |bytes: &[u8]| Self::from_der(bytes.to_vec().into()).or_else(|_| Self::from_pem(bytes));
        // PEM comes first, because its dashes and letters can pass for base64.
        parse(content).or_else(|problem| parse(&encoded::decode(content).ok_or(problem)?))
    }

    /// A placeholder for a file that does not exist yet.
    pub(crate) fn unread(path: PathBuf) -> Self {
        let der = CertificateDer::from(Vec::new());
        Self { der, from_s: 0, until_s: u64::MAX, authorities: None, source: Some(path) }
    }

    /// The file of a placeholder.
    pub(crate) fn awaited_file(&self) -> Option<&Path> {
        self.source.as_deref().filter(|_| self.der.is_empty())
    }

    /// Trusts the CAs of a PEM file as well. A file that cannot be read adds none.
    pub(crate) fn with_authorities_of(mut self, path: &Path) -> Self {
        if let Some(roots) = &mut self.authorities
            && let Some(more) = Self::signed_by(path).ok().and_then(|file| file.authorities)
        {
            Arc::make_mut(roots).roots.extend(more.roots.iter().cloned());
        }
        self
    }

    fn from_der(der: CertificateDer<'static>) -> Result<Self, CertificateProblem> {
        let validity = validity(&der);
        let (from_s, until_s) = validity.ok_or_else(|| {
            CertificateProblem::Unreadable("its validity period cannot be read".into())
        })?;
        Ok(Self { der, from_s, until_s, authorities: None, source: None })
    }

    /// No certificate of its own: the node shows one that a public authority signed for its name,
    /// as with `letsencryptdomain` or behind a proxy. The system's list of authorities decides.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] if the system has no such list.
    pub fn of_authorities() -> Result<Self, CertificateProblem> {
        let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
        let usual = AUTHORITIES.iter().map(PathBuf::from);
        let found = named.into_iter().chain(usual).find(|path| path.is_file());
        let none = || CertificateProblem::Unreadable("the system has no CA certificates".into());
        Self::signed_by(&found.ok_or_else(none)?)
    }

    /// The same with the authorities of a PEM file.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] with the path and the reason.
    pub fn signed_by(authorities: &Path) -> Result<Self, CertificateProblem> {
        let pem = bounded(authorities, MAX_LIST_BYTES)?;
        let listed = CertificateDer::pem_slice_iter(&pem).filter_map(std::result::Result::ok);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed);
        if roots.is_empty() {
            let why = format!("{}: it contains no CA certificate", authorities.display());
            return Err(CertificateProblem::Unreadable(why));
        }
        let (der, authorities) = (CertificateDer::from(Vec::new()), Some(Arc::new(roots)));
        Ok(Self { der, from_s: 0, until_s: u64::MAX, authorities, source: None })
    }

    /// Reads a file in PEM or DER, either of which may be written in hex or base64.
    ///
    /// # Errors
    /// [`CertificateProblem::Unreadable`] with the path and the reason.
    pub fn read(path: &Path) -> Result<Self, CertificateProblem> {
        let read = Self::from_any(&bounded(path, MAX_BYTES)?).map_err(|problem| match problem {
            CertificateProblem::Unreadable(reason) => unreadable(path, &reason),
            other => other,
        })?;
        Ok(Self { source: Some(path.to_owned()), ..read })
    }

    /// What its file holds now, if that is another certificate.
    pub(crate) fn read_again(&self) -> Option<Self> {
        let fresh = Self::read(self.source.as_deref()?).ok()?;
        (fresh.der != self.der).then_some(fresh)
    }

    /// When it ends, Unix seconds: a daemon can warn before that.
    #[must_use]
    pub fn valid_until_s(&self) -> u64 {
        self.until_s
    }

    /// Whether `now_s` is within its validity.
    pub(crate) fn check_time(&self, now_s: u64) -> Result<(), CertificateProblem> {
        if now_s < self.from_s {
            return Err(CertificateProblem::NotYetValid { from_s: self.from_s });
        }
        if now_s > self.until_s {
            return Err(CertificateProblem::Expired { until_s: self.until_s });
        }
        Ok(())
    }
}

fn unreadable(path: &Path, reason: &str) -> CertificateProblem {
    let name = path.to_string_lossy();
    CertificateProblem::Unreadable(format!("{}: {reason}", encoded::redacted(&name)))
}

/// A file up to a bound.
fn bounded(path: &Path, most: u64) -> Result<Vec<u8>, CertificateProblem> {
    use std::io::Read as _;
    let failed = |error: std::io::Error| unreadable(path, &error.to_string());
    let mut pem = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    file.take(most).read_to_end(&mut pem).map_err(failed)?;
    Ok(pem)
}

/// The day of a Unix second, `2026-12-17`.
pub(crate) fn day(at_s: u64) -> String {
    let at = i64::try_from(at_s).ok().and_then(|at_s| UtcDateTime::from_unix_timestamp(at_s).ok());
    at.unwrap_or(UtcDateTime::MAX).date().to_string()
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Certificate(valid {} to {})", self.from_s, self.until_s)
    }
}

/// Start and end of an X.509 certificate's validity, Unix seconds. Its other fields are skipped.
fn validity(certificate: &[u8]) -> Option<(u64, u64)> {
    let fields = |der: &[u8]| {
        yasna::parse_der(der, |reader| reader.collect_sequence_of(|field| field.read_der())).ok()
    };
    let body = fields(fields(certificate)?.first()?)?;
    // An explicit version is optional; then come serial number, algorithm and issuer.
    let has_version = body.first()?.first() == Some(&0xa0);
    let times = fields(body.get(3 + usize::from(has_version))?)?;
    Some((unix_s(times.first()?)?, unix_s(times.get(1)?)?))
}

fn unix_s(der: &[u8]) -> Option<u64> {
    let short = yasna::parse_der(der, |reader| reader.read_utctime()).map(|it| *it.datetime());
    let long = |_| yasna::parse_der(der, |it| it.read_generalized_time()).map(|it| *it.datetime());
    // A validity that begins before 1970 begins, for our purpose, in 1970.
    Some(u64::try_from(short.or_else(long).ok()?.unix_timestamp()).unwrap_or(0))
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
                assert_eq!(Certificate::from_any(&content).unwrap().der, *made.der());
            }
        }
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
            for text in [&bytes, digits.as_bytes()] {
                let _ = (time(UTC_TIME, text), time(GENERALIZED_TIME, text));
            }
        }
    }
}
