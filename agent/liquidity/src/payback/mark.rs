//! The mark by which the node's own records identify an automatic rebalance.
//!
//! It is the memo of lnd's hold invoice, or the label of Core Lightning's payment. Neither leaves
//! the node. Later releases must keep reading this format; unknown fields are ignored.

use super::Bought;
use crate::need::Origin;
use std::fmt;

const PREFIX: &str = "debal rebalance, automatic: ";

/// Identifies the automatic rebalance to which a circular payment belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The reference under which the rebalance's cost was reserved in the budget, or its cycle id.
    pub id: String,
    /// When it began, in Unix seconds.
    pub at_s: u64,
    /// The public key of the target channel's peer, in hex.
    pub peer: String,
    /// The motive for it.
    pub origin: Origin,
    /// This node's share of the fee of a cycle, after rebates.
    pub share_msat: Option<u64>,
}

impl Mark {
    /// The mark in a memo or label, if it has one.
    pub fn parse(label: &str) -> Option<Self> {
        let fields = label.strip_prefix(PREFIX)?;
        let field = |name: &str| {
            fields.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
        };
        Some(Self {
            id: field("id")?.to_owned(),
            at_s: field("at")?.parse().ok()?,
            peer: field("peer").filter(|peer| !peer.is_empty())?.to_owned(),
            origin: if field("for")? == "target" { Origin::Target } else { Origin::Demand },
            share_msat: field("share_msat").map(str::parse).transpose().ok()?,
        })
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, at_s, peer, origin, share_msat } = self;
        let motive = if *origin == Origin::Target { "target" } else { "demand" };
        write!(f, "{PREFIX}for={motive} at={at_s} id={id} peer={peer}")?;
        if let Some(msat) = share_msat {
            write!(f, " share_msat={msat}")?;
        }
        Ok(())
    }
}

/// A settled circular payment with a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkedPayment {
    /// The mark in the payment's memo or label.
    pub mark: Mark,
    /// The payment's amount, and its cost to this node.
    pub bought: Bought,
}

impl MarkedPayment {
    /// The amount and the fee come from the payment, so a forged memo cannot claim more.
    #[must_use]
    pub fn new(mark: Mark, amount_sat: u64, fee_msat: u64) -> Self {
        let cost_msat = mark.share_msat.map_or(fee_msat, |share_msat| share_msat.min(fee_msat));
        Self { mark, bought: Bought::new(amount_sat, cost_msat) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_is_read_and_written() {
        let label = "debal rebalance, automatic: for=target at=17 id=ab peer=02ff share_msat=900";
        let mark = Mark::parse(&format!("{label} later=field")).unwrap();
        assert_eq!(mark.to_string(), label);
        let cost_msat = |fee_msat| MarkedPayment::new(mark.clone(), 1, fee_msat).bought.cost_msat;
        assert_eq!([5_000, 100].map(cost_msat), [900, 100]);
        assert_eq!(Mark::parse("debal rebalance"), None);
    }
}
