//! JSON-RPC over the node's unix socket: one connection, one request, one bounded answer.
//!
//! It must never send a method that is not in the table, and never send anything twice.

use crate::cln::error::{Error, Result};
use crate::cln::method::{AllowList, FEES, Kind, Method};
use crate::cln::number::text;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Bytes read at a time.
const CHUNK: usize = 64 << 10;
/// The node ends every answer with an empty line.
const END: &[u8] = b"\n\n";

/// How long to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// For a connection.
    pub connect: Duration,
    /// For an answer. Large reads may take up to four times as long.
    pub answer: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self { connect: Duration::from_secs(10), answer: Duration::from_secs(30) }
    }
}

/// The transport.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(crate) path: PathBuf,
    pub(crate) limits: Timeouts,
    calls: AtomicU64,
    list: AllowList,
}

/// What went wrong once a request may have reached the node.
enum Lost {
    /// No answer, or no end of it.
    Cut(String),
    /// Too long an answer.
    TooLarge,
    /// An answer that is none.
    Malformed(String),
}

#[derive(Deserialize)]
struct Answer<T> {
    id: Option<String>,
    result: Option<T>,
    error: Option<Refusal>,
}

/// The node's own error.
#[derive(Deserialize)]
pub(crate) struct Refusal {
    pub(crate) code: i64,
    pub(crate) message: String,
    /// What it says about it, by its method.
    #[serde(default)]
    pub(crate) data: Value,
}

impl Refusal {
    /// The error that a call gives.
    pub(crate) fn error(&self, method: &'static str) -> Error {
        /// JSON-RPC's own: there is no such method.
        const NO_METHOD: i64 = -32_601;
        match self.code {
            NO_METHOD => Error::Unimplemented { method },
            code => Error::Refused { code, reason: text(&self.message, 400) },
        }
    }
}

impl Socket {
    pub(crate) fn new(path: PathBuf, limits: Timeouts) -> Self {
        Self { path, limits, calls: AtomicU64::new(1), list: FEES }
    }

    /// Calls the methods of this list instead.
    pub(crate) fn calling(self, list: AllowList) -> Self {
        Self { list, ..self }
    }

    /// One call.
    pub(crate) async fn call<T: DeserializeOwned>(&self, name: &str, params: Value) -> Result<T> {
        let method = self.list.find(name)?;
        self.ask(name, params).await?.map_err(|refusal| refusal.error(method.name))
    }

    /// One call that may be refused with more than words.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        name: &str,
        params: Value,
    ) -> Result<Said<T>> {
        let method = self.list.find(name)?;
        let number = self.calls.fetch_add(1, Ordering::Relaxed);
        let id = format!("debal:{}#{number}", method.name);
        let request = json!({"jsonrpc": "2.0", "id": id, "method": method.name, "params": params});
        let stream = self.connect().await?;
        let deadline = self.limits.answer * method.patience;
        let exchange = exchange(stream, request.to_string(), method.limit_bytes);
        let bytes = match tokio::time::timeout(deadline, exchange).await {
            Ok(answer) => answer,
            Err(_) => Err(Lost::Cut(format!("no response within {} ms", deadline.as_millis()))),
        };
        bytes.and_then(|bytes| read(&bytes, &id)).map_err(|lost| lost.into_error(method))
    }

    async fn connect(&self) -> Result<UnixStream> {
        let shown = self.path.display();
        let unavailable = |why: String| Error::Unavailable { reason: format!("{shown}: {why}") };
        match tokio::time::timeout(self.limits.connect, UnixStream::connect(&self.path)).await {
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

/// Writes a request and reads up to the end of the answer.
async fn exchange(
    mut stream: UnixStream,
    request: String,
    limit_bytes: usize,
) -> std::result::Result<Vec<u8>, Lost> {
    let cut = |error: std::io::Error| Lost::Cut(error.to_string());
    stream.write_all(request.as_bytes()).await.map_err(cut)?;
    let mut bytes = Vec::new();
    let mut chunk = vec![0; CHUNK];
    loop {
        let length = stream.read(&mut chunk).await.map_err(cut)?;
        let fresh = chunk.get(..length).unwrap_or_default();
        // The end may lie across two chunks.
        let seen = bytes.len().saturating_sub(1);
        bytes.extend_from_slice(fresh);
        if bytes.len() > limit_bytes {
            return Err(Lost::TooLarge);
        }
        let tail = bytes.get(seen..).unwrap_or_default();
        if tail.windows(END.len()).any(|window| window == END) {
            return Ok(bytes);
        }
        if fresh.is_empty() {
            let cut = || Lost::Cut("the connection closed during the response".to_owned());
            // An end without the empty line counts if the answer is whole.
            let whole = serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok();
            return if whole { Ok(bytes) } else { Err(cut()) };
        }
    }
}

/// What the node said: a result, or its own error.
pub(crate) type Said<T> = std::result::Result<T, Refusal>;

fn read<T: DeserializeOwned>(bytes: &[u8], id: &str) -> std::result::Result<Said<T>, Lost> {
    let answer: Answer<T> = serde_json::from_slice(bytes)
        .map_err(|error| Lost::Malformed(text(&error.to_string(), 200)))?;
    if answer.id.as_deref() != Some(id) {
        return Err(Lost::Malformed("the response id does not match the request".to_owned()));
    }
    match (answer.result, answer.error) {
        (Some(result), None) => Ok(Ok(result)),
        (None, Some(refusal)) => Ok(Err(refusal)),
        _ => Err(Lost::Malformed("the response has neither a result nor an error".to_owned())),
    }
}

impl Lost {
    /// A write whose answer is lost may be in force; a read can be asked again.
    fn into_error(self, method: &'static Method) -> Error {
        let limit = method.limit_bytes as u64;
        let reason = match &self {
            Self::Cut(reason) => reason.clone(),
            Self::TooLarge => format!("the response exceeds {limit} bytes"),
            Self::Malformed(what) => format!("the response is malformed: {what}"),
        };
        let method = (method.kind, method.name);
        match (method, self) {
            ((Kind::Write, method), _) => Error::Ambiguous { method, reason },
            (_, Self::Cut(reason)) => Error::Unavailable { reason },
            ((_, method), Self::TooLarge) => Error::TooLarge { method, limit },
            ((_, method), Self::Malformed(what)) => Error::Protocol { method, what },
        }
    }
}
