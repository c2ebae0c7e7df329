//! The Prometheus endpoint of the agent and of the fee daemon.
//!
//! A metric is called `debal_`, its subject, its unit, and `_total` if it only grows. It must never
//! have one name in the agent and another in the daemon.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod http;

pub use http::serve;

use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

/// An empty registry whose metrics get the common prefix.
#[must_use]
pub fn registry() -> Registry {
    Registry::with_prefix("debal")
}

/// What a scrape is answered with.
///
/// # Errors
/// A metric that cannot be encoded.
pub fn text(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    Ok(text)
}
