//! Transport failures, and their conversion to the caller's [`Error`].
//!
//! This module decides whether a request may have reached the node. If a write may have, its error
//! is [`Error::Ambiguous`], and this crate does not send it again.

use crate::lnd::error::{CertificateProblem, Error, Refusal};
use crate::lnd::permission::{Kind, Method};
use debal_text::printable;

/// The gRPC status codes that are handled individually.
pub(crate) mod code {
    pub(crate) const CANCELLED: u32 = 1;
    pub(crate) const UNKNOWN: u32 = 2;
    pub(crate) const DEADLINE_EXCEEDED: u32 = 4;
    pub(crate) const NOT_FOUND: u32 = 5;
    pub(crate) const PERMISSION_DENIED: u32 = 7;
    pub(crate) const RESOURCE_EXHAUSTED: u32 = 8;
    pub(crate) const UNIMPLEMENTED: u32 = 12;
    pub(crate) const INTERNAL: u32 = 13;
    pub(crate) const UNAVAILABLE: u32 = 14;
    pub(crate) const UNAUTHENTICATED: u32 = 16;
}

/// The way in which a call failed on one transport.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The request did not leave this machine.
    NotSent(String),
    /// TLS was refused; the request did not leave this machine.
    Certificate(CertificateProblem),
    /// The request may have reached the node, but no response arrived.
    Lost(String),
    /// The response cannot be decoded.
    Malformed(String),
    /// The response exceeds the size limit.
    TooLarge,
    /// The node returned an error status.
    Status {
        /// gRPC status code.
        code: u32,
        /// The node's error message, truncated.
        message: String,
    },
    /// Refused by this crate before anything was sent.
    Refused(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl Failure {
    /// Creates the failure for an error status, and sanitises its message.
    pub(crate) fn status(code: u32, message: &str) -> Self {
        Self::Status { code, message: printable(message, 400) }
    }

    /// Combines the failures to connect to two addresses of one node.
    pub(crate) fn at_both_addresses(self, second: Self) -> Self {
        match (self, second) {
            (_, refused @ Self::Certificate(_)) => refused,
            (first, second) if first.reason().contains(&second.reason()) => first,
            // The first address may belong to another node, so its refused certificate is reported
            // only together with the failure at the second address.
            (Self::Certificate(problem), second) => Self::NotSent(format!(
                "{}; the certificate at lnd's other address was refused: {problem}",
                second.reason()
            )),
            (first, second) => Self::NotSent(format!("{}; {}", first.reason(), second.reason())),
        }
    }

    /// Whether the same request may be sent on the other transport.
    pub(crate) fn may_try_other(&self, kind: Kind) -> bool {
        match self {
            Self::NotSent(_) | Self::Certificate(_) => true,
            Self::Status { code, .. } if *code == code::UNIMPLEMENTED => true,
            Self::Status { code, .. } => kind == Kind::Read && *code == code::UNAVAILABLE,
            Self::Lost(_) | Self::Malformed(_) => kind == Kind::Read,
            Self::TooLarge | Self::Refused(_) => false,
        }
    }

    /// Whether the transport works, although the call failed.
    pub(crate) fn transport_works(&self) -> bool {
        match self {
            Self::Status { code, .. } => *code != code::UNIMPLEMENTED && *code != code::UNAVAILABLE,
            Self::TooLarge => true,
            _ => false,
        }
    }

    /// One line for the log and for [`crate::lnd::Switch`].
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::NotSent(reason) | Self::Lost(reason) | Self::Malformed(reason) => reason.clone(),
            Self::Certificate(problem) => problem.to_string(),
            Self::TooLarge => "the response is too large".into(),
            Self::Status { code, message } => format!("{message} (code {code})"),
            Self::Refused(error) => error.to_string(),
        }
    }

    /// Converts the failure to the caller's error. A write without a valid response is ambiguous.
    pub(crate) fn into_error(self, method: &'static Method) -> Error {
        let name = method.name;
        let is_write = method.kind == Kind::Write;

        match self {
            Self::Refused(error) => error,
            Self::Certificate(problem) => Error::Certificate(problem),
            Self::NotSent(reason) => Error::Unavailable { reason },
            Self::Lost(reason) | Self::Malformed(reason) if is_write => {
                Error::Ambiguous { method: name, reason }
            }
            Self::TooLarge if is_write => {
                Error::Ambiguous { method: name, reason: "the response is too large".into() }
            }
            Self::Lost(reason) => Error::Unavailable { reason },
            Self::Malformed(what) => Error::Protocol { method: name, what },
            Self::TooLarge => Error::TooLarge { method: name, limit: method.limit_bytes as u64 },
            Self::Status { code, message } => classify_status(method, code, message),
        }
    }
}

/// Classifies an error status. Most of lnd's errors have the code `UNKNOWN`, so their message
/// decides.
fn classify_status(method: &'static Method, code: u32, reason: String) -> Error {
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| reason.contains(phrase));
    let denied = || Error::Denied {
        method: method.name,
        permission: method.permission,
        reason: reason.clone(),
    };

    if says(&["wallet locked", "wallet not created"]) {
        return Error::Locked { reason };
    }
    if says(&["in the process of starting", "waiting to start", "still starting"]) {
        return Error::Starting { reason };
    }

    // The macaroon errors of lnd 0.13 and newer.
    let macaroon = ["macaroon", "permission denied", "verification failed"];
    match code {
        code::UNKNOWN if says(&macaroon) => denied(),
        code::PERMISSION_DENIED | code::UNAUTHENTICATED => denied(),
        // A zombie is a channel that lnd has pruned from its graph. That also happens to an open
        // channel whose policies have not been renewed.
        code::UNKNOWN
            if says(&["edge not found", "edge marked as zombie", "unable to find node"]) =>
        {
            Error::NotFound { reason }
        }
        code::NOT_FOUND => Error::NotFound { reason },
        code::UNIMPLEMENTED => Error::Unimplemented { method: method.name, reason },
        // These can come from a proxy, or from a node that has executed a part of the call.
        code::CANCELLED | code::DEADLINE_EXCEEDED | code::INTERNAL | code::UNAVAILABLE
            if method.kind == Kind::Write =>
        {
            Error::Ambiguous { method: method.name, reason }
        }
        code::CANCELLED
        | code::DEADLINE_EXCEEDED
        | code::INTERNAL
        | code::UNAVAILABLE
        | code::RESOURCE_EXHAUSTED => Error::Unavailable { reason },
        _ if says(&["positive values for inbound"]) => {
            Error::Refused { refusal: Refusal::PositiveInbound, reason }
        }
        _ => Error::Refused { refusal: Refusal::Call, reason },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::permission::{FEES, GET_INFO, UPDATE_CHANNEL_POLICY};

    fn classify(name: &str, code: u32, message: &str) -> Error {
        Failure::status(code, message).into_error(FEES.find(name).unwrap())
    }

    #[test]
    fn errors_are_classified_by_their_message() {
        let read = |message| classify(GET_INFO, code::UNKNOWN, message);
        let locked = "wallet locked, unlock it to enable full RPC access";
        assert!(matches!(read(locked), Error::Locked { .. }));
        let starting = "the RPC server is in the process of starting up, but not yet ready";
        assert!(matches!(read(starting), Error::Starting { .. }));
        for message in
            ["expected 1 macaroon, got 0", "permission denied", "verification failed: signature"]
        {
            assert!(matches!(read(message), Error::Denied { .. }), "{message}");
        }
        for message in ["edge not found", "edge marked as zombie"] {
            assert!(matches!(read(message), Error::NotFound { .. }), "{message}");
        }
        assert!(matches!(read("unknown scope"), Error::Refused { refusal: Refusal::Call, .. }));
    }

    #[test]
    fn a_write_is_repeated_only_if_it_was_certainly_not_sent() {
        let lost = Failure::Lost("gone".into());
        assert!(lost.may_try_other(Kind::Read) && !lost.may_try_other(Kind::Write));
        assert!(Failure::NotSent("refused".into()).may_try_other(Kind::Write));
        assert!(!Failure::status(code::UNAVAILABLE, "").may_try_other(Kind::Write));
        for code in [code::CANCELLED, code::INTERNAL, code::UNAVAILABLE] {
            let write = classify(UPDATE_CHANNEL_POLICY, code, "gone");
            assert!(matches!(write, Error::Ambiguous { .. }), "{code}");
            assert!(
                matches!(classify(GET_INFO, code, "gone"), Error::Unavailable { .. }),
                "{code}"
            );
        }
    }
}
