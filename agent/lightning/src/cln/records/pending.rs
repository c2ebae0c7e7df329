//! The node's own payments in flight.

use super::{LIST_SEND_PAYS, Records};
use crate::cln::error::Result;
use crate::cln::number::Msat;
use debal_text::printable;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

/// The pending parts of one payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingPayment {
    /// The total of the parts, with routing fees.
    pub amount_msat: u64,
    /// The time at which the first part began, in Unix seconds.
    pub created_s: u64,
}

#[derive(Deserialize)]
struct Parts {
    payments: Vec<Part>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Part {
    payment_hash: String,
    status: String,
    destination: Option<String>,
    amount_sent_msat: Msat,
    created_at: u64,
}

impl Parts {
    fn to_others(&self, own_key: &str) -> BTreeMap<String, PendingPayment> {
        let mut by_hash = BTreeMap::new();
        for part in &self.payments {
            if part.status != "pending" || part.destination.as_deref() == Some(own_key) {
                continue;
            }

            let empty = PendingPayment { amount_msat: 0, created_s: part.created_at };
            let payment = by_hash.entry(printable(&part.payment_hash, 64)).or_insert(empty);
            payment.amount_msat = payment.amount_msat.saturating_add(part.amount_sent_msat.0);
            payment.created_s = payment.created_s.min(part.created_at);
        }
        by_hash
    }
}

impl Records {
    /// The payments in flight to other nodes than `own_key`, by hash.
    pub async fn pending_payments(
        &self,
        own_key: &str,
    ) -> Result<BTreeMap<String, PendingPayment>> {
        let parts: Parts = self.cln.call(LIST_SEND_PAYS, json!({ "status": "pending" })).await?;
        Ok(parts.to_others(own_key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_joined_and_a_circular_payment_is_left_out() {
        let part = |hash: &str, destination: Option<&str>, created_s: u64| {
            json!({ "payment_hash": hash, "status": "pending", "destination": destination,
                "amount_sent_msat": 500, "created_at": created_s })
        };
        let listed = [part("a", None, 9), part("a", Some("other"), 7), part("b", Some("own"), 1)];
        let parts: Parts = serde_json::from_value(json!({ "payments": listed })).unwrap();
        let joined = PendingPayment { amount_msat: 1_000, created_s: 7 };
        assert_eq!(parts.to_others("own"), [("a".to_owned(), joined)].into());
    }
}
