//! `debal agent --wait-for-config`, which waits for a valid configuration instead of exiting.
//!
//! An app store's user sees no exit code, so a notice is served on the dashboard's port meanwhile.

use super::Failure;
use super::node_books::block_on;
use crate::shutdown::Signals;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::interval;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The notice needs no login, so it omits the error, which can quote the configuration file.
const NOTICE: &str = "DEBAL is not running, because its configuration cannot be used.\n\n\
    The app's log names the error. Correct debal.toml in the app's data directory, or replace it \
    with last-config.toml, the last file that was in force. DEBAL then starts by itself.\n";

/// Repeats `load` until it succeeds, or a signal arrives.
pub(super) fn until_valid<T>(
    mut failure: Failure,
    load: impl Fn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let address = std::env::var("DEBAL_WEB_LISTEN").ok();
    let Some(address) = address.and_then(|text| text.parse::<SocketAddr>().ok()) else {
        return Err(failure);
    };
    block_on(async {
        let Ok(listener) = TcpListener::bind(address).await else { return Err(failure) };
        let Ok(mut signals) = Signals::install() else { return Err(failure) };
        let mut server = std::pin::pin!(debal_web::serve_unavailable(listener, NOTICE));

        let mut retries = interval(RETRY_INTERVAL);
        let mut logged = String::new();
        loop {
            if failure.message != logged {
                logged.clone_from(&failure.message);
                let failure = Failure::invalid(format!("{logged}; waiting for a correction"));
                super::report(failure, "debal", false);
            }
            tokio::select! {
                _ = signals.next() => return Err(failure),
                () = &mut server => return Err(failure),
                _ = retries.tick() => match load() {
                    Ok(loaded) => return Ok(loaded),
                    Err(again) => failure = again,
                },
            }
        }
    })
}
