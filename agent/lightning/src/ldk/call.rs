//! One question, one answer over a loopback connection.
//!
//! It must tell "certainly not asked" from "nobody knows": whoever pays decides by that.

use crate::ldk::wire::{MAX_ANSWER_BYTES, Refusal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Time a process of this machine has to take a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Connections kept for the next question.
const IDLE_MAX: usize = 8;
/// Longest token file read.
const TOKEN_MAX_BYTES: u64 = 128;

/// Why there is no answer, or not the one hoped for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The question did not reach the process.
    #[error("debal-ldk at {0} is not responding: {1}")]
    NotAsked(SocketAddr, String),
    /// The question left, no answer came: it may have been done.
    #[error("debal-ldk at {0} received the request but did not respond")]
    Lost(SocketAddr),
    /// The process said no.
    #[error("{}", crate::node::Error::from(.0.clone()))]
    Refused(Refusal),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Ok(serde_json::Value),
    Error(Refusal),
}

type Connection = BufReader<TcpStream>;

/// Asks one process.
#[derive(Debug)]
pub struct Caller {
    address: SocketAddr,
    token: PathBuf,
    idle: Mutex<Vec<Connection>>,
}

impl Caller {
    /// Nothing is dialled and no file is read before the first question.
    ///
    /// # Errors
    /// An address outside this machine: the token would travel in the clear.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self, String> {
        if !address.ip().is_loopback() {
            return Err(format!("{address} is not a loopback address, which debal-ldk requires"));
        }
        Ok(Self { address, token: token.to_owned(), idle: Mutex::default() })
    }

    /// Where the process listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Asks something that may be asked twice.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn ask<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        limit: Duration,
    ) -> Result<T, CallError> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        if let Some(connection) = idle {
            // It may have ended with the process that was there before.
            match self.exchange(connection, request, limit).await {
                Err(CallError::Lost(_)) => {}
                answered => return answered,
            }
        }
        let connection = self.connect().await?;
        self.exchange(connection, request, limit).await
    }

    /// Asks something that must not be asked twice: over a connection that is surely alive.
    ///
    /// # Errors
    /// [`CallError`].
    pub(crate) async fn ask_once<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        limit: Duration,
    ) -> Result<T, CallError> {
        let connection = self.connect().await?;
        self.exchange(connection, request, limit).await
    }

    /// A connection that has shown its token.
    pub(crate) async fn connect(&self) -> Result<Connection, CallError> {
        let failed = |why: String| CallError::NotAsked(self.address, why);
        let token = self.read_token().map_err(failed)?;
        let dial = async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.set_nodelay(true)?;
            stream.write_all(format!("{token}\n").as_bytes()).await?;
            Ok::<_, std::io::Error>(stream)
        };
        let stream = tokio::time::timeout(CONNECT_LIMIT, dial).await;
        let stream = stream.map_err(|_| failed("connection timed out".to_owned()))?;
        Ok(BufReader::new(stream.map_err(|error| failed(error.to_string()))?))
    }

    fn read_token(&self) -> Result<String, String> {
        let told = |error: &dyn std::fmt::Display| format!("{}: {error}", self.token.display());
        let size = std::fs::metadata(&self.token).map_err(|error| told(&error))?.len();
        if size > TOKEN_MAX_BYTES {
            return Err(told(&"invalid token file"));
        }
        let text = std::fs::read_to_string(&self.token).map_err(|error| told(&error))?;
        Ok(text.trim().to_owned())
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        mut connection: Connection,
        request: &impl Serialize,
        limit: Duration,
    ) -> Result<T, CallError> {
        let lost = || CallError::Lost(self.address);
        let mut text = serde_json::to_string(request)
            .map_err(|error| CallError::NotAsked(self.address, error.to_string()))?;
        text.push('\n');
        let talk = async {
            connection.get_mut().write_all(text.as_bytes()).await.ok()?;
            read_line(&mut connection).await
        };
        let line = tokio::time::timeout(limit, talk).await.ok().flatten().ok_or_else(lost)?;
        let answer = serde_json::from_slice::<Answer>(&line).map_err(|_| lost())?;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
        match answer {
            Answer::Ok(value) => serde_json::from_value(value).map_err(|_| lost()),
            Answer::Error(refusal) => Err(CallError::Refused(refusal)),
        }
    }
}

/// One whole line, or nothing if the connection ended or the line is over its bound.
pub(crate) async fn read_line(connection: &mut Connection) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    let bound = u64::try_from(MAX_ANSWER_BYTES).unwrap_or(u64::MAX);
    connection.take(bound).read_until(b'\n', &mut line).await.ok()?;
    line.ends_with(b"\n").then_some(line)
}
