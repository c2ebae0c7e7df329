//! Finds out whether the running agent is too old for the keys that a command has saved.

use super::args::Target;
use super::client::{self, TIMED_OUT};
use crate::api::Op;
use crate::config::table;
use std::time::{Duration, Instant};

/// The beginning of every release's warning about a file that it has refused.
const REFUSAL: &str = "Invalid configuration";
/// An agent reads a saved file after two seconds. Until then, its warning may be about the last
/// one.
const RELOAD_TIME: Duration = Duration::from_secs(3);
/// The longest that a command waits in all, whatever the agent does.
const WAIT_LIMIT: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// The reason that a running agent may not apply a saved file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    RefusesFile,
    NoResponse,
}

impl Obstacle {
    pub(super) const fn note(self) -> &'static str {
        match self {
            Self::RefusesFile => {
                "The running agent is of an older release, and refuses a key of this file. It \
                 needs a restart."
            }
            Self::NoResponse => {
                "The running agent did not respond, and may not have read the file; see `debal \
                 status`."
            }
        }
    }
}

/// Checks that a running agent takes the file, which this release has found valid. Only an agent
/// that does not list all our keys is waited for.
pub(super) fn obstacle(target: &Target) -> Option<Obstacle> {
    let started = Instant::now();
    let remaining = || WAIT_LIMIT.saturating_sub(started.elapsed());

    match client::ask_within(target, &debal_web::Request::Settings {}, WAIT_LIMIT) {
        Ok(settings) => {
            let known = settings["known_keys"].as_array();
            if known.is_some_and(|known| table::all_keys().all(|key| known.contains(&key.into()))) {
                return None;
            }
        }
        Err(failure) if failure.kind == TIMED_OUT => return Some(Obstacle::NoResponse),
        Err(_) if client::runs(target).unwrap_or(false) => {}
        Err(_) => return None,
    }

    std::thread::sleep(RELOAD_TIME.saturating_sub(started.elapsed()));
    while remaining() > POLL_PAUSE {
        let status = client::ask_within(target, &Op::Status, remaining()).unwrap_or_default();
        let mut warnings = status["warnings"].as_array().into_iter().flatten();
        if warnings.any(|warning| warning.as_str().is_some_and(|text| text.starts_with(REFUSAL))) {
            return Some(Obstacle::RefusesFile);
        }
        std::thread::sleep(POLL_PAUSE.min(remaining()));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn an_agent_that_hangs_gets_one_request_and_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let agent = UnixListener::bind(&socket).unwrap();
        agent.set_nonblocking(true).unwrap();

        let target = Target { socket: Some(socket), ..Target::default() };
        assert_eq!(obstacle(&target), Some(Obstacle::NoResponse));
        assert_eq!(agent.incoming().map_while(Result::ok).count(), 1);
    }
}
