//! Turns the rules' target for a channel into a policy update and a status change, by applying the
//! thresholds and the channel's HTLC limits.
//!
//! An update always contains the whole policy, with the current values for the fields that no rule
//! sets.

use crate::decision::{Decision, PolicyUpdate, Status, Target};
use crate::facts::Facts;
use crate::state::{Channel, UnsupportedFeature};

/// The smallest changes that justify an update, in ppm.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Thresholds {
    /// For the outbound rate.
    pub fee_delta: i128,
    /// For the inbound rate.
    pub inbound_fee_delta: i128,
}

/// Adjusts `target` to the channel, and returns the update and the status change that it needs.
pub(crate) fn changes(
    facts: &Facts<'_>,
    channel: &Channel,
    target: &mut Target,
    inbound_level_ppm: Option<i128>,
    thresholds: Thresholds,
) -> (Option<PolicyUpdate>, Option<Status>) {
    let current = &channel.local_policy;
    let differs = |wanted: Option<i128>, current: i64| {
        wanted.is_some_and(|wanted| wanted != i128::from(current))
    };

    let current_fee = i128::from(current.fee_ppm);
    let fee_changed = target.fee_ppm.is_some_and(|fee| {
        fee != current_fee && distance(fee, current_fee) >= thresholds.fee_delta
    });
    let mut changed = fee_changed || differs(target.base_fee_msat, current.base_fee_msat);

    // lnd has inbound fees from version 0.18 on.
    if facts.at_least(0, 18) {
        // The level is the wanted sum of the outbound and inbound rates. Only a discount is given
        // to reach it, never a positive inbound fee.
        if let Some(level) = inbound_level_ppm {
            let outbound = target.fee_ppm.filter(|_| fee_changed).unwrap_or(current_fee);
            target.inbound_fee_ppm = Some(level.saturating_sub(outbound).min(0));
        }

        let base_changed = differs(target.inbound_base_fee_msat, current.inbound_base_fee_msat);
        let rate = i128::from(current.inbound_fee_ppm);
        // Ignore a small change of the inbound rate, unless it is to zero or the inbound base fee
        // changes anyway.
        if let Some(wanted) = target.inbound_fee_ppm
            && !base_changed
            && wanted != 0
            && distance(wanted, rate) < thresholds.inbound_fee_delta
        {
            target.inbound_fee_ppm = Some(rate);
        }
        changed |= base_changed || differs(target.inbound_fee_ppm, current.inbound_fee_ppm);
    }

    // The node would reject the whole update for a value outside the channel's limits.
    let floor = i128::from(channel.local_constraints.min_htlc_msat);
    let cap = i128::from(channel.local_constraints.max_pending_amt_msat);
    target.min_htlc_msat = target.min_htlc_msat.map(|min| min.max(floor));
    target.max_htlc_msat = target.max_htlc_msat.map(|max| max.min(cap));
    changed |= differs(target.min_htlc_msat, current.min_htlc_msat)
        || differs(target.max_htlc_msat, current.max_htlc_msat)
        || differs(target.time_lock_delta, current.time_lock_delta);

    let or_current = |wanted: Option<i128>, current: i64| wanted.unwrap_or(current.into());
    let update = changed.then(|| PolicyUpdate {
        base_fee_msat: or_current(target.base_fee_msat, current.base_fee_msat),
        fee_ppm: or_current(target.fee_ppm, current.fee_ppm),
        inbound_base_fee_msat: or_current(
            target.inbound_base_fee_msat,
            current.inbound_base_fee_msat,
        ),
        inbound_fee_ppm: or_current(target.inbound_fee_ppm, current.inbound_fee_ppm),
        time_lock_delta: or_current(target.time_lock_delta, current.time_lock_delta),
        min_htlc_msat: target.min_htlc_msat,
        max_htlc_msat: or_current(target.max_htlc_msat, current.max_htlc_msat),
    });

    // Only an active channel's status is changed, and only on lnd 0.13 or later.
    let status = target.disabled.filter(|disabled| {
        channel.active && facts.at_least(0, 13) && *disabled != current.disabled
    });
    let status = status.map(|disabled| if disabled { Status::Disable } else { Status::Enable });
    (update, status)
}

/// Removes the values that the node does not support from `target`, and reports those that would
/// have changed something. Returns the inbound level, if the node supports it.
pub(crate) fn drop_unsupported(
    facts: &Facts<'_>,
    channel: &Channel,
    target: &mut Target,
    inbound_level_ppm: Option<i128>,
    decision: &mut Decision,
) -> Option<i128> {
    let unsupported = &mut decision.unsupported;
    if facts.lacks(UnsupportedFeature::TimeLockDelta)
        && let Some(delta) = target.time_lock_delta.take()
        && delta != i128::from(channel.local_policy.time_lock_delta)
    {
        let reason = "this node has one delta for all channels, in its configuration";
        unsupported.push(format!("time_lock_delta {delta}: {reason}"));
    }

    if !facts.lacks(UnsupportedFeature::InboundFees) {
        return inbound_level_ppm;
    }

    let fees = [
        ("inbound_base_fee_msat", target.inbound_base_fee_msat.take().filter(|fee| *fee != 0)),
        ("inbound_fee_ppm", target.inbound_fee_ppm.take().filter(|fee| *fee != 0)),
        ("inbound_level_ppm", inbound_level_ppm),
    ];
    for (name, asked) in fees {
        if let Some(asked) = asked {
            unsupported.push(format!("{name} {asked}: this node does not support inbound fees"));
        }
    }
    None
}

fn distance(one: i128, other: i128) -> i128 {
    one.saturating_sub(other).saturating_abs()
}
