//! Opens TLS connections to lnd, and verifies its certificate against the pinned ones.
//!
//! lnd's certificate is self-signed and marked as a CA, which standard verifiers refuse for a
//! server. A pinned certificate is therefore compared byte for byte, and its validity period, its
//! names and the handshake's signature are checked here. A certificate that a pinned or public CA
//! has signed goes through standard verification.

use crate::lnd::certificate::{Certificate, roots};
use crate::lnd::error::{CertificateProblem, Error};
use crate::lnd::failure::Failure;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error as TlsError,
    SignatureScheme,
};

/// Accepts the given certificates, and those signed by a valid CA among them, as `lncli` does.
#[derive(Debug)]
struct Pinned {
    certificate: Certificate,
    provider: Arc<CryptoProvider>,
}

impl Pinned {
    /// Builds a standard verifier whose roots are the trusted certificates that may sign at `now`.
    /// It is built for each handshake, because webpki checks neither the validity nor the
    /// constraints of a root, and a CA can expire while the agent runs.
    fn as_authority(
        &self,
        end_entity: &CertificateDer<'_>,
        now: UnixTime,
    ) -> Result<Arc<WebPkiServerVerifier>, TlsError> {
        let given = self.certificate.authorities.as_deref().unwrap_or(&self.certificate.pins);
        // A self-signed certificate needs no CA flag to vouch for itself.
        let signers =
            given.iter().filter(|pin| pin.can_sign_at(now.as_secs()) || pin.der == *end_entity);

        let provider = Arc::clone(&self.provider);
        let builder =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots(signers)), provider);
        builder.build().map_err(|_| CertificateError::UnknownIssuer.into())
    }
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let Some(pin) = self.certificate.pins.iter().find(|pin| pin.der == *end_entity) else {
            let verified = self.as_authority(end_entity, now).and_then(|authority| {
                authority.verify_server_cert(
                    end_entity,
                    intermediates,
                    server_name,
                    ocsp_response,
                    now,
                )
            });
            return verified.map_err(|error| match error {
                _ if self.certificate.authorities.is_some() => error,
                // Keep these specific errors. Any other becomes `CertificateProblem::Different`,
                // whose advice to copy the node's certificate again would not cure these.
                TlsError::InvalidCertificate(
                    CertificateError::NotValidForNameContext { .. }
                    | CertificateError::ExpiredContext { .. }
                    | CertificateError::NotValidYetContext { .. },
                ) => error,
                _ => CertificateError::ApplicationVerificationFailure.into(),
            });
        };

        let not_before = UnixTime::since_unix_epoch(Duration::from_secs(pin.from_s));
        let not_after = UnixTime::since_unix_epoch(Duration::from_secs(pin.until_s));
        if now < not_before {
            return Err(CertificateError::NotValidYetContext { time: now, not_before }.into());
        }
        if now > not_after {
            return Err(CertificateError::ExpiredContext { time: now, not_after }.into());
        }

        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Opens TLS connections to one address.
pub(crate) struct Dialer {
    host: String,
    port: u16,
    name: ServerName<'static>,
    protocol: Vec<u8>,
    trusted: Mutex<Trust>,
    timeout: Duration,
    /// A second address, which is tried if the connection or the handshake fails at this one. At
    /// that point no macaroon has been sent.
    fallback: Option<Box<Self>>,
}

/// The trusted certificates, and the connector that verifies against them.
#[derive(Clone)]
struct Trust {
    connector: TlsConnector,
    certificate: Certificate,
}

impl Trust {
    fn new(certificate: Certificate, protocol: &[u8]) -> Result<Self, String> {
        Ok(Self { connector: connector(&certificate, protocol)?, certificate })
    }
}

fn connector(certificate: &Certificate, protocol: &[u8]) -> Result<TlsConnector, String> {
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let verifier =
        Arc::new(Pinned { certificate: certificate.clone(), provider: Arc::clone(&provider) });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        // rustls calls every custom verifier dangerous.
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

impl Dialer {
    /// `protocol` is the application protocol to agree on, `h2` or `http/1.1`.
    pub(crate) fn new(
        address: &crate::lnd::Address,
        certificate: &Certificate,
        protocol: &[u8],
        timeout: Duration,
    ) -> crate::lnd::Result<Self> {
        let host = address.host.clone();
        let name = ServerName::try_from(host.clone())
            .map_err(|_| Error::Invalid(format!("{host} is neither a host name nor an address")))?;
        let trusted =
            Mutex::new(Trust::new(certificate.clone(), protocol).map_err(Error::Invalid)?);

        let protocol = protocol.to_vec();
        Ok(Self { host, port: address.port, name, protocol, trusted, timeout, fallback: None })
    }

    pub(crate) fn with_fallback(self, fallback: Option<Self>) -> Self {
        Self { fallback: fallback.map(Box::new), ..self }
    }

    pub(crate) const fn has_fallback(&self) -> bool {
        self.fallback.is_some()
    }

    fn trusted(&self) -> MutexGuard<'_, Trust> {
        self.trusted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The error message for an address that does not speak `what`, which is "gRPC" or "REST". It
    /// is probably the node's port for the other protocol.
    pub(crate) fn wrong_port_message(&self, what: &str) -> String {
        let (other, flag) = if what == "gRPC" { ("REST", "--rest") } else { ("gRPC", "--grpc") };
        format!("{} does not speak {what}; is that the {other} port? Use {flag}", self.authority())
    }

    /// Scheme, host and port, for request targets.
    pub(crate) fn origin(&self) -> String {
        format!("https://{}", self.authority())
    }

    /// Host and port.
    pub(crate) fn authority(&self) -> String {
        match self.name {
            ServerName::IpAddress(_) if self.host.contains(':') => {
                format!("[{}]:{}", self.host, self.port)
            }
            _ => format!("{}:{}", self.host, self.port),
        }
    }

    /// Connects and completes the TLS handshake. After a failure here, no request has been sent.
    pub(crate) async fn open(&self) -> Result<TlsStream<TcpStream>, Failure> {
        match (self.open_own_address().await, &self.fallback) {
            (Err(first), Some(fallback)) => {
                fallback.open_own_address().await.map_err(|second| first.at_both_addresses(second))
            }
            (result, _) => result,
        }
    }

    async fn open_own_address(&self) -> Result<TlsStream<TcpStream>, Failure> {
        match tokio::time::timeout(self.timeout, self.connect_with_reload()).await {
            Ok(opened) => opened,
            Err(_) => Err(Failure::NotSent(format!(
                "connecting to {} timed out after {} ms",
                self.authority(),
                self.timeout.as_millis()
            ))),
        }
    }

    /// Connects, and retries with the certificate's file if that has changed. lnd generates a new
    /// certificate when the old one expires or its names change.
    async fn connect_with_reload(&self) -> Result<TlsStream<TcpStream>, Failure> {
        let mut trust = self.trusted().clone();
        if let Some(path) = trust.certificate.awaited_file() {
            let certificate = Certificate::read(path).map_err(Failure::Certificate)?;
            trust = Trust::new(certificate, &self.protocol).map_err(Failure::NotSent)?;
            *self.trusted() = trust.clone();
        }

        let problem = match self.connect(&trust.connector).await {
            Err(Failure::Certificate(problem)) => problem,
            result => return result,
        };
        let may_be_renewed =
            matches!(problem, CertificateProblem::Different | CertificateProblem::Expired { .. });
        let Some(renewed) = may_be_renewed.then(|| trust.certificate.read_again()).flatten() else {
            return Err(Failure::Certificate(problem));
        };

        let trust = Trust::new(renewed, &self.protocol).map_err(Failure::NotSent)?;
        let stream = self.connect(&trust.connector).await?;
        tracing::info!(node = self.authority(), "the node has a new certificate");
        *self.trusted() = trust;
        Ok(stream)
    }

    async fn connect(&self, connector: &TlsConnector) -> Result<TlsStream<TcpStream>, Failure> {
        let failed = |error: &std::io::Error| {
            let mut reason = format!("cannot connect to {}: {error}", self.authority());
            if self.authority() == crate::lnd::place::default_grpc() {
                reason += "; if lnd listens elsewhere, use --grpc or lightning.grpc";
            }
            Failure::NotSent(reason)
        };

        let stream =
            TcpStream::connect((self.host.as_str(), self.port)).await.map_err(|e| failed(&e))?;
        stream.set_nodelay(true).map_err(|error| failed(&error))?;

        let opened = connector.connect(self.name.clone(), stream).await;
        opened.map_err(|error| {
            let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
            match tls {
                Some(TlsError::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
                    let what = if self.protocol == b"h2" { "gRPC" } else { "REST" };
                    Failure::NotSent(self.wrong_port_message(what))
                }
                Some(TlsError::InvalidMessage(_)) => Failure::NotSent(format!(
                    "{} does not speak TLS. {}",
                    self.authority(),
                    crate::lnd::config::NO_TLS_ADVICE
                )),
                Some(tls) => Failure::Certificate(self.problem(tls)),
                None => failed(&error),
            }
        })
    }

    /// The certificate problem inside a failed handshake.
    fn problem(&self, error: &TlsError) -> CertificateProblem {
        let TlsError::InvalidCertificate(reason) = error else {
            return CertificateProblem::Handshake(error.to_string());
        };
        match reason {
            CertificateError::ApplicationVerificationFailure => CertificateProblem::Different,
            CertificateError::NotValidYetContext { not_before, .. } => {
                CertificateProblem::NotYetValid { from_s: not_before.as_secs() }
            }
            CertificateError::ExpiredContext { not_after, .. } => {
                CertificateProblem::Expired { until_s: not_after.as_secs() }
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                CertificateProblem::Name { host: self.host.clone() }
            }
            other => CertificateProblem::Handshake(format!(
                "no public CA has signed it ({other:?}); name lnd's tls.cert or the private CA's \
                 certificate with --cert-path or lightning.cert_path, without public_certificate"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, KeyUsagePurpose,
        date_time_ymd,
    };

    fn authority() -> CertifiedIssuer<'static, KeyPair> {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, key).unwrap()
    }

    #[test]
    fn only_a_ca_signs_others_and_only_while_it_is_valid() {
        const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);
        let params = || CertificateParams::new(["node.example".to_owned()]).unwrap();
        let accepts = |given: &Certificate, shown: &rcgen::Certificate, year: i32| {
            #[allow(deprecated, reason = "ring stays; see decision 015")]
            let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
            let name = ServerName::try_from("node.example").unwrap();
            let now_s = date_time_ymd(year, 6, 1).unix_timestamp().unsigned_abs();
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s));
            let verifier = Pinned { certificate: given.clone(), provider };
            verifier.verify_server_cert(shown.der(), &[], &name, &[], now).is_ok()
        };

        for (is_ca, key_usages, can_sign) in [
            (CA, vec![], true),
            (IsCa::Ca(BasicConstraints::Constrained(0)), vec![KeyUsagePurpose::KeyCertSign], true),
            (CA, vec![KeyUsagePurpose::DigitalSignature], false),
            (IsCa::ExplicitNoCa, vec![KeyUsagePurpose::KeyCertSign], false),
            (IsCa::NoCa, vec![], false),
        ] {
            let key = KeyPair::generate().unwrap();
            let mut signer = params();
            signer.is_ca = is_ca;
            signer.key_usages = key_usages;
            signer.not_before = date_time_ymd(2030, 1, 1);
            signer.not_after = date_time_ymd(2031, 1, 1);
            let signer = CertifiedIssuer::self_signed(signer, key).unwrap();
            let node = params().signed_by(&KeyPair::generate().unwrap(), &signer).unwrap();

            let pinned = Certificate::from_pem(signer.pem().as_bytes()).unwrap();
            let public = Certificate::signed_by(signer.pem().as_ref()).unwrap();
            for given in [&pinned, &public] {
                let accepted = [2029, 2030, 2031].map(|year| accepts(given, &node, year));
                assert_eq!(accepted, [false, can_sign, false], "{is_ca:?}");
            }
            assert!(accepts(&pinned, signer.as_ref(), 2030));
            assert!(is_ca != IsCa::NoCa || accepts(&public, signer.as_ref(), 2030));
        }
    }

    #[test]
    fn a_pinned_ca_vouches_only_for_what_it_signed_for_this_host() {
        let issuer = authority();
        let ours: &rcgen::Certificate = issuer.as_ref();
        let stranger: rcgen::Certificate = authority().as_ref().clone();
        let params = CertificateParams::new(["node.example".to_owned()]).unwrap();
        let node = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        let accepts = |pinned: &[&rcgen::Certificate], host: &'static str| {
            let pem: String = pinned.iter().map(|pin| pin.pem()).collect();
            let certificate = Certificate::from_pem(pem.as_bytes()).unwrap();
            #[allow(deprecated, reason = "ring stays; see decision 015")]
            let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
            let name = ServerName::try_from(host).unwrap();
            let verifier = Pinned { certificate, provider };
            verifier.verify_server_cert(node.der(), &[], &name, &[], UnixTime::now()).is_ok()
        };
        assert!(accepts(&[ours], "node.example"));
        assert!(!accepts(&[ours], "other.example"));
        assert!(accepts(&[&stranger, ours], "node.example"));
        assert!(accepts(&[&stranger, &node], "node.example"));
        assert!(!accepts(&[&stranger, &node], "other.example"));
        assert!(!accepts(&[&stranger], "node.example"));
    }
}
