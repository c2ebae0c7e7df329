//! Converts lnd's types and errors into the fee manager's.

use crate::error::NodeError;
use crate::history::{FailedForward, ForwardRow};
use crate::signed;
use debal_fees::state::{Constraints, Funds, PendingHtlc, Policy};
use debal_lightning::lnd::{Error, HtlcEvent, HtlcEventKind, HtlcKind, HtlcLimits, Version};

/// LND's failure details for insufficient balance and oversized HTLCs. Forwards that fail on fee or
/// expiry are not liquidity failures, and have none of these.
const MISSED: [&str; 3] = ["INSUFFICIENT_BALANCE", "HTLC_ADD_FAILED", "HTLC_EXCEEDS_MAX"];

/// A channel's id in the graph. A public zero-conf channel moves to its real id when it confirms; a
/// private one keeps its alias.
pub(super) fn graph_id(channel: &debal_lightning::lnd::Channel) -> u64 {
    channel.confirmed_id.filter(|_| !channel.private).unwrap_or(channel.channel_id)
}

/// The least and greatest CLTV delta that an lnd version accepts. Newer versions cap it at the
/// setting `max-cltv-expiry`. No RPC reports that, so its default is assumed.
pub(super) fn time_lock_range(version: Version) -> (i64, i64) {
    let least = if version >= Version::new(0, 21, 0) { 24 } else { 18 };
    let bounded = version >= Version::new(0, 20, 2) && version != Version::new(0, 21, 0);
    (least, if bounded { 2_016 } else { 65_535 })
}

pub(super) fn policy(policy: &debal_lightning::lnd::Policy) -> Policy {
    Policy {
        base_fee_msat: signed(policy.base_fee_msat),
        fee_ppm: signed(policy.fee_rate_ppm),
        inbound_base_fee_msat: i64::from(policy.inbound.base_msat),
        inbound_fee_ppm: i64::from(policy.inbound.rate_ppm),
        time_lock_delta: i64::from(policy.time_lock_delta),
        min_htlc_msat: signed(policy.min_htlc_msat),
        max_htlc_msat: signed(policy.max_htlc_msat),
        disabled: policy.disabled,
    }
}

pub(super) fn funds(channel: &debal_lightning::lnd::Channel) -> Funds {
    let pending = channel.pending.iter().map(|htlc| PendingHtlc {
        incoming: htlc.incoming,
        amount_sat: signed(htlc.amount_sat),
        expiration_height: i64::from(htlc.expiry_height),
    });
    Funds {
        capacity: signed(channel.balance.capacity_sat),
        local_balance: signed(channel.balance.local_sat),
        remote_balance: signed(channel.balance.remote_sat),
        commit_fee: signed(channel.balance.commit_fee_sat),
        pending_htlcs: pending.collect(),
    }
}

pub(super) fn constraints(limits: &HtlcLimits) -> Constraints {
    Constraints {
        chan_reserve_sat: signed(limits.reserve_sat),
        min_htlc_msat: signed(limits.min_htlc_msat),
        max_pending_amt_msat: signed(limits.max_pending_msat),
    }
}

pub(super) fn row(forward: &debal_lightning::lnd::Forward) -> ForwardRow {
    ForwardRow {
        timestamp_ns: signed(forward.settled_ns),
        channel_in: forward.channel_in,
        channel_out: forward.channel_out,
        in_msat: signed(forward.amount_in_msat),
        out_msat: signed(forward.amount_out_msat),
        fee_msat: signed(forward.fee_msat),
    }
}

/// The failed forward in an event, if one of our channels could not carry it. The failures of our
/// own payments are ignored.
pub(super) fn missed(event: HtlcEvent) -> Option<FailedForward> {
    let HtlcEventKind::LinkFailed(failure) = event.event else { return None };
    let forwarded = event.kind == HtlcKind::Forward && event.channel_out != 0;
    let missed = forwarded && MISSED.contains(&failure.detail.as_str());
    missed.then(|| FailedForward {
        timestamp_ns: signed(event.at_ns),
        channel_in: event.channel_in,
        channel_out: event.channel_out,
        htlc_in: event.htlc_in,
        amount_msat: signed(failure.amount_out_msat),
        offered_msat: signed(failure.amount_in_msat.saturating_sub(failure.amount_out_msat)),
        reason: failure.detail,
    })
}

/// Whether lnd has failed a forward because it runs with `rejecthtlc`.
pub(super) fn is_rejected_forward(event: &HtlcEvent) -> bool {
    let HtlcEventKind::LinkFailed(failure) = &event.event else { return false };
    failure.detail == "FORWARDS_DISABLED"
}

impl From<Error> for NodeError {
    fn from(error: Error) -> Self {
        let why = error.to_string();
        match error {
            Error::Unavailable { reason } => Self::Unavailable(reason),
            Error::Locked { .. } | Error::Starting { .. } | Error::Certificate(_) => {
                Self::Unavailable(why)
            }
            Error::Denied { method, reason, .. } if method.contains("/UpdateChan") => {
                Self::Denied(format!(
                    "this macaroon does not allow fee changes ({reason}); see `debal fees permissions`"
                ))
            }
            Error::Denied { .. } | Error::NotAllowed { .. } => Self::Denied(why),
            Error::NotFound { reason } => Self::Missing(reason),
            Error::Ambiguous { .. } => Self::Unknown(why),
            Error::Refused { .. } | Error::Unsupported { .. } | Error::Invalid(_) => {
                Self::Refused(why)
            }
            _ => Self::Broken(why),
        }
    }
}

/// Converts an error of the HTLC event stream. Every lnd has that stream, so a refusal is
/// temporary, as during a shutdown.
pub(super) fn stream_error(error: Error) -> NodeError {
    match NodeError::from(error) {
        NodeError::Refused(why) => NodeError::Unavailable(why),
        error => error,
    }
}
