//! The control socket: JSON lines, many requests in flight, answers in any order.
//!
//! Only the owner can open it. Lines, requests in flight and connections are bounded; a client that
//! sends too much is answered and cut, never buffered.

use super::dashboard::DashboardRequest;
use super::extension::{Extension, Extensions};
use super::{ApiError, Op, SOCKET_NAME, op};
use crate::liquidity::wait_for_queue;
use crate::supervisor::panic_message;
use crate::task;
use async_trait::async_trait;
use futures::FutureExt as _;
use serde_json::Value;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc};

/// Longest request.
pub const LINE_MAX_BYTES: usize = 64 * 1024;
/// Requests in flight per connection; more wait in the client's socket.
pub const IN_FLIGHT_MAX: usize = 512;
/// Connections at once; more wait until one closes.
pub const CONNECTIONS_MAX: usize = 64;

/// Carries out what is asked: an agent in a network, or one that is alone.
#[async_trait]
pub trait Answers: Send + Sync + 'static {
    /// Carries out one operation.
    ///
    /// # Errors
    /// [`ApiError`] with a stable kind.
    async fn answer(&self, op: Op) -> Result<Value, ApiError>;

    /// The data directory, if the books in it may be listed.
    fn directory(&self) -> Option<&Path> {
        None
    }
}

/// Opens the socket in `directory`, closed to other users. A socket that was left behind is
/// replaced: the caller holds the directory's lock.
///
/// # Errors
/// The operating system's, for example for a path over 107 bytes.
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

/// Serves until the task is dropped.
pub async fn serve(listener: UnixListener, service: Arc<dyn Answers>) {
    serve_with(listener, service, Extensions::default()).await;
}

pub(crate) async fn serve_with(
    listener: UnixListener,
    service: Arc<dyn Answers>,
    more: Extensions,
) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            continue;
        };
        let (service, more) = (Arc::clone(&service), more.clone());
        task::spawn(async move {
            if let Err(error) = connection(stream, service, more).await {
                tracing::debug!(%error, "control connection ended");
            }
            drop(slot);
        });
    }
}

async fn connection(
    stream: UnixStream,
    service: Arc<dyn Answers>,
    more: Extensions,
) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let (answers, mut answers_out) = mpsc::channel::<String>(IN_FLIGHT_MAX);
    let writer = task::spawn(async move {
        while let Some(line) = answers_out.recv().await {
            if write.write_all(line.as_bytes()).await.is_err() {
                return;
            }
        }
    });
    let mut reader = BufReader::new(read);
    let slots = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { break };
        let line = match read_line(&mut reader).await? {
            Line::Text(line) => line,
            Line::End => break,
            Line::TooLong => {
                let text = format!("the request exceeds {LINE_MAX_BYTES} bytes");
                let error = ApiError::new("too_long", text);
                // The connection ends here either way.
                let _ = answers.send(op::answer_line(0, Err(error))).await;
                break;
            }
        };
        if line.iter().all(u8::is_ascii_whitespace) {
            continue;
        }
        let (service, more, answers) = (Arc::clone(&service), more.clone(), answers.clone());
        task::spawn(async move {
            let (id, op) = match op::parse(&line) {
                Ok(request) => (request.id, Ok(request.op)),
                Err((id, error)) => (id, Err(error)),
            };
            // Without a response the client would go on waiting.
            let answer =
                AssertUnwindSafe(dispatch(op, &line, &*service, &more)).catch_unwind().await;
            let answer =
                answer.unwrap_or_else(|panic| Err(ApiError::failed(panic_message(&*panic))));
            // A client that went away does not want the answer.
            let _ = answers.send(op::answer_line(id, answer)).await;
            drop(slot);
        });
    }
    drop(answers);
    // Requests that are under way still get their answers written.
    let _ = writer.await;
    Ok(())
}

/// `op` is an error for the requests that are no [`Op`].
async fn dispatch(
    op: Result<Op, ApiError>,
    line: &[u8],
    service: &dyn Answers,
    more: &Extensions,
) -> Result<Value, ApiError> {
    let needs_manager = !matches!(op, Ok(Op::Events { .. } | Op::SetRebalancing { .. } | Op::Stop));
    if let Some(manual) = more.manual.as_ref().filter(|_| needs_manager) {
        wait_for_queue(manual.approvals()).await?;
    }
    let error = match op {
        Ok(op) => return service.answer(op).await,
        Err(error) => error,
    };
    if let Some(request) = Extension::parse(line) {
        return more.answer(request).await;
    }
    match DashboardRequest::parse(line).zip(service.directory()) {
        Some((request, directory)) => request.answer(directory, more).await,
        None => Err(error),
    }
}

/// One read.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    Text(Vec<u8>),
    End,
    TooLong,
}

/// Reads a line without ever holding more than the cap.
async fn read_line(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Line> {
    let mut line = Vec::new();
    loop {
        let chunk = reader.fill_buf().await?;
        if chunk.is_empty() {
            return Ok(if line.is_empty() { Line::End } else { Line::Text(line) });
        }
        let end = chunk.iter().position(|byte| *byte == b'\n');
        let taken = end.unwrap_or(chunk.len());
        if line.len().saturating_add(taken) > LINE_MAX_BYTES {
            return Ok(Line::TooLong);
        }
        line.extend_from_slice(chunk.get(..taken).unwrap_or_default());
        reader.consume(end.map_or(taken, |end| end + 1));
        if end.is_some() {
            return Ok(Line::Text(line));
        }
    }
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
        let long = vec![b'x'; LINE_MAX_BYTES + 1];
        assert_eq!(read_line(&mut long.as_slice()).await.unwrap(), Line::TooLong);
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
