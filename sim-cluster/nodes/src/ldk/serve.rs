//! The control server of a node or a chain. A client connects to a loopback port, sends the API
//! token, and then sends one JSON request on each line.
//!
//! The length of a request and the number of connections are limited.

use crate::ldk::token::Token;
use debal_lightning::ldk::wire::{MAX_REQUEST_BYTES, Refusal};
use serde::Serialize;
use serde_json::{Value, json};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};

/// The limit is high because each payment in flight occupies one connection.
const MAX_CONNECTIONS: usize = 1_024;
/// The time that a client has to send the token.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A service's reply to a request.
pub(crate) enum Reply {
    /// A single response.
    Once(Result<Value, Refusal>),
    /// A stream of lines, which lasts until either side closes the connection.
    Lines(mpsc::Receiver<String>),
}

/// A handler of control requests.
pub(crate) trait Service: Send + Sync + 'static {
    fn handle(&self, line: &str) -> impl Future<Output = Reply> + Send;
}

/// Serialises a successful response.
pub(crate) fn answer(value: &impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(value).map_err(|error| Refusal::Refused { message: error.to_string() })
}

/// Serves until the task is dropped.
pub(crate) async fn serve(listener: TcpListener, token: Token, service: Arc<impl Service>) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let token = Arc::new(token);
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        // Over the limit, the connection is closed before any request has been read.
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else { continue };
        let token = Arc::clone(&token);
        let service = Arc::clone(&service);
        tokio::spawn(async move {
            // An I/O error affects only this client.
            let _ = handle_connection(stream, &token, &*service).await;
            drop(slot);
        });
    }
}

async fn handle_connection(
    stream: TcpStream,
    token: &Token,
    service: &impl Service,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (read, mut write) = stream.into_split();
    let mut read = BufReader::new(read);

    let first_line = tokio::time::timeout(TOKEN_TIMEOUT, next_line(&mut read)).await;
    let first_line = first_line.ok().transpose()?.flatten();
    if !first_line.is_some_and(|line| token.matches(&line)) {
        let message = "the first line must be the token in this process's directory".to_owned();
        return send_response(&mut write, Err(Refusal::Refused { message })).await;
    }

    while let Some(line) = next_line(&mut read).await? {
        match service.handle(&line).await {
            Reply::Once(answer) => send_response(&mut write, answer).await?,
            Reply::Lines(mut lines) => {
                while let Some(line) = lines.recv().await {
                    write.write_all(format!("{line}\n").as_bytes()).await?;
                }
                return Ok(());
            }
        }
    }
    Ok(())
}

async fn send_response(
    write: &mut OwnedWriteHalf,
    answer: Result<Value, Refusal>,
) -> std::io::Result<()> {
    let line = match answer {
        Ok(value) => json!({ "ok": value }),
        Err(refusal) => json!({ "error": refusal }),
    };
    write.write_all(format!("{line}\n").as_bytes()).await
}

/// Returns `None` at the end of the stream, and for a line that is too long or not UTF-8.
async fn next_line(read: &mut BufReader<OwnedReadHalf>) -> std::io::Result<Option<String>> {
    let mut line = Vec::new();
    let max_bytes = u64::try_from(MAX_REQUEST_BYTES).unwrap_or(u64::MAX);
    read.take(max_bytes).read_until(b'\n', &mut line).await?;
    if line.pop() != Some(b'\n') {
        return Ok(None);
    }
    Ok(String::from_utf8(line).ok())
}
