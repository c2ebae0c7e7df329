//! The budget for rebalancing fees: one total for all methods, and its sub-limits.

use crate::quote::Method;

/// The budget. Windows are the last hour and the last 24 hours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// All methods together, per day.
    pub total_day_msat: u64,
    /// Cycles, circular payments and manual rebalances, per hour.
    pub routing_hour_msat: u64,
    /// Cycles, circular payments and manual rebalances, per day.
    pub routing_day_msat: u64,
    /// Circular payments into one peer's channels, per day.
    pub peer_day_msat: u64,
}

impl Budget {
    /// The most that all methods together can spend in an hour and in a day.
    pub fn ceiling(&self) -> Spent {
        let most = |routing_msat: u64| routing_msat.min(self.total_day_msat);
        Spent::new(most(self.routing_hour_msat), most(self.routing_day_msat))
    }

    /// The limits that apply to a method, with their amounts. If several are equally tight, the
    /// first is reported to the operator.
    pub(crate) fn of(&self, method: Method) -> Vec<(Limit, u64)> {
        let hour = (Limit::RoutingHour, self.routing_hour_msat);
        let day = (Limit::RoutingDay, self.routing_day_msat);
        let total = (Limit::Total, self.total_day_msat);
        match method {
            Method::Circular => vec![hour, day, (Limit::Peer, self.peer_day_msat), total],
            Method::Cycle | Method::Manual => vec![hour, day, total],
            // The agent starts no swaps. This method exists only for the stored costs of past ones.
            Method::Swap => Vec::new(),
        }
    }
}

/// One of the limits in a [`Budget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// [`Budget::total_day_msat`].
    Total,
    /// [`Budget::routing_hour_msat`].
    RoutingHour,
    /// [`Budget::routing_day_msat`].
    RoutingDay,
    /// [`Budget::peer_day_msat`].
    Peer,
}

impl Limit {
    /// Stable name, for JSON.
    #[must_use]
    pub const fn code(self) -> &'static str {
        self.names().0
    }

    /// The configuration key that sets the limit.
    #[must_use]
    pub const fn key(self) -> &'static str {
        self.names().1
    }

    /// The JSON name, the configuration key, and the words that describe the limit in a message.
    pub(crate) const fn names(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Total => ("budget_total", "rebalancing.budget_day_sat", "the total daily"),
            Self::RoutingHour => ("budget_hour", "caps.fees_hour_sat", "this hour's"),
            Self::RoutingDay => ("budget_day", "caps.fees_day_sat", "this day's"),
            Self::Peer => ("budget_peer", "rebalancing.fees_peer_sat", "this peer's daily"),
        }
    }
}

/// The remaining budget under the tightest limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remaining {
    /// The remaining amount.
    pub msat: u64,
    /// The limit.
    pub limit: Limit,
    /// The full amount of that limit.
    pub limit_msat: u64,
}

/// Costs within the budget's two windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// In the last hour.
    pub hour_msat: u64,
    /// In the last 24 hours.
    pub day_msat: u64,
}

impl Spent {
    /// Costs of the last hour and the last 24 hours.
    #[must_use]
    pub const fn new(hour_msat: u64, day_msat: u64) -> Self {
        Self { hour_msat, day_msat }
    }

    /// The sum of both.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        let hour_msat = self.hour_msat.saturating_add(other.hour_msat);
        Self::new(hour_msat, self.day_msat.saturating_add(other.day_msat))
    }
}
