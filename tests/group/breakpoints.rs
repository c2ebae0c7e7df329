//! A gRPC proxy between agents and their lnd nodes, which stops them at a named call.
//!
//! The proxy serves each node's own certificate, so an agent cannot tell it from the node.

use crate::harness::LIMIT;
use debal_test_support::wait_for;
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{self, DigitallySignedStruct, SignatureScheme};
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub const HOLD: &str = "AddHoldInvoice";
pub const SEND: &str = "SendToRouteV2";
pub const SETTLE: &str = "SettleInvoice";

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Moment {
    /// The call does not reach the node.
    Before,
    /// The call reaches the node, but the response does not reach the agent.
    After,
}

/// The next call of `method` by any agent.
#[derive(Clone, Copy, Debug)]
pub struct Breakpoint {
    pub moment: Moment,
    pub method: &'static str,
}

#[derive(Default)]
enum State {
    #[default]
    Open,
    Armed(Breakpoint),
    /// The agent of `node` is at the breakpoint, and all later calls of all agents wait.
    Stopped {
        node: usize,
        is_reached: bool,
        waiting: Vec<WaitingCall>,
    },
}

struct WaitingCall {
    node: usize,
    resume: oneshot::Sender<()>,
}

enum Verdict {
    Forward,
    Break(Moment),
    Wait(oneshot::Receiver<()>),
}

impl State {
    fn on_call(&mut self, node: usize, method: &str) -> Verdict {
        match self {
            Self::Armed(breakpoint) if breakpoint.method == method => {
                let moment = breakpoint.moment;
                // A payment has no response before it ends, so callers check the node instead.
                let is_reached = moment == Moment::Before || method == SEND;
                *self = Self::Stopped { node, is_reached, waiting: Vec::new() };
                Verdict::Break(moment)
            }
            Self::Stopped { waiting, .. } => {
                let (resume, resumed) = oneshot::channel();
                waiting.push(WaitingCall { node, resume });
                Verdict::Wait(resumed)
            }
            Self::Open | Self::Armed(_) => Verdict::Forward,
        }
    }
}

pub struct Proxy {
    state: Arc<Mutex<State>>,
    runtime: Runtime,
}

impl Proxy {
    pub fn new() -> Self {
        Self { state: Arc::default(), runtime: Runtime::new().unwrap() }
    }

    /// Returns the port that leads to the gRPC interface of a node.
    pub fn listen(&self, node: usize, lnd_directory: &Path, lnd_port: u16) -> u16 {
        let port = debal_lightning::ports::reserve().unwrap();
        // A child that another test is starting may still have a copy of the reservation's probe.
        let bind = || self.runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
        let listener = wait_for("the reserved port", LIMIT, bind);
        let (acceptor, connector) = tls(lnd_directory);
        let state = Arc::clone(&self.state);
        let route = Arc::new(Route { node, lnd_port, acceptor, connector, state });
        self.runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // An error closes the agent's connection, as an offline node would.
                tokio::spawn(Arc::clone(&route).serve(stream));
            }
        });
        port
    }

    /// Sets the breakpoint, calls `trigger`, and returns the node whose agent has reached it.
    pub fn run_to(&self, breakpoint: Breakpoint, trigger: impl FnOnce()) -> usize {
        *self.state.lock().unwrap() = State::Armed(breakpoint);
        trigger();
        wait_for(&format!("{breakpoint:?}"), LIMIT, || match *self.state.lock().unwrap() {
            State::Stopped { node, is_reached: true, .. } => Some(node),
            _ => None,
        })
    }

    /// Forwards calls again. The waiting calls of the agents that were killed are dropped.
    pub fn resume(&self, killed: &[usize]) {
        let state = std::mem::take(&mut *self.state.lock().unwrap());
        let State::Stopped { waiting, .. } = state else { panic!("the proxy is not stopped") };
        for call in waiting.into_iter().filter(|call| !killed.contains(&call.node)) {
            // The agent may have cancelled the call.
            let _ = call.resume.send(());
        }
    }
}

/// The route to one node.
struct Route {
    node: usize,
    lnd_port: u16,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    state: Arc<Mutex<State>>,
}

impl Route {
    async fn serve(self: Arc<Self>, to_agent: TcpStream) -> Result<(), Error> {
        let to_node = TcpStream::connect((Ipv4Addr::LOCALHOST, self.lnd_port)).await?;
        to_node.set_nodelay(true)?;
        to_agent.set_nodelay(true)?;
        let to_node = self.connector.connect(ServerName::try_from("localhost")?, to_node).await?;
        let (sender, node_connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(to_node))
                .await?;
        let to_agent = TokioIo::new(self.acceptor.accept(to_agent).await?);
        let service = service_fn(move |request| Arc::clone(&self).call(sender.clone(), request));
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::select! {
            result = server.serve_connection(to_agent, service) => Ok(result?),
            result = node_connection => Ok(result?),
        }
    }

    async fn call(
        self: Arc<Self>,
        mut sender: SendRequest<Incoming>,
        request: Request<Incoming>,
    ) -> Result<Response<Incoming>, Error> {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let verdict = self.state.lock().unwrap().on_call(self.node, method);
        match verdict {
            Verdict::Forward => {}
            Verdict::Wait(resumed) => resumed.await?,
            Verdict::Break(Moment::Before) => std::future::pending().await,
            Verdict::Break(Moment::After) => {
                let _response = sender.send_request(request).await?;
                if let State::Stopped { is_reached, .. } = &mut *self.state.lock().unwrap() {
                    *is_reached = true;
                }
                return std::future::pending().await;
            }
        }
        Ok(sender.send_request(request).await?)
    }
}

fn tls(lnd_directory: &Path) -> (TlsAcceptor, TlsConnector) {
    let read = |name| std::fs::read(lnd_directory.join(name)).unwrap();
    let certificate = CertificateDer::from_pem_slice(&read("tls.cert")).unwrap();
    let key = PrivateKeyDer::from_pem_slice(&read("tls.key")).unwrap();
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;

    let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider));
    let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mut server = server.with_single_cert(vec![certificate.clone()], key).unwrap();
    server.alpn_protocols = vec![b"h2".to_vec()];

    let client = rustls::ClientConfig::builder_with_provider(provider);
    let client = client.with_safe_default_protocol_versions().unwrap().dangerous();
    let verifier = Arc::new(PinnedCertificate { certificate, algorithms });
    let mut client = client.with_custom_certificate_verifier(verifier).with_no_client_auth();
    client.alpn_protocols = vec![b"h2".to_vec()];
    (Arc::new(server).into(), Arc::new(client).into())
}

/// lnd marks its certificate as an authority, which the standard verifier refuses for a server.
#[derive(Debug)]
struct PinnedCertificate {
    certificate: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedCertificate {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if *certificate != self.certificate {
            return Err(rustls::CertificateError::UnknownIssuer.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
