//! `debal agent --wait-for-config`. The owner of a box sees no exit code, only the app's page.

use super::Failure;
use super::node_books::block_on;
use crate::shutdown::Signals;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, timeout};

const RETRY_EVERY: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_MAX_BYTES: u64 = 16 * 1024;
/// Nobody has logged in, so it must not quote the error, which can quote the file.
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
        let mut retries = interval(RETRY_EVERY);
        let mut logged = String::new();
        loop {
            if failure.message != logged {
                logged.clone_from(&failure.message);
                let _ =
                    Failure::invalid(format!("{logged}; waiting for a correction")).report(false);
            }
            tokio::select! {
                _ = signals.next() => return Err(failure),
                Ok((stream, _)) = listener.accept() => {
                    // A browser that has gone needs no notice.
                    let _ = timeout(REQUEST_TIMEOUT, send_notice(stream)).await;
                }
                _ = retries.tick() => match load() {
                    Ok(loaded) => return Ok(loaded),
                    Err(again) => failure = again,
                },
            }
        }
    })
}

async fn send_notice(mut stream: TcpStream) -> std::io::Result<()> {
    let mut request = Vec::new();
    let mut head = (&mut stream).take(REQUEST_MAX_BYTES);
    while !request.ends_with(b"\r\n\r\n") && head.read_buf(&mut request).await? > 0 {}
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         Refresh: 5\r\nConnection: close\r\n\r\n{NOTICE}",
        NOTICE.len()
    );
    stream.write_all(response.as_bytes()).await
}
