//! Shortages whose demand is in doubt.

use super::*;

const DOUBT: Doubt = Doubt::ReceiptsMayBeRebalances;

fn doubtful_shop() -> Node {
    let mut shop = Node::new(SHOP);
    shop.reading.doubts.receive = Some(DOUBT);
    shop
}

#[test]
fn a_shortage_in_doubt_is_a_question_until_the_all_clear_level() {
    let mut shop = doubtful_shop();
    let asked = [5_000_000, 6_000_000, 5_500_000, 4_000_000].map(|local_sat| {
        assert_eq!(shop.at(local_sat), None);
        shop.watch.questions().next().map(|question| question.available_sat)
    });
    assert_eq!(asked, [None, Some(4_000_000), Some(4_500_000), None]);
    assert!(shop.watch.answers().is_empty());
}

#[test]
fn a_role_or_a_least_amount_answers_the_question() {
    for (role, least_sat, warns) in [
        (Some(Role::Receiver), None, true),
        (Some(Role::Router), None, false),
        (None, Some(3_000_000), true),
        (None, Some(0), false),
    ] {
        let mut shop = doubtful_shop();
        shop.at(9_000_000);
        shop.reading.role = role;
        shop.reading.least_sat.receive = least_sat;

        assert_eq!(shop.pass().is_some(), warns);
        assert_eq!(shop.watch.questions().count(), 0);
        assert_eq!(shop.watch.is_role_declared(), role.is_some());
    }
}

#[test]
fn a_later_doubt_leaves_an_id_open_and_turns_its_successor_into_a_question() {
    let mut shop = Node::new(SHOP);
    let id = shop.at(9_000_000).unwrap().id;
    shop.reading.doubts.receive = Some(DOUBT);
    assert_eq!(shop.at(8_000_000).unwrap().id, id);

    assert_eq!(shop.at(9_000_000), None);
    assert!(shop.watch.withdrawn().eq([&id]));
    assert_eq!(shop.watch.questions().count(), 1);
}

#[test]
fn a_doubtful_warning_that_was_stored_unchecked_is_withdrawn() {
    let mut shop = Node::new(SHOP);
    let id = shop.at(9_000_000).unwrap().id;
    let stored = serde_json::to_string(&shop.watch).unwrap();
    let earlier = stored.replace(r#""is_checked_for_doubt":true,"#, "");
    shop.watch = serde_json::from_str(&earlier).unwrap();

    shop.reading.doubts.receive = Some(DOUBT);
    assert_eq!(shop.pass(), None);
    assert!(shop.watch.withdrawn().eq([&id]));
    assert_eq!(shop.watch.questions().count(), 1);
}

#[test]
fn a_shortage_that_has_happened_is_a_warning_until_the_all_clear_level() {
    let mut shop = doubtful_shop();
    assert_eq!(shop.at(9_950_000), None);

    let id = shop.at(9_950_001).unwrap().id;
    assert!(!shop.watch.is_role_declared());
    assert_eq!(shop.watch.questions().count(), 0);
    assert_eq!(shop.pass().unwrap().id, id);
    assert_eq!(shop.at(9_900_000).unwrap().id, id);

    assert_eq!(shop.at(1_500_000), None);
    assert_eq!(shop.watch.withdrawn().count(), 0);
}

#[test]
fn a_shop_that_has_swapped_out_is_not_told_to_swap_back_in() {
    let swaps = Usage { payment_sat: 2_400_000, ..BUSY };
    let mut shop = Node::new(ByDirection { send: swaps, receive: BUSY });
    shop.reading.doubts.send = Some(Doubt::PaymentsMayBeSwaps);

    assert_eq!(shop.at(1_500_000), None);
    assert_eq!(shop.watch.questions().count(), 1);
}
