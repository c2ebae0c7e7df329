//! The configuration of fee rules, the dashboard and metrics.

use super::raw::ConfigError;
use super::reader::Reader;
use debal_fees_manager::AutoRollback;
use debal_lightning::breaker::Breaker;
use debal_web::Secret;
use std::net::{SocketAddr, ToSocketAddrs};

/// The dashboard's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebConfig {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The host names under which a proxy or Tor serves the page.
    pub hosts: Vec<String>,
    /// A password that logs in, as an alternative to a link.
    pub password: Option<Secret>,
}

/// The options with which the agent runs the fee rules.
#[derive(Clone, Debug)]
pub(crate) struct FeeOptions {
    pub(crate) auto_rollback: bool,
    pub(crate) breaker: Option<Breaker>,
    /// The period from which demand is estimated.
    pub(crate) window_days: u32,
}

impl FeeOptions {
    pub(crate) const fn rollback(&self) -> AutoRollback {
        if self.auto_rollback { AutoRollback::On } else { AutoRollback::Off }
    }

    pub(super) fn read(read: &Reader) -> Result<Self, ConfigError> {
        let key = "fees.circuitbreaker";
        let address = Some(read.text(key)).filter(|address| !address.is_empty());
        let breaker = address.map(|address| Breaker::new(&address)).transpose();
        Ok(Self {
            auto_rollback: read.switch("fees.auto_rollback"),
            breaker: breaker.map_err(|_| read.wrong(key, "host:port"))?,
            window_days: match read.is_set("fees.demand_days") {
                true => read.whole32("fees.demand_days"),
                false => debal_fees::learn::traffic::WINDOW_DAYS,
            },
        })
    }
}

pub(crate) fn web(read: &Reader) -> Result<Option<WebConfig>, ConfigError> {
    let Some(listen) = socket_address(read, "web.listen")? else { return Ok(None) };
    let hosts: Vec<String> =
        read.list("web.hosts").iter().map(|host| host_of(host).to_owned()).collect();
    let password = Some(read.text("web.password")).filter(|text| !text.is_empty());
    for (is_used, setting) in [
        (read.switch("web.admin"), "web.admin"),
        (hosts.iter().any(|host| host == "*"), "\"*\" in web.hosts"),
    ] {
        if is_used && password.is_none() {
            return Err(ConfigError::Invalid(format!("{setting} requires web.password")));
        }
    }
    Ok(Some(WebConfig { listen, hosts, password: password.map(Secret::new) }))
}

/// The host of a URL, with its port. A bare host name stays as it is.
fn host_of(text: &str) -> &str {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    rest.split(['/', '?', '#']).next().unwrap_or(rest).trim()
}

/// Resolves a key's `host:port`; `None` if it is not set.
pub(super) fn socket_address(read: &Reader, key: &str) -> Result<Option<SocketAddr>, ConfigError> {
    let text = read.text(key);
    if text.is_empty() {
        return Ok(None);
    }
    let resolved = text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
    resolved.map(Some).ok_or_else(|| read.wrong(key, "host:port"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_host_may_be_written_as_the_dashboards_url() {
        let written = ["https://node.example:8443/debal/", "node.example/", "[::1]:80"];
        assert_eq!(written.map(super::host_of), ["node.example:8443", "node.example", "[::1]:80"]);
    }
}
