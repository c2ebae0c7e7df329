//! Reasons for not rebalancing a channel, each with a stable code, a message and a remedy.

use crate::amount::{fee_text, scale, thousands};
use crate::budget::Remaining;
use crate::payback::Account;
use crate::quote::Method;
use crate::settings::Exclusion;

/// A suggestion to lower a floor, which is the local balance that a channel keeps when it is the
/// source of a rebalance. With the lower floor, the channel would be available as a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LowerFloor {
    /// The configuration key of the floor in force.
    pub key: String,
    /// The lower floor, in percent of the capacity. `None` removes the key, so that the valuation
    /// decides. Unlike a low floor, that does not raise what the channel offers to a group.
    pub percent: Option<u64>,
    /// The alias of the channel's peer.
    pub alias: String,
}

impl LowerFloor {
    /// The floor as a value of its key.
    pub fn value(&self) -> Option<String> {
        self.percent.map(|percent| format!("0.{percent:02}"))
    }
}

/// The reason why a channel is not rebalanced, at all or by one method.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The operator's settings.
    #[error(transparent)]
    Excluded(#[from] Exclusion),
    /// The peer is not connected.
    #[error("the peer is offline")]
    PeerOffline,
    /// The node still lists the channel, but its close has begun.
    #[error("the channel is closing")]
    Closing,
    /// The channel has a stuck HTLC, so no further one is added.
    #[error("an HTLC is about to expire, or large or many HTLCs are stuck in the channel")]
    StuckHtlc,
    /// Without the channel's fees, a rebalance has no value.
    #[error("the channel's policy is not available yet")]
    PolicyUnknown,
    /// The fee rules cannot be evaluated for this channel.
    #[error("{0}")]
    BadRules(String),
    /// The channel is near or above its target.
    #[error("local balance is {local_percent} %; no rebalance needed{}", spare(*.spare_sat))]
    Balanced {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
        /// The amount available as a source, if it reaches the minimum payment.
        spare_sat: Option<u64>,
    },
    /// Nothing was forwarded out of it.
    #[error(
        "local balance is {local_percent} %, but there were no outgoing forwards in {days} days"
    )]
    NoForwards {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
        /// The period observed.
        days: u32,
    },
    /// The channel is disabled, and so forwards nothing.
    #[error("the channel is disabled, so it has no demand")]
    Disabled,
    /// The node's own receipts need the inbound capacity.
    #[error("payments to this node are filling the channel, and need its inbound capacity")]
    FilledByReceipts,
    /// Another channel with the same peer serves the demand, as the node forwards over any of them.
    #[error("another channel with this peer has the balance, or is rebalanced first")]
    ParallelChannel,
    /// The forwards are so few that they may have been chance, and not regular demand.
    #[error("local balance is {local_percent} %, but there are too few forwards to predict demand")]
    IrregularDemand {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
    },
    /// The balance covers the expected demand.
    #[error("local balance is {local_percent} %, which covers average demand for {days} days")]
    Sufficient {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
        /// The planning horizon.
        days: u32,
    },
    /// The learned policy decides, and wants no rebalance, although the fixed demand rule would.
    #[error("local balance is {local_percent} %, but the learned policy requests no rebalance yet")]
    NotRequested {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
    },
    /// The policy serves only requests, and the channel has none.
    #[error("local balance is {local_percent} %, and no threshold is crossed")]
    NoRequest {
        /// The local balance, in percent of the capacity.
        local_percent: u64,
    },
    /// More balance would earn no more fees.
    #[error("a rebalance would earn nothing under the current fee rules")]
    NoGain,
    /// Another rebalance serves this need.
    #[error("a {0} is in progress")]
    InProgress(Method),
    /// Only so many channels are quoted per pass.
    #[error("other channels have priority; its route search is deferred to a later pass")]
    Deferred,
    /// No channel can be the source of a circular payment.
    #[error("no other channel {}", match .lower_floor {
        Some(_) => "is available as a source above its floor",
        None => "has balance to spare",
    })]
    NoSource {
        /// The floor to lower, if one is the obstacle.
        lower_floor: Option<LowerFloor>,
    },
    /// No channel can take the balance of a full one.
    #[error("no other channel that sells has room for its balance")]
    NoTarget,
    /// The route search found nothing.
    #[error("{text}")]
    NoRoute {
        /// The search's own code.
        code: &'static str,
        /// The search's explanation.
        text: String,
    },
    /// A method cannot quote.
    #[error("no {method}: {text}")]
    Unavailable {
        /// The method.
        method: Method,
        /// The reason that the method has no quote.
        text: String,
    },
    /// A recent rebalance by this method failed, was declined or ran in the opposite direction.
    #[error("this {0} is in its cooldown")]
    Cooldown(Method),
    /// Every channel that could be the source of a circular payment is in its cooldown.
    #[error(
        "the last attempt from each source failed, was declined or ran in the opposite direction; \
         the next one is possible in {}",
        wait_text(*.left_s)
    )]
    SourcesInCooldown {
        /// Seconds until the first of them may be used.
        left_s: u64,
    },
    /// The price is above the operator's limit.
    #[error("{}needs {cost_ppm} ppm, you allow {limit_ppm}", subject(*.method))]
    FeeLimit {
        /// The method.
        method: Method,
        /// The method's price.
        cost_ppm: u64,
        /// The limit.
        limit_ppm: u64,
        /// Whether the limit comes from a fee ratio or a setting of this channel.
        own_limit: bool,
    },
    /// The price is above the value.
    #[error("{}needs {cost_ppm} ppm, the rebalance would earn {value_ppm} ppm", subject(*.method))]
    NotWorth {
        /// The method.
        method: Method,
        /// The method's price.
        cost_ppm: u64,
        /// The value, less what the source loses.
        value_ppm: u64,
        /// The value at which the price would be acceptable.
        required_ppm: u64,
    },
    /// The budget is used up.
    #[error("{} budget of {} has {} left", .0.limit.names().2, fee_text(.0.limit_msat), fee_text(.0.msat))]
    Budget(Remaining),
    /// The mode does not allow it.
    #[error("the mode does not allow a {0} without approval")]
    NotApproved(Method),
    /// Forwards have not recovered the cost of earlier rebalances.
    #[error("{0}")]
    Payback(Account),
    /// The demand model or the learned policy has a result that is infinite or not a number.
    #[error("the estimate of its demand or value is not a finite number")]
    NotFinite,
    /// The funder cannot afford the commitment fee of another HTLC, so only dust amounts can pass.
    #[error("the channel's funder cannot pay the commitment fee of an HTLC and keep its reserve")]
    FunderBelowReserve,
    /// A peer has failed the agent's recent payments.
    #[error("{cause}; the next attempt is possible in {}", wait_text(*.left_s))]
    PeerFails {
        /// The explanation of why the last attempt failed.
        cause: String,
        /// Whether that attempt's payment got stuck.
        is_stuck: bool,
        /// Seconds until the next attempt is allowed.
        left_s: u64,
    },
}

/// The clause that names the amount available as a source; empty without one.
fn spare(sat: Option<u64>) -> String {
    sat.map_or_else(String::new, |sat| {
        format!(", and {} sat is available as a source", thousands(sat))
    })
}

/// A waiting time, rounded up so that the wait is over by then.
fn wait_text(seconds: u64) -> String {
    match seconds.div_ceil(60) {
        minutes @ ..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes.div_ceil(60)),
    }
}

/// Names the method at the start of a message, unless it is the usual circular payment.
fn subject(method: Method) -> String {
    if method == Method::Circular { String::new() } else { format!("a {method} ") }
}

impl Reason {
    /// Stable name, for JSON.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Excluded(exclusion) => exclusion.code(),
            Self::PeerOffline => "away",
            Self::Closing => "closing",
            Self::StuckHtlc | Self::PeerFails { is_stuck: true, .. } => "hangs",
            Self::PolicyUnknown => "unlisted",
            Self::BadRules(_) => "rules",
            Self::NotFinite => "not_finite",
            Self::FunderBelowReserve => "reserve",
            Self::PeerFails { .. } => "refused",
            Self::Balanced { .. } => "balanced",
            Self::NoForwards { .. }
            | Self::Disabled
            | Self::FilledByReceipts
            | Self::ParallelChannel
            | Self::IrregularDemand { .. }
            | Self::Sufficient { .. }
            | Self::NotRequested { .. } => "no_demand",
            Self::NoRequest { .. } => "no_request",
            Self::NoGain | Self::NotWorth { .. } => "not_worth",
            Self::InProgress(_) => "in_progress",
            Self::Deferred => "later",
            Self::NoSource { .. } => "no_source",
            Self::NoTarget => "no_target",
            Self::NoRoute { code, .. } => code,
            Self::Unavailable { .. } => "unavailable",
            Self::Cooldown(_) | Self::SourcesInCooldown { .. } => "cool_down",
            Self::FeeLimit { .. } => "fee",
            Self::Budget(remaining) => remaining.limit.code(),
            Self::NotApproved(_) => "approval",
            Self::Payback(account) => account.code(),
        }
    }

    /// The smallest change that would help a channel whose own fee rate is `fee_rate_ppm`.
    pub fn remedy(&self, fee_rate_ppm: u64) -> Option<String> {
        let change = self.helpful_change(fee_rate_ppm)?;
        Some(match self {
            Self::FeeLimit { cost_ppm, .. } if *cost_ppm > fee_rate_ppm => format!(
                "{change}, but that loses money: the channel charges only {fee_rate_ppm} ppm"
            ),
            _ => change,
        })
    }

    fn helpful_change(&self, fee_rate_ppm: u64) -> Option<String> {
        Some(match self {
            Self::PeerOffline => "wait until the peer is back online".to_owned(),
            Self::StuckHtlc | Self::PeerFails { is_stuck: true, .. } => {
                "wait until it resolves, or ask the peer".to_owned()
            }
            Self::FunderBelowReserve => "wait until on-chain fees have fallen".to_owned(),
            Self::PeerFails { .. } => {
                "wait; the peer may lack the balance for that route, or limit HTLCs".to_owned()
            }
            Self::PolicyUnknown => "wait until the peer has announced its policy".to_owned(),
            Self::BadRules(_) => "`debal fees lint` shows what is wrong with the rules".to_owned(),
            Self::NoForwards { .. } | Self::IrregularDemand { .. } => {
                "a target under [channels] would rebalance it anyway, at an expected loss"
                    .to_owned()
            }
            Self::NoGain => "a higher fee on this channel".to_owned(),
            Self::NoSource { lower_floor: Some(floor) } => {
                let LowerFloor { key, alias, .. } = floor;
                match floor.value() {
                    Some(value) => format!("{key} = {value} would make {alias} a source"),
                    None => format!("without {key}, {alias} would be a source"),
                }
            }
            Self::NoSource { .. } => {
                "a swap in, a new channel (see `debal advise`) or a higher fee".to_owned()
            }
            Self::NoTarget => "a swap out, a new inbound channel or a lower fee".to_owned(),
            Self::NoRoute { .. } => {
                "wait; the route search is repeated as balances change".to_owned()
            }
            Self::FeeLimit { own_limit: true, .. } => {
                "a higher fee_ratio, or a higher fee_max_ppm for this channel".to_owned()
            }
            Self::FeeLimit { cost_ppm, .. } => format!("caps.fee_max_ppm = {cost_ppm}"),
            Self::NotWorth { value_ppm: 0, .. } => {
                "another source channel with surplus local balance".to_owned()
            }
            Self::NotWorth { value_ppm, required_ppm, .. } => {
                let rate = scale(fee_rate_ppm, *required_ppm, *value_ppm).saturating_add(1);
                format!("a fee of {rate} ppm on this channel would cover the cost")
            }
            Self::Budget(remaining) => format!("a higher {}, or wait", remaining.limit.key()),
            Self::Payback(account) => account.remedy(),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_is_given_in_hours() {
        for (left_s, wait) in [(1, "1 min"), (7_140, "119 min"), (7_201, "3 h"), (86_390, "24 h")] {
            let text = Reason::SourcesInCooldown { left_s }.to_string();
            assert!(text.ends_with(&format!("possible in {wait}")), "{text}");
        }
    }
}
