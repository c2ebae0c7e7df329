//! Reads the totals in an answer about earnings.

use serde_json::Value;

/// The earnings and all costs of the node, a channel or a day in an answer to
/// [`crate::ControlRequest::Money`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sums {
    pub(crate) income_msat: i64,
    pub(crate) costs_msat: i64,
}

impl Sums {
    pub(crate) fn of(answer: &Value) -> Option<Self> {
        Some(Self {
            income_msat: answer["income_msat"].as_i64()?,
            costs_msat: answer["costs_msat"].as_i64()?,
        })
    }

    pub(crate) const fn net_msat(self) -> i64 {
        self.income_msat.saturating_sub(self.costs_msat)
    }

    pub(crate) fn net_text(self) -> String {
        let sign = if self.net_msat() < 0 { "-" } else { "" };
        format!("{sign}{}", crate::words::sat(self.net_msat().unsigned_abs()))
    }
}
