//! The report that explains why a channel is or is not being rebalanced.

use super::{BidSummary, ChannelStatus, PaybackStatus, RequestStatus};
use crate::amount::scale;
use crate::capacity::OwnFlows;
use crate::payback::Level;
use crate::{LowerFloor, Method, Reason, Remaining};
use serde::{Deserialize, Serialize};

/// The answer of `debal why`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Explanation {
    /// The channel.
    pub channel: ChannelStatus,
    /// What the channel should get from rebalancing: `receive` or `nothing`.
    pub want: String,
    /// The amount that is available as a source.
    pub send_msat: u64,
    /// The amount that the chosen rebalances would bring.
    pub receive_msat: u64,
    /// The amount that the channel needs.
    pub needs_msat: Option<u64>,
    /// The chosen method.
    pub method: Option<Method>,
    /// The stable code of the decision.
    pub reason: String,
    /// The code in `reason` if that holds a rebalance up, or else `none`.
    pub blocked_by: String,
    /// The decision in words.
    pub explanation: String,
    /// The smallest change that would help.
    pub next: Option<String>,
    /// `None` without traffic to learn from.
    pub forecast: Option<Forecast>,
    /// The threshold that it has crossed.
    pub request: Option<RequestStatus>,
    /// The rebalances that the fixed demand rule and the learned policy each recommend.
    pub advice: Option<PolicyAdvice>,
    /// The value of one more sat of local balance; negative if inbound capacity is worth more.
    pub value_ppm: Option<i64>,
    /// The price of its local balance for members.
    pub ask_ppm: Option<u64>,
    /// Whether the node is in a group.
    pub in_group: bool,
    /// Whether trusted members borrow free of charge, so that only others pay `ask_ppm`.
    pub lends: bool,
    /// Whether any member is not trusted.
    pub has_untrusted_members: bool,
    /// The time of the pass that made the decision and the forecast.
    pub looked_unix_ms: Option<u64>,
    /// The time at which the balance was read.
    pub balances_unix_ms: Option<u64>,
    /// The result of its last bid.
    pub bid: Option<BidSummary>,
    /// The peer's payback account.
    pub payback: PaybackStatus,
    /// The channel's demand, and the gain of a rebalance.
    pub fees: Option<FeeValue>,
    /// The node's own payments and receipts over it.
    pub own: OwnFlows,
    /// The fee learner's reason for its rate.
    pub learned_fee: Option<String>,
}

/// A channel's demand, and the gain of a rebalance at its fee rates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FeeValue {
    /// The rate that the fee rules set at the present balance.
    pub fee_before_ppm: i64,
    /// The rate that the fee rules would set after the rebalance.
    pub fee_after_ppm: i64,
    /// The gain as a rate.
    pub worth_ppm: i64,
    /// The outgoing demand.
    pub demand_out_msat_per_day: u64,
    /// The incoming demand.
    pub demand_in_msat_per_day: u64,
    /// The node's fee limit.
    pub fee_max_ppm: u32,
}

/// When a channel will be depleted or full.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Forecast {
    /// The 10th, 50th and 90th percentile of the time to depletion; `None` beyond a week.
    pub depletion_s: [Option<u64>; 3],
    /// The 10th, 50th and 90th percentile of the time until the channel is full.
    pub saturation_s: [Option<u64>; 3],
    /// The probability of depletion within ten minutes, an hour and three hours.
    pub depleted_ppm: [u32; 3],
    /// The probability that the channel is full within ten minutes, an hour and three hours.
    pub saturated_ppm: [u32; 3],
    /// The model's name.
    pub by: String,
}

/// The rebalances that two policies recommend for a channel below its target: a fixed rule that is
/// based on demand, and a learned model. Only one of them decides.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolicyAdvice {
    /// The policy that decides: `rule` or `learned`.
    pub decided_by: String,
    /// The name of the learned policy's model.
    pub model: Option<String>,
    /// The fixed rule's recommendation; `None` if it would not rebalance.
    pub rule: Option<PolicyRequest>,
    /// The learned policy's recommendation; `None` if it would not rebalance.
    pub learned: Option<PolicyRequest>,
}

/// The local balance that a policy recommends adding to a channel.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PolicyRequest {
    /// The amount.
    pub amount_msat: u64,
    /// The value of that amount, as a rate.
    pub value_ppm: u64,
}

/// A setting of the operator that holds a rebalance back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A floor keeps every other channel from being a source.
    Floor(LowerFloor),
    /// A budget is used up.
    Budget(Remaining),
    /// The node's fee limit is below the price.
    FeeLimit {
        /// The price.
        cost_ppm: u64,
    },
    /// A payback limit is too small even for a first rebalance.
    PaybackLimit(Level),
    /// The channel's own fee rate does not cover the price.
    LowFee {
        /// The rate that would.
        needed_ppm: u64,
    },
}

impl Obstacle {
    /// The obstacle behind a reason, for a channel that charges `fee_rate_ppm`.
    pub fn of(reason: &Reason, fee_rate_ppm: u64) -> Option<Self> {
        match *reason {
            Reason::NoSource { ref lower_floor } => lower_floor.clone().map(Self::Floor),
            Reason::Budget(remaining) => Some(Self::Budget(remaining)),
            Reason::FeeLimit { cost_ppm, own_limit: false, .. } => {
                Some(Self::FeeLimit { cost_ppm })
            }
            // The limit is an obstacle only while none of it is used. If unrecovered costs have
            // used it up, it works as intended, and the operator should not be advised to raise it.
            Reason::Payback(account) if account.remaining_msat() == account.limit_msat => {
                Some(Self::PaybackLimit(account.level))
            }
            Reason::NotWorth { value_ppm: value_ppm @ 1.., required_ppm, .. } => {
                let needed_ppm = scale(fee_rate_ppm, required_ppm, value_ppm).saturating_add(1);
                Some(Self::LowFee { needed_ppm })
            }
            _ => None,
        }
    }
}
