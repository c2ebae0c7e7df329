//! Checks that the running agent can reload a file that a command has saved.

use super::args::Target;
use super::client::{self, TIMED_OUT};
use debal_web::ControlRequest;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const NO_RESPONSE: &str =
    "The running agent did not respond, and may not have read the file; see `debal status`.";

/// Returns a warning if an agent is running but does not respond.
pub(super) fn warning(target: &Target) -> Option<&'static str> {
    let failure = client::ask_within(target, &ControlRequest::Status, TIMEOUT).err()?;
    (failure.kind == TIMED_OUT).then_some(NO_RESPONSE)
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
        assert_eq!(warning(&target), Some(NO_RESPONSE));
        assert_eq!(agent.incoming().map_while(Result::ok).count(), 1);
    }
}
