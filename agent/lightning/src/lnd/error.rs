//! The errors of the lnd clients. No message may contain any part of a macaroon.

use crate::lnd::permission::Permission;
use crate::lnd::version::Version;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a call failed. Each variant implies what the caller should do next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node is unreachable on every transport. Nothing was changed, so the call can be retried.
    #[error("the node is not responding: {reason}; try again")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// The wallet is locked or absent: the operator must unlock it.
    #[error("the node's wallet is locked: {reason}; unlock it")]
    Locked {
        /// The node's error message.
        reason: String,
    },
    /// The node is starting; try again in a moment.
    #[error("the node is starting: {reason}; try again in a moment")]
    Starting {
        /// The node's error message.
        reason: String,
    },
    /// The macaroon is missing, expired or does not cover the method.
    #[error("the node refused the macaroon for {method} ({permission}): {reason}")]
    Denied {
        /// Full method name, as `lncli bakemacaroon uri:` takes it.
        method: &'static str,
        /// The permission that also covers it.
        permission: Permission,
        /// The node's error message.
        reason: String,
    },
    /// The node's TLS certificate was refused. Nothing was sent.
    #[error("the node's TLS certificate was refused: {0}")]
    Certificate(CertificateProblem),
    /// The node knows no such channel or node.
    #[error("not found on the node: {reason}")]
    NotFound {
        /// The node's error message.
        reason: String,
    },
    /// The node refused the request, and changed nothing.
    #[error("the node refused ({refusal}): {reason}")]
    Refused {
        /// The kind of refusal.
        refusal: Refusal,
        /// The node's error message.
        reason: String,
    },
    /// A write was sent, but its response was lost. Check its effect before sending it again.
    #[error("no response to {method} ({reason}); check its effect before retrying")]
    Ambiguous {
        /// The write.
        method: &'static str,
        /// The cause.
        reason: String,
    },
    /// A response exceeds its size limit.
    #[error("the response to {method} exceeds the limit of {limit}")]
    TooLarge {
        /// The call.
        method: &'static str,
        /// The limit: bytes of a message, or events of a history.
        limit: u64,
    },
    /// The node's version lacks the feature.
    #[error("{what} needs lnd {since} or newer")]
    Unsupported {
        /// The feature.
        what: &'static str,
        /// The first version that has it.
        since: Version,
    },
    /// Neither transport of this node has the method.
    #[error("the node does not support {method}: {reason}")]
    Unimplemented {
        /// The call.
        method: &'static str,
        /// The node's error message.
        reason: String,
    },
    /// The request is invalid, and was not sent.
    #[error("{0}")]
    Invalid(String),
    /// The method is not on the allow-list, which is a bug in the caller. Nothing was sent.
    #[error("the method {method} is not on the allow-list")]
    NotAllowed {
        /// The method's name.
        method: String,
    },
    /// The node's response cannot be decoded, or has invalid values.
    #[error("invalid response to {method}: {what}")]
    Protocol {
        /// The call.
        method: &'static str,
        /// The defect in the response.
        what: String,
    },
}

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The whole call was refused.
    Call,
    /// Positive inbound fees need `accept-positive-inbound-fees` in the node's configuration.
    PositiveInbound,
    /// The channel is not confirmed yet.
    Pending,
    /// The node has no such channel.
    UnknownChannel,
    /// A value is outside what the channel can carry.
    Parameter,
    /// The node failed while it applied the update to this channel.
    Internal,
    /// The node gave a reason this version does not know.
    Unknown,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Call => "request rejected",
            Self::PositiveInbound => "positive inbound fee",
            Self::Pending => "channel still pending",
            Self::UnknownChannel => "unknown channel",
            Self::Parameter => "value out of bounds",
            Self::Internal => "internal failure",
            Self::Unknown => "unknown reason",
        })
    }
}

/// The reason why a certificate was refused, or could not be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateProblem {
    /// The node shows another certificate than the pinned one.
    #[error(
        "it is not the pinned certificate, nor a valid one signed by it; if the node generated a \
         new one, copy its tls.cert again (with tlsencryptkey, a locked wallet shows another one \
         until it is unlocked); behind a proxy, use the certificate of the proxy or its CA; {}",
        crate::lnd::certificate::PUBLIC_CA_ADVICE
    )]
    Different,
    /// The certificate has expired.
    #[error("it expired on {}; have the node generate a new one", crate::lnd::certificate::day(*until_s))]
    Expired {
        /// The end of its validity, in Unix seconds.
        until_s: u64,
    },
    /// The certificate is not valid yet.
    #[error("it is not valid before {}; check this machine's clock", crate::lnd::certificate::day(*from_s))]
    NotYetValid {
        /// The start of its validity, in Unix seconds.
        from_s: u64,
    },
    /// The certificate does not name the host that was dialled.
    #[error(
        "it is not valid for {host}; use a name that it lists, or add tlsextradomain or \
         tlsextraip to the node's configuration"
    )]
    Name {
        /// The host.
        host: String,
    },
    /// The handshake was not signed by the certificate's key, or TLS failed otherwise.
    #[error("the TLS handshake failed: {0}")]
    Handshake(String),
    /// The pinned file is not a certificate.
    #[error("the certificate file cannot be read: {0}")]
    Unreadable(String),
}
