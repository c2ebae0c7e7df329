//! Serves the daemon's Prometheus metrics over HTTP.
//!
//! An address that other machines can reach causes a warning.

use crate::FeeMetrics;
use debal_text::Failure;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// Binds the address of `--metrics`: `HOST:PORT`, or a port on localhost. Also returns the lines to
/// log.
pub async fn bind(text: &str) -> Result<(TcpListener, String), Failure> {
    let usage_error = |why: String| Failure::usage(format!("--metrics {text}: {why}"));
    let address: SocketAddr = match text.parse::<u16>() {
        Ok(port) => (IpAddr::V4(Ipv4Addr::LOCALHOST), port).into(),
        Err(_) => {
            text.parse().map_err(|_| usage_error("expected PORT or ADDRESS:PORT".to_owned()))?
        }
    };

    let listener =
        TcpListener::bind(address).await.map_err(|error| usage_error(error.to_string()))?;
    let bound = listener.local_addr().map_err(|error| usage_error(error.to_string()))?;
    let mut message = format!("metrics at http://{bound}/metrics\n");
    if !bound.ip().is_loopback() {
        message += "warning: the metrics are reachable from other machines\n";
    }
    Ok((listener, message))
}

/// Serves the metrics until the runtime ends.
pub fn serve(listener: TcpListener, metrics: &FeeMetrics, interval: Duration) {
    let mut registry = debal_web::metrics::registry();
    metrics.register(&mut registry, interval);
    let text = move || std::future::ready(debal_web::metrics::text(&registry).unwrap_or_default());
    tokio::spawn(debal_web::metrics::serve(listener, text));
}
