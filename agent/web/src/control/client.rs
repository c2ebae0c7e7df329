//! The client of a control socket.
//!
//! Each request has its own connection, so the client has no state, and outlives a restart of the
//! agent. It never retries, because a repeated request could send a payment twice.

use super::ControlRequest;
use crate::source::{Answer, Refusal, Source};
use async_trait::async_trait;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// The failure of a call. Only [`Self::Connect`] guarantees that the request was not received.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The socket cannot be opened.
    #[error("control socket: {}: {error}", .path.display())]
    Connect {
        /// The socket.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The connection ended without a complete response, or the response is too large.
    #[error("control socket: no response to {op}: {error}")]
    Closed {
        /// The request's name.
        op: String,
        /// The cause.
        error: io::Error,
    },
    /// The agent did not respond in time.
    #[error("no response to {op} within {} ms", .timeout.as_millis())]
    Timeout {
        /// The request's name.
        op: String,
        /// The time that has passed.
        timeout: Duration,
    },
    /// The agent responded with an error.
    #[error("{op} refused ({}): {refusal}", .refusal.kind)]
    Refused {
        /// The request's name.
        op: String,
        /// The agent's error.
        refusal: Refusal,
    },
    /// The response is not JSON of the expected form.
    #[error("the response to {op} is malformed: {error}")]
    Malformed {
        /// The request's name.
        op: String,
        /// The parser's error.
        error: serde_json::Error,
    },
}

#[derive(Deserialize)]
struct Response {
    #[serde(default)]
    ok: Value,
    error: Option<Refusal>,
}

/// Sends requests to the agent behind a control socket.
#[derive(Clone, Debug)]
pub struct ControlClient {
    path: PathBuf,
}

impl ControlClient {
    /// A client for the socket at `path`, which need not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// The socket's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether a process accepts connections on the socket.
    pub fn is_listening(&self) -> bool {
        std::os::unix::net::UnixStream::connect(&self.path).is_ok()
    }

    /// Sends a request, and parses its answer as `T`.
    ///
    /// # Errors
    /// See [`ControlError`]. After a timeout, the agent may still carry out the request.
    pub async fn call<T: DeserializeOwned>(
        &self,
        request: &ControlRequest,
        timeout: Duration,
    ) -> Result<T, ControlError> {
        self.call_json(json!(request), timeout).await
    }

    /// Sends a JSON object, for a socket with the same framing but other requests.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub async fn call_json<T: DeserializeOwned>(
        &self,
        mut request: Value,
        timeout: Duration,
    ) -> Result<T, ControlError> {
        request["id"] = json!(1);
        let op = || request["op"].as_str().unwrap_or_default().to_owned();

        let connect_and_exchange = async {
            let stream = UnixStream::connect(&self.path)
                .await
                .map_err(|error| ControlError::Connect { path: self.path.clone(), error })?;
            exchange(stream, &request)
                .await
                .map_err(|error| ControlError::Closed { op: op(), error })
        };
        let line = tokio::time::timeout(timeout, connect_and_exchange)
            .await
            .map_err(|_| ControlError::Timeout { op: op(), timeout })??;

        let malformed = |error| ControlError::Malformed { op: op(), error };
        let response: Response = serde_json::from_slice(&line).map_err(malformed)?;
        match response.error {
            Some(refusal) => Err(ControlError::Refused { op: op(), refusal }),
            None => serde_json::from_value(response.ok).map_err(malformed),
        }
    }
}

/// Writes a request's line, and reads the response's line.
async fn exchange(mut stream: UnixStream, request: &Value) -> io::Result<Vec<u8>> {
    stream.write_all(format!("{request}\n").as_bytes()).await?;

    let mut reader = BufReader::new(stream).take(MAX_RESPONSE_BYTES);
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line).await?;

    if line.ends_with(b"\n") {
        Ok(line)
    } else if reader.limit() == 0 {
        Err(io::Error::other("the response is too large"))
    } else {
        Err(ErrorKind::UnexpectedEof.into())
    }
}

/// There is no timeout, because a manual rebalance is answered only when it has ended.
#[async_trait]
impl Source for ControlClient {
    async fn ask(&self, request: ControlRequest) -> Answer {
        self.call(&request, Duration::MAX).await.map_err(|error| match error {
            ControlError::Refused { refusal, .. } => refusal,
            ControlError::Connect { path, error } => {
                Refusal::new("no_agent", connect_error_text(&path, &error))
            }
            _ => Refusal::new(
                if request.is_write() { "unknown" } else { "no_agent" },
                "the agent closed the connection without a response; see its log",
            ),
        })
    }
}

fn connect_error_text(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            format!("no agent is listening at {path}; start it with `debal agent`")
        }
        ErrorKind::PermissionDenied => {
            format!("{path} belongs to another user; run this as the user who runs the agent")
        }
        _ => format!("{path}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;
    use tokio::net::UnixListener;

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn listen() -> (TempDir, UnixListener, ControlClient) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control.sock");
        (directory, UnixListener::bind(&path).unwrap(), ControlClient::new(path))
    }

    async fn accept(listener: &UnixListener) -> (UnixStream, Value) {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut line = String::new();
        BufReader::new(&mut stream).read_line(&mut line).await.unwrap();
        (stream, serde_json::from_str(&line).unwrap())
    }

    /// Answers one request with `response`, and returns the request.
    async fn respond(listener: &UnixListener, response: &str) -> Value {
        let (mut stream, request) = accept(listener).await;
        stream.write_all(response.as_bytes()).await.unwrap();
        request
    }

    async fn error_after(response: &str) -> ControlError {
        let (_directory, listener, client) = listen();
        let call = client.call::<u64>(&ControlRequest::Status, TIMEOUT);
        tokio::join!(call, respond(&listener, response)).0.unwrap_err()
    }

    #[tokio::test]
    async fn a_request_is_one_line_and_so_is_its_answer() {
        let (_directory, listener, client) = listen();
        let why = ControlRequest::Why { channel: "1x2x3".to_owned() };
        let response = "{\"id\":1,\"ok\":{\"want\":\"send\"}}\n";
        let (answer, sent) = tokio::join!(client.ask(why), respond(&listener, response));
        assert_eq!(answer, Ok(json!({ "want": "send" })));
        assert_eq!(sent, json!({ "id": 1, "op": "why", "channel": "1x2x3" }));
    }

    #[tokio::test]
    async fn a_proposals_id_is_sent_as_which() {
        let (_directory, listener, client) = listen();
        let decline = ControlRequest::Decline { id: "r7".to_owned() };
        let (_, sent) = tokio::join!(client.ask(decline), respond(&listener, ""));
        assert_eq!(sent, json!({ "id": 1, "op": "decline", "which": "r7" }));
    }

    #[tokio::test]
    async fn answers_in_any_order_reach_their_callers() {
        let (_directory, listener, client) = listen();
        let call = async |after| {
            client.call::<u64>(&ControlRequest::Events { after }, TIMEOUT).await.unwrap()
        };
        let echo_in_reverse = async {
            let waiting = [accept(&listener).await, accept(&listener).await];
            for (mut stream, request) in waiting.into_iter().rev() {
                let response = format!("{}\n", json!({ "id": 1, "ok": request["after"] }));
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        };
        assert_eq!(tokio::join!(call(1), call(2), echo_in_reverse), (1, 2, ()));
    }

    #[tokio::test]
    async fn a_refusal_has_its_kind_and_message() {
        let response = "{\"id\":1,\"error\":{\"kind\":\"bad_request\",\"message\":\"no\"}}\n";
        let ControlError::Refused { refusal, .. } = error_after(response).await else { panic!() };
        assert_eq!(refusal, Refusal::new("bad_request", "no"));
        assert!(refusal.is_absent());
    }

    #[tokio::test]
    async fn a_missing_or_malformed_response_is_an_error() {
        for response in ["", "{\"id\":1,\"ok\":7"] {
            assert!(matches!(error_after(response).await, ControlError::Closed { .. }));
        }
        for response in ["not json\n", "{\"id\":1,\"ok\":\"seven\"}\n"] {
            assert!(matches!(error_after(response).await, ControlError::Malformed { .. }));
        }
    }

    #[tokio::test]
    async fn silence_ends_in_a_timeout() {
        let (_directory, _listener, client) = listen();
        let answer = client.call::<Value>(&ControlRequest::Status, Duration::from_millis(20)).await;
        assert!(matches!(answer, Err(ControlError::Timeout { .. })), "{answer:?}");
    }

    #[tokio::test]
    async fn an_agent_that_is_gone_is_reported_with_the_next_step() {
        let (_directory, listener, client) = listen();
        let (cut_off, _) = tokio::join!(client.ask(ControlRequest::Status), respond(&listener, ""));
        assert_eq!(cut_off.unwrap_err().kind, "no_agent");

        let absent = ControlClient::new("absent.sock").ask(ControlRequest::Status).await;
        assert!(absent.unwrap_err().message.contains("start it with `debal agent`"));
    }
}
