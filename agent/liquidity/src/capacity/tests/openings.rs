//! Channels that are opening.

use super::*;

const PAYER: ByDirection<Usage> = ByDirection { send: BUSY, receive: IDLE };

fn own(sat: u64) -> Opening {
    Opening { capacity_sat: sat, local_sat: sat, is_own: true }
}

#[test]
fn the_named_channel_is_not_requested_again_while_it_confirms() {
    let mut payer = Node::new(PAYER);
    let first = payer.at(4_000_000).unwrap();
    assert_eq!(first.amount_sat, 4_500_000);

    payer.reading.transfers.opening = vec![own(500_000)];
    assert_eq!(payer.pass().unwrap().amount_sat, 4_005_000);
    payer.reading.transfers.opening = vec![own(4_500_000)];
    let waiting = payer.pass().unwrap();
    assert_eq!(waiting.remedy(), "Wait: the 4,455,000 sat in opening channels will be enough");
    assert!(waiting.id == first.id && waiting.commands.is_empty());

    payer.reading.transfers.opening.clear();
    let between_lists = payer.pass().unwrap();
    assert!(between_lists.id == first.id && between_lists.awaits_payments);
    payer.reading.channels.push(sized(2, 4_500_000, 4_500_000));
    assert_eq!(payer.pass(), None);
}

#[test]
fn a_channel_for_the_other_direction_reduces_nothing() {
    let mut shop = Node::new(SHOP);
    shop.reading.transfers.opening = vec![own(4_500_000)];
    assert_eq!(shop.at(6_000_000).unwrap().amount_sat, 4_500_000);
}

#[test]
fn a_funding_that_never_confirms_postpones_the_whole_remedy_for_a_limited_time() {
    for (is_own, days) in [(false, 1), (true, 3)] {
        let mut shop = Node::new(SHOP);
        let opening = Opening { capacity_sat: 5_000_000, local_sat: 0, is_own };
        shop.reading.transfers.opening = vec![opening];
        let first = shop.at(6_000_000).unwrap();
        assert_eq!(first.amount_sat, 0);

        let passes = (1..1_000).find(|_| shop.pass().unwrap().id != first.id);
        assert_eq!(passes, Some(days * 144));
        assert_eq!(shop.pass().unwrap().amount_sat, 4_500_000);
    }
}
