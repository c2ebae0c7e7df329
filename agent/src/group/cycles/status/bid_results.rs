//! Describes the results of this node's bids in an epoch.

use crate::group::cycles::policy::BidResult;
use debal_liquidity::thousands;
use debal_protocol::cycles::Member;
use serde_json::{Value, json};

fn text(result: &BidResult, has_later_cycle: bool) -> String {
    let BidResult { epoch, price_ppm, .. } = result;
    let amount = thousands(result.amount_sat);
    let bid = format!("In epoch {epoch} you bid {price_ppm} ppm for {amount} sat");
    let moved = thousands(result.served_sat);
    match result.needed_ppm {
        _ if result.is_served() => format!("{bid}, and cycles moved {moved} sat"),
        _ if has_later_cycle => format!("{bid}, and a later cycle serves the channel"),
        _ if result.served_sat > 0 => format!("{bid}, and cycles moved only {moved} sat"),
        None => format!("{bid}; the members' offers left no cycle at any price"),
        Some(ppm) if ppm > *price_ppm => {
            format!("{bid}; the cheapest cycle needed about {ppm} ppm")
        }
        Some(ppm) => format!(
            "{bid}; the cheapest cycle needed about {ppm} ppm, but it failed, was too \
                 unlikely, or exceeded a budget, a credit limit or the remaining offers"
        ),
    }
}

pub(super) fn to_json(result: &BidResult, member: &Member) -> Value {
    json!({
        "epoch": result.epoch,
        "channels": result.channels.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "amount_sat": result.amount_sat,
        "price_ppm": result.price_ppm,
        "served_sat": result.served_sat,
        "needed_ppm": result.needed_ppm,
        "text": text(result, result.has_later_cycle(member)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNSERVED: BidResult = BidResult {
        epoch: 7,
        at_ms: 0,
        channels: Vec::new(),
        amount_sat: 50_000,
        price_ppm: 250,
        served_sat: 0,
        needed_ppm: Some(410),
    };

    #[test]
    fn half_of_a_bid_keeps_the_rest_for_the_next_plans() {
        let is_served = |served_sat| BidResult { served_sat, ..UNSERVED }.is_served();
        assert_eq!([0, 24_999, 25_000, 49_900].map(is_served), [false, false, true, true]);
    }

    #[test]
    fn a_bid_is_not_called_hopeless_beside_the_cycle_that_serves_its_channel() {
        let hopeless = BidResult { needed_ppm: None, ..UNSERVED };
        assert!(text(&hopeless, false).ends_with("no cycle at any price"));
        assert!(text(&hopeless, true).ends_with("sat, and a later cycle serves the channel"));
    }

    #[test]
    fn an_unserved_bid_stands_beside_the_price_that_was_needed() {
        let bid = "In epoch 7 you bid 250 ppm for 50,000 sat";
        assert_eq!(
            text(&UNSERVED, false),
            format!("{bid}; the cheapest cycle needed about 410 ppm")
        );
        let partly = BidResult { served_sat: 10_000, ..UNSERVED };
        assert_eq!(text(&partly, false), format!("{bid}, and cycles moved only 10,000 sat"));
    }
}
