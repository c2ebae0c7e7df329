//! The settings of a client: the node's addresses, the credentials and the timeouts.

use crate::lnd::certificate::Certificate;
use crate::lnd::error::Error;
use crate::lnd::macaroon::Macaroon;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub(crate) const NO_TLS_ADVICE: &str = "A connection without TLS would expose the macaroon, and is \
                                        not supported; if lnd has no-rest-tls, use its gRPC \
                                        address with --grpc or lightning.grpc";

/// One of the node's two interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// gRPC, usually port 10009.
    Grpc,
    /// REST, usually port 8080.
    Rest,
}

impl Transport {
    /// lnd's default port for this interface.
    #[must_use]
    pub const fn default_port(self) -> u16 {
        match self {
            Self::Grpc => 10_009,
            Self::Rest => 8_080,
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Grpc => "gRPC",
            Self::Rest => "REST",
        })
    }
}

/// The interface that is tried first. The other one is the fallback, if it has an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Prefer {
    /// gRPC first.
    #[default]
    Grpc,
    /// REST first.
    Rest,
}

/// Host and port. Text forms: `host:port`, `[::1]:port`, with an optional `https://`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host name or IP address, without brackets.
    pub host: String,
    /// Port.
    pub port: u16,
}

impl Address {
    /// Reads an address whose port may be left out.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is neither a name nor an address, or asks for plain HTTP.
    pub fn parse(text: &str, default_port: u16) -> Result<Self, Error> {
        let shown = crate::lnd::redacted(text);
        if text.trim().to_ascii_lowercase().starts_with("http://") {
            return Err(Error::Invalid(format!("{shown:?} is plain HTTP. {NO_TLS_ADVICE}")));
        }

        let invalid =
            || Error::Invalid(format!("{shown:?} is not an address; {}", address_advice(text)));
        let rest = text.trim().trim_end_matches('/');
        let rest = rest.strip_prefix("https://").unwrap_or(rest);

        let (host, port) = match rest.strip_prefix('[') {
            Some(rest) => {
                let (host, port) = rest.split_once(']').ok_or_else(invalid)?;
                (host, port.strip_prefix(':'))
            }
            None => match rest.rsplit_once(':') {
                Some((host, _)) if host.contains(':') => (rest, None),
                Some((host, port)) => (host, Some(port)),
                None => (rest, None),
            },
        };
        let port = match port {
            Some(port) => port.parse().map_err(|_| invalid())?,
            None => default_port,
        };

        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        if host.is_empty() || !host.chars().all(is_allowed) {
            return Err(invalid());
        }
        Ok(Self { host: host.to_owned(), port })
    }

    /// Whether both are spellings of one address.
    pub fn is_same(&self, other: &Self) -> bool {
        let host = |address: &Self| match address.host.to_ascii_lowercase() {
            host if host == "localhost" => "127.0.0.1".to_owned(),
            host => host,
        };
        self.port == other.port && host(self) == host(other)
    }
}

fn address_advice(text: &str) -> &'static str {
    let location = text.split_once("://").map_or(text, |(_, location)| location);
    let parts = location.trim().split_once('/');
    if parts.is_some_and(|(host, path)| !host.is_empty() && !path.is_empty()) {
        "expected host:port. REST below a path, as on BTCPay Server, is not supported; use lnd's \
         own gRPC port with --grpc or lightning.grpc"
    } else {
        "expected host:port"
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let address = Self::parse(text, 0)?;
        if address.port == 0 {
            return Err(Error::Invalid(format!("{text:?} has no port")));
        }
        Ok(address)
    }
}

/// The timeouts of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for connecting, including the TLS handshake.
    pub connect: Duration,
    /// The timeout for a response. Large reads get up to twelve times as long.
    pub answer: Duration,
    /// The time after a failover until the preferred transport is tried again.
    pub retry_preferred: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(10),
            answer: Duration::from_secs(30),
            retry_preferred: Duration::from_secs(300),
        }
    }
}

/// The settings of an [`crate::lnd::Lnd`].
#[derive(Debug)]
pub struct Config {
    /// gRPC address, if it may be used.
    pub grpc: Option<Address>,
    /// REST address, if it may be used.
    pub rest: Option<Address>,
    /// The transport that is tried first.
    pub prefer: Prefer,
    /// The certificate the node must show.
    pub certificate: Certificate,
    /// The macaroon that is sent with each call.
    pub macaroon: Macaroon,
    /// The timeouts.
    pub limits: Timeouts,
}

impl Config {
    /// Creates settings with default timeouts. The caller must still set an address.
    #[must_use]
    pub fn new(certificate: Certificate, macaroon: Macaroon, prefer: Prefer) -> Self {
        let limits = Timeouts::default();
        Self { grpc: None, rest: None, prefer, certificate, macaroon, limits }
    }

    /// Sets a gRPC address for the case that no connection or handshake succeeds at `grpc`.
    pub fn set_grpc_fallback(&mut self, address: Option<Address>) {
        self.certificate.grpc_fallback = address;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_operators_write_them() {
        let read = |text: &str| Address::parse(text, 8_080).map(|a| (a.host, a.port));
        let is = |host: &str, port| Ok((host.to_owned(), port));
        assert_eq!(read("localhost:10009"), is("localhost", 10_009));
        assert_eq!(read("https://node.example:443/"), is("node.example", 443));
        assert_eq!(read("127.0.0.1"), is("127.0.0.1", 8_080));
        assert_eq!(read("[::1]:8080"), is("::1", 8_080));
        assert_eq!(read("::1"), is("::1", 8_080));
        for bad in ["", "http://a:1", "a:b", "a b:1", "a:70000", "a/b:1", "user@a:1"] {
            assert!(read(bad).is_err(), "{bad}");
        }
        assert!("localhost".parse::<Address>().is_err());
    }

    #[test]
    fn an_address_with_a_path_is_referred_to_grpc() {
        let error = |text| Address::parse(text, 8_080).unwrap_err().to_string();
        for text in [
            "https://pay.example/lnd-rest/btc/",
            "pay.example:443/lnd-rest/btc",
            "type=lnd-rest;server=https://pay.example/lnd-rest/btc/;macaroon=0201036c6e6402ff",
        ] {
            assert!(error(text).contains("--grpc") && !error(text).contains("02ff"), "{text}");
        }
        assert!(!error("https://a:b/").contains("--grpc"));
        assert!(error("HTTP://a:1/").contains("without TLS"));
    }
}
