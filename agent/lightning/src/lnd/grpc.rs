//! The gRPC transport to lnd. Unary calls share one HTTP/2 connection, and each stream has its own.
//!
//! A method must be on the allow-list. A request is sent again only if hyper has returned it
//! unsent.

use crate::grpc;
use crate::lnd::body::{self, StreamBody};
use crate::lnd::error::Error;
use crate::lnd::failure::{Failure, code};
use crate::lnd::macaroon::Macaroon;
use crate::lnd::permission::{self, AllowList, Method};
use crate::lnd::tls::Dialer;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;

/// The interval of keep-alive pings, which detect a dead connection under an idle stream.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Before 0.17, lnd closes a connection that pings more often than every five minutes.
const SLOW_PING_INTERVAL: Duration = Duration::from_secs(310);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_HEADER_BYTES: u32 = 64 << 10;

impl From<grpc::Error> for Failure {
    fn from(error: grpc::Error) -> Self {
        match error {
            grpc::Error::NotSent(reason) => Self::NotSent(reason),
            grpc::Error::Lost(reason) => Self::Lost(reason),
            grpc::Error::Malformed(reason) => Self::Malformed(reason.to_owned()),
            grpc::Error::TooLarge => Self::TooLarge,
            grpc::Error::Status { code, message } => Self::Status { code, message },
        }
    }
}

pub(crate) struct Grpc {
    dialer: Dialer,
    timeout: Duration,
    connection: Mutex<Option<SendRequest<Full<Bytes>>>>,
    list: AllowList,
    uses_slow_pings: AtomicBool,
}

impl Grpc {
    pub(crate) fn new(dialer: Dialer, timeout: Duration) -> Self {
        Self {
            dialer,
            timeout,
            connection: Mutex::new(None),
            list: permission::FEES,
            uses_slow_pings: AtomicBool::new(false),
        }
    }

    pub(crate) fn with_allow_list(self, list: AllowList) -> Self {
        Self { list, ..self }
    }

    /// Switches to [`SLOW_PING_INTERVAL`], and drops the connection that has the shorter interval.
    pub(crate) fn use_slow_pings(&self) {
        if !self.uses_slow_pings.swap(true, Ordering::Relaxed)
            && let Ok(mut shared) = self.connection.try_lock()
        {
            *shared = None;
        }
    }

    /// Makes a unary call.
    pub(crate) async fn unary(
        &self,
        name: &str,
        macaroon: &Macaroon,
        request: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        let method = self.list.find(name)?;
        let timeout = self.timeout * method.timeout_factor;
        let exchange = async {
            let response = self.send(method, macaroon, request).await?;
            Ok(grpc::read_unary(response, method.limit_bytes).await?)
        };

        let result = match tokio::time::timeout(timeout, exchange).await {
            Ok(result) => result,
            Err(_) => Err(Failure::Lost(format!("no response within {} ms", timeout.as_millis()))),
        };
        if result.as_ref().is_err_and(|failure| self.needs_new_connection(failure, method)) {
            *self.connection.lock().await = None;
        }
        result
    }

    fn needs_new_connection(&self, failure: &Failure, method: &'static Method) -> bool {
        // These errors may mean that the dialer's fallback address has led to another node. A new
        // connection tries the primary address again, where our node may be back.
        let may_be_other_node = self.dialer.has_fallback()
            && matches!(
                failure.clone().into_error(method),
                Error::Denied { .. } | Error::Locked { .. } | Error::Starting { .. }
            );
        may_be_other_node || matches!(failure, Failure::Lost(_))
    }

    /// Opens a server stream on a connection of its own. If no headers arrive within the timeout,
    /// the stream is returned anyway; see [`StreamBody`].
    pub(crate) async fn stream(
        &self,
        name: &str,
        macaroon: &Macaroon,
        request: &[u8],
    ) -> Result<GrpcStream, Failure> {
        let method = self.list.find(name)?;
        let request = self.request(method, macaroon, request)?;
        let mut connection = self.connect().await?;

        let sending = connection.try_send_request(request);
        let opening = async move {
            let response =
                sending.await.map_err(|failed| Failure::Lost(failed.into_error().to_string()))?;
            let response = require_grpc(response)?;
            grpc::check_status(response.headers())?;
            Ok(response)
        };

        let source = StreamBody::Opening(Box::pin(opening));
        let limit_bytes = method.limit_bytes;
        let mut stream =
            GrpcStream { source, _connection: connection, buffer: Vec::new(), limit_bytes };
        match tokio::time::timeout(self.timeout, stream.source.body()).await {
            Ok(Err(failure)) => Err(failure),
            Ok(Ok(_)) | Err(_) => Ok(stream),
        }
    }

    /// Sends a request and waits for the response's headers.
    async fn send(
        &self,
        method: &'static Method,
        macaroon: &Macaroon,
        message: &[u8],
    ) -> Result<Response<Incoming>, Failure> {
        let request = self.request(method, macaroon, message)?;
        let mut connection = self.connection().await?;
        let unsent = match connection.try_send_request(request).await {
            Ok(response) => return require_grpc(response),
            Err(mut failed) => match failed.take_message() {
                Some(request) => request,
                None => return Err(Failure::Lost(failed.error().to_string())),
            },
        };

        // The idle connection had closed and the request was not sent, so a retry is safe.
        *self.connection.lock().await = None;
        let mut connection = self.connection().await?;
        require_grpc(connection.try_send_request(unsent).await.map_err(grpc::Error::from)?)
    }

    fn request(
        &self,
        method: &'static Method,
        macaroon: &Macaroon,
        message: &[u8],
    ) -> Result<Request<Full<Bytes>>, Failure> {
        let mut request = grpc::request(&(self.dialer.origin() + method.name), message)?;
        if method.permission != permission::Permission::None {
            request.headers_mut().insert("macaroon", body::macaroon_header(macaroon)?);
        }
        Ok(request)
    }

    /// Returns the shared connection, and opens a new one if it has closed.
    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let mut shared = self.connection.lock().await;
        if let Some(sender) = shared.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }

        let sender = self.connect().await?;
        *shared = Some(sender.clone());
        Ok(sender)
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let stream = self.dialer.open().await?;
        // Every gRPC server negotiates HTTP/2, but lnd's REST port negotiates no protocol.
        if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(Failure::NotSent(self.dialer.wrong_port_message("gRPC")));
        }

        let is_slow = self.uses_slow_pings.load(Ordering::Relaxed);
        let handshake = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(if is_slow { SLOW_PING_INTERVAL } else { PING_INTERVAL })
            .keep_alive_timeout(PING_TIMEOUT)
            .max_header_list_size(MAX_HEADER_BYTES)
            .handshake(TokioIo::new(stream))
            .await;
        let (sender, driver) = handshake.map_err(|error| {
            Failure::NotSent(format!("{} does not speak HTTP/2: {error}", self.dialer.authority()))
        })?;

        // The driver ends with the connection, and the pending request receives its error.
        tokio::spawn(driver);
        Ok(sender)
    }
}

/// Refuses a response that is not gRPC, such as a proxy's error page.
fn require_grpc(response: Response<Incoming>) -> Result<Response<Incoming>, Failure> {
    let kind = response.headers().get("content-type").map(HeaderValue::as_bytes);
    if response.status() == 200 && kind.is_some_and(|kind| kind.starts_with(b"application/grpc")) {
        return Ok(response);
    }

    Err(match response.status().as_u16() {
        404 => Failure::status(
            code::UNIMPLEMENTED,
            "no gRPC service at this address; a proxy may not forward it",
        ),
        status => Failure::Lost(format!("not a gRPC response (HTTP status {status})")),
    })
}

pub(crate) struct GrpcStream {
    source: StreamBody,
    /// Dropping this would close the connection.
    _connection: SendRequest<Full<Bytes>>,
    buffer: Vec<u8>,
    limit_bytes: usize,
}

impl GrpcStream {
    /// The next message; `None` once the node has ended the stream normally.
    pub(crate) async fn next(&mut self) -> Option<Result<Vec<u8>, Failure>> {
        let result = self.advance().await.transpose()?;
        if result.is_err() {
            self.source = StreamBody::Ended;
        }
        Some(result)
    }

    async fn advance(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        loop {
            if let Some(message) = grpc::take_message(&mut self.buffer, self.limit_bytes)? {
                return Ok(Some(message));
            }

            let Some(body) = self.source.body().await? else { return Ok(None) };
            match body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.buffer.extend_from_slice(&data),
                    Err(frame) => {
                        self.source = StreamBody::Ended;
                        let trailers = frame.into_trailers().unwrap_or_default();
                        grpc::check_status(&trailers)?;
                        return Ok(None);
                    }
                },
                Some(Err(error)) => return Err(Failure::Lost(error.to_string())),
                None => return Err(Failure::Lost("the stream was interrupted".into())),
            }
        }
    }
}
