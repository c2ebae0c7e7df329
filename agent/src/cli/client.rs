//! Finds the control socket of a running agent, and makes calls to it for the commands.

use super::args::Target;
use super::{Failure, locate};
use crate::api::{JOB_PREFIX, MAX_JOB_BYTES};
use crate::config::volume::data_dir_in;
use crate::config::{AgentConfig, Sources};
use crate::liquidity::jobs::{Caller, JobRequest};
use crate::store::SOCKET_NAME;
use debal_web::{ControlClient, ControlError, ControlRequest};
use serde_json::Value;
use std::cell::Cell;
use std::io::{ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

/// While the agent has not responded, a terminal shows the elapsed time at this interval.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for an agent to accept a job, or to end it after a stop.
const JOB_TIMEOUT: Duration = Duration::from_secs(60);
/// The kind of the failure after which the agent may still carry the request out.
pub(super) const TIMED_OUT: &str = "timeout";

/// The longest wait for a response. Each exceeds the agent's own limits for that request.
const fn timeout(request: &ControlRequest) -> Duration {
    use ControlRequest::*;
    Duration::from_secs(match request {
        Status | Why { .. } | Approvals | Audit | SetRebalancing { .. } | Drain { .. } | Stop => 20,
        GroupCreate { .. }
        | GroupJoin { .. }
        | GroupLeave { .. }
        | EndRing { .. }
        | Rebates { .. }
        | TestMessage => 300,
        _ => 60,
    })
}

/// Sends a request to the agent that `target` names, and returns its answer.
pub fn ask(target: &Target, request: &ControlRequest) -> Result<Value, Failure> {
    ask_within(target, request, Duration::MAX)
}

/// Sends a request like [`ask`], but waits no longer than `limit`.
pub(super) fn ask_within(
    target: &Target,
    request: &ControlRequest,
    limit: Duration,
) -> Result<Value, Failure> {
    let client = ControlClient::new(socket_of(target)?);
    let call = with_progress(client.call(request, timeout(request).min(limit)));

    // The call gets its own thread, because some commands are already running in a runtime.
    let run = || crate::task::block_on(call).map_err(Failure::failed)?.map_err(failure);
    std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Whether an agent is listening on the socket that `target` names.
pub fn is_running(target: &Target) -> Result<bool, Failure> {
    Ok(ControlClient::new(socket_of(target)?).is_listening())
}

/// One line of the agent's answer to a job.
#[derive(serde::Deserialize)]
struct JobLine {
    progress: Option<String>,
    ok: Option<Result<Value, Failure>>,
    error: Option<Value>,
}

/// Sends a job, such as a rebalance, to the agent, and shows its progress. If the caller requests a
/// stop, that is passed on, and the agent's result is still awaited.
pub(super) async fn run_job(
    socket: &Path,
    request: &JobRequest,
    caller: &Caller,
) -> Result<Value, Failure> {
    let request = serde_json::to_string(request).map_err(Failure::failed)?;
    let request = format!("{JOB_PREFIX}\"id\":1,\"request\":{request}}}\n");
    if request.len() > MAX_JOB_BYTES {
        let mebibytes = MAX_JOB_BYTES >> 20;
        return Err(Failure::invalid(format!("the rules and their lists exceed {mebibytes} MiB")));
    }

    let stream = UnixStream::connect(socket).await.map_err(|error| no_agent(socket, &error))?;
    let (read, mut write) = stream.into_split();
    let lost = |error| failure(ControlError::Closed { op: String::new(), error });
    let is_accepted = Cell::new(false);

    // Sends the job, and passes a stop on by closing the write half. It ends only if the agent then
    // does not finish in time.
    let send = async {
        // An agent that refuses a long line closes the connection, and its answer says why.
        let _ = write.write_all(request.as_bytes()).await;
        caller.stop.after(Duration::ZERO).await;
        let _ = write.shutdown().await;
        tokio::time::sleep(JOB_TIMEOUT).await;
    };

    // Ends only if the agent sends no first line in time.
    let unanswered = async {
        tokio::time::sleep(JOB_TIMEOUT).await;
        if is_accepted.get() {
            std::future::pending::<()>().await;
        }
    };

    let receive = async {
        let mut lines = BufReader::new(read).lines();
        loop {
            let line = lines.next_line().await.map_err(lost)?;
            let line = line.ok_or_else(|| lost(ErrorKind::UnexpectedEof.into()))?;
            is_accepted.set(true);
            match serde_json::from_str(&line).map_err(Failure::failed)? {
                JobLine { ok: Some(result), .. } => return result,
                JobLine { error: Some(error), .. } => return Err(job_refusal(&error)),
                JobLine { progress, .. } => (caller.print)(&progress.unwrap_or_default()),
            }
        }
    };

    tokio::select! {
        result = receive => result,
        () = async { tokio::select! { () = send => {}, () = unanswered => {} } } => {
            Err(failure(ControlError::Timeout { op: String::new(), timeout: JOB_TIMEOUT }))
        }
    }
}

/// Converts the agent's refusal of a job. An agent that cannot parse the job is of another release.
/// The command then fails, because it must not run the job itself beside a running agent.
fn job_refusal(error: &Value) -> Failure {
    match error["kind"].as_str().unwrap_or_default() {
        "bad_request" | "too_long" => Failure::failed(
            "nothing was changed, because the running agent is of another release; restart it",
        ),
        kind => {
            super::failure_of_kind(kind, error["message"].as_str().unwrap_or_default().to_owned())
        }
    }
}

async fn with_progress<T>(call: impl Future<Output = T>) -> T {
    if !std::io::stderr().is_terminal() {
        return call.await;
    }

    let started = Instant::now();
    let mut call = std::pin::pin!(call);
    let mut is_progress_shown = false;
    loop {
        if let Ok(result) = tokio::time::timeout(PROGRESS_INTERVAL, &mut call).await {
            if is_progress_shown {
                eprintln!();
            }
            return result;
        }
        eprint!("\rwaiting for the agent ... {} s", started.elapsed().as_secs());
        is_progress_shown = true;
    }
}

fn failure(error: ControlError) -> Failure {
    match error {
        ControlError::Connect { path, error } => no_agent(&path, &error),
        ControlError::Refused { refusal, .. } => {
            crate::cli::failure_of_kind(&refusal.kind, refusal.message)
        }
        ControlError::Timeout { timeout, .. } => {
            let text = format!(
                "the agent did not respond within {} s, but may still carry out the request; \
                 check its log, and restart it",
                timeout.as_secs()
            );
            crate::cli::failure_of_kind(TIMED_OUT, text)
        }
        ControlError::Closed { error, .. } => Failure::failed(format!(
            "lost the connection to the agent: {error}; check its log and `debal status`"
        )),
        ControlError::Malformed { error, .. } => {
            Failure::failed(format!("invalid response from the agent: {error}"))
        }
    }
}

/// The agent's data directory.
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

/// The control socket: the one that `--socket` names, or else the one in the data directory.
pub(crate) fn socket_of(target: &Target) -> Result<PathBuf, Failure> {
    if let Some(socket) = &target.socket {
        return Ok(socket.clone());
    }
    if let (Some(file), None) = (&target.config, &target.data_dir) {
        let config = AgentConfig::load(Sources::with_environment(Some(file.clone())))?;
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

    #[tokio::test]
    async fn the_wait_for_a_silent_agent_ends_even_inside_a_runtime() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join(SOCKET_NAME);
        let _agent = std::os::unix::net::UnixListener::bind(&socket).unwrap();

        let target = Target { socket: Some(socket), data_dir: None, config: None };
        let answer = ask_within(&target, &ControlRequest::Status, Duration::from_millis(20));
        assert_eq!(answer.unwrap_err().kind, TIMED_OUT);
    }
}
