//! The client: JSON-RPC over the node's Unix socket, with one connection for each call.
//!
//! A method must be on the allow-list, its response is limited in size, and no call is retried.

use crate::cln::error::{Error, Result};
use crate::cln::method::{AllowList, FEES, Kind, Method};
use debal_text::printable;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

const READ_BYTES: usize = 64 << 10;
/// The node ends every response with an empty line.
const TERMINATOR: &[u8] = b"\n\n";

/// The timeouts of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for connecting.
    pub connect: Duration,
    /// The timeout for a response. Large reads get a multiple of it.
    pub answer: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self { connect: Duration::from_secs(10), answer: Duration::from_secs(30) }
    }
}

/// A client of one node. It connects for each call.
#[derive(Debug)]
pub struct Cln {
    path: PathBuf,
    timeouts: Timeouts,
    next_id: AtomicU64,
    list: AllowList,
}

/// A failure after the request may have reached the node.
enum ResponseFailure {
    /// No complete response arrived.
    Interrupted(String),
    /// The response exceeds the size limit.
    TooLarge,
    /// The response is not valid JSON-RPC, or has the wrong fields.
    Malformed(String),
}

#[derive(Deserialize)]
struct RpcResponse<T> {
    id: Option<String>,
    result: Option<T>,
    error: Option<RpcError>,
}

/// A JSON-RPC error that the node returned.
#[derive(Deserialize)]
pub(crate) struct RpcError {
    pub(crate) code: i64,
    pub(crate) message: String,
    /// The details, whose form depends on the method.
    #[serde(default)]
    pub(crate) data: Value,
}

impl RpcError {
    /// Converts this to the caller's error.
    pub(crate) fn error(&self, method: &'static str) -> Error {
        /// JSON-RPC's code for an unknown method.
        const NO_METHOD: i64 = -32_601;
        match self.code {
            NO_METHOD => Error::Unimplemented { method },
            code => Error::Refused { code, reason: printable(&self.message, 400) },
        }
    }
}

impl Cln {
    /// A client of the node behind the socket at `path`.
    #[must_use]
    pub fn new(path: PathBuf, timeouts: Timeouts) -> Self {
        Self { path, timeouts, next_id: AtomicU64::new(1), list: FEES }
    }

    pub(crate) fn with_allow_list(self, list: AllowList) -> Self {
        Self { list, ..self }
    }

    /// Another client of the same node.
    pub(crate) fn sibling(&self) -> Self {
        Self::new(self.path.clone(), self.timeouts)
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, name: &str, params: Value) -> Result<T> {
        let method = self.list.find(name)?;
        self.try_call(name, params).await?.map_err(|rpc_error| rpc_error.error(method.name))
    }

    /// Makes a call, and returns the node's own error with its data.
    pub(crate) async fn try_call<T: DeserializeOwned>(
        &self,
        name: &str,
        params: Value,
    ) -> Result<RpcResult<T>> {
        let method = self.list.find(name)?;
        let number = self.next_id.fetch_add(1, Ordering::Relaxed);
        let id = format!("debal:{}#{number}", method.name);
        let request = json!({"jsonrpc": "2.0", "id": id, "method": method.name, "params": params});

        let stream = self.connect().await?;
        let timeout = self.timeouts.answer * method.timeout_factor;
        let exchange = exchange(stream, request.to_string(), method.limit_bytes);
        let bytes = match tokio::time::timeout(timeout, exchange).await {
            Ok(result) => result,
            Err(_) => Err(ResponseFailure::Interrupted(format!(
                "no response within {} ms",
                timeout.as_millis()
            ))),
        };
        bytes
            .and_then(|bytes| parse_response(&bytes, &id))
            .map_err(|failure| failure.into_error(method))
    }

    async fn connect(&self) -> Result<UnixStream> {
        let shown = self.path.display();
        let unavailable = |why: String| Error::Unavailable { reason: format!("{shown}: {why}") };
        match tokio::time::timeout(self.timeouts.connect, UnixStream::connect(&self.path)).await {
            Err(_) => Err(unavailable("connection timed out".to_owned())),
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => Err(match error.kind() {
                ErrorKind::NotFound => {
                    unavailable("the socket does not exist; check that the node is running".into())
                }
                ErrorKind::ConnectionRefused => {
                    unavailable("connection refused; the node may still be starting".into())
                }
                ErrorKind::PermissionDenied => Error::Denied { path: shown.to_string() },
                _ => unavailable(error.to_string()),
            }),
        }
    }
}

/// Writes a request and reads up to the end of the response.
async fn exchange(
    mut stream: UnixStream,
    request: String,
    limit_bytes: usize,
) -> std::result::Result<Vec<u8>, ResponseFailure> {
    let interrupted = |error: std::io::Error| ResponseFailure::Interrupted(error.to_string());
    stream.write_all(request.as_bytes()).await.map_err(interrupted)?;

    let mut bytes = Vec::new();
    let mut chunk = vec![0; READ_BYTES];
    loop {
        let length = stream.read(&mut chunk).await.map_err(interrupted)?;
        let received = chunk.get(..length).unwrap_or_default();
        // The terminator may span two chunks.
        let search_from = bytes.len().saturating_sub(1);
        bytes.extend_from_slice(received);
        if bytes.len() > limit_bytes {
            return Err(ResponseFailure::TooLarge);
        }

        let tail = bytes.get(search_from..).unwrap_or_default();
        if tail.windows(TERMINATOR.len()).any(|window| window == TERMINATOR) {
            return Ok(bytes);
        }
        if received.is_empty() {
            // The node has closed the connection. Complete JSON is accepted without a terminator.
            if serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok() {
                return Ok(bytes);
            }
            return Err(ResponseFailure::Interrupted(
                "the connection closed during the response".to_owned(),
            ));
        }
    }
}

/// The node's response: a result, or its own error.
pub(crate) type RpcResult<T> = std::result::Result<T, RpcError>;

fn parse_response<T: DeserializeOwned>(
    bytes: &[u8],
    id: &str,
) -> std::result::Result<RpcResult<T>, ResponseFailure> {
    let response: RpcResponse<T> = serde_json::from_slice(bytes)
        .map_err(|error| ResponseFailure::Malformed(printable(&error.to_string(), 200)))?;
    if response.id.as_deref() != Some(id) {
        return Err(ResponseFailure::Malformed(
            "the response id does not match the request".to_owned(),
        ));
    }
    match (response.result, response.error) {
        (Some(result), None) => Ok(Ok(result)),
        (None, Some(rpc_error)) => Ok(Err(rpc_error)),
        _ => Err(ResponseFailure::Malformed(
            "the response has neither a result nor an error".to_owned(),
        )),
    }
}

impl ResponseFailure {
    /// Converts the failure to the caller's error. A write may have taken effect, and so is
    /// ambiguous.
    fn into_error(self, method: &'static Method) -> Error {
        let limit = method.limit_bytes as u64;
        let reason = match &self {
            Self::Interrupted(reason) => reason.clone(),
            Self::TooLarge => format!("the response exceeds {limit} bytes"),
            Self::Malformed(what) => format!("the response is malformed: {what}"),
        };

        let name = method.name;
        match self {
            _ if method.kind == Kind::Write => Error::Ambiguous { method: name, reason },
            Self::Interrupted(reason) => Error::Unavailable { reason },
            Self::TooLarge => Error::TooLarge { method: name, limit },
            Self::Malformed(what) => Error::Protocol { method: name, what },
        }
    }
}
