//! Converts between decisions, policies and policy updates.

use debal_fees::state::{Channel, Policy};
use debal_fees::{Decision, PolicyUpdate, Status};

/// A policy in the history's form, which is the same as the rules'.
pub const fn recorded(policy: &Policy) -> Policy {
    *policy
}

/// The policy that a decision leads to.
pub fn wanted(decision: &Decision, now: &Policy) -> Policy {
    let mut policy = *now;
    if let Some(update) = &decision.update {
        let saturate = |value: i128| {
            i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
        };
        policy.base_fee_msat = saturate(update.base_fee_msat);
        policy.fee_ppm = saturate(update.fee_ppm);
        policy.inbound_base_fee_msat = saturate(update.inbound_base_fee_msat);
        policy.inbound_fee_ppm = saturate(update.inbound_fee_ppm);
        policy.time_lock_delta = saturate(update.time_lock_delta);
        policy.min_htlc_msat = update.min_htlc_msat.map_or(policy.min_htlc_msat, saturate);
        if update.max_htlc_msat != 0 {
            policy.max_htlc_msat = saturate(update.max_htlc_msat);
        }
    }
    match decision.status {
        Some(Status::Disable) => policy.disabled = true,
        Some(Status::Enable) => policy.disabled = false,
        None => {}
    }
    policy
}

/// The transaction that opened a channel.
pub(crate) fn opening(channel: &Channel) -> &str {
    channel.channel_point.split(':').next().unwrap_or_default()
}

/// The update that replaces the current policy `now` with all fields of `policy`.
pub fn restoring(policy: &Policy, now: &Policy) -> PolicyUpdate {
    // A node keeps an old limit that it would refuse to set again.
    let same_limit = policy.max_htlc_msat == now.max_htlc_msat;
    PolicyUpdate {
        base_fee_msat: policy.base_fee_msat.into(),
        fee_ppm: policy.fee_ppm.into(),
        inbound_base_fee_msat: policy.inbound_base_fee_msat.into(),
        inbound_fee_ppm: policy.inbound_fee_ppm.into(),
        time_lock_delta: policy.time_lock_delta.into(),
        min_htlc_msat: Some(policy.min_htlc_msat.into()),
        max_htlc_msat: if same_limit { 0 } else { policy.max_htlc_msat.into() },
    }
}

/// Whether two policies differ in anything but the disabled flag, which a node may change by
/// itself.
pub fn changed(one: &Policy, other: &Policy) -> bool {
    let fees = |policy: &Policy| Policy { disabled: false, ..*policy };
    fees(one) != fees(other)
}
