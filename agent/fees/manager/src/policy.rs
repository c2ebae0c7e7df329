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
    // An unchanged maximum HTLC is sent as zero, which keeps it. The node might refuse the same
    // value if it were set again.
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

/// One value of a policy, before and after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figure {
    /// The value's name in a rule file.
    pub name: &'static str,
    /// The value before; `None` if it is unknown.
    pub old: Option<i64>,
    /// The value after.
    pub new: i64,
}

impl Figure {
    /// The value before, as text.
    pub fn old_text(&self) -> String {
        self.old.map_or_else(|| "unknown".to_owned(), |old| old.to_string())
    }
}

/// The values that a change sets. Without an old policy, these are the base fee, the rate, and
/// every other value that is not zero.
pub fn changed_figures(old: Option<Policy>, new: &Policy) -> impl Iterator<Item = Figure> {
    let figure = |name, value: fn(&Policy) -> i64| Figure {
        name,
        old: old.as_ref().map(value),
        new: value(new),
    };
    let figures = [
        figure("base_fee_msat", |policy| policy.base_fee_msat),
        figure("fee_ppm", |policy| policy.fee_ppm),
        figure("inbound_base_fee_msat", |policy| policy.inbound_base_fee_msat),
        figure("inbound_fee_ppm", |policy| policy.inbound_fee_ppm),
        figure("time_lock_delta", |policy| policy.time_lock_delta),
        figure("min_htlc_msat", |policy| policy.min_htlc_msat),
        figure("max_htlc_msat", |policy| policy.max_htlc_msat),
    ];

    figures.into_iter().filter(|figure| match figure.old {
        Some(old) => old != figure.new,
        None => figure.new != 0 || matches!(figure.name, "base_fee_msat" | "fee_ppm"),
    })
}
