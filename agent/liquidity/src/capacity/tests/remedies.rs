//! The commands of a warning, and swaps that are under way or have failed.

use super::*;
use debal_types::HOUR_S;

impl Node {
    /// A pass of a shop with 6,000,000 sat, of which it is sending some.
    fn sending(&mut self, amount_sat: u64, started_s: u64) -> CapacityWarning {
        let direction = Direction::Send;
        let mut channel = access(1, 6_000_000);
        hold(&mut channel, direction, amount_sat);
        self.reading.transfers.in_flight =
            vec![Transfer { direction, amount_sat, started_s, is_swap: false }];
        self.read(channel).unwrap()
    }

    fn after(&mut self, hours: u64) -> CapacityWarning {
        self.reading.now_s += hours * HOUR_S;
        self.pass().unwrap()
    }
}

#[test]
fn six_channels_are_swapped_in_pairs_without_the_unusable_one() {
    let mut shop = Node::new(SHOP);
    shop.reading.channels = (1..=6).map(|id| sized(id, 4_000_000, 2_400_000)).collect();
    shop.reading.channels.push(with_terms(7, PeerTerms { fee_ppm: 5_000, ..PeerTerms::default() }));
    let warning = shop.pass().unwrap();
    let expected = [
        "loop out --amt 4674000 --channel 1,2 --max_swap_routing_fee 23370",
        "loop out --amt 4674000 --channel 3,4 --max_swap_routing_fee 23370",
        "loop out --amt 1452000 --channel 5 --max_swap_routing_fee 7260",
    ];
    assert_eq!(warning.commands, expected);

    let rule = "loop setrule --type=out --incoming_threshold=52 --outgoing_threshold=0";
    let rules: Vec<_> =
        (1..=6).map(|id| format!("{rule} {}", format!("0{id}").repeat(33))).collect();
    assert_eq!(warning.autoloop, rules);
}

#[test]
fn a_private_zero_conf_channel_gets_route_hints_and_both_its_ids() {
    let commands = |local_sat| {
        let channel = Access { listed_id: 77, is_private: true, ..access(1, local_sat) };
        Node::new(ByDirection { send: BUSY, receive: BUSY }).read(channel).unwrap().commands
    };
    assert_eq!(
        commands(0),
        [format!("loop in --amt 5000000 --last_hop {} --private", "01".repeat(33))]
    );
    assert_eq!(
        commands(10_000_000),
        ["loop out --amt 5000000 --channel 1,77 --max_swap_routing_fee 25000"]
    );
}

#[test]
fn an_amount_below_the_smallest_swap_is_rounded_up_or_needs_a_channel() {
    let mut shop = Node::new(SHOP);
    shop.reading.least_sat.receive = Some(100_000);
    assert_eq!(shop.at(9_950_000).unwrap().amount_sat, 250_000);
    let small = shop.read(sized(1, 200_000, 150_000)).unwrap();
    assert_eq!(small.remedy(), "Get an inbound channel of 150,000 sat");
    assert!(small.commands.is_empty());
}

#[test]
fn a_payment_in_flight_reduces_the_remedy_for_two_hours() {
    let mut shop = Node::new(SHOP);
    let first = shop.sending(0, 0);
    assert_eq!([first.amount_sat, shop.sending(500_000, 0).amount_sat], [4_500_000, 4_000_000]);
    let covered = shop.sending(4_500_000, 0);
    assert_eq!(covered.remedy(), "Wait: the 4,500,000 sat in flight will be enough");
    assert!(covered.commands.is_empty());

    let overdue = shop.after(2);
    assert!(overdue.amount_sat > 0 && overdue.id == first.id);
}

#[test]
fn held_withdrawals_do_not_cancel_the_remedy() {
    let mut shop = Node::new(SHOP);
    let first = shop.sending(1_200_000, 0);
    assert_eq!(first.amount_sat, 0);

    let mut failing = shop.clone();
    assert_eq!(failing.sending(0, 0).id, first.id, "it may have settled during this reading");
    assert_ne!(failing.sending(0, 0).id, first.id);

    let passes = (1..50).find(|_| shop.sending(1_200_000, shop.reading.now_s).id != first.id);
    assert_eq!(passes, Some(36), "one after another, they count for six hours");
}

#[test]
fn a_failed_swap_is_retried_after_a_day_and_a_second_one_after_an_approval() {
    let mut shop = Node::new(SHOP);
    let first = shop.at(6_000_000).unwrap();
    shop.fail_swap();
    assert_eq!(shop.after(23).id, first.id);
    let second = shop.after(1);
    assert_ne!(second.id, first.id);
    assert_eq!(shop.after(48), second);

    shop.fail_swap();
    let waiting = shop.after(100);
    assert!(waiting.awaits_approval && waiting.id == second.id);
    shop.watch.approve_retry(&second.id);
    let third = shop.after(0);
    assert!(!third.awaits_approval && third.id != second.id);
    assert_eq!(shop.after(48), third);
}

#[test]
fn withdrawals_that_imitate_swaps_do_not_withhold_the_whole_remedy() {
    let mut shop = Node::new(SHOP);
    let first = shop.sending(1_200_000, 0);
    assert_eq!(first.amount_sat, 0);

    shop.fail_swap();
    shop.fail_swap();
    shop.sending(0, 0);
    let whole = shop.sending(0, 0);
    assert_ne!(whole.id, first.id);
    assert_eq!((whole.amount_sat, whole.awaits_approval), (4_500_000, false));
}

#[test]
fn neither_a_peer_nor_a_large_withdrawal_restarts_a_script_whose_swaps_fail() {
    let beside = |is_disabled| {
        let mut small = sized(2, 400_000, 0);
        let receive = PeerTerms { is_disabled, ..PeerTerms::default() };
        small.peer_terms = Some(ByDirection { send: PeerTerms::default(), receive });
        vec![access(1, 8_000_000), small]
    };
    let toggled = [beside(true), beside(false)];
    let withdrawn = [vec![access(1, 8_000_000)], vec![access(1, 7_500_000)]];

    for states in [toggled, withdrawn] {
        let mut shop = Node::new(SHOP);
        let mut answered = Vec::new();
        for channels in states.iter().cycle().take(20) {
            shop.reading.channels.clone_from(channels);
            let id = shop.pass().unwrap().id;
            if !answered.contains(&id) {
                answered.push(id);
                shop.fail_swap();
            }
        }
        assert_eq!(answered.len(), 1);
    }
}

#[test]
fn a_shortage_while_swaps_fail_is_one_reminder_and_gets_its_id_after_a_success() {
    let mut shop = Node::new(SHOP);
    let id = shop.at(10_000_000).unwrap().id;
    shop.fail_swap();
    shop.reading.transfers.answered_sat.insert(id.clone(), 2_000_000);

    let locals_sat = [8_000_000, 9_000_000, 9_100_000, 10_000_000, 10_000_000];
    assert_eq!(locals_sat.map(|sat| shop.at(sat).unwrap().reminders), [0, 0, 1, 1, 1]);
    assert_eq!(shop.id().unwrap(), id);

    let swap = shop.ended_swap();
    shop.reading.transfers.succeeded.push(swap);
    let second = shop.pass().unwrap();
    assert!(second.id != id && second.reminders == 0);
}

#[test]
fn a_payment_is_awaited_for_one_more_reading_after_its_end() {
    let mut shop = Node::new(SHOP);
    let awaited = [0, 4_500_000, 0, 0].map(|sat| shop.sending(sat, 0).awaits_payments);
    assert_eq!(awaited, [false, true, true, false]);
}

#[test]
fn a_reduced_id_is_followed_by_a_whole_one_after_a_rise_and_imitated_failures() {
    let mut shop = Node::new(SHOP);
    let first = shop.sending(1_200_000, 0);
    shop.reading.transfers.in_flight.clear();
    shop.at(5_700_000);
    shop.fail_swap();
    shop.fail_swap();

    let whole = shop.at(6_000_000).unwrap();
    assert_ne!(whole.id, first.id);
    assert_eq!(whole.amount_sat, 4_500_000);
}

#[test]
fn a_swap_that_fails_beside_one_that_works_is_retried_after_a_day() {
    let mut shop = Node::new(SHOP);
    let first = shop.at(7_000_000).unwrap();
    shop.fail_swap();
    assert_eq!(shop.at(6_500_000).unwrap().id, first.id);
    assert_ne!(shop.after(24).id, first.id);
}

#[test]
fn earlier_swaps_among_the_receipts_do_not_hide_a_partial_remedy() {
    let swaps = Usage { payment_sat: 3_000_000, ..BUSY };
    let mut payer = Node::new(ByDirection { send: BUSY, receive: swaps });
    let [first, relieved, second] = [0, 300_000, 0].map(|sat| payer.at(sat).unwrap().id);
    assert!(first == relieved && first != second);
}

#[test]
fn a_dead_peer_raises_no_warning_after_a_restart_and_enters_no_command() {
    let mut dead = access(2, 10_000_000);
    dead.channel.online = false;
    let mut shop = Node::new(SHOP);
    shop.reading.channels = vec![access(1, 4_000_000), dead.clone()];
    assert_eq!(shop.pass(), None);
    shop.reading.channels = vec![access(1, 6_000_000), dead];
    let expected = "loop out --amt 4500000 --channel 1 --max_swap_routing_fee 22500";
    assert_eq!(shop.pass().unwrap().commands, [expected]);
}

#[test]
fn a_peer_that_comes_and_goes_causes_no_new_id() {
    let mut shop = Node::new(SHOP);
    let ids = [true, false, true, false].map(|is_online| {
        let mut flapping = Access { is_long_offline: !is_online, ..access(2, 6_000_000) };
        flapping.channel.online = is_online;
        shop.reading.channels = vec![access(1, 6_000_000), flapping];
        shop.pass().unwrap().id
    });
    assert_eq!(ids, ["600-receive"; 4]);
}

#[test]
fn a_swap_that_settles_during_a_reading_is_not_requested_again() {
    let mut shop = Node::new(SHOP);
    let first = shop.at(6_000_000).unwrap();
    shop.at(5_500_000);
    assert_eq!(shop.sending(4_000_000, 0).id, first.id);
    shop.reading.transfers.in_flight.clear();
    assert_eq!(shop.pass().unwrap().id, first.id);
}

#[test]
fn a_remedy_that_no_reading_has_seen_allows_one_new_id_when_half_of_it_is_used() {
    let answered = || {
        let mut shop = Node::new(SHOP);
        let id = shop.at(7_000_000).unwrap().id;
        shop.reading.transfers.answered_sat.insert(id.clone(), 2_000_000);
        (shop, id)
    };

    let (mut shop, first) = answered();
    assert_eq!(shop.at(7_000_000).unwrap().id, first);
    assert_eq!(shop.at(8_000_000).unwrap().id, first);
    let second = shop.at(8_100_000).unwrap().id;
    assert_ne!(second, first);
    assert_eq!(shop.at(10_000_000).unwrap().id, second);

    let (mut shop, first) = answered();
    assert_ne!(shop.at(10_000_000).unwrap().id, first, "all of it is used already");

    let (mut shop, first) = answered();
    shop.fail_swap();
    assert_eq!(shop.at(10_000_000).unwrap().id, first, "failing swaps still wait");
}

#[test]
fn an_ordinary_withdrawal_in_the_books_is_no_remedy() {
    let usage = Usage { payment_sat: 100_000, ..BUSY };
    let gets_new_id = |answered_sat| {
        let mut wallet = Node::new(ByDirection { send: usage, receive: usage });
        let id = wallet.at(8_000_000).unwrap().id;
        wallet.reading.transfers.answered_sat.insert(id.clone(), answered_sat);
        wallet.pass();
        wallet.at(9_000_000).unwrap().id != id
    };
    assert_eq!([220_000, 250_000].map(gets_new_id), [false, true]);
}

#[test]
fn a_swap_is_no_larger_than_the_amount_that_the_node_can_send() {
    let mut reconnecting = access(2, 7_000_000);
    reconnecting.channel.online = false;
    // Receipts come from this peer, but nothing can be sent beyond it.
    let is_used = ByDirection { send: false, receive: true };
    let dead_end = Access { onward_sat: 0, is_used, ..access(2, 7_000_000) };

    for (other, amount_sat) in [(reconnecting, 3_000_000), (dead_end, 4_900_000)] {
        let mut shop = Node::new(SHOP);
        shop.reading.least_sat.receive = Some(9_000_000);
        shop.reading.channels = vec![access(1, 5_000_000), other];
        let warning = shop.pass().unwrap();

        assert_eq!(NodeCapacity::new(&shop.reading).can_send_sat, 5_000_000);
        assert_eq!((warning.amount_sat, warning.channels), (amount_sat, vec![1]));
    }
}

#[test]
fn a_node_that_pays_and_receives_gives_each_peer_one_autoloop_rule() {
    let rules = |local_sat| {
        let mut wallet = Node::new(ByDirection { send: BUSY, receive: BUSY });
        wallet.reading.channels = (1..=2).map(|id| access(id, local_sat)).collect();
        let mut rules = wallet.pass().unwrap().autoloop;
        rules.sort();
        rules
    };
    let rule = |options: &str, peer: &str| format!("loop setrule {options} {}", peer.repeat(33));
    let expected = [
        rule("--type=in --incoming_threshold=0 --outgoing_threshold=61", "02"),
        rule("--type=out --incoming_threshold=61 --outgoing_threshold=0", "01"),
    ];
    assert_eq!(rules(1_000_000), expected);
    assert_eq!(rules(9_000_000), expected);
}

#[test]
fn a_peer_that_is_too_small_for_a_swap_gets_no_autoloop_rule() {
    let mut shop = Node::new(SHOP);
    shop.reading.channels = vec![access(1, 9_000_000), sized(2, 300_000, 290_000)];
    let rules = shop.pass().unwrap().autoloop;
    assert!(matches!(&rules[..], [rule] if rule.ends_with("0101")), "{rules:?}");
}
