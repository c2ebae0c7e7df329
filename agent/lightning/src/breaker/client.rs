//! The four calls to the circuit breaker, and their types.
//!
//! A response that cannot be decoded is an error, and is never treated as an empty list.

use crate::breaker::proto::{
    ClearLimitsRequest, ClearLimitsResponse, GetInfoRequest, GetInfoResponse, ListLimitsRequest,
    ListLimitsResponse, UpdateLimitsRequest, UpdateLimitsResponse,
};
use crate::breaker::{Error, proto, transport};
use crate::grpc;
use prost::Message;
use std::collections::BTreeMap;

/// The maximum number of peers in a list of limits.
const MAX_PEERS: usize = 200_000;

/// The limits on one peer's HTLCs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limit {
    /// HTLCs per hour; 0 is no limit.
    pub max_hourly_rate: i64,
    /// Pending HTLCs; 0 is no limit.
    pub max_pending: i64,
    /// The action at the limit: 0 fails, 1 queues, 2 queues only on channels that the peer opened,
    /// and 3 blocks the peer.
    pub mode: i32,
}

/// All limits of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The limit for peers without their own.
    pub default: Limit,
    /// The peers' own limits, by public key.
    pub own: BTreeMap<String, Limit>,
}

/// A client of the circuit breaker. It connects for each call.
#[derive(Clone, Debug)]
pub struct Breaker {
    address: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Read,
    Write,
}

impl From<proto::Limit> for Limit {
    fn from(limit: proto::Limit) -> Self {
        let proto::Limit { max_hourly_rate, max_pending, mode } = limit;
        Self { max_hourly_rate, max_pending, mode }
    }
}

impl Breaker {
    /// A client of the service at `host:port`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the address has another form.
    pub fn new(address: &str) -> Result<Self, Error> {
        let invalid =
            || Error::Invalid(format!("{address:?} is not an address; expected host:port"));
        let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:[]".contains(c);
        let is_valid =
            !host.is_empty() && host.chars().all(is_allowed) && port.parse::<u16>().is_ok();
        is_valid.then(|| Self { address: address.to_owned() }).ok_or_else(invalid)
    }

    /// Whether the service is on this machine. If not, anyone on the network path can read and
    /// change its limits.
    pub fn is_local(&self) -> bool {
        let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let loopback = |address: std::net::IpAddr| address.is_loopback();
        host == "localhost" || host.parse().is_ok_and(loopback)
    }

    async fn call<Q: Message, A: Message + Default>(
        &self,
        method: &str,
        request: Q,
        kind: CallKind,
    ) -> Result<A, Error> {
        let response = transport::call(&self.address, method, &request.encode_to_vec()).await;
        let undecodable = |_| grpc::Error::Malformed("the message cannot be decoded");
        response
            .and_then(|bytes| A::decode(bytes.as_slice()).map_err(undecodable))
            .map_err(|error| self.convert_error(error, kind))
    }

    /// A write without a valid response may have taken effect, and so is ambiguous.
    fn convert_error(&self, error: grpc::Error, kind: CallKind) -> Error {
        let invalid_response = |reason: &str| match kind {
            CallKind::Write => Error::Ambiguous { reason: reason.to_owned() },
            CallKind::Read => Error::Protocol(reason.to_owned()),
        };

        match error {
            grpc::Error::Lost(reason) if kind == CallKind::Write => Error::Ambiguous { reason },
            grpc::Error::NotSent(reason) | grpc::Error::Lost(reason) => self.unavailable(reason),
            grpc::Error::Malformed(reason) => invalid_response(reason),
            grpc::Error::TooLarge => invalid_response("the message is too large"),
            grpc::Error::Status { code, message } => Error::Refused { code, reason: message },
        }
    }

    fn unavailable(&self, mut reason: String) -> Error {
        if self.address.ends_with(":9235") {
            reason += "; that is usually the port of its web UI, and gRPC is on port 9234";
        }
        Error::Unavailable { address: self.address.clone(), reason }
    }

    /// The public key of the node that the service protects.
    pub async fn guarded_node(&self) -> Result<String, Error> {
        let info: GetInfoResponse = self.call("GetInfo", GetInfoRequest {}, CallKind::Read).await?;
        // The service's text is not trusted, so it is cut to the 66 characters of a key in hex.
        Ok(info.node_key.chars().filter(char::is_ascii_alphanumeric).take(66).collect())
    }

    /// Lists the limits. Peers for which the service only has counters are left out.
    pub async fn list_limits(&self) -> Result<Limits, Error> {
        let listed: ListLimitsResponse =
            self.call("ListLimits", ListLimitsRequest {}, CallKind::Read).await?;
        if listed.limits.len() > MAX_PEERS {
            return Err(Error::Protocol("too many peers".to_owned()));
        }

        let default = listed.default_limit;
        let default = default.ok_or_else(|| Error::Protocol("no default limit".to_owned()))?;
        let own =
            listed.limits.into_iter().filter_map(|peer| Some((peer.node, peer.limit?.into())));
        Ok(Limits { default: default.into(), own: own.collect() })
    }

    /// Gives a peer a limit of its own.
    ///
    /// # Errors
    /// After [`Error::Ambiguous`], list the limits to find the result. After any other error,
    /// nothing has changed.
    pub async fn update_limit(&self, peer: &str, limit: Limit) -> Result<(), Error> {
        let Limit { max_hourly_rate, max_pending, mode } = limit;
        if max_hourly_rate < 0 || max_pending < 0 || !(0..=3).contains(&mode) {
            let message = format!(
                "{limit:?} is not a valid limit: numbers must not be negative, and the mode must \
                 be 0 to 3"
            );
            return Err(Error::Invalid(message));
        }

        let limit = proto::Limit { max_hourly_rate, max_pending, mode };
        let request = UpdateLimitsRequest { limits: [(peer.to_owned(), limit)].into() };
        let _: UpdateLimitsResponse = self.call("UpdateLimits", request, CallKind::Write).await?;
        Ok(())
    }

    /// Removes a peer's own limit, so that the default applies.
    ///
    /// # Errors
    /// The errors of [`Self::update_limit`].
    pub async fn clear_limit(&self, peer: &str) -> Result<(), Error> {
        let request = ClearLimitsRequest { nodes: vec![peer.to_owned()] };
        let _: ClearLimitsResponse = self.call("ClearLimits", request, CallKind::Write).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_the_web_port_names_the_grpc_port() {
        let message = |address: &str| {
            Breaker::new(address).unwrap().unavailable("http2 error".to_owned()).to_string()
        };
        assert!(message("127.0.0.1:9235").contains("gRPC is on port 9234"));
        assert!(!message("127.0.0.1:9234").contains("web UI"));
    }
}
