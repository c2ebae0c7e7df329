//! The result of a payment, as the engine knows it and as a report shows it.

use super::ChannelId;
use super::limits::Breach;
use super::node::FailureReason;
use super::payer::PayerError;
use super::verify::Refusal;

/// The result of [`super::pay::pay`].
#[derive(Debug)]
pub enum Resolution {
    /// The HTLC has returned on this channel, and is settled.
    Settled(ChannelId),
    /// A node on the route has failed the HTLC.
    Failed {
        /// The failing node's position on the route; 0 is our own.
        position: usize,
        /// The failure that the failing node reported.
        reason: FailureReason,
    },
    /// The HTLC that returned did not match the payment, and was failed back.
    Mismatch(Refusal),
    /// Other payments have moved a balance, so that this one would break a limit.
    Superseded {
        /// The limit.
        breach: Breach,
        /// Whether the HTLC was sent, and then failed back on its return.
        was_sent: bool,
    },
    /// The result is not known yet, so the payment stays open in the caller's journal.
    Stuck {
        /// Whether the payment may have settled: its HTLC returned to us, but our node confirmed
        /// neither settling nor cancelling it. If false, the payment can only fail.
        may_be_paid: bool,
        /// Whether our node did not confirm the cancellation, so that it may hold the HTLC until
        /// the caller cancels again.
        may_be_held: bool,
    },
    /// Our own node has refused the payment, or could not be read. Nothing was paid.
    NotSent(PayerError),
    /// A stop was requested before the payment was sent.
    Interrupted,
}

/// The result of a payment in a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The payment arrived on this channel, and has settled.
    Paid(u64),
    /// A node on the route has failed the HTLC.
    Failed {
        /// The failing node's position on the route; 0 is our own.
        at: usize,
        /// The failure that the node reported.
        why: FailureReason,
    },
    /// The HTLC that arrived differed from the one that was sent, and was failed back.
    Refused(Refusal),
    /// The payment is stuck. Its invoice is cancelled, unless the preimage was revealed.
    Stuck,
    /// Nothing was paid, for a reason unrelated to the route, such as an interruption.
    NotSent(String),
}

impl From<Resolution> for Outcome {
    fn from(resolution: Resolution) -> Self {
        match resolution {
            Resolution::Settled(channel) => Self::Paid(channel.0),
            Resolution::Failed { position, reason } => Self::Failed { at: position, why: reason },
            Resolution::Mismatch(refusal) => Self::Refused(refusal),
            Resolution::Superseded { breach, .. } => Self::NotSent(breach.to_string()),
            Resolution::Stuck { .. } => Self::Stuck,
            Resolution::NotSent(error) => Self::NotSent(error.to_string()),
            Resolution::Interrupted => Self::NotSent("interrupted".to_owned()),
        }
    }
}
