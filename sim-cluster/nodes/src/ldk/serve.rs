//! One service behind a loopback port: a token first, then one JSON object a line.
//!
//! What comes in is bounded before it is parsed, and so is the number of connections.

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

/// Connections at one time; each payment under way has one.
const CONNECTIONS_MAX: usize = 1_024;
/// Time to show the token.
const TOKEN_LIMIT: Duration = Duration::from_secs(5);
/// Pause after the system refused a connection.
const PAUSE: Duration = Duration::from_millis(100);

/// What a service says to a line.
pub(crate) enum Reply {
    /// One answer.
    Once(Result<Value, Refusal>),
    /// From now on these lines, until either side ends the connection.
    Lines(mpsc::Receiver<String>),
}

/// Something that answers lines.
pub(crate) trait Service: Send + Sync + 'static {
    /// Answers one.
    fn handle(&self, line: &str) -> impl Future<Output = Reply> + Send;
}

/// An answer from whatever can be written as JSON.
pub(crate) fn answer(value: &impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(value).map_err(|error| Refusal::Refused { message: error.to_string() })
}

/// Serves until the task is dropped.
pub(crate) async fn serve(listener: TcpListener, token: Token, service: Arc<impl Service>) {
    let (slots, token) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Arc::new(token));
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        // A connection too many is closed at once: its caller sees that nothing was asked.
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else { continue };
        let (token, service) = (Arc::clone(&token), Arc::clone(&service));
        tokio::spawn(async move {
            // A connection that breaks concerns nobody but its other end.
            let _ = talk(stream, &token, &*service).await;
            drop(slot);
        });
    }
}

async fn talk(stream: TcpStream, token: &Token, service: &impl Service) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (read, mut write) = stream.into_split();
    let mut read = BufReader::new(read);
    let shown = tokio::time::timeout(TOKEN_LIMIT, next_line(&mut read)).await;
    let shown = shown.ok().transpose()?.flatten();
    if !shown.is_some_and(|line| token.is(&line)) {
        let message = "the first line must be the token in this process's directory".to_owned();
        return say(&mut write, Err(Refusal::Refused { message })).await;
    }
    while let Some(line) = next_line(&mut read).await? {
        match service.handle(&line).await {
            Reply::Once(answer) => say(&mut write, answer).await?,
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

async fn say(write: &mut OwnedWriteHalf, answer: Result<Value, Refusal>) -> std::io::Result<()> {
    let line = match answer {
        Ok(value) => json!({ "ok": value }),
        Err(refusal) => json!({ "error": refusal }),
    };
    write.write_all(format!("{line}\n").as_bytes()).await
}

/// The next line; nothing at the end of the connection or after a line over the bound.
async fn next_line(read: &mut BufReader<OwnedReadHalf>) -> std::io::Result<Option<String>> {
    let mut line = Vec::new();
    let bound = u64::try_from(MAX_REQUEST_BYTES).unwrap_or(u64::MAX);
    read.take(bound).read_until(b'\n', &mut line).await?;
    if line.pop() != Some(b'\n') {
        return Ok(None);
    }
    Ok(String::from_utf8(line).ok())
}
