//! `debal stop`, `pause`, `resume` and `drain`.

use super::args::Target;
use super::{CommandOutput, Failure, client};
use crate::api::PAUSED;
use crate::store::DataDir;
use debal_web::ControlRequest;
use serde_json::json;
use std::io::IsTerminal;
use std::time::Duration;

/// The longest wait for the agent to exit. A stopping agent waits only a few seconds for its open
/// payments.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// An HTLC may be pending for hours, so a check every second is enough.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `debal stop`, and waits until the agent has exited.
pub fn stop(target: &Target) -> Result<CommandOutput, Failure> {
    let directory = client::directory_of(target).ok().map(DataDir::new);
    let was_running = client::is_running(target).unwrap_or(false);
    let answer = match client::ask(target, &ControlRequest::Stop) {
        // An idle agent can exit before its response is written. The wait below decides.
        Err(_) if was_running => json!({}),
        answer => answer?,
    };

    let mut waited = Duration::ZERO;
    // If `target` names no agent, it is found by its socket, which is gone once it has stopped. An
    // error therefore counts as stopped.
    while client::is_running(target).unwrap_or(false) {
        if waited >= STOP_TIMEOUT {
            let seconds = STOP_TIMEOUT.as_secs();
            let text = format!(
                "the agent is still running {seconds} s after the stop request; see its log"
            );
            return Err(Failure::failed(text));
        }
        std::thread::sleep(STOP_POLL_INTERVAL);
        waited += STOP_POLL_INTERVAL;
    }

    let mut text = "stopped\n".to_owned();
    text.extend(directory.as_ref().and_then(super::announced_limits::remaining_note));
    Ok(CommandOutput::new(answer, text))
}

/// Runs `debal pause`, or `debal resume` if `off` is set.
pub(super) fn pause(target: &Target, off: bool) -> Result<CommandOutput, Failure> {
    match client::ask(target, &ControlRequest::SetRebalancing { enabled: off }) {
        Err(failure) if failure.kind == client::TIMED_OUT && !off => {
            return Err(store_pause(target, failure));
        }
        answer => answer?,
    };

    let text = if off {
        "rebalancing resumed\n".to_owned()
    } else {
        format!("{PAUSED}\nThe pause lasts until `debal resume`, also after a restart.\n")
    };
    Ok(CommandOutput::new(json!({ "rebalancing": off }), text))
}

/// Stores a pause for an agent that does not respond, and says so in the failure's message.
fn store_pause(target: &Target, mut failure: Failure) -> Failure {
    let Ok(socket) = client::socket_of(target) else { return failure };
    let directory = DataDir::new(socket.with_file_name(""));
    if directory.store_pause(true).is_ok() {
        failure.message += ". The pause is stored, and applies after a restart";
    }
    failure
}

/// Runs `debal drain`, and waits until no payment is pending. With `off`, ends the drain.
pub fn drain(target: &Target, off: bool) -> Result<CommandOutput, Failure> {
    let answer = client::ask(target, &ControlRequest::Drain { on: !off })?;
    if off {
        let text = if answer["paused"] == true {
            "no longer draining, but still paused; `debal resume` ends that\n"
        } else {
            "cycles and payments resumed\n"
        };
        return Ok(CommandOutput::new(json!({ "draining": false }), text.to_owned()));
    }

    let shows_progress = std::io::stderr().is_terminal();
    loop {
        let audit = client::ask(target, &ControlRequest::Audit)?;
        let open = audit["open_transfers"].as_array().map_or(0, Vec::len);
        if open == 0 {
            let text = "drained: nothing is pending. Run `debal stop` to stop the agent, or `debal \
                        drain --off` to resume\n";
            return Ok(CommandOutput::new(json!({ "draining": true, "open": 0 }), text.to_owned()));
        }
        if shows_progress {
            eprint!("\rwaiting for {open} open transfers ...");
        }
        std::thread::sleep(DRAIN_POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::net::UnixListener;

    #[test]
    fn an_agent_that_exits_before_it_responds_has_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join(crate::api::SOCKET_NAME);
        let listener = UnixListener::bind(&socket).unwrap();
        let path = socket.clone();
        let agent = std::thread::spawn(move || {
            for stream in listener.incoming().map(Result::unwrap) {
                // The command first connects without a request, to see whether an agent runs.
                if BufReader::new(&stream).lines().next().is_some() {
                    return std::fs::remove_file(path).unwrap();
                }
            }
        });
        let target = Target { socket: Some(socket), data_dir: None, config: None };
        assert!(stop(&target).is_ok_and(|shown| shown.text == "stopped\n"));
        agent.join().unwrap();
        assert!(stop(&target).is_err());
    }
}
