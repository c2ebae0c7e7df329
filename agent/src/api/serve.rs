//! Serves the control socket. Requests are JSON lines, and are answered concurrently, in any order.
//!
//! Only the owner can open the socket. The length of a line and the numbers of requests and
//! connections are bounded. A client that sends an overlong line gets an error, and is
//! disconnected.
//!
//! A job is work that the daemon does for a CLI command. It sends lines of progress before its
//! answer, and stops when its client closes the connection for writing.

use super::line::{self, JOB_PREFIX, Request, answer_line, progress_line};
use super::{ApiError, SOCKET_NAME};
use crate::liquidity::jobs::Caller;
use crate::supervisor::panic_message;
use crate::task;
use debal_rebalance::Stop;
use futures::FutureExt as _;
use serde_json::Value;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc};

const MAX_LINE_BYTES: usize = 64 * 1024;
/// The limit for a job's request line, which can contain a fee rule file and every list that its
/// rules refer to.
pub(crate) const MAX_JOB_BYTES: usize = 64 << 20;
/// The limit for each connection. Further requests wait in the socket's buffer.
const MAX_REQUESTS_IN_FLIGHT: usize = 512;
/// Further clients wait until a connection closes.
const MAX_CONNECTIONS: usize = 64;

/// Opens the socket in `directory`, closed to other users. A socket that was left behind is
/// replaced: the caller holds the directory's lock.
pub fn bind(directory: &Path) -> io::Result<(UnixListener, PathBuf)> {
    if !directory.exists() {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let path = directory.join(SOCKET_NAME);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(&path).map_err(|error| {
        let text = format!("{}: {error}; socket paths are limited to 107 bytes", path.display());
        io::Error::new(error.kind(), text)
    })?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok((listener, path))
}

/// Answers each request with `answer`, until the task is dropped.
pub(super) async fn serve<F>(
    listener: UnixListener,
    answer: impl Fn(Request, Caller) -> F + Clone + Send + 'static,
) where
    F: Future<Output = Result<Value, ApiError>> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            continue;
        };
        let answer = answer.clone();
        task::spawn(async move {
            if let Err(error) = serve_connection(stream, answer).await {
                tracing::debug!(%error, "control connection ended");
            }
            drop(permit);
        });
    }
}

async fn serve_connection<F>(
    stream: UnixStream,
    answer: impl Fn(Request, Caller) -> F,
) -> io::Result<()>
where
    F: Future<Output = Result<Value, ApiError>> + Send + 'static,
{
    let (read, mut write) = stream.into_split();
    let (answers, mut answers_out) = mpsc::channel::<String>(MAX_REQUESTS_IN_FLIGHT);
    let writer = task::spawn(async move {
        while let Some(line) = answers_out.recv().await {
            if write.write_all(line.as_bytes()).await.is_err() {
                return;
            }
        }
    });

    let mut reader = BufReader::new(read);
    let permits = Arc::new(Semaphore::new(MAX_REQUESTS_IN_FLIGHT));
    let stop = Stop::new();
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { break };
        let line = match read_line(&mut reader).await.inspect_err(|_| stop.request())? {
            Line::Text(line) => line,
            Line::End => break,
            Line::TooLong => {
                let text = format!("the request exceeds {MAX_LINE_BYTES} bytes");
                let error = ApiError::new("too_long", text);
                // The connection ends here either way.
                let _ = answers.send(answer_line(0, Err(error))).await;
                break;
            }
        };
        if line.iter().all(u8::is_ascii_whitespace) {
            continue;
        }

        let line::Line { id, request } = line::parse(&line);
        let progress = answers.clone();
        // Progress lines are dropped if the client does not read them, so that it cannot hold up a
        // payment.
        let print = Box::new(move |text: &str| drop(progress.try_send(progress_line(id, text))));
        let work = request.map(|request| answer(request, Caller { print, stop: stop.clone() }));
        let answers = answers.clone();
        task::spawn(async move {
            // Turn a panic into an error response, or the client would go on waiting.
            let answer = AssertUnwindSafe(async { work?.await }).catch_unwind().await;
            let answer =
                answer.unwrap_or_else(|panic| Err(ApiError::failed(panic_message(&*panic))));
            // Sending fails only if the client has disconnected.
            let _ = answers.send(answer_line(id, answer)).await;
            drop(permit);
        });
    }
    stop.request();
    drop(answers);
    // The writer ends after the requests in flight have been answered.
    let _ = writer.await;
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
enum Line {
    Text(Vec<u8>),
    End,
    TooLong,
}

/// Reads a line. It reads at most one byte beyond the length limit, which is enough to detect an
/// overlong line.
async fn read_line(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Line> {
    let mut line = Vec::new();
    let mut limit = MAX_LINE_BYTES;
    if reader.take(limit as u64 + 1).read_until(b'\n', &mut line).await? == 0 {
        return Ok(Line::End);
    }
    if line.starts_with(JOB_PREFIX.as_bytes()) {
        limit = MAX_JOB_BYTES;
        if !line.ends_with(b"\n") {
            reader.take((limit + 1 - line.len()) as u64).read_until(b'\n', &mut line).await?;
        }
    }

    line.pop_if(|byte| *byte == b'\n');
    Ok(if line.len() > limit { Line::TooLong } else { Line::Text(line) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_bounded_before_they_are_kept() {
        let mut input: &[u8] = b"one\ntwo";
        assert_eq!(read_line(&mut input).await.unwrap(), Line::Text(b"one".to_vec()));
        assert_eq!(read_line(&mut input).await.unwrap(), Line::Text(b"two".to_vec()));
        assert_eq!(read_line(&mut input).await.unwrap(), Line::End);
        let long = vec![b'x'; MAX_LINE_BYTES + 1];
        assert_eq!(read_line(&mut long.as_slice()).await.unwrap(), Line::TooLong);
        let job = [JOB_PREFIX.as_bytes(), &long].concat();
        assert_eq!(read_line(&mut job.as_slice()).await.unwrap(), Line::Text(job.clone()));
    }

    #[tokio::test]
    async fn a_connection_outlives_a_bad_line_and_ends_at_an_overlong_one() {
        let (mut client, server) = UnixStream::pair().unwrap();
        let serving = tokio::spawn(serve_connection(server, |_, _| async { Ok(Value::Null) }));

        client.write_all(b"nonsense\n\n{\"id\":2,\"op\":\"status\"}\n").await.unwrap();
        let (read, mut write) = client.split();
        let mut lines = BufReader::new(read).lines();
        let mut next = async || lines.next_line().await.unwrap();
        let mut answers = [next().await.unwrap(), next().await.unwrap()];
        answers.sort_by_key(|answer| answer.contains("\"ok\""));
        assert!(answers[0].contains("bad_request"), "{answers:?}");
        assert_eq!(answers[1], r#"{"id":2,"ok":null}"#);

        write.write_all(&vec![b'x'; MAX_LINE_BYTES + 1]).await.unwrap();
        assert!(next().await.unwrap().contains("too_long"));
        serving.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn the_socket_is_for_its_owner_only_and_replaces_a_dead_one() {
        let directory = tempfile::tempdir().unwrap();
        let (first, path) = bind(directory.path()).unwrap();
        drop(first);
        let _second = bind(directory.path()).unwrap();
        let mode = std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o600);
    }
}
