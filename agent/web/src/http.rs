//! Runs axum routers on hyper, with limits that `axum::serve` does not offer.

use axum::Router;
use axum::http::{StatusCode, header};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const MAX_HEAD_BYTES: usize = 16 * 1024;
const MAX_HEADERS: usize = 64;
const HEAD_TIMEOUT: Duration = Duration::from_secs(15);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The limits of [`serve_public`], whose clients never log in.
const MAX_PUBLIC_CONNECTIONS: usize = 8;
const PUBLIC_CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of an HTTP/1.1 connection, which limit the size and duration of a request's head.
pub(crate) fn connection_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS);
    builder
}

/// Waits for a connection. Errors, such as a lack of file descriptors, are retried.
pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Serves one request per connection, until the future is dropped.
pub(crate) async fn serve_public(listener: TcpListener, router: Router) {
    let permits = Arc::new(Semaphore::new(MAX_PUBLIC_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let stream = TokioIo::new(accept(&listener).await);
        let connection = connection_builder()
            .keep_alive(false)
            .half_close(true)
            .serve_connection(stream, TowerToHyperService::new(router.clone()));

        tokio::spawn(async move {
            // A slow or broken client loses only its own response.
            let _ = timeout(PUBLIC_CONNECTION_TIMEOUT, connection).await;
            drop(permit);
        });
    }
}

/// Answers every request with the status 503 and `notice`, until the future is dropped. Browsers
/// reload the page every five seconds.
pub async fn serve_unavailable(listener: TcpListener, notice: &'static str) {
    let response = (StatusCode::SERVICE_UNAVAILABLE, [(header::REFRESH, "5")], notice);
    serve_public(listener, Router::new().fallback(response)).await;
}
