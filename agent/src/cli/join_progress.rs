//! Shows the stages of `debal group join`, which can take minutes over Tor.

use super::args::Target;
use super::group::selection::Selection;
use super::{Failure, client};
use debal_web::{ControlRequest, InvitationText};
use serde_json::Value;
use std::io::IsTerminal as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);

/// Sends the request to join, and prints each new stage to standard error until it is answered.
pub(super) fn join(
    target: &Target,
    group: &Selection,
    invitation: String,
) -> Result<Value, Failure> {
    // Nothing is sent on this channel. Dropping `joining` ends the thread that polls.
    let (joining, ended) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut shown = String::new();
            while ended.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                let status = client::ask(target, &ControlRequest::GroupStatus { group: None })
                    .unwrap_or_default();
                let mut groups = status["groups"].as_array().into_iter().flatten().chain([&status]);
                let stage = groups.find_map(|group| group["join_progress"].as_str());
                if let Some(stage) = stage.filter(|stage| *stage != shown) {
                    // On a terminal, first erase the line "waiting for the agent ... N s".
                    let clear = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
                    eprintln!("{clear}{} ...", debal_text::visible(stage));
                    stage.clone_into(&mut shown);
                }
            }
        });
        let answer = group.send(
            target,
            &ControlRequest::GroupJoin { group: None, invitation: InvitationText(invitation) },
        );
        drop(joining);
        answer
    })
}
