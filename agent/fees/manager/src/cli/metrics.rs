//! The daemon's figures for Prometheus, over HTTP on an address that somebody chose.
//!
//! It must never listen beyond this machine without saying so.

use crate::FeeMetrics;
use crate::cli::failure::Failure;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// Binds what `--metrics` names: `HOST:PORT`, or a port on this machine alone.
pub async fn bind(text: &str) -> Result<(TcpListener, String), Failure> {
    let wrong = |why: String| Failure::of(2, "usage", format!("--metrics {text}: {why}"));
    let address: SocketAddr = match text.parse::<u16>() {
        Ok(port) => (IpAddr::V4(Ipv4Addr::LOCALHOST), port).into(),
        Err(_) => text.parse().map_err(|_| wrong("expected PORT or ADDRESS:PORT".to_owned()))?,
    };
    let listener = TcpListener::bind(address).await.map_err(|error| wrong(error.to_string()))?;
    let bound = listener.local_addr().map_err(|error| wrong(error.to_string()))?;
    let mut said = format!("metrics at http://{bound}/metrics\n");
    if !bound.ip().is_loopback() {
        said += "warning: the metrics are reachable from other machines\n";
    }
    Ok((listener, said))
}

/// Answers scrapes for as long as the runtime lasts.
pub fn serve(listener: TcpListener, metrics: &FeeMetrics, every: Duration) {
    let mut registry = debal_web::metrics::registry();
    metrics.register(&mut registry, every);
    let text = move || std::future::ready(debal_web::metrics::text(&registry).unwrap_or_default());
    tokio::spawn(debal_web::metrics::serve(listener, text));
}
