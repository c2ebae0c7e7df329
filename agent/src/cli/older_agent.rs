//! Finds out whether the running agent is too old for the keys that a command has saved.

use super::args::Target;
use super::client;
use crate::api::Op;
use crate::config::table;
use std::time::{Duration, Instant};

pub(super) const NEEDS_RESTART: &str = "The running agent is of an older release, and refuses a \
                                        key of this file. It needs a restart.";
/// The beginning of every release's warning about a file that it has refused.
const REFUSAL: &str = "Invalid configuration";
/// An agent reads a saved file after two seconds.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);
const RELOAD_POLL: Duration = Duration::from_millis(200);

/// Whether a running agent refuses the file, which this release has found valid. Only one that
/// does not list all our keys is waited for.
pub(super) fn refuses_file(target: &Target) -> bool {
    let settings = client::ask(target, &debal_web::Request::Settings {}).unwrap_or_default();
    let known = settings["known_keys"].as_array();
    if known.is_some_and(|known| table::all_keys().all(|key| known.contains(&key.into()))) {
        return false;
    }

    let deadline = Instant::now() + RELOAD_TIMEOUT;
    while Instant::now() < deadline {
        let Ok(status) = client::ask(target, &Op::Status) else { return false };
        let mut warnings = status["warnings"].as_array().into_iter().flatten();
        if warnings.any(|warning| warning.as_str().is_some_and(|text| text.starts_with(REFUSAL))) {
            return true;
        }
        std::thread::sleep(RELOAD_POLL);
    }
    false
}
