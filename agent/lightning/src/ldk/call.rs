//! Sends JSON requests to a `debal-ldk` process over loopback TCP.
//!
//! [`CallError`] distinguishes a request that was not sent from one whose response was lost,
//! because a payment may be repeated only in the first case.

use crate::ldk::wire::{MAX_ANSWER_BYTES, Refusal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of idle connections that are kept for reuse.
const IDLE_MAX: usize = 8;
const TOKEN_MAX_BYTES: u64 = 128;

/// The reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request did not reach the process.
    #[error("debal-ldk at {0} is not responding: {1}")]
    NotAsked(SocketAddr, String),
    /// The request was sent and may have been executed, but no response arrived.
    #[error("debal-ldk at {0} received the request but did not respond")]
    Lost(SocketAddr),
    /// The process refused the request.
    #[error("{}", crate::node::Error::from(.0.clone()))]
    Refused(Refusal),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Response {
    Ok(serde_json::Value),
    Error(Refusal),
}

type Connection = BufReader<TcpStream>;

/// A client of one process, with a pool of idle connections.
#[derive(Debug)]
pub struct Caller {
    address: SocketAddr,
    token: PathBuf,
    idle: Mutex<Vec<Connection>>,
}

impl Caller {
    /// Creates a client. It connects and reads the token file at the first call.
    ///
    /// # Errors
    /// The address is not a loopback address, so the token would be exposed.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self, String> {
        if !address.ip().is_loopback() {
            return Err(format!("{address} is not a loopback address, which debal-ldk requires"));
        }
        Ok(Self { address, token: token.to_owned(), idle: Mutex::default() })
    }

    /// The address at which the process listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends an idempotent request, which is repeated once if a pooled connection fails.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        if let Some(connection) = idle {
            // A pooled connection may belong to a process that has since been restarted.
            match self.exchange(connection, request, timeout).await {
                Err(CallError::Lost(_)) => {}
                result => return result,
            }
        }
        let connection = self.connect().await?;
        self.exchange(connection, request, timeout).await
    }

    /// Sends a request that must not be repeated, and so uses a new connection.
    pub async fn call_once<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let connection = self.connect().await?;
        self.exchange(connection, request, timeout).await
    }

    /// Connects, and authenticates with the token.
    pub(crate) async fn connect(&self) -> Result<Connection, CallError> {
        let failed = |why: String| CallError::NotAsked(self.address, why);
        let token = self.read_token().map_err(failed)?;

        let dial = async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.set_nodelay(true)?;
            stream.write_all(format!("{token}\n").as_bytes()).await?;
            Ok::<_, std::io::Error>(stream)
        };
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, dial).await;
        let stream = stream.map_err(|_| failed("connection timed out".to_owned()))?;
        Ok(BufReader::new(stream.map_err(|error| failed(error.to_string()))?))
    }

    fn read_token(&self) -> Result<String, String> {
        let with_path =
            |error: &dyn std::fmt::Display| format!("{}: {error}", self.token.display());
        let size = std::fs::metadata(&self.token).map_err(|error| with_path(&error))?.len();
        if size > TOKEN_MAX_BYTES {
            return Err(with_path(&"invalid token file"));
        }
        let text = std::fs::read_to_string(&self.token).map_err(|error| with_path(&error))?;
        Ok(text.trim().to_owned())
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        mut connection: Connection,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let lost = || CallError::Lost(self.address);
        let mut text = serde_json::to_string(request)
            .map_err(|error| CallError::NotAsked(self.address, error.to_string()))?;
        text.push('\n');

        let round_trip = async {
            connection.get_mut().write_all(text.as_bytes()).await.ok()?;
            read_line(&mut connection).await
        };
        let line =
            tokio::time::timeout(timeout, round_trip).await.ok().flatten().ok_or_else(lost)?;
        let response = serde_json::from_slice::<Response>(&line).map_err(|_| lost())?;

        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
        match response {
            Response::Ok(value) => serde_json::from_value(value).map_err(|_| lost()),
            Response::Error(refusal) => Err(CallError::Refused(refusal)),
        }
    }
}

/// Reads one line; `None` if the connection has ended, or the line exceeds the size limit.
pub(crate) async fn read_line(connection: &mut Connection) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    let bound = u64::try_from(MAX_ANSWER_BYTES).unwrap_or(u64::MAX);
    connection.take(bound).read_until(b'\n', &mut line).await.ok()?;
    line.ends_with(b"\n").then_some(line)
}
