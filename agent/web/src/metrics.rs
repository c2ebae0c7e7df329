//! The Prometheus endpoint of the agent and of the fee daemon.
//!
//! A metric's name consists of `debal_`, its subject, its unit, and `_total` for a counter. The
//! agent and the fee daemon must use the same name for the same metric.

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use tokio::net::TcpListener;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// An empty registry whose metrics get the common prefix.
pub fn registry() -> Registry {
    Registry::with_prefix("debal")
}

/// Encodes all metrics in the OpenMetrics text format.
///
/// # Errors
/// A metric cannot be encoded.
pub fn text(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    Ok(text)
}

/// Answers `GET /metrics` with the result of `scrape`, until the future is dropped.
pub async fn serve<F, T>(listener: TcpListener, scrape: F)
where
    F: Fn() -> T + Send + Sync + 'static,
    T: Future<Output = String> + Send,
{
    let scrape = Arc::new(scrape);
    let metrics = move || async move { ([(header::CONTENT_TYPE, OPENMETRICS)], scrape().await) };

    let router = Router::new()
        .route("/metrics", get(metrics))
        .fallback((StatusCode::NOT_FOUND, "the metrics are at /metrics\n"));
    crate::http::serve_public(listener, router).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    async fn start() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, || async { "x 1\n".to_owned() }));
        address
    }

    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn a_scrape_is_answered_and_anything_else_is_not_found() {
        let address = start().await;
        let text = get(address, "/metrics?a=b").await;
        assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
        assert!(text.contains(OPENMETRICS) && text.ends_with("\r\n\r\nx 1\n"), "{text}");

        assert!(get(address, "/").await.starts_with("HTTP/1.1 404"));
        assert!(get(address, "/metricsx").await.starts_with("HTTP/1.1 404"));
    }

    #[tokio::test]
    async fn silent_clients_delay_a_scrape_only_until_they_time_out() {
        let address = start().await;
        let mut silent = Vec::new();
        for _ in 0..8 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }

        assert!(get(address, "/metrics").await.starts_with("HTTP/1.1 200"));
        assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0);
    }
}
