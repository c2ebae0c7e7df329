//! Finds out whether the running agent is too old for the keys that a command has saved.

use super::args::Target;
use super::client;
use crate::api::Op;
use crate::config::table;
use serde_json::Value;
use std::time::Duration;

pub(super) const NEEDS_RESTART: &str = "The running agent is of an older release, and refuses a \
                                        key of this file. It needs a restart.";
/// The beginning of every release's warning about a file that it has refused.
const REFUSAL: &str = "Invalid configuration";
/// An agent reads a saved file after two seconds. Until then, its warning may be about the last
/// one.
const RELOAD_TIME: Duration = Duration::from_secs(3);
/// A busy agent gets this many further seconds.
const LATE_POLLS: u32 = 2;

/// Whether a running agent refuses the file, which this release has found valid. Only one that
/// does not list all our keys is waited for.
pub(super) fn refuses_file(target: &Target) -> bool {
    let is_running = || client::ask(target, &Op::Status).is_ok();
    let settings = match client::ask(target, &debal_web::Request::Settings {}) {
        Ok(settings) => settings,
        Err(_) if is_running() => Value::Null,
        Err(_) => return false,
    };
    let known = settings["known_keys"].as_array();
    if known.is_some_and(|known| table::all_keys().all(|key| known.contains(&key.into()))) {
        return false;
    }

    (0..=LATE_POLLS).any(|poll| {
        std::thread::sleep(if poll == 0 { RELOAD_TIME } else { Duration::from_secs(1) });
        let status = client::ask(target, &Op::Status).unwrap_or_default();
        let mut warnings = status["warnings"].as_array().into_iter().flatten();
        warnings.any(|warning| warning.as_str().is_some_and(|text| text.starts_with(REFUSAL)))
    })
}
