//! An agent in another process, by its control socket.
//!
//! One connection for each request. It must never ask again by itself: what was decided once is
//! carried out once.

use crate::Request;
use crate::admin::AdminRequest;
use crate::source::{Answer, Refusal, Source};
use async_trait::async_trait;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::PathBuf;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// Longest answer accepted.
const ANSWER_MAX_BYTES: u64 = 64 << 20;

/// A control socket.
#[derive(Clone, Debug)]
pub struct Socket(PathBuf);

impl Socket {
    /// The socket at `path`; nothing is opened before the first question.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    fn lost(&self, error: &std::io::Error) -> Refusal {
        let path = self.0.display();
        let text = match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
                format!("no agent is listening at {path}; start it with `debal agent`")
            }
            ErrorKind::PermissionDenied => {
                format!("{path} belongs to another user; run this as the user who runs the agent")
            }
            _ => format!("{path}: {error}"),
        };
        Refusal::new("no_agent", text)
    }
}

#[async_trait]
impl Source for Socket {
    async fn ask(&self, ask: Request) -> Answer {
        self.exchange(json!(ask)).await
    }

    async fn administer(&self, request: AdminRequest) -> Answer {
        self.exchange(json!(request)).await
    }
}

impl Socket {
    async fn exchange(&self, mut request: Value) -> Answer {
        // On the socket `id` is the request's own number.
        if let Some(which) = request.as_object_mut().and_then(|fields| fields.remove("id")) {
            request["which"] = which;
        }
        request["id"] = json!(1);
        let exchange = async {
            let mut stream = UnixStream::connect(&self.0).await?;
            stream.write_all(format!("{request}\n").as_bytes()).await?;
            // The agent answers what is under way and then closes.
            stream.shutdown().await?;
            let mut line = Vec::new();
            stream.take(ANSWER_MAX_BYTES).read_to_end(&mut line).await?;
            Ok(line)
        };
        let line = exchange.await.map_err(|error| self.lost(&error))?;
        let mut answer: Value = serde_json::from_slice(&line).map_err(|_| {
            Refusal::new(
                "no_agent",
                "the agent closed the connection without a response; see its log",
            )
        })?;
        match answer.get_mut("error") {
            Some(error) => Err(serde_json::from_value(error.take())
                .unwrap_or_else(|_| Refusal::new("failed", "the agent rejected the request"))),
            None => Ok(answer["ok"].take()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncBufReadExt, BufReader};

    async fn answered(with: &'static str) -> (Answer, String) {
        asked(Request::Why { channel: "1x2x3".to_owned() }, with).await
    }

    async fn asked(ask: Request, with: &'static str) -> (Answer, String) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control.sock");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut line = String::new();
            BufReader::new(&mut stream).read_line(&mut line).await.unwrap();
            stream.write_all(with.as_bytes()).await.unwrap();
            line
        });
        let answer = Socket::new(path).ask(ask).await;
        (answer, server.await.unwrap())
    }

    #[tokio::test]
    async fn a_request_is_one_line_and_so_is_its_answer() {
        let (answer, asked) = answered("{\"id\":1,\"ok\":{\"want\":\"send\"}}\n").await;
        assert_eq!(answer, Ok(json!({ "want": "send" })));
        let asked: Value = serde_json::from_str(&asked).unwrap();
        assert_eq!(asked, json!({ "id": 1, "op": "why", "channel": "1x2x3" }));
    }

    #[tokio::test]
    async fn a_decision_names_what_it_is_about_beside_the_requests_number() {
        let decline = Request::Decline { id: "r7".to_owned() };
        let (_, line) = asked(decline, "{\"id\":1,\"ok\":{}}\n").await;
        let line: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(line, json!({ "id": 1, "op": "decline", "which": "r7" }));
    }

    #[tokio::test]
    async fn what_an_agent_does_not_know_is_absent_and_no_agent_names_the_next_step() {
        let unknown = "{\"id\":1,\"error\":{\"kind\":\"bad_request\",\"message\":\"no why\"}}\n";
        assert!(answered(unknown).await.0.unwrap_err().is_absent());
        assert_eq!(answered("").await.0.unwrap_err().kind, "no_agent");
        let nowhere = Socket::new("absent.sock").ask(Request::Status).await.unwrap_err();
        assert!(nowhere.message.contains("start it with `debal agent`"), "{nowhere}");
    }
}
