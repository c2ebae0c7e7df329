//! The configuration of fee rules, the dashboard and metrics.

use super::raw::{ConfigError, Value};
use super::reader::Reader;
use debal_lightning::breaker::Breaker;
use debal_web::Secret;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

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

/// The fee rules, and the parameters with which rebalances are valued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeesConfig {
    /// The rule file.
    pub rules: PathBuf,
    /// The parameters of the valuation.
    pub model: Valuation,
}

/// The parameters with which a rebalance is valued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Valuation {
    /// The hours over which its expected fee income is counted.
    pub horizon_h: u32,
    /// The days over which demand is observed.
    pub demand_days: u32,
    /// The minimum profit, as a share of its value.
    pub margin_ppm: u32,
}

/// The optional parts of a pass of the fee rules.
#[derive(Clone, Debug)]
pub(crate) struct FeeOptions {
    pub(crate) auto_rollback: bool,
    pub(crate) breaker: Option<Breaker>,
    /// The period from which demand is estimated.
    pub(crate) window_days: u32,
}

impl FeeOptions {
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
    let text = read.text("web.listen");
    if text.is_empty() {
        return Ok(None);
    }
    let listen = text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
    let listen = listen.ok_or_else(|| read.wrong("web.listen", "host:port"))?;
    let hosts: Vec<String> = match read.value("web.hosts") {
        Some(Value::List(hosts)) => hosts.iter().map(|host| host_of(host).to_owned()).collect(),
        _ => Vec::new(),
    };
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

pub(crate) fn metrics_listen(read: &Reader) -> Result<Option<SocketAddr>, ConfigError> {
    let text = read.text("metrics_listen");
    if text.is_empty() {
        return Ok(None);
    }
    let resolved = text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
    resolved.map(Some).ok_or_else(|| read.wrong("metrics_listen", "host:port"))
}

pub(crate) fn fees(read: &Reader) -> Option<FeesConfig> {
    if read.text("fees.rules").is_empty() {
        return None;
    }
    Some(FeesConfig {
        rules: read.path("fees.rules"),
        model: Valuation {
            horizon_h: read.whole32("fees.horizon_h"),
            demand_days: read.whole32("fees.demand_days"),
            margin_ppm: read.share("fees.margin"),
        },
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_host_may_be_written_as_the_dashboards_url() {
        let written = ["https://node.example:8443/debal/", "node.example/", "[::1]:80"];
        assert_eq!(written.map(super::host_of), ["node.example:8443", "node.example", "[::1]:80"]);
    }
}
