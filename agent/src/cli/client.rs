//! One request to a running agent over its control socket.
//!
//! It must never try again by itself: a payment asked for twice could be paid twice.

use super::args::Target;
use super::{Failure, locate};
use crate::config::volume::data_dir_in;
use crate::config::{AgentConfig, Sources};
use crate::store::SOCKET_NAME;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{ErrorKind, IsTerminal, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Longest answer accepted.
const ANSWER_MAX_BYTES: usize = 64 << 20;
/// After this long without an answer, a person is told that the agent is still at it.
const PATIENCE: Duration = Duration::from_secs(2);
/// The kind of the failure after which the agent may still carry the request out.
pub(super) const TIMED_OUT: &str = "timeout";

/// The longest wait for a response. Each exceeds the agent's own limits for that request.
fn timeout(op: &str) -> Duration {
    Duration::from_secs(match op {
        "status" | "why" | "approvals" | "audit" | "set_rebalancing" | "drain" | "stop" => 20,
        "group_create" | "group_join" | "group_leave" | "end_ring" | "rebates" | "test_message" => {
            300
        }
        _ => 60,
    })
}

/// Sends `op` to the agent that `target` names and returns its answer.
///
/// # Errors
/// [`Failure`] with the next step.
pub fn ask(target: &Target, op: &impl Serialize) -> Result<Value, Failure> {
    ask_within(target, op, Duration::MAX)
}

/// Sends `op` like [`ask`], but waits no longer than `limit`.
pub(super) fn ask_within(
    target: &Target,
    op: &impl Serialize,
    limit: Duration,
) -> Result<Value, Failure> {
    let path = socket_of(target)?;
    let mut stream = UnixStream::connect(&path).map_err(|error| no_agent(&path, &error))?;
    let mut request = serde_json::to_value(op).map_err(|e| Failure::failed(e.to_string()))?;
    request["id"] = json!(1);
    let timeout = timeout(request["op"].as_str().unwrap_or_default()).min(limit);
    let lost = |error: std::io::Error| {
        if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock) {
            let text = format!(
                "the agent did not respond within {} s, but may still carry out the request; \
                 check its log, and restart it",
                timeout.as_secs()
            );
            return Failure::of_kind(TIMED_OUT, text);
        }
        Failure::failed(format!(
            "lost the connection to the agent: {error}; check its log and `debal status`"
        ))
    };
    stream.set_write_timeout(Some(timeout)).map_err(lost)?;
    stream.write_all(format!("{request}\n").as_bytes()).map_err(lost)?;
    let line = read_line(&mut stream, timeout).map_err(lost)?;
    let mut answer: Value = serde_json::from_slice(&line)
        .map_err(|error| Failure::failed(format!("invalid response from the agent: {error}")))?;
    if let Some(error) = answer.get("error") {
        let text = |name: &str| error[name].as_str().unwrap_or("unknown").to_owned();
        return Err(Failure::of_kind(&text("kind"), text("message")));
    }
    Ok(answer["ok"].take())
}

/// Whether an agent still answers there.
///
/// # Errors
/// As [`ask`], if it is not known where.
pub fn runs(target: &Target) -> Result<bool, Failure> {
    Ok(UnixStream::connect(socket_of(target)?).is_ok())
}

fn read_line(stream: &mut UnixStream, timeout: Duration) -> std::io::Result<Vec<u8>> {
    stream.set_read_timeout(Some(PATIENCE.min(timeout)))?;
    let started = Instant::now();
    let shown = std::io::stderr().is_terminal();
    let mut line = Vec::new();
    let mut has_waited = false;
    let mut chunk = [0; 16 * 1024];
    loop {
        match stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(read) => line.extend_from_slice(chunk.get(..read).unwrap_or_default()),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                has_waited = true;
                let waited = started.elapsed();
                let remaining = timeout.saturating_sub(waited);
                if shown {
                    let end = if remaining.is_zero() { "\n" } else { "" };
                    eprint!("\rwaiting for the agent ... {} s{end}", waited.as_secs());
                }
                if remaining.is_zero() {
                    return Err(ErrorKind::TimedOut.into());
                }
                stream.set_read_timeout(Some(PATIENCE.min(remaining)))?;
                continue;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        }
        if line.ends_with(b"\n") {
            if shown && has_waited {
                eprintln!();
            }
            return Ok(line);
        }
        if line.len() > ANSWER_MAX_BYTES {
            return Err(std::io::Error::other("the response is too large"));
        }
    }
}

/// The agent's data directory.
///
/// # Errors
/// [`Failure`] with the next step.
pub(crate) fn directory_of(target: &Target) -> Result<PathBuf, Failure> {
    if let Some(directory) = &target.data_dir {
        return Ok(data_dir_in(directory.clone()));
    }
    if target.socket.is_none() && target.config.is_none() {
        return locate::data_dir()
            .ok_or_else(|| Failure::failed("specify the data directory with --data-dir DIR"));
    }
    Ok(socket_of(target)?.parent().unwrap_or(Path::new("")).to_owned())
}

/// The socket: named, or in the data directory that was named, configured, or worked in.
///
/// # Errors
/// [`Failure`] with the next step.
pub(crate) fn socket_of(target: &Target) -> Result<PathBuf, Failure> {
    if let Some(socket) = &target.socket {
        return Ok(socket.clone());
    }
    if let (Some(file), None) = (&target.config, &target.data_dir) {
        let environment = std::env::vars().collect();
        let sources = Sources { file: Some(file.clone()), environment, flags: Vec::new() };
        let config = AgentConfig::load(sources).map_err(|e| Failure::invalid(e.to_string()))?;
        return Ok(config.data_dir.join(SOCKET_NAME));
    }
    let named = target.data_dir.clone().map(|directory| data_dir_in(directory).join(SOCKET_NAME));
    named.or_else(locate::socket).ok_or_else(|| {
        let text =
            "no agent is running in this directory; specify its data directory with --data-dir DIR";
        Failure::failed(text)
    })
}

fn no_agent(path: &Path, error: &std::io::Error) -> Failure {
    let path = path.display();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => Failure::failed(format!(
            "no agent is listening at {path}; start it with `debal agent`, or check --data-dir"
        )),
        ErrorKind::PermissionDenied => Failure::failed(format!(
            "{path} belongs to another user; run this as the user who runs the agent"
        )),
        _ => Failure::failed(format!("{path}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_a_silent_agent_ends() {
        let (mut client, _agent) = UnixStream::pair().unwrap();
        assert_eq!(read_line(&mut client, PATIENCE).unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
